"""The scheduler replaces a member whose data differs, and damage spreads as in real etcd."""

from typing import Any

import pytest

from etcdmesos.cluster.health.availability import availability
from etcdmesos.simulation.faults.records import RecordLost
from etcdmesos.simulation.schedule import settle, uninstall
from etcdmesos.simulation.simulated.etcd.state import CORRUPT
from etcdmesos.simulation.world import World
from tests.simulation.scenarios import corruption as scenarios
from tests.simulation.scenarios.corruption import DAMAGED, cluster_with_comparisons, damage, etcd_of
from tests.simulation.scenarios.lost_records import request_rebuild
from tests.simulation.scenarios.migrations import a_cluster_is_moved_out
from tests.simulation.scenarios.quorum_risks import (
    executors_by_member,
    healthy_cluster,
    phase,
    run_until,
    saved_record,
)


def members_with_wrong_values(world: World) -> set[str]:
    return {etcd.options.name for etcd in world.etcd.processes if etcd.raft.state.flips}


def corrupt_leftovers(world: World) -> list[str]:
    """Return the names of the members that were removed as corrupt and whose data is kept."""
    return [
        leftover.name for leftover in saved_record(world).leftovers if leftover.removed_as_corrupt
    ]


def is_leader(world: World, name: str) -> bool:
    return etcd_of(world, name).raft.leadership is not None


def reported_writable(world: World) -> bool | None:
    assert world.scheduler.model is not None
    return availability(world.scheduler.model, world.scheduler.now).writable


@pytest.mark.parametrize(
    "options", [{}, {"agents": 3}, {"volume_size": 1024.0, "etcd_version": "3.4.23"}], ids=str
)
def test_the_damaged_member_is_replaced_and_its_data_is_kept(options: dict[str, Any]) -> None:
    """The scenario corrupts a value on the member DAMAGED, and runs for 60 s.

    The scheduler compares the members' hashes every 20 s.
    """
    world = scenarios.a_value_is_corrupted(**options)
    assert corrupt_leftovers(world) == [DAMAGED]  # removed as corrupt, with its data kept
    settle(world, 300.0)
    assert not members_with_wrong_values(world)
    uninstall(world)  # raises if anything is left behind


@pytest.mark.parametrize("frozen_for", [0.0, 40.0])
def test_scheduler_replaces_the_corrupt_member_even_if_etcds_alarm_names_an_intact_one(
    frozen_for: float,
) -> None:
    """The member DAMAGED has a wrong value, but the CORRUPT alarm names the intact etcd-2.

    DAMAGED is frozen for `frozen_for` seconds, which delays the comparison of hashes.
    """
    world = scenarios.the_alarm_names_an_intact_member(frozen_for=frozen_for)
    settle(world, 300.0)
    assert corrupt_leftovers(world) == [DAMAGED]
    assert not etcd_of(world, "etcd-2").raft.state.has_alarm(CORRUPT)


def test_a_member_that_lost_a_write_is_replaced() -> None:
    """The member DAMAGED loses its last write while no client writes.

    It must be removed as corrupt, with its data kept.
    """
    world = scenarios.an_idle_member_loses_a_write()
    assert corrupt_leftovers(world) == [DAMAGED]
    settle(world, 300.0)


def test_a_backup_is_taken_from_an_intact_member() -> None:
    """The member that provided the last backup is corrupted just before the next backup."""
    world = scenarios.a_value_is_corrupted_before_a_backup()
    settle(world, 300.0)
    assert world.storage is not None
    # `flips` are the corrupt values in a snapshot.
    assert not any(snapshot.state.flips for snapshot in world.storage.snapshots().values())
    assert world.storage.intact_backups()[-1].member not in corrupt_leftovers(world)


def test_a_reseed_uses_a_corrupt_survivor_only_when_the_operator_names_it() -> None:
    """Two of three members lose their data, and the survivor is marked as corrupt."""
    world = scenarios.only_the_corrupt_member_survives(backup_interval=1800.0)
    assert saved_record(world).generation == 1  # no automatic reseed
    settle(world, 300.0)  # the simulated operator now requests the reseed that the status advises
    # The new cluster has inherited the wrong value.
    assert len(members_with_wrong_values(world)) == 3


def test_a_corrupted_value_is_still_corrupt_after_etcd_restarts() -> None:
    world = cluster_with_comparisons(None, compare_interval=0.0)
    process = etcd_of(world, DAMAGED)
    damage(process)
    process.kill()
    run_until(world, lambda: sum(etcd.ready for etcd in world.etcd.processes) == 3)
    assert members_with_wrong_values(world) == {DAMAGED}


def test_no_member_is_added_while_the_two_remaining_members_have_different_data() -> None:
    """The leader has a wrong value, and one of the two followers dies.

    No majority of hashes shows which member is right, and a new member would get the leader's
    snapshot.
    """
    world = scenarios.a_follower_dies_beside_a_damaged_leader()
    assert len(saved_record(world).members) == 2
    settle(world, 300.0)  # the simulated operator now removes the corrupt member
    assert not members_with_wrong_values(world)


def test_without_hash_comparisons_a_new_member_inherits_the_leaders_corruption() -> None:
    """The leader has a wrong value, and a follower dies.

    Its replacement gets the leader's snapshot, so two members have the wrong value.
    """
    world = scenarios.a_follower_dies_beside_a_damaged_leader(compare_interval=0.0)
    assert len(members_with_wrong_values(world)) == 2


@pytest.mark.parametrize("removing", [True, False])
def test_a_reseed_preserves_a_corrupt_members_data_but_does_not_use_it(removing: bool) -> None:
    """Three of five members die after a follower is marked as corrupt.

    Its removal has begun if `removing` is true.  Otherwise a pause of the scheduler has prevented
    that.
    """
    world = cluster_with_comparisons(None, cluster_size=5, agents=6, reseed_timeout=10.0)
    if not removing:
        world.operator.pause(60)
    # The leader sorts last, so it is among the lost members.
    damaged, _, *lost = sorted(executors_by_member(world), key=lambda name: is_leader(world, name))
    damage(etcd_of(world, damaged))
    scenarios.run_until_marked_corrupt(world)
    for name in lost:
        executors_by_member(world)[name].kill()
    run_until(world, lambda: saved_record(world).generation > 1 and phase(world) == "healthy")
    assert corrupt_leftovers(world) == [damaged]
    assert not members_with_wrong_values(world)
    settle(world, 300.0)


def test_shrinking_the_cluster_removes_the_member_that_etcds_corruption_alarm_names() -> None:
    """The operator shrinks the cluster before a comparison has confirmed the alarm.

    The alarm names DAMAGED, which is etcd-1.
    """
    world = cluster_with_comparisons(None, cluster_size=4)
    damage(etcd_of(world, DAMAGED))
    etcd_of(world, DAMAGED).server.raise_alarm(CORRUPT)
    run_until(world, lambda: not reported_writable(world))
    world.operator.resize(3)
    world.run(30.0)
    assert [member.name for member in saved_record(world).members] == ["etcd-2", "etcd-3", "etcd-4"]


def test_status_keeps_reporting_an_outage_when_quorum_is_lost_during_an_alarm() -> None:
    """A CORRUPT alarm blocks writes.

    Two of three members are then cut off, and the status must not say "writable" at any time in the
    next 20 s.
    """
    world = cluster_with_comparisons(None)
    etcd_of(world, "etcd-1").server.raise_alarm(CORRUPT, 0)  # member ID 0 names no member
    run_until(world, lambda: not reported_writable(world))
    world.run(1.0)
    for name in ("etcd-1", "etcd-2"):
        for other in world.mesos.agents:
            world.network.cut(etcd_of(world, name).host.name, other)
    for _ in range(40):
        world.run(0.5)
        assert not reported_writable(world)


def test_corruption_after_migrating_off_mesos_is_not_a_violation() -> None:
    """The scheduler is no longer responsible for a cluster that has left Mesos.

    So `settle` must not raise, although a voter stays corrupt.
    """
    world = a_cluster_is_moved_out(compare_interval=20.0)
    run_until(world, lambda: phase(world) == "uninstalling")
    damage(world.observer.damage.voters()[0])
    settle(world, 60.0)
    assert world.observer.damage.detectably_corrupt_voters()


def test_the_alarm_stays_while_a_lagging_member_hides_newer_damage() -> None:
    """Two of five members are corrupted in turn, the second at a revision that a lagging member
    lacks.  Hashes up to that member's revision agree, but must not clear the alarm: the oracles
    would raise."""
    # The world has six agents and five members.
    world = healthy_cluster(None, 6, 5, compare_interval=20.0, probe_interval=1.0, write_pause=0.5)
    world.run(10.0)
    lagging, first, second, _ = (p for p in world.etcd.processes if p.raft.leadership is None)
    damage(first)
    run_until(world, lambda: bool(world.scheduler.model.comparison.last_result.differing))
    world.workload.avoided_urls = {lagging.options.client_url}  # the client avoids this member
    lagging.host.disk.stalled_until = world.clock.now + 30.0
    world.run(2.0)  # probes show the lag, but the member does not count as stuck yet
    second.corrupt_value(next(reversed(second.raft.state.keys)))  # the newest key
    first.server.raise_alarm(CORRUPT)
    world.run(60.0)
    settle(world, 300.0)
    assert not members_with_wrong_values(world)


def test_a_former_members_volume_is_kept_while_the_others_disagree():
    """etcd-3 is removed while its machine is off, and then the two other members' data differs.

    The volume of etcd-3 may have the correct data, so it must survive the machine's return.
    """
    world = cluster_with_comparisons(None, agents=3, volume_size=1024.0)
    host = etcd_of(world, "etcd-3").host.name
    world.mesos.power_off(host)
    run_until(world, lambda: saved_record(world).member("etcd-3") is None)
    damage(etcd_of(world, DAMAGED))
    world.run(40.0)
    world.mesos.power_on(host)
    world.run(60.0)
    assert world.mesos.disks[host].total.volume_ids()


@pytest.mark.parametrize(("damaged", "kept"), [((), []), (("etcd-2", "etcd-3"), [DAMAGED])])
def test_a_rebuild_keeps_a_removed_members_data_only_if_no_majority_agrees(
    damaged: tuple[str, ...], kept: list[str]
) -> None:
    """A corrupt member is replaced, and then the record that keeps its data is lost.

    If the `damaged` members then have different wrong values, that data may have the correct ones.
    """
    world = scenarios.a_value_is_corrupted(agents=5)
    assert corrupt_leftovers(world) == [DAMAGED]
    for name, key in zip(damaged, list(world.ledger.acknowledged)[1:], strict=False):
        etcd_of(world, name).corrupt_value(key)
    world.inject(RecordLost())
    request_rebuild(world)
    world.run(15.0)
    assert saved_record(world).members
    assert [leftover.name for leftover in saved_record(world).leftovers] == kept


def test_a_cluster_does_not_shrink_while_its_members_disagree():
    """One of two members has a wrong value.

    The scheduler cannot tell which, so it removes neither.
    """
    world = scenarios.a_value_is_corrupted(cluster_size=2)
    world.operator.resize(1)
    world.run(60.0)
    assert saved_record(world).target_size == 1
    assert len(saved_record(world).members) == 2
