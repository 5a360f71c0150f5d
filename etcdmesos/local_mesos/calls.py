"""A call is refused for the same reason, and in the same words, as Apache Mesos refuses it.

From the body of a request to a call that makes sense.  Whether the caller may say it is seen later.
Pure.
"""

from __future__ import annotations

import base64
import json
import re
from typing import Any

from etcdmesos.local_mesos.protobuf import NotAMessage, convert
from etcdmesos.mesos.tasks import is_update_uuid

Json = dict[str, Any]


class Refused(Exception):
    """The call is answered with this status and text."""

    def __init__(self, status: int, text: str) -> None:
        super().__init__(text)
        self.status = status
        self.text = text


def check_content_type(content_type: str | None) -> None:
    """Only JSON in; Mesos compares the Content-Type as a whole."""
    if content_type is None:
        raise Refused(400, "Expecting 'Content-Type' to be present")
    if content_type not in ("application/json", "application/x-protobuf"):
        text = "Expecting 'Content-Type' of application/json or application/x-protobuf"
        raise Refused(415, text)
    if content_type == "application/x-protobuf":
        raise Refused(400, "Failed to parse body into Call protobuf")


def check_accept(accept: str | None) -> None:
    """Only JSON out; asked for where something is sent."""
    kinds = [part.split(";")[0].strip() for part in (accept or "*/*").split(",")]
    known = {"application/json", "application/x-protobuf", "application/*", "*/*"}
    if not known.intersection(kinds):
        text = "Expecting 'Accept' to allow 'application/x-protobuf' or 'application/json'"
        raise Refused(406, text)


def check_media_types(content_type: str | None, accept: str | None) -> None:
    """Both."""
    check_content_type(content_type)
    check_accept(accept)


def read(body: bytes, message: str) -> Json:
    """The message of this type in the body."""
    try:
        return convert(message, parse(body))
    except NotAMessage as error:
        raise convert_error(str(error)) from error


def convert_error(text: str) -> Refused:
    """JSON that is no message of the protobuf type."""
    return Refused(400, f"Failed to convert JSON into Call protobuf: {text}")


def parse(body: bytes) -> Json:
    """The JSON object in the body.  Bytes that are no UTF-8 are kept; half a character is not."""
    text = body.decode("utf-8", "surrogateescape")
    end = _end_of_half(text)
    if end is not None:
        raise _unreadable(text[end:])
    try:
        value, end = _DECODER.raw_decode(text, len(text) - len(text.lstrip()))
    except json.JSONDecodeError as error:
        # A control character in a text was read; whatever else is at fault was not.
        read = error.msg.startswith("Invalid control character")
        raise _unreadable(text[error.pos + read :]) from error
    except _Constant as error:
        raise _unreadable(text[text.index(str(error)) :]) from error
    if text[end:].strip():
        reason = f"Parsed JSON included non-whitespace trailing characters: {text[end:]}"
        raise Refused(400, f"Failed to parse body into JSON: {reason}")
    if not isinstance(value, dict):
        raise convert_error("Expecting a JSON object")
    return value


class _Constant(Exception):
    """NaN or the like, which Python reads."""


def _refuse(name: str) -> None:
    raise _Constant(name)


_DECODER = json.JSONDecoder(parse_constant=_refuse)
_ESCAPE = re.compile(r"\\(?:u([0-9a-fA-F]{4})|.)")


def _end_of_half(text: str) -> int | None:
    """Where the first escape ends that is one surrogate without the other."""
    first = None
    for escape in _ESCAPE.finditer(text):
        code = int(escape[1] or "0", 16)
        if first is not None and (escape.start() != first or not 0xDC00 <= code < 0xE000):
            return first
        if first is None and 0xDC00 <= code < 0xE000:
            return escape.end()
        first = escape.end() if 0xD800 <= code < 0xDC00 else None
    return first


def _unreadable(rest: str) -> Refused:
    return Refused(400, f"Failed to parse body into JSON: syntax error at line 1 near: {rest}")


def present(call: Json, path: str) -> bool:
    """Is there something at this dotted path?"""
    value: Any = call
    for part in path.split("."):
        if not isinstance(value, dict) or value.get(part) is None:
            return False
        value = value[part]
    return True


def valid_uuid(text: str) -> bool:
    """Base64 of a UUID that Mesos knows."""
    return is_update_uuid(base64.b64decode(text))


def identifier(value: Json | None) -> str:
    """The text in `{"value": text}`."""
    return str((value or {}).get("value", ""))


# Each call and the body it must have; None where it may have none.
_BODIES: dict[str, str | None] = {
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
    """Refuse what Mesos refuses before it looks for the framework."""
    kind = call.get("type")
    if kind not in _BODIES:
        raise _invalid_scheduler_call("Expecting 'type' to be present")
    if kind == "SUBSCRIBE":
        _validate_subscribe(call)
        return
    if "framework_id" not in call:
        raise _invalid_scheduler_call("Expecting 'framework_id' to be present")
    body = _BODIES[kind]
    if body is not None and body not in call:
        raise _invalid_scheduler_call(f"Expecting '{body}' to be present")
    if kind == "ACKNOWLEDGE" and not valid_uuid(call["acknowledge"]["uuid"]):
        raise _invalid_scheduler_call("Not a valid UUID")


def _validate_subscribe(call: Json) -> None:
    if "subscribe" not in call:
        raise _invalid_scheduler_call("Expecting 'subscribe' to be present")
    named = identifier(call["subscribe"]["framework_info"].get("id"))
    if named != identifier(call.get("framework_id")):
        raise _invalid_scheduler_call("'framework_id' differs from 'subscribe.framework_info.id'")


def _invalid_scheduler_call(text: str) -> Refused:
    return Refused(400, f"Failed to validate scheduler::Call: {text}")


def validate_executor_call(call: Json) -> None:
    """Refuse what Mesos refuses before it looks for the executor."""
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
    if not valid_uuid(status["uuid"]):
        raise _invalid_executor_call("Not a valid UUID")
    named = identifier(status.get("executor_id", call["executor_id"]))
    if named != executor_id:
        text = f"ExecutorID in Call: {executor_id} does not match ExecutorID in TaskStatus: {named}"
        raise _invalid_executor_call(text)
    sender = f"from executor {executor_id} of framework {framework_id}"
    if status.get("source") != "SOURCE_EXECUTOR":
        text = f"Received Call {sender} with invalid source, expecting 'SOURCE_EXECUTOR'"
        raise _invalid_executor_call(text)
    if status["state"] == "TASK_STAGING":
        raise _invalid_executor_call(f"Received TASK_STAGING {sender} which is not allowed")


def _invalid_executor_call(text: str) -> Refused:
    return Refused(400, f"Failed to validate Executor::Call: {text}")
