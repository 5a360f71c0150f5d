"""Whether clients can write to the cluster.  `health/availability.py` computes these values."""

import enum

from attrs import frozen


class State(enum.Enum):
    """The verdict in the first line of `status`.  The values are public, and never change."""

    HEALTHY = "healthy"
    """Clients can write, and no member has failed.  Planned work may be in progress."""
    AT_RISK = "at_risk"
    """Clients can write, but a member has failed, is slow, or has different data."""
    DOWN = "down"
    UNKNOWN = "unknown"
    STARTING = "starting"
    CLOSED = "closed"
    UNINSTALLED = "uninstalled"


@frozen(kw_only=True)
class Availability:
    """The cluster as clients experience it.  No decision depends on this."""

    state: State = State.UNKNOWN
    since: float = 0.0
    """When clients were first affected, which may be before the scheduler noticed."""
    commits: bool = False
    """Whether a quorum commits proposals.  It does so even while an alarm rejects writes."""

    @property
    def writable(self) -> bool | None:
        """Return whether clients can write, or None if the scheduler cannot tell."""
        if self.state in (State.DOWN, State.CLOSED):
            return False
        return True if self.commits else None
