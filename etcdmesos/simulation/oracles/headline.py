"""The oracle on the first line of `status`.  `client_watch.py` says whether clients could write."""

from __future__ import annotations

from collections.abc import Iterator

from etcdmesos.cluster.state.availability import State
from etcdmesos.simulation.facts import HeadlineRead
from etcdmesos.simulation.invariants import Invariant
from etcdmesos.simulation.oracles.books import Books, oracle
from etcdmesos.simulation.oracles.told import FRESH_INTERVALS


@oracle(Invariant.HEADLINE, HeadlineRead)
def the_headline_is_true(books: Books, fact: HeadlineRead) -> Iterator[str]:
    """Once the probes have had time, the headline says whether clients can write.  Only a scheduler
    that cannot probe the members, or whose record a fault has made outdated, may say that it does
    not know."""
    settings, said = books.settings, fact.said
    delay = FRESH_INTERVALS * settings.probe_interval + 2 * settings.probe_patience
    if fact.lasted <= delay or said.writable is fact.writable:
        return
    can_know = fact.can_probe and not (fact.record_outdated and books.record_replaced)
    if said.writable is None and (said.state is not State.UNKNOWN or not can_know):
        return
    truth = f"{'able' if fact.writable else 'unable'} to write for {fact.lasted:.0f} s"
    yield f"the headline says {said.state.value}, and clients have been {truth}"
