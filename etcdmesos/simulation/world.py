"""Assembles one simulated world: the real scheduler and executors, and their environment.

A world changes only when its clock advances or a fault is injected.  Its `observer` turns what
happens into facts for the oracles.  This module makes none of the controllers' decisions.
"""

import itertools
from collections.abc import Callable
from functools import partial
from typing import Any

from attrs import evolve

from etcdmesos.config.scheduler import failover_timeout
from etcdmesos.executor.settings import PROBE_INTERVAL
from etcdmesos.simulation.accidents import Fault
from etcdmesos.simulation.engine.channel import Channels
from etcdmesos.simulation.engine.clock import ProcessClock
from etcdmesos.simulation.engine.virtual_world import VirtualWorld
from etcdmesos.simulation.facts import Fact, MesosAborted
from etcdmesos.simulation.faults.disasters import count_disasters
from etcdmesos.simulation.judging import Judge, not_run
from etcdmesos.simulation.observers.narrator import Narrator
from etcdmesos.simulation.observers.observer import Observer, WatchedExecutor
from etcdmesos.simulation.observers.outside_watch import read_status_after_save
from etcdmesos.simulation.options import Cores, Options, real_cores
from etcdmesos.simulation.oracles import Ledger, registered
from etcdmesos.simulation.simulated.backups.storage import BACKUP_ENDPOINT, Storage
from etcdmesos.simulation.simulated.etcd import EtcdWorld
from etcdmesos.simulation.simulated.etcd.bulk_data import BulkData
from etcdmesos.simulation.simulated.executor.host import ExecutorHosts
from etcdmesos.simulation.simulated.external_members import ExternalMembers
from etcdmesos.simulation.simulated.mesos.options import FrameworkInfo, MesosOptions
from etcdmesos.simulation.simulated.mesos.world import SimulatedMesos
from etcdmesos.simulation.simulated.mount_disks import DiskNeighbour
from etcdmesos.simulation.simulated.operator import Operator, SameNameFramework, Workload
from etcdmesos.simulation.simulated.proxy.heavy_reader import HeavyReader
from etcdmesos.simulation.simulated.proxy.host import ProxyHost
from etcdmesos.simulation.simulated.scheduler.host import SchedulerHost
from etcdmesos.simulation.simulated.zookeeper.client import Client
from etcdmesos.simulation.simulated.zookeeper.record_history import RecordHistory
from etcdmesos.simulation.simulated.zookeeper.service import Create, Transaction, ZooKeeper
from etcdmesos.statemachine.ports import CommandPort, Post
from etcdmesos.statemachine.step import Command, Event

__all__ = ["World"]

SCHEDULER_HOSTS = ("scheduler-a", "scheduler-b")
"""With an election, the second machine runs a standby.

Without one, it is unused until a fault starts a replacement for a scheduler that is only paused.
"""

HEAD_START_SECONDS = 5.0
"""The seconds in which agents register, and other clusters start, before the scheduler does."""


class World(VirtualWorld):
    """The real scheduler and executors, and everything around them, from one seed."""

    def __init__(
        self,
        options: Options,
        cores: Cores | None = None,
        write: Callable[[str], object] | None = None,
        *,
        oracles: bool = True,
    ) -> None:
        """Build the world around `cores`, the code under test, which is by default the real one.

        `write` receives the trace.  `oracles=False` disables all invariant checks.
        """
        super().__init__(options.seed, write)
        self.options = options
        self.cores = cores or real_cores()
        self.config = options.scheduler_config()
        self.initial_settings = options.settings()
        self.settings = self.initial_settings
        """The settings of the next scheduler that starts.  Faults and the operator change them."""
        self.healed_at = 0.0
        """The time at which `heal` first ended all faults."""
        self.counts_disasters = False
        """Whether less is required after a second disaster.  Random runs set this."""
        self.missing_writes: dict[str, int] = {}
        self.not_recovered = ""
        """`schedule.settle` sets these two as in `Outcome`."""
        self.narrator = Narrator(self.trace)
        self.ledger = Ledger(self.settings)
        self._judge = Judge(self.ledger, registered() if oracles else ())
        self.listeners: list[Callable[[Fact], None]] = [partial(read_status_after_save, self)]
        """The hooks that receive each fact after the oracles have accepted it."""
        self.etcd = EtcdWorld(self.clock, self.network, self.hosts, self.random)
        self.etcd.bulk_data = BulkData(
            keys=options.database_keys, size=options.database_bytes, link_rate=options.link_rate
        )
        self.operator = Operator(self)
        self.observer = Observer(self)
        self.storage = self._backup_storage()
        """The backup target, or None if backups are disabled."""
        self.executors = ExecutorHosts(
            self.etcd,
            options.etcd_version,
            probe_interval=max(PROBE_INTERVAL, options.probe_interval),
            controller=WatchedExecutor(self.observer, self.cores),
            watcher=self.observer,
            storage=self.storage,
            keeps_sandboxes=options.keeps_sandboxes,
        )
        agents = [self.hosts.add(f"agent-{n}") for n in range(1, options.agents + 1)]
        self.mesos = SimulatedMesos(
            self.clock,
            self.network,
            agents,
            self.random,
            self.executors.start,
            MesosOptions(
                agents=options.agent_specs(),
                ping_timeout=options.ping_timeout,
            ),
        )
        self.mesos.registry.frameworks_hidden = options.neighbour and options.frameworks_hidden
        self._observe_mesos()
        self.records = RecordHistory(self)
        zookeeper_random = self.apart("zookeeper")
        self.zookeeper = ZooKeeper(self.network, zookeeper_random, self.records.on_znode_written)
        self._connections = Channels(self.network)
        folder = f"/{self.settings.framework_name}"
        self.record_path = f"{folder}/record"
        self.election_path = f"{folder}/election"
        folders = (Create(folder), Create(self.election_path))
        self.zookeeper.tree.execute(Transaction(folders), session=0)
        self.schedulers = [SchedulerHost(self, self.hosts.add(name)) for name in SCHEDULER_HOSTS]
        # The second scheduler is kept running, as a standby, only if there is a leader election.
        self.schedulers[1].supervised = self.settings.elected
        self.workload = Workload(self, options.write_pause)
        self.neighbour = SameNameFramework(self) if options.neighbour else None
        self.disk_neighbour = DiskNeighbour(self) if options.mount_disks else None
        self.outsiders = ExternalMembers(self, options.outsiders) if options.outsiders else None
        self.proxy = ProxyHost(self) if options.proxy else None

    def _observe_mesos(self) -> None:
        self.mesos.on_call = self.observer.on_master_call
        self.mesos.on_abort = lambda name, why: self.see(MesosAborted(daemon=name, reason=why))
        # Tell the observer whenever a copy of etcd's data is deleted, or lost with its agent.
        for disk in self.mesos.disks.values():
            disk.host.disk.on_delete = partial(self.observer.copies.on_deleted, disk.host)
            disk.delete = self.executors.delete_sandbox
            if self.options.collects_at_once:
                disk.on_completed = self.executors.delete_finished_sandboxes
        self.mesos.on_gone = self.observer.copies.on_agent_gone

    def _backup_storage(self) -> Storage | None:
        """Create the simulated backup target, or return None if backups are disabled."""
        if self.settings.backups is None:
            return None
        self.network.add_endpoint(BACKUP_ENDPOINT)
        return Storage(
            self.clock,
            self.network,
            self.apart("backups"),  # a random generator of its own
            self.observer,
            from_earlier_cluster=self.options.restore_from,
            keeps_partial=self.options.backup_partial,
        )

    def start(self) -> None:
        """Start Mesos and the scheduler."""
        self.mesos.start()
        if self.neighbour is not None:
            self.neighbour.start()
        if self.outsiders is not None:
            self.outsiders.start()
        # Let a framework with the same name (`neighbour`), or etcd members outside Mesos
        # (`outsiders`), come up before the scheduler does.  A scheduler with a real `config`
        # retries more slowly than the one for tests, so let the agents register first.
        if self.neighbour is not None or self.outsiders is not None or self.options.config:
            self.run(HEAD_START_SECONDS)
        for scheduler in self.schedulers:
            scheduler.start()
        if self.proxy is not None:
            self.proxy.start()
            if self.options.heavy_reader:
                HeavyReader(self, self.proxy)
        if self.options.restore_answered:  # the operator answers a status that asks for a restore
            self.operator.restore_when_asked()

    # Facts and faults

    def see(self, fact: Fact) -> None:
        """Pass an observed event to the oracles, and then to the listeners.  Raises Violation."""
        self._judge.see(fact)
        for listener in self.listeners:
            listener(fact)

    def inject(self, fault: Fault) -> bool:
        """Inject a fault now, or skip it if it is not available.  Return True if injected."""
        injected = super().inject(fault)
        self.ledger.data.several_disasters = self.counts_disasters and self.disasters() > 1
        return injected

    def disasters(self, *further: Fault) -> int:
        """Return the number of disasters among the injected faults and the `further` ones."""
        return count_disasters((*(fault for _, fault in self.fault_times), *further))

    def when(self, kind: type[Fact], number: int, act: Callable[[], object]) -> None:
        """Call `act` after `number` more events of class `kind`, unless faults have stopped."""
        seen = itertools.count(1)

        def listen(fact: Fact) -> None:
            if isinstance(fact, kind) and next(seen) == number and not self.healed:
                self.clock.call_after(0.0, act)

        self.listeners.append(listen)

    def restart_schedulers(self, **flags: Any) -> None:
        """Kill all schedulers.  Their supervisors start the next ones with these settings."""
        self.settings = evolve(self.settings, **flags)
        if self.settings.restore.source is not None:
            self.ledger.restores.later_restore_sources.add(self.settings.restore.source)
        for scheduler in self.schedulers:
            scheduler.kill()

    @property
    def has_etcd_user(self) -> bool:
        """Whether the scheduler can log in when etcd's authentication is enabled."""
        return bool(self.config.etcd_credentials_file)

    @property
    def oracles_not_run(self) -> list[str]:
        """The names of the oracles (invariant checks) that have not run so far."""
        return not_run(self.ledger.checks)

    @property
    def steps(self) -> int:
        """The total number of steps that schedulers and executors have taken."""
        return sum(host.steps for host in self.schedulers) + self.observer.executor_steps

    @property
    def scheduler(self) -> SchedulerHost:
        """The active scheduler: of those that run, the one that took over last."""
        return max(self.schedulers, key=lambda host: (host.running, host.epoch, host.is_rebuilding))

    def mesos_ports(
        self, party: str, post: Post[Event], admin_url: str = ""
    ) -> tuple[CommandPort[Command], ...]:
        """Return the Mesos ports of a scheduler process on the network endpoint `party`."""
        volumes = self.settings.volumes
        info = FrameworkInfo(
            name=self.settings.framework_name,
            failover_timeout=failover_timeout(self.config),
            role=volumes.role if volumes is not None else self.settings.role,
            webui_url=admin_url if self.options.proxy else "",  # only a proxy reads it
        )
        return (self.mesos.scheduler_port(party, post, info),)

    def zookeeper_client(self, clock: ProcessClock, party: str, process: int) -> Client:
        """Return the ZooKeeper client of a scheduler process on the network endpoint `party`."""
        timeout = self.config.zk_session_timeout_seconds
        return Client(self.zookeeper, self._connections, clock, party, process, timeout)

    def heal(self) -> None:
        """End all faults, repair the network and the machines, and run all services again."""
        self.healed_at = self.healed_at if self.healed else self.clock.now
        if self.settings.volumes and not self.healed:
            self.clock.call_after(0.0, self.operator.restart_agents_when_asked)
        self._end_faults()
        self.zookeeper.start_servers()
        self.zookeeper.write_fault = None
        self.zookeeper.stall_seconds = 0.0
        if self.storage is not None:
            self.storage.heal()
            self.storage.refusing = self.options.backups_lost
        self.mesos.resume_master()
        self.mesos.start_master()
        self.mesos.registry.launches_to_refuse = 0
        self.mesos.registry.frameworks_hidden = False
        self.mesos.registry.message_delays = None
        self.mesos.registry.offered_elsewhere.clear()
        for agent in self.mesos.agents:
            self.mesos.power_on(agent)
            self.mesos.resume_agent(agent)
            self.mesos.start_agent(agent)
            self.mesos.disks[agent].launches_to_fail = 0
        self._repair_hosts()
        for process in tuple(self.etcd.processes):
            process.resume()
        for executor in tuple(self.executors.running):
            executor.core.resume()
        if self.neighbour is not None:
            self.neighbour.tear_down()
        for scheduler in self.schedulers:
            scheduler.resume()
            scheduler.start()
        if self.options.operator:
            self.operator.intervene_when_asked()

    def check(self) -> None:
        """Raise ImpossibleWorld if this world could not exist."""
        self.etcd.check()
