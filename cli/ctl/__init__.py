"""etcd-mesos-ctl: shows the state of a cluster, and passes the operator's requests to its
scheduler.

Commands parse their flags, call `etcdmesos.client`, and print.  To add one, add it to a group in
COMMAND_GROUPS.

Imports take most of the time of a command.  So this module imports only what it needs to parse the
arguments, and each command imports the rest.
"""

import difflib
import os
import re
import sys
import textwrap
from collections.abc import Mapping, Sequence
from contextlib import nullcontext
from functools import partial

from attrs import evolve

from etcdmesos import flags as f
from etcdmesos.cli import value_warnings
from etcdmesos.cli.flags import CONFIG, parse
from etcdmesos.cli.settings import FlagValues, Setting
from etcdmesos.cluster.status.entry import HistoryKind
from etcdmesos.config.master_fields import ZOOKEEPER_TLS, MasterFields
from etcdmesos.errors import BadUsage, EtcdMesosError
lazy from etcdmesos.adapters.moments import start_time
lazy from etcdmesos.cli.logs import print_stderr
lazy from etcdmesos.client.connection import admin_address

from . import unused_flags
from .definition import GUARDS, YES, Command, always
lazy from . import file_settings
lazy from .confirmation import require_consent
lazy from .connection import admin_client
lazy from .local_scheduler import using_local_scheduler
lazy from .output import Output
lazy from .setting_texts import without_dash

PROGRAM = "etcd-mesos-ctl"
OUTPUT_FORMATS = ("table", "json", "yaml")
HELP_WIDTH = 78
"""The width of the -help text, in columns."""
TOKEN_VARIABLE: str = f"{f.ENVIRONMENT_PREFIX}TOKEN"

INTERRUPTED = 130
"""The exit status that shells use for SIGINT."""
EXIT_STATUSES = """\
Exit status: 0 success; 1 failed, rejected, cancelled or no response;
2 invalid usage; 130 interrupted."""


def _admin_address(text: str) -> str:
    """Parse -admin: the addresses of schedulers, or a ZooKeeper URL.  Raises ValueError."""
    return admin_address(text)


def _start_time(text: str) -> str:
    """Check the start of a time range.  The parser is imported only when needed."""
    start_time(text)
    return text


FLAGS: tuple[f.Flag, ...] = (
    evolve(CONFIG, help="YAML file with the cluster's addresses and credentials, such as the "
           "scheduler's own -config; flags and variables override it"),
    f.Flag("admin", _admin_address, "127.0.0.1:23400",
           "host:port of any scheduler's admin interface; "
           "the active scheduler is found from there.  List several, separated by commas, in case "
           "one is down.  To find all schedulers, use their -zk-framework-persist URL: "
           "zk://host:port,host:port/path"),
    f.Flag("token-file", f.text, "", "file with the admin token; commands that change the "
           f"cluster require it, unless the token is in {TOKEN_VARIABLE}, or a scheduler on this "
           "machine has made its own"),
    f.Flag("admin-ca-file", f.text, "", "the cluster's CA certificate, for schedulers "
           "with -admin-tls"),
    *(f.flags_of(MasterFields)[name] for name in ZOOKEEPER_TLS),
    f.Flag("output", f.OneOf(OUTPUT_FORMATS), "table", "output format; use json or yaml in scripts",
           short="o"),
)  # fmt: skip


EVENT_TYPES = tuple(kind.value for kind in HistoryKind)

(RETRY_FOR,) = f.group(
    YES.group,
    f.Flag(
        "retry-for", f.duration, 30.0, "exit with an error once a step has failed for this long"
    ),
)

_BACKUP = "etcdmesos.cli.ctl.backup"
_CERTIFICATES = "etcdmesos.cli.ctl.certificates"
_CHECK = "etcdmesos.cli.ctl.check"
_CLOSING = "etcdmesos.cli.ctl.closing"
_CHANGES = "etcdmesos.cli.ctl.changes"
_CLUSTERS = "etcdmesos.cli.ctl.clusters"
_COMPLETION = "etcdmesos.cli.ctl.completion"
_CONFIGURATION = "etcdmesos.cli.ctl.configuration"
_EXPLAIN = "etcdmesos.cli.ctl.explain"
_INCIDENTS = "etcdmesos.cli.ctl.incidents"
_INIT = "etcdmesos.cli.ctl.init"
_LOST_WRITES = "etcdmesos.cli.ctl.lost_writes"
_OPERATIONS = "etcdmesos.cli.ctl.operations"
_REPORT = "etcdmesos.cli.ctl.report"
_RESTORE = "etcdmesos.cli.ctl.restore"
_STATUS = "etcdmesos.cli.ctl.status"
_UNITS = "etcdmesos.cli.ctl.units"

_INSPECT = (
    Command("status", _STATUS, "show whether clients can write, and what happens next",
            flags=(
                f.Flag("watch", f.boolean, False, "keep the status up to date; in a file or pipe, "
                       "print only the changes", short="w"),
                f.Flag("verbose", f.boolean, False, "also show the phase, IDs, the last reseed and "
                       "restore, and all problems and proxies", short="v"),
                f.Flag("check", f.boolean, False, "exit with status 1 if an alert would page"),
            ),
            details="Problems, members, backups and security follow.", example="-watch"),
    Command("members", _STATUS, "list the members and their client URLs", example="-o json"),
    Command("endpoints", _STATUS, "print the client URLs, separated by commas",
            details=f"To use them with etcdctl: export ETCDCTL_ENDPOINTS=$({PROGRAM} endpoints)",
            example="-admin=node1:23400"),
    Command("volumes", _STATUS, "list the persistent volumes",
            details="The list includes the volumes of former members.", example="-o json"),
    Command("clusters", _CLUSTERS, "list clusters, or check that a machine is free", ("dir...?",),
            get_extra_flags=lambda module: module.FLAGS,
            details="DIR is a cluster's folder from init, or its scheduler.yaml.  Without DIR, it "
            "lists the clusters on the Mesos of the scheduler at -admin, or under that path if "
            "-admin is a zk:// URL.",
            example="/etc/etcd-mesos/shop /etc/etcd-mesos/billing"),
    Command("wait", _OPERATIONS, "wait until the cluster is healthy", ("state",),
            get_choices=lambda module: (module.HEALTHY,), waits="always",
            details="It also waits for any operation in progress.", example="healthy -timeout=10m"),
)  # fmt: skip

_INVESTIGATE = (
    Command("explain", _EXPLAIN, "explain the current state, an alert or a term", ("word?",),
            get_choices=lambda module: module.names(),
            details="WORD is a term from status or events, an alert such as EtcdQuorumLost, or a "
            "section of the manual.  The explanation includes what to do; for an alert, it is the "
            "runbook.  With WORD, no scheduler is needed.", example="nospace"),
    Command("incidents", _INCIDENTS, "summarise each outage or member failure", ("id?",),
            get_choices=lambda module: (module.LATEST,),
            details="The output is Markdown, for a post-mortem.  With an ID or latest, it shows "
            "one incident and its events.", example="latest"),
    Command("acknowledge", _OPERATIONS, "accept lost writes, or a new backup target", ("finding?",),
            get_choices=lambda _: ("data_loss", "backup_target"),
            details="FINDING is data_loss (the default) or backup_target.  Its alert stays until "
            "you run this.", example="-token-file=token", changes=True),
    Command("events", _STATUS, "show the events of the last month",
            flags=(
                f.Flag("follow", f.boolean, False, "keep printing new events", short="f"),
                f.Flag("since", _start_time, None, "only events newer than this, such as 2h, 14:02 "
                       "or a date; 0 means all events", takes="TIME", usual_minimum=60),
                f.Flag("type", f.OneOf(EVENT_TYPES), (), "only this type", repeatable=True),
                f.Flag("member", f.text, (), "only events about this member", repeatable=True),
            ),
            details="They include operators' commands, and who ran them.",
            example="-since=2h -member=etcd-2"),
    Command("logs", _STATUS, "print the end of a member's executor and etcd logs", ("name",),
            (
                f.Flag("follow", f.boolean, False, "keep printing new lines", short="f"),
                f.Flag("before", f.boolean, False, "print the logs of the member's previous task"),
            ), listed_by="members", example="etcd-2 -follow"),
    Command("report", _REPORT, "collect diagnostics for a bug report", ("file?",),
            details="The file contains the settings, status, events, record, logs and versions, "
            "without secrets.  If no scheduler responds, they come from the places that -config "
            "names.", example="report.tar.gz", skips_file_mistakes=True, changes=True),
)  # fmt: skip

_MAINTAIN = (
    Command("config", _CONFIGURATION, "show or change the cluster's settings",
            ("action", "arg...?"), (YES,), get_choices=lambda module: module.ACTIONS,
            changes=True, waits="optionally", reports=("rollout",),
            details="ACTION is show, set NAME=VALUE..., unset NAME..., export, apply FILE or "
            "reset.  set and unset change only the named settings or etcd options.  apply "
            "replaces all settings with those in FILE, which is a scheduler.yaml or an export.  "
            "reset replaces them with those that the active scheduler was started with.  With "
            "-wait, it also runs the rollout that gives the members the settings.",
            example="set backup-keep=7d member-timeout=90s"),
    Command("replace", _OPERATIONS, "replace a member with a new one", ("name",),
            (f.Flag("undo", f.boolean, False, "cancel the replacement and keep the member"),),
            listed_by="members", changes=True, waits="optionally", reports=("members",),
            details="The new member joins before the old one is removed.  You can replace a "
            "healthy member.", example="etcd-2 -wait"),
    Command("restart", _OPERATIONS, "restart a member with its data", ("name",),
            listed_by="members", changes=True, waits="optionally", reports=("members",),
            details="The member gets the current etcd, executor and resources.",
            example="etcd-2 -wait"),
    Command("resize", _OPERATIONS, "change the number of members", ("size",),
            changes=True, waits="optionally", reports=("cluster_size", "members"),
            details="Members are added or removed one at a time.", example="5 -wait"),
    Command("rollout", _OPERATIONS, "update the members to match the settings",
            ("action",),
            (
                f.Flag("without-backup", f.boolean, False, "continue even if backups fail; by "
                       "default, each step requires a backup from the last 10 minutes"),
            ), get_choices=lambda module: module.ROLLOUT_ACTIONS,
            changes=True, waits="optionally", reports=("rollout", "members"),
            details="Members are updated one at a time.  ACTION is start, pause, resume, stop, "
            "undo (roll the members back) or status (show which members differ, and how).",
            example="start -wait"),
    Command("move-leader", _OPERATIONS, "transfer etcd's leadership to another member", ("name?",),
            listed_by="members", changes=True, waits="optionally", reports=("leader",),
            details="The default is the member with the newest data.", example="etcd-3 -wait"),
    Command("defrag", _OPERATIONS, "free space when etcd rejects writes (NOSPACE)",
            changes=True, loses_data=always, waits="always", reports=("defrag",),
            details="It compacts all history, defragments the members one at a time, and disarms "
            "the alarm.", example="-dry-run"),
    Command("pause", _OPERATIONS, "stop the scheduler from changing the cluster",
            flags=(
                f.Flag("for", f.duration, 0.0, "length of the pause, such as 2h; 0 means until "
                       "you resume", usual_minimum=60),
                f.Flag("reason", f.text, "", "the reason to show in status; a second pause keeps "
                       "it"),
            ), changes=True, waits="optionally", reports=("pause",),
            details="The scheduler first finishes any operation in progress.  It still monitors "
            "the members and takes backups.", example="-for=2h -reason 'new switches' -wait"),
    Command("resume", _OPERATIONS, "end a pause, or continue a stopped adoption",
            changes=True, reports=("pause",), example=""),
)  # fmt: skip

_BACK_UP = (
    Command("backup", _BACKUP, "list, take, verify or fetch backups", ("action", "name?"),
            get_extra_flags=lambda module: module.FLAGS, get_choices=lambda module: module.ACTIONS,
            changes=True, waits="optionally",
            details="ACTION is list (show the backups and restorable windows), now (take a "
            "backup), verify (check a backup and its change log) or fetch (write a snapshot "
            "file).  Without NAME, verify and fetch use the newest backup and its whole change "
            "log, and verify fails if that backup is overdue.", example="now -wait"),
    Command("changes", _CHANGES, "list the puts and deletes in the change log",
            get_extra_flags=lambda module: module.FLAGS,
            details="Changes are listed oldest first, with their time and revision.  Use them to "
            "find the moment to restore.", example="-prefix=/orders/ -since=1h"),
    Command("restore", _RESTORE, "restore the cluster, or some keys, from a backup", ("source?",),
            (
                f.Flag("older", f.boolean, False, "use the previous backup if the newest is "
                       "damaged; if the change log is damaged, restore up to the damage"),
            ), get_extra_flags=lambda module: module.FLAGS,
            get_choices=lambda module: module.SOURCES, listed_by="backup list",
            changes=True, loses_data=lambda values: not values["cancel"], waits="optionally",
            reports=("restore", "restores"),
            details="SOURCE is latest (the default), the name or URL of a backup, or file:///path "
            "on the scheduler's host.  All members must be dead or have damaged data, unless you "
            "set -key, -prefix or -over-living.  Use -at to choose a moment in the change log.",
            example="-at=-10m -prefix=/orders/ -dry-run"),
)  # fmt: skip

_RECOVER = (
    Command("reseed", _OPERATIONS, "start a new cluster from the best surviving member",
            flags=(
                f.Flag("member", f.text, "", "use only this member as the seed member", once=True),
            ), changes=True, loses_data=always, waits="optionally", reports=("reseed", "reseeds"),
            details="Use it after a majority of the members is lost.", example="-dry-run"),
    Command("declare-dead", _OPERATIONS, "declare members dead when Mesos cannot confirm it",
            ("name...",), listed_by="members",
            changes=True, loses_data=always, reports=("members",),
            details="The scheduler then replaces them, or reseeds or restores the cluster.",
            example="etcd-2 etcd-3 -dry-run"),
    Command("lost-writes", _LOST_WRITES, "list or recover writes lost in a reseed or restore",
            ("name?",), get_extra_flags=lambda module: module.FLAGS,
            changes=True, loses_data=lambda values: values["put_back"], waits="always",
            details="It compares a former member's data with the cluster.  The default is the "
            "former member with the newest data.",
            example="etcd-2 -prefix=/orders/ -put-back -dry-run"),
    Command("rebuild", _OPERATIONS, "rebuild a lost, damaged or outdated record",
            flags=(
                f.Flag("force", f.boolean, False, "rebuild although nothing shows that the record "
                       "is outdated"),
                f.Flag("without", f.text, (), "let a waiting rebuild continue without this unread "
                       "data, whose writes may be lost", repeatable=True, takes="NAME"),
            ), changes=True, loses_data=always, waits="optionally", reports=("members",),
            details="It archives the old record, reads the members' data, and takes the "
            "settings from the newest backup.  It also restarts a cluster whose framework Mesos "
            "has removed.", example="-wait"),
    Command("release", _OPERATIONS, "delete the data of former members", ("name...",),
            listed_by="volumes", changes=True, loses_data=always, reports=("leftovers",),
            details="This makes room for new members.  Writes that exist only in that data are "
            "lost.", example="etcd-2 -dry-run"),
)  # fmt: skip

_MIGRATE = (
    Command("move-in", _OPERATIONS, "finish an adoption, or cancel a move-out",
            changes=True, waits="optionally", reports=("outside",),
            details="Members on Mesos replace all external members.", example="-wait"),
    Command("move-out", _OPERATIONS, "move the cluster out of Mesos, one member at a time",
            ("member?",), changes=True, waits="always", reports=("outside",),
            details="MEMBER is NAME=PEER_URL.  The output is the command that starts this "
            "external member.  When it has caught up, one member on Mesos is removed.",
            example="infra1=http://10.0.1.1:2380 -dry-run"),
    Command("close", _CLOSING, "stop all writes before a move to another data centre",
            flags=(RETRY_FOR,), changes=True, waits="always", reports=("closure",),
            details="The command returns when the rest of the change log is stored and marked as "
            "closed.", example="-dry-run"),
    Command("reopen", _CLOSING, "allow writes again after close",
            flags=(
                f.Flag("force", f.boolean, False, "allow writes even if the mark cannot be "
                       "removed; a restore may then wrongly report that no writes are missing"),
                RETRY_FOR,
            ), changes=True, loses_data=lambda values: values["force"], waits="always",
            details="It removes the closed mark from the change log.", example="-dry-run"),
)  # fmt: skip

_SET_UP = (
    Command("init", _INIT, "create a cluster's configuration, secrets and units", ("dir",),
            get_extra_flags=lambda module: module.FLAGS,
            get_file_reader=lambda module: module.read_file,
            details="The cluster gets TLS, encrypted backups, and unless -volume-size=0, its own "
            "Mesos role and persistent volumes.  "
            "-master and -backup-url are required.  Any other flag of the "
            "scheduler is written to the configuration.  No file is overwritten.",
            example="/etc/etcd-mesos/shop -cluster-name=shop -master=zk://zk1:2181/mesos "
            "-backup-url=s3://backups/etcd", offline=True, changes=True),
    Command("units", _UNITS, "update the systemd units in a folder from init", ("dir",),
            details="Run it after an upgrade, and after you change a path, front or "
            "listen-client-urls in the configuration.  "
            "A unit keeps its user, and its previous text is saved as UNIT.old.",
            example="/etc/etcd-mesos/shop", offline=True, changes=True),
    Command("check", _CHECK, "test the configuration of a scheduler or a proxy",
            get_extra_flags=lambda module: module.FLAGS,
            get_file_reader=lambda module: module.read_file,
            details="Run it on that program's machine, as its user or root.  It accepts the "
            "program's flags, and is safe while the cluster runs.  For a proxy, it tests the whole "
            "path to a member.",
            example="-config=/etc/etcd-mesos/shop/scheduler.yaml", offline=True),
    Command("ca", _CERTIFICATES, "create or renew a certificate authority (CA)", ("action",),
            get_extra_flags=lambda module: module.CA_FLAGS,
            get_choices=lambda module: tuple(module.ACTIONS),
            details="ACTION is init, or renew (replace the certificate, and keep the key).",
            example="init", offline=True, changes=True),
    Command("client-cert", _CERTIFICATES, "create a key and a certificate for an application",
            ("name",), get_extra_flags=lambda module: module.CLIENT_FLAGS,
            details="The application needs them to connect to a cluster that uses TLS.",
            example="myapp -valid-for=90d", offline=True, changes=True),
    Command("revoke", _CERTIFICATES, "take an application's access away", ("certificate",),
            changes=True, waits="optionally", reports=("security",),
            details="CERTIFICATE is its file or its serial number.  Members then reject its new "
            "connections.  To end the open ones, restart each member.", example="myapp.crt -wait"),
    Command("completion", _COMPLETION, "print the completion script for bash, zsh or fish",
            ("shell",), get_choices=lambda module: module.SHELLS, example="bash", offline=True),
    Command("uninstall", _OPERATIONS, "remove the cluster, with its tasks and volumes", ("name",),
            (
                f.Flag("without-backup", f.boolean, False, "give up the writes that no backup has"),
            ), changes=True, loses_data=always, waits="optionally",
            details="NAME is the name of the cluster.  First, writes are stopped and the last "
            "ones are backed up.  The backups are kept.",
            example="mycluster -wait"),
    Command("forget", _OPERATIONS, "archive the record after Mesos removed the framework",
            ("name",), changes=True, loses_data=always,
            details="NAME is the name of the cluster, which may be uninstalled.  The next "
            "scheduler bootstraps a new cluster, unless agents have this one's volumes.",
            example="mycluster"),
)  # fmt: skip

COMMAND_GROUPS = {
    "Inspect the cluster": _INSPECT,
    "Investigate a problem": _INVESTIGATE,
    "Maintain the cluster": _MAINTAIN,
    "Back up and restore": _BACK_UP,
    "Recover from lost members": _RECOVER,
    "Migrate": _MIGRATE,
    "Set up and remove": _SET_UP,
}
"""The commands, by their heading in -help."""
COMMANDS = tuple(command for commands in COMMAND_GROUPS.values() for command in commands)


def main() -> None:
    """Run the console script, and exit with one of EXIT_STATUSES."""
    try:
        run(sys.argv[1:], os.environ)
    except EtcdMesosError as error:
        print_stderr(f"{PROGRAM}: {error}")
        sys.exit(2 if isinstance(error, BadUsage) else 1)
    except BrokenPipeError:
        # The reader has closed the pipe, as `head` does; Python would write the rest at exit.
        os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stdout.fileno())
    except KeyboardInterrupt:
        sys.exit(INTERRUPTED)


def run(arguments: Sequence[str], environment: Mapping[str, str]) -> None:
    """Parse the arguments and run the command that they name.  Raises EtcdMesosError."""
    try:
        command, values = _parse(arguments, environment)
    except EtcdMesosError:
        with Output(_requested_format(arguments, environment), environment):
            raise
    names_a_cluster = values["config"] or "admin" in values.settings or values.get("dir")
    with (
        Output(values["output"], environment) as output,
        nullcontext() if command.offline or names_a_cluster else using_local_scheduler(values),
        values.errors_with_location(),
        admin_client(values, environment, output) as client,
    ):
        require_consent(command, values)
        command.load_function()(client, values, output)


def _requested_format(arguments: Sequence[str], environment: Mapping[str, str]) -> str:
    """Return -output from arguments that cannot be parsed."""
    line = f"-o={environment.get(f.variable('output'))} {' '.join(arguments)}"
    formats: list[str] = re.findall(r"(?<!\S)--?o(?:utput)?[= ](json|yaml|table)\b", line)
    return formats[-1] if formats else "table"


def _parse(arguments: Sequence[str], environment: Mapping[str, str]) -> tuple[Command, FlagValues]:
    """Return the command and its values, and warn of likely mistakes.  Raises EtcdMesosError."""
    asks_for_help = arguments[:1] == ["help"]
    if asks_for_help:
        arguments = [*arguments[1:], "-help"]
    command_index = _find_command(arguments)
    if command_index is None:
        is_help_for_unknown_command = asks_for_help and len(arguments) > 1
        if not is_help_for_unknown_command:
            _exit_on_help_or_version(arguments, environment)
        raise BadUsage(f"{_unknown_command_message(arguments)} (-help lists them)")
    command = _COMMANDS_BY_NAME[arguments[command_index]]
    command_arguments = [*arguments[:command_index], *arguments[command_index + 1 :]]
    if command.module == _CONFIGURATION:
        command_arguments = list(map(without_dash, command_arguments))
    flags = (*f.group(f"Flags of {command.name}", *command.own_flags()), *_COMMON_FLAGS)
    values = parse(
        f"{PROGRAM} {command.name}",
        textwrap.fill(command.help, HELP_WIDTH, break_on_hyphens=False),
        flags,
        command_arguments,
        environment,
        command.positionals,
        example=command.example,
        read_file=command.own_file_reader() or partial(_read_file, command, environment),
    )
    values["arguments"] = tuple(arguments)  # for advice that repeats the command
    values["environment"] = environment
    values["reports"] = command.reports
    warnings = [*values.ignored, *unused_flags.warnings(command.name, values)]
    if command.module != _CHECK:  # `check` includes these warnings in its report
        warnings += value_warnings.about_values(flags, values, value_warnings.IF_EMPTY)
    for warning in warnings:
        print_stderr(f"warning: {warning}")
    return command, values


def _find_command(arguments: Sequence[str]) -> int | None:
    """Return the position of the command's name.  In `-config config status`, that is `status`."""
    take_values = {spelling for flag in (*FLAGS, *GUARDS) for spelling in flag.spellings}
    names = [i for i, argument in enumerate(arguments) if argument in _COMMANDS_BY_NAME]
    return min(names, key=lambda i: i > 0 and arguments[i - 1] in take_values, default=None)


def _exit_on_help_or_version(arguments: Sequence[str], environment: Mapping[str, str]) -> None:
    """Print the program's help or version and exit, if an argument asks for it."""
    names = {argument.lstrip("-") for argument in arguments}
    for name, short_name in (("help", "h"), ("version", "v")):
        if name in names or short_name in names:
            # The parser prints the text, and exits.
            parse(PROGRAM, _program_description(), FLAGS, [f"-{name}"], environment, ("command",))


def _read_file(
    command: Command, environment: Mapping[str, str], path: str, overrides: Mapping[str, Setting]
) -> Mapping[str, Setting]:
    """Return the settings for `command` in the -config file.  The reader is imported lazily."""
    return file_settings.read(command, environment, path, overrides)


def _unknown_command_message(arguments: Sequence[str]) -> str:
    """Return the error message for a missing or misspelled command."""
    argument = next((argument for argument in arguments if not argument.startswith("-")), "")
    if not argument:
        return "a command is missing"
    close_matches = difflib.get_close_matches(argument, _COMMANDS_BY_NAME, n=1)
    hint = f"; did you mean {close_matches[0]}?" if close_matches else ""
    return f"there is no command {argument!r}{hint}"


_COMMANDS_BY_NAME = {command.name: command for command in COMMANDS}
_COMMON_FLAGS = f.group("Flags of every command", *FLAGS)


def _program_description() -> str:
    """Return the text of -help that lists the commands and the exit statuses."""
    lines = ["Controls an etcd cluster on Mesos.  For details, run: help COMMAND"]
    for heading, commands in COMMAND_GROUPS.items():
        lines += [
            "",
            f"{heading}:",
            *(f"  {command.usage:<23}{command.summary}" for command in commands),
        ]
    return "\n".join([*lines, "", EXIT_STATUSES])
