"""Several schedulers that share one simulated Mesos.  They launch members, but no etcd runs."""

from collections.abc import Sequence
from random import Random

from etcdmesos.cluster.controller import Controller
from etcdmesos.cluster.state.model import Model
from etcdmesos.cluster.state.record import Record
from etcdmesos.cluster.state.settings import Artifacts, Settings
from etcdmesos.cluster.status.why import why
from etcdmesos.simulation.engine.clock import Clock
from etcdmesos.simulation.engine.core_host import CoreHost
from etcdmesos.simulation.engine.hosts import Hosts
from etcdmesos.simulation.engine.network import Network
from etcdmesos.simulation.simulated.backups.storage import UNIX_START
from etcdmesos.simulation.simulated.mesos.agent import Container
from etcdmesos.simulation.simulated.mesos.options import AgentSpec, FrameworkInfo, MesosOptions
from etcdmesos.simulation.simulated.mesos.world import SimulatedMesos
from etcdmesos.statemachine.step import TimerFired
from tests.simulation.simulated.mesos.immediate_store import ImmediateStore
from tests.support.memory_store import MemoryBackend, MemoryStore

CONTROLLER = Controller()
Scheduler = CoreHost[Model, Record]


class IdleExecutor:
    """An executor that never sends a message."""

    def __init__(self, container: Container) -> None:
        self.running = True
        self._ended = container.on_exit

    def kill(self) -> None:
        if self.running:
            self.running = False
            self._ended(9)


class SharedMesos:
    """One master, agents with room for a member of every cluster, and a scheduler for each."""

    def __init__(self, seed: int, sizes: Sequence[int], agents: int, start_spread: float) -> None:
        """Start a scheduler for each of `sizes`, at random times within `start_spread` seconds."""
        self.random = Random(seed)
        self.clock = Clock()
        self.network = Network(self.clock, self.random)
        hosts = Hosts(self.clock, self.network, self.random)
        for number in range(agents):
            hosts.add(f"agent-{number}")
        slots = float(len(sizes) + 1)
        spec = AgentSpec(cpus=slots, memory=slots * 2048, disk=slots * 4096)
        options = MesosOptions(agents=(spec,) * agents)
        self.mesos = SimulatedMesos(
            self.clock, self.network, hosts.all(), self.random, IdleExecutor, options
        )
        self.mesos.start()
        self.run(1.0)
        self.longest_offer_hold = 0.0
        self.schedulers: list[Scheduler] = []
        for size in sizes:
            self.clock.call_after(self.random.uniform(0.0, start_spread), self.start, size)
        self.run(start_spread)

    def start(self, size: int) -> Scheduler:
        """Start and return the scheduler of another cluster with `size` members."""
        name = f"c{len(self.schedulers)}"
        settings = Settings(
            cluster_name=name,
            framework_name=name,
            cluster_size=size,
            wall_clock=UNIX_START,
            artifacts=Artifacts(executor_uri="http://s/e", etcd_uri="http://s/b", etcd_sha256="0"),
        )
        scheduler: Scheduler = CoreHost(
            self.clock,
            CONTROLLER.step,
            CONTROLLER.start(settings),
            ImmediateStore(MemoryStore(MemoryBackend())),
        )
        self.network.add_endpoint(name)
        scheduler.attach(self.mesos.scheduler_port(name, scheduler.post, FrameworkInfo(name=name)))
        scheduler.start(TimerFired())
        self.schedulers.append(scheduler)
        return scheduler

    def run(self, seconds: float) -> None:
        self.clock.run_until(self.clock.now + seconds)

    def run_until_placed(
        self, within: float, schedulers: Sequence[Scheduler] | None = None
    ) -> bool:
        """Run until `schedulers` (by default all) have launched their members.

        Return whether they did so in `within` seconds.
        """
        waiting = self.schedulers if schedulers is None else schedulers
        return self.clock.run_while(lambda: not self._placed(waiting), self.clock.now + within)

    def _placed(self, schedulers: Sequence[Scheduler]) -> bool:
        """Return whether all `schedulers` have launched, and track how long offers are held."""
        for scheduler in self.schedulers:
            for offer in scheduler.model.offers.values():
                self.longest_offer_hold = max(self.longest_offer_hold, scheduler.now - offer.since)
        return all(scheduler.model.counters.launched for scheduler in schedulers)

    def why(self) -> list[str]:
        """Return each scheduler's wait reason."""
        return [why(scheduler.model, scheduler.now) for scheduler in self.schedulers]
