"""Pure parsing and validation of API calls, with the same errors as Apache Mesos.

The master or the agent checks later whether the caller may make the call.
"""

import base64
import json
import re
from typing import Any

from etcdmesos.local_mesos.protobuf import NotAMessage, convert
from etcdmesos.mesos.tasks import is_update_uuid

Json = dict[str, Any]


class Refused(Exception):
    """The call is rejected with this HTTP status and text."""

    def __init__(self, status: int, text: str = "") -> None:
        super().__init__(text)
        self.status = status
        self.text = text


def check_content_type(content_type: str | None) -> None:
    """Raise Refused unless the Content-Type is JSON.  As in Mesos, it must match exactly."""
    if content_type is None:
        raise Refused(400, "Expecting 'Content-Type' to be present")
    if content_type not in ("application/json", "application/x-protobuf"):
        text = "Expecting 'Content-Type' of application/json or application/x-protobuf"
        raise Refused(415, text)
    if content_type == "application/x-protobuf":
        raise Refused(400, "Failed to parse body into Call protobuf")


def check_accept(accept: str | None) -> None:
    """Raise Refused unless Accept allows JSON or protobuf.  The response is always JSON."""
    accepted = [part.split(";")[0].strip() for part in (accept or "*/*").split(",")]
    supported = {"application/json", "application/x-protobuf", "application/*", "*/*"}
    if not supported.intersection(accepted):
        text = "Expecting 'Accept' to allow 'application/x-protobuf' or 'application/json'"
        raise Refused(406, text)


def check_media_types(content_type: str | None, accept: str | None) -> None:
    """Raise Refused unless both the Content-Type and the Accept header are supported."""
    check_content_type(content_type)
    check_accept(accept)


def read(body: bytes, message: str) -> Json:
    """Parse a request body as the protobuf type named `message`.  Raises Refused."""
    try:
        return convert(message, parse(body))
    except NotAMessage as error:
        raise conversion_error(str(error)) from error


def conversion_error(text: str) -> Refused:
    """Return the error for JSON that does not match the protobuf type."""
    return Refused(400, f"Failed to convert JSON into Call protobuf: {text}")


def parse(body: bytes) -> Json:
    """Parse a request body as a JSON object.  Raises Refused.

    As in Mesos, bytes that are not UTF-8 are kept, but an escaped lone surrogate is an error.
    """
    text = body.decode("utf-8", "surrogateescape")
    end = _end_of_lone_surrogate(text)
    if end is not None:
        raise _syntax_error(text[end:])
    try:
        value, end = _DECODER.raw_decode(text, len(text) - len(text.lstrip()))
    except json.JSONDecodeError as error:
        # Mesos' parser stops after these two characters, but before any other error.
        consumed = int(error.msg.startswith(("Invalid control character", "Illegal trailing")))
        raise _syntax_error(text[error.pos + consumed :]) from error
    except _NonJsonConstant as error:
        raise _syntax_error(text[text.index(str(error)) :]) from error
    if text[end:].strip():
        reason = f"Parsed JSON included non-whitespace trailing characters: {text[end:]}"
        raise Refused(400, f"Failed to parse body into JSON: {reason}")
    if not isinstance(value, dict):
        raise conversion_error("Expecting a JSON object")
    return value


class _NonJsonConstant(Exception):
    """The text contains NaN or Infinity, which Python would accept but Mesos does not."""


def _reject_constant(name: str) -> None:
    """Reject NaN and Infinity, which Python's JSON parser accepts but Mesos' does not."""
    raise _NonJsonConstant(name)


_DECODER = json.JSONDecoder(parse_constant=_reject_constant)
_ESCAPE = re.compile(r"\\(?:u([0-9a-fA-F]{4})|.)")


def _end_of_lone_surrogate(text: str) -> int | None:
    """Return the position after the first escaped UTF-16 surrogate that is unpaired, or None."""
    # The end of a high surrogate (D800-DBFF), where a low surrogate (DC00-DFFF) must follow.
    high_end = None
    for escape in _ESCAPE.finditer(text):
        code = int(escape[1] or "0", 16)
        is_high = 0xD800 <= code < 0xDC00
        is_low = 0xDC00 <= code < 0xE000
        if high_end is not None and (escape.start() != high_end or not is_low):
            return high_end
        if high_end is None and is_low:
            return escape.end()
        high_end = escape.end() if is_high else None
    return high_end


def _syntax_error(rest: str) -> Refused:
    return Refused(400, f"Failed to parse body into JSON: syntax error at line 1 near: {rest}")


def has_field(call: Json, path: str) -> bool:
    """Return whether the call has a non-null value at this dotted path."""
    value: Any = call
    for part in path.split("."):
        if not isinstance(value, dict) or value.get(part) is None:
            return False
        value = value[part]
    return True


def is_valid_uuid(text: str) -> bool:
    """Return whether `text` is the base64 encoding of a UUID that Mesos accepts."""
    return is_update_uuid(base64.b64decode(text))


def id_value(value: Json | None) -> str:
    """Return the text of an ID like `{"value": text}`, or "" if it is missing."""
    return str((value or {}).get("value", ""))


# The field that each type of scheduler call must have, or None if it needs none.
_REQUIRED_FIELDS: dict[str, str | None] = {
    "SUBSCRIBE": "subscribe",
    "TEARDOWN": None,
    "ACCEPT": "accept",
    "DECLINE": "decline",
    "ACCEPT_INVERSE_OFFERS": "accept_inverse_offers",
    "DECLINE_INVERSE_OFFERS": "decline_inverse_offers",
    "REVIVE": None,
    "SUPPRESS": None,
    "KILL": "kill",
    "SHUTDOWN": "shutdown",
    "ACKNOWLEDGE": "acknowledge",
    "ACKNOWLEDGE_OPERATION_STATUS": "acknowledge_operation_status",
    "RECONCILE": "reconcile",
    "RECONCILE_OPERATIONS": "reconcile_operations",
    "MESSAGE": "message",
    "REQUEST": "request",
    "UPDATE_FRAMEWORK": "update_framework",
}


def validate_scheduler_call(call: Json) -> None:
    """Raise Refused if the call fails the checks that Mesos makes before finding the framework."""
    kind = call.get("type")
    if kind not in _REQUIRED_FIELDS:
        raise _invalid_scheduler_call("Expecting 'type' to be present")
    if kind == "SUBSCRIBE":
        _validate_subscribe(call)
        return
    if "framework_id" not in call:
        raise _invalid_scheduler_call("Expecting 'framework_id' to be present")
    field = _REQUIRED_FIELDS[kind]
    if field is not None and field not in call:
        raise _invalid_scheduler_call(f"Expecting '{field}' to be present")
    if kind.startswith("ACKNOWLEDGE"):
        if not is_valid_uuid(call[kind.lower()]["uuid"]):
            raise _invalid_scheduler_call("Not a valid UUID")
        if "agent_id" not in call[kind.lower()]:
            raise _invalid_scheduler_call("Expecting 'agent_id' to be present")


def _validate_subscribe(call: Json) -> None:
    if "subscribe" not in call:
        raise _invalid_scheduler_call("Expecting 'subscribe' to be present")
    id_in_info = id_value(call["subscribe"]["framework_info"].get("id"))
    if id_in_info != id_value(call.get("framework_id")):
        raise _invalid_scheduler_call("'framework_id' differs from 'subscribe.framework_info.id'")


def _invalid_scheduler_call(text: str) -> Refused:
    return Refused(400, f"Failed to validate scheduler::Call: {text}")


def validate_executor_call(call: Json) -> None:
    """Raise Refused if the call fails the checks that Mesos makes before finding the executor."""
    if "type" not in call:
        raise _invalid_executor_call("Expecting 'type' to be present")
    kind = call["type"].lower()
    if kind != "heartbeat" and kind not in call:
        raise _invalid_executor_call(f"Expecting '{kind}' to be present")
    if kind == "update":
        _validate_update(call)


def _validate_update(call: Json) -> None:
    status: Json = call["update"]["status"]
    executor_id = call["executor_id"]["value"]
    framework_id = call["framework_id"]["value"]
    if "uuid" not in status:
        raise _invalid_executor_call("Expecting 'uuid' to be present")
    if not is_valid_uuid(status["uuid"]):
        raise _invalid_executor_call("Not a valid UUID")
    other = id_value(status.get("executor_id", call["executor_id"]))
    if other != executor_id:
        text = f"ExecutorID in Call: {executor_id} does not match ExecutorID in TaskStatus: {other}"
        raise _invalid_executor_call(text)
    sender = f"from executor {executor_id} of framework {framework_id}"
    if status.get("source") != "SOURCE_EXECUTOR":
        text = f"Received Call {sender} with invalid source, expecting 'SOURCE_EXECUTOR'"
        raise _invalid_executor_call(text)
    if status["state"] == "TASK_STAGING":
        raise _invalid_executor_call(f"Received TASK_STAGING {sender} which is not allowed")


def _invalid_executor_call(text: str) -> Refused:
    return Refused(400, f"Failed to validate Executor::Call: {text}")
