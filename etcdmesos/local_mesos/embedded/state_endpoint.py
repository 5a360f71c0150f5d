"""The master's JSON for readers: /state, /slaves, /frameworks, /tasks, /state-summary."""

from __future__ import annotations

from typing import Any

from etcdmesos.local_mesos.model import resources
from etcdmesos.local_mesos.model.books import (
    CAPABILITIES,
    VERSION,
    AgentRecord,
    Books,
    Departed,
    Framework,
)
from etcdmesos.local_mesos.model.process import Like
from etcdmesos.local_mesos.model.resources import Resources
from etcdmesos.local_mesos.model.tasks import Task
from etcdmesos.local_mesos.options import short_attributes

Json = dict[str, Any]

_COUNTED = (
    "TASK_STAGING",
    "TASK_STARTING",
    "TASK_RUNNING",
    "TASK_KILLING",
    "TASK_FINISHED",
    "TASK_KILLED",
    "TASK_FAILED",
    "TASK_LOST",
    "TASK_ERROR",
    "TASK_UNREACHABLE",
)


def _traits(info: Like) -> Json:
    """An agent's attributes, as the short object, and its domain, if it names one."""
    traits: Json = {"attributes": short_attributes(info.get("attributes", []))}
    return {**traits, "domain": info["domain"]} if "domain" in info else traits


def slave(books: Books, agent: AgentRecord) -> Json:
    """One registered agent."""
    shown = {
        "id": agent.id,
        "hostname": agent.hostname,
        "port": agent.info["port"],
        **_traits(agent.info),
        "pid": agent.pid,
        "registered_time": agent.registered_time,
        "resources": resources.summary(agent.total),
        "used_resources": resources.summary(agent.used()),
        "offered_resources": resources.summary(books.offered(agent.id)),
        **reservations(agent.total),
        "active": agent.connected,
        "deactivated": False,
        "version": VERSION["version"],
        "capabilities": CAPABILITIES,
    }
    if agent.reregistered_time is not None:
        shown["reregistered_time"] = agent.reregistered_time
    return shown


def slave_full(books: Books, agent: AgentRecord) -> Json:
    """One registered agent as /slaves shows it."""
    offered = books.offered(agent.id)
    return {
        **slave(books, agent),
        **reservations_full(agent.total),
        "used_resources_full": resources.render(agent.used(), role="*", allocated=True),
        "offered_resources_full": resources.render(offered, role="*", allocated=True),
    }


def by_role(amount: Resources) -> Json:
    """What is reserved, for each role."""
    return {role: resources.summary(part) for role, part in amount.reserved.items()}


def reservations(whole: Resources) -> Json:
    """What of an agent's resources is reserved, and the rest."""
    unreserved = resources.summary(whole.unreserved)
    return {"reserved_resources": by_role(whole), "unreserved_resources": unreserved}


def reservations_full(whole: Resources) -> Json:
    """The same with everything that is known of them."""
    reserved = whole.reserved.items()
    return {
        "reserved_resources_full": {r: resources.render(part, role="*") for r, part in reserved},
        "unreserved_resources_full": resources.render(whole.unreserved, role="*"),
    }


def recovered_slaves(books: Books) -> list[Json]:
    """Agents of the registry a new master still waits for."""
    return [_departed(*one) for one in books.recovered.items()]


def _departed(agent_id: str, one: Departed) -> Json:
    return {
        "id": agent_id,
        "hostname": one.info["hostname"],
        "port": one.info["port"],
        **_traits(one.info),
        "resources": resources.summary(resources.parse(one.info["resources"])),
    }


def slaves(books: Books) -> Json:
    """/slaves."""
    shown = [slave_full(books, agent) for agent in books.agents.values()]
    return {"slaves": shown, "recovered_slaves": recovered_slaves(books)}


def _amounts(books: Books, framework: Framework) -> tuple[Resources, Resources]:
    used = [agent.used(framework.id) for agent in books.agents.values()]
    offers = books.offers_of(framework_id=framework.id)
    return resources.total(used), resources.total(offer.resources for offer in offers)


def framework(books: Books, one: Framework) -> Json:
    """One framework with its tasks, offers and executors."""
    used, offered = _amounts(books, one)
    info = one.info
    shown: Json = {
        "id": one.id,
        "name": info["name"],
        "used_resources": resources.summary(used),
        "offered_resources": resources.summary(offered),
        "capabilities": [each.get("type", "UNKNOWN") for each in info.get("capabilities", [])],
        "hostname": info.get("hostname", ""),
        "webui_url": info.get("webui_url", ""),
        "active": one.connected,
        "connected": one.connected,
        "recovered": one.recovered,
        "user": info.get("user", ""),
        "failover_timeout": info["failover_timeout"],
        "checkpoint": info["checkpoint"],
        "registered_time": one.registered_time,
        "unregistered_time": one.unregistered_time,
    }
    if "principal" in info:
        shown["principal"] = info["principal"]
    shown["resources"] = resources.summary(used + offered)
    if one.reregistered_time is not None:
        shown["reregistered_time"] = one.reregistered_time
    if one.capable("MULTI_ROLE"):
        shown["roles"] = one.roles
    else:
        shown["role"] = info.get("role", "*")
    if "labels" in info:
        shown["labels"] = info["labels"].get("labels", [])
    shown["tasks"] = [task.for_state() for _, task in books.tasks_of(one.id)]
    shown["unreachable_tasks"] = [task.for_state() for task in one.unreachable.values()]
    shown["completed_tasks"] = [task.for_state() for task in one.completed]
    shown["offers"] = [
        {
            "id": offer.id,
            "framework_id": offer.framework_id,
            "allocation_info": {"role": offer.role},
            "slave_id": offer.agent_id,
            "resources": resources.summary(offer.resources),
        }
        for offer in books.offers_of(framework_id=one.id)
    ]
    shown["executors"] = _executors(books, one)
    shown["offer_constraints"] = {}
    return shown


def _executors(books: Books, one: Framework) -> list[Json]:
    return [
        {**executor(info, role), "slave_id": agent.id}
        for agent in books.agents.values()
        for (owner, _), (info, role) in agent.executors.items()
        if owner == one.id
    ]


def executor(info: Like, role: str) -> Json:
    """One executor; its data and discovery are not shown."""
    command: Json = info.get("command", {})
    shown_command: Json = {"shell": command.get("shell", True)}
    if "value" in command:
        shown_command["value"] = command["value"]
    shown_command["argv"] = command.get("arguments", [])
    if "environment" in command:
        shown_command["environment"] = command["environment"]
    shown_command["uris"] = [
        {"value": uri["value"], "executable": uri.get("executable", False)}
        for uri in command.get("uris", [])
    ]
    shown: Json = {
        "executor_id": info["executor_id"]["value"],
        "name": info.get("name", ""),
        "framework_id": info["framework_id"]["value"],
        "command": shown_command,
        "resources": resources.summary(resources.parse(info.get("resources", []))),
        "role": role,
    }
    if "labels" in info:
        shown["labels"] = info["labels"].get("labels", [])
    if "type" in info:
        shown["type"] = info["type"]
    return shown


def frameworks(books: Books) -> Json:
    """/frameworks."""
    return {
        "frameworks": [framework(books, one) for one in books.frameworks.values()],
        "completed_frameworks": [
            framework(books, one) for one in books.completed_frameworks.values()
        ],
        "unregistered_frameworks": [],
    }


def tasks(books: Books, query: dict[str, str]) -> Json:
    """/tasks with its filters framework_id, task_id, limit, offset and order."""
    found: list[Task] = []
    for one in [*books.frameworks.values(), *books.completed_frameworks.values()]:
        if query.get("framework_id") not in (None, one.id):
            continue
        found.extend(task for _, task in books.tasks_of(one.id))
        found.extend(one.unreachable.values())
        found.extend(one.completed)
    if "task_id" in query:
        found = [task for task in found if task.id == query["task_id"]]
    # Newest first unless asked otherwise, by the time of the first status.
    found.sort(
        key=lambda task: task.statuses[0].get("timestamp", 0.0) if task.statuses else 0.0,
        reverse=query.get("order") != "asc",
    )
    begin = _count(query, "offset", 0)
    limit = _count(query, "limit", 100)
    return {"tasks": [task.for_state() for task in found[begin : begin + limit]]}


def roles(books: Books) -> list[Json]:
    """/roles."""
    known = list(books.frameworks.values())
    shown = []
    for role in sorted({role for one in known for role in one.roles}):
        mine = [one for one in known if role in one.roles]
        held = resources.total(books.held(one) for one in mine)
        shown.append(
            {
                "name": role,
                "weight": 1.0,
                "frameworks": [one.id for one in mine],
                "resources": resources.summary(held),
            }
        )
    return shown


def _count(query: dict[str, str], name: str, default: int) -> int:
    text = query.get(name, "")
    return int(text) if text.isdigit() else default


def state(books: Books, info: Json, flags: dict[str, str]) -> Json:
    """/state; `info` is what the master says of itself."""
    pid, hostname = info["pid"], info["hostname"]
    active = sum(agent.connected for agent in books.agents.values())
    return {
        **VERSION,
        "start_time": books.start_time,
        "elected_time": books.start_time,
        "id": books.master_id,
        "pid": pid,
        "hostname": hostname,
        "capabilities": ["AGENT_UPDATE", "AGENT_DRAINING", "QUOTA_V2"],
        **({"domain": info["domain"]} if "domain" in info else {}),
        "activated_slaves": float(active),
        "deactivated_slaves": float(len(books.agents) - active),
        "unreachable_slaves": float(len(books.registry.unreachable)),
        "leader": pid,
        "leader_info": {
            "id": books.master_id,
            "pid": pid,
            "port": info["port"],
            "hostname": hostname,
        },
        "cluster": info["cluster"],
        "flags": flags,
        "slaves": [slave(books, agent) for agent in books.agents.values()],
        "recovered_slaves": recovered_slaves(books),
        **frameworks(books),
        "orphan_tasks": [],
    }


def summary(books: Books, hostname: str, cluster: str) -> Json:
    """/state-summary."""
    shown_slaves = []
    for agent in books.agents.values():
        states = [task.state for task in agent.tasks.values()]
        owners = sorted({owner for owner, _ in [*agent.tasks, *agent.executors]})
        counts = {name: states.count(name) for name in _COUNTED}
        shown_slaves.append({**slave(books, agent), **counts, "framework_ids": owners})
    return {
        "hostname": hostname,
        "cluster": cluster,
        "slaves": shown_slaves,
        "frameworks": [_summary(books, one) for one in books.frameworks.values()],
    }


_SUMMARIZED = (
    "id",
    "name",
    "used_resources",
    "offered_resources",
    "capabilities",
    "hostname",
    "webui_url",
    "active",
    "connected",
    "recovered",
)


def _summary(books: Books, one: Framework) -> Json:
    whole = framework(books, one)
    shown = {name: whole[name] for name in _SUMMARIZED}
    mine = [(agent, task) for agent, task in books.tasks_of(one.id)]
    states = [task.state for _, task in mine] + [task.state for task in one.completed]
    shown.update({name: states.count(name) for name in _COUNTED})
    shown["slave_ids"] = sorted({agent.id for agent, _ in mine})
    return shown
