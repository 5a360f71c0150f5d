"""Pure conversion of JSON to protobuf messages, with Mesos' rules and error messages.

Numbers and booleans may be strings, and a single value may stand for a list of one.  Nulls are
dropped, and so are unknown enum values unless the field is required.  Any other mismatch is an
error.
"""

import base64
import json
import re
from collections.abc import Iterator
from functools import cache
from typing import Any, NamedTuple

# The fields of the messages that schedulers and executors send to Mesos 1.11.
#
# `name!kind` is a required field, `name?kind` an optional one, and `name*kind` a repeated one.
# `=` gives the default.  A kind is a message, an enum, or text, bytes, bool, double, or int32 to
# uint64.  A field of kind `any` is passed on unchanged.  Unlisted fields are ignored, as Mesos
# ignores unknown fields.


MESSAGES = {
    "scheduler.Call": """
        framework_id?Id type?CallType subscribe?Subscribe accept?Accept decline?Decline
        accept_inverse_offers?InverseOffers decline_inverse_offers?InverseOffers revive?Roles
        kill?Kill shutdown?Shutdown acknowledge?Acknowledge
        acknowledge_operation_status?AcknowledgeOperation reconcile?Reconcile
        reconcile_operations?ReconcileOperations message?SchedulerMessage request?any suppress?Roles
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
    "ReconcileOperations": "operations*ReconciledOperation",
    "ReconciledOperation": "operation_id!Id agent_id?Id",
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
_REQUIRED, _REPEATED = "!", "*"
_BITS = {"int32": 32, "int64": 64, "uint32": 32, "uint64": 64}
_JSON_KINDS = {str: "string", int: "number", float: "number", bool: "boolean", dict: "object"}
_BASE64 = re.compile(r"[A-Za-z0-9+/\s]*")


class NotAMessage(ValueError):
    """The JSON does not match the message type."""


class _Field(NamedTuple):
    name: str
    label: str
    kind: str
    default: Any


@cache
def _fields(message: str) -> dict[str, _Field]:
    """Parse the schema of the protobuf type `message` into its fields, by name."""
    definitions = _FIELD.findall(MESSAGES[message])
    return {
        name: _Field(name, label, kind, _convert_scalar(name, kind, default) if default else None)
        for name, label, kind, default in definitions
    }


@cache
def _enum_values(enum: str) -> frozenset[str]:
    return frozenset(ENUMS[enum].split())


def convert(message: str, value: Any) -> Json:
    """Convert a JSON value to the message type named `message`.  Raises NotAMessage."""
    if not isinstance(value, dict):
        raise NotAMessage("Expecting a JSON object")
    result = _convert_message(message, value)
    missing = ", ".join(_missing_fields(message, result, ""))
    if missing:
        raise NotAMessage(f"Missing required fields: {missing}")
    return result


def _convert_message(message: str, value: Json) -> Json:
    """Convert the fields that the protobuf type `message` has, and fill in their defaults."""
    fields = _fields(message)
    result = {name: field.default for name, field in fields.items() if field.default is not None}
    for name in sorted(fields.keys() & value.keys()):
        field = fields[name]
        items = _convert_field(field, value[name])
        if items:
            result[name] = items if field.label == _REPEATED else items[0]
    return result


def _convert_field(field: _Field, raw: Any) -> list[Any]:
    """Convert a field's JSON to a list of values, without nulls and unknown enum values."""
    elements = [raw]
    if isinstance(raw, list):
        if field.label == _REPEATED:
            elements = raw
        elif field.kind != "any":
            raise NotAMessage(f"Not expecting a JSON array for field '{field.name}'")
    converted = (_convert_value(field, element) for element in elements if element is not None)
    return [item for item in converted if item is not None]


def _convert_value(field: _Field, value: Any) -> Any:
    """Convert one JSON value to the protobuf type of `field`.  Unknown enums may give None."""
    name, kind = field.name, field.kind
    if kind == "any":
        return value
    if kind in MESSAGES:
        if isinstance(value, dict):
            return _convert_message(kind, value)
    elif kind in ENUMS:
        if isinstance(value, str):
            return _convert_enum(field, value)
    elif isinstance(value, str | int | float):
        return _convert_scalar(name, kind, value)
    raise _type_error(name, value)


def _convert_enum(field: _Field, value: str) -> str | None:
    """Return `value` if the field's enum has it.  Otherwise return None, unless it is required."""
    if value in _enum_values(field.kind):
        return value
    if field.label == _REQUIRED:
        raise NotAMessage(f"Failed to find enum for '{value}'")
    return None


def _type_error(name: str, value: Any) -> NotAMessage:
    return NotAMessage(f"Not expecting a JSON {_JSON_KINDS[type(value)]} for field '{name}'")


def _convert_scalar(name: str, kind: str, value: Any) -> Any:
    """Convert the JSON value of the field `name` to the protobuf scalar type `kind`."""
    if kind in ENUMS:
        return value
    if kind in ("text", "bytes"):
        if not isinstance(value, str):
            raise _type_error(name, value)
        return value if kind == "text" else normalize_base64(name, value)
    json_type = "boolean" if kind == "bool" else "number"
    if isinstance(value, str):
        value = _parse_quoted(name, json_type, value)
    # Reject a boolean in a numeric field, and anything else in a boolean field.
    if isinstance(value, bool) != (kind == "bool"):
        raise _type_error(name, value)
    if kind == "double":
        return float(value)
    return value if kind == "bool" else _cast_to_integer(kind, value)


def _cast_to_integer(kind: str, value: float) -> int:
    """Truncate a number to the integer type `kind`, wrapping around as a C++ cast does."""
    size = 1 << _BITS[kind]
    unsigned = int(value) % size
    return unsigned - size if kind.startswith("int") and unsigned >= size // 2 else unsigned


def _parse_quoted(name: str, json_type: str, text: str) -> Any:
    """Parse a number or boolean that was sent as a string, as Mesos does.  Raises NotAMessage."""
    try:
        value = json.loads(text, parse_constant=_refuse_constant)
    except ValueError:
        problem = f"syntax error at line 1 near: {unparsed_remainder(text)}"
    else:
        # Accept a bool for a boolean field, and a number otherwise.  Python's bool is also an int.
        if isinstance(value, bool) == (json_type == "boolean") and isinstance(value, int | float):
            return value
        problem = "Unexpected JSON type parsed"
    raise NotAMessage(
        f"Failed to parse '{text}' as a JSON {json_type} for field '{name}': {problem}"
    )


def _refuse_constant(name: str) -> None:
    """Reject NaN and Infinity, which Python's JSON parser accepts but Mesos' does not."""
    raise ValueError(name)


def unparsed_remainder(text: str) -> str:
    """Return the part of invalid JSON that Mesos' syntax error quotes.

    Mesos' parser has consumed a leading number, or as much as matches null, true or false.
    """
    for literal in ("null", "true", "false"):
        if text.startswith(literal[0]):
            matched = 1
            while matched < len(literal) and text.startswith(literal[: matched + 1]):
                matched += 1
            return text[matched:]
    return re.sub(r"^[0-9][0-9+.eE-]*", "", text)


def normalize_base64(name: str, text: str) -> str:
    """Return base64 text with correct padding, which the input may lack.  Raises NotAMessage."""
    valid_prefix = _BASE64.match(text)
    end = valid_prefix.end() if valid_prefix else 0
    if end < len(text) and text[end] != "=":
        reason = f"Invalid character '{text[end]}'"
        raise NotAMessage(f"Failed to base64 decode bytes field '{name}': {reason}")
    digits = "".join(text[:end].split())
    # A single leftover digit does not encode a whole byte, so drop it.
    if len(digits) % 4 == 1:
        digits = digits[:-1]
    padding = "=" * (-len(digits) % 4)
    return base64.b64encode(base64.b64decode(digits + padding)).decode()


def _missing_fields(message: str, value: Json, path: str) -> Iterator[str]:
    """Yield the path of every missing required field, also in nested messages."""
    fields = _fields(message).values()
    for field in fields:
        if field.label == _REQUIRED and field.name not in value:
            yield path + field.name
    for field in fields:
        if field.kind in MESSAGES and field.name in value:
            inner = value[field.name]
            if field.label == _REPEATED:
                for number, element in enumerate(inner):
                    yield from _missing_fields(
                        field.kind, element, f"{path}{field.name}[{number}]."
                    )
            else:
                yield from _missing_fields(field.kind, inner, f"{path}{field.name}.")
