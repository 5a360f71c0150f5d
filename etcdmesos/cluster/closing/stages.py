"""This planner does the work of each stage of closing and reopening a cluster.

The closing mark in the change log promises that the backup target has every write.  So closing
first stops writes with the closing alarm, and then stores the mark.  Reopening first removes the
mark, and then disarms the alarm.
"""

from collections.abc import Callable, Mapping

from attrs import evolve

from etcdmesos.change_log.controller import closed_mark_removed, is_marked_closed, new_backup_reason
from etcdmesos.cluster.closing import decisions
from etcdmesos.cluster.queries.alarms import CORRUPT
from etcdmesos.cluster.queries.closing_alarm import closing_alarm, is_closing_alarm
from etcdmesos.cluster.queries.health import assess, health_unknown
from etcdmesos.cluster.safety import gate
from etcdmesos.cluster.state.closure import Closure, ClosureStage
from etcdmesos.cluster.state.commands import AllowWrites, Command, StopWrites
from etcdmesos.cluster.state.events import CommandDone, CommandFailed, WritesStopped
from etcdmesos.cluster.state.model import Context, Model
from etcdmesos.cluster.state.record import Member
from etcdmesos.cluster.steps.decisions import decide
from etcdmesos.etcd.errors import is_access_denied
from etcdmesos.etcd.members import Alarm, MemberHealth
from etcdmesos.statemachine.context import NEXT_STEP_DELAY, event_of


def plan_closing(context: Context) -> Context:
    """Take the next step of closing the cluster (making it read-only for a move) or reopening it.

    Closing stops writes with an etcd alarm.  An open cluster is checked for such an alarm too.
    """
    closure = context.model.record.closure
    if closure is None:
        return _handle_stray_closing_alarm(context)
    context = _STAGE_PLANNERS[closure.stage](context, closure)
    # If the closure has changed, run another step soon, so that the change log's writer sees it.
    unchanged = context.model.record.closure == closure
    return context if unchanged else context.wake_by(context.now + NEXT_STEP_DELAY)


def _handle_stray_closing_alarm(context: Context) -> Context:
    """Handle an etcd alarm that blocks writes for a move, although the record has no such move.

    If the alarm is another cluster's, it came with a restored snapshot, and is disarmed.  If it is
    this cluster's, the record lost the move when it was rebuilt, so the move is saved again.
    """
    model = context.model
    alarms = [alarm for alarm in assess(model, context.now).alarms if is_closing_alarm(alarm)]
    if not alarms:
        return context
    own_alarm = _own_closing_alarm(model)
    if alarms_of_other_clusters := [alarm for alarm in alarms if alarm != own_alarm]:
        return _disarm(context, alarms_of_other_clusters[0])
    # A member that is behind may still report the alarm after a reopening, but a quorum cannot.
    answers = _quorum_probe_results(model, context.now)
    if answers and all(own_alarm in answer.alarms for answer in answers):
        return decide(decisions.CLOSURE, context, decisions.AlarmFound())
    return context


def _plan_stopping_writes(context: Context, _closure: Closure) -> Context:
    """Stop writes before a move to another data centre, by raising an etcd alarm."""
    via_member = _member_to_ask(context.model, context.now)
    return context if via_member is None else gate.stop_writes(context, via_member)


def _plan_storing_last_writes(context: Context, closure: Closure) -> Context:
    """Wait until the stored change log ends with the closing mark, which says that it is complete.

    `closure` tracks making the cluster read-only for a move to another data centre.  If writes may
    not have stopped, raise the etcd alarm that stops them again.
    """
    if writes_may_continue(context.model, context.now):
        return _plan_stopping_writes(context, closure)
    mark_is_stored = is_marked_closed(context.model.follower, closure.revision)
    if not mark_is_stored:
        return context
    return decide(decisions.CLOSURE, context, decisions.MarkStored())  # the cluster is now closed


def _plan_closed(context: Context, closure: Closure) -> Context:
    """Keep a cluster read-only and fully backed up while it moves to another data centre."""
    follower = context.model.follower  # it copies etcd's writes to the change log
    written_after_closing = follower.tail is not None and follower.tail.last > closure.revision
    log_needs_new_backup = bool(new_backup_reason(follower))
    if log_needs_new_backup or written_after_closing:
        # The mark at the backup target that says "every change is stored" is no longer true.  This
        # decision returns to the stage that stores the last writes.
        return decide(decisions.CLOSURE, context, decisions.MarkOutdated())
    if writes_may_continue(context.model, context.now):
        return _plan_stopping_writes(context, closure)
    return context


def _plan_removing_closed_mark(context: Context, _closure: Closure) -> Context:
    """Before writes resume, wait until the stored change log is no longer marked as final."""
    removed = closed_mark_removed(context.model.follower)
    return decide(decisions.CLOSURE, context, decisions.MarkRemoved()) if removed else context


def _plan_resuming_writes(context: Context, _closure: Closure) -> Context:
    """Disarm the etcd alarm that made the cluster read-only, until no serving member reports it.

    The request is sent even if no member reports the alarm, because their last answers may be older
    than the alarm.
    """
    model = context.model
    state = assess(model, context.now)
    raised = next(filter(is_closing_alarm, state.alarms), None)
    if model.closing.disarm_answered and state.serving and raised is None:
        return decide(decisions.CLOSURE, context, decisions.AlarmDisarmed())
    return _disarm(context, raised or _own_closing_alarm(model))


_STAGE_PLANNERS: Mapping[ClosureStage, Callable[[Context, Closure], Context]] = {
    ClosureStage.STOPPING: _plan_stopping_writes,
    ClosureStage.STORING: _plan_storing_last_writes,
    ClosureStage.CLOSED: _plan_closed,
    ClosureStage.UNMARKING: _plan_removing_closed_mark,
    ClosureStage.RESUMING: _plan_resuming_writes,
}


def writes_may_continue(model: Model, now: float) -> bool:
    """Return whether a cluster that should be read-only for a move may still accept writes.

    Writes are stopped with a CORRUPT alarm, and then the last revision is saved.  If a probe result
    lacks that alarm or has a later revision, it is stale, or `etcdctl alarm disarm` was run.
    """
    closure = model.record.closure
    assert closure is not None
    return any(
        answer.revision > closure.revision or all(alarm.kind != CORRUPT for alarm in answer.alarms)
        for answer in _quorum_probe_results(model, now)
    )


def has_stored_last_writes(model: Model, now: float) -> bool:
    """Return whether the cluster rejects writes, and the backup target has all earlier ones."""
    closure, view = model.record.closure, model.backups
    if closure is None or not closure.closed_revision or writes_may_continue(model, now):
        return False
    if not closure.then_uninstall:
        return closure.stage is ClosureStage.CLOSED
    if model.phase != "closed" or view.last is None or view.last.survivor:
        return False
    # Only a new backup is proof.  An earlier one or its log may be damaged by now, and may lack
    # changes of users, which raise no revision.
    is_fresh = view.last_started_at is not None and view.last_started_at > model.phase_since
    return is_fresh and view.last.revision >= closure.revision


def users_check_pending(model: Model, now: float) -> bool:
    """Return whether etcd's users have yet to be read in a cluster that is read-only for a move.

    Users can still be changed in that state.  So the change log's writer reads them again after a
    repeated `close` or a failover.  If that fails, the stored log still counts as complete.
    """
    closure, follower = model.record.closure, model.follower
    if (
        closure is None
        or closure.stage is not ClosureStage.CLOSED
        or not model.settings.change_log_interval
    ):
        return False
    already_read = follower.read_closed_at == closure.revision
    cannot_read = follower.read_failure or follower.history_compacted
    if already_read or cannot_read:
        return False
    # Wait only if there is a member to read from, or if the probes may still find one.
    return follower.cluster.member is not None or health_unknown(model, assess(model, now), now)


def _own_closing_alarm(model: Model) -> Alarm:
    """Return the etcd alarm with which this cluster is made read-only for a move."""
    return closing_alarm(model.record.cluster_id)


def _quorum_probe_results(model: Model, now: float) -> list[MemberHealth]:
    """Return the last probe results of the serving quorum, or an empty list without a quorum."""
    state = assess(model, now)
    if not state.serving:
        return []
    answers = (model.member_view(name).latest for name in state.agreeing)
    return [answer for answer in answers if answer is not None]


def _member_to_ask(model: Model, now: float) -> Member | None:
    """Return the member to ask to raise or disarm the alarm that stops writes for a move.

    Prefer the leader, because the change log is read from it.  Return None if the cluster
    does not serve, or if such a request is in progress.
    """
    state = assess(model, now)
    if not state.serving or model.under_way(StopWrites, AllowWrites):
        return None
    serving = (member for member in model.record.members if member.name in state.agreeing)
    return max(serving, key=lambda member: member.id == state.leader)


def _disarm(context: Context, alarm: Alarm) -> Context:
    """Disarm an alarm that stopped writes for a move, if a serving member can be asked now."""
    via_member = _member_to_ask(context.model, context.now)
    return context if via_member is None else gate.allow_writes(context, alarm, via_member)


def handle_writes_stopped(context: Context) -> Context:
    """Save the cluster's final revision, which a member reports once writes have stopped."""
    event = event_of(context, WritesStopped)
    record = context.model.record
    closure = record.closure
    if not context.model.may_change_record or closure is None or closure.reopening:
        return context
    if event.cluster_id != record.cluster_id:
        return _set_failure(context, "a member of another cluster has answered")
    context = _set_failure(context, "")
    if event.revision <= closure.revision:
        return context  # this revision, or a later one, is already saved
    return decide(decisions.CLOSURE, context, decisions.FinalRevisionRead(revision=event.revision))


def handle_closing_alarm_outcome(context: Context, command: Command) -> Context:
    """Handle the outcome of raising or disarming the etcd alarm that stops writes for a move.

    If etcd denies the request to raise it, closing is abandoned.  Otherwise a retry could succeed
    much later, once the credentials are fixed, and stop writes unexpectedly.
    """
    model, event = context.model, context.event
    closure = model.record.closure  # the saved progress of making the cluster read-only
    answers = model.closing  # why the last request failed, and any refusal that ended the closure
    reason = getattr(event, "reason", "")
    stage = closure.stage if closure is not None and model.may_change_record else None
    denied = isinstance(event, CommandFailed) and is_access_denied(reason)
    if isinstance(command, AllowWrites):
        # A denial counts as an answer, because there may be no alarm to disarm.  That is safe:
        # reopening the cluster also waits until no member reports the alarm.
        answered = stage is ClosureStage.RESUMING and (denied or isinstance(event, CommandDone))
        view = evolve(answers, failure=reason, disarm_answered=answered)
        return context.update(closing=view)
    # Writes are stopped with an alarm of the kind CORRUPT.
    alarm_raised = any(alarm.kind == CORRUPT for alarm in assess(model, context.now).alarms)
    if denied and stage is ClosureStage.STOPPING and not alarm_raised:
        context = context.update(closing=evolve(answers, refusal=reason))
        return decide(decisions.CLOSURE, context, decisions.StopRefused())
    return _set_failure(context, reason)


def _set_failure(context: Context, failure: str) -> Context:
    """Remember why writes could not be stopped for a move.  An empty `failure` clears the error."""
    return context.update(closing=evolve(context.model.closing, failure=failure))
