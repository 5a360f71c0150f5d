"""Which members receive clients, judging by the proxy's checks and the scheduler's report.

One failed check keeps new connections away from a member, because that costs nothing.  Closing
connections interrupts requests, so it takes proof that clients are better off elsewhere.
"""

from __future__ import annotations

import enum
from collections.abc import Mapping, Set

from attrs import frozen

from etcdmesos.locator.choice import Cluster

TOLERANCE_SECONDS = 0.5
"""A member may fail its checks for this long while another serves, because members learn the result
of an election at slightly different times."""
LONG_TOLERANCE_SECONDS = 5.0
"""This tolerance applies to a member that may only be busy, and before a front is restarted."""


class Condition(enum.Enum):
    """The result of one check."""

    SERVING = "serving"
    """The member completed a linearizable read."""
    REACHABLE = "reachable"
    """The member accepts connections.  The proxy has no certificate with which to learn more."""
    DEGRADED = "degraded"
    """The member has a leader but reads time out, or it is reachable but reported as not
    serving."""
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
        """Return whether the member requires TLS."""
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
        """Return whether clients can use the member."""
        return self.condition in (Condition.SERVING, Condition.REACHABLE)


Checks = Mapping[Endpoint, Health]


@frozen(kw_only=True)
class Routes:
    """Where the tcp front sends clients."""

    accept: tuple[Endpoint, ...] = ()
    """New connections go to these endpoints, and wait if there are none."""
    keep: frozenset[Endpoint] = frozenset()
    """Connections to any other endpoint are closed."""
    drain: frozenset[Endpoint] = frozenset()
    """Clients of these endpoints are moved between two requests.  Those with their own TLS cannot
    be moved, and stay connected regardless of `keep`."""


def endpoints_of(cluster: Cluster | None) -> tuple[Endpoint, ...]:
    """Return the endpoints of all voters, or none if there is no cluster."""
    voters = cluster.voters if cluster else ()
    return tuple(
        Endpoint(member_id=voter.id, url=url) for voter in voters for url in voter.client_urls
    )


def updated_health(previous: Health | None, condition: Condition, now: float) -> Health:
    """Return an endpoint's health after a check with the result `condition`.

    A new series of checks begins when the endpoint changes between passing and failing.
    """
    health = Health(condition=condition, first_at=now, last_at=now)
    if previous is None or previous.passing != health.passing:
        return health
    return Health(condition=condition, first_at=previous.first_at, last_at=now)


def failed_alone(health: Health, checks: Checks, seconds: float) -> bool:
    """Return whether a member kept failing its checks for `seconds` while another kept passing.

    An election never makes this true, because all members fail together during it.
    """
    if health.passing:
        return False
    overlap_seconds = (
        min(health.last_at, other.last_at) - max(health.first_at, other.first_at)
        for other in checks.values()
        if other.passing
    )
    return any(overlap >= seconds for overlap in overlap_seconds)


def should_disconnect(health: Health, checks: Checks) -> bool:
    """Return whether to disconnect a member's clients, because it fails while another serves."""
    may_only_be_busy = health.condition is Condition.DEGRADED
    tolerance = LONG_TOLERANCE_SECONDS if may_only_be_busy else TOLERANCE_SECONDS
    return failed_alone(health, checks, tolerance)


def has_unconfirmed_failure(checks: Checks) -> bool:
    """Return whether a member fails its checks, but not yet clearly enough to drop its clients."""
    return any(
        not health.passing and not should_disconnect(health, checks) for health in checks.values()
    )


def routes(checks: Checks, avoided: Set[str], draining: Set[str] = frozenset()) -> Routes:
    """Return the endpoints that get new connections, and those that keep their connections.

    The scheduler advises against the members in `avoided`.  They are still used if no other member
    passes its checks, because the scheduler itself may be cut off.  Degraded members are the last
    resort, so that clients can still use a slow cluster.

    The members in `draining` are about to stop answering, so their clients move if they can.
    """
    passing = [endpoint for endpoint, health in checks.items() if health.passing]
    staying = [endpoint for endpoint in passing if endpoint.member_id not in draining]
    preferred = [endpoint for endpoint in staying if endpoint.member_id not in avoided]
    degraded = [
        endpoint for endpoint, health in checks.items() if health.condition is Condition.DEGRADED
    ]
    # A draining member is no better place, so its checks do not count against the others.
    alternatives = {endpoint: checks[endpoint] for endpoint in staying}
    return Routes(
        accept=tuple(sorted(preferred or staying or passing or degraded)),
        keep=frozenset(
            endpoint
            for endpoint, health in checks.items()
            if not should_disconnect(health, alternatives)
        ),
        drain=frozenset(
            endpoint for endpoint in checks if staying and endpoint.member_id in draining
        ),
    )
