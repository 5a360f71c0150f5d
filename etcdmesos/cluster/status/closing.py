"""What people are told about a cluster that is being closed, is closed, or is being reopened."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

from etcdmesos.change_log.controller import why_backup
from etcdmesos.cluster.closing.stages import checking_users, in_doubt
from etcdmesos.cluster.queries.closing_alarm import is_closing
from etcdmesos.cluster.queries.health import assess, health_unknown
from etcdmesos.cluster.reason import Code, Reason
from etcdmesos.cluster.state.closure import ClosureStage
from etcdmesos.cluster.state.model import Model
from etcdmesos.cluster.status.entry import HistoryEntry, HistoryKind
from etcdmesos.units import iso

_CODES = {
    ClosureStage.STOPPING: Code.STOPPING_WRITES,
    ClosureStage.STORING: Code.STORING_LAST_WRITES,
    ClosureStage.CLOSED: Code.CLUSTER_CLOSED,
    ClosureStage.UNMARKING: Code.REMOVING_CLOSED_MARK,
    ClosureStage.RESUMING: Code.ALLOWING_WRITES,
}


def of_the_closure(model: Model, now: float) -> Reason | None:
    """How far closing or reopening is; None if the cluster is open."""
    closure = model.record.closure
    if closure is None:
        raised = any(map(is_closing, assess(model, now).alarms))
        return Reason(Code.CLOSING_ALARM_LEFT, said=model.closing.failure) if raised else None
    code, said = _CODES[closure.stage], _failure(model, now)
    if closure.stage is ClosureStage.CLOSED:
        return Reason(code, revision=closure.revision, since=iso(closure.began), said=said)
    if closure.stage is ClosureStage.STORING:
        return Reason(code, revision=closure.revision, backup=why_backup(model.follower), said=said)
    return Reason(code, said=said)


def _failure(model: Model, now: float) -> str:
    """Why the present stage does not get on; "" if nothing has failed."""
    closure, follower, state = model.record.closure, model.follower, assess(model, now)
    assert closure is not None
    if closure.stage in (ClosureStage.STOPPING, ClosureStage.RESUMING):
        lost = not state.serving and not health_unknown(model, state, now)
        return "the cluster has no quorum" if lost else model.closing.failure
    if closure.closed_at and in_doubt(model, now) and model.closing.failure:
        return f"the alarm cannot be raised again: {model.closing.failure}"
    if closure.stage is ClosureStage.CLOSED:
        return "raising the alarm again, because a member lacks it" if in_doubt(model, now) else ""
    if not model.settings.change_log:
        return NO_LOG
    if follower.store_failure:
        return f"the backup target is failing: {follower.store_failure}"
    needs_backup = follower.base is None or (closure.closed_at and why_backup(follower))
    if needs_backup and model.backups.failures:
        return f"the backup failed: {model.backups.failure}"
    if follower.situation.member is None or (needs_backup and not state.serving):
        return "too few members answer"
    return f"the changes cannot be read: {follower.read_failure}" if follower.read_failure else ""


def closure_stats(model: Model, now: float) -> dict[str, Any] | None:
    """The `closure` of /stats; None if the cluster is open."""
    closure = model.record.closure
    if closure is None:
        return None
    return {
        "stage": closure.stage.value,
        "began": iso(closure.began),
        "revision": closure.revision or None,
        "checking_users": checking_users(model, now),
        "failure": _failure(model, now),
        "text": str(of_the_closure(model, now)),
    }


def closure_news(before: Model, after: Model, now: float) -> Iterator[HistoryEntry]:
    """What a step changed about it."""
    was, closure = before.record.closure, after.record.closure
    if was == closure or not (before.in_charge and after.in_charge):
        return
    if closure is None:
        refusal = after.closing.refusal
        yield _entry(f"not closed: {refusal}" if refusal else f"reopened; {TWO_CLUSTERS}")
        return
    if was is not None and was.closed_at and closure.stage is ClosureStage.STORING:
        wrote = closure.revision > was.revision
        what = "writes were accepted" if wrote else why_backup(after.follower) or "data has changed"
        yield _entry(
            f"{what} after the cluster was closed at revision {was.revision}; any cluster already "
            "restored from it lacks these changes"
        )
    if (reason := of_the_closure(after, now)) is not None:
        yield HistoryEntry(kind=HistoryKind.CLOSURE, text=str(reason), reason=str(reason.code))


def _entry(text: str) -> HistoryEntry:
    return HistoryEntry(kind=HistoryKind.CLOSURE, text=text, warning=True)


NO_LOG = "there is no change log: set -backup-url, and a -change-log-interval above 0"


TWO_CLUSTERS = (
    "if another cluster was restored from this one, two clusters now accept writes, and their data "
    "cannot be merged: shut one of them down"
)
