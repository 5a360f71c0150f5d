"""Options that reproduce the worlds for which the tests' seeds were recorded."""

from __future__ import annotations

from attrs import evolve

from etcdmesos.simulation.faults import registered
from etcdmesos.simulation.options import Options
from etcdmesos.simulation.swarm import draw


def without_comparisons(seed: int) -> Options:
    """Return the options of `seed` without the features that would shift its timing.

    With comparisons, the change log, disasters, a proxy or gray failures, the world would not show
    what its seed was recorded for.
    """
    excluded_groups = ("damage", "change_log", "disasters", "proxy", "gray")
    faults = [name for name, kind in registered().items() if kind.group not in excluded_groups]
    return evolve(draw(seed, faults), compare_interval=0.0, change_log_interval=0.0)
