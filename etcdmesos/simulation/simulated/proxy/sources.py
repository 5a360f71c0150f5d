"""Answers the proxy's requests to the schedulers, the Mesos master and the members.

The locator's calls block, and virtual time cannot pass inside a call.  So each answer comes from
the present state of the world, and the time that it would take is added up for the caller.
"""

from collections.abc import Sequence
from typing import Any, NoReturn

from etcdmesos.cluster.state.contender import Contender
from etcdmesos.cluster.status import report
from etcdmesos.errors import Unavailable
from etcdmesos.etcd.members import MemberList
from etcdmesos.locator.lookup_sources import SchedulerSilent
from etcdmesos.mesos.master_state import ListedFramework
from etcdmesos.proxy.routing import Condition, Endpoint
from etcdmesos.simulation.engine.network import CallFailure, address_of
from etcdmesos.simulation.simulated.etcd import EtcdProcess
from etcdmesos.simulation.simulated.etcd.members import hex_id
from etcdmesos.simulation.simulated.etcd.world import listed_member
from etcdmesos.simulation.simulated.mesos.master import MASTER
lazy from etcdmesos.simulation.simulated.proxy.host import ProxyHost
lazy from etcdmesos.simulation.world import World

SCHEDULER_TIMEOUT = 2.0
MASTER_TIMEOUT = 40.0
MEMBER_TIMEOUT = 1.0
"""The real adapters have these timeouts, in seconds."""


class SimulatedSources:
    """The locator's `Sources`, and the checks of the members."""

    def __init__(self, world: World, proxy: ProxyHost) -> None:
        self.elapsed = 0.0
        """The seconds that the requests have taken.  The caller resets it."""
        self._world = world
        self._proxy = proxy

    def scheduler_stats(self, url: str) -> Any:
        """Return the body of /stats from the scheduler at `url`.  Raises Unavailable."""
        try:
            if self._proxy.firewalls:
                self._time_out(SCHEDULER_TIMEOUT)
            self._round_trip(address_of(url)[0], SCHEDULER_TIMEOUT)
        except Unavailable as error:
            raise SchedulerSilent(str(error)) from error
        # `staging` is an unrelated framework whose cluster has the same name as ours.
        if url in self._proxy.staging.admin_urls:
            return self._proxy.staging.stats()
        for scheduler in self._world.schedulers:
            if scheduler.admin_url == url and scheduler.model is not None:
                if scheduler.paused:
                    self._time_out(SCHEDULER_TIMEOUT)
                stats = report.stats(scheduler.model, scheduler.now)
                return {**stats, "holder": self._with_admin_address(stats["holder"])}
        raise Unavailable(CallFailure.REFUSED.value)

    def _with_admin_address(self, holder: str) -> str:
        """Convert the leading scheduler's simulated name, `holder`, to the real format.

        That format includes the admin address.  An unknown name is returned unchanged.
        """
        for scheduler in self._world.schedulers:
            host = scheduler.host.name
            if holder.startswith(host):
                admin = f"{host}:{scheduler.admin_port}"
                return str(Contender(host=host, pid=scheduler.process, admin=admin))
        return holder

    def frameworks(self, name: str) -> Sequence[ListedFramework]:
        """Return the master's frameworks of this name.  Raises Unavailable."""
        master = self._world.mesos.master
        self._round_trip(MASTER[0], MASTER_TIMEOUT)
        if not master.running:
            raise Unavailable(CallFailure.REFUSED.value)
        if master.paused:
            self._time_out(MASTER_TIMEOUT)
        return master.state(name).frameworks

    def frameworks_with_id(self, name: str, framework_id: str) -> Sequence[ListedFramework]:
        """Return the master's framework with this name and ID, if any.  Raises Unavailable."""
        return [framework for framework in self.frameworks(name) if framework.id == framework_id]

    def agent_count(self) -> int:
        """Return 0, because the simulated Mesos is too small for searches to be delayed."""
        return 0

    def master_address(self) -> str:
        """Return the master's host:port."""
        return f"{MASTER[0]}:{MASTER[1]}"

    def member_list(self, url: str) -> MemberList:
        """Return the member list from `url`, confirmed by a quorum.  Raises Unavailable."""
        member = self._responding_voter(url)
        leader = self._committing_leader(member)
        if leader is None or self._stays_locked(member) or member.server.load_delay:
            self._time_out(MEMBER_TIMEOUT)
        members = tuple(map(listed_member, leader.raft.state.member_list()))
        return MemberList(cluster_id=hex_id(leader.cluster_id), members=members)

    def condition(self, endpoint: Endpoint) -> Condition:
        """Return the member's health, as the real proxy's member check would find it."""
        try:
            member = self._responding_voter(endpoint.url)
        except Unavailable:
            return Condition.UNRESPONSIVE if self.elapsed >= MEMBER_TIMEOUT else Condition.DOWN
        if not member.raft.leader:
            return Condition.NO_LEADER
        if hex_id(member.member_id) != endpoint.member_id:
            return Condition.DOWN  # another member now has this address
        condition = self._read_result(member)
        if condition is not Condition.SERVING:
            self.elapsed += MEMBER_TIMEOUT
        return condition

    def _read_result(self, member: EtcdProcess) -> Condition:
        """Return what a linearizable read shows about a member that knows a leader."""
        if member.host.disk.delay > MEMBER_TIMEOUT:
            return Condition.STUCK
        if self._committing_leader(member) is None or self._stays_locked(member):
            return Condition.DEGRADED
        return Condition.BUSY if member.server.load_delay else Condition.SERVING

    def _stays_locked(self, member: EtcdProcess) -> bool:
        """Return whether the member's database is locked for longer than a request waits."""
        return member.server.locked_until > self._world.clock.now + MEMBER_TIMEOUT

    def connect(self, url: str) -> EtcdProcess | None:
        """Return the etcd process that accepts the proxy's connection to `url`, if any."""
        network = self._world.network
        listener = network.listener(*address_of(url))
        for process in (*self._world.etcd.processes, self._proxy.staging.member):
            if process.server is listener:
                reachable = network.connected(self._proxy.host.name, process.host.name)
                return process if reachable else None
        return None

    def _responding_voter(self, url: str) -> EtcdProcess:
        """Return the etcd process at `url`.  Raises Unavailable unless it responds as a voter."""
        self._round_trip(address_of(url)[0], MEMBER_TIMEOUT)
        member = self.connect(url)
        if member is None:
            raise Unavailable(CallFailure.REFUSED.value)
        if member.paused or not member.ready:
            self._time_out(MEMBER_TIMEOUT)
        if member.member_id in member.raft.state.learners:
            raise Unavailable("rpc not supported for learner")
        return member

    def _committing_leader(self, member: EtcdProcess) -> EtcdProcess | None:
        """Return the leader through which `member` can complete a linearizable read, if any."""
        clients = self._world.observer.clients
        for leader in filter(clients.can_commit, member.world.processes):
            is_followed = leader.member_id == member.raft.leader
            if is_followed and member in clients.connected_voters(leader):
                return leader
        return None

    def _round_trip(self, address: str, timeout: float) -> None:
        """Count the latency to `address`.  Raises Unavailable if the link is cut or too slow."""
        network = self._world.network
        link = (self._proxy.host.name, network.endpoint_at(address))
        seconds = 2 * network.latency(*link)
        if seconds > timeout or not network.connected(*link):
            self._time_out(timeout)
        self.elapsed += seconds

    def _time_out(self, timeout: float) -> NoReturn:
        """Add `timeout` to the simulated time spent, and fail as an unanswered request does."""
        self.elapsed += timeout
        raise Unavailable(f"{CallFailure.NO_ANSWER.value} within {timeout:g} s")
