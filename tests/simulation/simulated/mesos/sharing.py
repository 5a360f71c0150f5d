"""Several controllers on one simulated Mesos, as far as their members' launch; nothing runs."""

from __future__ import annotations

from collections.abc import Sequence
from random import Random

from etcdmesos.adapters.stores.memory import MemoryBackend, MemoryStore
from etcdmesos.cluster.controller import Controller
from etcdmesos.cluster.state.model import Model
from etcdmesos.cluster.state.record import Record
from etcdmesos.cluster.state.settings import Artifacts, Settings
from etcdmesos.cluster.status.why import why
from etcdmesos.simulation.engine.clock import Clock
from etcdmesos.simulation.engine.core_host import CoreHost
from etcdmesos.simulation.engine.hosts import Hosts
from etcdmesos.simulation.engine.network import Network
from etcdmesos.simulation.simulated.mesos.agent import Container
from etcdmesos.simulation.simulated.mesos.options import AgentSpec, FrameworkInfo, MesosOptions
from etcdmesos.simulation.simulated.mesos.world import SimulatedMesos
from etcdmesos.statemachine.step import TimerFired
from tests.simulation.simulated.mesos.immediate_store import Immediate

CONTROLLER = Controller()
Gang = CoreHost[Model, Record]


class Idle:
    """An executor that never says anything."""

    def __init__(self, container: Container) -> None:
        self.running = True
        self._ended = container.ended

    def kill(self) -> None:
        if self.running:
            self.running = False
            self._ended(9)


class Sharing:
    """One master, agents with room for a member of every cluster, and a scheduler for each."""

    def __init__(self, seed: int, sizes: Sequence[int], agents: int, apart: float) -> None:
        """The schedulers start within `apart` seconds."""
        self.random = Random(seed)
        self.clock = Clock()
        self.network = Network(self.clock, self.random)
        hosts = Hosts(self.clock, self.network, self.random)
        for number in range(agents):
            hosts.add(f"agent-{number}")
        room = float(len(sizes) + 1)
        spec = AgentSpec(cpus=room, memory=room * 2048, disk=room * 4096)
        options = MesosOptions(agents=(spec,) * agents)
        self.mesos = SimulatedMesos(
            self.clock, self.network, hosts.all(), self.random, Idle, options
        )
        self.mesos.start()
        self.run(1.0)
        self.held_longest = 0.0
        self.gangs: list[Gang] = []
        for size in sizes:
            self.clock.call_after(self.random.uniform(0.0, apart), self.start, size)
        self.run(apart)

    def start(self, size: int) -> Gang:
        """Another cluster begins."""
        name = f"c{len(self.gangs)}"
        settings = Settings(
            cluster_name=name,
            framework_name=name,
            cluster_size=size,
            artifacts=Artifacts(executor_uri="http://s/e", etcd_uri="http://s/b", etcd_sha256="0"),
        )
        gang: Gang = CoreHost(
            self.clock,
            CONTROLLER.step,
            CONTROLLER.start(settings),
            Immediate(MemoryStore(MemoryBackend())),
        )
        self.network.add_endpoint(name)
        gang.attach(self.mesos.scheduler_port(name, gang.post, FrameworkInfo(name=name)))
        gang.start(TimerFired())
        self.gangs.append(gang)
        return gang

    def run(self, seconds: float) -> None:
        self.clock.run_until(self.clock.now + seconds)

    def run_until_placed(self, within: float, gangs: Sequence[Gang] | None = None) -> bool:
        """Whether all of `gangs`, or simply all, launched their members in time."""
        waiting = self.gangs if gangs is None else gangs
        return self.clock.run_while(lambda: not self._placed(waiting), self.clock.now + within)

    def _placed(self, gangs: Sequence[Gang]) -> bool:
        for gang in self.gangs:
            for held in gang.model.offers.values():
                self.held_longest = max(self.held_longest, gang.now - held.since)
        return all(gang.model.counters.launched for gang in gangs)

    def why(self) -> list[str]:
        """What each waits for."""
        return [why(gang.model, gang.now) for gang in self.gangs]
