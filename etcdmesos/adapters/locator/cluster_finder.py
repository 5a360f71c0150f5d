"""Sends the requests of `locator.finder` to the schedulers, the Mesos master and the members."""

import json
import math
import random
import time
from collections.abc import Callable, Mapping
from functools import partial
from http import HTTPStatus
from typing import Any
from urllib.parse import urlsplit

from attrs import define, evolve, field

from etcdmesos.adapters.certificates.identity import IdentityProvider
from etcdmesos.adapters.etcd.gateway import CommonNameRejected, Gateway, GatewayError
from etcdmesos.adapters.etcd.http import send_request
from etcdmesos.adapters.http.client import Limits, Silent, request
from etcdmesos.adapters.http.pool import Pool
from etcdmesos.adapters.locator.background_read import BackgroundRead
from etcdmesos.adapters.locator.memory_file import MemoryFile
from etcdmesos.adapters.mesos.http import (
    AnswerLost,
    Credentials,
    MasterAddress,
    NotSent,
    translate_request_errors,
)
from etcdmesos.adapters.mesos.master_detection import MasterDetector, ZooKeeperMaster
from etcdmesos.adapters.mesos.master_reading import (
    MAX_TASKS,
    STATE_PATHS,
    SUMMARY_PATHS,
    MasterReader,
    NotThere,
    Unreadable,
    master_paths,
)
from etcdmesos.certificates.contents import members_name
from etcdmesos.errors import BadUsage, Unavailable
from etcdmesos.etcd.members import MemberList, bracket_ipv6
from etcdmesos.locator.choice import Cluster
from etcdmesos.locator.finder import Finder, LookupTarget
from etcdmesos.locator.lookup_sources import Frameworks, SchedulerBusy, SchedulerSilent
from etcdmesos.locator.master_schedule import Random
from etcdmesos.mesos.master_state import FrameworksParser, StateParser, TasksParser
from etcdmesos.protocol.proxy_report import TLS_PROTOCOL
from etcdmesos.proxy.lookup import look_up
from etcdmesos.proxy.model import FindCluster
from etcdmesos.statemachine.ports import Post
from etcdmesos.statemachine.step import Command, Event
from etcdmesos.statemachine.threads import OrderedWorker, Port

NO_CERTIFICATE = "uses TLS: provide the CA certificate, a client certificate and its key"
DEFAULT_ADMIN_PORT = 23400
MEMBER_TIMEOUT_SECONDS = 1.0
_GRPC_TIMEOUT_SECONDS = 4 * MEMBER_TIMEOUT_SECONDS
"""A member list over gRPC takes four connections.  The member has just answered on one in time."""
ZOOKEEPER_SECONDS = 3.0
"""How long after its start a finder waits for ZooKeeper to name the leading master."""

_STATS_LIMITS = Limits(total=2.0)
_MAX_STATS_BYTES = 4 * 1024 * 1024

ListForUser = Callable[[str, float, IdentityProvider], MemberList]


class ClusterFinder(Finder):
    """A finder that uses the network.

    A lookup waits up to 2 s for each scheduler, 1 s for each member, and 40 s for the master.
    """

    def __init__(
        self,
        wanted: LookupTarget,
        detector: MasterDetector,
        *,
        credentials: Credentials | None = None,
        tls_identity: IdentityProvider | None = None,
        mesos_tls_identity: IdentityProvider | None = None,
        list_for_user: ListForUser | None = None,
        clock: Callable[[], float] = time.monotonic,
        random: Random = random.random,
        tls_passthrough: bool = False,
        report_headers: Callable[[], Mapping[str, str]] = dict,
    ) -> None:
        """`wanted` identifies the cluster.  `detector` and `credentials` give access to the master.

        `tls_identity` is for members and schedulers, and `mesos_tls_identity` for masters.
        `list_for_user` lists the members over gRPC, which is needed if `tls_identity` names an etcd
        user; the proxy has no gRPC.  `report_headers` are sent to the schedulers.
        """
        self._reader = MasterReader(
            detector, credentials=credentials, tls_identity=mesos_tls_identity
        )
        self._network = _NetworkSources(
            detector, self._reader, tls_identity, list_for_user, report_headers
        )
        super().__init__(
            wanted,
            self._network,
            clock=clock,
            random=random,
            server_name=members_name(wanted.framework_name) if tls_identity else "",
            tls_passthrough=tls_passthrough,
        )

    def close(self) -> None:
        """Cancel any request to the master, and close the connections.  Any thread may call it."""
        self._reader.close()
        self._network.scheduler_pool.shut_down()
        self._network.member_pool.shut_down()


class ProxyFinder(ClusterFinder):
    """A finder for a proxy, which waits for a slow master only if it starts without a memory."""

    def __init__(
        self, wanted: LookupTarget, detector: MasterDetector, file: MemoryFile, **options: Any
    ) -> None:
        """`options` go to `ClusterFinder`.  Only a `FinderPort` reads and writes `file`."""
        super().__init__(wanted, detector, **options)
        self.file = file
        self._read = BackgroundRead()

    def find(self) -> Cluster:
        """Return the current cluster.  Raises NotFound."""
        if self.members_serve:
            self._network.member_pool.close()  # the members are now rarely listed
        with self._read.lookup():
            return super().find()

    def _poll_master(self, read: Callable[[], Frameworks]) -> Frameworks:
        return self._read.poll(read)


@define
class _NetworkSources:
    """Implements `Sources`.  It keeps its connections open between lookups."""

    detector: MasterDetector
    reader: MasterReader
    tls_identity: IdentityProvider | None
    list_for_user: ListForUser | None
    report_headers: Callable[[], Mapping[str, str]]
    started_at: float = field(factory=time.monotonic)
    scheduler_pool: Pool = field(factory=lambda: Pool(lifetime_seconds=math.inf))
    member_pool: Pool = field(factory=lambda: Pool(lifetime_seconds=math.inf))
    _agent_count: int = 0

    def scheduler_stats(self, url: str) -> Any:
        """Return the JSON of GET /stats from the scheduler at `url`.  Raises Unavailable."""
        scheme = "https" if url.startswith("https:") else "http"
        try:
            address = admin_address(url)
            with (
                translate_request_errors(address),
                request(
                    "GET",
                    f"{scheme}://{address}/stats",
                    limits=_STATS_LIMITS,
                    headers=self.report_headers(),
                    tls_identity=self._admin_tls_identity() if scheme == "https" else None,
                    pool=self.scheduler_pool,
                ) as response,
            ):
                if response.status != HTTPStatus.OK:
                    is_busy = response.status == HTTPStatus.SERVICE_UNAVAILABLE
                    error_class = SchedulerBusy if is_busy else Unavailable
                    raise error_class(f"{address} answered {response.summary()}")
                return json.loads(response.body(_MAX_STATS_BYTES))
        except (BadUsage, NotSent, AnswerLost) as error:
            is_silent = isinstance(error.__cause__, Silent)
            raise (SchedulerSilent if is_silent else Unavailable)(str(error)) from error
        except (ValueError, RecursionError) as error:
            raise Unavailable(f"the server at {url!r:.200} is not a scheduler") from error

    def _admin_tls_identity(self) -> IdentityProvider | None:
        """Return the TLS identity for calling schedulers.

        It verifies the host in the URL, instead of the server name that all members share.
        """
        tls_identity = self.tls_identity
        if tls_identity is None:
            return None
        return lambda: evolve(tls_identity(), server_name="", protocols=("http/1.1", TLS_PROTOCOL))

    def member_list(self, url: str) -> MemberList:
        try:
            return self._list_members(url)
        except (GatewayError, BadUsage) as error:
            lacks_certificate = self.tls_identity is None and url.startswith("https://")
            raise Unavailable(NO_CERTIFICATE if lacks_certificate else str(error)) from error

    def _list_members(self, url: str) -> MemberList:
        """List the members through etcd's JSON gateway, or gRPC if it rejects the certificate."""
        try:
            send = partial(send_request, pool=self.member_pool)
            gateway = Gateway(
                url, MEMBER_TIMEOUT_SECONDS, tls_identity=self.tls_identity, send=send
            )
            return gateway.list_members(allow_partial=True)
        except CommonNameRejected:
            if self.list_for_user is None or self.tls_identity is None:
                raise
            return self.list_for_user(url, _GRPC_TIMEOUT_SECONDS, self.tls_identity)

    def master_address(self) -> str:
        return str(self.detector.leader_address())

    def agent_count(self) -> int:
        return self._agent_count

    def _wait_for_detector(self) -> None:
        if isinstance(self.detector, ZooKeeperMaster):
            self.detector.wait(self.started_at + ZOOKEEPER_SECONDS - time.monotonic())

    def frameworks_with_id(self, name: str, framework_id: str) -> Frameworks:
        """Return this framework with its tasks, if it is listed.  Raises Unavailable."""
        self._wait_for_detector()
        paths = master_paths("/frameworks", framework_id=framework_id)
        try:
            return self.reader.read(paths, FrameworksParser(name)).frameworks
        except NotThere:
            return ()  # a search by name follows
        except Unreadable as error:
            raise Unavailable(str(error)) from error

    def frameworks(self, name: str) -> Frameworks:
        """Return the frameworks called `name` with their tasks.  Raises Unavailable."""
        self._wait_for_detector()
        try:
            try:
                return self._frameworks_from_summary(name)
            except NotThere:
                # The master is too old for the cheaper requests, so read its whole state.
                return self.reader.read(STATE_PATHS, StateParser(name)).frameworks
        except Unreadable as error:
            raise Unavailable(str(error)) from error

    def _frameworks_from_summary(self, name: str) -> Frameworks:
        """Read the frameworks called `name` from the master's /state-summary and /tasks.

        That is far less data than /state.  Raises NotThere if the master is too old for it.
        """
        summary = self.reader.read(SUMMARY_PATHS, StateParser(name))
        self._agent_count = len(summary.registered_agents)
        frameworks = []
        for framework in summary.frameworks:
            paths = master_paths("/tasks", framework_id=framework.id, limit=MAX_TASKS)
            tasks_by_framework = self.reader.read(paths, TasksParser())
            # Tasks of other frameworks show that the master has ignored the filter.
            if tasks_by_framework.keys() - {framework.id}:
                raise NotThere("the master cannot list the tasks of one framework")
            frameworks.append(framework.with_tasks(tasks_by_framework.get(framework.id, ())))
        return frameworks


def admin_address(url: str) -> MasterAddress:
    """Parse `[http://]host[:port]`, whose port defaults to 23400.  Raises BadUsage."""
    try:
        parts = urlsplit(url if "://" in url else f"http://{url}")
        port = parts.port or DEFAULT_ADMIN_PORT
    except ValueError as error:
        raise BadUsage(f"not an admin URL: {url!r:.200} ({error})") from error
    if parts.scheme not in ("http", "https") or not parts.hostname or parts.path not in ("", "/"):
        raise BadUsage(f"not an admin URL (http://host:port): {url!r:.200}")
    return MasterAddress.parse(f"{bracket_ipv6(parts.hostname)}:{port}")


class FinderPort(Port):
    """A CommandPort for FindCluster, which keeps the finder's memory across restarts."""

    carries_out = (FindCluster,)
    harmless = carries_out
    process = "proxy"
    close_seconds = 2.5

    def __init__(self, post: Post[Event], finder: ProxyFinder) -> None:
        """Take ownership of `finder`, which is closed with this port."""
        super().__init__(post, OrderedWorker("finder"))
        self._finder = finder
        finder.start_from(finder.file.load())

    def _interrupt_commands(self) -> None:
        self._finder.close()

    def _carry_out(self, command: Command) -> Event:
        """Look up the cluster's current members, and return the result as an event."""
        assert isinstance(command, FindCluster)
        result = look_up(self._finder, command.members_serve)
        # A failed lookup may have learned of a successor, too.
        self._finder.file.save(self._finder.memory)
        return result
