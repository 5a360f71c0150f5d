"""Generates docs/internals/invariants.md."""

from etcdmesos.simulation import oracles
from etcdmesos.simulation.invariants import Invariant

from . import markdown as md

INTRODUCTION = """
# Invariants

These rules hold under any failure.  `etcdmesos/cluster/invariants/` checks each step of the
scheduler before its commands are sent.  The [simulation](../library/simulation.md) checks whole
runs with the oracles listed here.  A label in parentheses is the invariant's identifier
in programs (`Invariant.number`), where that differs from its number on this page.

`make statecharts` generates this page from `etcdmesos/simulation/invariants.py`.
"""


def page() -> str:
    """List every invariant by its number, with the oracles of the simulation that check it."""
    table = md.table(("number", "invariant", "oracles"), map(_row, Invariant))
    return md.document(INTRODUCTION, table)


def _row(invariant: Invariant) -> tuple[str, str, str]:
    """Return the invariant's number, its text, and the simulation's checks (oracles) for it.

    The page numbers invariants by `position`.  `number` is the identifier that programs use, and
    follows in parentheses if it differs.
    """
    names = md.code_list(o.name for o in oracles.registered() if o.invariant is invariant)
    label = "" if invariant.number == str(invariant.position) else f" ({invariant.number})"
    return f"{invariant.position}{label}", invariant.quote, names
