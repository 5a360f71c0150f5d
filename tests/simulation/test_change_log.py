"""The real code loses no write in the change log's rare scenarios."""

from collections.abc import Callable

import pytest

from etcdmesos.cluster.state.commands import DestroyVolumes
from etcdmesos.cluster.state.events import BackupChecked
from etcdmesos.simulation.schedule import settle
from etcdmesos.simulation.world import World
from tests.simulation.scenarios import change_log_cases
from tests.simulation.scenarios.quorum_risks import phase, run_until, saved_record


@pytest.mark.parametrize("scenario", change_log_cases.ALL, ids=lambda scenario: scenario.__name__)
def test_no_acknowledged_write_is_lost_in_any_change_log_scenario(
    scenario: Callable[[], World],
) -> None:
    world = scenario()
    settle(world)
    _, served = world.observer.copies.serving_cluster()  # the keys that the cluster serves
    assert served is not None
    assert world.ledger.acknowledged.keys() <= served
    # At the end, this oracle has confirmed that the backup and the log can restore every write.
    assert world.ledger.checks["the_log_has_no_silent_hole"] == 1


def test_a_reseed_recovers_writes_that_the_survivor_lacks_from_the_change_log() -> None:
    """One follower misses a few writes, and then the other two members lose their data."""
    assert saved_record(change_log_cases.the_survivor_lags()).reseeds[-1].recovered_revisions > 0


def test_old_change_log_files_are_deleted_when_their_backup_expires() -> None:
    """A backup is taken every 900 s, and only one is kept.

    The long intervals in `slow` make 80 simulated minutes cheap.
    """
    slow = {"probe_interval": 120.0, "write_pause": 60.0, "change_log_interval": 240.0}
    world = change_log_cases.cluster_with_change_log(
        **slow, backup_interval=900.0, backup_keep=1, ping_timeout=15.0
    )
    assert world.storage is not None
    world.run(600.0)
    # One folder of log files exists before the second backup.
    (first,) = world.storage.segments.files
    world.run(4200.0)
    settle(world)
    assert first not in world.storage.segments.files


def test_every_write_reaches_backup_storage_within_the_change_log_interval() -> None:
    world = change_log_cases.cluster_with_change_log(probe_interval=0.5)
    for _ in range(4):
        newest = max(write.revision for write in world.ledger.acknowledged.values())
        world.run(change_log_cases.INTERVAL)
        fetched = world.operator.fetch()  # `backup fetch latest`: the backup plus the stored log
        assert isinstance(fetched, BackupChecked)
        assert fetched.point.revision >= newest


def test_old_volumes_may_be_destroyed_once_their_writes_are_backed_up() -> None:
    """Clients write after the backup that a restore takes of the running cluster.

    A scheduler crash delays the destruction of the old volumes until the new cluster is in use.
    """
    world = change_log_cases.cluster_with_change_log(volume_size=1024.0, write_pause=0.3)
    world.operator.restore(over_living=True)
    world.scheduler.crash_before(lambda command: isinstance(command, DestroyVolumes))
    run_until(world, lambda: saved_record(world).generation > 1 and phase(world) == "healthy")
    # This oracle runs once for each destroyed copy of the data, and has accepted two.
    assert world.ledger.checks["volumes_of_members_stay"] == 2
