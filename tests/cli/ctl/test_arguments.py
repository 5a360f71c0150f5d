"""The arguments of etcd-mesos-ctl reach the scheduler, through the real client and admin API."""

import re
import shlex
import time
from contextlib import closing, suppress
from functools import partial

import pytest
from attrs import evolve

from etcdmesos.adapters.admin.operations import OPERATIONS, parameter_fields
from etcdmesos.cli import ctl
from etcdmesos.cli.ctl.definition import DRY_RUN, TIMEOUT, YES
from etcdmesos.cli.ctl.keys import ACCESS_FLAGS
from etcdmesos.client.errors import Refused
from etcdmesos.cluster.state import events as e
from tests.adapters.mesos.scripted_master import ScriptedMaster
from tests.cli.ctl.command_lines import BACKUP, EXTERNAL_MEMBER, REQUESTS
from tests.cli.ctl.operating import BACKED_UP, LOST, cluster_after
from tests.cluster import backed_up
from tests.released.stored_data import OLD_REPOSITORY

KEY_RESTORES = {
    f"restore {BACKUP} -at=5 -prefix=/orders/2 -delete-newer -without-backup": {
        "prefix": "/orders/2",
        "source": BACKUP,
        "revision": 5,
        "delete_newer": True,
    },
    "restore -at=2 -key=/orders/1 -without-backup": {
        "prefix": "/orders/1",
        "source": "latest",
        "revision": 2,
        "exact": True,
    },
}

CLOSING = "given-logged\nclose"
NO_QUORUM = """\
given healthy auto_reseed=false
etcd etcd-1 leader=none
failed etcd-2 etcd-3
tick 9"""
OUTDATED = """\
given healthy
start cpus=2
failover
tick 6"""
LISTED = "given healthy\nstate fw-1=etcd-1-1,etcd-2-1,etcd-3-1"
DRY_RUNS = {
    "close -dry-run": ("given-logged", "alarm"),
    "declare-dead etcd-2 etcd-3 -dry-run": (BACKED_UP, "etcd-2 on host-b.*etcd-3 on host-c"),
    "config reset -dry-run": (BACKED_UP, "no value changes"),
    "defrag -dry-run": (BACKED_UP, "compact"),
    "move-out infra1 -dry-run": (BACKED_UP, "nothing would be done.*infra1"),
    "rebuild -force -dry-run": (LISTED, "etcd-3 on host-c, in a sandbox.*record is archived"),
    "rebuild -without=etcd-2 -dry-run": (LISTED, "no rebuild is waiting for the data of etcd-2"),
    "release etcd-9 -dry-run": (BACKED_UP, "etcd-9"),
    "reopen -dry-run": (CLOSING, "is removed"),
    "reopen -force -dry-run": (CLOSING, "may stay"),
    "reseed -member=etcd-2 -dry-run": (NO_QUORUM, "nothing would be done: etcd-2"),
    f"restore {backed_up.name_at(7200)} -dry-run": (LOST, backed_up.name_at(7200)),
    "restore -at=42 -dry-run -backup-url=file:///unused -cluster-name=c": (
        BACKED_UP,
        "the moment is revision 42",
    ),
    "restore -over-living -dry-run": (BACKED_UP, r"^1\. "),
    "restore -without-leased -dry-run": (LOST, "two holders"),
    "rollout status": (OUTDATED, "cpus"),
    "uninstall c -dry-run": ("given healthy role=etcd volume=512", "etcd-3.fw-1 on host-c would"),
    "uninstall c -without-backup -dry-run": ("given-logged", "^cluster c would be removed"),
}
"""The story before each dry run, and a pattern in its output that depends on its arguments."""

MEMBER_FAILED = """\
given healthy
etcd etcd-1 etcd-2
failed etcd-3
tick 6"""
WAITS = {
    "backup now -wait": BACKED_UP,
    "move-in -wait": f"given healthy\nmove-out {EXTERNAL_MEMBER}",
    "move-leader -wait": BACKED_UP,
    "pause -wait": MEMBER_FAILED,
    "rebuild -force -wait": BACKED_UP,
    "replace etcd-2 -wait": BACKED_UP,
    "reseed -wait": NO_QUORUM,
    "resize 5 -wait": BACKED_UP,
    "restart etcd-2 -wait": "given healthy\nrunning etcd-2 sandbox=/etcd-2",
    "restore -wait": LOST,
    "revoke abc -wait": "given healthy ca=a\nrunning etcd-1",
    "rollout start -wait": OUTDATED,
    "uninstall c -wait": BACKED_UP,
}
"""A story after which each request is accepted, and stays in progress."""

QUERIES = {
    "logs etcd-2": "/v1/logs?member=etcd-2&of=executor&before=false",
    "logs etcd-3 -before": "/v1/logs?member=etcd-3&of=executor&before=true",
}

HANDLED_BY_CTL = {
    "backup": "NAME -at -backup -to -restore -etcd-bin -etcdctl-bin -etcdutl-bin",
    "changes": "-prefix -key -since -until -values -limit",
    "close": "-retry-for",
    "clusters": "DIR -machine -master -mesos-authentication-principal "
    "-mesos-authentication-secret-file -mesos-ca-file -mesos-cert-file -mesos-key-file",
    "config": "ARG -wait",
    "events": "-follow -since -type -member",
    "explain": "WORD",
    "incidents": "ID",
    "logs": "-follow",
    "lost-writes": "NAME -key -prefix -put-back -all -overwrite -skip-leased -snapshot",
    "reopen": "-retry-for",
    "report": "FILE",
    "restore": "-overwrite-leased -skip-leased",
    "status": "-watch -verbose -check",
    "wait": "STATE",
}
"""The arguments on which the program acts itself, apart from those of many commands."""


def run_ctl(stage, line, *flags):
    ctl.run([*shlex.split(line), *flags], stage.environment)


@pytest.mark.parametrize("line", REQUESTS)
def test_a_command_sends_one_request_with_exactly_its_arguments(line):
    """REQUESTS maps each command line to its request type and its non-default fields.

    The cluster has no members yet, so the scheduler refuses whatever would take time.
    """
    event_type, fields = REQUESTS[line]
    with cluster_after("given connected") as stage, suppress(Refused):
        run_ctl(stage, line)
    # The command sends alice's token, and this is the scheduler's first request.
    assert stage.requests == [event_type(number=1, by="alice", **fields)]


@pytest.mark.parametrize("line", KEY_RESTORES)
def test_a_key_restore_reports_its_arguments_and_its_result(line):
    """The command tells the scheduler before and after it writes to etcd, here a stub server.

    KEY_RESTORES maps each command line to the fields that both requests must have.  Each line has
    -without-backup, and puts back one key from a stored backup of cluster shop.
    """
    with closing(ScriptedMaster()) as etcd, cluster_after(BACKED_UP) as stage:
        # This response is both an empty range and a successful transaction.
        response = b'{"header": {"revision": "9"}, "succeeded": true}'
        etcd.on_call = lambda peer: peer.answer("200 OK", response)
        host, port = etcd.address.split(":")
        record = stage.model.record
        members = tuple(evolve(m, host=host, client_port=int(port)) for m in record.members)
        assert {member.advertised_url for member in members} == {f"http://{etcd.address}"}
        stage.model = evolve(stage.model, record=evolve(record, members=members))
        key = f"-backup-private-key-file={OLD_REPOSITORY}/test-only.key"
        run_ctl(stage, line, f"-backup-url=file://{OLD_REPOSITORY}", "-cluster-name=shop", key)
    expected = partial(e.RestoreKeysAsked, by="alice", **KEY_RESTORES[line])
    assert stage.requests == [
        expected(number=1, without_backup=True),
        expected(number=2, result="1 key put back, 0 deleted"),
    ]


@pytest.mark.parametrize("line", DRY_RUNS)
def test_a_dry_run_uses_its_arguments_and_requests_nothing(line, capsys):
    """DRY_RUNS has a cluster state for each command line, and a pattern for the output.

    The pattern depends on the line's arguments, such as the name of a member.
    """
    story, pattern = DRY_RUNS[line]
    with cluster_after(story) as stage, suppress(Refused):
        run_ctl(stage, line)
    assert re.search(pattern, capsys.readouterr().out, re.DOTALL | re.MULTILINE)
    assert stage.requests == []


@pytest.mark.parametrize("line", WAITS)
def test_wait_does_not_return_while_the_operation_is_in_progress(line, monkeypatch):
    """WAITS has a cluster state in which each command is accepted but does not finish.

    A waiting command sleeps between polls, so the interrupt shows that it did not return.
    """

    def press_ctrl_c(_seconds):
        raise KeyboardInterrupt

    with cluster_after(WAITS[line]) as stage, monkeypatch.context() as patch:
        patch.setattr(time, "sleep", press_ctrl_c)
        with pytest.raises(KeyboardInterrupt):
            run_ctl(stage, line)
    assert len(stage.requests) == 1


@pytest.mark.parametrize("line", QUERIES)
def test_logs_asks_for_the_named_member_and_task(line):
    """QUERIES maps each command line to the URL that it must request.

    The test scheduler has no log reader, so it records the URL and then refuses.
    """
    with (
        cluster_after("given connected") as stage,
        pytest.raises(Refused, match="does not serve logs"),
    ):
        run_ctl(stage, line)
    assert stage.urls[-1] == QUERIES[line]


def test_every_argument_has_a_case_or_is_handled_by_the_program_itself():
    """A new flag or positional argument needs a command line in one of this file's tables.

    The exceptions are those of test_contract.py, the flags for access to etcd and backups, and the
    arguments in HANDLED_BY_CTL, on which the program acts itself.
    """
    lines = list(map(shlex.split, (*REQUESTS, *KEY_RESTORES, *DRY_RUNS, *WAITS, *QUERIES)))
    never_sent = {f"-{flag.name}" for flag in (*ACCESS_FLAGS, YES, TIMEOUT, DRY_RUN)}
    for command in (command for command in ctl.COMMANDS if not command.offline):
        positionals = [name.rstrip("?.").upper() for name in command.positionals]
        untested = {*positionals, *(f"-{flag.name}" for flag in command.own_flags())} - never_sent
        for words in (words for name, *words in lines if name == command.name):
            flags = [word.partition("=")[0] for word in words if word.startswith("-")]
            untested -= {*flags, *positionals[: len(words) - len(flags)]}
        assert untested == set(HANDLED_BY_CTL.get(command.name, "").split()), command.name


def test_every_field_of_every_request_has_a_case():
    """A new field of an operator's request must be set by one of the tested command lines.

    REQUESTS and KEY_RESTORES map those lines to the fields that they set.
    """
    tested = {e.RestoreKeysAsked: {"without_backup", "result"}.union(*KEY_RESTORES.values())}
    tested |= {  # in test_configuration.py
        e.ApplyConfigAsked: {"settings", "version"},
        e.SetConfigAsked: {"settings", "version"},
        e.UnsetConfigAsked: {"names", "version"},
        e.ResetConfigAsked: {"version"},
    }
    for event_type, fields in REQUESTS.values():
        tested.setdefault(event_type, set()).update(fields)
    event_types = [operation.event_type for operation in OPERATIONS]
    assert tested == {event_type: set(parameter_fields(event_type)) for event_type in event_types}
