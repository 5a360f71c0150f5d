"""Nothing is launched, reserved or made a volume but out of what was offered.

This is ACCEPT.  An operation that can't be is no error of the ACCEPT that it is part of: Mesos goes
on with the next one, and only says so to whom gave it an id.  Later offers show it, and what is
launched on what is not there.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass

from etcdmesos.local_mesos.model import resources, tasks, validation
from etcdmesos.local_mesos.model.books import AgentRecord, Books, Framework
from etcdmesos.local_mesos.model.messages import ApplyOperation, RunTask
from etcdmesos.local_mesos.model.offers import Offers
from etcdmesos.local_mesos.model.process import Clock, Json, Like
from etcdmesos.local_mesos.model.resources import EVERYBODY, Resources
from etcdmesos.local_mesos.model.tasks import Task

FIELDS = {
    "RESERVE": "resources",
    "UNRESERVE": "resources",
    "CREATE": "volumes",
    "DESTROY": "volumes",
}
"""Those that there are, and where each names its resources."""


@dataclass(frozen=True)
class Conversion:
    """Resources of an agent, as they were and as they are now."""

    before: Resources
    after: Resources

    def of(self, amount: Resources) -> Resources:
        """`amount`, which holds what was, with what is."""
        return amount - self.before + self.after


def conversion(operation: Like, role: str) -> Conversion:
    """What an operation of a framework in this role does.  Raises ValueError if it never can."""
    kind = operation["type"]
    named: Sequence[Like] = operation.get(kind.lower(), {}).get(FIELDS[kind], ())
    if not named:
        raise ValueError("No resources specified")
    for item in named:
        _check(item, role, of_volumes=kind in ("CREATE", "DESTROY"))
    there = resources.parse(named)
    if kind in ("RESERVE", "UNRESERVE"):
        before = resources.parse(map(_unreserved, named))
    else:
        before = resources.parse(map(_without_volume, named))
    made = kind in ("RESERVE", "CREATE")
    return Conversion(before, there) if made else Conversion(there, before)


def check(done: Conversion, offered: Resources, whole: Resources) -> None:
    """Raises ValueError if it can't be done to what is `offered`, of all that the agent has."""
    if not offered.contains(done.before):
        raise ValueError("Invalid operation: the resources are not contained in what was offered")
    if (done.after.volumes() - done.before.volumes()) & whole.volumes():
        raise ValueError("Persistence ID is already used")


def _check(item: Like, role: str, *, of_volumes: bool) -> None:
    """Nothing is reserved for others, and only what is reserved and no volume can become one."""
    tags = resources.tags_of(item)
    if role == EVERYBODY or tags.get("role") != role:
        raise ValueError(f"A reserve operation was attempted with a resource not of role '{role}'")
    if "reservation" not in tags:
        raise ValueError("Resource is not dynamically reserved")
    if ("persistence" in tags.get("disk", {})) != of_volumes:
        raise ValueError(
            "'persistence' is not set in DiskInfo"
            if of_volumes
            else "A persistent volume cannot be reserved or unreserved"
        )


def _unreserved(item: Like) -> Json:
    reservation = ("role", "reservation", "reservations")
    return {name: value for name, value in item.items() if name not in reservation}


def _without_volume(item: Like) -> Json:
    disk = {name: value for name, value in item["disk"].items() if name == "source"}
    rest = {name: value for name, value in item.items() if name != "disk"}
    return {**rest, "disk": disk} if disk else rest


Announce = Callable[[str, Json], None]


class Accepting:
    """ACCEPT of one master."""

    def __init__(self, clock: Clock, books: Books, offers: Offers, announce: Announce) -> None:
        """`announce` tells the subscribers of the operator API."""
        self._clock = clock
        self._books = books
        self._offers = offers
        self._announce = announce

    def accept(self, framework: Framework, accept: Like) -> None:
        """Spend offers on operations; what is left is free again, behind a filter."""
        offer_ids = [one["value"] for one in accept.get("offer_ids", ())]
        asked = accept.get("operations", ())
        mine = {one.id: one for one in self._books.offers_of(framework_id=framework.id)}
        error = validation.offers_error(offer_ids, {i: one.agent_id for i, one in mine.items()})
        spent = [one for one in mine.values() if one.id in offer_ids]
        for offer in spent:
            self._offers.take_back(offer, rescind=False)
        if error is not None or not spent:
            text = f"Task launched with invalid offers: {error or 'No offers specified'}"
            self._refuse(framework, _launched(asked), "TASK_DROPPED", text, "REASON_INVALID_OFFERS")
            return
        left, first = resources.total(offer.resources for offer in spent), spent[0]
        agent = self._books.agents[first.agent_id]
        for operation in asked:
            kind = operation.get("type")
            if kind in FIELDS:
                left = self._operate(framework, agent, operation, left, first.role)
            elif kind == "LAUNCH":
                left = self._launch(framework, agent, operation, left, first.role)
            elif kind == "LAUNCH_GROUP":
                group = operation.get("launch_group", {}).get("task_group", {}).get("tasks", [])
                text = "The embedded Mesos does not launch task groups"
                self._refuse(framework, group, "TASK_ERROR", text, "REASON_TASK_GROUP_INVALID")
        # What is left of several offers of one agent is one amount; one filter is enough.
        self._offers.refuse(framework, first, left, accept.get("filters", {}))

    # Operations on resources

    def _operate(
        self, framework: Framework, agent: AgentRecord, asked: Like, left: Resources, role: str
    ) -> Resources:
        """What is left of the offers, as it is after RESERVE, CREATE and so on."""
        said = {"operation_id": asked.get("id"), "agent_id": {"value": agent.id}}
        try:
            left = self.convert(agent, asked, left, role)
        except ValueError as error:
            said |= {"state": "OPERATION_ERROR", "message": str(error)}
        else:
            said["state"] = "OPERATION_FINISHED"
        if asked.get("id") is not None:
            framework.send("UPDATE_OPERATION_STATUS", {"status": said})
        return left

    def convert(self, agent: AgentRecord, asked: Like, left: Resources, role: str) -> Resources:
        """Carry an operation out; what becomes of `left`.  Raises ValueError if it can't be."""
        done = conversion(asked, role)
        check(done, left, agent.total)
        agent.total = done.of(agent.total)
        agent.free = None
        agent.stream.send(ApplyOperation(done.before, done.after))
        return done.of(left)

    # Tasks

    def _launch(
        self, framework: Framework, agent: AgentRecord, asked: Like, left: Resources, role: str
    ) -> Resources:
        infos = asked.get("launch", {}).get("task_infos", [])
        spoilt = resources.error(infos)
        if spoilt is not None:
            self._refuse(framework, infos, "TASK_ERROR", spoilt, "REASON_TASK_INVALID")
            return left
        for info in infos:
            left = self._launch_one(framework, agent, info, left, role)
        return left

    def _refuse(
        self, framework: Framework, infos: Iterable[Like], state: str, text: str, reason: str
    ) -> None:
        for info in infos:
            status = tasks.status(
                info["task_id"]["value"],
                tasks.legible(state, framework.info),
                message=text,
                reason=reason,
                agent_id=info["agent_id"]["value"],
                timestamp=self._clock.now,
            )
            framework.send("UPDATE", {"status": status})

    def _launch_one(
        self, framework: Framework, agent: AgentRecord, given: Json, left: Resources, role: str
    ) -> Resources:
        info = validation.normalized_task(given, framework.id, role)
        own = info.get("executor", {})
        executor_id = own.get("executor_id", {}).get("value", "")
        existing, _ = agent.executors.get((framework.id, executor_id), (None, ""))
        error = validation.task_error(
            info,
            framework_id=framework.id,
            agent_id=agent.id,
            known=self._books.find_task(framework.id, info["task_id"]["value"]) is not None,
            existing_executor=existing,
            left=left,
            role=role,
        )
        if error is not None:
            self._refuse(framework, [given], "TASK_ERROR", error, "REASON_TASK_INVALID")
            return left
        registry = self._books.registry
        if registry.launches_to_refuse:
            registry.launches_to_refuse -= 1
            text = f"Not authorized to launch as user '{framework.info['user']}'"
            self._refuse(framework, [given], "TASK_ERROR", text, "REASON_TASK_UNAUTHORIZED")
            return left
        task = Task(framework.id, info, role)
        agent.tasks[framework.id, task.id] = task
        agent.free = None
        if own:
            agent.executors.setdefault((framework.id, executor_id), (own, role))
        self._announce("TASK_ADDED", {"task": task.for_operator()})
        agent.stream.send(RunTask(framework.info, info, own or _of_command(task), role))
        taken = task.amount if existing else task.amount + resources.parse(own.get("resources", ()))
        return left - taken


def _launched(asked: Iterable[Like]) -> list[Json]:
    """The tasks of all LAUNCHes."""
    return [
        info
        for operation in asked
        if operation.get("type") == "LAUNCH"
        for info in operation.get("launch", {}).get("task_infos", [])
    ]


def _of_command(task: Task) -> Json:
    """The executor that Mesos brings along for a command task."""
    return {
        "executor_id": {"value": task.id},
        "framework_id": {"value": task.framework_id},
        "command": task.info["command"],
        "name": f"Command Executor (Task: {task.id}) (Command: sh -c '...')",
        "source": task.id,
    }
