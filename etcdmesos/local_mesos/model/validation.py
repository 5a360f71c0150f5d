"""Pure validation of frameworks, tasks and offers, with Mesos' own error messages."""

import base64
from collections.abc import Iterable
from typing import Any

from etcdmesos.local_mesos.model import resources
from etcdmesos.local_mesos.model.process import Json, JsonView
from etcdmesos.local_mesos.model.resources import Resources
from etcdmesos.local_mesos.model.tasks import has_capability
from etcdmesos.mesos.roles import role_error
from etcdmesos.mesos.tasks import id_error

_FIELD_ORDER = ("executor_id", "data", "resources", "command", "framework_id", "name", "source")
# Fields whose text is the name of an enum value and stands without quotes.
_ENUMS = frozenset({"type", "visibility"})
# Mesos counts nanoseconds in 64 bits.
_SECONDS_MAX = 2**63 / 1e9


def framework_error(info: Json, suppressed: Iterable[str]) -> str | None:
    """Return why a framework cannot subscribe with this info and `suppressed` roles, or None."""
    if error := _roles_error(info, suppressed):
        return error
    framework_id = info.get("id", {}).get("value")
    if framework_id and id_error(framework_id):
        return id_error(framework_id)
    timeout = info["failover_timeout"]
    if abs(timeout) > _SECONDS_MAX:
        return f"The framework failover_timeout ({timeout:g}) is invalid"
    return None


def _roles_error(info: Json, suppressed: Iterable[str]) -> str | None:
    """Return why the roles in a FrameworkInfo, or its `suppressed` roles, are invalid, or None."""
    multi_role = has_capability(info, "MULTI_ROLE")
    if multi_role and "role" in info:
        return "'FrameworkInfo.role' must not be set when the framework is MULTI_ROLE capable"
    if not multi_role and info.get("roles"):
        return "'FrameworkInfo.roles' must not be set when the framework is not MULTI_ROLE capable"
    roles = list(info.get("roles", [])) if multi_role else [info.get("role", "*")]
    duplicates = sorted({role for role in roles if roles.count(role) > 1})
    if duplicates:
        return f"'FrameworkInfo.roles' contains duplicate items: {{ {', '.join(duplicates)} }}"
    for role in roles:
        if error := role_error(role):
            if multi_role:
                return f"'FrameworkInfo.roles' contains invalid role: {error}"
            return f"'FrameworkInfo.role' is not a valid role: {error}"
    for role in suppressed:
        if role not in roles:
            return f"Suppressed role '{role}' is not contained in the list of roles"
    return None


def task_error(
    task: Json,
    *,
    framework_id: str,
    agent_id: str,
    id_in_use: bool,
    existing_executor: JsonView | None,
    available: Resources,
    role: str,
) -> str | None:
    """Return why the normalized `task` cannot be launched on the `available` resources, or None."""
    task_id = task["task_id"]["value"]
    if invalid_id := id_error(task_id):
        return invalid_id
    if id_in_use:
        return f"Task has duplicate ID: {task_id}"
    task_agent_id = task["agent_id"]["value"]
    if task_agent_id != agent_id:
        return f"Task uses invalid agent {task_agent_id} while agent {agent_id} is expected"
    period = task.get("kill_policy", {}).get("grace_period", {}).get("nanoseconds", 0)
    if period < 0:
        return "Task's 'kill_policy.grace_period' must be non-negative"
    if task.get("max_completion_time", {}).get("nanoseconds", 0) < 0:
        return "Task's `max_completion_time` must be non-negative"
    if ("executor" in task) == ("command" in task):
        return "Task should have at least one (but not both) of CommandInfo or ExecutorInfo present"
    if "executor" in task:
        error = executor_error(task["executor"], framework_id, existing_executor)
        if error:
            return error
    return _resources_error(task, existing_executor, available, role)


def _resources_error(
    task: Json, existing_executor: JsonView | None, available: Resources, role: str
) -> str | None:
    """Return why the task's resources are invalid or exceed `available`, or None."""
    if not task.get("resources"):
        return "Task uses no resources"
    for owner, items in (
        ("task", task["resources"]),
        ("executor", task.get("executor", {}).get("resources", [])),
    ):
        roles = sorted({item["allocation_info"].get("role", role) for item in items})
        if len(roles) > 1:
            role_names = " and ".join(f"'{name}'" for name in roles)
            return (
                f"Invalid {owner} resources: The resources have multiple allocation roles "
                f"({role_names}) but only one allocation role is allowed"
            )
    try:
        task_resources = resources.parse(task.get("resources", []))
        executor_resources = resources.parse(task.get("executor", {}).get("resources", []))
    except ValueError as error:
        return f"Task uses invalid resources: {error}"
    required = (
        task_resources if existing_executor is not None else task_resources + executor_resources
    )
    if not available.contains(required):
        return (
            f"Total resources {resources.describe(required, role)} required by task and its "
            f"executor is more than available {resources.describe(available, role)}"
        )
    return None


def executor_error(info: Json, framework_id: str, existing: JsonView | None) -> str | None:
    """Return why the ExecutorInfo is invalid or conflicts with the `existing` one, or None."""
    if invalid_id := id_error(info["executor_id"]["value"]):
        return invalid_id
    kind = info.get("type", "CUSTOM")
    if kind == "DEFAULT" and "command" in info:
        return "'ExecutorInfo.command' must not be set for 'DEFAULT' executor"
    if kind == "CUSTOM" and "command" not in info:
        return "'ExecutorInfo.command' must be set for 'CUSTOM' executor"
    owner = info.get("framework_id", {}).get("value", framework_id)
    if owner != framework_id:
        return (
            f"ExecutorInfo has an invalid FrameworkID (Actual: {owner} vs Expected: {framework_id})"
        )
    period = info.get("shutdown_grace_period", {}).get("nanoseconds", 0)
    if period < 0:
        return "ExecutorInfo's 'shutdown_grace_period' must be non-negative"
    if variable_error := _variable_error(info.get("command", {})):
        return f"Executor's `CommandInfo` is invalid: {variable_error}"
    if existing is not None and _compared_fields(existing) != _compared_fields(info):
        line = "-" * 60
        return (
            "ExecutorInfo is not compatible with existing ExecutorInfo with same ExecutorID.\n"
            f"{line}\nExisting ExecutorInfo:\n{protobuf_text(existing)}\n"
            f"{line}\nExecutorInfo:\n{protobuf_text(info)}\n{line}\n"
        )
    return None


def _compared_fields(info: JsonView) -> Json:
    """Return the ExecutorInfo fields that must match between executors with the same ID."""
    return {name: value for name, value in info.items() if name != "shutdown_grace_period"}


def _variable_error(command: Json) -> str | None:
    """Return an error if an environment variable lacks its `value` or `secret`, or else None."""
    for variable in command.get("environment", {}).get("variables", []):
        kind = variable.get("type", "VALUE")
        if kind.lower() not in variable:
            return (
                f"Environment variable '{variable['name']}' of type '{kind}' "
                f"must have a {kind.lower()} set"
            )
    return None


def normalized_task(task: Json, framework_id: str, role: str) -> Json:
    """Return the TaskInfo with the allocation role and the executor's framework ID filled in."""
    result = dict(task)
    result["resources"] = resources.allocated_to(task.get("resources", []), role)
    if "executor" in task:
        executor = dict(task["executor"])
        executor.setdefault("framework_id", {"value": framework_id})
        if "resources" in executor:
            executor["resources"] = resources.allocated_to(executor["resources"], role)
        result["executor"] = executor
    return result


def offers_error(offer_ids: list[str], offers: dict[str, str]) -> str | None:
    """Return why these offers cannot be accepted together, or None.

    `offers` maps the ID of each of the framework's outstanding offers to its agent's ID.
    """
    seen: set[str] = set()
    agent: str | None = None
    previous_id = ""
    for offer_id in offer_ids:
        if offer_id not in offers:
            return f"Offer {offer_id} is no longer valid"
        if offer_id in seen:
            return f"Duplicate offer {offer_id} in offer list"
        seen.add(offer_id)
        if agent is not None and offers[offer_id] != agent:
            return (
                "Aggregated offers must belong to one single agent. "
                f"Offer {offer_id} uses agent {offers[offer_id]} and "
                f"offer {previous_id} uses agent {agent}"
            )
        agent, previous_id = offers[offer_id], offer_id
    return None


def protobuf_text(value: JsonView, indent: str = "") -> str:
    """Return a message in protobuf's text format, which Mesos uses in error messages."""
    # Rank 9 puts the fields without a fixed position last.
    names = sorted(value, key=lambda name: _FIELD_ORDER.index(name) if name in _FIELD_ORDER else 9)
    lines = []
    for name in names:
        items = value[name] if isinstance(value[name], list) else [value[name]]
        for item in items:
            if isinstance(item, dict):
                lines.append(f"{indent}{name} {{\n{protobuf_text(item, indent + '  ')}{indent}}}\n")
            else:
                lines.append(f"{indent}{name}: {_scalar_text(name, item)}\n")
    return "".join(lines)


def _scalar_text(name: str, item: Any) -> str:
    """Format the value of the field `name` in protobuf's text format."""
    if isinstance(item, bool):
        return "true" if item else "false"
    if isinstance(item, (int, float)):
        return resources.format_scalar(item)
    if name in _ENUMS:
        return str(item)
    if name == "data":
        item = base64.b64decode(item).decode("latin-1")
    escaped = str(item).replace("\\", "\\\\").replace('"', '\\"')
    return f'"{escaped}"'
