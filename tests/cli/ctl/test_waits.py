"""How `-wait` derives an operation's outcome from successive statuses."""

from __future__ import annotations

from typing import Any

import pytest

from etcdmesos.client import outcomes
from etcdmesos.client.errors import OperationFailed
from etcdmesos.cluster.status import v1
from tests.cluster.stage import Stage
from tests.cluster.stage_history import StageWithHistory


def status(stage: Stage, story: str) -> dict[str, Any]:
    """Play the lines of `story`, and return the resulting status."""
    stage.play(story)
    assert stage.model is not None
    return v1.status(stage.model, stage.now)


def test_waiting_for_a_defrag_detects_a_failure_identical_to_the_previous_one() -> None:
    """The two runs differ only in their start time."""
    stage = Stage()
    failing = "defrag\ntick 4\noutcome failed defragment\ntick 1"
    before = status(stage, f"given healthy\n{failing}")
    with pytest.raises(OperationFailed):
        outcomes.defrag_outcome(before)(status(stage, f"tick 2\n{failing}"))


def test_the_wait_fails_if_the_replacement_is_cancelled() -> None:
    stage, replaced = Stage(), outcomes.replace_outcome("etcd-2")
    assert replaced(status(stage, "given healthy\nreplace etcd-2")) is None
    with pytest.raises(OperationFailed, match="etcd-2 stays"):
        replaced(status(stage, "replace etcd-2 undo"))


def test_waiting_for_a_replacement_ends_only_once_the_old_member_is_removed() -> None:
    """The new member joins first, and then the old one leaves."""
    stage, told = Stage(), list[str | None]()
    for story in (
        "given healthy\nreplace etcd-2\noffers d",
        "outcome done add\nstarting etcd-4\nrunning etcd-4",
        "etcd etcd-1 etcd-2 etcd-3 etcd-4\ntick 2\noutcome done promote\ntick 3",
        "outcome done remove\netcd etcd-1 etcd-3 etcd-4\ntick 3",
    ):
        told.append(outcomes.replace_outcome("etcd-2")(status(stage, story)))
    assert told == [None, None, None, "etcd-2 has been replaced"]


def test_waiting_for_a_migration_into_mesos_fails_if_it_is_cancelled() -> None:
    stage = Stage()
    assert outcomes.move_in_outcome(status(stage, "given-outside a b c\nmove-in")) is None
    with pytest.raises(OperationFailed, match="move-in was cancelled"):
        outcomes.move_in_outcome(status(stage, "move-out"))


def test_waiting_for_a_pause_fails_if_an_operator_resumes_before_it_takes_effect() -> None:
    """A pause waits for the operation in progress, and another operator may resume meanwhile."""
    stage, paused = Stage(), outcomes.pause_outcome(0)
    assert paused(status(stage, "given healthy\nreplace etcd-2\noffers d\npause")) is None
    with pytest.raises(OperationFailed, match="ended the pause"):
        paused(status(stage, "resume"))


TAKEN_OVER = """\
start backups=yes
record stored
subscribed fw-1
state
running etcd-1 etcd-2 etcd-3 reconciled
tick 2"""


@pytest.mark.parametrize("waited_for", [outcomes.restore_outcome, outcomes.reseed_outcome])
def test_the_wait_fails_if_a_scheduler_failover_drops_the_operation(waited_for: Any) -> None:
    """The next scheduler may take over before the wait has seen the operation."""
    stage = Stage()
    outcome = waited_for(status(stage, "given healthy backups=yes\ncatalogue 1800\nset_back"))
    with pytest.raises(OperationFailed):
        outcome(status(stage, TAKEN_OVER))


def test_replacing_a_dead_member_ends_only_once_its_replacement_votes() -> None:
    stage, replaced = StageWithHistory(), outcomes.replace_outcome("etcd-2")
    stage.play("given healthy\nreplace etcd-2\netcd etcd-1 etcd-3\nfailed etcd-2\ntick 5")
    assert replaced(status(stage, "outcome done remove\ntick 5")) is None
    assert stage.events.unfinished_orders()
    stage.play("offers d\noutcome done add\nstarting etcd-4\nrunning etcd-4")
    promoted = "etcd etcd-1 etcd-3 etcd-4\ntick 2\noutcome done promote\ntick 5"
    assert replaced(status(stage, promoted))
    assert not stage.events.unfinished_orders()


def test_a_wait_continues_during_an_alarm_and_names_it() -> None:
    stage = StageWithHistory()
    alarm = "given healthy\netcd etcd-1 etcd-2 etcd-3 nospace=etcd-2\ntick 3"
    current = status(stage, f"{alarm}\nresize 3")
    assert outcomes.resize_outcome(3)(current) is None
    assert stage.events.unfinished_orders()
    assert "NOSPACE" in outcomes.member_steps(current)[0]


def test_each_failed_attempt_of_a_restore_gets_its_own_line() -> None:
    stage = Stage()
    stage.play("given healthy backups=yes\nfailed etcd-1 etcd-2 etcd-3\ntick 30\nrestore")
    for number in (1, 2):
        failed = status(stage, "tick 11\noutcome failed check latest reason=timeout")
        assert f"attempt {number} failed: timeout" in outcomes.current_step(failed)


def test_waiting_for_a_replacement_reports_a_new_member_that_failed() -> None:
    stage = Stage()
    stage.play("given healthy\nreplace etcd-2\noffers d\noutcome done add\nfailed etcd-4")
    for story in ("tick 1\noutcome done remove\ntick 1", "tick 20\noffers e\noutcome done add"):
        assert "attempt failed: etcd-4" in outcomes.member_steps(status(stage, story))[0]
