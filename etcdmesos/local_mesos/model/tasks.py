"""Records of tasks, executors and an agent's disk, and the agent's interface to its machine.

A terminal task never runs again, and an agent's disk outlives the agent process.  This module holds
only data and pure conversions.
"""

from collections.abc import Callable, Iterable
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any, Literal, Protocol

from etcdmesos.local_mesos.model import resources
from etcdmesos.local_mesos.model.process import Json, JsonView, Stream
from etcdmesos.local_mesos.model.resources import Resources

# Not lazy: defining a class with fields would import it, in a cycle.
if TYPE_CHECKING:
    from etcdmesos.local_mesos.model.messages import UpdateStream

TERMINAL_STATES = frozenset(
    {
        "TASK_FINISHED",
        "TASK_FAILED",
        "TASK_KILLED",
        "TASK_ERROR",
        "TASK_LOST",
        "TASK_DROPPED",
        "TASK_GONE",
        "TASK_GONE_BY_OPERATOR",
    }
)
_PARTITION_AWARE_STATES = frozenset(
    {"TASK_UNREACHABLE", "TASK_DROPPED", "TASK_GONE", "TASK_GONE_BY_OPERATOR", "TASK_UNKNOWN"}
)

Key = tuple[str, str]
"""A framework ID, and the ID of a task, an executor or an operation."""


def keys_of_framework(keys: Iterable[Key], framework_id: str) -> list[Key]:
    """Return those (framework ID, task or executor ID) pairs that belong to this framework."""
    return [(owner, item_id) for owner, item_id in keys if owner == framework_id]


def is_terminal(state: str) -> bool:
    """Return whether a task in this state will never run again."""
    return state in TERMINAL_STATES


def has_capability(framework_info: JsonView, capability: str) -> bool:
    """Return whether the framework subscribed with this capability."""
    return any(item.get("type") == capability for item in framework_info.get("capabilities", ()))


def state_for_framework(state: str, framework_info: JsonView) -> str:
    """Return `state`, or TASK_LOST if it needs PARTITION_AWARE and the framework lacks that."""
    if state in _PARTITION_AWARE_STATES and not has_capability(framework_info, "PARTITION_AWARE"):
        return "TASK_LOST"
    return state


def status(
    task_id: str,
    state: str,
    *,
    message: str | None = None,
    source: str = "SOURCE_MASTER",
    reason: str | None = None,
    agent_id: str | None = None,
    executor_id: str | None = None,
    timestamp: float | None = None,
    **extra_fields: Any,
) -> Json:
    """Build a TaskStatus, omitting the fields that are None.

    A status that the master generates has no uuid, because it needs no acknowledgement.
    """
    result: Json = {"task_id": {"value": task_id}, "state": state}
    if message is not None:
        result["message"] = message
    result["source"] = source
    if reason is not None:
        result["reason"] = reason
    if agent_id is not None:
        result["agent_id"] = {"value": agent_id}
    if executor_id is not None:
        result["executor_id"] = {"value": executor_id}
    if timestamp is not None:
        result["timestamp"] = timestamp
    result.update({name: value for name, value in extra_fields.items() if value is not None})
    return result


def operation_status(operation_id: str, state: str, agent_id: str = "", text: str = "") -> Json:
    """Build an OperationStatus that needs no acknowledgement."""
    fields = {"agent_id": agent_id and {"value": agent_id}, "message": text}
    present = {name: value for name, value in fields.items() if value}
    return {"operation_id": {"value": operation_id}, "state": state, **present}


@dataclass(eq=False)
class Task:
    """One task.  `info` is its TaskInfo, as the master passes it on."""

    framework_id: str
    info: JsonView
    role: str
    state: str = "TASK_STAGING"
    statuses: list[Json] = field(default_factory=list)
    update_state: str = ""
    """The state in the latest update that was sent to the scheduler."""
    update_uuid: str = ""

    def __post_init__(self) -> None:
        self.id: str = self.info["task_id"]["value"]
        self.agent_id: str = self.info["agent_id"]["value"]
        executor = self.info.get("executor")
        self.executor_id: str = executor["executor_id"]["value"] if executor else ""
        """The executor's ID.  It is empty for a command task, whose executor Mesos provides."""
        self.amount: Resources = resources.parse(self.info.get("resources", ()))

    @property
    def terminal(self) -> bool:
        """Return whether the task will never run again."""
        return self.state in TERMINAL_STATES

    def copy_for_master(self) -> Task:
        """Return a copy of the task for the agent to report when it registers."""
        return Task(self.framework_id, self.info, self.role, self.state, list(self.statuses))

    def record_status(self, status: JsonView) -> None:
        """Store a status without its data.  It replaces the last one if the state is the same."""
        kept = {name: value for name, value in status.items() if name != "data"}
        if self.statuses and self.statuses[-1]["state"] == kept["state"]:
            self.statuses.pop()
        self.statuses.append(kept)

    def reconciliation_fields(self) -> Json:
        """Return the latest health and container status, which reconciliation reports."""
        fields: Json = {}
        if self.statuses:
            fields["healthy"] = self.statuses[-1].get("healthy")
        for task_status in reversed(self.statuses):
            if "container_status" in task_status:
                return {**fields, "container_status": task_status["container_status"]}
        return fields

    def to_state_json(self) -> Json:
        """Return the task in the format of /state and /tasks."""
        result: Json = {
            "id": self.id,
            "name": self.info.get("name", ""),
            "framework_id": self.framework_id,
            "executor_id": self.executor_id,
            "slave_id": self.agent_id,
            "state": self.state,
            "resources": resources.summary(self.amount),
            "role": self.role,
            "statuses": [_status_for_state_endpoint(status) for status in self.statuses],
        }
        if "labels" in self.info:
            result["labels"] = self.info["labels"].get("labels", [])
        if "discovery" in self.info:
            result["discovery"] = self.info["discovery"]
        return result

    def to_operator_json(self) -> Json:
        """Return the task in the format of the v1 operator API."""
        result: Json = {
            "name": self.info.get("name", ""),
            "task_id": {"value": self.id},
            "framework_id": {"value": self.framework_id},
        }
        if self.executor_id:
            result["executor_id"] = {"value": self.executor_id}
        result["agent_id"] = {"value": self.agent_id}
        result["state"] = self.state
        result["resources"] = self.info.get("resources", [])
        if self.statuses:
            result["statuses"] = self.statuses
        if self.update_state:
            result["status_update_state"] = self.update_state
            result["status_update_uuid"] = self.update_uuid
        copied = ("labels", "discovery", "kill_policy", "health_check", "max_completion_time")
        return result | {name: self.info[name] for name in copied if name in self.info}


def _status_for_state_endpoint(status: JsonView) -> Json:
    """Reduce a TaskStatus to the fields that the /state endpoint shows."""
    result: Json = {"state": status["state"], "timestamp": status.get("timestamp", 0.0)}
    if "labels" in status:
        result["labels"] = status["labels"].get("labels", [])
    if "container_status" in status:
        container_status = dict(status["container_status"])
        container_status.pop("executor_pid", None)
        result["container_status"] = container_status
    if "healthy" in status:
        result["healthy"] = status["healthy"]
    return result


Phase = Literal["registering", "running", "terminating", "terminated"]


@dataclass
class Termination:
    """The status that the agent reports for a task that it ends, or whose executor exits."""

    state: str = "TASK_FAILED"
    reason: str = "REASON_EXECUTOR_TERMINATED"
    message: str = "Executor terminated"


@dataclass(eq=False)
class Executor:
    """One run of one executor, from its first task until every update of it is acknowledged."""

    framework_info: Json
    info: Json
    """The ExecutorInfo."""
    role: str
    first_task: Task
    """The task that caused the executor's launch."""
    container_id: str = ""
    sandbox: str = ""
    phase: Phase = "registering"
    process: Any = None
    """The machine's handle for the process.  It is None until the fetch has finished."""
    stream: Stream | None = None
    """The event stream to the executor.  It is None while the executor is not subscribed."""
    queued: dict[str, Task] = field(default_factory=dict)
    launched: dict[str, Task] = field(default_factory=dict)
    completed: list[Task] = field(default_factory=list)
    seen_update_uuids: dict[str, None] = field(default_factory=dict)
    """The uuids of the status updates that the agent has accepted."""
    termination: Termination = field(default_factory=Termination)
    updates_suppressed: bool = False
    """Whether the agent no longer reports its tasks, for example after a framework's removal."""

    @property
    def framework_id(self) -> str:
        return str(self.framework_info["id"]["value"])

    @property
    def executor_id(self) -> str:
        """Return the executor's ID, which is the task's ID for a command task."""
        return str(self.info["executor_id"]["value"])

    @property
    def key(self) -> Key:
        return self.framework_id, self.executor_id

    @property
    def is_command_executor(self) -> bool:
        """Return whether Mesos provided this executor for a command task."""
        return not self.first_task.executor_id

    @property
    def alive(self) -> bool:
        return self.phase != "terminated"

    @property
    def idle(self) -> bool:
        """Return whether no task is queued and all launched tasks are terminal."""
        return not self.queued and all(task.terminal for task in self.launched.values())

    def grace_seconds(self, default: float) -> float:
        """Return how long the executor may take to exit after SHUTDOWN."""
        period = self.info.get("shutdown_grace_period")
        return period["nanoseconds"] / 1e9 if period else default

    def total_resources(self) -> Resources:
        """Return the resources of the executor and of its non-terminal tasks."""
        own = resources.parse(self.info.get("resources", ()))
        active = [task.amount for task in self.launched.values() if not task.terminal]
        return resources.total([own, *active, *(task.amount for task in self.queued.values())])


@dataclass(eq=False)
class AgentDisk:
    """The state that an agent checkpoints, and recovers after a restart."""

    info: Json
    """The AgentInfo, without its ID."""
    total: Resources
    """All of the agent's resources, including the reserved ones."""
    agent_id: str = ""
    run_count: int = 0
    executors: dict[Key, Executor] = field(default_factory=dict)
    updates: dict[Key, UpdateStream] = field(default_factory=dict)
    operations: dict[Key, UpdateStream] = field(default_factory=dict)
    """The results of operations, until they are acknowledged."""
    completed_executors: list[Executor] = field(default_factory=list)
    """The terminated executors whose sandboxes have not been garbage collected yet."""
    address: str = ""
    """The machine's address, if that is not its hostname."""

    @property
    def pid(self) -> str:
        """Return the agent's libprocess PID."""
        return f"slave(1)@{self.address or self.info['hostname']}:{self.info['port']}"

    def complete(self, executor: Executor) -> None:
        """Leave an executor's sandbox to the garbage collection."""
        self.completed_executors.append(executor)

    def agent_info(self) -> Json:
        """Return the AgentInfo, with the agent's ID if a master has assigned one."""
        return {**self.info, "id": {"value": self.agent_id}} if self.agent_id else self.info

    def frameworks(self) -> dict[str, Json]:
        """Return the FrameworkInfo of each framework that has executors here, by ID."""
        return {
            executor.framework_id: executor.framework_info for executor in self.executors.values()
        }


class Machine(Protocol):
    """The I/O that an agent performs on its machine."""

    def connect(self) -> Stream | None:
        """Connect to the leading master.  Return None if it is unreachable."""
        ...

    def new_uuid(self) -> str:
        """Return a new uuid for a status update."""
        ...

    def prepare(self, executor: Executor) -> str:
        """Give the executor a container ID and a sandbox.  Return an error message, or ""."""
        ...

    def fetch(self, executor: Executor, done: Callable[[bool], None]) -> None:
        """Fetch the executor's URIs, then call `done` with whether all succeeded."""
        ...

    def start(self, executor: Executor) -> bool:
        """Start the executor's process, and return whether that succeeded.

        The machine reports the exit of the process to `Executors.on_exit`.
        """
        ...

    def runs(self, executor: Executor) -> bool:
        """Return whether the executor's process is running."""
        ...

    def kill(self, executor: Executor) -> None:
        """Send SIGKILL to every process in the executor's container."""
        ...

    def mount(self, executor: Executor, task: Task) -> None:
        """Make the volumes of an additional task available in the executor's sandbox."""
        ...

    def delete_volume(self, kind: str) -> None:
        """Delete the contents of the destroyed volume whose resource key is `kind`."""
        ...
