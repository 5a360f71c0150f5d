"""What we need of a master's state: its agents, and the frameworks of one name with their tasks.

Read while it arrives, and of bounded size: other people's tasks are dropped one by one.  The same
fields stand in `/state`, `/state-summary` (which has no tasks) and `/tasks`.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping
from typing import Any

from attrs import define, evolve, field, frozen

from etcdmesos.mesos.json_text import JsonPieces, Path
from etcdmesos.mesos.offers import Offer
from etcdmesos.mesos.resources import is_offered
from etcdmesos.mesos.tasks import TaskState
from etcdmesos.untrusted_text import printable


@frozen(kw_only=True)
class ListedTask:
    """A task that the master lists.  Labels are the task's own, first one of a key wins."""

    id: str
    agent_id: str
    executor_id: str
    state: TaskState
    labels: Mapping[str, str]
    user: str = ""
    """As whom it runs, if that is not the framework's user."""
    amounts: Mapping[str, float] = {}
    """Its cpus, mem and disk, without those of its executor."""


@frozen(kw_only=True)
class ListedFramework:
    """A framework that the master knows and has not completed."""

    id: str
    name: str
    active: bool
    connected: bool
    webui_url: str = ""
    user: str = ""
    """As whom its tasks run, if nothing else is said of them."""
    uses_agents: bool = False
    """Whether something of agents is in use for it: it has tasks, also where ACLs hide them."""
    tasks: tuple[ListedTask, ...]
    """Not completed: staging to running, and unreachable ones."""
    completed: tuple[ListedTask, ...] = ()
    """Those that ended, as far as the master remembers."""

    def with_tasks(self, tasks: Iterable[ListedTask]) -> ListedFramework:
        """This one with `tasks`, whatever became of them."""
        return evolve(self, tasks=tuple(tasks), completed=())


@frozen(kw_only=True)
class MasterState:
    """The part of `/state` that decisions read."""

    registered_agents: frozenset[str]
    outstanding_agents: int
    """Agents the master recovered from its registry that have neither come back nor been given
    up."""
    unreachable_agents: int
    frameworks: tuple[ListedFramework, ...]
    """Those of the name asked for, completed ones left out."""
    withheld: Mapping[str, str] = {}
    """Agents of which the master offers nothing, and why, as people read it."""
    quota_left: Mapping[str, float] = {}
    """How much our role could still get of the resources for which it has a limit."""
    idle_volumes: tuple[Offer, ...] = ()
    """For each connected agent that has any, our role's persistent volumes that no task uses."""
    unrelated_frameworks: frozenset[str] = frozenset()
    """The IDs of the frameworks that were torn down, or have another name."""


GPUS = "GPUs"
"""By default, masters keep agents with GPUs for the frameworks that use them."""
_LISTS = frozenset({"slaves", "frameworks"})
_OF_FRAMEWORKS = frozenset({"id", "name", "active", "connected", "webui_url", "user"})
_CURRENT, _COMPLETED = ("tasks", "unreachable_tasks"), "completed_tasks"
_USED = "used_resources"
_AMOUNTS = ("cpus", "mem", "disk")


@define
class _Framework:
    """What has come of a framework so far."""

    scalars: dict[str, Any] = field(factory=dict)
    current: list[ListedTask] = field(factory=list)
    completed: list[ListedTask] = field(factory=list)
    uses_agents: bool = False

    def take(self, path: Path, value: Any) -> None:
        """A piece at `path` within the framework."""
        if len(path) == 1 and path[0] in _OF_FRAMEWORKS:
            self.scalars[str(path[0])] = value
        elif path[0] == _USED:
            # A number, or ranges of ports as text.
            self.uses_agents = self.uses_agents or bool(value)
        elif path[0] in _CURRENT:
            self.current.append(_task(value))
        elif path[0] == _COMPLETED:
            self.completed.append(_task(value))

    def listed(self) -> ListedFramework:
        said = self.scalars
        return ListedFramework(
            id=said["id"],
            name=said["name"],
            active=bool(said.get("active")),
            connected=bool(said.get("connected", said.get("active"))),
            webui_url=str(said.get("webui_url", "")),
            user=str(said.get("user", "")),
            uses_agents=self.uses_agents,
            tasks=tuple(self.current),
            completed=tuple(self.completed),
        )


class StateReading:
    """Reads `/state` or `/state-summary`: `feed` it the body, then ask for the `result`.

    Both raise KeyError, TypeError, ValueError or RecursionError when the body is no state.
    """

    def __init__(self, framework_name: str, role: str = "*") -> None:
        """`framework_name`: frameworks of other names are dropped while they are read.  `role` is
        the one that gets offers."""
        self._name = framework_name
        self._role = role
        self._withheld: dict[str, str] = {}
        # The path of a task is: frameworks, index, tasks, index.
        depths = {"frameworks": 4, "completed_frameworks": 4}
        self._pieces = JsonPieces(opened=self._opened, piece=self._piece, depths=depths)
        self._lists: set[str] = set()
        self._registered: set[str] = set()
        self._completed: set[str] = set()
        self._recovered = 0
        self._unreachable = 0
        self._frameworks: dict[int, _Framework] = {}

    def feed(self, data: bytes) -> None:
        """Take in the next bytes of the body."""
        self._pieces.feed(data)

    def result(self) -> MasterState:
        """The state, once all of the body was fed."""
        self._pieces.finish()
        if missing := _LISTS - self._lists:
            raise KeyError(min(missing))
        return MasterState(
            registered_agents=frozenset(self._registered),
            outstanding_agents=self._recovered,
            unreachable_agents=self._unreachable,
            frameworks=tuple(
                framework.listed()
                for framework in self._frameworks.values()
                if framework.scalars.get("name") == self._name
            ),
            withheld=self._withheld,
            unrelated_frameworks=frozenset(self._completed).union(
                framework.scalars.get("id", "")
                for framework in self._frameworks.values()
                if framework.scalars.get("name") != self._name
            ),
        )

    def _opened(self, path: Path, is_object: bool) -> None:
        match path:
            case () | ("frameworks", int()):
                if not is_object:
                    raise TypeError(f"{path} is not an object")
            case (str(name),) if name in _LISTS:
                if is_object:
                    raise TypeError(f"{name} is not a list")
                self._lists.add(name)
        if path[:1] == ("frameworks",) and len(path) == 2:
            self._frameworks[int(path[1])] = _Framework()

    def _piece(self, path: Path, value: Any) -> None:
        match path:
            case ("slaves", _):
                if is_connected(value):
                    self._registered.add(value["id"])
                    if why := _withheld(value, self._role):
                        self._withheld[value["id"]] = why
            case ("completed_frameworks", _, "id"):
                self._completed.add(value)
            case ("recovered_slaves", _):
                self._recovered += 1
            case ("unreachable_slaves",):
                self._unreachable = int(value)
            case ("frameworks", int(number), *rest):
                self._take_framework(number, tuple(rest), value)

    def _take_framework(self, number: int, path: Path, value: Any) -> None:
        framework = self._frameworks[number]
        # Mesos writes the name before the tasks; who does otherwise costs us memory.
        if framework.scalars.get("name", self._name) == self._name:
            framework.take(path, value)


class TasksReading:
    """Reads `/tasks`: `feed` it the body, then ask for the `result`.

    Both raise KeyError, TypeError, ValueError or RecursionError when the body is no such list.
    """

    def __init__(self) -> None:
        self._pieces = JsonPieces(opened=self._opened, piece=self._piece, depths={})
        self._is_list = False
        self._found: dict[str, list[ListedTask]] = {}

    def feed(self, data: bytes) -> None:
        """Take in the next bytes of the body."""
        self._pieces.feed(data)

    def result(self) -> Mapping[str, tuple[ListedTask, ...]]:
        """The tasks by the id of their framework, once all of the body was fed."""
        self._pieces.finish()
        if not self._is_list:
            raise KeyError("tasks")
        return {framework: tuple(tasks) for framework, tasks in self._found.items()}

    def _opened(self, path: Path, is_object: bool) -> None:
        self._is_list = self._is_list or (path == ("tasks",) and not is_object)

    def _piece(self, path: Path, value: Any) -> None:
        if path[:1] == ("tasks",):
            self._found.setdefault(value["framework_id"], []).append(_task(value))


class QuotaReading:
    """Reads `/roles`: `feed` it the body, then ask for the `result`: `MasterState.quota_left`.

    Both raise KeyError, TypeError, ValueError or RecursionError when the body is no such list.
    """

    def __init__(self, role: str) -> None:
        """`role` is the one that gets offers."""
        self._role = role
        self._pieces = JsonPieces(opened=lambda _path, _is: None, piece=self._piece, depths={})
        self._left: dict[str, float] = {}

    def feed(self, data: bytes) -> None:
        """Take in the next bytes of the body."""
        self._pieces.feed(data)

    def result(self) -> Mapping[str, float]:
        """What is left, once all of the body was fed."""
        self._pieces.finish()
        return self._left

    def _piece(self, path: Path, value: Any) -> None:
        if path[:1] == ("roles",) and value["name"] == self._role:
            quota = value.get("quota", {})
            limit, used = quota.get("limit", {}), quota.get("consumed", {})
            self._left = {name: limit[name] - used.get(name, 0.0) for name in limit}


@frozen(kw_only=True)
class Labelled:
    """A framework some of whose tasks have a certain label."""

    name: str
    value: str
    """What the label says; "" where only the framework's name was asked for."""
    webui_url: str


class LabelledFrameworks:
    """Reads `/state`: `feed` it the body, then ask for the `result`.

    Both raise KeyError, TypeError, ValueError or RecursionError when the body is no state.
    """

    def __init__(self, label: str, beginning: str) -> None:
        """Those with tasks that have this label, running or not, and those whose names begin so."""
        self._label, self._beginning = label, beginning
        depths = {"frameworks": 4, "completed_frameworks": 4}
        self._pieces = JsonPieces(opened=self._opened, piece=self._piece, depths=depths)
        self._is_state = False
        self._names: dict[int, str] = {}
        self._urls: dict[int, str] = {}
        self._values: dict[int, str] = {}

    def feed(self, data: bytes) -> None:
        """Take in the next bytes of the body."""
        self._pieces.feed(data)

    def result(self) -> tuple[Labelled, ...]:
        """By name, once all of the body was fed."""
        self._pieces.finish()
        if not self._is_state:
            raise KeyError("frameworks")
        found = [
            Labelled(name=name, value=self._values.get(at, ""), webui_url=self._urls.get(at, ""))
            for at, name in self._names.items()
            if at in self._values or name.startswith(self._beginning)
        ]
        return tuple(sorted(found, key=lambda one: one.name))

    def _opened(self, path: Path, is_object: bool) -> None:
        self._is_state = self._is_state or (path == ("frameworks",) and not is_object)

    def _piece(self, path: Path, value: Any) -> None:
        match path:
            case ("frameworks", int(at), "name"):
                self._names[at] = str(value)
            case ("frameworks", int(at), "webui_url"):
                self._urls[at] = str(value)
            case ("frameworks", int(at), str(kind), _) if kind in (*_CURRENT, _COMPLETED):
                if self._label in (labels := _task(value).labels):
                    self._values[at] = labels[self._label]


def is_connected(agent: Mapping[str, Any]) -> bool:
    """Whether the master still hears of it.  One that operators drain or deactivate is not active
    either, and its tasks run on."""
    return bool(agent.get("active", True) or agent.get("deactivated"))


def _withheld(agent: Mapping[str, Any], role: str) -> str:
    """Why nothing of that agent is offered to `role`, whatever is free there; "" if it is."""
    if agent.get("deactivated"):
        return "deactivation"
    if agent.get("resources", {}).get("gpus"):
        return GPUS
    others = agent.get("reserved_resources", {})
    ours = any(is_offered(role, other) for other in others)
    taken = others and not (ours or agent.get("unreserved_resources", {}).get("cpus"))
    return f"reservations for {', '.join(sorted(others))}" if taken else ""


def _task(listed: Mapping[str, Any]) -> ListedTask:
    return ListedTask(
        id=listed["id"],
        agent_id=listed.get("slave_id", ""),
        executor_id=listed.get("executor_id", ""),
        state=TaskState(listed["state"]),
        labels={
            label["key"]: label.get("value", "") for label in reversed(listed.get("labels", []))
        },
        user=listed.get("user", ""),
        amounts={
            name: float(amount)
            for name, amount in listed.get("resources", {}).items()
            if name in _AMOUNTS
        },
    )


# What a task left in its sandbox, as its agent shows it: where that is, and what of it people need
# to read.


MOST_WORDS = 600
"""Characters: a few lines, which stand in the middle of a sentence."""
_LINES = 3

_OF_THE_FETCHER = re.compile(r"([IWEF])\d{4,8} [\d:.]+ +\d+ [\w.:]+\] (.*)")
"""Mesos' own programs write to a task's stderr, too."""
_OF_THE_EXECUTOR = re.compile(
    r'at=\S+ level=\S+ where=\S+ (?:.*?\b(?:what|why|reason)=)?(?:"((?:[^"\\]|\\.)*)"|(.*))'
)


def sandbox_of(framework_id: str, executor_id: str) -> str:
    """The path by which an agent shows an executor's sandbox, wherever it is, also when the
    executor has ended."""
    return f"/frameworks/{framework_id}/executors/{executor_id}/runs/latest"


def last_words(stderr: str) -> str:
    """Why a program ended, by the end of what it wrote: its last lines as one; "" if it wrote none.

    Left out is what Mesos says of programs that it fetched.
    """
    told: list[str] = []
    for line in reversed(stderr.splitlines()):
        said = _said(line.strip())
        if said and said not in told:
            told.insert(0, said)
        if len(told) == _LINES:
            break
    text = "; ".join(told)
    return text if len(text) <= MOST_WORDS else f"…{text[1 - MOST_WORDS :]}"


def _said(line: str) -> str:
    if found := _OF_THE_FETCHER.match(line):
        return "" if found[1] == "I" else printable(found[2])
    if found := _OF_THE_EXECUTOR.match(line):
        return printable((found[1] or found[2] or "").replace('\\"', '"'))
    return printable(line)


class AgentReading:
    """Reads a master's `/slaves` for where one agent listens: `feed` it the body, then ask for the
    `result`, host:port, or "" if the agent is not there.

    Both raise KeyError, TypeError, ValueError or RecursionError when the body is no such list.
    """

    def __init__(self, agent_id: str, *, by_name: bool = False) -> None:
        """`by_name`: its host's name is wanted, and not the address that it listens on."""
        self._agent_id = agent_id
        self._by_name = by_name
        self._pieces = JsonPieces(opened=self._opened, piece=self._piece, depths={})
        self._is_list = False
        self._found = ""

    def feed(self, data: bytes) -> None:
        """Take in the next bytes of the body."""
        self._pieces.feed(data)

    def result(self) -> str:
        """Where it listens, once all of the body was fed."""
        self._pieces.finish()
        if not self._is_list:
            raise KeyError("slaves")
        return self._found

    def _opened(self, path: Path, is_object: bool) -> None:
        self._is_list = self._is_list or (path == ("slaves",) and not is_object)

    def _piece(self, path: Path, value: Any) -> None:
        if path[:1] == ("slaves",) and value["id"] == self._agent_id and is_connected(value):
            address, _, port = str(value["pid"]).rpartition("@")[2].rpartition(":")
            host = value.get("hostname") if self._by_name else ""
            self._found = f"{host or address}:{port}"


class CapabilitiesReading:
    """Reads a master's `/slaves` for one agent's capabilities: `feed` it the body, then ask for the
    `result`, which is empty if the agent is not listed.

    Both raise KeyError, TypeError, ValueError or RecursionError when the body is no such list.
    """

    def __init__(self, agent_id: str) -> None:
        self._agent_id = agent_id
        self._pieces = JsonPieces(opened=lambda _path, _is: None, piece=self._piece, depths={})
        self._found: frozenset[str] = frozenset()

    def feed(self, data: bytes) -> None:
        """Take in the next bytes of the body."""
        self._pieces.feed(data)

    def result(self) -> frozenset[str]:
        """The capabilities, once all of the body was fed."""
        self._pieces.finish()
        return self._found

    def _piece(self, path: Path, value: Any) -> None:
        if path[:1] == ("slaves",) and value["id"] == self._agent_id:
            self._found = frozenset(value.get("capabilities", ()))
