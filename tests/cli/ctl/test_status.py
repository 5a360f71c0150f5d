"""What etcd-mesos-ctl shows of a cluster, to people and to programs."""

import json
import re
import shlex
import subprocess
import sys
import time
from contextlib import closing
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest
import yaml
from attrs import evolve

from etcdmesos.adapters.admin.event_log import EventLog
from etcdmesos.cli import ctl
from etcdmesos.cli.table import table
from etcdmesos.client.connection import Connection
from etcdmesos.client.errors import NotServing, WaitTimeout
from etcdmesos.cluster.status import v1
from etcdmesos.cluster.status.entry import HistoryEntry, HistoryKind, status_line
from etcdmesos.errors import BadUsage
from tests.adapters.admin.metric_samples import RESEEDED
from tests.cli.ctl.read_only_admin import (
    HEALTHY,
    ONE_DEAD,
    ctl_output,
    ctl_terminal_output,
    serve_admin_after,
    serve_admin_for_models,
)
from tests.cluster.setups import model_and_time_after
from tests.cluster.story_files import opening_directives, story_blocks

NO_SPACE = "given healthy\netcd etcd-1 etcd-2 etcd-3 nospace=etcd-1\ntick 3"
SEED_SERVES = """given healthy reseed_policy=timeout reseed_timeout=20
etcd etcd-1 leader=none progress=lost
unreachable etcd-2 etcd-3
running etcd-1 healthy=false
tick 30
report etcd-1 unheld snapshot=10
tick 0.01
report etcd-1 held commit=10 snapshot=10
tick 0.01
etcd etcd-1
seeded etcd-1
tick 3"""
MOVES_OUT = """\
given healthy
move-out x=http://x:2380
outcome done add x
tick 3"""


def test_volumes_are_reported_as_unknown_if_the_scheduler_has_no_stored_state(capsys):
    """In the first story, the scheduler starts and finds no stored record."""
    assert ctl_output(capsys, "start\nrecord none", "volumes").startswith("the volumes are unknown")
    assert ctl_output(capsys, HEALTHY, "volumes").startswith("no persistent volumes")


def test_status_fits_the_terminal_width_and_respects_no_color():
    with serve_admin_after(ONE_DEAD) as address:
        flag = f"-admin={address}"
        coloured = ctl_terminal_output(flag, "status")
        plain = ctl_terminal_output(flag, "status", NO_COLOR="1")
        narrow = ctl_terminal_output(flag, "status", NO_COLOR="1", columns=50)
    assert "\x1b[33m" in coloured  # yellow
    assert re.sub(r"\x1b\[\d*m", "", coloured) == plain
    assert "etcd-2 is dead" in plain
    assert max(map(len, plain.splitlines())) <= 80
    assert max(map(len, narrow.splitlines())) <= 50


def test_a_command_that_status_wraps_over_several_lines_can_still_be_pasted():
    """During a move-out, the status shows the etcd command that starts the external member.

    A badly wrapped command would start etcd with the wrong arguments.
    """
    with serve_admin_after(MOVES_OUT) as address:
        output = ctl_terminal_output(f"-admin={address}", "status", NO_COLOR="1", columns=60)
        command = Connection(address).get("status")["outside"]["start"]
    pasted = output.partition("start it with:\n")[2].replace("\\\n", "").partition("\n")[0]
    assert shlex.split(pasted) == shlex.split(command)


def test_a_narrow_table_keeps_urls_whole_and_hosts_distinct():
    hosts = [f"10.20.30.{n}" for n in range(3)]
    rows = [{"name": "etcd-1", "host": host, "url": f"http://{host}:31001"} for host in hosts]
    columns = {"NAME": "name", "HOST": "host", "URL": "url"}
    for width in range(20, 60):
        lines = table(rows, columns, width).splitlines()[1:]
        assert len({line.split()[1] for line in lines}) == len(hosts)
        assert [line.split()[2] for line in lines] == [row["url"] for row in rows]
    long_rows = [{**row, "host": f"node-{n}.example.com"} for n, row in enumerate(rows)]
    assert max(map(len, table(long_rows, columns, 45).splitlines())) == 45


def test_piped_status_is_neither_wrapped_nor_coloured(capsys):
    """Scripts search these lines.  In ONE_DEAD, the task of etcd-2 has failed."""
    lines = ctl_output(capsys, ONE_DEAD, "status").splitlines()
    assert re.fullmatch(r"c: at risk since .*  Clients can write: 2 of 3 members up\.", lines[0])
    assert lines[1] == "Now: replacing a member, step 1 of 6: remove etcd-2; then find an agent"
    assert "dead: etcd-2 is dead (TASK_FAILED: gone)" in lines
    assert "\x1b" not in "".join(lines)


def test_status_shows_the_framework_id_and_epoch_only_in_verbose_mode(capsys):
    short, verbose = (
        ctl_output(capsys, HEALTHY, "status"),
        ctl_output(capsys, HEALTHY, "status", "-v"),
    )
    assert "Security:   TLS off, authentication off" in short
    for detail in ("epoch 1", "fw-1"):
        assert (detail in short, detail in verbose) == (False, True)


def test_verbose_status_shows_the_zones_and_status_names_the_member_to_move(capsys):
    story = opening_directives("zone_majority", 2)
    assert "etcd-mesos-ctl replace etcd-3" in ctl_output(capsys, story, "status")
    rows = re.findall(r"^(NAME|etcd-\d) .* (\S+)$", ctl_output(capsys, story, "status", "-v"), re.M)
    assert rows == [("NAME", "ZONE"), ("etcd-1", "z1"), ("etcd-2", "z2"), ("etcd-3", "z1")]
    assert "ZONE" not in ctl_output(capsys, HEALTHY, "status", "-v")


def test_the_recovery_after_a_takeover_does_not_include_the_time_as_a_standby():
    standby = "start elected=true\nleader-seen other:23400\ntick 100"
    before = v1.status(*model_and_time_after(standby))["phase_since"]
    after = v1.status(*model_and_time_after(f"{standby}\nleadership gained"))["phase_since"]
    assert datetime.fromisoformat(after) - datetime.fromisoformat(before) == timedelta(seconds=100)


def test_status_reports_the_cluster_as_down_during_a_nospace_alarm(capsys):
    lines = ctl_output(capsys, NO_SPACE, "status").splitlines()
    assert re.fullmatch(r"c: DOWN .*  Clients cannot write: etcd has raised NOSPACE\.", lines[0])
    assert re.match("Now: .*defrag", lines[1])


def test_possible_data_loss_is_shown_first_by_the_status_and_explain_commands(capsys):
    """The cluster is healthy after a reseed at revision 70, which no operator has acknowledged."""
    model, now = model_and_time_after(HEALTHY)
    record = evolve(model.record, reseeds=(evolve(RESEEDED, unacknowledged=True),))
    with serve_admin_for_models([(evolve(model, record=record), now)]) as address:
        # The status is not green.
        assert "\x1b[32m" not in ctl_terminal_output(f"-admin={address}", "status")
        for command in ("status", "explain"):
            ctl.run([f"-admin={address}", command], {})
            second_line = capsys.readouterr().out.splitlines()[1]
            assert re.fullmatch("WARNING: .* after revision 70: .* acknowledge", second_line)


@pytest.mark.parametrize(("previous_state", "day"), [("healthy", 1), ("down", 2), ("unknown", 2)])
def test_a_scheduler_failover_does_not_reset_healthy_since(capsys, previous_state, day):
    """Each scheduler logs its first verdict, even if nothing has changed.

    The history has `previous_state` on January 1, and "healthy" on January 2 and 3.  The status
    must show the first day of the unbroken healthy period.
    """
    events = EventLog()
    events.add(HistoryEntry(kind=HistoryKind.AVAILABILITY, text="a damaged entry"), 0.0)
    for number, state in enumerate((previous_state, "healthy", "healthy"), 1):
        at = datetime(2026, 1, number, tzinfo=UTC)
        about = {"state": state, "since": at.isoformat()}
        events.add(HistoryEntry(kind=HistoryKind.AVAILABILITY, text=state, about=about), 0.0, at)
    model, now = model_and_time_after(HEALTHY)
    model = evolve(model, settings=evolve(model.settings, wall_clock=at.timestamp()))
    with serve_admin_for_models([(model, now)], events) as address:
        ctl.run([f"-admin={address}", "status"], {})
    assert capsys.readouterr().out.startswith(f"c: healthy since 2026-01-0{day} ")


def test_incidents_prints_a_summary_and_with_an_id_also_the_events(capsys):
    """The outage starts at 60 s, and "healthy" follows at 385 s, which is 5m25s later.

    The state in between is unknown, so that length is an upper bound.  An incident has the ID of
    its first event, here the second in the log.
    """
    events, start = EventLog(), datetime(2026, 1, 1, tzinfo=UTC)
    for seconds, state in ((0, "healthy"), (60, "down"), (70, "unknown"), (385, "healthy")):
        at = start + timedelta(seconds=seconds)
        about = {"state": state, "since": at.isoformat(), "cause": "etcd-1 is dead"}
        events.add(HistoryEntry(kind=HistoryKind.AVAILABILITY, text=state, about=about), 0.0, at)
    with serve_admin_after(HEALTHY, events) as address:
        ctl.run([f"-admin={address}", "incidents"], {})
        summary = capsys.readouterr().out
        ctl.run([f"-admin={address}", "incidents", f"{events.origin}-2"], {})
        details = capsys.readouterr().out
        with pytest.raises(BadUsage, match="there is no incident '7'"):
            ctl.run([f"-admin={address}", "incidents", "7"], {})
    assert summary.splitlines() == [
        f"## Incident {events.origin}-2: c DOWN",
        "",
        "- Cause: etcd-1 is dead",
        "- Start: 2026-01-01T00:01:00Z",
        "- End: 2026-01-01T00:06:25Z, after 5m25s",
        "- Time without writes: 5m25s at most (no scheduler saw the outage end)",
        "- Data: No data was lost.",
        "- Actions: none",
    ]
    event_lines = details.removeprefix(f"{summary}\n### Events\n\n").splitlines()
    assert [line.split()[-1] for line in event_lines] == ["down", "unknown", "healthy"]


def test_piped_watch_prints_the_full_status_once_and_then_only_changes():
    """The admin interface serves the last of `models`, so appending one makes etcd-2 die."""
    models = [model_and_time_after(HEALTHY)]
    program = [sys.executable, "-c", "from etcdmesos.cli.ctl import main; main()"]
    with serve_admin_for_models(models) as address:
        command = [*program, f"-admin={address}", "status", "-w"]
        with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as process:
            full_status = [process.stdout.readline() for _ in range(10)]
            models.append(model_and_time_after(ONE_DEAD))
            # Each line of a change begins with a time, which is cut off here.
            changes = [process.stdout.readline().split(" ", 1)[1] for _ in range(4)]
            process.kill()
    assert full_status[0].startswith("c: healthy since ")
    assert full_status[-2].startswith("Security: ")
    assert full_status[-1] == "\n"
    assert changes[0] == "c: at risk.  Clients can write: 2 of 3 members up.\n"
    assert changes[1].startswith("Now: replacing a member, step 1 of 6")
    assert changes[2].startswith("dead: etcd-2 is dead")
    assert changes[3].startswith("etcd-2 on host-b: voter, dead")


@pytest.mark.parametrize(
    ("command", "path"),
    [("status", "status"), ("members", "members"), ("events", "events")],
)
@pytest.mark.parametrize(("form", "load"), [("json", json.loads), ("yaml", yaml.safe_load)])
def test_json_and_yaml_output_equal_the_api_response(capsys, command, path, form, load):
    with serve_admin_after(HEALTHY) as address:
        client = Connection(address)
        ctl.run([f"-admin={address}", command, "-o", form], {})
        assert load(capsys.readouterr().out) == client.get(path)


@pytest.mark.parametrize(
    ("flags", "expected"),
    [
        ((), ["etcd-12 is voter", "etcd-1-3 ended", "etcd-12 leads"]),
        (("-since=7200",), ["etcd-1-3 ended", "etcd-12 leads"]),
        (("-since=2 hours ago",), ["etcd-1-3 ended", "etcd-12 leads"]),
        (("-since=9000-01-01",), []),
        (("-since=2h",), ["etcd-1-3 ended", "etcd-12 leads"]),
        (("-member=etcd-1",), ["etcd-1-3 ended"]),
        (("-member=etcd-12", "-type=leader"), ["etcd-12 leads"]),
        (("-type=backup",), []),
    ],
)
def test_events_are_filtered_by_time_member_and_type(capsys, flags, expected):
    """-member also matches the member's tasks."""
    events, now = EventLog(), datetime.now(UTC)
    for hours, kind, text in (
        (5, HistoryKind.MEMBER, "etcd-12 is voter"),
        (1, HistoryKind.TASK, "etcd-1-3 ended"),
        (0, HistoryKind.LEADER, "etcd-12 leads"),
    ):
        events.add(HistoryEntry(kind=kind, text=text), 0.0, now - timedelta(hours=hours))
    with serve_admin_after(HEALTHY, events) as address:
        ctl.run([f"-admin={address}", "events", *flags], {})
    lines = capsys.readouterr().out.splitlines()
    assert [line.split(maxsplit=2)[2] for line in lines] == expected


def test_a_repeated_event_is_one_line_with_a_count(capsys):
    """-since goes by its last occurrence, and -f shows each repeat."""
    events, now = EventLog(), datetime.now(UTC)
    kill = HistoryEntry(kind=HistoryKind.END, text="kills etcd-1-1")
    for minutes in (100, 50, 0):
        events.add(kill, 0.0, now - timedelta(minutes=minutes))
    with serve_admin_after(HEALTHY, events) as address:
        ctl.run([f"-admin={address}", "events", "-since=30m"], {})
        with closing(Connection(address).follow("event")) as messages:
            first = next(messages)
            events.add(kill, 0.0)
            repeat = next(messages)
    (line,) = capsys.readouterr().out.splitlines()
    assert line.endswith(f"{kill.text} (3 times, last at {now.isoformat(timespec='milliseconds')})")
    assert (repeat.kind, repeat.body["id"], repeat.body["count"]) == ("repeat", first.body["id"], 4)


def test_wait_healthy_succeeds_or_times_out_with_the_reason(capsys):
    assert ctl_output(capsys, HEALTHY, "wait", "healthy") == "all 3 members are healthy\n"
    with pytest.raises(WaitTimeout, match="not healthy within 1s: reconfiguring, removing etcd-2"):
        ctl_output(capsys, ONE_DEAD, "wait", "healthy", "-timeout=1s")
    with pytest.raises(WaitTimeout, match="not healthy within 1s: "):
        ctl_output(capsys, "given healthy\nresize 5", "wait", "healthy", "-timeout=1s")
    with pytest.raises(BadUsage, match="must be healthy"):
        ctl_output(capsys, HEALTHY, "wait", "ready")


@pytest.mark.parametrize(
    ("story", "state"),
    [
        (NO_SPACE, "DOWN, etcd-1 has raised NOSPACE"),
        (f"{NO_SPACE}\npause", r"DOWN, paused since \S+; etcd-1 has raised NOSPACE"),
        (
            "given healthy\netcd etcd-1 etcd-2 etcd-3 fsync-etcd-2=300\ntick 60",
            "at risk, the disk",
        ),
        (
            "given healthy\netcd etcd-1 etcd-2 etcd-3 stuck=etcd-2\ntick 16",
            ".*etcd-2 has been stuck for over 5 s, 7 entries behind",
        ),
        (SEED_SERVES, r"reseeding \(generation 2\)"),
    ],
)
def test_wait_healthy_keeps_waiting_and_says_why(capsys, story, state):
    """The stories have a NOSPACE alarm, fsyncs of 300 ms, or a member that applies no entries.

    In SEED_SERVES, the first member of a reseed serves, but the reseed is not complete.
    """
    with pytest.raises(WaitTimeout, match=rf"not healthy within \S+: {state}"):
        ctl_output(capsys, story, "wait", "healthy", "-timeout=1ms")


def test_the_progress_line_of_etcd_mesos_local_names_the_phase_once():
    """In SEED_SERVES, a reseed is in progress, and its explanation starts with the phase."""
    assert (
        status_line(v1.status(*model_and_time_after(HEALTHY)), ": ")
        == "healthy: all 3 members are healthy"
    )
    assert status_line(v1.status(*model_and_time_after(SEED_SERVES)), ": ").startswith(
        "reseeding (generation 2)"
    )


def test_wait_healthy_ignores_a_problem_that_does_not_affect_clients(capsys):
    """An operator has added the member x directly in etcd, and the scheduler only reports it."""
    story = "given healthy\nby-hand add x started\ntick 12"
    output = ctl_output(capsys, story, "wait", "healthy", "-timeout=1ms")
    assert output.startswith("all 3 members are healthy; ")


def test_explain_does_not_call_a_cluster_healthy_while_it_refuses_writes(capsys):
    output = ctl_output(capsys, NO_SPACE, "explain")
    assert "down (verdict): Clients cannot write" in output
    assert "healthy" not in output


def test_status_says_why_a_restore_was_abandoned_instead_of_announcing_a_new_cluster(capsys):
    """A new cluster should start from the latest backup (100 s old), which turns out damaged."""
    story = "given connected backups=yes restore-from=latest\ntick 0.1\ndamaged 100"
    next_step = ctl_output(capsys, story, "status").splitlines()[1]
    assert "is damaged" in next_step
    assert "starting a new cluster" not in next_step


def test_wait_prints_a_reseed_countdown_only_once(capsys):
    """Quorum is lost, and the status counts down to a reseed, more than 200 s ahead.

    The scheduler's clock runs during the 3 s of the wait, so the number changes between polls.
    """
    no_leader = "given healthy reseed_policy=timeout\netcd etcd-1 leader=none progress=lost"
    majority_lost = "unreachable etcd-2 etcd-3\nrunning etcd-1 healthy=false\ntick 10"
    model, model_time = model_and_time_after(f"{no_leader}\ntick 20\n{majority_lost}")
    started = time.monotonic()

    class ModelsWithRunningClock:
        def __getitem__(self, _):
            return model, model_time + time.monotonic() - started

    with serve_admin_for_models(ModelsWithRunningClock()) as address, pytest.raises(WaitTimeout):
        ctl.run([f"-admin={address}", "wait", "healthy", "-timeout=3s"], {})
    (line,) = capsys.readouterr().out.splitlines()
    assert "from the best survivor in 2" in line


def test_members_are_listed_as_external_after_the_cluster_has_moved_out_of_mesos(capsys):
    """The story replaces all members with the external members x, y and z.

    The record and the tasks are gone, but the cluster still runs.
    """
    script = Path(__file__).parents[2] / "cluster" / "scripts" / "move_out.txt"
    story = "\n".join(
        directives
        for directives, expected in story_blocks(script.read_text())
        if expected is not None
    )
    output = ctl_output(capsys, f"{story}\ntick 60", "members")  # they are no longer probed
    # Compare the first and the third column.
    assert [line.split()[::2][:2] for line in output.splitlines()[1:]] == [
        [name, "outside"] for name in "xyz"
    ]


def test_endpoints_lists_serving_members_and_fails_if_there_are_none(capsys):
    """In ONE_DEAD, the second member has failed.  In "given started", no etcd responds yet."""
    first, second, third = (f"http://10.0.0.{n}:31001" for n in (97, 98, 99))
    assert ctl_output(capsys, HEALTHY, "endpoints") == f"{first},{second},{third}\n"
    assert ctl_output(capsys, ONE_DEAD, "endpoints") == f"{first},{third}\n"
    with pytest.raises(NotServing, match="no member of c serves: waiting for"):
        ctl_output(capsys, "given started", "endpoints")
