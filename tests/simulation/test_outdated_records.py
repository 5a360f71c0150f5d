"""A record from before a reseed or restore does not restart the former members."""

import pytest
from attrs import evolve

from etcdmesos.cluster.state.codec import decode
from etcdmesos.cluster.state.record import Step
from etcdmesos.simulation.faults.records import RecordRolledBack
from etcdmesos.simulation.schedule import run, settle, uninstall
from etcdmesos.simulation.swarm import draw_world
from etcdmesos.simulation.world import World
from tests.simulation.scenarios.lost_records import (
    RESEED_TIMEOUT,
    cluster_on_volumes,
    member_hosts,
    reseed_without_two_members,
)
from tests.simulation.scenarios.quorum_risks import phase, run_until, saved_record


def roll_back_in_power_cut(world: World, save: int, back: list[str], *, new_master: bool) -> None:
    for host in member_hosts(world):
        world.mesos.power_off(host)
    if new_master:
        world.mesos.kill_master()
    world.inject(RecordRolledBack(pick=save, seconds=0.0))
    world.run(5.0)
    if new_master:
        world.mesos.start_master()
    for host in back:
        world.mesos.power_on(host)


def assert_only_this_cluster_returns(world: World, cluster_id: str) -> None:
    for _ in range(30):
        world.run(1.0)
        assert world.observer.copies.serving_cluster()[0] in ("", cluster_id)
    settle(world, 300.0)
    assert phase(world) == "healthy"
    assert saved_record(world).cluster_id == cluster_id


@pytest.mark.parametrize("volume_size", [0.0, 512.0])
@pytest.mark.parametrize("new_master", [False, True])
def test_a_scheduler_with_stale_state_does_not_restart_replaced_members(
    volume_size: float, *, new_master: bool
) -> None:
    """A reseed replaces two members.

    Then all machines lose power, and the record is rolled back to before the reseed.  The machines
    in `back` return first, but only the reseeded cluster may serve.
    """
    world = cluster_on_volumes(agents=5, volume_size=volume_size)
    save = len(world.records.history) - 1
    # A new master knows the later members only after their agents have returned.
    back = reseed_without_two_members(world) + (member_hosts(world) if new_master else [])
    cluster_id = saved_record(world).cluster_id
    roll_back_in_power_cut(world, save, back, new_master=new_master)
    assert_only_this_cluster_returns(world, cluster_id)


@pytest.mark.parametrize("volume_size", [0.0, 512.0])
def test_a_scheduler_detects_from_backups_that_its_state_is_stale(
    volume_size: float,
) -> None:
    """A reseed replaces two members.

    Then the record is rolled back in a power cut, and only their machines return.  The backups show
    the later cluster, and only that one may serve.
    """
    world = cluster_on_volumes(volume_size=volume_size, backup_interval=1800.0)
    save = len(world.records.history) - 1
    former = reseed_without_two_members(world)
    cluster_id = saved_record(world).cluster_id
    # The master keeps running if data is in sandboxes, because a new one may not list them.
    roll_back_in_power_cut(world, save, former, new_master=bool(volume_size))
    assert_only_this_cluster_returns(world, cluster_id)


def test_scheduler_state_from_before_a_restore_does_not_revive_the_old_cluster() -> None:
    """After a restore, all machines lose power, and the record is rolled back to before it.

    Only machines of the old cluster return at first, but only the restored cluster may serve.
    """
    world = cluster_on_volumes(agents=6, backup_interval=1800.0)
    save, former = len(world.records.history) - 1, member_hosts(world)
    world.operator.restore(over_living=True)
    run_until(world, lambda: bool(saved_record(world).recoveries) and phase(world) == "healthy")
    cluster_id, current = saved_record(world).cluster_id, member_hosts(world)
    back = [host for host in former if host not in current]
    for host in back:
        world.mesos.power_off(host)
    roll_back_in_power_cut(world, save, back, new_master=True)
    assert_only_this_cluster_returns(world, cluster_id)


@pytest.mark.parametrize("volume_size", [0.0, 512.0])
def test_a_member_whose_first_start_was_never_saved_restarts_with_its_data(volume_size):
    """In a power cut, the record is rolled back to a version in which one member is still
    launching.  Another member's machine stays off, so the quorum needs the launching member and its
    data."""
    world = cluster_on_volumes(volume_size=volume_size)
    cluster_id = saved_record(world).cluster_id
    history = [decode(saved.znode.data) for saved in world.records.history]
    save = max(
        index
        for index, record in enumerate(history)
        if any(member.step is Step.LAUNCHING for member in record.members)
    )
    steps = {member.hostname: member.step for member in history[save].members}
    assert list(steps.values()).count(Step.LAUNCHING) == 1
    missing = next(host for host, step in steps.items() if step is not Step.LAUNCHING)

    roll_back_in_power_cut(world, save, sorted(steps.keys() - {missing}), new_master=False)
    world.run(RESEED_TIMEOUT + 120.0)

    assert world.observer.copies.serving_cluster()[0] == cluster_id
    assert not saved_record(world).recoveries  # no reseed or restore


def test_a_late_report_that_the_cluster_served_does_not_hide_the_other_members_data():
    """This seed's random faults once led to a reseed that replaced an intact majority."""
    assert not run(evolve(draw_world(8764360), static_reservations=())).violation


@pytest.mark.parametrize("members_run", [True, False])
def test_an_uninstall_destroys_the_volumes_that_the_record_is_too_old_to_know(members_run):
    world = cluster_on_volumes(operator=False)
    for executor in () if members_run else list(world.executors.running):
        executor.kill()
    history = world.records.history
    world.records.restore(next(s for s in history if decode(s.znode.data).framework_id))
    world.run(100.0)
    assert phase(world) == "recovering"
    uninstall(world)
