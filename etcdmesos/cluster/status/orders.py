"""Operators' requests in the history: who requested what, the answer, and the result.

A request outlives the scheduler that accepted it, so its result is derived only from the model.
Nothing is decided here.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping

from attrs import fields, frozen

from etcdmesos.backups.source import shown
from etcdmesos.cluster.closing.stages import checking_users
from etcdmesos.cluster.queries.health import assess
from etcdmesos.cluster.rollout.running import outdated
from etcdmesos.cluster.rollout.undo import UNDONE
from etcdmesos.cluster.safety.operations import Operation, in_progress
from etcdmesos.cluster.state.closure import ClosureStage
from etcdmesos.cluster.state.commands import AnswerOperator, MoveLeader
from etcdmesos.cluster.state.events import OperatorAsked
from etcdmesos.cluster.state.model import Model
from etcdmesos.cluster.state.record import Record
from etcdmesos.cluster.status.entry import HistoryEntry, HistoryKind
from etcdmesos.cluster.status.reseed import of_a_reseeding
from etcdmesos.cluster.status.restore import of_a_restore
from etcdmesos.cluster.volumes import with_abandoned
from etcdmesos.mesos.tasks import TaskState
from etcdmesos.statemachine.step import Event, Step
from etcdmesos.untrusted_text import cut, printable

ROUNDED = 1.0
"""The record stores times in whole seconds."""
End = tuple[str, bool]
"""How an order ended, and whether it failed."""


@frozen(kw_only=True)
class Order:
    """A request that was accepted and has not ended."""

    id: str
    """The epoch of the scheduler that took it, and its number there."""
    operation: str
    told: Mapping[str, str]
    by: str
    at: float
    """Unix time."""

    @classmethod
    def of(cls, about: Mapping[str, str | bool], at: float) -> Order | None:
        """The one that an entry of the history is about; None if that has no end to wait for."""
        operation, action = about.get("operation"), about.get("action", "")
        at_once = "undo" in about or action in ("pause", "resume", "stop")
        if not about.get("accepted") or operation not in _ENDS or at_once:
            return None
        told = {name: str(value) for name, value in about.items() if name != "accepted"}
        return cls(
            id=told.pop("order"),
            operation=told.pop("operation"),
            by=told.pop("by"),
            told=told,
            at=at,
        )


def orders(event: Event, step: Step[Model, Record]) -> Iterator[HistoryEntry]:
    """What was ordered by `event`, and what the answer to it was."""
    if not isinstance(event, OperatorAsked):
        return
    for command in step.commands:
        if isinstance(command, AnswerOperator) and command.number == event.number:
            operation, told = _operation(event), _told(event)
            what, answer = _what(operation, told), command.text
            text = f"{_whose(event.by)} requested {what}: {answer}"
            if not command.accepted:
                text = f"{_whose(event.by)} requested {what}, which was refused: {answer}"
            about: dict[str, str | bool] = {
                **told,
                "order": f"{step.model.record.epoch}.{event.number}",
                "operation": operation,
                "by": event.by,
                "accepted": command.accepted,
            }
            yield HistoryEntry(kind=HistoryKind.ORDER, text=text, about=about)


def end_of(order: Order, before: Model, after: Model, now: float) -> HistoryEntry | None:
    """How `order` ended in the step from `before` to `after`; None while it has not."""
    if not after.in_charge:
        return None
    ended = _ENDS[order.operation](order, before, after, now)
    if ended is None:
        return None
    said, failed = ended
    what = f"{_what(order.operation, order.told)}, requested by {_whose(order.by)}"
    return HistoryEntry(
        kind=HistoryKind.ORDER,
        text=f"{what}, has ended: {said}",
        warning=failed,
        about={"ended": order.id, "by": order.by},
    )


def _operation(event: OperatorAsked) -> str:
    """`move-leader`, of a MoveLeaderAsked."""
    name = type(event).__name__.removesuffix("Asked")
    return "".join(f"-{c.lower()}" if c.isupper() else c for c in name).removeprefix("-")


def _told(event: OperatorAsked) -> dict[str, str]:
    """The arguments of the request that differ from their defaults."""
    told = {}
    for one in fields(type(event)):
        value = getattr(event, one.name)
        if one.name not in ("number", "by") and value != one.default:
            text = ", ".join(value) if isinstance(value, tuple) else str(value)
            told[one.name] = cut(printable(shown(text) if one.name == "source" else text), 200)
    return told


def _what(operation: str, told: Mapping[str, str]) -> str:
    """`resize (size 5)`, `rollout start`"""
    if "action" in told:
        return f"{operation} {told['action']}"
    said = ", ".join(name if value == "True" else f"{name} {value}" for name, value in told.items())
    return f"{operation} ({said})" if said else operation


def _whose(by: str) -> str:
    return by or "the operator"


# How each request ends.  Any other request is complete as soon as it is accepted.


def _paused(_order: Order, _before: Model, after: Model, now: float) -> End | None:
    return None if after.pause(now) else ("the scheduler has resumed", False)


def _replaced(order: Order, _before: Model, after: Model, _now: float) -> End | None:
    name = order.told["member"]
    member = after.record.member(name)
    if member is None:
        return f"{name} has been replaced", False
    return None if member.leaving else (f"{name} will not be replaced", False)


def _restarted(order: Order, _before: Model, after: Model, now: float) -> End | None:
    name = order.told["member"]
    member = after.record.member(name)
    if member is None:
        return f"{name} is no longer a member", True
    status = after.tasks.get(member.tasks[-1].id)
    runs = status is not None and status.state is TaskState.RUNNING
    well = not member.renewal and runs and name in assess(after, now).agreeing
    return (f"{name} is serving again", False) if well else None


def _rolled(_order: Order, _before: Model, after: Model, _now: float) -> End | None:
    rollout = after.record.rollout
    if rollout is None:
        left = ", ".join(outdated(after))
        return f"{left} will not be updated" if left else "all members match the flags", False
    if rollout.stopped == UNDONE:
        return "all members were rolled back", False
    return (f"stopped: {rollout.stopped}", True) if rollout.stopped else None


def _resized(order: Order, _before: Model, after: Model, _now: float) -> End | None:
    wanted, record = order.told["size"], after.record
    if str(record.target_size) != wanted:
        return f"the target size has changed to {record.target_size}", False
    well = after.phase == "healthy" and str(len(record.members)) == wanted
    return (f"there are {wanted} members", False) if well else None


def _led(order: Order, before: Model, after: Model, _now: float) -> End | None:
    if _taken_over(order, after):
        return _NOT_KNOWN
    if after.under_way(MoveLeader) or not before.under_way(MoveLeader):
        return None
    if after.handover.done_at is None:
        return "etcd did not transfer leadership", True
    return f"{before.handover.member} is the leader", False


def _backed_up(order: Order, before: Model, after: Model, _now: float) -> End | None:
    if _taken_over(order, after):
        return _NOT_KNOWN
    was, view = before.backups, after.backups
    if int(order.id.partition(".")[2]) in view.requests:
        return None
    if view.taken > was.taken and view.last is not None:
        return f"{view.last.name} is complete", False
    return (f"it failed: {view.failure}", True) if view.failed > was.failed else None


def _defragmented(order: Order, _before: Model, after: Model, _now: float) -> End | None:
    run = after.defrag
    if run is None or _taken_over(order, after):
        return _NOT_KNOWN
    return None if run.under_way else (str(run.outcome or "done"), run.failed)


def _reseeded(order: Order, _before: Model, after: Model, _now: float) -> End | None:
    if after.record.reseed is not None:
        return None
    last = after.record.reseeds[-1:]
    if last and last[0].at >= order.at - ROUNDED:
        return of_a_reseeding(last[0]), False
    return "it was abandoned", True


def _restored(order: Order, _before: Model, after: Model, now: float) -> End | None:
    record, living = after.record, after.rollback
    if in_progress(after, Operation.RESTORE, now) or after.restore_prepared() is not None:
        return None
    if record.deferred_restore is not None:
        return None
    if record.restores and record.restores[-1].at >= order.at - ROUNDED:
        return of_a_restore(record.restores[-1]), False
    over_living = "over_living" in order.told
    if over_living and living is None:
        return _NOT_KNOWN if _taken_over(order, after) else ("it was abandoned", True)
    given_up = living if over_living else record.restore
    return f"it was abandoned: {given_up.failure}" if given_up else "it was abandoned", True


def _closed(_order: Order, _before: Model, after: Model, now: float) -> End | None:
    closure = after.record.closure
    if closure is None or closure.reopening:
        return f"it was abandoned: {after.closing.refusal or 'the cluster was reopened'}", True
    done = closure.stage is ClosureStage.CLOSED and not checking_users(after, now)
    return (f"closed at revision {closure.revision}", False) if done else None


def _reopened(_order: Order, _before: Model, after: Model, _now: float) -> End | None:
    closure = after.record.closure
    if closure is None:
        return "the cluster is open", False
    return None if closure.reopening else ("the cluster is closed again", True)


def _uninstalled(_order: Order, _before: Model, after: Model, _now: float) -> End | None:
    if not after.framework_is_over:
        return None
    return with_abandoned("Mesos has removed the framework", after.record), False


def _taken_over(order: Order, after: Model) -> bool:
    """Whether another scheduler accepted the request.  Its unsaved state is lost."""
    return order.id.partition(".")[0] != str(after.record.epoch)


_NOT_KNOWN = ("the result is unknown, because the scheduler that accepted it has stopped", True)

_ENDS: Mapping[str, Callable[[Order, Model, Model, float], End | None]] = {
    "backup": _backed_up,
    "close": _closed,
    "defrag": _defragmented,
    "move-leader": _led,
    "pause": _paused,
    "reopen": _reopened,
    "replace": _replaced,
    "reseed": _reseeded,
    "resize": _resized,
    "restart": _restarted,
    "restore": _restored,
    "rollout": _rolled,
    "uninstall": _uninstalled,
}
