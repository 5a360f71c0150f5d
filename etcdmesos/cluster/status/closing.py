"""Describes a cluster that is being closed, is closed, or is being reopened.

An operator closes a cluster before moving it to another data centre.  An etcd alarm then stops all
writes, and the last of them are stored at the backup target.
"""

from collections.abc import Iterator
from typing import Any

from etcdmesos.change_log.controller import new_backup_reason
from etcdmesos.cluster.closing.stages import users_check_pending, writes_may_continue
from etcdmesos.cluster.queries.closing_alarm import is_closing_alarm
from etcdmesos.cluster.queries.health import assess, health_unknown
from etcdmesos.cluster.reason import Code, Reason
from etcdmesos.cluster.state.closure import Closure, ClosureStage
from etcdmesos.cluster.state.model import Model
from etcdmesos.cluster.status.entry import HistoryEntry, HistoryKind
from etcdmesos.units import iso

_STAGE_CODES = {
    ClosureStage.STOPPING: Code.STOPPING_WRITES,
    ClosureStage.STORING: Code.STORING_LAST_WRITES,
    ClosureStage.CLOSED: Code.CLUSTER_CLOSED,
    ClosureStage.UNMARKING: Code.REMOVING_CLOSED_MARK,
    ClosureStage.RESUMING: Code.ALLOWING_WRITES,
}


def closure_reason(model: Model, now: float) -> Reason | None:
    """Describe how far the operator's `close` (stop all writes) or `reopen` has got.

    For an open cluster, return None, unless etcd still has the alarm that stopped the writes.
    """
    closure = model.record.closure
    if closure is None:
        has_closing_alarm = any(map(is_closing_alarm, assess(model, now).alarms))
        if has_closing_alarm:
            return Reason(Code.CLOSING_ALARM_LEFT, said=model.closing.failure)
        return None
    code = _STAGE_CODES[closure.stage]
    failure = _stage_failure(model, now)
    if closure.then_uninstall and not closure.reopening:
        return Reason(Code.SAVING_LAST_WRITES, said=failure, cluster=model.record.cluster_name)
    if closure.stage is ClosureStage.CLOSED:
        return Reason(code, revision=closure.revision, since=iso(closure.began), said=failure)
    if closure.stage is ClosureStage.STORING:
        return Reason(
            code, revision=closure.revision, backup=new_backup_reason(model.follower), said=failure
        )
    return Reason(code, said=failure)


def _stage_failure(model: Model, now: float) -> str:
    """Return why `close` (stop all writes) or `reopen` is stuck, or "" if nothing has failed.

    `close` raises an etcd alarm that rejects writes (STOPPING), and then completes the change log
    and marks it closed (STORING).  `reopen` removes the mark (UNMARKING) and the alarm (RESUMING).
    """
    closure = model.record.closure
    alarm_failure = model.closing.failure
    health = assess(model, now)
    assert closure is not None
    if closure.stage in (ClosureStage.STOPPING, ClosureStage.RESUMING):
        quorum_lost = not health.serving and not health_unknown(model, health, now)
        return "the cluster has no quorum" if quorum_lost else alarm_failure
    writes_were_stopped = bool(closure.closed_revision)
    if writes_were_stopped and writes_may_continue(model, now) and alarm_failure:
        return f"the alarm cannot be raised again: {alarm_failure}"
    if writes_were_stopped and closure.then_uninstall and model.settings.backups:
        if model.backups.failures:
            return f"the backup failed: {model.backups.failure}"
        return "" if health.serving else "too few members answer"
    if closure.stage is ClosureStage.CLOSED:
        if writes_may_continue(model, now):
            return "raising the alarm again, because a member lacks it"
        return ""
    # The stage is STORING or UNMARKING.
    return _change_log_failure(
        model, writes_were_stopped=writes_were_stopped, serving=health.serving
    )


def _change_log_failure(model: Model, *, writes_were_stopped: bool, serving: bool) -> str:
    """Return why the change log cannot store the last writes or remove its "closed" mark, or "".

    The log needs a backup to continue from, its `base`.
    """
    log = model.follower
    if not model.settings.change_log_interval:
        return NO_CHANGE_LOG_MESSAGE
    if log.store_failure:
        return f"the backup target is failing: {log.store_failure}"
    needs_backup = log.base is None or (writes_were_stopped and new_backup_reason(log))
    if needs_backup and model.backups.failures:
        return f"the backup failed: {model.backups.failure}"
    no_member_to_watch = log.cluster.member is None
    if no_member_to_watch or (needs_backup and not serving):
        return "too few members answer"
    return f"the changes cannot be read: {log.read_failure}" if log.read_failure else ""


def closure_stats(model: Model, now: float) -> dict[str, Any] | None:
    """Return the progress of `close` (stop all writes) for /stats, or None if it was not run."""
    closure = model.record.closure
    if closure is None:
        return None
    return {
        "stage": closure.stage.value,
        "began": iso(closure.began),
        "revision": closure.revision or None,
        "checking_users": users_check_pending(model, now),
        "failure": _stage_failure(model, now),
        "text": str(closure_reason(model, now)),
    }


def closure_history(before: Model, after: Model, now: float) -> Iterator[HistoryEntry]:
    """Yield history entries for the progress of `close` (stop all writes) or `reopen`."""
    old_closure = before.record.closure
    closure = after.record.closure
    # A standby only reads the record, and a record that was just loaded has no news.
    is_active_scheduler = before.may_change_record and after.may_change_record
    if old_closure == closure or not is_active_scheduler or after.record.uninstalling:
        return
    if closure is None:
        # Either `close` was refused, or `reopen` has finished.
        refusal = after.closing.refusal
        yield _closure_warning(
            f"not closed: {refusal}" if refusal else f"reopened; {TWO_CLUSTERS_WARNING}"
        )
        return
    if old_closure is not None:
        yield from _late_change_warnings(after, old_closure, closure)
    if (reason := closure_reason(after, now)) is not None:
        yield HistoryEntry(kind=HistoryKind.CLOSURE, text=str(reason), reason=str(reason.code))


def _late_change_warnings(model: Model, old: Closure, new: Closure) -> Iterator[HistoryEntry]:
    """Yield a warning if there are more changes to store although writes had been stopped."""
    if not old.closed_revision or new.stage is not ClosureStage.STORING:
        return
    if new.revision > old.revision:
        change = "writes were accepted"
    else:
        change = new_backup_reason(model.follower) or "data has changed"
    yield _closure_warning(
        f"{change} after the cluster was closed at revision {old.revision}; any "
        "cluster already restored from it lacks these changes"
    )


def _closure_warning(text: str) -> HistoryEntry:
    """Return a history warning about `close` (stop all writes) or `reopen`."""
    return HistoryEntry(kind=HistoryKind.CLOSURE, text=text, warning=True)


NO_CHANGE_LOG_MESSAGE = (
    "there is no change log: set -backup-url, and a -change-log-interval above 0"
)


TWO_CLUSTERS_WARNING = (
    "if another cluster was restored from this one, two clusters now accept writes, and their data "
    "cannot be merged: shut one of them down"
)
