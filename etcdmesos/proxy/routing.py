"""Which members receive clients, judging by the proxy's checks and the scheduler's report.

One late check keeps new connections away from a member, because that costs nothing.  If it
completes no read for a while, its clients are moved between two requests.  Closing connections
breaks requests and watches, so it takes proof that the member is broken, and not only busy.  Even
then, a write may still be applied, so its connection stays open until etcd has answered it.
"""

import enum
import math
from collections.abc import Mapping, Set

from attrs import evolve, field, frozen

from etcdmesos.locator.choice import Cluster

TOLERANCE_SECONDS = 0.5
"""A member may fail its checks for this long while another serves, because members learn the result
of an election at slightly different times."""
LONG_TOLERANCE_SECONDS = 5.0
"""This tolerance applies to a member that is silent or stuck, and before a front is restarted."""
STALL_TOLERANCE_SECONDS = 120.0
"""This tolerance applies to a member that may only be defragmenting or hashing its database."""
DRAIN_AFTER_SECONDS = 1.75
"""A member that fails its checks for this long is drained, in time to renew a lease of 10 s."""
DRAIN_INTERVAL_SECONDS = 600.0
"""That happens to each member at most once in this time, because a client may be the cause."""


class Condition(enum.Enum):
    """The result of one check."""

    SERVING = "serving"
    """The member completed a linearizable read."""
    REACHABLE = "reachable"
    """The member accepts connections.  The proxy has no certificate with which to learn more."""
    BUSY = "busy"
    """The member completed the read late, or answers its clients but not the check."""
    DEGRADED = "degraded"
    """The member has a leader but reads time out, or it is reachable but reported as not
    serving."""
    STUCK = "stuck"
    """The member stores no log entries, or it is reachable but reported to have no leader."""
    NO_LEADER = "no leader"
    UNRESPONSIVE = "unresponsive"
    DOWN = "down"
    """The connection or the request was refused, or another server has the address."""


_TOLERANCES = {
    Condition.DEGRADED: STALL_TOLERANCE_SECONDS,
    Condition.STUCK: LONG_TOLERANCE_SECONDS,
    Condition.UNRESPONSIVE: LONG_TOLERANCE_SECONDS,
    Condition.NO_LEADER: TOLERANCE_SECONDS,
    Condition.DOWN: TOLERANCE_SECONDS,
}
"""For how long a member may fail in each way before its connections are closed."""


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
    changed_at: float = -math.inf
    """When the condition last changed."""
    drained_at: float = -math.inf
    """When failed checks last started a drain, which ends with their series."""

    @property
    def passing(self) -> bool:
        """Return whether clients can use the member."""
        return self.condition not in _TOLERANCES

    @property
    def stalled(self) -> bool:
        """Return whether the member responds, but completes no reads."""
        return self.condition in (Condition.DEGRADED, Condition.STUCK)


Checks = Mapping[Endpoint, Health]


class Hold(enum.Enum):
    """Which new requests wait in the tcp front.  Watches and lease renewals never do."""

    NOTHING = "nothing"
    WRITES = "writes"
    """The writes of a client that uses its own TLS cannot be seen, so they do not wait."""
    REQUESTS = "requests"


@frozen(kw_only=True)
class Routes:
    """Where the tcp front sends clients."""

    accept: tuple[Endpoint, ...] = ()
    """New connections go to these endpoints, and wait if there are none."""
    keep: frozenset[Endpoint] = frozenset()
    """Connections to any other endpoint are closed."""
    closing: Mapping[Endpoint, float] = field(factory=dict, hash=False)
    """These members fail, so they are not kept, but each connection first waits for its writes.
    The value is when to close those of clients with their own TLS, whose writes cannot be seen."""
    drain: frozenset[Endpoint] = frozenset()
    """Clients of these endpoints are moved between two requests, unless they use their own TLS."""
    hold: Hold = Hold.NOTHING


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
    if previous is None:
        return Health(condition=condition, first_at=now, last_at=now)
    changed_at = previous.changed_at if condition is previous.condition else now
    health = evolve(previous, condition=condition, last_at=now, changed_at=changed_at)
    return health if health.passing == previous.passing else evolve(health, first_at=now)


def drain_if_due(health: Health, checks: Checks) -> Health:
    """Start to drain a member that keeps failing, in whatever way, while another passes."""
    series = evolve(health, changed_at=health.first_at)
    allowed = health.last_at >= health.drained_at + DRAIN_INTERVAL_SECONDS
    if allowed and failed_alone(series, checks, DRAIN_AFTER_SECONDS):
        return evolve(health, drained_at=health.last_at)
    return health


def failed_alone(health: Health, checks: Checks, seconds: float) -> bool:
    """Return whether a member kept failing in one way for `seconds` while another kept passing.

    An election never makes this true, because all members fail together during it.
    """
    if health.passing:
        return False
    overlap_seconds = (
        min(health.last_at, other.last_at) - max(health.first_at, health.changed_at, other.first_at)
        for other in checks.values()
        if other.passing
    )
    return any(overlap >= seconds for overlap in overlap_seconds)


def should_disconnect(health: Health, checks: Checks) -> bool:
    """Return whether to disconnect a member's clients, because it fails while another serves."""
    return not health.passing and failed_alone(health, checks, _TOLERANCES[health.condition])


def has_unconfirmed_failure(checks: Checks) -> bool:
    """Return whether a member has just begun to fail its checks, or all members fail them."""
    return not all(
        health.passing
        or should_disconnect(health, checks)
        or failed_alone(health, checks, LONG_TOLERANCE_SECONDS)
        for health in checks.values()
    )


def routes(
    checks: Checks, avoided: Set[str], draining: Set[str] = frozenset(), leader: str = ""
) -> Routes:
    """Return the endpoints that get new connections, and those that keep their connections.

    The scheduler advises against the members in `avoided`.  They are still used if no other member
    passes its checks, because the scheduler itself may be cut off.  Stalled members are the last
    resort, so that clients can still use a slow cluster.

    The scheduler drains the members in `draining`.  They are expected to stall, so that closes none
    of their connections.

    A heavy client on the `leader` delays the renewal of everyone's leases.  So the leader is
    drained as soon as it is late, and is spared the clients of a late follower.
    """
    passing = [endpoint for endpoint, health in checks.items() if health.passing]
    stalled = [endpoint for endpoint, health in checks.items() if health.stalled]
    # A draining member is no better place, so its checks do not count against the others.
    staying = {
        endpoint: checks[endpoint] for endpoint in passing if endpoint.member_id not in draining
    }
    prompt = [endpoint for endpoint in staying if checks[endpoint].condition is not Condition.BUSY]
    preferred = [endpoint for endpoint in prompt if endpoint.member_id not in avoided]
    late = {
        endpoint.member_id
        for endpoint, health in checks.items()
        if health.stalled or health.condition is Condition.BUSY
    }
    if late - draining:
        preferred = [each for each in preferred if each.member_id != leader] or preferred
    drained = draining | (late & {leader})
    closing = {
        endpoint: health.first_at + LONG_TOLERANCE_SECONDS
        for endpoint, health in checks.items()
        if should_disconnect(health, staying)
        and not (health.stalled and endpoint.member_id in draining)
    }
    return Routes(
        accept=tuple(sorted(preferred or prompt or staying or passing or stalled)),
        keep=frozenset(checks.keys() - closing.keys()),
        closing=closing,
        drain=frozenset(
            endpoint
            for endpoint, health in checks.items()
            if prompt and (endpoint.member_id in drained or health.drained_at > health.first_at)
        ),
    )
