"""Deliberate bugs in the controllers, which prove that the simulation's oracles detect them."""

from tests.simulation.planted import (  # noqa: F401 - their bugs register themselves
    addresses,
    bootstraps,
    change_log,
    corruption,
    dead_ends,
    executors,
    gray,
    harm,
    intents,
    losses,
    mesos_aborts,
    places,
    proxy,
    readings,
    rebuilds,
    removals,
    replacements,
    reseeds,
    restores,
    returning_data,
    targets,
)
from tests.simulation.planted.registry import PlantedBug, registered

__all__ = ["PlantedBug", "registered"]
