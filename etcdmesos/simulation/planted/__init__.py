"""Deliberate bugs in the controllers, which prove that the simulation's oracles detect them.

The daemons never run this code.
"""

from etcdmesos.simulation.planted import (  # noqa: F401 - their bugs register themselves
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
from etcdmesos.simulation.planted.registry import PlantedBug, registered

__all__ = ["PlantedBug", "registered"]
