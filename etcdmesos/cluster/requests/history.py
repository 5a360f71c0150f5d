"""The history's entries about operators' requests: one for the answer, and one for the result."""

from collections.abc import Iterator, Mapping

from attrs import fields

from etcdmesos.backups.source import redact_source
from etcdmesos.cluster.requests.handlers import END_CONDITIONS, ends_when_accepted
from etcdmesos.cluster.requests.order import (
    PendingRequest,
)
from etcdmesos.cluster.state.commands import AnswerOperator
from etcdmesos.cluster.state.events import OperatorAsked
from etcdmesos.cluster.state.model import Model
from etcdmesos.cluster.state.record import Record
from etcdmesos.cluster.status.entry import HistoryEntry, HistoryKind
from etcdmesos.statemachine.step import Event, Step
from etcdmesos.statemachine.triggers import event_name
from etcdmesos.untrusted_text import printable, truncate_text

_NOT_ARGUMENTS = ("number", "by", "settings", "omitted", "version", "lease_objection")
"""The fields that an entry leaves out.  The answer to `config` lists the settings that change."""


def request_entries(event: Event, step: Step[Model, Record]) -> Iterator[HistoryEntry]:
    """Yield the history entry for an operator's request and its answer, if `event` is a request."""
    if not isinstance(event, OperatorAsked):
        return
    for answer in step.commands:
        if isinstance(answer, AnswerOperator) and answer.number == event.number:
            operation = _operation_name(event)
            arguments = _arguments(event)
            request = f"{_requester(event.by)} requested {_describe(operation, arguments)}"
            verdict = "" if answer.accepted else ", which was refused"
            about: dict[str, str | bool] = {
                **arguments,
                "order": f"{step.model.record.epoch}.{event.number}",
                "operation": operation,
                "by": event.by,
                "accepted": answer.accepted,
            }
            text = f"{request}{verdict}: {answer.text}"
            yield HistoryEntry(kind=HistoryKind.ORDER, text=text, about=about)


def pending_request_of(about: Mapping[str, str | bool], at: float) -> PendingRequest | None:
    """Rebuild an operator's unfinished request from its history entry.

    Return None if the request was refused, or was complete at once.  `about` holds the entry's
    details, and `at` is its Unix time.
    """
    arguments = {name: str(value) for name, value in about.items() if name != "accepted"}
    operation = arguments.pop("operation", "")
    if not about.get("accepted") or ends_when_accepted(operation, arguments):
        return None
    order_id = arguments.pop("order")
    by = arguments.pop("by")
    return PendingRequest(
        id=order_id, operation=operation, arguments=arguments, by=by, requested_at=at
    )


def result_entry(
    order: PendingRequest, before: Model, after: Model, now: float
) -> HistoryEntry | None:
    """Return the history entry for the result of the request `order`, or None until it has one."""
    if not after.may_change_record:
        return None
    result = END_CONDITIONS[order.operation](order, before, after, now)
    if result is None:
        return None
    request = f"{_describe(order.operation, order.arguments)}, requested by {_requester(order.by)}"
    return HistoryEntry(
        kind=HistoryKind.ORDER,
        text=f"{request}, has ended: {result.text}",
        warning=result.failed,
        about={"ended": order.id, "by": order.by, "result": result.text},
    )


def _operation_name(event: OperatorAsked) -> str:
    """Return the request's name in the HTTP API, such as `move-leader` for MoveLeaderAsked."""
    return event_name(type(event)).removesuffix("_asked").replace("_", "-")


def _arguments(event: OperatorAsked) -> dict[str, str]:
    """Return the request's non-default arguments as printable text, cut to 200 characters each."""
    arguments = {}
    for field in fields(type(event)):
        value = getattr(event, field.name)
        if field.name not in _NOT_ARGUMENTS and value != field.default:
            text = ", ".join(value) if isinstance(value, tuple) else str(value)
            if field.name == "source":
                text = redact_source(text)  # A URL may contain a password.
            arguments[field.name] = truncate_text(printable(text), 200)
    return arguments


def _describe(operation: str, arguments: Mapping[str, str]) -> str:
    """Describe a request in a few words, such as `resize (size 5)` or `rollout start`."""
    if "action" in arguments:
        return f"{operation} {arguments['action']}"
    parts = [name if value == "True" else f"{name} {value}" for name, value in arguments.items()]
    return f"{operation} ({', '.join(parts)})" if parts else operation


def _requester(token_name: str) -> str:
    """Return who made a request: the name of its API token, or "the operator" if it has none."""
    return token_name or "the operator"
