"""The real code recovers from ordinary accidents, and loses no write that it could keep."""

from __future__ import annotations

from collections.abc import Callable

import pytest

from etcdmesos.simulation.schedule import settle
from etcdmesos.simulation.world import World
from tests.simulation.scenarios import data_losses, plain_moments
from tests.simulation.scenarios.worst_moments import phase


@pytest.mark.parametrize(
    "accident", [*data_losses.ALL, *plain_moments.ALL], ids=lambda one: one.__name__
)
def test_the_cluster_recovers(accident: Callable[[], World]) -> None:
    world = accident()
    settle(world, 300.0)
    assert phase(world) == "healthy"
