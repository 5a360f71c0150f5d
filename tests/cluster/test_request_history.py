"""The history entries for operator requests, from the response to the result."""

from functools import cache

import pytest

from etcdmesos.cluster.status.entry import HistoryKind
from tests.cluster.stage_history import StageWithHistory
from tests.cluster.story_files import STORY_PATHS, story_blocks


@cache
def request_entries(script: str) -> list[str]:
    """Run the script, and return its history entries about operator requests."""
    (path,) = (path for path in STORY_PATHS if path.stem == script)
    stage = StageWithHistory()
    for head, expected in story_blocks(path.read_text(encoding="utf-8")):
        if expected is not None:
            stage.play("\n".join(line for line in head.splitlines() if not line.startswith("#")))
    events = [entry.event for entry in stage.events.since(None)[0]]
    return [event.text for event in events if event.kind is HistoryKind.ORDER]


@pytest.mark.parametrize(
    ("script", "result"),
    [
        (
            "backup_before_removal_failing",
            "backup: the backup failed: uploading from etcd-2 to store:9864: the target refuses it",
        ),
        ("defrag", "defrag: defragmentation freed 21.0 MiB in total"),
        ("move_leader", "move-leader: etcd-2 is now the leader"),
        ("move_leader", "move-leader (member etcd-1): etcd-2 is still the leader: etcd did not"),
        ("move_leader_is_announced", "move-leader (member etcd-2): etcd-2 is now the leader"),
        ("move_leader_is_announced", "move-leader (member etcd-3): etcd-2 is still the leader"),
        (
            "operator_uninstall_while_bootstrapping",
            "uninstall (cluster c): cluster c is uninstalled",
        ),
        ("pause", "pause (seconds 3600): the scheduler has resumed"),
        ("replace_leader", "replace (member etcd-1): etcd-1 stays in the cluster"),
        ("replace_leader", "replace (member etcd-1): etcd-1 has been replaced"),
        ("reseed_only_a_learner", "reseed: the reseed was abandoned"),
        ("resize_smaller", "resize (size 3): there are 3 members"),
        ("restart_leader", "restart (member etcd-1): etcd-1 is serving again"),
        ("restore_lost", "restore: 2026-11-18T11:06:47Z: restored from "),
        ("revisions_lost_and_restored", "restore: the restore failed: 20261118T105640Z"),
        ("restore_damaged", "restore: the restore failed: "),
        ("set_back_fails", "restore (over_living): the restore failed: no candidate was left"),
        (
            "set_back_takeover",
            "restore (over_living): the result is unknown, because another scheduler",
        ),
        ("set_back_takeover", "restore (over_living): 2026-11-18T11:06:48Z: restored from "),
        ("rollout", "rollout resume: all members match the settings"),
        ("rollout_given_up", "rollout start: the rollout has stopped, because etcd-2 is dead"),
        ("rollout_undone", "rollout start: an operator stopped the rollout"),
        ("rollout_undone", "rollout undo: all members have been rolled back"),
        ("rollout_flags_taken_back", "rollout start: all members match the settings"),
    ],
)
def test_the_result_of_each_request_is_logged(script: str, result: str) -> None:
    """Each script is a story in scripts/, and `result` is `REQUEST: START OF ITS RESULT`.

    A request ends at most once, and only after it was made.
    """
    request, _, end = result.partition(": ")
    lines = request_entries(script)
    ending = f"{request}, requested by the operator, has ended: {end}"
    ends = [number for number, line in enumerate(lines) if line.startswith(ending)]
    assert ends
    for count, at in enumerate(ends, 1):
        requests = sum(
            line.startswith(f"the operator requested {request}: ") for line in lines[:at]
        )
        assert requests >= count


def test_a_refused_request_is_logged_with_the_reason() -> None:
    """The first request in scripts/operator_forget.txt comes while Mesos has the framework."""
    refused = request_entries("operator_forget")[0]
    assert refused.startswith(
        "the operator requested forget (cluster c), which was refused: Mesos has"
    )


def test_a_resize_does_not_end_while_a_member_is_down() -> None:
    """In that story of scripts/, four members shrink to three, and etcd-3 stays unreachable."""
    assert "has ended" not in str(request_entries("removal_unheard_and_another_lost"))


def test_repeated_failures_of_a_restore_are_counted_in_a_few_entries() -> None:
    """Ten rollbacks (`set_back`) fail, with errors that differ only in a port number."""
    stage = StageWithHistory()
    stage.play("given healthy backups=yes\ncatalogue 1800")
    for port in range(10):
        stage.play(f"set_back\noutcome failed check latest reason=reset-on-port-{port}")
    entries = [e for e in stage.events.since(None)[0] if e.event.kind is HistoryKind.RESTORE]
    assert [entry.count for entry in entries] == [10]


def test_repeated_failures_of_a_reseed_are_counted_in_a_few_entries() -> None:
    """The only survivor, etcd-3, fails as the seed five times, with another port in each error.

    In each round it takes a snapshot, stops (`held`), fails, and is released for the next `reseed`.
    """
    stage = StageWithHistory()
    stage.play("""\
        given healthy
        etcd etcd-3 leader=none progress=lost
        failed etcd-1 etcd-2
        tick 3""")
    for port in range(5):
        stage.play(f"""\
            report etcd-3 unheld snapshot=10
            tick 0.01
            report etcd-3 held commit=10 snapshot=10
            tick 0.01
            report etcd-3 held failed=seed reason=port-{port}-is-taken
            tick 0.1
            report etcd-3 held
            tick 0.1
            report etcd-3 unheld
            tick 1
            reseed""")
    entries = [e for e in stage.events.since(None)[0] if e.event.kind is HistoryKind.RESEED]
    assert [e.count for e in entries if e.event.text.startswith("etcd-3 ")] == [5]
    assert len(entries) < 12
