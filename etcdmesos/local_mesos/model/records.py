"""A master's records of frameworks, agents, offers and tasks.  This module decides nothing.

A master failover loses the `MasterRecords`.  Only the `Registry` passes to the next master.
"""

from collections.abc import Iterator
from dataclasses import dataclass, field

from etcdmesos.local_mesos.model import resources
from etcdmesos.local_mesos.model.process import Json, JsonView, Stream, Timer
from etcdmesos.local_mesos.model.resources import UNRESERVED_ROLE, Resources
from etcdmesos.local_mesos.model.tasks import Key, Task, has_capability
from etcdmesos.mesos.offers import Unavailability

COMPLETED_TASKS_MAX = 1000
COMPLETED_FRAMEWORKS_MAX = 50


# The version of the Mesos release that the model imitates.
VERSION: Json = {
    "build_date": "2020-11-24 15:38:37",
    "build_time": 1606232317.0,
    "build_user": "ubuntu",
    "git_sha": "04bc7ee1984d86fbb0bd782ccc69ce44c13ae4b9",
    "git_tag": "1.11.0",
    "version": "1.11.0",
}

# The operator API puts the same fields in another order.
VERSION_INFO: Json = {"version": VERSION["version"], **VERSION}

AGENT_CAPABILITIES = [
    "MULTI_ROLE",
    "HIERARCHICAL_ROLE",
    "RESERVATION_REFINEMENT",
    "RESOURCE_PROVIDER",
    "RESIZE_VOLUME",
    "AGENT_OPERATION_FEEDBACK",
    "AGENT_DRAINING",
    "TASK_RESOURCE_LIMITS",
]


@dataclass(eq=False)
class Offer:
    """Resources of one agent, offered to one framework until it accepts or declines them."""

    id: str
    framework_id: str
    agent_id: str
    role: str
    resources: Resources
    shares_ports: bool = False
    """Whether an operation on another offer has yielded some of the same ports.  The allocator
    keeps ports as a set, so it has counted them once, and cannot take them back twice."""


@dataclass(frozen=True)
class Filter:
    """An offer filter: until it expires, no subset of `resources` is offered again."""

    resources: Resources
    expires: float


@dataclass(eq=False)
class Framework:
    """One framework, connected or not."""

    id: str
    info: Json
    registered_time: float
    stream: Stream | None = None
    """The event stream to the scheduler.  None means that the framework is disconnected."""
    stream_id: str = ""
    roles: list[str] = field(init=False)
    recovered: bool = False
    """Whether only agents reported the framework, and no scheduler has subscribed here yet."""
    reregistered_time: float | None = None
    unregistered_time: float = 0.0
    suppressed: set[str] = field(default_factory=set)
    """The roles in which the framework has suppressed offers."""
    offer_count: int = 0
    """The number of offers that the framework has received."""
    filters: dict[tuple[str, str], list[Filter]] = field(default_factory=dict)
    """The offer filters, by agent ID and role."""
    completed: list[Task] = field(default_factory=list)
    unreachable: dict[str, Task] = field(default_factory=dict)
    failover_timer: Timer | None = None

    def __post_init__(self) -> None:
        self.update_info(self.info)

    @property
    def connected(self) -> bool:
        """Return whether a scheduler is subscribed."""
        return self.stream is not None

    def has_capability(self, capability: str) -> bool:
        """Return whether the framework subscribed with this capability."""
        return has_capability(self.info, capability)

    def update_info(self, info: Json) -> None:
        """Store the FrameworkInfo, and read its `roles`, or its `role` without MULTI_ROLE."""
        self.info = info
        multi_role = self.has_capability("MULTI_ROLE")
        self.roles = info.get("roles", []) if multi_role else [info.get("role", UNRESERVED_ROLE)]

    def send(self, kind: str, body: Json | None = None) -> None:
        """Send an event to the scheduler.  The event is lost if the framework is disconnected."""
        if self.stream is not None:
            self.stream.send({"type": kind} if body is None else {"type": kind, kind.lower(): body})

    def report_operation(self, status: Json) -> None:
        """Send the status of an operation to the scheduler."""
        self.send("UPDATE_OPERATION_STATUS", {"status": status})

    def to_operator_json(self) -> Json:
        """Return the framework in the format of the v1 operator API."""
        reregistered_time = self.reregistered_time or self.registered_time
        return {
            "framework_info": self.info,
            "active": self.connected,
            "connected": self.connected,
            "recovered": self.recovered,
            "registered_time": {"nanoseconds": int(self.registered_time * 1e9)},
            "reregistered_time": {"nanoseconds": int(reregistered_time * 1e9)},
            "unregistered_time": {"nanoseconds": int(self.unregistered_time * 1e9)},
        }

    def add_completed_task(self, task: Task) -> None:
        """Add a task to the bounded history of completed tasks."""
        self.completed.append(task)
        del self.completed[:-COMPLETED_TASKS_MAX]


@dataclass(eq=False)
class AgentRecord:
    """One registered agent as the master sees it."""

    id: str
    info: Json
    pid: str
    run_number: int
    total: Resources
    stream: Stream
    registered_time: float
    reregistered_time: float | None = None
    connected: bool = True
    tasks: dict[Key, Task] = field(default_factory=dict)
    executors: dict[Key, tuple[JsonView, str]] = field(default_factory=dict)
    """The ExecutorInfo and the role of each executor."""
    operations: dict[Key, Json] = field(default_factory=dict)
    """The latest status of each operation with an ID, until its result is acknowledged."""
    pending_kills: list[Key] = field(default_factory=list)
    unanswered_pings: int = 0
    cached_available: Resources | None = None
    """The cached result of `MasterRecords.available`.  Set it to None to invalidate it."""

    @property
    def hostname(self) -> str:
        return str(self.info["hostname"])

    def activation_json(self, registry: Registry) -> Json:
        """Return the fields that show whether the agent's resources are offered."""
        if self.id not in registry.drained:
            return {"active": self.connected, "deactivated": False}
        state = "DRAINING" if self.tasks or self.operations else "DRAINED"
        drain_info = {"state": state, "config": {"mark_gone": False}}
        return {"active": False, "deactivated": True, "drain_info": drain_info}

    def to_operator_json(self, registry: Registry) -> Json:
        """Return the agent in the format of the v1 operator API."""
        return {
            "agent": {
                "agent_info": {**self.info, "checkpoint": True},
                **self.activation_json(registry),
                "version": VERSION["version"],
                "pid": self.pid,
                "registered_time": {"nanoseconds": int(self.registered_time * 1e9)},
                "total_resources": resources.render(self.total, role=UNRESERVED_ROLE),
                "capabilities": [{"type": name} for name in AGENT_CAPABILITIES],
            }
        }

    def used(self, framework_id: str = "") -> Resources:
        """Return the resources that tasks and executors use, optionally of one framework only."""
        task_resources = [
            task.amount
            for (owner, _), task in self.tasks.items()
            if not task.terminal and framework_id in ("", owner)
        ]
        executor_resources = [
            resources.parse(info.get("resources", ()))
            for (owner, _), (info, _role) in self.executors.items()
            if framework_id in ("", owner)
        ]
        return resources.total([*task_resources, *executor_resources])


@dataclass(frozen=True)
class RegistryEntry:
    """The registry's entry for an admitted, unreachable or gone agent."""

    info: Json
    pid: str
    since: float


@dataclass(eq=False)
class Registry:
    """The state that survives a master failover: Mesos' registry, and injected conditions."""

    admitted: dict[str, RegistryEntry] = field(default_factory=dict)
    """The admitted agents, by agent ID like the next two fields."""
    unreachable: dict[str, RegistryEntry] = field(default_factory=dict)
    gone: dict[str, RegistryEntry] = field(default_factory=dict)
    drained: set[str] = field(default_factory=set)
    """The IDs of the agents that were drained, and have not been reactivated."""
    maintenance: dict[str, Unavailability] = field(default_factory=dict)
    """The maintenance schedule: each host's window of unavailability."""
    offered_elsewhere: set[str] = field(default_factory=set)
    """The hosts whose free resources are all on offer to an unrelated framework."""
    used_elsewhere: dict[str, Resources] = field(default_factory=dict)
    """The resources that an unrelated framework's tasks use, by host."""
    launches_to_refuse: int = 0
    """How many of the next launches the access control lists forbid."""


class MasterRecords:
    """The in-memory state of one leading master."""

    def __init__(self, master_id: str, registry: Registry, now: float) -> None:
        self.master_id = master_id
        self.start_time = now
        self.registry = registry
        self.frameworks: dict[str, Framework] = {}
        self.completed_frameworks: dict[str, Framework] = {}
        """The removed frameworks.  A failover loses them: the registry stores no frameworks."""
        self.agents: dict[str, AgentRecord] = {}
        self.recovered: dict[str, RegistryEntry] = dict(registry.admitted)
        """The registry's agents that have not yet reregistered or been marked unreachable."""
        self.offers: dict[str, Offer] = {}
        self._id_counters: dict[str, int] = {}

    def new_id(self, kind: str) -> str:
        """Return the next ID for an agent (kind "S"), an offer ("O") or a framework ("").

        Examples are `<master>-S0`, `<master>-O7` and `<master>-0000`.
        """
        number = self._id_counters.get(kind, 0)
        self._id_counters[kind] = number + 1
        return f"{self.master_id}-{kind}{number}" if kind else f"{self.master_id}-{number:04d}"

    def offered(self, agent_id: str) -> Resources:
        """Return the agent's resources that are in outstanding offers."""
        return resources.total(o.resources for o in self.offers.values() if o.agent_id == agent_id)

    def available(self, agent: AgentRecord) -> Resources:
        """Return the agent's resources that are neither used nor offered."""
        if agent.cached_available is None:
            agent.cached_available = agent.total - agent.used() - self.offered(agent.id)
        return agent.cached_available

    def offers_of(self, *, framework_id: str = "", agent_id: str = "") -> list[Offer]:
        """Return the outstanding offers, optionally only those of one framework or agent."""
        return [
            offer
            for offer in self.offers.values()
            if framework_id in ("", offer.framework_id) and agent_id in ("", offer.agent_id)
        ]

    def allocated(self, framework: Framework) -> Resources:
        """Return the resources that the framework uses or has on offer."""
        used = [agent.used(framework.id) for agent in self.agents.values()]
        offers = self.offers_of(framework_id=framework.id)
        return resources.total([*used, *(offer.resources for offer in offers)])

    def tasks_of(self, framework_id: str) -> Iterator[tuple[AgentRecord, Task]]:
        """Yield each of the framework's tasks on registered agents, with its agent."""
        for agent in self.agents.values():
            for (owner, _), task in agent.tasks.items():
                if owner == framework_id:
                    yield agent, task

    def find_task(self, framework_id: str, task_id: str) -> tuple[AgentRecord, Task] | None:
        """Return the task with its agent, or None if no registered agent has the task."""
        for agent in self.agents.values():
            task = agent.tasks.get((framework_id, task_id))
            if task is not None:
                return agent, task
        return None

    def complete_framework(self, framework: Framework) -> None:
        """Move a framework to the completed ones."""
        self.frameworks.pop(framework.id, None)
        self.completed_frameworks[framework.id] = framework
        while len(self.completed_frameworks) > COMPLETED_FRAMEWORKS_MAX:
            del self.completed_frameworks[next(iter(self.completed_frameworks))]
