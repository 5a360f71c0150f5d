"""A sample of the sweep keeps every invariant; `make sweep` runs all of it."""

import pytest

from etcdmesos.errors import BadUsage
from etcdmesos.simulation import sweep
from tests.simulation.planted import registered

SAMPLE_STEP = 29
"""A prime, so that the sample has every fault, at different saves."""
SAMPLE_STEP_WITH_LOG = 89
"""Cases with a change log take twice as long."""


@pytest.mark.parametrize("operation", sweep.OPERATIONS)
def test_a_sample_of_faults_injected_during_each_operation_breaks_no_invariant(
    operation: str,
) -> None:
    """A case injects one fault at one save of the operation's record.

    This runs every 29th case, or every 89th if the change log makes it slower.  Each operation
    starts at another offset.
    """
    first = list(sweep.OPERATIONS).index(operation)
    step = (
        SAMPLE_STEP_WITH_LOG
        if sweep.OPERATIONS[operation].options.change_log_interval
        else SAMPLE_STEP
    )
    for case in list(sweep.cases(operation))[first::step]:
        assert sweep.run(case).violation == "", f"etcd-mesos-sim -case={case}"


@pytest.mark.parametrize(
    "case", ["reseed/6/RecordRolledBack/short", "restore-over-living/8/RecordRolledBack/short"]
)
def test_a_scheduler_state_rollback_during_a_reseed_loses_no_writes(
    case: str,
) -> None:
    """A case is operation/number of the save at which the fault hits/fault/duration.

    A lost write would be a violation.
    """
    outcome = sweep.run(sweep.parse(case))
    assert outcome.violation == ""
    assert outcome.writes > 0


def test_reverting_scheduler_state_during_a_restore_launches_no_second_cluster() -> None:
    """The record is rolled back at the restore's 13th save, when its new member joins.

    A second cluster would be a violation.
    """
    assert sweep.run(sweep.parse("restore/13/RecordRolledBack/short")).violation == ""


def test_losing_a_disk_during_a_restore_breaks_no_invariant() -> None:
    """A disk is lost at the restore's 14th save of the record, when it starts to seed."""
    assert sweep.run(sweep.parse("restore/14/DiskLost/short")).violation == ""


def test_a_reseeded_cluster_is_backed_up_after_scheduler_state_is_rebuilt() -> None:
    """The record is rolled back at the 11th save of a reseed.

    At the end, an oracle requires that the newest backup and the change log can restore the
    cluster's writes.
    """
    assert sweep.run(sweep.parse("reseed-with-log/11/RecordRolledBack/short")).violation == ""


def test_a_fault_scenario_injects_the_fault_given_in_its_name() -> None:
    """The name is operation/number of the save at which the fault hits/fault/duration."""
    outcome = sweep.run(sweep.parse("replace/3/MasterAway/short"))
    assert outcome.faults == {"MasterAway": 1}
    assert outcome.writes > 0


def test_a_fault_scenario_detects_a_deliberate_bug_in_the_scheduler() -> None:
    """The scheduler is killed at the first save of a pause.

    Its buggy successor keeps the old epoch.
    """
    cores = registered()["epoch_is_not_raised"].cores()
    assert sweep.run(sweep.parse("pause/1/SchedulerKilled/short"), cores).violation


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("pause", "is not a valid case"),
        ("pause/x/MasterAway/long", "is not a valid case"),
        ("pause/99/MasterAway/long", "must be from 1 to"),
        ("nap/1/MasterAway/long", "'nap' must be one of bootstrap"),
        ("pause/1/MasterAway/endless", "must be one of short, long"),
    ],
)
def test_an_invalid_fault_scenario_name_is_rejected(text: str, message: str) -> None:
    """A valid name is operation/number of the save at which the fault hits/fault/duration."""
    with pytest.raises(BadUsage, match=message):
        sweep.parse(text)
