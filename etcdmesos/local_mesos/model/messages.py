"""Of a task's status updates one is on its way to the scheduler, until that acknowledges it.

Here is what a master and an agent say to each other, by the names that Mesos' own messages have,
and how updates are repeated.
"""

from __future__ import annotations

from collections.abc import Callable

from attrs import define, field, frozen

from etcdmesos.local_mesos.model.process import Daemon, Json, Like
from etcdmesos.local_mesos.model.resources import Resources
from etcdmesos.local_mesos.model.tasks import Key, Task

# From the agent


@frozen(kw_only=True)
class RegisterSlave:
    """What an agent says of itself, for the first time or again."""

    info: Json
    """AgentInfo; has an `id` if a master ever gave one."""
    pid: str
    life: int
    """Which life of its daemon this is; that one may ask twice."""
    total: Resources = field(repr=False)
    """All that it has, with what is reserved of it."""
    tasks: tuple[Task, ...] = ()
    executors: tuple[tuple[Key, Like, str], ...] = ()
    """Of those that live: whose they are, ExecutorInfo and role."""
    frameworks: tuple[Json, ...] = ()


class ReregisterSlave(RegisterSlave):
    """The same, of an agent that has an id."""


@frozen
class PongSlave:
    """It lives."""


@frozen
class UnregisterSlave:
    """Good-bye: its daemon was sent SIGUSR1."""


@frozen
class StatusUpdate:
    """An update on its way to the scheduler, and the newest state, which may be later."""

    framework_id: str
    status: Json
    latest_state: str


@frozen
class ExecutorToFramework:
    framework_id: str
    executor_id: str
    data: str


@frozen
class ExitedExecutor:
    """An executor's process ended."""

    framework_id: str
    executor_id: str
    status: int
    """As wait(2) has it."""


# From the master


@frozen
class SlaveRegistered:
    agent_id: str
    total_ping_timeout: float
    """Seconds without a ping after which the master is gone."""


@frozen
class Shutdown:
    """The master will never take this agent back."""


@frozen
class PingSlave:
    connected: bool
    """Whether the master counts the agent as connected."""


@frozen
class RunTask:
    framework_info: Json
    task: Json
    executor: Json
    """Made by Mesos for a command task."""
    role: str


@frozen
class KillTask:
    framework_id: str
    task_id: str
    kill_policy: Json | None = None


@frozen
class ShutdownExecutor:
    framework_id: str
    executor_id: str


@frozen
class ShutdownFramework:
    framework_id: str


@frozen
class FrameworkToExecutor:
    framework_id: str
    executor_id: str
    data: str


@frozen
class StatusUpdateAcknowledgement:
    framework_id: str
    task_id: str
    uuid: str


@frozen
class UpdateFramework:
    """A scheduler of a known framework subscribed."""

    framework_info: Json


@frozen
class ApplyOperation:
    """Resources of the agent, as they were and as they are now."""

    before: Resources
    after: Resources


@define(eq=False)
class UpdateStream:
    """What a task's scheduler has not acknowledged yet, oldest first; one is on its way."""

    framework_id: str
    pending: list[Json] = field(factory=list)
    interval: float = 0.0
    attempt: int = 0


class Updates:
    """All update streams of one life of an agent, on the streams that its disk keeps."""

    def __init__(
        self,
        daemon: Daemon,
        send: Callable[[StatusUpdate], None],
        streams: dict[Key, UpdateStream],
        retry: float,
        retry_max: float,
    ) -> None:
        self._daemon = daemon
        self._send = send
        self._streams = streams
        self._retry = retry
        self._retry_max = retry_max
        self.paused = True
        """There is no master."""

    def add(self, framework_id: str, status: Json) -> None:
        """Take an update; it is sent at once if none of its task is on its way."""
        key = (framework_id, status["task_id"]["value"])
        stream = self._streams.get(key)
        if stream is None:
            stream = self._streams[key] = UpdateStream(framework_id)
        stream.pending.append(status)
        if len(stream.pending) == 1:
            self._forward(stream)

    def acknowledge(self, framework_id: str, task_id: str, uuid: str) -> Json | None:
        """Take an acknowledgement; the update it was for, None if it was for none."""
        key = (framework_id, task_id)
        stream = self._streams.get(key)
        if stream is None or stream.pending[0]["uuid"] != uuid:
            return None
        head = stream.pending.pop(0)
        stream.interval = 0.0
        if stream.pending:
            self._forward(stream)
        else:
            del self._streams[key]
        return head

    def drop_framework(self, framework_id: str) -> None:
        """Nobody is there to acknowledge any more."""
        for key in [key for key in self._streams if key[0] == framework_id]:
            del self._streams[key]

    def resume(self) -> None:
        """There is a master again: send what is on its way once more."""
        self.paused = False
        for stream in list(self._streams.values()):
            stream.interval = 0.0
            self._forward(stream)

    def repeat(self, task_id: str) -> bool:
        """Send a task's update once more though it is not due; whether there is one."""
        for (_, one), stream in self._streams.items():
            if one == task_id and not self.paused:
                self._say(stream)
                return True
        return False

    def _say(self, stream: UpdateStream) -> None:
        # The master needs the newest state before the scheduler has it.
        latest = stream.pending[-1]["state"]
        self._send(StatusUpdate(stream.framework_id, stream.pending[0], latest))

    def _forward(self, stream: UpdateStream) -> None:
        if self.paused:
            return
        self._say(stream)
        stream.interval = min(stream.interval * 2 or self._retry, self._retry_max)
        stream.attempt += 1
        head = stream.pending[0]
        self._daemon.after(stream.interval, self._again, stream, head, stream.attempt)

    def _again(self, stream: UpdateStream, status: Json, attempt: int) -> None:
        if stream.pending and stream.pending[0] is status and stream.attempt == attempt:
            self._forward(stream)
