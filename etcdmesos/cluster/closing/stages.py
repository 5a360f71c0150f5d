"""What is done in each stage of closing and reopening."""

from __future__ import annotations

from collections.abc import Callable, Mapping

from attrs import evolve

from etcdmesos.change_log.controller import marked, unmarked, why_backup
from etcdmesos.cluster.closing import decisions as d
from etcdmesos.cluster.decisions import decide
from etcdmesos.cluster.queries.alarms import CORRUPT
from etcdmesos.cluster.queries.closing_alarm import closing_alarm, is_closing
from etcdmesos.cluster.queries.health import assess, health_unknown
from etcdmesos.cluster.safety import gate
from etcdmesos.cluster.state.closure import Closure, ClosureStage
from etcdmesos.cluster.state.commands import AllowWrites, Command, StopWrites
from etcdmesos.cluster.state.events import CommandDone, CommandFailed, WritesStopped
from etcdmesos.cluster.state.model import Context, Model
from etcdmesos.cluster.state.record import Member
from etcdmesos.etcd.errors import lacks_access
from etcdmesos.etcd.members import Alarm, MemberHealth
from etcdmesos.statemachine.context import SOON, event_of


def plan_closing(context: Context) -> Context:
    """Take the next step of closing or reopening, and disarm an alarm that came with a snapshot."""
    closure = context.model.record.closure
    if closure is None:
        return _open(context)
    context = _STAGES[closure.stage](context, closure)
    # The follower has to hear of another stage.
    return (
        context if context.model.record.closure == closure else context.wake_by(context.now + SOON)
    )


def _open(context: Context) -> Context:
    model = context.model
    alarms = [alarm for alarm in assess(model, context.now).alarms if is_closing(alarm)]
    if not alarms:
        return context
    if inherited := [alarm for alarm in alarms if alarm != _own(model)]:
        return _disarm(context, inherited[0])
    # A member that is behind may still report the alarm after a reopening, but a quorum cannot.
    answers = _answers(model, context.now)
    found = answers and all(_own(model) in one.alarms for one in answers)
    return decide(d.CLOSURE, context, d.AlarmFound()) if found else context


def _stopping(context: Context, _closure: Closure) -> Context:
    through = _through(context.model, context.now)
    return context if through is None else gate.stop_writes(context, through)


def _storing(context: Context, closure: Closure) -> Context:
    if in_doubt(context.model, context.now):
        return _stopping(context, closure)
    complete = marked(context.model.follower, closure.revision)
    return decide(d.CLOSURE, context, d.MarkStored()) if complete else context


def _closed(context: Context, closure: Closure) -> Context:
    follower = context.model.follower
    if why_backup(follower) or (
        follower.tail is not None and follower.tail.last > closure.revision
    ):
        return decide(d.CLOSURE, context, d.MarkWithdrawn())
    return _stopping(context, closure) if in_doubt(context.model, context.now) else context


def _unmarking(context: Context, _closure: Closure) -> Context:
    removed = unmarked(context.model.follower)
    return decide(d.CLOSURE, context, d.MarkRemoved()) if removed else context


def _resuming(context: Context, _closure: Closure) -> Context:
    """Members' answers may be older than the alarm, so it is disarmed even if none reports it."""
    model, state = context.model, assess(context.model, context.now)
    raised = next(filter(is_closing, state.alarms), None)
    if model.closing.disarm_answered and state.serving and raised is None:
        return decide(d.CLOSURE, context, d.AlarmDisarmed())
    return _disarm(context, raised or _own(model))


_STAGES: Mapping[ClosureStage, Callable[[Context, Closure], Context]] = {
    ClosureStage.STOPPING: _stopping,
    ClosureStage.STORING: _storing,
    ClosureStage.CLOSED: _closed,
    ClosureStage.UNMARKING: _unmarking,
    ClosureStage.RESUMING: _resuming,
}


def in_doubt(model: Model, now: float) -> bool:
    """Whether a member's last answer lacks the alarm or has a newer revision.  That answer may be
    older than the alarm, or `etcdctl alarm disarm` was run."""
    closure = model.record.closure
    assert closure is not None
    return any(
        one.revision > closure.revision or all(alarm.kind != CORRUPT for alarm in one.alarms)
        for one in _answers(model, now)
    )


def checking_users(model: Model, now: float) -> bool:
    """Whether the users of a closed cluster have yet to be read after a repeated `close` or a
    failover.  If they cannot be read, the mark stands."""
    closure, follower = model.record.closure, model.follower
    if closure is None or closure.stage is not ClosureStage.CLOSED or not model.settings.change_log:
        return False
    if follower.read_closed_at == closure.revision or follower.read_failure or follower.missed:
        return False
    return follower.situation.member is not None or health_unknown(model, assess(model, now), now)


def _own(model: Model) -> Alarm:
    return closing_alarm(model.record.cluster_id)


def _answers(model: Model, now: float) -> list[MemberHealth]:
    """The last answers of the quorum that serves; none without one."""
    state = assess(model, now)
    answers = (model.view(name).latest for name in state.agreeing if state.serving)
    return [one for one in answers if one is not None]


def _through(model: Model, now: float) -> Member | None:
    """The member to ask: the leader if it answers, as the follower watches that one."""
    state = assess(model, now)
    if not state.serving or model.under_way(StopWrites, AllowWrites):
        return None
    serving = (one for one in model.record.members if one.name in state.agreeing)
    return max(serving, key=lambda member: member.id == state.leader)


def _disarm(context: Context, alarm: Alarm) -> Context:
    through = _through(context.model, context.now)
    return context if through is None else gate.allow_writes(context, alarm, through)


def take_writes_stopped(context: Context) -> Context:
    """Save the revision of the member that has applied the alarm."""
    event, record = event_of(context, WritesStopped), context.model.record
    closure = record.closure
    if not context.model.in_charge or closure is None or closure.reopening:
        return context
    if event.cluster_id != record.cluster_id:
        return _note(context, "a member of another cluster has answered")
    context = _note(context, "")
    if event.revision <= closure.revision:
        return context
    return decide(d.CLOSURE, context, d.RevisionProven(revision=event.revision))


def take_alarm_outcome(context: Context, command: Command) -> Context:
    """Note how raising or disarming the alarm ended, and give up closing if etcd refuses it."""
    model, event = context.model, context.event
    closure, reason = model.record.closure, getattr(event, "reason", "")
    stage = closure.stage if closure is not None and model.in_charge else None
    denied = isinstance(event, CommandFailed) and lacks_access(reason)
    if isinstance(command, AllowWrites):
        answered = stage is ClosureStage.RESUMING and (denied or isinstance(event, CommandDone))
        view = evolve(model.closing, failure=reason, disarm_answered=answered)
        return context.update(closing=view)
    raised = any(alarm.kind == CORRUPT for alarm in assess(model, context.now).alarms)
    if denied and stage is ClosureStage.STOPPING and not raised:
        context = context.update(closing=evolve(model.closing, refusal=reason))
        return decide(d.CLOSURE, context, d.StopRefused())
    return _note(context, reason)


def _note(context: Context, failure: str) -> Context:
    return context.update(closing=evolve(context.model.closing, failure=failure))
