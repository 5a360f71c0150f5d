"""The oracle on needless disruptions.  `harm_watch.py` says what came before each one."""

from collections.abc import Iterator

from etcdmesos.simulation.facts import Disrupted
from etcdmesos.simulation.invariants import Invariant
from etcdmesos.simulation.oracles.books import Ledger, oracle


@oracle(Invariant.HARMLESS, Disrupted)
def no_disruption_without_a_fault(_ledger: Ledger, fact: Disrupted) -> Iterator[str]:
    """Check that no client is disconnected, no member is stopped or removed, and the leadership is
    not moved, before the first fault or operator's request."""
    if not fact.after_fault and not fact.after_request:
        yield f"{fact.action}, but there was no fault and no request"
