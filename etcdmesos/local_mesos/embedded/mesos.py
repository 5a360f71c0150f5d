"""The whole embedded Mesos: one master, N agents, their links, and the control listener.

This module assembles the daemons, and kills, partitions and restarts them for the control API.
"""

import asyncio
import contextlib
from collections.abc import Callable, Coroutine, Iterator
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from random import Random
from typing import Any

from etcdmesos.local_mesos.contenders import HOST, MasterElection
from etcdmesos.local_mesos.embedded.containerizer import Containerizer
from etcdmesos.local_mesos.embedded.control import Control
from etcdmesos.local_mesos.embedded.daemons import Agent, Master
from etcdmesos.local_mesos.embedded.launcher import Containers
from etcdmesos.local_mesos.embedded.link import ConnectionEnd, Link, LoopClock, MessageFaults
from etcdmesos.local_mesos.event_loop import event_loop
from etcdmesos.local_mesos.model.records import Registry
from etcdmesos.local_mesos.model.tasks import AgentDisk
from etcdmesos.local_mesos.options import Options
from etcdmesos.loggers import get_logger

_log = get_logger(__name__)


@dataclass
class AgentMachine:
    """An agent's disk, network link and containers, which outlive the agent process."""

    disk: AgentDisk
    link: Link
    containerizer: Containerizer
    agent: Agent | None = None

    @property
    def state(self) -> str:
        """Return the agent's state as the control API reports it."""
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
        """Build the master and the agents' machines.  `options` are the fields of `Options`."""
        self.options = Options(**options)
        self.work_dir = Path(work_dir).resolve()
        self.disturbances = MessageFaults()
        self.containers = Containers(self.work_dir)
        self.machines: dict[str, AgentMachine] = {}
        self._clock = LoopClock()
        # Mesos shuffles agents; this decides nothing secret.
        self._random = Random(self.options.seed)  # noqa: S311
        self._kill_tasks: set[asyncio.Task[None]] = set()
        self._registry = Registry()
        self._port = self.options.master_port
        self.leader = self._new_master()
        self._contenders: MasterElection | None = None
        if self.options.zk:
            self._contenders = MasterElection(
                self.options.zk, self.options.masters, lambda: self.master
            )
        self._control = Control(self, self.options.effective_control_port())
        for number in range(1, self.options.agents + 1):
            self._add_machine(number)

    def _add_machine(self, number: int) -> None:
        """Create the disk, network link and containerizer that outlive an agent's restarts."""
        name = f"agent{number}"
        options = self.options
        disk = AgentDisk(info=options.agent_info(number), total=options.agent_resources(number))
        link = Link(name, self.disturbances)
        containerizer = Containerizer(
            self.work_dir / name,
            self.containers,
            disk,
            options.agent_settings(),
            lambda: self._connect(name),
        )
        self.machines[name] = AgentMachine(disk, link, containerizer)

    def _connect(self, name: str) -> ConnectionEnd | None:
        """Connect the agent to the leading master.  Return None if either or their link is down."""
        machine = self.machines[name]
        master = self.leader
        agent = machine.agent
        if agent is None or not machine.link.up or not master.listening:
            return None
        return machine.link.connect(
            lambda message: agent.dispatch(agent.on_master_message, message),
            lambda end, message: master.dispatch(master.on_agent_message, end, message),
        )

    def _new_master(self) -> Master:
        master = Master(
            self._clock,
            self._random,
            self.options.master_settings(),
            self._registry,
            self._port,
            self.options.domain(1),
            str(self.work_dir / "master"),
            self.disturbances,
        )
        master.on_abort = partial(self._on_abort, "the master", master.stop)
        return master

    @property
    def master(self) -> str:
        """Return the leading master's host:port."""
        return f"{HOST}:{self.leader.port}"

    @property
    def control(self) -> str:
        """Return the URL of the control API."""
        return f"http://{HOST}:{self._control.port}"

    @property
    def agents(self) -> dict[str, str]:
        """Return each agent's host:port, by name."""
        infos = {name: machine.disk.info for name, machine in self.machines.items()}
        return {name: f"{info['hostname']}:{info['port']}" for name, info in infos.items()}

    async def start(self) -> None:
        """Start everything; on failure nothing is left running."""
        self.work_dir.mkdir(parents=True, exist_ok=True)
        for machine in self.machines.values():
            machine.containerizer.delete_old_volumes()
        try:
            self.containers.start_watchdog()
            await self.leader.lead()
            self._port = self.leader.port
            if self._contenders is not None:
                await self._contenders.start(self._port)
            await self._control.start()
            for name in self.machines:
                await self.start_agent(name)
            # Wait until every running agent has registered.
            while any(m.agent and m.agent.master is None for m in self.machines.values()):
                await asyncio.sleep(0.001)
        except BaseException:
            await self.stop()
            raise

    async def stop(self) -> None:
        """Stop everything: no process, no port and no thread is left."""
        agents = (self.kill_agent(name) for name in self.machines)
        await asyncio.gather(self._control.stop(), self.leader.stop(), *agents)
        if self._contenders is not None:
            await self._contenders.stop()
        await self.containers.stop()
        for machine in self.machines.values():
            machine.containerizer.stop()

    async def start_agent(self, name: str) -> None:
        """Start an agent's daemon, which recovers the state of its previous run."""
        machine = self.machines[name]
        machine.agent = Agent(
            self._clock,
            self._random,
            self.options.agent_settings(),
            machine.disk,
            machine.containerizer,
            self.master,
        )
        machine.agent.on_abort = partial(self._on_abort, name, partial(self.kill_agent, name))
        await machine.agent.start()

    async def kill_agent(self, name: str) -> None:
        """Kill the agent's daemon.  Its containers keep running."""
        machine = self.machines[name]
        agent, machine.agent = machine.agent, None
        if agent is not None:
            await agent.stop()

    def _on_abort(self, name: str, kill: Callable[[], Coroutine[Any, Any, None]], why: str) -> None:
        """Kill a daemon whose fatal check has failed."""
        _log.error("%s aborted: %s", name, why)
        kill_task = asyncio.create_task(kill())
        self._kill_tasks.add(kill_task)
        kill_task.add_done_callback(self._kill_tasks.discard)

    async def destroy_containers(self, name: str) -> None:
        """Kill every container on the agent."""
        await self.containers.destroy_under(self.machines[name].containerizer.work_dir)

    def cut(self, name: str) -> None:
        """Partition the agent from the master."""
        link = self.machines[name].link
        link.up = False
        link.cut()

    def heal(self, name: str) -> None:
        """End the agent's partition, and make it register again."""
        machine = self.machines[name]
        if not machine.link.up:
            machine.link.up = True
            if machine.agent is not None:
                machine.agent.dispatch(machine.agent.reschedule_registration, 0.0)

    async def fail_over(
        self, *, session: float, down: float, recovery: float, agents_after: float
    ) -> str:
        """Replace the leading master, and return the new master's ID.

        The new master has the same address, unless several `masters` contend in ZooKeeper.  The old
        znode blocks the election for `session` seconds.  Then connections are refused for `down`
        seconds, and schedulers get 503 for `recovery` seconds.  Agents reregister `agents_after`
        seconds after that.
        """
        await self.leader.stop()
        for machine in self.machines.values():
            machine.link.cut()
        if self._contenders is not None:
            await asyncio.sleep(session)
            self._port = await self._contenders.elect_next_master()
        leader = self.leader = self._new_master()
        await asyncio.sleep(down)
        for machine in self.machines.values():
            if machine.agent is not None:
                machine.agent.dispatch(
                    machine.agent.reschedule_registration, recovery + agents_after
                )
        await leader.lead(recovery)
        if self._contenders is not None:
            await self._contenders.rejoin()
        return leader.records.master_id


@contextlib.contextmanager
def running(work_dir: str | Path, **options: Any) -> Iterator[EmbeddedMesos]:
    """Run an EmbeddedMesos on its own thread for the duration of the `with` block.

    Errors from its constructor and from `start` propagate to the caller.
    """
    mesos = EmbeddedMesos(work_dir, **options)
    with event_loop() as wait_for:
        wait_for(mesos.start())
        try:
            yield mesos
        finally:
            wait_for(mesos.stop())
