"""The smallest complete world: the real controller with simulated Mesos, etcd and executors."""

from random import Random

from etcdmesos.adapters.etcd.gateway import GatewayError
from etcdmesos.cluster.controller import Controller
from etcdmesos.cluster.state.commands import ProbeMember, ProbeProgress
from etcdmesos.cluster.state.events import MemberProbed, ProgressMade
from etcdmesos.cluster.state.model import Model
from etcdmesos.cluster.state.record import Record
from etcdmesos.cluster.state.settings import Artifacts, Settings
from etcdmesos.etcd.members import MemberHealth
from etcdmesos.simulation.engine.clock import Clock
from etcdmesos.simulation.engine.core_host import CoreHost
from etcdmesos.simulation.engine.hosts import Hosts
from etcdmesos.simulation.engine.network import Network
from etcdmesos.simulation.simulated.backups.storage import UNIX_START
from etcdmesos.simulation.simulated.etcd.world import EtcdClient, EtcdWorld
from etcdmesos.simulation.simulated.executor.host import ExecutorHosts
from etcdmesos.simulation.simulated.mesos.options import FrameworkInfo, MesosOptions
from etcdmesos.simulation.simulated.mesos.world import SimulatedMesos
from etcdmesos.statemachine.ports import Post
from etcdmesos.statemachine.step import Command, CommandFailed, Event, TimerFired
from tests.simulation.simulated.mesos.immediate_store import ImmediateStore
from tests.support.memory_store import MemoryBackend, MemoryStore

SCHEDULER = "scheduler"
CONTROLLER = Controller()


class EtcdPort:
    """Sends the scheduler's member and progress probes over the simulated network."""

    carries_out: tuple[type, ...] = (ProbeMember, ProbeProgress)

    def __init__(self, network: Network, post: Post[Event]) -> None:
        self._client = EtcdClient(network, SCHEDULER)
        self._post = post

    def submit(self, command: Command, /) -> None:
        if isinstance(command, ProbeMember):
            probe = command

            def probed(answer: MemberHealth | GatewayError) -> None:
                if isinstance(answer, GatewayError):
                    self._post(CommandFailed(command=probe, reason=str(answer)))
                else:
                    self._post(MemberProbed(member=probe.member, health=answer))

            self._client.status(command.client_url, probed)
        elif isinstance(command, ProbeProgress):
            progress = command

            def proved(answer: GatewayError | None) -> None:
                if answer is not None:
                    self._post(CommandFailed(command=progress, reason=str(answer)))
                else:
                    self._post(ProgressMade(member=progress.member))

            self._client.prove_progress(command.client_url, proved)

    def close(self) -> None:
        """Do nothing: this port has no open connection."""


class MinimalWorld:
    """One cluster with its scheduler, Mesos, hosts and network."""

    def __init__(self, seed: int, size: int = 3, agents: int = 5) -> None:
        self.random = Random(seed)
        self.clock = Clock()
        self.network = Network(self.clock, self.random)
        self.hosts = Hosts(self.clock, self.network, self.random)
        for number in range(1, agents + 1):
            self.hosts.add(f"10.0.0.{number}")
        self.network.add_endpoint(SCHEDULER)
        self.etcd = EtcdWorld(self.clock, self.network, self.hosts, self.random)
        self.executors = ExecutorHosts(self.etcd, "3.5.30")
        self.mesos = SimulatedMesos(
            self.clock,
            self.network,
            self.hosts.all(),
            self.random,
            self.executors.start,
            MesosOptions(),
        )
        self.settings = Settings(
            cluster_name="simulated",
            framework_name="etcd-simulated",
            cluster_size=size,
            wall_clock=UNIX_START,
            artifacts=Artifacts(executor_uri="http://s/e", etcd_uri="http://s/b", etcd_sha256="0"),
        )
        self.backend = MemoryBackend()
        self.mesos.start()
        self.start_scheduler()

    def start_scheduler(self) -> None:
        """Start a new scheduler process, which loads the saved record."""
        self.scheduler: CoreHost[Model, Record] = CoreHost(
            self.clock,
            CONTROLLER.step,
            CONTROLLER.start(self.settings),
            ImmediateStore(MemoryStore(self.backend)),
        )
        info = FrameworkInfo(name=self.settings.framework_name)
        port = self.mesos.scheduler_port(SCHEDULER, self.scheduler.post, info)
        self.scheduler.attach(port)
        self.scheduler.attach(EtcdPort(self.network, self.scheduler.post))
        self.scheduler.start(TimerFired())

    @property
    def phase(self) -> str:
        return self.scheduler.model.phase

    def run_until_phase(self, phase: str, within: float) -> bool:
        """Let time pass until the controller is in this phase."""
        return self.clock.run_while(lambda: self.phase != phase, self.clock.now + within)

    def run(self, seconds: float) -> None:
        """Let time pass."""
        self.clock.run_until(self.clock.now + seconds)


def healthy_world(seed: int) -> MinimalWorld:
    """Return a world whose cluster has become healthy."""
    world = MinimalWorld(seed)
    assert world.run_until_phase("healthy", within=60.0), world.phase
    return world
