"""The scheduler's progress in bootstrapping a new cluster.  None of it is saved."""

from attrs import frozen

from etcdmesos.cluster.reason import Reason


@frozen(kw_only=True)
class BootstrapView:
    """The wait for offers and the retries of a bootstrap.  It is reset when the bootstrap ends."""

    holding_since: float | None = None
    """Since when offers have been held for some members, in the hope of offers for the rest."""
    shortfalls: int = 0
    """How many times in a row there were not enough offers for all members."""
    retry_at: float = 0.0
    """The earliest time for the next attempt."""
    last_failure: tuple[Reason, ...] = ()
    """Why the last attempt failed."""
