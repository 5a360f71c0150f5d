"""An application that writes through the proxy, and reports what it gets.

It never reconnects after a failed write, so only the proxy can move it to another member.  Whether
the proxy could serve is taken from the etcd processes, the network and the Mesos master, never from
the proxy.  Nothing is judged here: see `oracles/proxy.py`.
"""

from etcdmesos.adapters.etcd.gateway import GatewayError
from etcdmesos.cluster.queries.stale_record import newer_than_record
from etcdmesos.cluster.state.commands import Teardown
from etcdmesos.mesos.tasks import TaskState
from etcdmesos.simulation.facts import ProxyAwaited, ProxyServed
from etcdmesos.simulation.simulated.etcd import EtcdClient, EtcdProcess
from etcdmesos.simulation.simulated.etcd.members import hex_id
from etcdmesos.simulation.simulated.mesos.master import MASTER
from etcdmesos.simulation.simulated.operator import TIMEOUT
lazy from etcdmesos.simulation.simulated.proxy.host import ProxyHost
lazy from etcdmesos.simulation.world import World

WRITE_INTERVAL = 3.0


class Application:
    """An etcd client on the proxy's machine, which writes a key every WRITE_INTERVAL seconds."""

    def __init__(self, world: World, proxy: ProxyHost) -> None:
        self.last_served: ProxyServed | None = None
        self._world = world
        self._proxy = proxy
        self._client = EtcdClient(world.network, proxy.host.name, TIMEOUT, user=True)
        self._expected = (0, "")
        """The proxy's process, and the cluster that it had to serve at the last write."""
        self._waiting_since = 0.0
        world.clock.call_after(WRITE_INTERVAL, self._write)

    def is_waiting(self) -> bool:
        """Return whether the proxy should be serving, but no write has succeeded through it yet.

        Only writes to the expected cluster since the end of the faults count.
        """
        cluster = self._expected_cluster()
        served = self.last_served
        if not cluster:
            return False
        return served is None or served.now < self._world.healed_at or served.cluster != cluster

    def _write(self) -> None:
        """Write a key through the proxy, report a success to the checks, and schedule the next."""
        world = self._world
        world.clock.call_after(WRITE_INTERVAL, self._write)
        self._report_wait()
        member = self._proxy.connected_member()
        if member is None:
            return
        key = world.workload.next_key()
        process = self._proxy.process

        def answered(answer: int | GatewayError) -> None:
            if isinstance(answer, GatewayError):
                return
            cluster = hex_id(member.cluster_id)  # a starting member has none yet
            self.last_served = ProxyServed(process=process, cluster=cluster, now=world.clock.now)
            world.see(self.last_served)
            world.observer.on_write_acknowledged(key, answer)
            # The expected proxy process and cluster served it, so the wait for a write starts
            # again.
            if self._expected == (process, cluster):
                self._waiting_since = world.clock.now

        self._client.put(member.options.client_url, key, answered)

    def _report_wait(self) -> None:
        """Tell the simulation's checks how long the proxy has not served the expected cluster."""
        now = self._world.clock.now
        model = self._proxy.model
        cluster = self._expected_cluster()
        if self._expected != (self._proxy.process, cluster):
            self._expected = (self._proxy.process, cluster)
            self._waiting_since = now
        if cluster and model is not None:
            seconds = now - self._waiting_since
            self._world.see(
                ProxyAwaited(cluster=cluster, seconds=seconds, why=model.lookup_failure)
            )

    def _expected_cluster(self) -> str:
        """Return the ID of the cluster that the proxy has to serve now, or "" if there is none.

        The cluster must be able to commit, and the proxy must be able to find and reach it.
        """
        world = self._world
        clients = world.observer.clients
        cluster = world.ledger.proxy.current
        cluster_members = (p for p in world.etcd.processes if hex_id(p.cluster_id) == cluster)
        leader = next(filter(clients.can_commit, cluster_members), None)
        if leader is None or leader.raft.state.alarms or self._is_being_replaced(cluster):
            return ""
        if not clients.is_fault_free(leader, self._proxy.host.name, MASTER[0]):
            return ""
        if not world.mesos.master.running or world.mesos.master.paused:
            return ""
        if world.mesos.registry.frameworks_hidden:
            return ""
        discoverable = self._scheduler_announces(cluster) or self._tasks_identify_cluster(leader)
        return cluster if discoverable else ""

    def _is_being_replaced(self, cluster: str) -> bool:
        """Return whether a reseed or restore is about to stop the cluster's members."""
        model = self._world.scheduler.model
        record = self._world.ledger.saved_record
        if record is None:
            return False
        if model is not None and newer_than_record(model):
            # A newer task, volume or backup proves the record outdated, so it is not acted on.
            return False
        return record.cluster_id == cluster and bool(record.reseed or record.restore)

    def _scheduler_announces(self, cluster: str) -> bool:
        """Return whether the proxy can reach an active scheduler whose record is up to date."""
        scheduler = self._world.scheduler
        model = scheduler.model
        if model is None or scheduler.paused or self._proxy.firewalls:
            return False
        removal_has_begun = model.framework_uninstalled or model.under_way(Teardown)
        if removal_has_begun and not self._world.options.proxy_has_admin_urls:
            return False  # only its framework, which is removed, tells where the scheduler is
        up_to_date = model.record.cluster_id == cluster and not newer_than_record(model)
        return up_to_date and model.may_change_record and model.phase != "recovering"

    def _tasks_identify_cluster(self, leader: EtcdProcess) -> bool:
        """Return whether the Mesos master's task list alone identifies `leader`'s cluster.

        Every task must run one of its voters.  A lone task also needs an active scheduler, because
        it could be the first member of a reseed that was never verified.
        """
        world = self._world
        frameworks = world.mesos.master.listed_frameworks(world.settings.framework_name)
        tasks = [task for framework in frameworks for task in framework.tasks]
        voters = world.observer.clients.connected_voters(leader)
        executors = (world.executors.find_by_task(task.id) for task in tasks)
        only_voters = all(executor and executor.etcd in voters for executor in executors)
        all_running = all(task.state is TaskState.RUNNING for task in tasks)
        supervised = any(framework.active and framework.tasks for framework in frameworks)
        return only_voters and all_running and (len(tasks) > 1 or supervised)
