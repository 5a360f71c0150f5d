"""One member's data differs: the real cores replace that member, and the damage travels as it does
in etcd."""

from __future__ import annotations

from typing import Any

import pytest

from etcdmesos.simulation.etcd.state import CORRUPT
from etcdmesos.simulation.schedule import settle, uninstall
from etcdmesos.simulation.world import World
from tests.simulation import corruption_moments as moments
from tests.simulation.corruption_moments import DAMAGED, compared, damage, etcd_of
from tests.simulation.worst_moments import durable, reach


def with_wrong_values(world: World) -> set[str]:
    return {one.options.name for one in world.etcd.processes if one.raft.state.flips}


def kept(world: World) -> list[str]:
    return [one.name for one in durable(world).leftovers if one.removed_as_corrupt]


@pytest.mark.parametrize(
    "options", [{}, {"agents": 3}, {"volume_size": 1024.0, "etcd_version": "3.4.23"}], ids=str
)
def test_the_damaged_member_is_replaced_and_its_data_is_kept(options: dict[str, Any]) -> None:
    world = moments.a_value_changes(**options)
    assert kept(world) == [DAMAGED]
    settle(world, 300.0)
    assert not with_wrong_values(world)
    uninstall(world)


@pytest.mark.parametrize("frozen_for", [0.0, 40.0])
def test_the_member_that_the_alarm_names_stays_if_another_is_damaged(frozen_for: float) -> None:
    world = moments.the_alarm_names_a_sound_member(frozen_for=frozen_for)
    settle(world, 300.0)
    assert kept(world) == [DAMAGED]
    assert not etcd_of(world, "etcd-2").raft.state.has_alarm(CORRUPT)


def test_a_backup_is_taken_of_a_sound_member() -> None:
    world = moments.a_value_changes_before_a_backup()
    settle(world, 300.0)
    assert world.storage is not None
    assert not any(one.state.flips for one in world.storage.snapshots().values())
    assert world.storage.sound_ones()[-1].member not in kept(world)


def test_a_corrupt_survivor_becomes_the_seed_only_when_the_operator_names_it() -> None:
    world = moments.only_the_corrupt_member_survives(backup_interval=1800.0)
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
    world = moments.a_follower_dies_beside_a_damaged_leader()
    assert len(durable(world).members) == 2
    settle(world, 300.0)
    assert not with_wrong_values(world)


def test_without_comparisons_a_new_member_gets_the_wrong_value_of_the_leader() -> None:
    world = moments.a_follower_dies_beside_a_damaged_leader(compare_interval=0.0)
    assert len(with_wrong_values(world)) == 2
