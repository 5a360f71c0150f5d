"""What is done about etcd's CORRUPT alarm, which stops all writes?

etcd 3.4 and 3.5 often name no member, and may name a follower when the leader is the corrupt one.
So the members are compared first.  The member that the alarm names is replaced only if all voters
agree.  The alarm is disarmed once a corrupt member has been removed and all voters agree.
"""

from __future__ import annotations

from attrs import evolve

from etcdmesos.cluster.corruption.comparing import comparable, mark_corrupt, request
from etcdmesos.cluster.queries.agreement import all_voters_agree, majority_agrees
from etcdmesos.cluster.queries.alarms import CORRUPT
from etcdmesos.cluster.queries.closing_alarm import is_closing
from etcdmesos.cluster.queries.health import assess
from etcdmesos.cluster.queries.quorum import has_quorum, voters
from etcdmesos.cluster.reason import Code, Reason
from etcdmesos.cluster.safety import gate
from etcdmesos.cluster.state.model import Context, Model
from etcdmesos.etcd.members import Alarm

DISARM_AGAIN = 10.0
"""Seconds until a request is repeated; the members' next answers show whether it worked."""
COMPARE_AGAIN = 30.0
"""Seconds until a comparison is repeated in which a voter gave no hash."""


def plan_corrupt_alarm(context: Context) -> Context:
    """Compare the members when the alarm is raised or a corrupt one was removed, and act on the
    result."""
    model, now = context.model, context.now
    if not model.settings.compare_interval or not assess(model, now).serving:
        return context
    alarms, removed = _raised(model, now), model.record.corrupt_removed
    context = _note_change(context, alarms)
    if not (alarms or removed) or any(member.corrupt for member in model.record.members):
        return context
    if not all_voters_agree(context.model):
        return _compare(context)
    if not removed:
        return _mark_named(context, alarms)
    if alarms:
        through = next(m for m in voters(model.record) if m.name in assess(model, now).agreeing)
        return gate.disarm(context, alarms[0], through, DISARM_AGAIN)
    return context.update_record(corrupt_removed="") if assess(model, now).healthy else context


def _raised(model: Model, now: float) -> tuple[Alarm, ...]:
    alarms = assess(model, now).alarms
    return tuple(alarm for alarm in alarms if alarm.kind == CORRUPT and not is_closing(alarm))


def _note_change(context: Context, alarms: tuple[Alarm, ...]) -> Context:
    """Only a comparison after the last change of the alarms or of the serving voters counts."""
    model, view = context.model, context.model.comparison
    if not (alarms or model.record.corrupt_removed):
        return context.update(comparison=evolve(view, watched=None)) if view.watched else context
    watched = (alarms, tuple(member.name for member in comparable(model, context.now)))
    if watched == view.watched:
        return context
    return context.update(comparison=evolve(view, watched=watched, changed_at=context.now))


def _compare(context: Context) -> Context:
    """Writes may be waiting, so a voter that gave no hash is soon asked again."""
    since = context.model.comparison.changed_at
    if majority_agrees(context.model):
        since = max(since, context.now - COMPARE_AGAIN)
    return request(context, since)


def _mark_named(context: Context, alarms: tuple[Alarm, ...]) -> Context:
    """Believe etcd, unless it names so many members that the others are no majority."""
    members, ids = voters(context.model.record), {alarm.member_id for alarm in alarms}
    named = [member.name for member in members if member.id in ids]
    minority = has_quorum(len(members) - len(named), len(members))
    return mark_corrupt(context, named) if minority else context


def next_step(model: Model) -> Reason:
    """What happens about the alarm, or what the operator has to do."""
    if not model.settings.compare_interval:
        return Reason(Code.ALARM_NEEDS_OPERATOR)
    if model.record.corrupt_removed or any(member.corrupt for member in model.record.members):
        return Reason(Code.ALARM_DISARMED_SOON)
    if model.comparison.split:
        return Reason(Code.ALARM_NEEDS_OPERATOR)
    if all_voters_agree(model):
        return Reason(Code.ALARM_UNCONFIRMED)
    return Reason(Code.COMPARING_MEMBERS, said=model.comparison.failure)
