"""Everything the proxy's core knows, hears and asks for."""

from __future__ import annotations

import enum

from attrs import field, frozen

from etcdmesos.etcd.errors import lacks_access
from etcdmesos.locator.choice import Advice, Cluster
from etcdmesos.proxy.routing import Checks, Condition, Endpoint, Routes
from etcdmesos.statemachine.context import Stateful, StepContext
from etcdmesos.statemachine.step import Command, Event


class FrontKind(enum.Enum):
    """What takes clients' connections."""

    TCP = "tcp"
    """The proxy itself, which passes bytes through.  All other fronts are etcd processes."""
    GRPC_PROXY = "grpc-proxy"
    """Takes requests and sends each to a voter that answers; watches are begun again elsewhere.
    Watches of one key it merges, by the token of who began the first: where etcd has users, they
    fall silent once that is forgotten."""
    GATEWAY = "gateway"
    """Hands TCP connections on, so HTTP and TLS too; a connection ends with its member."""
    V2_PROXY = "v2-proxy"
    """`etcd --proxy=on`, gone since etcd 3.6: HTTP requests of old clients."""


@frozen(kw_only=True)
class Front:
    """Which front, and where it listens."""

    kind: FrontKind
    follows: bool
    """Asks the members themselves who they are, again and again: it needs no new start when they
    move."""
    listen: str
    """host:port"""
    advertise: str
    """host:port by which clients reach it."""
    options: tuple[str, ...] = ()
    """What else is for this etcd's grpc-proxy: to speak TLS, and to notice who has vanished."""
    with_users: FrontKind | None = None
    """What stands before an etcd with users instead."""

    def kind_before(self, cluster: Cluster) -> FrontKind:
        """Which of them `cluster` wants."""
        if self.kind is FrontKind.V2_PROXY and not cluster.as_listed:
            # It always goes by what members tell it, and would turn to this machine, or to itself.
            return FrontKind.GATEWAY
        return self.with_users or self.kind if cluster.has_users else self.kind

    def arguments(self, cluster: Cluster, *, by_scheme: bool = False) -> tuple[str, ...]:
        """The arguments that start etcd as a front for `cluster`.

        A grpc-proxy that has a certificate speaks TLS; or, `by_scheme`, only where members' URLs
        have https://.
        """
        endpoints = f"--endpoints={','.join(cluster.endpoints)}"
        match self.kind_before(cluster):
            case FrontKind.GRPC_PROXY:
                if by_scheme:
                    endpoints = f"--endpoints={','.join(cluster.client_urls)}"
                arguments = (
                    *("grpc-proxy", "start", endpoints, f"--listen-addr={self.listen}"),
                    # So that clients that ask for the members' addresses stay here.
                    f"--advertise-client-url={self.advertise}",
                    f"--data-dir={DATA_FOLDER}",
                    # How long a request may be is for the members to say.
                    f"--max-send-bytes={MOST_BYTES}",
                    *self.options,
                )
                follows = self.follows and cluster.as_listed
                return (*arguments, f"{AUTO_SYNC}=1s") if follows else arguments
            case FrontKind.GATEWAY:
                listen = f"--listen-addr={self.listen}"
                # The default is a minute, in which a member that is back gets no connection.
                return ("gateway", "start", endpoints, listen, "--retry-delay=1s")
            case FrontKind.V2_PROXY:
                return (
                    *("--proxy=on", f"--listen-client-urls=http://{self.listen}"),
                    f"--data-dir={DATA_FOLDER}",
                    f"--initial-cluster={_initial(cluster)}",
                    "--proxy-refresh-interval=1000",
                    "--proxy-failure-wait=1000",
                )
            case FrontKind.TCP:
                raise ValueError("the tcp front is not an etcd process")


DATA_FOLDER = "front"
"""In the folder it runs in; to be empty when it starts, because the old proxy trusts what it finds
there more than what it is told."""

MOST_BYTES = 2**31 - 1
"""gRPC's own largest message."""

KEEPALIVE = ("--dial-keepalive-time=10s", "--dial-keepalive-timeout=3s")
"""A member whose machine has vanished closes no connection; etcd takes a ping every 5 s."""

AUTO_SYNC = "--endpoints-auto-sync-interval"
"""Where `etcd grpc-proxy start` knows this option, it follows."""


def proves_well(kind: FrontKind, status: int, body: bytes, *, has_users: bool) -> bool:
    """Whether that answer to GET /health shows that the front does its work.

    A front asks etcd as nobody, and etcd refuses that where it has users; a grpc-proxy says so from
    3.5 on.  All others hand on what a member says, who calls itself unhealthy under an alarm: just
    when clients have to delete keys.
    """
    handed_on = kind is not FrontKind.GRPC_PROXY and b'"health"' in body
    says_why, refused = b'"reason"' in body, lacks_access(body.decode(errors="replace"))
    return status == 200 or handed_on or (has_users and (refused or not says_why))


def _initial(cluster: Cluster) -> str:
    return ",".join(f"{voter.name}={url}" for voter in cluster.voters for url in voter.peer_urls)


@frozen(kw_only=True)
class Settings:
    """How the proxy works.  Times are in seconds."""

    front: Front
    look_every: float = 2.0
    """Between two looking for the cluster; a look costs the scheduler and one member a request."""
    look_again: float = 0.5
    """The same after it was not found: soon it may be another one."""
    check_every: float = 2.0
    """Between two requests through the front."""
    member_check_every: float = 1.0
    member_check_again: float = 0.2
    """The delay between two checks of a member, and the delay while any member is in doubt."""
    unwell_most: int = 3
    """A front that answered nothing so many times, while the cluster did, is started again."""
    grace: float = 3.0
    """A front that has not ended so long after a signal is killed."""
    restart_first: float = 0.5
    restart_most: float = 15.0
    """The wait after a front that ended by itself, and what it doubles up to."""
    settled: float = 60.0
    """A front that ran so long had started well."""


@frozen(kw_only=True)
class Running:
    """The front that runs, or is on its way."""

    run: int
    cluster: Cluster
    """The one it stands before, as far as it knows by itself or was told."""
    since: float
    checked_at: float
    """When the last check came to its end, or it was started."""
    kind: FrontKind = FrontKind.GRPC_PROXY
    by_scheme: bool = False
    """How it speaks to members, see `Front.arguments`."""
    unwell: int = 0
    """Checks in a row that it failed while the cluster answered."""
    omitted: frozenset[str] = frozenset()
    """The IDs of the members that it does not use."""


@frozen(kw_only=True, slots=False)
class Model(Stateful):
    """The proxy, as of one moment."""

    phase: str = "waiting"
    settings: Settings
    cluster: Cluster | None = None
    """As it was found last; None while there is none that counts."""
    found_at: float = float("-inf")
    why: str = "looking for the cluster"
    """What is being waited for, in one sentence; "" for nothing."""
    before: frozenset[str] = frozenset()
    """The same, earlier on, since the cluster was found last."""
    advice: Advice = field(factory=Advice)
    checks: Checks = field(factory=dict)
    """The results for the current endpoints."""
    routes: Routes = field(factory=Routes)
    """The routes that the tcp front has applied."""
    running: Running | None = None
    runs: int = 0
    """How many fronts were started."""
    failures: int = 0
    """Fronts in a row that ended by themselves before they had settled."""
    start_at: float = 0.0
    """When the next one may start."""
    by_scheme: bool = False
    """How the next front speaks to members.  URLs with http:// don't tell whether those take TLS:
    on the way there and back they do."""
    kill_at: float = 0.0
    """When the one that was told to end is killed."""
    ending: int = 0
    """The signal that asked us to end; 0 for none."""
    remark: str = ""
    """What the last event came to, for the log; "" for nothing of interest."""


Context = StepContext[Model]


# Commands


@frozen(kw_only=True)
class FindCluster(Command):
    """Look where the cluster is.  Ends in ClusterFound or ClusterNotFound."""


@frozen(kw_only=True)
class StartFront(Command):
    """Start etcd with these arguments.  Ends in FrontStarted and later FrontExited, or fails."""

    run: int
    arguments: tuple[str, ...]


@frozen(kw_only=True)
class SignalFront(Command):
    """Send a signal to that run of the front."""

    run: int
    signal: int


@frozen(kw_only=True)
class CheckFront(Command):
    """Ask the front, as a client would, for /health.  Ends in FrontChecked."""

    run: int
    kind: FrontKind = FrontKind.GRPC_PROXY
    has_users: bool = False
    """Whether etcd has users."""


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
    """The cluster as it is now."""

    ends = FindCluster
    cluster: Cluster
    advice: Advice = field(factory=Advice)


@frozen(kw_only=True)
class ClusterNotFound(Event):
    """It could not be told where the cluster is."""

    ends = FindCluster
    why: str
    outdated: bool
    """The one found last counts no more, or not now."""


@frozen(kw_only=True)
class FrontStarted(Event):
    """That run has a process."""

    ends = StartFront
    run: int
    pid: int


@frozen(kw_only=True)
class FrontExited(Event):
    """That run has ended and was reaped."""

    run: int
    wait_status: int
    """The exit status, or minus the number of a signal."""
    said: str
    """The last line of its log."""


@frozen(kw_only=True)
class FrontChecked(Event):
    """Whether that run of the front had a request answered."""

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


@frozen(kw_only=True)
class RoutesSet(Event):
    """The tcp front has applied these routes."""

    ends = SetRoutes
    routes: Routes


@frozen(kw_only=True)
class StopAsked(Event):
    """We are to end; the front gets the same signal."""

    signal: int
