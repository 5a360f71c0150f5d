"""The proxy's settings, model, commands and events, and the command lines of its fronts.

The front is the server that clients connect to.
"""

import enum

from attrs import field, frozen

from etcdmesos.etcd.errors import is_access_denied
from etcdmesos.locator.announcement import Advice
from etcdmesos.locator.choice import Cluster
from etcdmesos.proxy.leader_changes import Term
from etcdmesos.proxy.routing import Checks, Condition, Endpoint, Routes
from etcdmesos.statemachine.context import Stateful, StepContext
from etcdmesos.statemachine.step import Command, Event


class FrontKind(enum.Enum):
    """The kinds of server that can accept the clients' connections."""

    TCP = "tcp"
    """The proxy itself, which passes bytes through.  All other fronts are etcd processes."""
    GRPC_PROXY = "grpc-proxy"
    """`etcd grpc-proxy` sends each request to a responsive voter, and resumes watches on another
    voter.  It merges the watches of one key, using the token of the first watcher.  With
    authentication, they all stop receiving events when etcd forgets that token."""
    GATEWAY = "gateway"
    """`etcd gateway` forwards TCP connections, and so also HTTP and TLS.  A connection closes when
    its member stops."""
    V2_PROXY = "v2-proxy"
    """`etcd --proxy=on` forwards the HTTP requests of old clients.  etcd 3.6 has removed it."""


@frozen(kw_only=True)
class Front:
    """The configuration of the front: its kind, its address and its options."""

    kind: FrontKind
    syncs_members: bool
    """Whether the front keeps reading etcd's member list, and needs no restart when members
    move."""
    listen: str
    """The host:port on which the front listens."""
    advertise: str
    """The host:port at which clients reach the front."""
    options: tuple[str, ...] = ()
    """Extra options for grpc-proxy, which enable TLS and the detection of vanished members."""

    def kind_for(self, cluster: Cluster) -> FrontKind:
        """Return the kind of server to run for `cluster`.  It may not be the configured kind."""
        uses_advertised_addresses = cluster.as_listed
        if self.kind is FrontKind.V2_PROXY and not uses_advertised_addresses:
            # The v2 proxy always uses the addresses that the members advertise.  A loopback address
            # would make it connect to this machine, or even to itself.
            return FrontKind.GATEWAY
        return self.kind

    def arguments(self, cluster: Cluster, *, by_scheme: bool = False) -> tuple[str, ...]:
        """Return the arguments that start etcd as a proxy or gateway for `cluster`.

        A grpc-proxy that has a certificate uses TLS to all members.  With `by_scheme`, it uses TLS
        only if the members' URLs begin with https://.
        """
        endpoints = f"--endpoints={','.join(cluster.endpoints)}"
        match self.kind_for(cluster):
            case FrontKind.GRPC_PROXY:
                if by_scheme:
                    endpoints = f"--endpoints={','.join(cluster.client_urls)}"
                arguments = (
                    *("grpc-proxy", "start", endpoints, f"--listen-addr={self.listen}"),
                    # This keeps clients on the proxy when they ask for the members' addresses.
                    f"--advertise-client-url={self.advertise}",
                    f"--data-dir={DATA_FOLDER}",
                    # Leave it to the members to limit the size of a request.
                    f"--max-send-bytes={GRPC_MAX_MESSAGE_BYTES}",
                    *self.options,
                )
                # Syncing replaces the endpoints with the addresses in etcd's member list, so it is
                # used only if those addresses are usable unchanged (`as_listed`).
                may_sync = self.syncs_members and cluster.as_listed
                return (*arguments, f"{AUTO_SYNC}=1s") if may_sync else arguments
            case FrontKind.GATEWAY:
                listen = f"--listen-addr={self.listen}"
                # By default, a member that has recovered gets no connection for a minute.
                return ("gateway", "start", endpoints, listen, "--retry-delay=1s")
            case FrontKind.V2_PROXY:
                return (
                    *("--proxy=on", f"--listen-client-urls=http://{self.listen}"),
                    f"--data-dir={DATA_FOLDER}",
                    f"--initial-cluster={_initial_cluster(cluster)}",
                    "--proxy-refresh-interval=1000",
                    "--proxy-failure-wait=1000",
                )
            case FrontKind.TCP:
                raise ValueError("the tcp front is not an etcd process")


DATA_FOLDER = "front"
"""The front's data directory, relative to its working directory.  It must be empty at the start,
because the v2 proxy prefers the members that it finds there to those on its command line."""

GRPC_MAX_MESSAGE_BYTES = 2**31 - 1
"""The size of the largest message that gRPC supports."""

KEEPALIVE = ("--dial-keepalive-time=10s", "--dial-keepalive-timeout=3s")
"""Pings detect a member whose machine has vanished without closing its connections.  etcd allows
one ping every 5 s."""

AUTO_SYNC = "--endpoints-auto-sync-interval"
"""If `etcd grpc-proxy start` has this option, it can follow changes of the member list."""


def front_is_healthy(status: int, body: bytes, *, has_users: bool) -> bool:
    """Return whether this response to a check shows that the front (proxy or gateway) works.

    grpc-proxy checks etcd without logging in, which etcd denies if authentication is enabled.  It
    gives that reason from etcd 3.5 on, and no reason before that.
    """
    has_reason = b'"reason"' in body
    access_denied = is_access_denied(body.decode(errors="replace"))
    explained_by_auth = has_users and (access_denied or not has_reason)
    return status == 200 or explained_by_auth


def _initial_cluster(cluster: Cluster) -> str:
    """Return the value of etcd's --initial-cluster option for the cluster's voters."""
    return ",".join(f"{voter.name}={url}" for voter in cluster.voters for url in voter.peer_urls)


@frozen(kw_only=True)
class Settings:
    """The proxy's settings.  Times are in seconds."""

    front: Front
    fast_failover: bool = True
    """Whether the tcp front holds requests when the leader changes."""
    jitter: float = 0.5
    """A random number between 0 and 1, which keeps this proxy out of step with the others."""
    lookup_interval: float = 2.0
    """The interval between cluster lookups.  Each costs the scheduler a request."""
    lookup_retry_interval: float = 0.5
    """The first interval after a failed lookup.  It is short, as a new cluster may appear soon."""
    front_check_interval: float = 2.0
    """The interval between health checks through the front."""
    idle_interval: float = 10.0
    """The delay between two checks of a member that has no clients."""
    used_check_interval: float = 2.0
    """The delay if it has clients, but no request waits."""
    member_check_interval: float = 1.0
    """The delay while a request waits, or clients may need another member."""
    member_recheck_interval: float = 0.2
    """The delay while a request waits, and any member is in doubt."""
    hold_check_interval: float = 0.05
    """The delay while requests are held until a check shows the new leader."""
    max_failed_checks: int = 3
    """The front is restarted after failing this many checks in a row while the cluster responds."""
    grace: float = 3.0
    """A front that has not exited this long after a signal is killed."""
    first_restart_delay: float = 0.5
    """The initial delay before a front that exited unexpectedly is restarted."""
    max_restart_delay: float = 15.0
    """The restart delay doubles up to this limit."""
    stable_after: float = 60.0
    """A front that has run this long counts as stable, which resets the restart delay."""


@frozen(kw_only=True)
class RunningFront:
    """The etcd front that is running or starting."""

    run: int
    """The sequence number of this start, which identifies the process in commands and events."""
    cluster: Cluster
    """The cluster as the front knows it, from its command line or from etcd's member list."""
    since: float
    checked_at: float
    """The time at which the last health check finished, or else the start time."""
    kind: FrontKind = FrontKind.GRPC_PROXY
    by_scheme: bool = False
    """Whether the members' URLs decide if it uses TLS.  See `Front.arguments`."""
    failed_checks: int = 0
    """The number of health checks in a row that it failed while the cluster responded."""
    omitted_member_ids: frozenset[str] = frozenset()
    """The IDs of the members that it does not use."""


@frozen(kw_only=True)
class Demand:
    """What the clients of the tcp front need."""

    used: frozenset[Endpoint] = frozenset()
    """These members have clients."""
    waiting: frozenset[Endpoint] = frozenset()
    """A request to these members is held, or may be late."""
    needs_member: bool = False
    """Whether a client waits for any member that serves."""


@frozen(kw_only=True, slots=False)
class Model(Stateful):
    """The proxy's state at one moment."""

    phase: str = "waiting"
    settings: Settings
    cluster: Cluster | None = None
    """The last cluster that was found, or None if there is none that may be used."""
    found_at: float = float("-inf")
    lookup_failure: str = "looking for the cluster"
    """One sentence on why the cluster is not found, or "" if the last lookup succeeded."""
    failed_lookups: int = 0
    """The number of lookups that have failed since the cluster was last found."""
    earlier_lookup_failures: frozenset[str] = frozenset()
    """The other failures since the cluster was last found, so that each is logged only once."""
    advice: Advice = field(factory=Advice)
    scheduler_failure: str | None = None
    """Why the lookup did not reach the active scheduler: "" if it did, None before any result."""
    checks: Checks = field(factory=dict)
    """The results of the member checks, for the current endpoints."""
    disconnected: frozenset[Endpoint] = frozenset()
    """These members have closed the checks' connection since their last check."""
    demand: Demand | None = None
    """This is None for an etcd front, whose clients the proxy cannot see."""
    term: Term = field(factory=Term)
    transfer_at: float = float("-inf")
    """When the last leader transfer that the scheduler has announced is due."""
    routes: Routes = field(factory=Routes)
    """The routes that the tcp front has applied."""
    running: RunningFront | None = None
    runs: int = 0
    """How many fronts were started."""
    failures: int = 0
    """The number of fronts in a row that failed before they had run for `Settings.stable_after`."""
    start_at: float = 0.0
    """The earliest time at which the next front may start."""
    by_scheme: bool = False
    """The value of `by_scheme` for the next front (see `Front.arguments`).  It is found by trial,
    because members with http:// URLs also accept TLS while TLS is being turned on or off."""
    kill_at: float = 0.0
    """The time at which a front that was signalled to stop is killed."""
    exit_signal: int = 0
    """The signal that asked the proxy to exit, or 0."""
    log_message: str = ""
    """The log message about the last step, or "" if there is nothing to log."""


Context = StepContext[Model]


# Commands


@frozen(kw_only=True)
class FindCluster(Command):
    """Look up the cluster.  Ends in ClusterFound or ClusterNotFound."""

    members_serve: bool | None = field(default=None, eq=False)
    """What the proxy's checks show, or None if the lookup must ask the members in any case."""


@frozen(kw_only=True)
class StartFront(Command):
    """Start etcd with these arguments.  Ends in FrontStarted and later FrontExited, or fails."""

    run: int
    arguments: tuple[str, ...]


@frozen(kw_only=True)
class SignalFront(Command):
    """Send a signal to the front's process with the sequence number `run`."""

    run: int
    signal: int


@frozen(kw_only=True)
class CheckFront(Command):
    """Send a request through the front, as a client would.  Ends in FrontChecked."""

    run: int
    kind: FrontKind = FrontKind.GRPC_PROXY
    has_users: bool = False
    """Whether etcd's authentication is enabled."""


@frozen(kw_only=True)
class CheckMember(Command):
    """Check whether a member can serve clients.  Ends in MemberChecked."""

    endpoint: Endpoint


@frozen(kw_only=True)
class SetRoutes(Command):
    """Replace the routes of the tcp front.  Ends in RoutesSet."""

    routes: Routes


# Events


@frozen(kw_only=True)
class ClusterFound(Event):
    """The lookup has found the current cluster."""

    ends = FindCluster
    cluster: Cluster
    advice: Advice = field(factory=Advice)
    scheduler_failure: str = ""
    """Why the lookup did not reach the active scheduler, or "" if it did."""


@frozen(kw_only=True)
class ClusterNotFound(Event):
    """The lookup could not locate the cluster."""

    ends = FindCluster
    why: str
    outdated: bool
    """Whether the last cluster that was found must not be used, at least for now."""
    connection_errors: str = ""
    """The errors of the members or schedulers that caused this, but never the master's."""
    advice: Advice = field(factory=Advice)
    scheduler_failure: str = ""
    """Why the lookup did not reach the active scheduler, or "" if it did."""


@frozen(kw_only=True)
class FrontStarted(Event):
    """The front's process has started."""

    ends = StartFront
    run: int
    pid: int


@frozen(kw_only=True)
class FrontExited(Event):
    """The front's process has exited and was reaped."""

    run: int
    wait_status: int
    """The exit status, or minus the number of a signal."""
    said: str
    """The last line of its log."""


@frozen(kw_only=True)
class FrontChecked(Event):
    """The result of a health check through the front.  `well` is True if it passed."""

    ends = CheckFront
    run: int
    well: bool


@frozen(kw_only=True)
class MemberChecked(Event):
    """The result of a member's check."""

    ends = CheckMember
    endpoint: Endpoint
    condition: Condition
    reason: str = ""
    """Why the check failed, for the log."""
    term: int = 0
    """The raft term in which the member has completed a linearizable read, or 0."""
    is_leader: bool = False


@frozen(kw_only=True)
class MemberDisconnected(Event):
    """A member has closed the idle connection of its checks."""

    endpoint: Endpoint


@frozen(kw_only=True)
class DemandChanged(Event):
    """The clients of the tcp front have come, gone, or begun or ceased to wait."""

    demand: Demand


@frozen(kw_only=True)
class RoutesSet(Event):
    """The tcp front has applied these routes."""

    ends = SetRoutes
    routes: Routes


@frozen(kw_only=True)
class StopAsked(Event):
    """The proxy was asked to exit.  It forwards the same signal to the front."""

    signal: int
