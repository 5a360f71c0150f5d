"""The scheduler replaces a member whose data differs, and damage spreads as in real etcd."""

from __future__ import annotations

from typing import Any

import pytest

from etcdmesos.cluster.health.availability import availability
from etcdmesos.simulation.schedule import settle, uninstall
from etcdmesos.simulation.simulated.etcd.state import CORRUPT
from etcdmesos.simulation.world import World
from tests.simulation.scenarios import corruption_moments as scenarios
from tests.simulation.scenarios.corruption_moments import DAMAGED, compared, damage, etcd_of
from tests.simulation.scenarios.outside_moments import a_cluster_is_let_go
from tests.simulation.scenarios.worst_moments import by_name, durable, phase, reach


def with_wrong_values(world: World) -> set[str]:
    return {one.options.name for one in world.etcd.processes if one.raft.state.flips}


def kept(world: World) -> list[str]:
    """Return the names of the members that were removed as corrupt and whose data is kept."""
    return [one.name for one in durable(world).leftovers if one.removed_as_corrupt]


def leads(world: World, name: str) -> bool:
    return etcd_of(world, name).raft.leadership is not None


def reported_writable(world: World) -> bool | None:
    assert world.scheduler.model is not None
    return availability(world.scheduler.model, world.scheduler.now).writable


@pytest.mark.parametrize(
    "options", [{}, {"agents": 3}, {"volume_size": 1024.0, "etcd_version": "3.4.23"}], ids=str
)
def test_the_damaged_member_is_replaced_and_its_data_is_kept(options: dict[str, Any]) -> None:
    world = scenarios.a_value_changes(**options)
    assert kept(world) == [DAMAGED]
    settle(world, 300.0)
    assert not with_wrong_values(world)
    uninstall(world)


@pytest.mark.parametrize("frozen_for", [0.0, 40.0])
def test_the_member_that_the_alarm_names_stays_if_another_is_damaged(frozen_for: float) -> None:
    world = scenarios.the_alarm_names_a_sound_member(frozen_for=frozen_for)
    settle(world, 300.0)
    assert kept(world) == [DAMAGED]
    assert not etcd_of(world, "etcd-2").raft.state.has_alarm(CORRUPT)


def test_a_member_that_lost_a_write_is_replaced() -> None:
    world = scenarios.an_idle_member_loses_a_write()
    assert kept(world) == [DAMAGED]
    settle(world, 300.0)


def test_a_backup_is_taken_from_an_intact_member() -> None:
    world = scenarios.a_value_changes_before_a_backup()
    settle(world, 300.0)
    assert world.storage is not None
    assert not any(one.state.flips for one in world.storage.snapshots().values())
    assert world.storage.intact_backups()[-1].member not in kept(world)


def test_a_corrupt_survivor_becomes_the_seed_only_when_the_operator_names_it() -> None:
    world = scenarios.only_the_corrupt_member_survives(backup_interval=1800.0)
    assert durable(world).generation == 1
    settle(world, 300.0)
    assert len(with_wrong_values(world)) == 3


def test_a_wrong_value_survives_a_restart() -> None:
    world = compared(None, compare_interval=0.0)
    process = etcd_of(world, DAMAGED)
    damage(process)
    process.kill()
    reach(world, lambda: sum(one.ready for one in world.etcd.processes) == 3)
    assert with_wrong_values(world) == {DAMAGED}


def test_no_member_is_added_until_the_operator_has_ended_a_disagreement() -> None:
    world = scenarios.a_follower_dies_beside_a_damaged_leader()
    assert len(durable(world).members) == 2
    settle(world, 300.0)
    assert not with_wrong_values(world)


def test_without_comparisons_a_new_member_gets_the_wrong_value_of_the_leader() -> None:
    world = scenarios.a_follower_dies_beside_a_damaged_leader(compare_interval=0.0)
    assert len(with_wrong_values(world)) == 2


@pytest.mark.parametrize("removing", [True, False])
def test_a_reseed_keeps_the_data_of_a_corrupt_member(removing: bool) -> None:
    """Quorum is lost after the member is marked, and before its removal is finished."""
    world = compared(None, cluster_size=5, agents=6, reseed_timeout=10.0)
    if not removing:
        world.operator.pause(60)
    damaged, _, *lost = sorted(by_name(world), key=lambda name: leads(world, name))
    damage(etcd_of(world, damaged))
    scenarios.until_marked(world)
    for name in lost:
        by_name(world)[name].kill()
    reach(world, lambda: durable(world).generation > 1 and phase(world) == "healthy")
    assert kept(world) == [damaged]
    assert not with_wrong_values(world)
    settle(world, 300.0)


def test_no_intact_member_leaves_while_the_alarm_names_another() -> None:
    """The cluster is to shrink before a comparison has confirmed the alarm."""
    world = compared(None, cluster_size=4)
    damage(etcd_of(world, DAMAGED))
    etcd_of(world, DAMAGED).server.raise_alarm(CORRUPT)
    reach(world, lambda: not reported_writable(world))
    world.operator.resize(3)
    world.run(30.0)
    assert [member.name for member in durable(world).members] == ["etcd-2", "etcd-3", "etcd-4"]


def test_the_headline_stays_down_when_quorum_is_lost_during_an_alarm() -> None:
    world = compared(None)
    etcd_of(world, "etcd-1").server.raise_alarm(CORRUPT, 0)
    reach(world, lambda: not reported_writable(world))
    world.run(1.0)
    for name in ("etcd-1", "etcd-2"):
        for other in world.mesos.agents:
            world.network.cut(etcd_of(world, name).host.name, other)
    for _ in range(40):
        world.run(0.5)
        assert not reported_writable(world)


def test_the_scheduler_is_not_blamed_for_damage_after_a_move_out() -> None:
    world = a_cluster_is_let_go(compare_interval=20.0)
    reach(world, lambda: phase(world) == "uninstalling")
    damage(world.observer.damage.voters()[0])
    settle(world, 60.0)
    assert world.observer.damage.outvoted()
