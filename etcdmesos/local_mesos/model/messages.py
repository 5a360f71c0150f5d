"""The messages between master and agent, named as in Mesos, and the retry of status updates.

An agent sends one update per task at a time, and repeats it until the scheduler acknowledges it.
"""

from collections.abc import Callable

from attrs import define, field, frozen

from etcdmesos.local_mesos.model.process import Daemon, Json, JsonView
from etcdmesos.local_mesos.model.resources import Resources
from etcdmesos.local_mesos.model.tasks import Key, Task, keys_of_framework

# From the agent


@frozen(kw_only=True)
class RegisterSlave:
    """An agent's request to register, with its resources and everything that it runs."""

    info: Json
    """The AgentInfo.  It has an `id` if a master has assigned one."""
    pid: str
    run_number: int
    """The number of this run of the agent process.  It identifies a repeated request."""
    total: Resources = field(repr=False)
    """All of the agent's resources, including the reserved ones."""
    tasks: tuple[Task, ...] = ()
    executors: tuple[tuple[Key, JsonView, str], ...] = ()
    """The key, ExecutorInfo and role of each live executor."""
    frameworks: tuple[Json, ...] = ()


class ReregisterSlave(RegisterSlave):
    """The request to register of an agent that already has an ID."""


@frozen
class PongSlave:
    """An agent's reply to a ping."""


@frozen
class UnregisterSlave:
    """An agent leaves the cluster, because its process received SIGUSR1."""


@frozen
class StatusUpdate:
    """A status update for the scheduler, with the task's latest state, which may be newer."""

    framework_id: str
    status: Json
    latest_state: str


@frozen
class UpdateOperationStatus:
    framework_id: str
    status: Json


@frozen
class UpdateSlave:
    """An agent that has just registered lists the unacknowledged results of its operations."""

    operations: dict[Key, Json]


@frozen
class ExecutorToFramework:
    framework_id: str
    executor_id: str
    data: str


@frozen
class ExitedExecutor:
    """An executor's process exited."""

    framework_id: str
    executor_id: str
    status: int
    """The wait status, as wait(2) returns it."""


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
class DrainSlave:
    """The agent must kill all its tasks."""


@frozen
class PingSlave:
    connected: bool
    """Whether the master counts the agent as connected."""


@frozen
class RunTask:
    framework_info: Json
    task: Json
    executor: Json
    """The ExecutorInfo.  Mesos generates it for a command task."""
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
    """An offer operation converts the agent's resources `before` into `after`."""

    before: Resources
    after: Resources
    key: Key | None
    """The IDs of the framework and the operation, if the framework wants the result."""


@frozen
class AcknowledgeOperationStatus:
    key: Key
    uuid: Json


@frozen
class ReconcileOperations:
    """The agent must report each of these operations as dropped, unless it has received it."""

    keys: tuple[Key, ...]


@define(eq=False)
class UpdateStream:
    """A task's unacknowledged status updates, oldest first.  Only the oldest is being sent."""

    framework_id: str
    pending: list[Json] = field(factory=list)
    interval: float = 0.0
    attempt: int = 0


class StatusUpdateManager:
    """Sends and retries the checkpointed status updates of an agent's tasks, or its operations."""

    def __init__(
        self,
        daemon: Daemon,
        send: Callable[[StatusUpdate], None],
        streams: dict[Key, UpdateStream],
        retry: float,
        retry_max: float,
    ) -> None:
        """`streams` has the unacknowledged updates by (framework ID, task ID).

        `send` passes an update to the master, and `daemon` runs the agent's retry timers.
        """
        self._daemon = daemon
        self._send = send
        self._streams = streams
        self._first_retry_seconds = retry
        self._max_retry_seconds = retry_max
        self.paused = True
        """Whether sending is paused, because the agent has no master."""

    def add(self, framework_id: str, status: Json) -> None:
        """Queue an update, and send it at once unless an earlier one of its task is pending."""
        key = (framework_id, (status.get("task_id") or status["operation_id"])["value"])
        stream = self._streams.get(key)
        if stream is None:
            stream = self._streams[key] = UpdateStream(framework_id)
        stream.pending.append(status)
        if len(stream.pending) == 1:
            self._forward(stream)

    def acknowledge(self, framework_id: str, task_id: str, uuid: str | Json) -> Json | None:
        """Remove the acknowledged update, and send the task's next one.

        Returns the acknowledged update, or None if `uuid` is not that of the oldest pending one.
        """
        key = (framework_id, task_id)
        stream = self._streams.get(key)
        if stream is None or stream.pending[0]["uuid"] != uuid:
            return None
        head = stream.pending.pop(0)
        stream.interval = 0.0  # resets the backoff between retries
        if stream.pending:
            self._forward(stream)
        else:
            del self._streams[key]
        return head

    def drop_framework(self, framework_id: str) -> None:
        """Discard the updates of a removed framework, which will never acknowledge them."""
        for key in keys_of_framework(self._streams, framework_id):
            del self._streams[key]

    def resume(self) -> None:
        """Resume sending, and resend each task's oldest pending update."""
        self.paused = False
        for stream in list(self._streams.values()):
            stream.interval = 0.0
            self._forward(stream)

    def resend_now(self, task_id: str) -> bool:
        """Resend a task's pending update before its retry is due.  Return whether one was sent."""
        for (_, stream_task_id), stream in self._streams.items():
            if stream_task_id == task_id and not self.paused:
                self._send_oldest(stream)
                return True
        return False

    def _send_oldest(self, stream: UpdateStream) -> None:
        # The master needs the newest state before the scheduler has it.
        latest = stream.pending[-1]["state"]
        self._send(StatusUpdate(stream.framework_id, stream.pending[0], latest))

    def _forward(self, stream: UpdateStream) -> None:
        """Send the stream's oldest update, and schedule a retry with exponential backoff."""
        if self.paused:
            return
        self._send_oldest(stream)
        stream.interval = min(
            stream.interval * 2 or self._first_retry_seconds, self._max_retry_seconds
        )
        stream.attempt += 1
        head = stream.pending[0]
        self._daemon.dispatch_after(
            stream.interval, self._retry_if_unacknowledged, stream, head, stream.attempt
        )

    def _retry_if_unacknowledged(self, stream: UpdateStream, status: Json, attempt: int) -> None:
        """Resend `status` if it is still pending, and no later send has set its own retry timer."""
        if stream.pending and stream.pending[0] is status and stream.attempt == attempt:
            self._forward(stream)
