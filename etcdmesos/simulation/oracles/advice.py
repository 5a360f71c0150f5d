"""The oracle on what happens when the operator does what the status advises."""

from collections.abc import Iterator

from etcdmesos.simulation.advice_facts import AdviceFollowed
from etcdmesos.simulation.facts import DataAtRest
from etcdmesos.simulation.invariants import Invariant
from etcdmesos.simulation.oracles.books import Ledger, oracle
from etcdmesos.simulation.oracles.data import format_keys


@oracle(Invariant.ADVICE, AdviceFollowed, DataAtRest)
def following_the_advice_works(ledger: Ledger, fact: AdviceFollowed | DataAtRest) -> Iterator[str]:
    """Check that no advised command is refused, and that the advice leads to the newest usable
    copy.  That the operator has accepted a loss is no excuse here.

    `it_ends_well` reports a cluster that stays down beside a usable copy.
    """
    if isinstance(fact, AdviceFollowed):
        if fact.refusal and fact.usable:
            yield f"`{fact.step}` is advised, but refused: {fact.refusal}"
        return
    if fact.keys is None:
        return
    for step, newest in ledger.data.newest_copy_by_step.items():
        if lost := sorted(newest.keys - fact.keys):
            yield f"after `{step}`, clients lack {format_keys(lost)}, which {newest.name} had"
