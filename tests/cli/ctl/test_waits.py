"""How `-wait` derives an operation's outcome from successive statuses."""

from typing import Any

import pytest

from etcdmesos.client import outcomes
from etcdmesos.client.errors import OperationFailed
from etcdmesos.cluster.status import v1
from tests.cli.ctl.stories import SCHEDULER_FAILOVER
from tests.cluster.stage import Stage
from tests.cluster.stage_history import StageWithHistory


def status_after(stage: Stage, story: str) -> dict[str, Any]:
    """Play the lines of `story`, and return the resulting status."""
    stage.play(story)
    assert stage.model is not None
    return v1.status(stage.model, stage.now)


FAILING_DEFRAG = """\
defrag
tick 4
outcome failed defragment
tick 1"""


def test_waiting_for_a_defrag_detects_a_failure_identical_to_the_previous_one() -> None:
    """FAILING_DEFRAG requests a defragmentation and makes it fail.

    The two runs differ only in their start time.  The check must not take the second failure for
    the one that `before` shows.
    """
    stage = Stage()
    before = status_after(stage, f"given healthy\n{FAILING_DEFRAG}")
    with pytest.raises(OperationFailed):
        outcomes.defrag_outcome(before)(status_after(stage, f"tick 2\n{FAILING_DEFRAG}"))


def test_the_wait_fails_if_the_replacement_is_cancelled() -> None:
    """`outcome` checks one status, and returns None while the command must keep waiting."""
    stage, outcome = Stage(), outcomes.replace_outcome("etcd-2")
    assert outcome(status_after(stage, "given healthy\nreplace etcd-2")) is None
    with pytest.raises(OperationFailed, match="etcd-2 stays"):
        outcome(status_after(stage, "replace etcd-2 undo"))


NEW_MEMBER_PROMOTED = """\
etcd etcd-1 etcd-2 etcd-3 etcd-4
tick 2
outcome done promote
tick 3"""


def test_waiting_for_a_replacement_ends_only_once_the_old_member_is_removed() -> None:
    """The check returns None while the command must keep waiting.

    The stories run in sequence: agent d is offered, etcd-4 joins as a learner, etcd-4 is promoted,
    and etcd-2 is removed.
    """
    stage, results = Stage(), list[str | None]()
    for story in (
        "given healthy\nreplace etcd-2\noffers d",
        "outcome done add\nstarting etcd-4\nrunning etcd-4",
        NEW_MEMBER_PROMOTED,
        "outcome done remove\netcd etcd-1 etcd-3 etcd-4\ntick 3",
    ):
        results.append(outcomes.replace_outcome("etcd-2")(status_after(stage, story)))
    assert results == [None, None, None, "etcd-2 has been replaced"]


def test_waiting_for_a_migration_into_mesos_fails_if_it_is_cancelled() -> None:
    """The scheduler is adopting the external members a, b and c, and `move-out` cancels that.

    The check returns None while the command must keep waiting.
    """
    stage = Stage()
    assert outcomes.move_in_outcome(status_after(stage, "given-outside a b c\nmove-in")) is None
    with pytest.raises(OperationFailed, match="move-in was cancelled"):
        outcomes.move_in_outcome(status_after(stage, "move-out"))


PAUSE_DURING_REPLACEMENT = """\
given healthy
replace etcd-2
offers d
pause"""


def test_waiting_for_a_pause_fails_if_an_operator_resumes_before_it_takes_effect() -> None:
    """A pause waits for the replacement in progress, and another operator may resume meanwhile.

    `pause_outcome(0)` checks for a pause without a time limit, and returns None until it begins.
    """
    stage, outcome = Stage(), outcomes.pause_outcome(0)
    assert outcome(status_after(stage, PAUSE_DURING_REPLACEMENT)) is None
    with pytest.raises(OperationFailed, match="ended the pause"):
        outcome(status_after(stage, "resume"))


@pytest.mark.parametrize("outcome_after", [outcomes.restore_outcome, outcomes.reseed_outcome])
def test_the_wait_fails_if_a_scheduler_failover_drops_the_operation(outcome_after: Any) -> None:
    """`set_back` requests a restore of the running cluster, which is not saved yet.

    A new scheduler takes over without it.  Both kinds of wait must fail on a new scheduler that has
    neither a result nor an operation in progress.
    """
    stage = Stage()
    outcome = outcome_after(
        status_after(stage, "given healthy backups=yes\ncatalogue 1800\nset_back")
    )
    with pytest.raises(OperationFailed):
        outcome(status_after(stage, SCHEDULER_FAILOVER))


REPLACED_MEMBER_DIES = """\
given healthy
replace etcd-2
etcd etcd-1 etcd-3
failed etcd-2
tick 5"""
NEW_MEMBER_STARTS = """\
offers d
outcome done add
starting etcd-4
running etcd-4"""
PROMOTED_WITHOUT_ETCD_2 = """\
etcd etcd-1 etcd-3 etcd-4
tick 2
outcome done promote
tick 5"""


def test_replacing_a_dead_member_ends_only_once_its_replacement_votes() -> None:
    """etcd-2 dies during its replacement, so it is removed before etcd-4 joins.

    `outcome` returns None while the command must keep waiting.  The history must keep the request
    among its unfinished orders for just as long.
    """
    stage, outcome = StageWithHistory(), outcomes.replace_outcome("etcd-2")
    stage.play(REPLACED_MEMBER_DIES)
    assert outcome(status_after(stage, "outcome done remove\ntick 5")) is None
    assert stage.events.unfinished_orders()
    stage.play(NEW_MEMBER_STARTS)
    assert outcome(status_after(stage, PROMOTED_WITHOUT_ETCD_2))
    assert not stage.events.unfinished_orders()


def test_a_wait_continues_during_an_alarm_and_names_it() -> None:
    """The cluster already has 3 members, but a resize only ends when it is also healthy.

    None means that the command keeps waiting, and `member_steps` is its progress output.
    """
    stage = StageWithHistory()
    alarm = "given healthy\netcd etcd-1 etcd-2 etcd-3 nospace=etcd-2\ntick 3"
    current = status_after(stage, f"{alarm}\nresize 3")
    assert outcomes.resize_outcome(3)(current) is None
    assert stage.events.unfinished_orders()
    assert "NOSPACE" in outcomes.member_steps(current)[0]


RESTORE_OF_LOST_CLUSTER = """\
given healthy backups=yes
failed etcd-1 etcd-2 etcd-3
tick 30
restore"""


def test_each_failed_attempt_of_a_restore_gets_its_own_line() -> None:
    """In each round, time passes, and the scheduler's next check of the latest backup times out."""
    stage = Stage()
    stage.play(RESTORE_OF_LOST_CLUSTER)
    for number in (1, 2):
        failed = status_after(stage, "tick 11\noutcome failed check latest reason=timeout")
        assert f"attempt {number} failed: timeout" in outcomes.current_step(failed)


NEW_MEMBER_FAILS = """\
given healthy
replace etcd-2
offers d
outcome done add
failed etcd-4"""


def test_waiting_for_a_replacement_reports_a_new_member_that_failed() -> None:
    """etcd-4 was added to replace etcd-2, and its task has failed.

    The progress line must say so after etcd-4 is removed, and still when the next attempt starts on
    agent e.
    """
    stage = Stage()
    stage.play(NEW_MEMBER_FAILS)
    for story in ("tick 1\noutcome done remove\ntick 1", "tick 20\noffers e\noutcome done add"):
        assert "attempt failed: etcd-4" in outcomes.member_steps(status_after(stage, story))[0]
