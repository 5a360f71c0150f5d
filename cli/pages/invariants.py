"""Generates docs/internals/invariants.md."""

from etcdmesos.simulation import oracles
from etcdmesos.simulation.invariants import Invariant

from . import markdown as md

INTRODUCTION = """
# Invariants

These rules hold under any failure.  `etcdmesos/cluster/invariants/` checks each step of the
scheduler before its commands are sent.  The [simulation](../library/simulation.md) checks whole
runs with the oracles listed here.

`make statecharts` generates this page from `etcdmesos/simulation/invariants.py`.
"""


def page() -> str:
    """List every invariant by its number, with the oracles of the simulation that check it."""
    table = md.table(("number", "invariant", "oracles"), map(_row, Invariant))
    return md.document(INTRODUCTION, table)


def _row(invariant: Invariant) -> tuple[str, str, str]:
    """Return the invariant's number, its text, and the simulation's checks (oracles) for it."""
    names = md.code_list(o.name for o in oracles.registered() if o.invariant is invariant)
    return str(invariant.position), invariant.quote, names
