"""etcd-mesos-ctl: shows the state of a cluster, and passes the operator's requests to its
scheduler.

A thin client of the admin interface, without any policy.  A new command is a new row of COMMANDS.

Imports take most of the time of a command.  So this module imports only what it needs to parse the
arguments, and each command imports the rest.
"""

from __future__ import annotations

import difflib
import os
import sys
import textwrap
from collections.abc import Mapping, Sequence

from etcdmesos.cli import flags as f
from etcdmesos.cli import tls_flags
from etcdmesos.cluster.status.entry import HistoryKind
from etcdmesos.errors import BadUsage, EtcdMesosError

from .definition import Command

PROGRAM = "etcd-mesos-ctl"
FORMS = ("table", "json", "yaml")
WIDTH = 78
"""Columns of what -help prints."""
TOKEN_VARIABLE = f"{f.ENVIRONMENT_PREFIX}TOKEN"

INTERRUPTED = 130
"""The exit status that shells use for SIGINT."""
EXIT_STATUSES = """\
Exit status: 0 done; 1 failed, refused, or nobody answered; 2 bad usage;
130 interrupted."""


def _where(text: str) -> str:
    """Addresses of schedulers, or a place in ZooKeeper.  Raises ValueError."""
    from .client import addresses

    found = f.address(text)
    return found if found.startswith("zk://") else addresses(text)


FLAGS = (
    f.Flag("admin", _where, "127.0.0.1:23400", "host:port of the admin interface of any "
           "scheduler, which leads to the one that acts; several, comma separated, in case one is "
           "down; or the scheduler's -zk-framework-persist, "
           "zk://host:port,host:port/path, to find all of them"),
    f.Flag("token-file", f.text, "", "file with the token that changes need; or put the token "
           f"itself into {TOKEN_VARIABLE}"),
    f.Flag("admin-ca-file", f.text, "", "the cluster authority's certificate, for schedulers "
           "with -admin-tls"),
    *tls_flags.ZOOKEEPER,
    f.Flag("output", f.OneOf(FORMS), "table", "table for people, json or yaml for programs",
           short="o"),
)  # fmt: skip


KINDS = tuple(kind.value for kind in HistoryKind)

WAIT = f.Flag("wait", f.boolean, False, "show the progress, and return when it is done")
RETRY_FOR = f.Flag(
    "retry-for", f.duration, 30.0, "exit with an error once a step has failed for this long"
)

_BACKUP = "etcdmesos.cli.ctl.backup"
_CERTIFICATES = "etcdmesos.cli.ctl.certificates"
_CLOSING = "etcdmesos.cli.ctl.closing"
_CHANGES = "etcdmesos.cli.ctl.changes"
_CLUSTERS = "etcdmesos.cli.ctl.clusters"
_COMPLETION = "etcdmesos.cli.ctl.completion"
_EXPLAIN = "etcdmesos.cli.ctl.explain"
_LOST_WRITES = "etcdmesos.cli.ctl.lost_writes"
_OPERATIONS = "etcdmesos.cli.ctl.operations"
_RESTORE = "etcdmesos.cli.ctl.restore"
_STATUS = "etcdmesos.cli.ctl.status"

COMMANDS = (
    Command("status", _STATUS, "show the cluster's state, and what the scheduler is waiting for",
            flags=(f.Flag("watch", f.boolean, False, "show it again whenever it changes; into "
                          "a file or pipe: only what has changed",
                          short="w"),)),
    Command("clusters", _CLUSTERS, "list all clusters with their dashboards: those on a Mesos, by "
            "default the one of the scheduler at -admin, or those below the path of a zk:// there",
            more_flags=lambda module: module.FLAGS),
    Command("members", _STATUS, "list the members, with their addresses for clients"),
    Command("endpoints", _STATUS, "print the members' addresses for clients, comma separated: "
            f"export ETCDCTL_ENDPOINTS=$({PROGRAM} endpoints)"),
    Command("volumes", _STATUS, "list the persistent volumes of present and former members"),
    Command("events", _STATUS, "show what happened in the last month, and who ordered what",
            flags=(
                f.Flag("follow", f.boolean, False, "keep printing new events",
                       short="f"),
                f.Flag("since", f.duration, 0.0, "only what happened since then, such as 2h; 0: "
                       "everything"),
                f.Flag("type", f.OneOf(KINDS), "", "only events of this type"),
                f.Flag("member", f.text, "", "only events that name this member"),
            )),
    Command("logs", _STATUS, "print the end of the logs of a member's executor and etcd",
            ("name",),
            (
                f.Flag("follow", f.boolean, False, "keep printing new lines",
                       short="f"),
                f.Flag("before", f.boolean, False, "the logs of the member's previous task"),
            ), listed_by="members"),
    Command("report", _STATUS, "pack status, events, record, members' logs and versions into one "
            "file without secrets, for a bug report", ("file?",)),
    Command("explain", _EXPLAIN, "explain a word of status or events, and what to do about "
            "it, or print a section of the manual; without WORD: explain the cluster's present "
            "state", ("word?",),
            offers=lambda module: module.names()),
    Command("reseed", _OPERATIONS, "after a majority is lost: start a new cluster from the best "
            "survivor",
            flags=(
                f.Flag("dry-run", f.boolean, False, "only print the calculation and the steps"),
                f.Flag("member", f.text, "", "start it from this member and no other"),
                WAIT,
            )),
    Command("declare-dead", _OPERATIONS, "tell the scheduler that members are dead, if Mesos "
            "can't tell: they are replaced, or the cluster is reseeded or restored",
            ("name...",),
            (f.Flag("dry-run", f.boolean, False, "only print whether it is possible, and what "
                    "would happen"),), listed_by="members"),
    Command("restore", _RESTORE, "after all members are dead: restore a backup; SOURCE is latest, "
            "the name or address of a backup, or file:///path on the scheduler's host.  With "
            "-prefix: put back some keys of a living cluster.  With -at: to any moment in the "
            "change log",
            ("source?",),
            (
                f.Flag("dry-run", f.boolean, False, "only print what would be done"),
                f.Flag("older", f.boolean, False, "if the newest backup is damaged, use the one "
                       "before it; if its change log is, the last moment before the damage"),
                WAIT,
            ), more_flags=lambda module: module.FLAGS,
            offers=lambda module: module.SOURCES, listed_by="backup list"),
    Command("changes", _CHANGES, "list the puts and deletes in the change log with time and "
            "revision, oldest first, to find the moment to restore",
            more_flags=lambda module: module.FLAGS),
    Command("lost-writes", _LOST_WRITES, "after a reseed or restore: list the writes of a former "
            "member that the cluster lacks, and put back the ones you choose; without NAME: the "
            "member that has the most", ("name?",), more_flags=lambda module: module.FLAGS),
    Command("release", _OPERATIONS, "delete the data that is kept of former members, to make room "
            "for new ones; writes that only this data has are lost",
            ("name...",),
            (f.Flag("dry-run", f.boolean, False, "only print what would be deleted"),),
            listed_by="volumes"),
    Command("defrag", _OPERATIONS, "free space when etcd refuses writes (NOSPACE): compact all "
            "history, defragment the members one by one, and disarm the alarm",
            flags=(f.Flag("dry-run", f.boolean, False, "only print the steps"),)),
    Command("pause", _OPERATIONS, "have the scheduler leave the cluster alone for a while, once "
            "it has finished what is in progress; it still watches the members and takes backups",
            flags=(
                f.Flag("for", f.duration, 0.0, "how long, such as 2h; 0: until you resume"),
                f.Flag("reason", f.text, "", "why; status shows it, and a second pause keeps it"),
                WAIT,
            )),
    Command("resume", _OPERATIONS, "end the pause, or continue an adoption that has stopped"),
    Command("replace", _OPERATIONS, "add a new member, then remove this one, which may be healthy",
            ("name",),
            (f.Flag("undo", f.boolean, False, "keep the member after all"), WAIT),
            listed_by="members"),
    Command("restart", _OPERATIONS, "restart a member on its data, with the present etcd, "
            "executor and resources", ("name",), (WAIT,), listed_by="members"),
    Command("rollout", _OPERATIONS, "update members that differ from the scheduler's flags, one by "
            "one: start, pause, resume or stop; undo: change them back; status: show which ones "
            "differ, and how",
            ("action",), (
                f.Flag("without-backup", f.boolean, False, "go on although backups fail; otherwise "
                       "there is a fresh one before each step"),
                WAIT,
            ), offers=lambda module: module.ROLLOUT_ACTIONS),
    Command("resize", _OPERATIONS, "add or remove members one by one, until there are SIZE",
            ("size",), (WAIT,)),
    Command("move-leader", _OPERATIONS, "make another member the leader of etcd; without NAME, the "
            "one with the newest data", ("name?",), (WAIT,), listed_by="members"),
    Command("move-in", _OPERATIONS, "have members here take the place of all that run outside, "
            "which ends the way of a cluster that was taken in by -adopt, and takes move-out back",
            flags=(WAIT,)),
    Command("move-out", _OPERATIONS, "let the cluster go: print the command that starts a member "
            "outside, MEMBER being NAME=PEER_URL; once it has caught up, one here leaves for it",
            ("member?",),
            (f.Flag("dry-run", f.boolean, False, "only print the steps"),)),
    Command("close", _CLOSING, "before a move to another data centre: stop all writes, store the "
            "rest of the change log, and mark it as closed; returns when that is done",
            flags=(f.Flag("dry-run", f.boolean, False, "only print the steps"), RETRY_FOR)),
    Command("reopen", _CLOSING, "undo close: remove the closed mark, and allow writes again",
            flags=(
                f.Flag("dry-run", f.boolean, False, "only print the steps"),
                f.Flag("force", f.boolean, False, "allow writes even if the mark cannot be "
                       "removed, so that a restore may wrongly report no missing writes"),
                RETRY_FOR,
            )),
    Command("wait", _OPERATIONS, "return as soon as the cluster is healthy, and nothing "
            "is in progress",
            ("state",),
            (f.Flag("timeout", f.duration, 0.0, "fail after this time; 0: never"),),
            offers=lambda module: (module.HEALTHY,)),
    Command("backup", _BACKUP, "list: show the backups and the restorable windows; now: take one; "
            "verify: read one back, with its change log; fetch: write one to a file; without NAME: "
            "the newest, up to the end of the change log",
            ("action", "name?"), more_flags=lambda module: module.FLAGS,
            offers=lambda module: module.ACTIONS),
    Command("forget", _OPERATIONS, "put aside the record of the cluster of this name, whose "
            "framework Mesos has removed", ("name",)),
    Command("uninstall", _OPERATIONS, "end the cluster of this name, with its tasks and framework",
            ("name",), (WAIT,)),
    Command("ca", _CERTIFICATES, "init: make a certificate authority, for clusters with TLS",
            ("action",), more_flags=lambda module: module.CA_FLAGS,
            offers=lambda module: (module.INIT,)),
    Command("client-cert", _CERTIFICATES, "make a key and a certificate for the application NAME, "
            "to connect to a cluster with TLS", ("name",),
            more_flags=lambda module: module.CLIENT_FLAGS),
    Command("completion", _COMPLETION, "print the completion script for bash, zsh or fish",
            ("shell",), offers=lambda module: module.SHELLS),
)  # fmt: skip


def main() -> None:
    """The console script, which ends with one of EXIT_STATUSES."""
    try:
        run(sys.argv[1:], os.environ)
    except EtcdMesosError as error:
        from etcdmesos.cli.logs import complain

        complain(f"{PROGRAM}: {error}")
        sys.exit(2 if isinstance(error, BadUsage) else 1)
    except BrokenPipeError:
        # The reader has closed the pipe, as `head` does; Python would write the rest at exit.
        os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stdout.fileno())
    except KeyboardInterrupt:
        sys.exit(INTERRUPTED)


def run(arguments: Sequence[str], environment: Mapping[str, str]) -> None:
    """Do what the arguments say.  Raises EtcdMesosError."""
    asks_for_help = arguments[:1] == ["help"]
    if asks_for_help:
        arguments = [*arguments[1:], "-help"]
    named = next((i for i, word in enumerate(arguments) if word in _BY_NAME), None)
    if named is None and not (asks_for_help and len(arguments) > 1):
        for asked in ("help", "version"):
            if any(word.lstrip("-") in (asked, asked[0]) for word in arguments):
                f.parse(PROGRAM, _described(), FLAGS, [f"-{asked}"], environment, ("command",))
    if named is None:
        raise BadUsage(f"{_unknown(arguments)} (-help lists them)")
    command = _BY_NAME[arguments[named]]
    rest = [*arguments[:named], *arguments[named + 1 :]]
    values = f.parse(
        f"{PROGRAM} {command.name}",
        textwrap.fill(command.help, WIDTH),
        # What is special about this one comes first.
        (*f.group(f"Flags of {command.name}", *command.own_flags()), *_OF_EVERY_COMMAND),
        rest,
        environment,
        command.words,
    )
    values["arguments"] = tuple(arguments)  # for advice that repeats the command
    from .connection import admin_client
    from .output import Output

    with admin_client(values, environment) as client:
        command.function()(client, values, Output(values["output"], environment))


def _unknown(arguments: Sequence[str]) -> str:
    """What is wrong with the command that was given."""
    word = next((word for word in arguments if not word.startswith("-")), "")
    if not word:
        return "a command is missing"
    near = difflib.get_close_matches(word, _BY_NAME, n=1)
    return f"there is no command {word!r}{f'; is {near[0]} meant?' if near else ''}"


_BY_NAME = {command.name: command for command in COMMANDS}
_OF_EVERY_COMMAND = f.group("Flags of every command", *FLAGS)


def _described() -> str:
    lines = ["Controls one etcd cluster on Mesos.  Commands (help COMMAND shows more):", ""]
    for command in COMMANDS:
        first = f"  {command.usage:<22}"
        lines += textwrap.wrap(
            command.help, WIDTH, initial_indent=first, subsequent_indent=" " * len(first)
        )
    return "\n".join([*lines, "", EXIT_STATUSES])
