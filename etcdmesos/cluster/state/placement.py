"""The model holds these values about the placement of members on agents.

They are kept only in memory, so another scheduler starts without the history of failures.
"""

import enum
from collections.abc import Mapping

from attrs import frozen

from etcdmesos.cluster.reason import Reason
from etcdmesos.cluster.state.settings import Settings
from etcdmesos.mesos.resources import Resource, volume_id
from etcdmesos.statemachine.asking import exponential_backoff


@frozen(kw_only=True)
class Placement:
    """The resources for one member, taken from one agent's offers."""

    offer_ids: tuple[str, ...]
    agent_id: str
    hostname: str
    address: str
    region: str = ""
    zone: str = ""
    attributes: Mapping[str, str] = {}
    peer_port: int
    client_port: int
    metrics_port: int = 0
    """The port is 0 if the member has no separate port for metrics."""
    resources: tuple[Resource, ...]
    executor_resources: tuple[Resource, ...]
    volume: Resource | None = None
    """This is the member's volume or the disk to create it on, or None for data in the sandbox."""

    @property
    def creates_volume(self) -> bool:
        return self.volume is not None and not volume_id(self.volume)


class ShortageKind(enum.Enum):
    """What a member's agent may lack for restarting the member, although it makes offers."""

    CAPACITY = "capacity"
    """CPUs, memory, disk space or the member's ports are not free."""
    VOLUME = "volume"
    """The volume with the member's data is not offered."""
    ADDRESS = "address"
    """A seed member's machine no longer has the address that the new cluster lists."""


@frozen
class Shortage:
    """A shortage keeps a member from restarting with its data."""

    kind: ShortageKind
    text: str
    """The details are for operators.  No decision depends on them."""
    since: float = 0.0
    """When the agent's offers first showed this kind of shortage."""


class Failure(enum.Enum):
    """The kinds of failure on an agent."""

    ADDITION = "addition"
    """etcd did not add the member, so no task was launched.  The agent is not at fault."""
    LAUNCH = "launch"
    """A member was launched on the agent, and never served."""
    MEMBER = "member"
    """A member exited after it had served."""


@frozen(kw_only=True)
class AgentFailures:
    """These recent failures make an agent less preferred for new members."""

    failures: int
    """This many launches and members failed in a row, each soon after the previous failure."""
    until: float
    last: Failure
    ports: frozenset[int] = frozenset()
    """The failed members had these ports.  Another program may use them, so they are avoided."""

    @property
    def should_avoid(self) -> bool:
        """Return whether the agent seems broken, so that any other agent is better.

        One member that served and then exited says little about its agent.  Its replacement may run
        there again, which keeps it in the right zone.
        """
        return self.last is Failure.LAUNCH or self.failures > 1


@frozen(kw_only=True)
class AddAttempts:
    """Failed attempts to add a member, on any agent, delay the next attempt."""

    failures: int = 0
    """This many attempts failed in a row, each soon after the previous delay was over."""
    until: float = 0.0
    """No member is added before this time."""
    last_failure: tuple[Reason, ...] = ()
    """Why the last attempt failed.  It is cleared when a new member is promoted."""

    def after_failure(self, reason: Reason, settings: Settings, now: float) -> AddAttempts:
        """Return the backoff state after another attempt to add a member has failed at `now`.

        The first failure is retried at once.  After that, the delay doubles.
        """
        # Count from 1 again if the previous failure was long ago.
        failures = self.failures + 1 if now < self.until + settings.retry_most else 1
        wait = exponential_backoff(settings.retry_first, settings.retry_most, failures - 1)
        return AddAttempts(failures=failures, until=now + wait, last_failure=(reason,))


@frozen(kw_only=True)
class OfferSearch:
    """Which offers the scheduler is waiting for, and what the unusable ones have shown."""

    awaited_hosts: frozenset[str] = frozenset()
    """The addresses of agents whose offers were requested, to restart members there."""
    room_wanted_since: float | None = None
    """Since when offers have been wanted for a new member, or None while none are."""
    ruled_out: Mapping[str, str] = {}
    """Why each agent's last offer could not be used for a new member, by agent ID.

    The reason may be a constraint, or too little of a resource.
    """
    blocked_by_former_members: Mapping[str, tuple[str, ...]] = {}
    """The former members whose kept data leaves no room on an agent that is ruled out, by agent
    ID."""
    missing_volumes: frozenset[str] = frozenset()
    """The lost members whose reservations were last offered without their volumes."""


@frozen(kw_only=True)
class ZoneSearch:
    """The searches for an agent that would spread `members` better over the zones."""

    members: tuple[str, ...] = ()
    count: int = 0
    """This many searches have begun."""
    until: float | None = None
    """When the current search ends, or None between two searches."""
    next_at: float = 0.0
    found: Placement | None = None
    """The result of the last search."""
