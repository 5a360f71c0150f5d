"""A master's books: frameworks, agents, offers, tasks.  Data with bookkeeping, no decisions.

What a master forgets when another one leads is exactly one `Books`; the `Registry` is handed on.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass, field

from etcdmesos.local_mesos.model import resources
from etcdmesos.local_mesos.model.process import Json, Like, Stream, Timer
from etcdmesos.local_mesos.model.resources import EVERYBODY, Resources
from etcdmesos.local_mesos.model.tasks import Key, Task, capable
from etcdmesos.mesos.offers import Unavailability

COMPLETED_TASKS_MAX = 1000
COMPLETED_FRAMEWORKS_MAX = 50


# Of the release whose answers it gives; there is no build behind it.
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

CAPABILITIES = [
    "MULTI_ROLE",
    "HIERARCHICAL_ROLE",
    "RESERVATION_REFINEMENT",
    "RESOURCE_PROVIDER",
    "RESIZE_VOLUME",
    "AGENT_OPERATION_FEEDBACK",
    "AGENT_DRAINING",
    "TASK_RESOURCE_LIMITS",
]
"""Of agents."""


@dataclass(eq=False)
class Offer:
    """Resources of one agent, lent to one framework until it answers."""

    id: str
    framework_id: str
    agent_id: str
    role: str
    resources: Resources


@dataclass(frozen=True)
class Filter:
    """A framework's refusal: nothing that is contained in this until then."""

    resources: Resources
    expires: float


@dataclass(eq=False)
class Framework:
    """One framework, connected or not."""

    id: str
    info: Json
    registered_time: float
    stream: Stream | None = None
    """To its scheduler; without one the framework is disconnected."""
    stream_id: str = ""
    roles: list[str] = field(init=False)
    recovered: bool = False
    """Known from agents alone: its scheduler has not subscribed at this master."""
    reregistered_time: float | None = None
    unregistered_time: float = 0.0
    suppressed: set[str] = field(default_factory=set)
    """Roles in which it wants no offers."""
    offered: int = 0
    """How many offers it has had."""
    filters: dict[tuple[str, str], list[Filter]] = field(default_factory=dict)
    """By agent and role."""
    completed: list[Task] = field(default_factory=list)
    unreachable: dict[str, Task] = field(default_factory=dict)
    failover: Timer | None = None

    def __post_init__(self) -> None:
        self.describe(self.info)

    @property
    def connected(self) -> bool:
        """Is there a stream?"""
        return self.stream is not None

    def capable(self, capability: str) -> bool:
        """Did it subscribe with this capability?"""
        return capable(self.info, capability)

    def describe(self, info: Json) -> None:
        """Take what its scheduler says of it; the roles are named in either way."""
        self.info = info
        multi_role = self.capable("MULTI_ROLE")
        self.roles = info.get("roles", []) if multi_role else [info.get("role", EVERYBODY)]

    def send(self, kind: str, body: Json | None = None) -> None:
        """An event to its scheduler; without a stream it is lost."""
        if self.stream is not None:
            self.stream.send({"type": kind} if body is None else {"type": kind, kind.lower(): body})

    def for_operator(self) -> Json:
        """As in the v1 operator API."""
        again = self.reregistered_time or self.registered_time
        return {
            "framework_info": self.info,
            "active": self.connected,
            "connected": self.connected,
            "recovered": self.recovered,
            "registered_time": {"nanoseconds": int(self.registered_time * 1e9)},
            "reregistered_time": {"nanoseconds": int(again * 1e9)},
            "unregistered_time": {"nanoseconds": int(self.unregistered_time * 1e9)},
        }

    def complete(self, task: Task) -> None:
        """Remember a task that is over and acknowledged."""
        self.completed.append(task)
        del self.completed[:-COMPLETED_TASKS_MAX]


@dataclass(eq=False)
class AgentRecord:
    """One registered agent as the master sees it."""

    id: str
    info: Json
    pid: str
    life: int
    total: Resources
    stream: Stream
    registered_time: float
    reregistered_time: float | None = None
    connected: bool = True
    tasks: dict[Key, Task] = field(default_factory=dict)
    executors: dict[Key, tuple[Like, str]] = field(default_factory=dict)
    """ExecutorInfo and role."""
    kill_when_back: list[Key] = field(default_factory=list)
    unanswered_pings: int = 0
    free: Resources | None = None
    """What can be offered of it; None when it has to be worked out anew."""

    @property
    def hostname(self) -> str:
        """Its host name."""
        return str(self.info["hostname"])

    def for_operator(self) -> Json:
        """As in the v1 operator API."""
        return {
            "agent": {
                "agent_info": {**self.info, "checkpoint": True},
                "active": self.connected,
                "deactivated": False,
                "version": VERSION["version"],
                "pid": self.pid,
                "registered_time": {"nanoseconds": int(self.registered_time * 1e9)},
                "total_resources": resources.render(self.total, role=EVERYBODY),
                "capabilities": [{"type": name} for name in CAPABILITIES],
            }
        }

    def used(self, framework_id: str = "") -> Resources:
        """What tasks and executors take, all or those of one framework."""
        mine = [
            task.amount
            for (owner, _), task in self.tasks.items()
            if not task.terminal and framework_id in ("", owner)
        ]
        executors = [
            resources.parse(info.get("resources", ()))
            for (owner, _), (info, _role) in self.executors.items()
            if framework_id in ("", owner)
        ]
        return resources.total([*mine, *executors])


@dataclass(frozen=True)
class Departed:
    """An agent that is in the registry but not registered."""

    info: Json
    pid: str
    since: float


@dataclass(eq=False)
class Registry:
    """What masters write down for those after them, and what their surroundings do to them all."""

    admitted: dict[str, Departed] = field(default_factory=dict)
    """By agent id, as are the next two."""
    unreachable: dict[str, Departed] = field(default_factory=dict)
    gone: dict[str, Departed] = field(default_factory=dict)
    maintenance: dict[str, Unavailability] = field(default_factory=dict)
    """The schedule: by host, when it is down."""
    offered_elsewhere: set[str] = field(default_factory=set)
    """Hosts of agents all of whose free resources another framework has in hand."""
    launches_to_refuse: int = 0
    """How many of the next launches the access control lists forbid."""


class Books:
    """All that one leading master knows."""

    def __init__(self, master_id: str, registry: Registry, now: float) -> None:
        self.master_id = master_id
        self.start_time = now
        self.registry = registry
        self.frameworks: dict[str, Framework] = {}
        self.completed_frameworks: dict[str, Framework] = {}
        """Only this master remembers them: the registry knows no frameworks."""
        self.agents: dict[str, AgentRecord] = {}
        self.recovered: dict[str, Departed] = dict(registry.admitted)
        """Agents of the registry that have neither come back nor been given up."""
        self.offers: dict[str, Offer] = {}
        self._numbers: dict[str, int] = {}

    def new_id(self, kind: str) -> str:
        """`<master>-S0`, `<master>-O7` or, of a framework, `<master>-0000`."""
        number = self._numbers.get(kind, 0)
        self._numbers[kind] = number + 1
        return f"{self.master_id}-{kind}{number}" if kind else f"{self.master_id}-{number:04d}"

    def offered(self, agent_id: str) -> Resources:
        """What is lent out of an agent."""
        return resources.total(o.resources for o in self.offers.values() if o.agent_id == agent_id)

    def available(self, agent: AgentRecord) -> Resources:
        """What can be offered of an agent."""
        if agent.free is None:
            agent.free = agent.total - agent.used() - self.offered(agent.id)
        return agent.free

    def offers_of(self, *, framework_id: str = "", agent_id: str = "") -> list[Offer]:
        """Outstanding offers to a framework or of an agent."""
        return [
            offer
            for offer in self.offers.values()
            if framework_id in ("", offer.framework_id) and agent_id in ("", offer.agent_id)
        ]

    def held(self, framework: Framework) -> Resources:
        """What a framework has, with its offers."""
        used = [agent.used(framework.id) for agent in self.agents.values()]
        offers = self.offers_of(framework_id=framework.id)
        return resources.total([*used, *(offer.resources for offer in offers)])

    def tasks_of(self, framework_id: str) -> Iterator[tuple[AgentRecord, Task]]:
        """The tasks of a framework on registered agents."""
        for agent in self.agents.values():
            for (owner, _), task in agent.tasks.items():
                if owner == framework_id:
                    yield agent, task

    def find_task(self, framework_id: str, task_id: str) -> tuple[AgentRecord, Task] | None:
        """Where a task is."""
        for agent in self.agents.values():
            task = agent.tasks.get((framework_id, task_id))
            if task is not None:
                return agent, task
        return None

    def retire(self, framework: Framework) -> None:
        """Move a framework to the completed ones."""
        self.frameworks.pop(framework.id, None)
        self.completed_frameworks[framework.id] = framework
        while len(self.completed_frameworks) > COMPLETED_FRAMEWORKS_MAX:
            del self.completed_frameworks[next(iter(self.completed_frameworks))]
