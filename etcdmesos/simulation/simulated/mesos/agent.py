"""An agent's process and its machine in the simulation, and the containers on it."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from functools import partial
from random import Random
from typing import Protocol

from attrs import field, frozen

from etcdmesos.local_mesos.calls import Refused, validate_executor_call
from etcdmesos.local_mesos.model import agent, tasks
from etcdmesos.local_mesos.model.messages import ExitedExecutor
from etcdmesos.local_mesos.model.process import Json
from etcdmesos.local_mesos.model.resources import Tagged, volume_of
from etcdmesos.local_mesos.model.tasks import Executor, Task
from etcdmesos.mesos.master_state import virtual_sandbox_path
from etcdmesos.protocol.sandbox import MOVED_FILE
from etcdmesos.simulation.engine.channel import Channels, End
from etcdmesos.simulation.engine.hosts import Host
from etcdmesos.simulation.engine.network import Exchange
from etcdmesos.simulation.simulated.mesos.master import MASTER, Master, Wire
from etcdmesos.simulation.simulated.mesos.options import AgentSpec, MesosOptions

__all__ = [
    "AGENT_PORT",
    "Agent",
    "AgentDisk",
    "Container",
    "ExecutorCall",
    "ExecutorFactory",
    "ExecutorProcess",
]


class ExecutorProcess(Protocol):
    """What runs in a container: the executor and all it started."""

    @property
    def running(self) -> bool: ...

    def kill(self) -> None:
        """SIGKILL of everything in the container; it tells `Container.ended`."""
        ...


@frozen(kw_only=True, eq=False)
class Container:
    """What an executor's process is told and tells: its environment and its end."""

    id: str
    channels: Channels = field(repr=False)
    host: Host
    framework_id: str
    executor_id: str
    agent_id: str
    sandbox: str
    volume: str = ""
    """The folder of its persistent volume; "" without one."""
    environment: tuple[tuple[str, str], ...]
    """What the scheduler set, and no more."""
    grace_seconds: float
    recovery_timeout: float
    backoff_max: float
    ended: Callable[[int], None] = field(repr=False)
    """Tell the wait status: `status << 8`, or the number of the signal."""


ExecutorFactory = Callable[[Container], ExecutorProcess]
"""Starts what runs in a container."""


AGENT_PORT = 5051
WORK_DIR = "/var/lib/mesos"
_REAPED_AFTER = 0.05
"""Seconds until an agent notices that a container has ended."""


@frozen
class ExecutorCall:
    """A call of the v1 API; the answer to SUBSCRIBE goes down `stream`."""

    body: Json
    stream: End | None = None
    take: Callable[[Json], None] = lambda _event: None


def delete_below(host: Host, folder: str) -> None:
    """Delete what lies below a folder of a host."""
    for path in host.disk.paths:
        if path.startswith(f"{folder}/"):
            host.disk.delete(path)


@dataclass(eq=False, kw_only=True)
class AgentDisk(tasks.AgentDisk):
    """With the machine that it is in."""

    host: Host
    spec: AgentSpec
    containers: int = 0
    updates_made: int = 0
    launches_to_fail: int = 0
    """How many of the next containers will not start."""
    daemon: Agent | None = None
    """The life that runs, if any."""
    exit_unheard: bool = False
    """Whether a master may count an executor that has ended, and offer nobody what it had."""
    delete: Callable[[Host, str], object] = delete_below
    """How a folder is deleted, with all that is in it."""

    def forget(self) -> None:
        """Lose what the daemon wrote down; the sandboxes stay."""
        self.agent_id = ""
        self.ended += self.executors.values()
        self.executors.clear()
        self.updates.clear()


class Agent(agent.Agent):
    """One life of one agent daemon."""

    def __init__(
        self,
        channels: Channels,
        disk: AgentDisk,
        random: Random,
        options: MesosOptions,
        factory: ExecutorFactory,
    ) -> None:
        machine = _Machine(self, channels, disk, random, options, factory)
        super().__init__(channels.network.clock, random, options, disk, machine)
        self._options = options
        self._network = channels.network
        self._disk = disk
        self._detached = {executor.sandbox for executor in disk.ended}

    def start(self) -> None:
        """Start the daemon."""
        self._disk.host.processes.append(self)
        self._disk.daemon = self
        self.after(self._options.boot_seconds, self._listen)

    def _listen(self) -> None:
        self._network.listen(self._disk.host.name, AGENT_PORT, self)
        self.begin()

    def kill(self) -> None:
        """SIGKILL."""
        if self.running:
            self._disk.host.processes.remove(self)
            self._disk.daemon = None
            self._network.unlisten(self._disk.host.name, AGENT_PORT, self)
            super().kill()

    def tell(self, message: object) -> None:
        """What no master hears counts at none."""
        self._disk.exit_unheard |= self.master is None and isinstance(message, ExitedExecutor)
        super().tell(message)

    def browse(self, sandbox: str) -> tuple[str, ...] | None:
        """Return the names in a sandbox, or None for a 404.

        An agent does not show deleted sandboxes, or those of tasks that exited before it started.
        """
        executors = (*self._disk.ended, *self._disk.executors.values())
        latest = {virtual_sandbox_path(e.framework_id, e.executor_id): e.sandbox for e in executors}
        sandbox = latest.get(sandbox, sandbox)
        disk = self._disk.host.disk
        attached = {executor.sandbox for executor in executors} - self._detached - disk.orphaned
        if sandbox not in attached:
            return None
        prefix = f"{sandbox}/"
        inside = (path.removeprefix(prefix) for path in disk.paths if path.startswith(prefix))
        names = {"stderr", "stdout", *(path.partition("/")[0] for path in inside)}
        if any(path.startswith(prefix) for path in disk.taken_over):
            names.add(MOVED_FILE)
        return tuple(sorted(names))

    def receive(self, request: ExecutorCall, exchange: Exchange) -> None:
        """An executor's call over HTTP."""
        self.do(self._answer, request, exchange)

    def _answer(self, request: ExecutorCall, exchange: Exchange) -> None:
        try:
            validate_executor_call(request.body)
            executor = self.calls.caller(request.body)
        except Refused as refusal:
            exchange.reply(refusal)
            return
        exchange.reply(None)
        if request.stream is not None:
            stream = Wire(request.stream, request.take)
            self.calls.subscribe(executor, request.body["subscribe"], stream)
        else:
            self.calls.take(executor, request.body)


class _Machine:
    """What the rules ask of a machine."""

    def __init__(
        self,
        daemon: Agent,
        channels: Channels,
        disk: AgentDisk,
        random: Random,
        options: MesosOptions,
        factory: ExecutorFactory,
    ) -> None:
        self._daemon = daemon
        self._channels = channels
        self._disk = disk
        self._random = random
        self._options = options
        self._factory = factory

    def connect(self) -> Wire | None:
        network, name = self._channels.network, self._disk.host.name
        master = network.listener(*MASTER)
        if not isinstance(master, Master) or not network.connected(name, MASTER[0]):
            return None
        channel, daemon = self._channels.open(name, MASTER[0]), self._daemon
        there = Wire(channel.server, partial(daemon.do, daemon.hear))
        return Wire(channel.client, partial(master.do, master.from_agent, channel.server, there))

    def new_uuid(self) -> str:
        self._disk.updates_made += 1
        return f"{self._disk.host.name}-{self._disk.updates_made}"

    def prepare(self, executor: Executor) -> str:
        disk = self._disk
        disk.containers += 1
        executor.container_id = f"container-{disk.host.name}-{disk.containers}"
        executor.sandbox = (
            f"{WORK_DIR}/slaves/{disk.agent_id}/frameworks/{executor.framework_id}"
            f"/executors/{executor.executor_id}/runs/{executor.container_id}"
        )
        return ""

    def fetch(self, executor: Executor, done: Callable[[bool], None]) -> None:
        seconds = self._random.uniform(*self._options.fetch_seconds)
        self._daemon.after(seconds, self._fetched, executor, done)

    def _fetched(self, executor: Executor, done: Callable[[bool], None]) -> None:
        fails = executor.phase == "registering" and self._disk.launches_to_fail > 0
        self._disk.launches_to_fail -= fails
        done(not fails)

    def start(self, executor: Executor) -> bool:
        disk, options = self._disk, self._options
        volumes = [folder for kind in executor.first.amount.scalars if (folder := _folder(kind))]
        variables = executor.info["command"]["environment"]["variables"]
        executor.process = self._factory(
            Container(
                id=executor.container_id,
                channels=self._channels,
                host=disk.host,
                framework_id=executor.framework_id,
                executor_id=executor.executor_id,
                agent_id=disk.agent_id,
                sandbox=executor.sandbox,
                volume=volumes[0] if volumes else "",
                environment=tuple((one["name"], one["value"]) for one in variables),
                grace_seconds=executor.grace_seconds(options.shutdown_grace),
                recovery_timeout=options.recovery_timeout,
                backoff_max=options.reregistration_timeout,
                ended=partial(self._ended, executor),
            )
        )
        return True

    def _ended(self, executor: Executor, wait_status: int) -> None:
        """A container is empty; a daemon that runs soon notices, a later one looks for itself."""
        daemon = self._disk.daemon
        if daemon is not None:
            exited = daemon.executors.exited
            daemon.do(daemon.after, _REAPED_AFTER, exited, executor, wait_status)

    def runs(self, executor: Executor) -> bool:
        return executor.process is not None and executor.process.running

    def kill(self, executor: Executor) -> None:
        if executor.process is not None:
            executor.process.kill()

    def mount(self, executor: Executor, task: Task) -> None:
        """There is one volume at most, and it comes with the first task."""

    def delete_volume(self, kind: str) -> None:
        self._disk.delete(self._disk.host, _folder(kind))


def _folder(kind: str) -> str:
    """Where on its agent a volume is; "" if it is none."""
    if not volume_of(kind):
        return ""
    assert isinstance(kind, Tagged)
    return f"{WORK_DIR}/volumes/roles/{kind.tags['role']}/{volume_of(kind)}"
