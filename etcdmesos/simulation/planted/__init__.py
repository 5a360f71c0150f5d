"""A registry of planted bugs: the proof that the simulation can find what it is there to find.

Nothing in here is reached by the product.
"""

from etcdmesos.simulation.planted import (  # noqa: F401 - their bugs register themselves
    addresses,
    bootstraps,
    change_log,
    corruption,
    executors,
    gray,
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
