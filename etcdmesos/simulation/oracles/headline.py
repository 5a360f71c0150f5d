"""The oracle on the first line of `status`.  `client_watch.py` says whether clients could write."""

from collections.abc import Iterator

from etcdmesos.cluster.state.availability import State
from etcdmesos.simulation.facts import HeadlineRead
from etcdmesos.simulation.invariants import Invariant
from etcdmesos.simulation.oracles.books import Ledger, oracle
from etcdmesos.simulation.oracles.knowledge import FRESH_INTERVALS


@oracle(Invariant.HEADLINE, HeadlineRead)
def the_headline_is_true(ledger: Ledger, fact: HeadlineRead) -> Iterator[str]:
    """Check that the first line of `status` says whether clients can write, after a probe delay.

    It may say "unknown" only if the scheduler cannot probe the members, or if a fault has made its
    record outdated.
    """
    settings = ledger.settings
    headline = fact.headline
    delay = FRESH_INTERVALS * settings.probe_interval + 2 * settings.probe_patience
    if fact.lasted <= delay or headline.writable is fact.writable:
        return
    can_know = fact.can_probe and not (fact.record_outdated and ledger.record_replaced)
    needlessly_unknown = headline.state is State.UNKNOWN and can_know
    if headline.writable is None and not needlessly_unknown:
        return
    truth = f"{'able' if fact.writable else 'unable'} to write for {fact.lasted:.0f} s"
    yield f"the headline says {headline.state.value}, and clients have been {truth}"
