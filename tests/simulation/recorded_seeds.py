"""The worlds of seeds that tests have recorded."""

from __future__ import annotations

from attrs import evolve

from etcdmesos.simulation.faults import registered
from etcdmesos.simulation.options import Options
from etcdmesos.simulation.swarm import draw


def without_comparisons(seed: int) -> Options:
    """Comparisons, the change log, disasters, a proxy and gray failures shift the timing of a whole
    world, so that it would not show what its seed was recorded for."""
    later = ("damage", "change_log", "disasters", "proxy", "gray")
    faults = [name for name, kind in registered().items() if kind.group not in later]
    return evolve(draw(seed, faults), compare_interval=0.0, change_log_interval=0.0)


def without_proxy(seed: int) -> Options:
    """Return the world of a seed that was recorded before proxies and gray failures existed."""
    later = ("proxy", "gray")
    return draw(seed, [name for name, kind in registered().items() if kind.group not in later])
