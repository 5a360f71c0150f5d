"""The whole embedded Mesos: one master, N agents, their links, the control listener.

Puts the daemons together and does to them what the control API asks: kill, freeze, cut, bring back,
fail over.  How a daemon behaves is not decided here.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from random import Random
from typing import Any

from etcdmesos.local_mesos.contenders import HOST, Contenders
from etcdmesos.local_mesos.embedded.containerizer import Containerizer
from etcdmesos.local_mesos.embedded.control import Control
from etcdmesos.local_mesos.embedded.daemons import Agent, Master
from etcdmesos.local_mesos.embedded.launcher import Containers
from etcdmesos.local_mesos.embedded.link import Disturbances, End, Link, LoopClock
from etcdmesos.local_mesos.event_loop import event_loop
from etcdmesos.local_mesos.model.books import Registry
from etcdmesos.local_mesos.model.tasks import AgentDisk
from etcdmesos.local_mesos.options import Options
from etcdmesos.loggers import get_logger

_log = get_logger(__name__)


@dataclass
class Place:
    """Where one agent lives: its machine, so to say, whether the daemon runs or not."""

    disk: AgentDisk
    link: Link
    containerizer: Containerizer
    agent: Agent | None = None

    @property
    def state(self) -> str:
        """One word for the control API."""
        if self.agent is None:
            return "down"
        if self.agent.paused:
            return "paused"
        if not self.link.up:
            return "cut"
        return "recovering" if self.agent.recovering else "up"


class EmbeddedMesos:
    """A master and agents in this process; see the package docstring for what it is not.

    The options are the fields of `Options`. Raises ValueError for a bad one; `start`
    raises OSError, naming the address, when it can't listen.
    """

    def __init__(self, work_dir: str | Path, **options: Any) -> None:
        self.options = Options(**options)
        self.work_dir = Path(work_dir).resolve()
        self.disturbances = Disturbances()
        self.containers = Containers(self.work_dir)
        self.places: dict[str, Place] = {}
        self._clock = LoopClock()
        # Mesos shuffles agents; this decides nothing secret.
        self._random = Random(self.options.seed)  # noqa: S311
        self._dying: set[asyncio.Task[None]] = set()
        self._registry = Registry()
        self._port = self.options.master_port
        self.leader = self._new_master()
        self._contenders: Contenders | None = None
        if self.options.zk:
            self._contenders = Contenders(
                self.options.zk, self.options.masters, lambda: self.master
            )
        self._control = Control(self, self.options.effective_control_port())
        for number in range(1, self.options.agents + 1):
            self._add_place(number)

    def _add_place(self, number: int) -> None:
        name, options = f"agent{number}", self.options
        disk = AgentDisk(info=options.agent_info(number), total=options.total(number))
        link = Link(name, self.disturbances)
        containerizer = Containerizer(
            self.work_dir / name,
            self.containers,
            disk,
            options.agent_settings(),
            lambda: self._connect(name),
        )
        self.places[name] = Place(disk, link, containerizer)

    def _connect(self, name: str) -> End | None:
        """A connection from that agent to the leading master; None if nobody answers."""
        place, master = self.places[name], self.leader
        agent = place.agent
        if agent is None or not place.link.up or not master.listening:
            return None
        return place.link.connect(
            lambda message: agent.do(agent.hear, message),
            lambda end, message: master.do(master.hear, end, message),
        )

    def _new_master(self) -> Master:
        return Master(
            self._clock,
            self._random,
            self.options.master_settings(),
            self._registry,
            self._port,
            self.options.domain(1),
            str(self.work_dir / "master"),
            self.disturbances,
        )

    @property
    def master(self) -> str:
        """host:port of the master."""
        return f"{HOST}:{self.leader.port}"

    @property
    def control(self) -> str:
        """The URL of the control API."""
        return f"http://{HOST}:{self._control.port}"

    @property
    def agents(self) -> dict[str, str]:
        """host:port of each agent by name."""
        infos = {name: place.disk.info for name, place in self.places.items()}
        return {name: f"{info['hostname']}:{info['port']}" for name, info in infos.items()}

    async def start(self) -> None:
        """Start everything; on failure nothing is left running."""
        self.work_dir.mkdir(parents=True, exist_ok=True)
        for place in self.places.values():
            place.containerizer.clear()
        try:
            self.containers.start_watchdog()
            await self.leader.lead()
            self._port = self.leader.port
            if self._contenders is not None:
                await self._contenders.start(self._port)
            await self._control.start()
            for name in self.places:
                await self.start_agent(name)
            while any(p.agent and p.agent.master is None for p in self.places.values()):
                await asyncio.sleep(0.001)
        except BaseException:
            await self.stop()
            raise

    async def stop(self) -> None:
        """Stop everything: no process, no port and no thread is left."""
        agents = (self.kill_agent(name) for name in self.places)
        await asyncio.gather(self._control.stop(), self.leader.stop(), *agents)
        if self._contenders is not None:
            await self._contenders.stop()
        await self.containers.stop()
        for place in self.places.values():
            place.containerizer.stop()

    async def start_agent(self, name: str) -> None:
        """Start an agent's daemon; it recovers what the one before it left."""
        place = self.places[name]
        place.agent = Agent(
            self._clock,
            self._random,
            self.options.agent_settings(),
            place.disk,
            place.containerizer,
            self.master,
            aborted=lambda: self._aborted(name),
        )
        await place.agent.start()

    async def kill_agent(self, name: str) -> None:
        """SIGKILL of the daemon; its containers live on."""
        place = self.places[name]
        agent, place.agent = place.agent, None
        if agent is not None:
            await agent.stop()

    def _aborted(self, name: str) -> None:
        """An agent's daemon dies of its own."""
        _log.error("%s aborted: Try::get() but state == ERROR: Not a valid UUID", name)
        dying = asyncio.create_task(self.kill_agent(name))
        self._dying.add(dying)
        dying.add_done_callback(self._dying.discard)

    async def destroy_containers(self, name: str) -> None:
        """SIGKILL of everything that runs on an agent."""
        await self.containers.destroy_under(self.places[name].containerizer.work_dir)

    def cut(self, name: str) -> None:
        """Part an agent from the master."""
        link = self.places[name].link
        link.up = False
        link.cut()

    def heal(self, name: str) -> None:
        """Join them again; the agent registers once more."""
        place = self.places[name]
        if not place.link.up:
            place.link.up = True
            if place.agent is not None:
                place.agent.do(place.agent.hold_off, 0.0)

    async def fail_over(
        self, *, session: float, down: float, recovery: float, agents_after: float
    ) -> str:
        """Another master leads; the new id.  Without `masters` in ZooKeeper at the same address.

        The dead one's znode stays for `session` seconds, and nobody else leads meanwhile.
        Refused for `down` seconds, 503 to schedulers for `recovery`, and agents come
        back `agents_after` seconds after that.
        """
        await self.leader.stop()
        for place in self.places.values():
            place.link.cut()
        if self._contenders is not None:
            await asyncio.sleep(session)
            self._port = await self._contenders.hand_over()
        leader = self.leader = self._new_master()
        await asyncio.sleep(down)
        for place in self.places.values():
            if place.agent is not None:
                place.agent.do(place.agent.hold_off, recovery + agents_after)
        await leader.lead(recovery)
        if self._contenders is not None:
            await self._contenders.rejoin()
        return leader.books.master_id


@contextlib.contextmanager
def running(work_dir: str | Path, **options: Any) -> Iterator[EmbeddedMesos]:
    """Run an EmbeddedMesos with these options while the block lasts, in a thread of its own.

    Errors of its constructor and of `start` come out here.
    """
    mesos = EmbeddedMesos(work_dir, **options)
    with event_loop() as wait_for:
        wait_for(mesos.start())
        try:
            yield mesos
        finally:
            wait_for(mesos.stop())
