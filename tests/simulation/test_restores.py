"""Tests of restores from backups after all members of a simulated cluster have died."""

from typing import Any

import pytest

from etcdmesos.cluster.reason import Code
from etcdmesos.cluster.status.why import reasons
from etcdmesos.simulation.faults.recoveries import (
    BackupRots,
    kill_all_containers,
    on_restore_stage,
)
from etcdmesos.simulation.options import Options
from etcdmesos.simulation.schedule import settle
from etcdmesos.simulation.simulated.backups.storage import BACKUP_ENDPOINT
from etcdmesos.simulation.sweep.operations import lose_data
from etcdmesos.simulation.world import World
from tests.simulation.scenarios.quorum_risks import healthy_cluster, run_until, saved_record

DEADLINE = 120.0
FETCHING_STAGE = 2


def lost_cluster(**options: Any) -> World:
    """Return a world whose members have all died after their first backup was verified."""
    world = World(Options(seed=1, backup_interval=1800.0, **options))
    world.start()
    checks = world.ledger.checks

    def no_backup_yet() -> bool:
        return not checks["only_the_sound_count"]

    world.clock.run_while(no_backup_yet, DEADLINE)
    assert not no_backup_yet()
    # If they died one by one, the scheduler might add a learner in between.
    kill_all_containers(world, within=0.0)
    return world


def settle_and_summarize(world: World) -> tuple[str, int, dict[Code, str]]:
    """Settle the world, and return the phase, the number of restores, and the wait reasons."""
    settle(world)
    model = world.scheduler.model
    assert model is not None
    waits = {reason.code: str(reason) for reason in reasons(model, world.scheduler.now)}
    return model.phase, len(model.record.restores), waits


def assert_restored_once(world: World) -> None:
    """Assert that the cluster becomes healthy through exactly one restore."""
    assert settle_and_summarize(world)[:2] == ("healthy", 1)


def test_a_lost_cluster_is_restored_automatically_if_that_is_enabled() -> None:
    assert_restored_once(lost_cluster(restore_automatic=True))


def test_a_lost_cluster_is_restored_when_the_operator_requests_it() -> None:
    """With `restore_answered`, a simulated operator requests the restore that the status
    advises."""
    assert_restored_once(lost_cluster(restore_answered=True))


def test_a_lost_cluster_waits_for_the_operator_by_default() -> None:
    phase, restores, waits = settle_and_summarize(lost_cluster(operator=False))
    assert (phase, restores) == ("lost", 0)
    assert Code.RESTORE_NOT_AUTOMATIC in waits


def test_a_damaged_backup_is_rejected_and_named_in_the_status() -> None:
    world = lost_cluster(restore_automatic=True, operator=False)
    newest = world.operator.restorable_backups()[-1].name
    world.inject(BackupRots(pick=1))  # damages only the newest backup
    phase, restores, waits = settle_and_summarize(world)
    assert (phase, restores) == ("lost", 0)
    assert f"{newest} is damaged" in waits[Code.RESTORE_GIVEN_UP]


@pytest.mark.parametrize(
    "options",
    [
        pytest.param({"restore_automatic": True, "restore_older": True}, id="by a flag"),
        pytest.param({"restore_answered": True, "operator": False}, id="as the status advises"),
    ],
)
def test_restore_falls_back_from_a_damaged_backup_to_the_previous_one_if_allowed(options) -> None:
    world = lost_cluster(**options)
    before = world.operator.restorable_backups()[-2].name
    world.inject(BackupRots(pick=1))  # damages only the newest backup
    assert_restored_once(world)
    assert world.ledger.saved_record is not None
    assert world.ledger.saved_record.restores[0].source == before


@pytest.mark.parametrize("seconds", [0.0, 1.0])
def test_a_restore_continues_on_the_same_member_after_a_scheduler_failover(seconds: float) -> None:
    """The scheduler is killed `seconds` after it tells an executor to fetch the backup.

    The download URL dies with that scheduler, and the next one issues another.
    """
    world = lost_cluster(restore_automatic=True)
    killed: list[str] = []

    def kill(task_id: str) -> None:
        assert world.storage is not None
        killed.append(task_id)
        world.clock.call_after(seconds, world.scheduler.kill)

    on_restore_stage(world, FETCHING_STAGE, kill)
    world.clock.run_while(lambda: not killed, DEADLINE)
    world.run(seconds + 0.1)
    assert world.storage is not None
    assert not world.storage.downloads
    assert_restored_once(world)
    assert world.ledger.saved_record is not None
    # The task that was told to fetch is the restored member's first task.
    assert killed == [f"{world.ledger.saved_record.restores[0].member}-1"]


def test_a_new_cluster_starts_from_another_clusters_backup() -> None:
    """`restore_from` gives the target an earlier cluster's backups, whose keys start with
    "before-"."""
    world = World(Options(seed=1, backup_interval=1800.0, restore_from=True))
    world.start()
    assert_restored_once(world)
    keys = world.observer.final_state().keys
    assert keys is not None
    assert any(key.startswith("before-") for key in keys)


def test_a_new_cluster_does_not_start_empty_if_its_backup_is_unavailable() -> None:
    """The cluster has -restore-from, but neither scheduler can reach the backup target.

    With `backups_lost`, the target rejects all requests even after the network heals.
    """
    options = Options(seed=1, backup_interval=1800.0, restore_from=True, backups_lost=True)
    world = World(options)
    world.network.cut("scheduler-a", BACKUP_ENDPOINT)
    world.network.cut("scheduler-b", BACKUP_ENDPOINT)
    world.start()
    world.run(10.0)
    phase, restores, waits = settle_and_summarize(world)
    assert (phase, restores) == ("bootstrapping", 0)
    assert Code.RESTORE_GIVEN_UP in waits


def test_losing_scheduler_state_does_not_repeat_the_initial_restore() -> None:
    """A cluster that began with -restore-from loses all data and its record, and the flag is still
    set.  Its own, newer backups must block a second start from the old backup."""
    world = healthy_cluster(None, 3, cluster_size=3, backup_interval=1800.0, restore_from=True)
    world.run(20.0)
    lose_data(world, 3)
    world.run(60.0)
    world.storage.refusing = True
    world.records.restore(None)  # deletes the record
    world.restart_schedulers()
    run_until(world, lambda: Code.ORIGIN_FLAG_MAY_BE_OLD in world.operator.reason_codes())
    world.storage.refusing = False
    world.run(100.0)
    assert saved_record(world).unended_backups  # the backups that block the start
    assert not saved_record(world).members
