"""The real cores lose no write in accidents that plain etcd would survive."""

from __future__ import annotations

from collections.abc import Callable

import pytest

from etcdmesos.simulation.schedule import settle
from etcdmesos.simulation.world import World
from tests.simulation import data_losses
from tests.simulation.worst_moments import phase


@pytest.mark.parametrize("accident", data_losses.ALL, ids=lambda one: one.__name__)
def test_the_cluster_recovers(accident: Callable[[], World]) -> None:
    world = accident()
    settle(world, 300.0)
    assert phase(world) == "healthy"
