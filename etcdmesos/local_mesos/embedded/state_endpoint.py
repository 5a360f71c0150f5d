"""Builds the JSON of the master's /state, /slaves, /frameworks, /tasks and /state-summary."""

from etcdmesos.local_mesos.model import resources
from etcdmesos.local_mesos.model.process import Json, JsonView
from etcdmesos.local_mesos.model.records import (
    AGENT_CAPABILITIES,
    VERSION,
    AgentRecord,
    Framework,
    MasterRecords,
    RegistryEntry,
)
from etcdmesos.local_mesos.model.resources import Resources
from etcdmesos.local_mesos.model.tasks import Task
from etcdmesos.local_mesos.options import short_attributes

_COUNTED_STATES = (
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


def _attributes_and_domain(info: JsonView) -> Json:
    """Return an agent's attributes in their short form, and its domain if it has one."""
    fields: Json = {"attributes": short_attributes(info.get("attributes", []))}
    return {**fields, "domain": info["domain"]} if "domain" in info else fields


def slave(records: MasterRecords, agent: AgentRecord) -> Json:
    """Return a registered agent as /state lists it."""
    result = {
        "id": agent.id,
        "hostname": agent.hostname,
        "port": agent.info["port"],
        **_attributes_and_domain(agent.info),
        "pid": agent.pid,
        "registered_time": agent.registered_time,
        "resources": resources.summary(agent.total),
        "used_resources": resources.summary(agent.used()),
        "offered_resources": resources.summary(records.offered(agent.id)),
        **reservations(agent.total),
        **agent.activation_json(records.registry),
        "version": VERSION["version"],
        "capabilities": AGENT_CAPABILITIES,
    }
    if agent.reregistered_time is not None:
        result["reregistered_time"] = agent.reregistered_time
    return result


def slave_full(records: MasterRecords, agent: AgentRecord) -> Json:
    """Return a registered agent as /slaves lists it, with its resources in full."""
    offered = records.offered(agent.id)
    return {
        **slave(records, agent),
        **reservations_full(agent.total),
        "used_resources_full": resources.render(agent.used(), role="*", allocated=True),
        "offered_resources_full": resources.render(offered, role="*", allocated=True),
    }


def reserved_by_role(amount: Resources) -> Json:
    """Return a summary of the reserved resources for each role."""
    return {role: resources.summary(part) for role, part in amount.reserved.items()}


def reservations(total: Resources) -> Json:
    """Return summaries of an agent's reserved and unreserved resources."""
    unreserved = resources.summary(total.unreserved)
    return {"reserved_resources": reserved_by_role(total), "unreserved_resources": unreserved}


def reservations_full(total: Resources) -> Json:
    """Return an agent's reserved and unreserved resources as full `Resource` lists."""
    reserved = total.reserved.items()
    return {
        "reserved_resources_full": {r: resources.render(part, role="*") for r, part in reserved},
        "unreserved_resources_full": resources.render(total.unreserved, role="*"),
    }


def recovered_slaves(records: MasterRecords) -> list[Json]:
    """Return the registry's agents that have not yet reregistered with a new master."""
    return [_recovered_slave(*entry) for entry in records.recovered.items()]


def _recovered_slave(agent_id: str, entry: RegistryEntry) -> Json:
    """Describe an agent that has not yet reregistered after a master failover."""
    return {
        "id": agent_id,
        "hostname": entry.info["hostname"],
        "port": entry.info["port"],
        **_attributes_and_domain(entry.info),
        "resources": resources.summary(resources.parse(entry.info["resources"])),
    }


def slaves(records: MasterRecords, query: dict[str, str]) -> Json:
    """Return the body of /slaves, for all agents or the one with the query's `slave_id`."""
    registered = [slave_full(records, agent) for agent in records.agents.values()]
    return {
        name: [agent for agent in agents if query.get("slave_id") in (None, agent["id"])]
        for name, agents in (
            ("slaves", registered),
            ("recovered_slaves", recovered_slaves(records)),
        )
    }


def _used_and_offered(records: MasterRecords, framework: Framework) -> tuple[Resources, Resources]:
    used = [agent.used(framework.id) for agent in records.agents.values()]
    offers = records.offers_of(framework_id=framework.id)
    return resources.total(used), resources.total(offer.resources for offer in offers)


def framework_json(records: MasterRecords, framework: Framework) -> Json:
    """Return a framework as /state lists it, with its tasks, offers and executors."""
    used, offered = _used_and_offered(records, framework)
    info = framework.info
    result: Json = {
        "id": framework.id,
        "name": info["name"],
        "used_resources": resources.summary(used),
        "offered_resources": resources.summary(offered),
        "capabilities": [each.get("type", "UNKNOWN") for each in info.get("capabilities", [])],
        "hostname": info.get("hostname", ""),
        "webui_url": info.get("webui_url", ""),
        "active": framework.connected,
        "connected": framework.connected,
        "recovered": framework.recovered,
        "user": info.get("user", ""),
        "failover_timeout": info["failover_timeout"],
        "checkpoint": info["checkpoint"],
        "registered_time": framework.registered_time,
        "unregistered_time": framework.unregistered_time,
    }
    if "principal" in info:
        result["principal"] = info["principal"]
    result["resources"] = resources.summary(used + offered)
    if framework.reregistered_time is not None:
        result["reregistered_time"] = framework.reregistered_time
    if framework.has_capability("MULTI_ROLE"):
        result["roles"] = framework.roles
    else:
        result["role"] = info.get("role", "*")
    if "labels" in info:
        result["labels"] = info["labels"].get("labels", [])
    result["tasks"] = [task.to_state_json() for _, task in records.tasks_of(framework.id)]
    result["unreachable_tasks"] = [task.to_state_json() for task in framework.unreachable.values()]
    result["completed_tasks"] = [task.to_state_json() for task in framework.completed]
    result["offers"] = [
        {
            "id": offer.id,
            "framework_id": offer.framework_id,
            "allocation_info": {"role": offer.role},
            "slave_id": offer.agent_id,
            "resources": resources.summary(offer.resources),
        }
        for offer in records.offers_of(framework_id=framework.id)
    ]
    result["executors"] = _executors(records, framework)
    result["offer_constraints"] = {}
    return result


def _executors(records: MasterRecords, framework: Framework) -> list[Json]:
    return [
        {**executor_json(info, role), "slave_id": agent.id}
        for agent in records.agents.values()
        for (owner, _), (info, role) in agent.executors.items()
        if owner == framework.id
    ]


def executor_json(info: JsonView, role: str) -> Json:
    """Return an executor as /state lists it, which omits its data and discovery info."""
    command: Json = info.get("command", {})
    command_json: Json = {"shell": command.get("shell", True)}
    if "value" in command:
        command_json["value"] = command["value"]
    command_json["argv"] = command.get("arguments", [])
    if "environment" in command:
        command_json["environment"] = command["environment"]
    command_json["uris"] = [
        {"value": uri["value"], "executable": uri.get("executable", False)}
        for uri in command.get("uris", [])
    ]
    result: Json = {
        "executor_id": info["executor_id"]["value"],
        "name": info.get("name", ""),
        "framework_id": info["framework_id"]["value"],
        "command": command_json,
        "resources": resources.summary(resources.parse(info.get("resources", []))),
        "role": role,
    }
    if "labels" in info:
        result["labels"] = info["labels"].get("labels", [])
    if "type" in info:
        result["type"] = info["type"]
    return result


def frameworks(records: MasterRecords, framework_id: str | None = None) -> Json:
    """Return the body of /frameworks, for all frameworks or the one with this ID."""
    return {
        "frameworks": [
            framework_json(records, framework)
            for framework in records.frameworks.values()
            if framework_id in (None, framework.id)
        ],
        "completed_frameworks": [
            framework_json(records, framework)
            for framework in records.completed_frameworks.values()
            if framework_id in (None, framework.id)
        ],
        "unregistered_frameworks": [],
    }


def tasks(records: MasterRecords, query: dict[str, str]) -> Json:
    """Return the body of /tasks.  The query takes framework_id, task_id, limit, offset, order."""
    matches: list[Task] = []
    for framework in [*records.frameworks.values(), *records.completed_frameworks.values()]:
        if query.get("framework_id") not in (None, framework.id):
            continue
        matches.extend(task for _, task in records.tasks_of(framework.id))
        matches.extend(framework.unreachable.values())
        matches.extend(framework.completed)
    if "task_id" in query:
        matches = [task for task in matches if task.id == query["task_id"]]
    # Newest first unless asked otherwise, by the time of the first status.
    matches.sort(
        key=lambda task: task.statuses[0].get("timestamp", 0.0) if task.statuses else 0.0,
        reverse=query.get("order") != "asc",
    )
    begin = _int_parameter(query, "offset", 0)
    limit = _int_parameter(query, "limit", 100)
    return {"tasks": [task.to_state_json() for task in matches[begin : begin + limit]]}


def roles(records: MasterRecords) -> list[Json]:
    """Return the list of roles for /roles."""
    registered = list(records.frameworks.values())
    result = []
    for role in sorted({role for framework in registered for role in framework.roles}):
        in_role = [framework for framework in registered if role in framework.roles]
        allocated = resources.total(records.allocated(framework) for framework in in_role)
        result.append(
            {
                "name": role,
                "weight": 1.0,
                "frameworks": [framework.id for framework in in_role],
                "resources": resources.summary(allocated),
            }
        )
    return result


def _int_parameter(query: dict[str, str], name: str, default: int) -> int:
    text = query.get(name, "")
    return int(text) if text.isdigit() else default


def state(records: MasterRecords, info: Json, flags: dict[str, str]) -> Json:
    """Return the body of /state.  `info` is the MasterInfo, plus the cluster's name."""
    pid, hostname = info["pid"], info["hostname"]
    agents = [slave(records, agent) for agent in records.agents.values()]
    active = sum(agent["active"] for agent in agents)
    return {
        **VERSION,
        "start_time": records.start_time,
        "elected_time": records.start_time,
        "id": records.master_id,
        "pid": pid,
        "hostname": hostname,
        "capabilities": ["AGENT_UPDATE", "AGENT_DRAINING", "QUOTA_V2"],
        **({"domain": info["domain"]} if "domain" in info else {}),
        "activated_slaves": float(active),
        "deactivated_slaves": float(len(records.agents) - active),
        "unreachable_slaves": float(len(records.registry.unreachable)),
        "leader": pid,
        "leader_info": {
            "id": records.master_id,
            "pid": pid,
            "port": info["port"],
            "hostname": hostname,
        },
        "cluster": info["cluster"],
        "flags": flags,
        "slaves": agents,
        "recovered_slaves": recovered_slaves(records),
        **frameworks(records),
        "orphan_tasks": [],
    }


def summary(records: MasterRecords, hostname: str, cluster: str) -> Json:
    """Return the body of /state-summary."""
    agents = []
    for agent in records.agents.values():
        states = [task.state for task in agent.tasks.values()]
        owners = sorted({owner for owner, _ in [*agent.tasks, *agent.executors]})
        counts = {name: states.count(name) for name in _COUNTED_STATES}
        agents.append({**slave(records, agent), **counts, "framework_ids": owners})
    return {
        "hostname": hostname,
        "cluster": cluster,
        "slaves": agents,
        "frameworks": [
            _framework_summary(records, framework) for framework in records.frameworks.values()
        ],
    }


_SUMMARY_FIELDS = (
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


def _framework_summary(records: MasterRecords, framework: Framework) -> Json:
    details = framework_json(records, framework)
    result = {name: details[name] for name in _SUMMARY_FIELDS}
    agents_and_tasks = list(records.tasks_of(framework.id))
    states = [task.state for _, task in agents_and_tasks]
    states += [task.state for task in framework.completed]
    result.update({name: states.count(name) for name in _COUNTED_STATES})
    result["slave_ids"] = sorted({agent.id for agent, _ in agents_and_tasks})
    return result
