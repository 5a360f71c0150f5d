"""From JSON to a message, by Mesos' rules and in its words. Pure.

Numbers and truth values may be texts, one object stands for a list of one, null is left out, and
unknown names of enums are as good as left out where the field may be. All else must fit.
"""

from __future__ import annotations

import base64
import json
import re
from collections.abc import Iterator
from functools import cache
from typing import Any, NamedTuple

# The messages that schedulers and executors send to Mesos 1.11: their fields. Data only.
#
# `name!kind` is a required field, `name?kind` an optional one, `name*kind` a repeated one; `=` is
# what an optional one is when it is left out.  A kind is a message, an enum, or text, bytes, bool,
# double, int32 to uint64; `any` is passed on as it came.  Fields that are not here are ignored, as
# Mesos ignores those it does not know.


MESSAGES = {
    "scheduler.Call": """
        framework_id?Id type?CallType subscribe?Subscribe accept?Accept decline?Decline
        accept_inverse_offers?InverseOffers decline_inverse_offers?InverseOffers revive?Roles
        kill?Kill shutdown?Shutdown acknowledge?Acknowledge
        acknowledge_operation_status?AcknowledgeOperation reconcile?Reconcile
        reconcile_operations?any message?SchedulerMessage request?any suppress?Roles
        update_framework?Subscribe""",
    "Subscribe": "framework_info!FrameworkInfo suppressed_roles*text",
    "Accept": "offer_ids*Id operations*Operation filters?Filters",
    "Decline": "offer_ids*Id filters?Filters",
    "InverseOffers": "inverse_offer_ids*Id filters?Filters",
    "Roles": "roles*text",
    "Kill": "task_id!Id agent_id?Id kill_policy?KillPolicy",
    "Shutdown": "executor_id!Id agent_id!Id",
    "Acknowledge": "agent_id!Id task_id!Id uuid!bytes",
    "AcknowledgeOperation": "agent_id?Id uuid!bytes operation_id!Id",
    "Reconcile": "tasks*ReconciledTask",
    "ReconciledTask": "task_id!Id agent_id?Id",
    "SchedulerMessage": "agent_id!Id executor_id!Id data!bytes",
    "Operation": """
        type?OperationType id?Id launch?Launch launch_group?LaunchGroup reserve?Reserved
        unreserve?Reserved create?Volumes destroy?Volumes""",
    "Reserved": "resources*Resource",
    "Volumes": "volumes*Resource",
    "Launch": "task_infos*TaskInfo",
    "LaunchGroup": "executor!ExecutorInfo task_group!TaskGroup",
    "TaskGroup": "tasks*TaskInfo",
    "Filters": "refuse_seconds?double",
    "executor.Call": """
        executor_id!Id framework_id!Id type?ExecutorCallType subscribe?ExecutorSubscribe
        update?Update message?ExecutorMessage""",
    "ExecutorSubscribe": "unacknowledged_tasks*TaskInfo unacknowledged_updates*Update",
    "Update": "status!TaskStatus",
    "ExecutorMessage": "data!bytes",
    "Id": "value!text",
    "Duration": "nanoseconds!int64",
    "Labels": "labels*Label",
    "Label": "key!text value?text",
    "FrameworkInfo": """
        user!text name!text id?Id failover_timeout?double=0.0 checkpoint?bool=false role?text
        roles*text hostname?text principal?text webui_url?text capabilities*Capability
        labels?Labels""",
    "Capability": "type?CapabilityType",
    "TaskInfo": """
        name!text task_id!Id agent_id!Id resources*Resource executor?ExecutorInfo
        command?CommandInfo container?any health_check?any check?any kill_policy?KillPolicy
        data?bytes labels?Labels discovery?DiscoveryInfo max_completion_time?Duration""",
    "KillPolicy": "grace_period?Duration",
    "ExecutorInfo": """
        type?ExecutorType executor_id!Id framework_id?Id command?CommandInfo container?any
        resources*Resource name?text source?text data?bytes discovery?DiscoveryInfo
        shutdown_grace_period?Duration labels?Labels""",
    "CommandInfo": """
        uris*Uri environment?Environment shell?bool=true value?text arguments*text user?text""",
    "Uri": "value!text executable?bool extract?bool=true cache?bool output_file?text",
    "Environment": "variables*Variable",
    "Variable": "name!text type?VariableType=VALUE value?text secret?any",
    "DiscoveryInfo": """
        visibility!Visibility name?text environment?text location?text version?text ports?Ports
        labels?Labels""",
    "Ports": "ports*Port",
    "Port": "number!uint32 name?text protocol?text visibility?Visibility labels?Labels",
    "Resource": """
        name!text type!ValueType scalar?Scalar ranges?Ranges set?Set role?text
        allocation_info?Allocation reservation?Reservation reservations*Reservation disk?any
        revocable?any shared?any""",
    "Scalar": "value!double",
    "Ranges": "range*Range",
    "Range": "begin!uint64 end!uint64",
    "Set": "item*text",
    "Allocation": "role?text",
    "Reservation": "type?ReservationType role?text principal?text labels?Labels",
    "TaskStatus": """
        task_id!Id state!TaskState message?text source?Source reason?Reason data?bytes agent_id?Id
        executor_id?Id timestamp?double uuid?bytes healthy?bool check_status?any labels?Labels
        container_status?ContainerStatus unreachable_time?Duration""",
    "ContainerStatus": "container_id?any network_infos*any cgroup_info?any executor_pid?uint32",
}

ENUMS = {
    "CallType": """
        SUBSCRIBE TEARDOWN ACCEPT DECLINE ACCEPT_INVERSE_OFFERS DECLINE_INVERSE_OFFERS REVIVE KILL
        SHUTDOWN ACKNOWLEDGE ACKNOWLEDGE_OPERATION_STATUS RECONCILE RECONCILE_OPERATIONS MESSAGE
        REQUEST SUPPRESS UPDATE_FRAMEWORK""",
    "OperationType": """
        LAUNCH LAUNCH_GROUP RESERVE UNRESERVE CREATE DESTROY GROW_VOLUME SHRINK_VOLUME CREATE_DISK
        DESTROY_DISK""",
    "ExecutorCallType": "SUBSCRIBE UPDATE MESSAGE HEARTBEAT",
    "CapabilityType": """
        REVOCABLE_RESOURCES TASK_KILLING_STATE GPU_RESOURCES SHARED_RESOURCES PARTITION_AWARE
        MULTI_ROLE RESERVATION_REFINEMENT REGION_AWARE""",
    "ExecutorType": "DEFAULT CUSTOM",
    "VariableType": "VALUE SECRET",
    "Visibility": "FRAMEWORK CLUSTER EXTERNAL",
    "ValueType": "SCALAR RANGES SET TEXT",
    "ReservationType": "STATIC DYNAMIC",
    "TaskState": """
        TASK_STAGING TASK_STARTING TASK_RUNNING TASK_KILLING TASK_FINISHED TASK_FAILED TASK_KILLED
        TASK_ERROR TASK_LOST TASK_DROPPED TASK_UNREACHABLE TASK_GONE TASK_GONE_BY_OPERATOR
        TASK_UNKNOWN""",
    "Source": "SOURCE_MASTER SOURCE_AGENT SOURCE_EXECUTOR",
    "Reason": """
        REASON_COMMAND_EXECUTOR_FAILED REASON_CONTAINER_LAUNCH_FAILED REASON_CONTAINER_LIMITATION
        REASON_CONTAINER_LIMITATION_DISK REASON_CONTAINER_LIMITATION_MEMORY
        REASON_CONTAINER_PREEMPTED REASON_CONTAINER_UPDATE_FAILED
        REASON_MAX_COMPLETION_TIME_REACHED REASON_EXECUTOR_REGISTRATION_TIMEOUT
        REASON_EXECUTOR_REREGISTRATION_TIMEOUT REASON_EXECUTOR_TERMINATED
        REASON_EXECUTOR_UNREGISTERED REASON_FRAMEWORK_REMOVED REASON_GC_ERROR
        REASON_INVALID_FRAMEWORKID REASON_INVALID_OFFERS REASON_IO_SWITCHBOARD_EXITED
        REASON_MASTER_DISCONNECTED REASON_RECONCILIATION REASON_RESOURCES_UNKNOWN
        REASON_AGENT_DISCONNECTED REASON_AGENT_DRAINING REASON_AGENT_REMOVED
        REASON_AGENT_REMOVED_BY_OPERATOR REASON_AGENT_REREGISTERED REASON_AGENT_RESTARTED
        REASON_AGENT_UNKNOWN REASON_TASK_KILLED_DURING_LAUNCH REASON_TASK_CHECK_STATUS_UPDATED
        REASON_TASK_HEALTH_CHECK_STATUS_UPDATED REASON_TASK_GROUP_INVALID
        REASON_TASK_GROUP_UNAUTHORIZED REASON_TASK_INVALID REASON_TASK_UNAUTHORIZED
        REASON_TASK_UNKNOWN""",
}


Json = dict[str, Any]

_FIELD = re.compile(r"(\w+)([!?*])(\w+)(?:=(\S+))?")
_BITS = {"int32": 32, "int64": 64, "uint32": 32, "uint64": 64}
_JSON_KINDS = {str: "string", int: "number", float: "number", bool: "boolean", dict: "object"}
_BASE64 = re.compile(r"[A-Za-z0-9+/\s]*")


class NotAMessage(ValueError):
    """The JSON does not fit; the text says why."""


class _Field(NamedTuple):
    name: str
    label: str
    kind: str
    default: Any


@cache
def _fields(message: str) -> dict[str, _Field]:
    found = _FIELD.findall(MESSAGES[message])
    return {
        name: _Field(name, label, kind, _scalar(name, kind, default) if default else None)
        for name, label, kind, default in found
    }


@cache
def _names(enum: str) -> frozenset[str]:
    return frozenset(ENUMS[enum].split())


def convert(message: str, value: Any) -> Json:
    """The message in this JSON.  Raises NotAMessage."""
    if not isinstance(value, dict):
        raise NotAMessage("Expecting a JSON object")
    found = _message(message, value)
    missing = ", ".join(_missing(message, found, ""))
    if missing:
        raise NotAMessage(f"Missing required fields: {missing}")
    return found


def _message(message: str, value: Json) -> Json:
    fields = _fields(message)
    found = {name: field.default for name, field in fields.items() if field.default is not None}
    for name in sorted(fields.keys() & value.keys()):
        field, given = fields[name], value[name]
        if isinstance(given, list) and field.label != "*" and field.kind != "any":
            raise NotAMessage(f"Not expecting a JSON array for field '{name}'")
        several = given if isinstance(given, list) and field.label == "*" else [given]
        items = [
            item
            for item in (_value(field, one) for one in several if one is not None)
            if item is not None
        ]
        if items:
            found[name] = items if field.label == "*" else items[0]
    return found


def _value(field: _Field, value: Any) -> Any:
    """None is left out."""
    name, label, kind, _ = field
    if kind == "any":
        return value
    if kind in MESSAGES:
        if isinstance(value, dict):
            return _message(kind, value)
    elif kind in ENUMS:
        if isinstance(value, str):
            if value not in _names(kind) and label == "!":
                raise NotAMessage(f"Failed to find enum for '{value}'")
            return value if value in _names(kind) else None
    elif isinstance(value, str | int | float):
        return _scalar(name, kind, value)
    raise _unexpected(name, value)


def _unexpected(name: str, value: Any) -> NotAMessage:
    return NotAMessage(f"Not expecting a JSON {_JSON_KINDS[type(value)]} for field '{name}'")


def _scalar(name: str, kind: str, value: Any) -> Any:
    if kind in ENUMS:
        return value
    if kind in ("text", "bytes"):
        if not isinstance(value, str):
            raise _unexpected(name, value)
        return value if kind == "text" else base64_text(name, value)
    wanted = "boolean" if kind == "bool" else "number"
    if isinstance(value, str):
        value = _from_text(name, wanted, value)
    if isinstance(value, bool) != (kind == "bool"):
        raise _unexpected(name, value)
    if kind == "double":
        return float(value)
    return value if kind == "bool" else _whole(kind, value)


def _whole(kind: str, value: float) -> int:
    """As C++ puts a number into so many bits."""
    size = 1 << _BITS[kind]
    rest = int(value) % size
    return rest - size if kind.startswith("int") and rest >= size // 2 else rest


def _from_text(name: str, wanted: str, text: str) -> Any:
    try:
        value = json.loads(text, parse_constant=_refuse_constant)
    except ValueError:
        problem = f"syntax error at line 1 near: {near(text)}"
    else:
        if isinstance(value, bool) == (wanted == "boolean") and isinstance(value, int | float):
            return value
        problem = "Unexpected JSON type parsed"
    raise NotAMessage(f"Failed to parse '{text}' as a JSON {wanted} for field '{name}': {problem}")


def _refuse_constant(name: str) -> None:
    raise ValueError(name)


def near(text: str) -> str:
    """What Mesos says is at fault in a text that begins no JSON: what it did not read."""
    for word in ("null", "true", "false"):
        if text.startswith(word[0]):
            same = 1
            while text[same : same + 1] == word[same : same + 1] != "":
                same += 1
            return text[same:]
    return re.sub(r"^[0-9][0-9+.eE-]*", "", text)


def base64_text(name: str, text: str) -> str:
    """Padding may lack; what is passed on has it."""
    known = _BASE64.match(text)
    end = known.end() if known else 0
    if end < len(text) and text[end] != "=":
        reason = f"Invalid character '{text[end]}'"
        raise NotAMessage(f"Failed to base64 decode bytes field '{name}': {reason}")
    digits = "".join(text[:end].split())
    digits = digits[: len(digits) - (len(digits) % 4 == 1)]
    return base64.b64encode(base64.b64decode(digits + "=" * (-len(digits) % 4))).decode()


def _missing(message: str, value: Json, path: str) -> Iterator[str]:
    fields = _fields(message).values()
    for field in fields:
        if field.label == "!" and field.name not in value:
            yield path + field.name
    for field in fields:
        if field.kind in MESSAGES and field.name in value:
            inner = value[field.name]
            if field.label == "*":
                for number, one in enumerate(inner):
                    yield from _missing(field.kind, one, f"{path}{field.name}[{number}].")
            else:
                yield from _missing(field.kind, inner, f"{path}{field.name}.")
