"""A change log read from a corrupt leader is never restored.  The oracles check each snapshot."""

import pytest

from etcdmesos.backups.purpose import FOR_CHANGE_LOG
from etcdmesos.cluster.backups.change_log import restorable_windows
from etcdmesos.simulation.schedule import settle
from tests.simulation.scenarios import corruption as scenarios
from tests.simulation.scenarios.change_log_cases import cluster_with_change_log
from tests.simulation.scenarios.quorum_risks import (
    executors_by_member,
    phase,
    run_until,
    saved_record,
)


def log_is_marked_suspect(world):
    folders = world.storage.segments.files.values()
    return any(file.endswith(".suspect") for files in folders for file in files)


def test_reading_changes_from_a_corrupt_leader_triggers_a_new_backup():
    """The leader loses a write, so the change log that is read from it is wrong.

    Once a comparison shows that, the log is marked as suspect, and a new backup starts a trusted
    one.
    """
    world = scenarios.a_corrupt_leader_is_followed()
    assert log_is_marked_suspect(world)
    assert world.storage.intact_backups()[-1].reason == FOR_CHANGE_LOG
    assert len(restorable_windows(world.scheduler.model)) == 1
    settle(world, 300.0)


def test_the_change_log_stays_trusted_if_it_was_not_read_from_the_corrupt_member():
    """The change log is read from the leader, and the corrupt member is a follower."""
    world = cluster_with_change_log(compare_interval=20.0)
    scenarios.damage(next(etcd for etcd in world.etcd.processes if etcd.raft.leadership is None))
    scenarios.run_until_marked_corrupt(world)
    settle(world, 300.0)
    assert not log_is_marked_suspect(world)


@pytest.mark.parametrize("detected", [False, True], ids=["before the verdict", "before the marks"])
def test_the_next_scheduler_marks_a_change_log_from_a_corrupt_member_as_suspect(detected):
    """The leader has lost a write, so the stored change log is wrong.

    The scheduler is killed before it marks the log: before or after it has `detected` the corrupt
    member.
    """
    world = scenarios.a_wrong_history_is_stored()
    if detected:
        scenarios.run_until_marked_corrupt(world)
    assert not log_is_marked_suspect(world)
    world.scheduler.kill()
    world.run(120.0)
    assert log_is_marked_suspect(world)
    scenarios.fetch_every_revision(world)  # an oracle raises if a fetch returns wrong data
    settle(world, 300.0)


def test_changes_read_from_a_possibly_corrupt_leader_are_marked_suspect():
    """The leader has lost a write, so the stored change log is wrong.

    It dies after one comparison has differed, before a second one can confirm that.
    """
    world = scenarios.a_wrong_history_is_stored()
    run_until(world, lambda: world.scheduler.model.comparison.last_result.differing)
    [leader] = world.scheduler.model.comparison.last_result.differing
    executors_by_member(world)[leader].kill()
    world.run(120.0)
    assert log_is_marked_suspect(world)
    scenarios.fetch_every_revision(world)  # an oracle raises if a fetch returns wrong data


def recovered_keys(world):
    run_until(world, lambda: saved_record(world).generation > 1 and phase(world) == "healthy")
    return world.observer.damage.voters()[0].raft.state.keys


@pytest.mark.parametrize("full", [False, True], ids=["marked", "the target takes no marks"])
@pytest.mark.parametrize("survivors", [0, 1], ids=["restore", "reseed"])
def test_a_recovery_does_not_replay_changes_that_were_read_from_a_corrupt_member(survivors, full):
    """One of five members is cut off, and then the leader loses a write, so the change log is
    wrong.  All data is destroyed, except that of the lagging member if `survivors` is 1."""
    world = cluster_with_change_log(
        compare_interval=60.0, cluster_size=5, agents=6, ping_timeout=600.0
    )
    world.run(40.0)
    lagging, *others = sorted(
        executors_by_member(world).values(), key=lambda e: bool(e.etcd.raft.leadership)
    )
    for other in others:
        world.network.cut(lagging.container.host.name, other.container.host.name)
    world.operator.pause(300)
    scenarios.make_the_leader_lose_a_write(world)
    scenarios.run_until_marked_corrupt(world)
    # A full backup target cannot store the "suspect" mark, so only the scheduler knows of it.
    world.storage.full = full
    run_until(
        world,
        lambda: log_is_marked_suspect(world) or (full and world.scheduler.model.follower.discarded),
    )
    history = dict(others[0].etcd.raft.state.keys)  # an intact member's revision of each key
    for executor in (lagging, *others)[survivors:]:
        executor.container.host.disk.delete(executor.etcd.options.data_directory)
        executor.kill()
    world.network.heal_all()
    world.operator.resume()
    # Each recovered key must have its correct revision, which the wrong log would change.
    assert all(history.get(key, at) == at for key, at in recovered_keys(world).items())
    settle(world, 300.0)
    assert log_is_marked_suspect(world)
