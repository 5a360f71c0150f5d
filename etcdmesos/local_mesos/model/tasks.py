"""A task that is over never runs again, and an agent's disk outlives its daemon.

Tasks, executors and disks as masters and agents keep them, and what an agent needs of its machine.
Data and pure conversions; who may change them is decided elsewhere.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any, Literal, Protocol

from etcdmesos.local_mesos.model import resources
from etcdmesos.local_mesos.model.process import Json, Like, Stream
from etcdmesos.local_mesos.model.resources import Resources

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
_FINER = frozenset(
    {"TASK_UNREACHABLE", "TASK_DROPPED", "TASK_GONE", "TASK_GONE_BY_OPERATOR", "TASK_UNKNOWN"}
)

Key = tuple[str, str]
"""Framework id, and the id of a task or an executor."""


def terminal(state: str) -> bool:
    """Does a task in this state never run again?"""
    return state in TERMINAL_STATES


def capable(framework_info: Like, capability: str) -> bool:
    """Did the framework subscribe with this capability?"""
    return any(one.get("type") == capability for one in framework_info.get("capabilities", ()))


def legible(state: str, framework_info: Like) -> str:
    """The state as this framework is told it: without PARTITION_AWARE, many are TASK_LOST."""
    if state in _FINER and not capable(framework_info, "PARTITION_AWARE"):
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
    **more: Any,
) -> Json:
    """One TaskStatus; what is None is left out.  The master's own has no uuid: there is nothing to
    acknowledge."""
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
    result.update({name: value for name, value in more.items() if value is not None})
    return result


@dataclass(eq=False)
class Task:
    """One task.  `info` is its TaskInfo, as the master passes it on."""

    framework_id: str
    info: Like
    role: str
    state: str = "TASK_STAGING"
    statuses: list[Json] = field(default_factory=list)
    update_state: str = ""
    """Of the newest update that the scheduler was sent."""
    update_uuid: str = ""

    def __post_init__(self) -> None:
        self.id: str = self.info["task_id"]["value"]
        self.agent_id: str = self.info["agent_id"]["value"]
        executor = self.info.get("executor")
        self.executor_id: str = executor["executor_id"]["value"] if executor else ""
        """ "" for a command task: Mesos brings its executor along."""
        self.amount: Resources = resources.parse(self.info.get("resources", ()))

    @property
    def terminal(self) -> bool:
        """Is it over?"""
        return self.state in TERMINAL_STATES

    def reported(self) -> Task:
        """A copy for somebody else."""
        return Task(self.framework_id, self.info, self.role, self.state, list(self.statuses))

    def record(self, status: Like) -> None:
        """Keep a status; one that repeats the state replaces the one before."""
        kept = {name: value for name, value in status.items() if name != "data"}
        if self.statuses and self.statuses[-1]["state"] == kept["state"]:
            self.statuses.pop()
        self.statuses.append(kept)

    def last_said(self) -> Json:
        """What reconciliation tells, beside the state: its health, and where it runs."""
        found: Json = {}
        if self.statuses:
            found["healthy"] = self.statuses[-1].get("healthy")
        for one in reversed(self.statuses):
            if "container_status" in one:
                return {**found, "container_status": one["container_status"]}
        return found

    def for_state(self) -> Json:
        """As in /state and /tasks."""
        shown: Json = {
            "id": self.id,
            "name": self.info.get("name", ""),
            "framework_id": self.framework_id,
            "executor_id": self.executor_id,
            "slave_id": self.agent_id,
            "state": self.state,
            "resources": resources.summary(self.amount),
            "role": self.role,
            "statuses": [_status_for_state(status) for status in self.statuses],
        }
        if "labels" in self.info:
            shown["labels"] = self.info["labels"].get("labels", [])
        if "discovery" in self.info:
            shown["discovery"] = self.info["discovery"]
        return shown

    def for_operator(self) -> Json:
        """As in the v1 operator API."""
        shown: Json = {
            "name": self.info.get("name", ""),
            "task_id": {"value": self.id},
            "framework_id": {"value": self.framework_id},
        }
        if self.executor_id:
            shown["executor_id"] = {"value": self.executor_id}
        shown["agent_id"] = {"value": self.agent_id}
        shown["state"] = self.state
        shown["resources"] = self.info.get("resources", [])
        if self.statuses:
            shown["statuses"] = self.statuses
        if self.update_state:
            shown["status_update_state"] = self.update_state
            shown["status_update_uuid"] = self.update_uuid
        passed_on = ("labels", "discovery", "kill_policy", "health_check", "max_completion_time")
        return shown | {name: self.info[name] for name in passed_on if name in self.info}


def _status_for_state(status: Like) -> Json:
    shown: Json = {"state": status["state"], "timestamp": status.get("timestamp", 0.0)}
    if "labels" in status:
        shown["labels"] = status["labels"].get("labels", [])
    if "container_status" in status:
        inside = dict(status["container_status"])
        inside.pop("executor_pid", None)
        shown["container_status"] = inside
    if "healthy" in status:
        shown["healthy"] = status["healthy"]
    return shown


Phase = Literal["registering", "running", "terminating", "terminated"]


@dataclass
class Ending:
    """What is said of the tasks of an executor when it ends now."""

    state: str = "TASK_FAILED"
    reason: str = "REASON_EXECUTOR_TERMINATED"
    message: str = "Executor terminated"


@dataclass(eq=False)
class Executor:
    """One run of one executor, from its first task until every update of it is acknowledged."""

    framework_info: Json
    info: Json
    """ExecutorInfo."""
    role: str
    first: Task
    """The task that brought it."""
    container_id: str = ""
    sandbox: str = ""
    phase: Phase = "registering"
    process: Any = None
    """Its machine's; None while what it needs is fetched."""
    stream: Stream | None = None
    """To it; None while it is not subscribed."""
    queued: dict[str, Task] = field(default_factory=dict)
    launched: dict[str, Task] = field(default_factory=dict)
    completed: list[Task] = field(default_factory=list)
    seen: dict[str, None] = field(default_factory=dict)
    """The uuids of the updates taken."""
    ending: Ending = field(default_factory=Ending)
    silent: bool = False
    """Its framework is gone: nobody is told anything of it."""

    @property
    def framework_id(self) -> str:
        """Whose it is."""
        return str(self.framework_info["id"]["value"])

    @property
    def executor_id(self) -> str:
        """Its id; that of the task for a command task."""
        return str(self.info["executor_id"]["value"])

    @property
    def key(self) -> Key:
        return self.framework_id, self.executor_id

    @property
    def command(self) -> bool:
        """Whether Mesos brought it along for a command task."""
        return not self.first.executor_id

    @property
    def alive(self) -> bool:
        return self.phase != "terminated"

    @property
    def idle(self) -> bool:
        """Is there no task left that is not over?"""
        return not self.queued and all(task.terminal for task in self.launched.values())

    def grace_seconds(self, default: float) -> float:
        """How long it may take to obey SHUTDOWN."""
        period = self.info.get("shutdown_grace_period")
        return period["nanoseconds"] / 1e9 if period else default

    def amount(self) -> Resources:
        """Its own resources and those of its tasks that are not over."""
        own = resources.parse(self.info.get("resources", ()))
        living = [task.amount for task in self.launched.values() if not task.terminal]
        return resources.total([own, *living, *(task.amount for task in self.queued.values())])


@dataclass(eq=False)
class AgentDisk:
    """What an agent's daemon writes down."""

    info: Json
    """AgentInfo, without its id."""
    total: Resources
    """All that there is, with what is reserved of it."""
    agent_id: str = ""
    lives: int = 0
    executors: dict[Key, Executor] = field(default_factory=dict)
    updates: dict[Key, UpdateStream] = field(default_factory=dict)
    ended: list[Executor] = field(default_factory=list)
    """Whose sandboxes were not collected yet."""
    address: str = ""
    """The machine's address, if that is not its hostname."""

    @property
    def pid(self) -> str:
        """As libprocess names the daemon."""
        return f"slave(1)@{self.address or self.info['hostname']}:{self.info['port']}"

    def agent_info(self) -> Json:
        """With the id that a master gave."""
        return {**self.info, "id": {"value": self.agent_id}} if self.agent_id else self.info

    def frameworks(self) -> dict[str, Json]:
        """Those that have executors here."""
        return {one.framework_id: one.framework_info for one in self.executors.values()}


class Machine(Protocol):
    """What an agent's daemon can do."""

    def connect(self) -> Stream | None:
        """A connection to the leading master; None if nobody answers."""
        ...

    def new_uuid(self) -> str:
        """For a status update."""
        ...

    def prepare(self, executor: Executor) -> str:
        """Give it a container id and a sandbox.  Says why it can have none."""
        ...

    def fetch(self, executor: Executor, done: Callable[[bool], None]) -> None:
        """Fetch what it needs, and tell whether all came."""
        ...

    def start(self, executor: Executor) -> bool:
        """Start its process, whose end `Executors.exited` is told; False if there can be none."""
        ...

    def runs(self, executor: Executor) -> bool:
        """Whether its process does."""
        ...

    def kill(self, executor: Executor) -> None:
        """SIGKILL of everything in its container."""
        ...

    def mount(self, executor: Executor, task: Task) -> None:
        """Have it find the volumes of a further task."""
        ...

    def delete_volume(self, kind: str) -> None:
        """Delete what is on a volume that was destroyed."""
        ...
