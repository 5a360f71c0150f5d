"""The real code recovers from ordinary accidents, and loses no write that it could keep."""

from collections.abc import Callable

import pytest

from etcdmesos.simulation.schedule import settle
from etcdmesos.simulation.world import World
from tests.simulation.scenarios import data_losses, simple_failures
from tests.simulation.scenarios.quorum_risks import phase


@pytest.mark.parametrize(
    "scenario", [*data_losses.ALL, *simple_failures.ALL], ids=lambda scenario: scenario.__name__
)
def test_the_cluster_becomes_healthy_again_after_each_failure_scenario(
    scenario: Callable[[], World],
) -> None:
    """Each scenario breaks a simulated cluster, while oracles check for lost writes."""
    world = scenario()
    settle(world, 300.0)  # ends all faults, and allows 300 s for the recovery
    assert phase(world) == "healthy"
