"""Parses a master's HTTP endpoints for agents, frameworks, tasks and quotas.

A response is parsed while it arrives, and the tasks of other frameworks are dropped one by one, so
that memory use stays bounded.  `/state`, `/state-summary` (which has no tasks) and `/tasks` use the
same fields.

This module also locates a task's sandbox, and summarises the stderr file in it.
"""

import math
import re
import string
from collections.abc import Iterable, Mapping
from typing import Any

from attrs import define, evolve, field, frozen

from etcdmesos.mesos.json_text import JsonStreamParser, Path
from etcdmesos.mesos.offers import Offer
from etcdmesos.mesos.resources import Claim, claims_in, role_can_use
from etcdmesos.mesos.tasks import DEAD, TaskState
from etcdmesos.untrusted_text import printable


@frozen(kw_only=True)
class ListedTask:
    """A task that the master lists.  If a label's key occurs twice, the first value is kept."""

    id: str
    agent_id: str
    executor_id: str
    state: TaskState
    labels: Mapping[str, str]
    user: str = ""
    """The account that the task runs as, if that is not the framework's user."""
    amounts: Mapping[str, float] = {}
    """The task's cpus, mem and disk, without those of its executor."""


@frozen(kw_only=True)
class ListedFramework:
    """A framework that the master knows and has not completed."""

    id: str
    name: str
    active: bool
    connected: bool
    webui_url: str = ""
    user: str = ""
    """The default account for the framework's tasks."""
    principal: str = ""
    uses_agents: bool = False
    """Whether the framework uses any resources.  This shows that it has tasks even if ACLs hide
    them."""
    tasks: tuple[ListedTask, ...]
    """The tasks that have not completed.  An exited task completes when that is acknowledged."""
    completed: tuple[ListedTask, ...] = ()
    """The completed tasks that the master still remembers."""

    @property
    def live_tasks(self) -> tuple[ListedTask, ...]:
        """Return the tasks that may be running, including unreachable ones."""
        return tuple(task for task in self.tasks if task.state not in DEAD)

    def with_tasks(self, tasks: Iterable[ListedTask]) -> ListedFramework:
        """Return a copy with `tasks`, which may include completed ones, as its only task list."""
        return evolve(self, tasks=tuple(tasks), completed=())


@frozen(kw_only=True)
class MasterState:
    """The part of `/state` that decisions read."""

    registered_agents: frozenset[str]
    outstanding_agents: int
    """The number of agents that the master recovered from its registry, and that have neither
    registered again nor been marked unreachable."""
    unreachable_agents: int
    frameworks: tuple[ListedFramework, ...]
    """The frameworks that have the requested name and have not completed."""
    withheld: Mapping[str, str] = {}
    """The agents whose resources the master does not offer to us, each with a reason for
    display."""
    quota_left: Mapping[str, float] = {}
    """How much our role could still get of the resources for which it has a limit."""
    idle_volumes: tuple[Offer, ...] = ()
    """Our role's persistent volumes that no task uses, as an offer per connected agent."""
    unrelated_frameworks: frozenset[str] = frozenset()
    """The IDs of the frameworks that have another name, including completed ones."""
    related_frameworks: frozenset[str] = frozenset()
    """The IDs of the frameworks that have the requested name, including completed ones."""
    may_hide_volumes: bool = False
    """Whether ACLs hide some reserved disk, and nothing shows that we may view our own role."""
    hides_tasks: bool = False
    """Whether ACLs hide running tasks that may be this cluster's."""
    agents_due_at: float = math.inf
    """When the master stops waiting for its outstanding agents, as a Unix time on its clock."""

    @property
    def idle_claims(self) -> list[Claim]:
        """Return the owners of the idle volumes, whichever cluster they belong to."""
        return [claim for agent in self.idle_volumes for claim in claims_in(agent.resources)]

    def without_overdue_agents(self, master_time: float) -> MasterState:
        """Return the state without the outstanding agents, if the master no longer expects them.

        It marks them unreachable then, but lists one that an operator has marked gone for ever.
        """
        return evolve(self, outstanding_agents=0) if master_time > self.agents_due_at else self


DEACTIVATION = "deactivation"
"""An operator has drained or deactivated the agent."""
GPUS = "GPUs"
"""By default, masters keep agents with GPUs for the frameworks that use them."""
_FRAMEWORK_FIELDS = ("id", "name", "active", "connected", "webui_url", "user", "principal")
_CURRENT_TASK_KEYS = ("tasks", "unreachable_tasks")
_COMPLETED_TASKS_KEY = "completed_tasks"
_USED_RESOURCES_KEY = "used_resources"
_SCALAR_RESOURCES = ("cpus", "mem", "disk")
_UNIT_SECONDS = {
    "ns": 1e-9,
    "us": 1e-6,
    "ms": 1e-3,
    "secs": 1,
    "mins": 60,
    "hrs": 3600,
    "days": 86400,
    "weeks": 604800,
}
_DEFAULT_REREGISTER_SECONDS = 600.0
"""Mesos' default --agent_reregister_timeout is assumed if ACLs hide the master's flags."""


@define
class _FrameworkBuilder:
    """Collects the fields and tasks of one framework while they are parsed."""

    scalars: dict[str, Any] = field(factory=dict)
    current: list[ListedTask] = field(factory=list)
    completed: list[ListedTask] = field(factory=list)
    uses_agents: bool = False

    def add(self, path: Path, value: Any) -> None:
        """Store `value` if it is needed.  `path` is relative to the framework's JSON object."""
        if len(path) == 1 and path[0] in _FRAMEWORK_FIELDS:
            self.scalars[str(path[0])] = value
        elif path[0] == _USED_RESOURCES_KEY:
            # The value is a number, or port ranges as text.
            self.uses_agents = self.uses_agents or bool(value)
        elif path[0] in _CURRENT_TASK_KEYS:
            self.current.append(_parse_task(value))
        elif path[0] == _COMPLETED_TASKS_KEY:
            self.completed.append(_parse_task(value))

    def build(self) -> ListedFramework:
        """Return the framework that the fields and tasks parsed so far describe."""
        scalars = self.scalars
        return ListedFramework(
            id=scalars["id"],
            name=scalars["name"],
            active=bool(scalars.get("active")),
            connected=bool(scalars.get("connected", scalars.get("active"))),
            webui_url=str(scalars.get("webui_url", "")),
            user=str(scalars.get("user", "")),
            principal=str(scalars.get("principal", "")),
            uses_agents=self.uses_agents,
            tasks=tuple(self.current),
            completed=tuple(self.completed),
        )


class StateParser:
    """Parses the body of `/state` or `/state-summary`.  Call `feed`, and then `result`.

    Both raise KeyError, TypeError, ValueError or RecursionError if the body is invalid.
    """

    _required_lists = frozenset({"slaves", "frameworks"})

    def __init__(self, framework_name: str, role: str = "*") -> None:
        """Keep only the frameworks called `framework_name`.  `role` is the framework's role."""
        self._name = framework_name
        self._role = role
        self._withheld: dict[str, str] = {}
        """Why the master offers nothing of an agent to the role, by agent ID."""
        # Pass each task to `_on_piece` separately.  Its path is: frameworks, index, tasks, index.
        depths = {"frameworks": 4, "completed_frameworks": 4}
        self._json = JsonStreamParser(opened=self._on_opened, piece=self._on_piece, depths=depths)
        self._lists_seen: set[str] = set()
        self._registered_agent_ids: set[str] = set()
        self._completed_frameworks: dict[int, dict[str, str]] = {}
        self._elected_at = math.inf
        self._reregister_seconds = _DEFAULT_REREGISTER_SECONDS
        self._recovered_agent_count = 0
        self._unreachable_agent_count = 0
        self._frameworks: dict[int, _FrameworkBuilder] = {}
        self._hides_disk = False
        self._unexplained_cpus = 0.0
        """The CPUs in use on agents, minus those of the frameworks that are listed."""

    def feed(self, data: bytes) -> None:
        """Parse the next bytes of the body."""
        self._json.feed(data)

    def result(self) -> MasterState:
        """Return the master's state.  Call this after the last `feed`."""
        self._json.finish()
        if missing := self._required_lists - self._lists_seen:
            raise KeyError(min(missing))
        current = self._frameworks.values()
        listed = (*(f.scalars for f in current), *self._completed_frameworks.values())
        related = frozenset(f.get("id", "") for f in listed if f.get("name") == self._name)
        frameworks = tuple(f.build() for f in current if f.scalars.get("name") == self._name)
        lacks_tasks = any(f.uses_agents and not (f.tasks or f.completed) for f in frameworks)
        return MasterState(
            registered_agents=frozenset(self._registered_agent_ids),
            outstanding_agents=self._recovered_agent_count,
            unreachable_agents=self._unreachable_agent_count,
            frameworks=frameworks,
            withheld=self._withheld,
            unrelated_frameworks=frozenset(fields.get("id", "") for fields in listed) - related,
            related_frameworks=related,
            may_hide_volumes=self._hides_disk,
            hides_tasks=lacks_tasks or round(self._unexplained_cpus, 3) > 0,
            agents_due_at=self._elected_at + self._reregister_seconds,
        )

    def _on_opened(self, path: Path, is_object: bool) -> None:
        """Check the type of a JSON container that the parser enters, and start a new framework."""
        match path:
            case () | ("frameworks", int()):
                if not is_object:
                    raise TypeError(f"{path} is not an object")
            case (str(name),) if name in self._required_lists:
                if is_object:
                    raise TypeError(f"{name} is not a list")
                self._lists_seen.add(name)
        if path[:1] == ("frameworks",) and len(path) == 2:
            self._frameworks[int(path[1])] = _FrameworkBuilder()

    def _on_piece(self, path: Path, value: Any) -> None:
        """Store what is needed from the JSON value at `path`."""
        match path:
            case ("slaves", _):
                self._hides_disk |= has_hidden_disk(value)
                self._unexplained_cpus += value.get(_USED_RESOURCES_KEY, {}).get("cpus", 0.0)
                if is_connected(value):
                    self._registered_agent_ids.add(value["id"])
                    if why := _withheld_reason(value, self._role):
                        self._withheld[value["id"]] = why
            case ("completed_frameworks", int(number), "id" | "name" as key):
                self._completed_frameworks.setdefault(number, {})[str(key)] = value
            case ("elected_time",):
                self._elected_at = float(value)
            case ("flags", "agent_reregister_timeout" | "slave_reregister_timeout"):
                self._reregister_seconds = _parse_duration(value)
            case ("recovered_slaves", _):
                self._recovered_agent_count += 1
            case ("unreachable_slaves",):
                self._unreachable_agent_count = int(value)
            case ("frameworks", int(number), *rest):
                self._add_to_framework(number, tuple(rest), value)

    def _add_to_framework(self, index: int, path: Path, value: Any) -> None:
        """Add a value to the framework at `index`, unless it is known to have another name."""
        if path == (_USED_RESOURCES_KEY, "cpus"):
            self._unexplained_cpus -= value
        framework = self._frameworks[index]
        # Mesos writes the name before the tasks.  Another order would only cost memory.
        if framework.scalars.get("name", self._name) == self._name:
            framework.add(path, value)


class FrameworksParser(StateParser):
    """Parses the body of `/frameworks`, which lists no agents."""

    _required_lists = frozenset({"frameworks"})


class AgentsParser(StateParser):
    """Parses the body of `/slaves`, which has the agents of `/state` and no frameworks."""

    _required_lists = frozenset({"slaves"})


class TasksParser:
    """Parses the body of `/tasks`.  Call `feed`, and then `result`.

    Both raise KeyError, TypeError, ValueError or RecursionError if the body is invalid.
    """

    def __init__(self) -> None:
        self._pieces = JsonStreamParser(opened=self._on_opened, piece=self._on_piece, depths={})
        self._saw_list = False
        self._tasks: dict[str, list[ListedTask]] = {}

    def feed(self, data: bytes) -> None:
        """Parse the next bytes of the body."""
        self._pieces.feed(data)

    def result(self) -> Mapping[str, tuple[ListedTask, ...]]:
        """Return the tasks by framework ID.  Call this after the last `feed`."""
        self._pieces.finish()
        if not self._saw_list:
            raise KeyError("tasks")
        return {framework: tuple(tasks) for framework, tasks in self._tasks.items()}

    def _on_opened(self, path: Path, is_object: bool) -> None:
        """Note whether the JSON container that the parser enters is the "tasks" array."""
        self._saw_list = self._saw_list or (path == ("tasks",) and not is_object)

    def _on_piece(self, path: Path, value: Any) -> None:
        """Store a parsed element of the "tasks" array under its framework's ID."""
        if path[:1] == ("tasks",):
            self._tasks.setdefault(value["framework_id"], []).append(_parse_task(value))


class QuotaParser:
    """Parses the body of `/roles` for `MasterState.quota_left`.  Call `feed`, and then `result`.

    Both raise KeyError, TypeError, ValueError or RecursionError if the body is invalid.
    """

    def __init__(self, role: str) -> None:
        """Look for the quota of `role`, which is the role that gets offers."""
        self._role = role
        self._pieces = JsonStreamParser(
            opened=lambda _path, _is_object: None, piece=self._on_piece, depths={}
        )
        self._quota_left: dict[str, float] = {}
        self.saw_role = False
        """The master lists a role that has a framework, unless ACLs hide it."""

    def feed(self, data: bytes) -> None:
        """Parse the next bytes of the body."""
        self._pieces.feed(data)

    def result(self) -> Mapping[str, float]:
        """Return the role's remaining quota by resource name.  Call this after the last `feed`."""
        self._pieces.finish()
        return self._quota_left

    def _on_piece(self, path: Path, value: Any) -> None:
        """Compute the remaining quota if `value` is our role's element of the "roles" array."""
        if path[:1] == ("roles",) and value["name"] == self._role:
            self.saw_role = True
            quota = value.get("quota", {})
            limit = quota.get("limit", {})
            used = quota.get("consumed", {})
            self._quota_left = {name: limit[name] - used.get(name, 0.0) for name in limit}


def is_connected(agent: Mapping[str, Any]) -> bool:
    """Return whether the agent is connected to the master.

    An agent that an operator has drained or deactivated is not `active`, but it is still connected
    and its tasks keep running.
    """
    return bool(agent.get("active", True) or agent.get("deactivated"))


def has_hidden_disk(agent: Mapping[str, Any]) -> bool:
    """Return whether the agent's total has reserved disk, and maybe volumes, that ACLs hide."""
    total, by_role = agent.get("resources", {}), agent.get("reserved_resources", {})
    shown = (agent.get("unreserved_resources", total), *by_role.values())
    return bool(round(total.get("disk", 0) - sum(part.get("disk", 0) for part in shown), 3) > 0)


def _withheld_reason(agent: Mapping[str, Any], role: str) -> str:
    """Return why the master offers nothing of this agent to `role`, or "" if it may.

    The reason is a noun phrase for display, such as "deactivation" or "reservations for web".
    """
    if agent.get("deactivated"):
        return DEACTIVATION
    if agent.get("resources", {}).get("gpus"):
        return GPUS
    reserved_roles = agent.get("reserved_resources", {})
    has_own_reservation = any(role_can_use(role, reserved_role) for reserved_role in reserved_roles)
    if not reserved_roles or has_own_reservation:
        return ""
    if agent.get("unreserved_resources", {}).get("cpus"):
        return ""
    return f"reservations for {', '.join(sorted(reserved_roles))}"


def _parse_duration(text: str) -> float:
    """Return the seconds of a duration as Mesos prints it, such as "10mins"."""
    number = text.rstrip(string.ascii_lowercase)
    return float(number) * _UNIT_SECONDS[text.removeprefix(number)]


def _parse_task(listed: Mapping[str, Any]) -> ListedTask:
    """Parse a task from `/state` or `/tasks`."""
    return ListedTask(
        id=listed["id"],
        agent_id=listed.get("slave_id", ""),
        executor_id=listed.get("executor_id", ""),
        state=TaskState(listed["state"]),
        # The labels are reversed, so that the first value wins if a key occurs twice.
        labels={
            label["key"]: label.get("value", "") for label in reversed(listed.get("labels", []))
        },
        user=listed.get("user", ""),
        amounts={
            name: float(amount)
            for name, amount in listed.get("resources", {}).items()
            if name in _SCALAR_RESOURCES
        },
    )


# A task's sandbox, and the stderr file in it


MAX_SUMMARY_CHARACTERS = 600
"""The summary of a stderr file is short, because it is quoted in the middle of a sentence."""
_SUMMARY_LINES = 3

_MESOS_LOG_LINE = re.compile(r"([IWEF])\d{4,8} [\d:.]+ +\d+ [\w.:]+\] (.*)")
"""Mesos' own programs, such as the fetcher, also write to a task's stderr."""
_EXECUTOR_LOG_LINE = re.compile(
    r'at=\S+ level=\S+ where=\S+ (?:.*?\b(?:what|why|reason)=)?(?:"((?:[^"\\]|\\.)*)"|(.*))'
)


def virtual_sandbox_path(framework_id: str, executor_id: str) -> str:
    """Return the virtual path under which an agent serves an executor's sandbox.

    The path does not depend on the work directory, and still works after the executor has exited.
    """
    return f"/frameworks/{framework_id}/executors/{executor_id}/runs/latest"


def summarize_stderr(stderr: str) -> str:
    """Return the last distinct messages in `stderr` as one line, to show why a program exited.

    Mesos' informational lines about fetched files are skipped.  The result is "" if nothing
    remains.
    """
    messages: list[str] = []
    for line in reversed(stderr.splitlines()):
        message = _log_message(line.strip())
        if message and message not in messages:
            messages.insert(0, message)
        if len(messages) == _SUMMARY_LINES:
            break
    text = "; ".join(messages)
    if len(text) <= MAX_SUMMARY_CHARACTERS:
        return text
    kept_length = MAX_SUMMARY_CHARACTERS - 1  # leave room for the ellipsis
    return f"…{text[-kept_length:]}"


def _log_message(line: str) -> str:
    """Return the printable message in a line of stderr, or "" for an INFO line from Mesos."""
    if match := _MESOS_LOG_LINE.match(line):
        severity, message = match.groups()
        return "" if severity == "I" else printable(message)
    if match := _EXECUTOR_LOG_LINE.match(line):
        quoted_message, unquoted_message = match.groups()
        message = quoted_message or unquoted_message or ""
        return printable(message.replace('\\"', '"'))
    return printable(line)


class AgentAddressParser:
    """Parses a master's `/slaves` for one agent's address.  Call `feed`, and then `result`.

    Both raise KeyError, TypeError, ValueError or RecursionError if the body is invalid.
    """

    def __init__(self, agent_id: str, *, by_name: bool = False) -> None:
        """Look for `agent_id`.  With `by_name`, use its host name instead of its IP address."""
        self._agent_id = agent_id
        self._by_name = by_name
        self._pieces = JsonStreamParser(opened=self._on_opened, piece=self._on_piece, depths={})
        self._saw_list = False
        self._address = ""

    def feed(self, data: bytes) -> None:
        """Parse the next bytes of the body."""
        self._pieces.feed(data)

    def result(self) -> str:
        """Return the agent's host:port, or "" if it is not listed or not connected."""
        self._pieces.finish()
        if not self._saw_list:
            raise KeyError("slaves")
        return self._address

    def _on_opened(self, path: Path, is_object: bool) -> None:
        """Note whether the JSON container that the parser enters is the "slaves" array."""
        self._saw_list = self._saw_list or (path == ("slaves",) and not is_object)

    def _on_piece(self, path: Path, value: Any) -> None:
        """Store the address if the parsed `value` is the wanted agent, and it is connected."""
        if path[:1] == ("slaves",) and value["id"] == self._agent_id and is_connected(value):
            # An agent's `pid` looks like slave(1)@10.0.0.1:5051.
            address, _, port = str(value["pid"]).rpartition("@")[2].rpartition(":")
            host = value.get("hostname") if self._by_name else ""
            self._address = f"{host or address}:{port}"
