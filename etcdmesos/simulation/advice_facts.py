"""Facts about what the operator does to recover a cluster, and the data that exists then."""

from attrs import frozen

from etcdmesos.simulation.facts import Copy, Fact, LossAccepted


@frozen(kw_only=True)
class LatestRequested(LossAccepted):
    """The operator has requested a restore of a lost cluster, without choosing a backup or time."""

    reachable_keys: frozenset[str]
    """The keys in the copies that are reachable now.  The request does not give them up."""


@frozen(kw_only=True)
class AdviceFollowed(Fact):
    """Faults have stopped, no cluster serves, and the operator does what the status advises."""

    step: str
    usable: tuple[Copy, ...]
    """The copies from which the cluster could be recovered now."""
    refusal: str = ""
    """The scheduler's answer, if it has refused the command."""
