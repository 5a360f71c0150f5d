"""An agent's process and its machine in the simulation, and the containers on it."""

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
from etcdmesos.local_mesos.model.resources import TaggedKind, volume_id_of
from etcdmesos.local_mesos.model.tasks import Executor, Task
from etcdmesos.mesos.master_state import virtual_sandbox_path
from etcdmesos.protocol.sandbox import MOVED_FILE
from etcdmesos.simulation.engine.channel import ChannelEnd, Channels
from etcdmesos.simulation.engine.hosts import Host
from etcdmesos.simulation.engine.network import Exchange
from etcdmesos.simulation.simulated.mesos.master import MASTER, ChannelStream, Master
from etcdmesos.simulation.simulated.mesos.options import AgentSpec, MesosOptions


class ExecutorProcess(Protocol):
    """The processes in a container: the executor and its children."""

    @property
    def running(self) -> bool: ...

    def kill(self) -> None:
        """Kill every process in the container, and call `Container.on_exit`."""
        ...


@frozen(kw_only=True, eq=False)
class Container:
    """The environment of an executor's process, and the callback that reports its exit."""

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
    """The environment variables that the scheduler set, without those of Mesos."""
    grace_seconds: float
    recovery_timeout: float
    backoff_max: float
    on_exit: Callable[[int], None] = field(repr=False)
    """The callback that takes the wait status: `status << 8`, or the number of the signal."""
    is_collectable: Callable[[], bool] = field(repr=False, default=lambda: True)
    """Whether the agent may delete the sandbox, which waits for the last acknowledgement."""


ExecutorFactory = Callable[[Container], ExecutorProcess]
"""A function that starts the executor's process in a container."""


AGENT_PORT = 5051
WORK_DIR = "/var/lib/mesos"
_REAP_DELAY_SECONDS = 0.05
"""Seconds until an agent notices that a container has ended."""


@frozen
class ExecutorCall:
    """A call of the v1 executor API.  For SUBSCRIBE, the events are sent on `stream`."""

    body: Json
    stream: ChannelEnd | None = None
    on_event: Callable[[Json], None] = lambda _event: None


def delete_below(host: Host, folder: str) -> None:
    """Delete all files under a folder on the host."""
    for path in host.disk.paths:
        if path.startswith(f"{folder}/"):
            host.disk.delete(path)


@dataclass(eq=False, kw_only=True)
class AgentDisk(tasks.AgentDisk):
    """An agent's checkpointed state, together with its simulated machine."""

    host: Host
    spec: AgentSpec
    container_count: int = 0
    update_count: int = 0
    launches_to_fail: int = 0
    """How many of the next containers will not start."""
    daemon: Agent | None = None
    """The running agent process, if any."""
    has_unreported_exit: bool = False
    """Whether the master may have missed an executor's exit, and still withhold its resources."""
    delete: Callable[[Host, str], object] = delete_below
    """The function that deletes a folder with its contents."""
    on_completed: Callable[[Host], object] = lambda _host: None
    """Called when a sandbox has become collectable."""

    def complete(self, executor: Executor) -> None:
        super().complete(executor)
        self.on_completed(self.host)

    def wipe_agent_state(self) -> None:
        """Forget the agent's ID, executors and updates.  Sandboxes and processes stay."""
        self.agent_id = ""
        for executor in self.executors.values():
            executor.launched.clear()
            self.completed_executors.append(executor)
        self.executors.clear()
        self.updates.clear()
        self.operations.clear()


class Agent(agent.Agent):
    """One run of a simulated agent process."""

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
        # Like a real agent, this one cannot browse sandboxes of executors that exited earlier.
        self._detached = {executor.sandbox for executor in disk.completed_executors}

    def start(self) -> None:
        """Start the daemon."""
        self._disk.host.processes.append(self)
        self._disk.daemon = self
        self.dispatch_after(self._options.boot_seconds, self._listen)

    def _listen(self) -> None:
        self._network.listen(self._disk.host.name, AGENT_PORT, self)
        self.recover_and_register()

    def kill(self) -> None:
        """Act on SIGKILL: stop listening and exit, but leave the containers running."""
        if self.running:
            self._disk.host.processes.remove(self)
            self._disk.daemon = None
            self._network.unlisten(self._disk.host.name, AGENT_PORT, self)
            super().kill()

    def send_to_master(self, message: object) -> None:
        """Send a message to the master.

        Without a master it is lost; remember if it reported an executor's exit, whose resources the
        master may then withhold.
        """
        if self.master is None and isinstance(message, ExitedExecutor):
            self._disk.has_unreported_exit = True
        super().send_to_master(message)

    def browse(self, sandbox: str) -> tuple[str, ...] | None:
        """Return the names in a sandbox, or None for a 404.

        An agent does not show deleted sandboxes, or those of tasks that exited before it started.
        """
        executors = (*self._disk.completed_executors, *self._disk.executors.values())
        # `sandbox` may be Mesos' virtual path for an executor's latest run.
        real_paths = {
            virtual_sandbox_path(e.framework_id, e.executor_id): e.sandbox for e in executors
        }
        sandbox = real_paths.get(sandbox, sandbox)
        disk = self._disk.host.disk
        browsable = {executor.sandbox for executor in executors} - self._detached - disk.orphaned
        if sandbox not in browsable:
            return None
        prefix = f"{sandbox}/"
        inside = (path.removeprefix(prefix) for path in disk.paths if path.startswith(prefix))
        names = {"stderr", "stdout", *(path.partition("/")[0] for path in inside)}
        # A task that takes over this sandbox's data leaves a file with the new location.
        if any(path.startswith(prefix) for path in disk.moved_paths):
            names.add(MOVED_FILE)
        return tuple(sorted(names))

    def receive(self, request: ExecutorCall, exchange: Exchange) -> None:
        """Handle an executor's HTTP call, or defer it while the process is paused."""
        self.dispatch(self._handle_request, request, exchange)

    def _handle_request(self, request: ExecutorCall, exchange: Exchange) -> None:
        """Answer an executor's call with a refusal, or with None for success and carry it out."""
        try:
            validate_executor_call(request.body)
            executor = self.calls.calling_executor(request.body)
        except Refused as refusal:
            exchange.reply(refusal)
            return
        exchange.reply(None)
        if request.stream is not None:
            stream = ChannelStream(request.stream, request.on_event)
            self.calls.subscribe(executor, request.body["subscribe"], stream)
        else:
            self.calls.handle_call(executor, request.body)


class _Machine:
    """The simulated implementation of the model's `Machine`."""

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

    def connect(self) -> ChannelStream | None:
        """Connect to the leading master.  Return None if it is down or unreachable."""
        network = self._channels.network
        host = self._disk.host.name
        master = network.listener(*MASTER)
        # Mesos' master answers on a connection of its own, which may be blocked.
        if not isinstance(master, Master) or not network.is_open(host, MASTER[0]):
            return None
        channel = self._channels.open(host, MASTER[0])
        master.track_connection(channel.server)
        daemon = self._daemon
        # Each direction has its own stream, whose callback runs at the receiving end.
        master_to_agent = ChannelStream(
            channel.server, partial(daemon.dispatch, daemon.on_master_message)
        )
        return ChannelStream(
            channel.client,
            partial(master.dispatch, master.on_agent_message, master_to_agent),
        )

    def new_uuid(self) -> str:
        self._disk.update_count += 1
        return f"{self._disk.host.name}-{self._disk.update_count}"

    def prepare(self, executor: Executor) -> str:
        """Give the executor a container ID and a sandbox.  Return "", which means no error."""
        disk = self._disk
        disk.container_count += 1
        executor.container_id = f"container-{disk.host.name}-{disk.container_count}"
        executor.sandbox = (
            f"{WORK_DIR}/slaves/{disk.agent_id}/frameworks/{executor.framework_id}"
            f"/executors/{executor.executor_id}/runs/{executor.container_id}"
        )
        return ""

    def fetch(self, executor: Executor, done: Callable[[bool], None]) -> None:
        """Simulate fetching the executor's URIs, which takes a random time."""
        seconds = self._random.uniform(*self._options.fetch_seconds)
        self._daemon.dispatch_after(seconds, self._finish_fetch, executor, done)

    def _finish_fetch(self, executor: Executor, done: Callable[[bool], None]) -> None:
        """Report the fetch as successful, unless an injected launch failure is pending."""
        fails = executor.phase == "registering" and self._disk.launches_to_fail > 0
        if fails:
            self._disk.launches_to_fail -= 1
        done(not fails)

    def start(self, executor: Executor) -> bool:
        """Start the executor in a simulated container.  This always succeeds."""
        disk = self._disk
        options = self._options
        volumes = [
            folder
            for kind in executor.first_task.amount.scalars
            if (folder := _volume_folder(kind))
        ]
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
                environment=tuple((variable["name"], variable["value"]) for variable in variables),
                grace_seconds=executor.grace_seconds(options.shutdown_grace),
                recovery_timeout=options.recovery_timeout,
                backoff_max=options.reregistration_timeout,
                on_exit=partial(self._on_container_exit, executor),
                is_collectable=lambda: executor in disk.completed_executors,
            )
        )
        return True

    def _on_container_exit(self, executor: Executor, wait_status: int) -> None:
        """Report the exit to the agent after a delay.  If it is down, its recovery finds out."""
        daemon = self._disk.daemon
        # An agent does not watch the containers of its former ID.
        if daemon is not None and executor not in self._disk.completed_executors:
            exited = daemon.executors.on_exit
            daemon.dispatch(
                daemon.dispatch_after, _REAP_DELAY_SECONDS, exited, executor, wait_status
            )

    def runs(self, executor: Executor) -> bool:
        return executor.process is not None and executor.process.running

    def kill(self, executor: Executor) -> None:
        if executor.process is not None:
            executor.process.kill()

    def mount(self, executor: Executor, task: Task) -> None:
        """Do nothing: an executor has at most one volume, which comes with its first task."""

    def delete_volume(self, kind: str) -> None:
        """Delete the files of the persistent volume whose resource key is `kind`."""
        self._disk.delete(self._disk.host, _volume_folder(kind))


def _volume_folder(kind: str) -> str:
    """Return the folder of the volume whose resource key is `kind`, or "" if it is no volume."""
    if not volume_id_of(kind):
        return ""
    assert isinstance(kind, TaggedKind)
    if mount := kind.tags["disk"].get("source", {}).get("mount"):
        return str(mount["root"])  # the volume is the whole disk, whatever its ID
    return f"{WORK_DIR}/volumes/roles/{kind.tags['role']}/{volume_id_of(kind)}"
