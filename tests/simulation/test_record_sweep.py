"""A few cases of the record sweep, and its judge.  `make sweep` runs all cases."""

import pytest

from etcdmesos.errors import BadUsage
from etcdmesos.simulation import sweep
from etcdmesos.simulation.invariants import Violation
from etcdmesos.simulation.sweep.operations import lose_data
from etcdmesos.simulation.sweep.record_cases import Setup
from etcdmesos.simulation.sweep.record_judge import RecordJudge, served_keys
from etcdmesos.simulation.world import World


@pytest.mark.parametrize(
    "case",
    [
        "record-reseed-off/alone/sandboxes/no-backups/lost/off",
        "record-reseed-off/alone/volumes/no-backups/no-quorum/reboots",
        "record-reseed-off/alone/volumes/backups/measuring/runs",
        "record-reseed-cut/alone/sandboxes/no-backups/before/runs",
        "record-reseed-cut/alone/volumes/no-backups/lost/late",
        "record-reseed-cut/alone/volumes/no-backups/before/late",
        "record-reseed-cut/joined/volumes/no-backups/holding/runs",
        "record-restore-living/alone/sandboxes/backups/before/long-off",
        "record-restore-living/alone/volumes/backups/holding/reboots",
        "record-restore-living/alone/volumes/backups/seeding/long-off",
    ],
)
def test_an_earlier_record_loses_no_write_silently(case: str) -> None:
    assert sweep.run(sweep.parse(case)).violation == "", f"etcd-mesos-sim -case={case}"


def judged_recovery(operation: str, members: str) -> tuple[World, RecordJudge]:
    """Return a world after a recovery, and its judge.  The record stays intact."""
    setup = Setup(operation, members, "volumes", "backups")
    world = World(setup.options(), oracles=False)
    return world, RecordJudge(world, setup.recover(world).cluster_id)


def test_the_judge_excuses_what_the_restore_gave_up() -> None:
    world, judge = judged_recovery("record-restore-wiped", "joined")
    assert world.ledger.acknowledged.keys() - served_keys(world)
    judge.check()


def test_the_judge_fails_a_lost_write_although_the_scheduler_reports_the_restore() -> None:
    world, judge = judged_recovery("record-restore-wiped", "joined")
    lose_data(world, 3)
    world.run(200.0)
    with pytest.raises(Violation, match=r"neither served nor reported; [1-9]\d* are on no disk"):
        judge.check()


def test_the_judge_fails_a_run_in_which_no_cluster_serves() -> None:
    world, judge = judged_recovery("record-reseed-off", "alone")
    for agent in world.mesos.agents:
        world.mesos.power_off(agent)
    world.run(60.0)
    with pytest.raises(Violation, match="none serves"):
        judge.check()


def test_the_judge_accepts_later_writes_to_the_old_data_only_once_they_are_reported() -> None:
    world, judge = judged_recovery("record-reseed-cut", "alone")
    world.run(120.0)
    assert judge.count_writes_to_old_data() > 0
    with pytest.raises(Violation, match="neither served nor reported; 0 are on no disk"):
        judge.check()

    world.heal()
    world.run(120.0)
    judge.check()


def test_the_name_of_each_case_selects_that_case() -> None:
    cases = list(sweep.cases("record-restore-off"))
    assert cases
    assert [sweep.parse(str(case)) for case in cases] == cases


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("record-reseed-off/alone", "is not a valid case"),
        ("record-nap/alone/volumes/backups/lost/runs", "must be one of record-reseed-off"),
        ("record-restore-off/alone/volumes/no-backups/lost/runs", "must be one of backups"),
        ("record-reseed-off/alone/volumes/backups/fetching/runs", "must be one of lost, before"),
        ("record-reseed-off/alone/volumes/backups/lost/sleeps", "must be one of runs"),
    ],
)
def test_an_invalid_case_name_is_rejected(text: str, message: str) -> None:
    with pytest.raises(BadUsage, match=message):
        sweep.parse(text)
