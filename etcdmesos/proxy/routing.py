"""Which members receive clients, judging by the proxy's checks and the scheduler's report.

One failed check keeps new connections away from a member, because that costs nothing.  Closing
connections interrupts requests, so it takes proof that clients are better off elsewhere.
"""

from __future__ import annotations

import enum
from collections.abc import Mapping, Set

from attrs import frozen

from etcdmesos.locator.choice import Cluster

TOLERANCE = 0.5
"""Seconds for which a member may fail while another serves.  Members learn the result of an
election at slightly different times."""
LONG_TOLERANCE = 5.0
"""The same for a member that may only be busy, and before a restart of the front."""


class Condition(enum.Enum):
    """The result of one check."""

    SERVING = "serving"
    """The member completed a linearizable read."""
    REACHABLE = "reachable"
    """It accepts connections.  The proxy has no certificate with which to learn more."""
    DEGRADED = "degraded"
    """It has a leader but reads time out, or it is reachable and reported as not serving."""
    NO_LEADER = "no leader"
    UNRESPONSIVE = "unresponsive"
    DOWN = "down"
    """The connection or the request was refused, or another server has the address."""


@frozen(kw_only=True, order=True)
class Endpoint:
    """A member's client URL.  A reseed keeps the URL, but changes the member ID."""

    member_id: str
    url: str

    @property
    def uses_tls(self) -> bool:
        """Whether the member requires TLS."""
        return self.url.startswith("https:")


@frozen(kw_only=True)
class Health:
    """The latest series of checks that an endpoint has all passed, or all failed."""

    condition: Condition
    """The result of the last check."""
    first_at: float
    last_at: float

    @property
    def passing(self) -> bool:
        """Whether clients can use the member."""
        return self.condition in (Condition.SERVING, Condition.REACHABLE)


Checks = Mapping[Endpoint, Health]


@frozen(kw_only=True)
class Routes:
    """Where the tcp front sends clients."""

    accept: tuple[Endpoint, ...] = ()
    """New connections go to these endpoints, and wait if there are none."""
    keep: frozenset[Endpoint] = frozenset()
    """Connections to any other endpoint are closed."""


def endpoints_of(cluster: Cluster | None) -> tuple[Endpoint, ...]:
    """The endpoints of all voters."""
    voters = cluster.voters if cluster else ()
    return tuple(Endpoint(member_id=v.id, url=url) for v in voters for url in v.client_urls)


def after_check(before: Health | None, condition: Condition, now: float) -> Health:
    """Extend the series of checks, or start a new one."""
    health = Health(condition=condition, first_at=now, last_at=now)
    if before is None or before.passing != health.passing:
        return health
    return Health(condition=condition, first_at=before.first_at, last_at=now)


def failed_alone(health: Health, checks: Checks, seconds: float) -> bool:
    """Whether a member failed its checks for `seconds` during which another passed all of its own.

    This is never true because of an election, in which all members fail together.
    """
    return not health.passing and any(
        min(health.last_at, other.last_at) - max(health.first_at, other.first_at) >= seconds
        for other in checks.values()
        if other.passing
    )


def is_bad(health: Health, checks: Checks) -> bool:
    """Whether the member's clients should reconnect to another member."""
    degraded = health.condition is Condition.DEGRADED
    return failed_alone(health, checks, LONG_TOLERANCE if degraded else TOLERANCE)


def in_doubt(checks: Checks) -> bool:
    """Whether a member fails its checks, and is not yet known to be bad."""
    return any(not health.passing and not is_bad(health, checks) for health in checks.values())


def routes(checks: Checks, avoided: Set[str]) -> Routes:
    """Route to the best members that there are.

    The scheduler advises against the member IDs in `avoided`.  That never blocks clients, because
    the scheduler may be the one that is cut off.  Nor does a cluster that is only slow.
    """
    passing = [endpoint for endpoint, health in checks.items() if health.passing]
    preferred = [endpoint for endpoint in passing if endpoint.member_id not in avoided]
    degraded = [e for e, health in checks.items() if health.condition is Condition.DEGRADED]
    return Routes(
        accept=tuple(sorted(preferred or passing or degraded)),
        keep=frozenset(e for e, health in checks.items() if not is_bad(health, checks)),
    )
