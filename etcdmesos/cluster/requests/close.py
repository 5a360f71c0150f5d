"""The commands `close` and `reopen`.

A closed cluster rejects writes, and the backup target has all of its data, so another site can
restore it without a loss.
"""

from typing import Any

from etcdmesos.change_log.controller import new_backup_reason, require_fresh_users_read
from etcdmesos.cluster.backups.drills import last_drill
from etcdmesos.cluster.closing.decisions import CLOSURE, CloseAccepted, ReopenAccepted, ReopenForced
from etcdmesos.cluster.corruption.comparing import may_be_corrupt
from etcdmesos.cluster.queries.agreement import members_disagree
from etcdmesos.cluster.queries.closing_alarm import is_closing_alarm
from etcdmesos.cluster.queries.health import assess
from etcdmesos.cluster.queries.quota import quota_of
from etcdmesos.cluster.queries.revisions import revision_of
from etcdmesos.cluster.reason import Reason, mebibytes, refusal
from etcdmesos.cluster.replies import (
    phase_blocker,
    refused_dry_run,
    reply_accepted,
    reply_refused,
    request_blocker,
)
from etcdmesos.cluster.requests.order import PendingRequest, Result, failed, succeeded
from etcdmesos.cluster.safety import gate
from etcdmesos.cluster.safety.acts import BeginClosing
from etcdmesos.cluster.safety.operations import is_closed_to_writes
from etcdmesos.cluster.state.closure import ClosureStage
from etcdmesos.cluster.state.events import CloseAsked, ReopenAsked
from etcdmesos.cluster.state.model import Context, Model
from etcdmesos.cluster.status.closing import (
    NO_CHANGE_LOG_MESSAGE,
    TWO_CLUSTERS_WARNING,
    closure_stats,
)
from etcdmesos.cluster.steps.decisions import decide
from etcdmesos.statemachine.context import event_of

STALE_MARK_WARNING = (
    "until the next change log segment is stored, a restore wrongly reports no missing writes"
)
MIN_FREE_QUOTA_BYTES = 10 * 1024 * 1024
"""Room for the largest request.  A request that exceeds the quota raises NOSPACE, and that alarm
replaces the closing alarm and allows deletes again."""


def close_blocker(model: Model, now: float) -> Reason | None:
    """Return why the cluster cannot be made read-only, or None if it can be or already is."""
    if is_closed_to_writes(model):
        return None
    if not model.settings.change_log_interval:
        return refusal(NO_CHANGE_LOG_MESSAGE)
    blocker = (
        gate.blocker(model, BeginClosing(), now)
        or data_blocker(model, now)
        or _change_log_blocker(model)
    )
    return refusal(f"the cluster cannot be closed now: {blocker}") if blocker else None


def data_blocker(model: Model, now: float) -> Reason | None:
    """Return which alarm, corruption or lack of space forbids making etcd read-only, or None."""
    members = model.record.members
    for alarm in assess(model, now).alarms:
        if not is_closing_alarm(alarm):  # `close` itself raises an alarm to stop writes
            return refusal(f"etcd has raised {alarm.kind}; resolve the alarm first")
    if members_disagree(model) or any(may_be_corrupt(model, member) for member in members):
        return refusal("the members' data differs; wait until the corrupt member is replaced")
    for member in members:
        latest = model.member_view(member.name).latest
        if latest and latest.db_size + MIN_FREE_QUOTA_BYTES > quota_of(member, model.settings):
            room = mebibytes(MIN_FREE_QUOTA_BYTES)
            return refusal(
                f"{member.name} is within {room} of its quota; run etcd-mesos-ctl defrag"
            )
    return None


def _change_log_blocker(model: Model) -> Reason | None:
    """Return why the last writes before a move could not be stored in the change log, or None."""
    log = model.follower  # the state of the change log's writer
    if log.store_failure or model.backups.failures:
        failure = log.store_failure or model.backups.failure
        return refusal(f"the backup target is failing: {failure}")
    if log.read_failure:
        return refusal(f"the changes cannot be read: {log.read_failure}")
    if log.base is None or log.cluster_id != model.record.cluster_id:
        return refusal("the change log has not started yet; try again after the first backup")
    drill = last_drill(model)  # a test restore; `log.base` is the backup that the log continues
    if drill is not None and drill.backup == log.base.name and not drill.passed_with_intact_log:
        return refusal(f"{drill.backup} failed its drill; run etcd-mesos-ctl backup now")
    return None


def handle_close(context: Context) -> Context:
    """Begin to close the cluster to writes, before a move to another data centre.

    The command may be repeated.  It then checks etcd's users again, because they can still change
    in a closed cluster.
    """
    model = context.model
    if blocker := request_blocker(model) or close_blocker(model, context.now):
        return reply_refused(context, blocker)
    plan = "stopping all writes, then storing the rest of the change log and marking it as closed"
    answer = "; ".join([plan, *_close_warnings(model)])
    change_log_writer = require_fresh_users_read(model.follower)
    context = context.update(follower=change_log_writer)
    context = decide(CLOSURE, context, CloseAccepted())  # the closure's state machine takes over
    return reply_accepted(context, answer, changed=context.model.record != model.record)


def dry_run_of_close(model: Model, now: float) -> dict[str, Any]:
    """Describe what `close`, which makes the cluster read-only for a move, would do now."""
    if blocker := phase_blocker(model.phase, CloseAsked) or close_blocker(model, now):
        return refused_dry_run(blocker)
    closure = model.record.closure
    if closure is not None and closure.closed_revision:
        return {"refused": "", "lines": [f"writes have stopped at revision {closure.revision}"]}
    log = model.follower  # the state of the change log's writer
    revision = max(revision_of(model, member) for member in model.record.members)
    backup_reason = new_backup_reason(log, closing=True)
    backup = f", and a new backup is taken, because {backup_reason}" if backup_reason else ""
    lines = [
        (
            f"the cluster has revision {revision}, "
            f"and the backup target has revision {log.restorable_revision}"
        ),
        "1. an alarm makes every member reject writes; reads continue, and leases still run out",
        f"2. the rest of the change log is stored{backup}",
        "3. the log is marked as closed, so that -restore-from can tell that it has every write",
        "replacements, reseeds and restores are suspended until you run etcd-mesos-ctl reopen",
    ]
    return {"refused": "", "lines": [*lines, *_close_warnings(model)]}


def _close_warnings(model: Model) -> list[str]:
    """Return a warning if etcd uses authentication: `close` stops writes, but not user changes."""
    users = model.follower.tail.users if model.follower.tail is not None else None
    warning = (
        "warning: etcd before 3.6 lets every client change the users and roles of a closed cluster"
    )
    return [warning] if users is not None and users.enabled else []


def close_result(_order: PendingRequest, _before: Model, after: Model, now: float) -> Result | None:
    """Return the result of `close`, or None until writes have stopped and are all backed up."""
    closure = after.record.closure
    if after.record.uninstalling:
        return failed("the cluster is being uninstalled")
    if closure is None or closure.reopening:
        return failed(f"the cluster was not closed: {after.closing.refusal or 'it was reopened'}")
    if closure.stage is not ClosureStage.CLOSED or after.phase == "recovering":
        return None
    stats = closure_stats(after, now)
    if stats is None or stats["failure"] or stats["checking_users"]:
        return None  # wait until nothing fails, and etcd's users have been checked
    return succeeded(stats["text"])


def reopen_blocker(model: Model, *, force: bool) -> Reason | None:
    """Return why a cluster that was closed to writes cannot be reopened, or None.

    Reopening removes the "closed" mark from the change log, so it needs that log or `force`.
    """
    can_unmark = model.settings.change_log_interval or _has_no_mark(model)
    if force or can_unmark or not is_closed_to_writes(model):
        return None
    return refusal(
        f"the closed mark cannot be removed, because {NO_CHANGE_LOG_MESSAGE}, "
        "or skip this with reopen -force"
    )


def _has_no_mark(model: Model) -> bool:
    """Return whether writes were stopped for an uninstall, in a cluster without a change log."""
    closure = model.record.closure
    return bool(closure and closure.then_uninstall and not model.settings.change_log_interval)


def handle_reopen(context: Context) -> Context:
    """Begin to reopen the cluster, so that it accepts writes again."""
    model = context.model
    force = event_of(context, ReopenAsked).force
    if blocker := request_blocker(model) or reopen_blocker(model, force=force):
        return reply_refused(context, blocker)
    if model.record.closure is None:
        return reply_accepted(context, "nothing to do: the cluster is not closed", changed=False)
    if _has_no_mark(model):
        return reply_accepted(decide(CLOSURE, context, ReopenForced()), "cancelled the uninstall")
    if force:
        answer = (
            f"allowing writes immediately; warning: {STALE_MARK_WARNING}; {TWO_CLUSTERS_WARNING}"
        )
        return reply_accepted(decide(CLOSURE, context, ReopenForced()), answer)
    answer = (
        "removing the closed mark at the backup target, then allowing writes; warning: "
        f"{TWO_CLUSTERS_WARNING}"
    )
    context = decide(CLOSURE, context, ReopenAccepted())
    return reply_accepted(context, answer, changed=context.model.record != model.record)


def dry_run_of_reopen(model: Model, *, force: bool) -> dict[str, Any]:
    """Describe what `reopen`, which makes a read-only cluster writable again, would do now."""
    if blocker := phase_blocker(model.phase, ReopenAsked) or reopen_blocker(model, force=force):
        return refused_dry_run(blocker)
    if model.record.closure is None:
        return refused_dry_run(refusal("the cluster is not closed"))
    if _has_no_mark(model):
        return {"refused": "", "lines": ["the uninstall is cancelled, and clients can write"]}
    # The closed mark tells a restore that the change log has every write of the cluster.
    mark = f"may stay: {STALE_MARK_WARNING}" if force else "is removed"
    lines = [
        f"1. the closed mark at the backup target {mark}",
        "2. the alarm is disarmed: clients can write, and the keys of expired leases are deleted",
        f"warning: {TWO_CLUSTERS_WARNING}",
    ]
    return {"refused": "", "lines": lines}


def reopen_result(
    _order: PendingRequest, _before: Model, after: Model, _now: float
) -> Result | None:
    """Return the result of the request `reopen`, or None until the cluster is writable again."""
    closure = after.record.closure
    if after.record.uninstalling:
        return failed("the cluster is being uninstalled")
    if closure is None:
        return succeeded("the cluster is open")
    return None if closure.reopening else failed("the cluster was closed again")
