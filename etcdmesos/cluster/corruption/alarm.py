"""This planner handles etcd's CORRUPT alarm, which stops all writes.

The alarm must stay raised until a corrupt member has been removed and all voters agree.  The alarm
alone does not identify that member: etcd 3.4 and 3.5 often name none, and may name a follower when
the leader is corrupt.  So the members' hashes are compared first.  The member that the alarm names
is replaced only if that comparison finds no difference.
"""

from attrs import evolve

from etcdmesos.cluster.corruption.comparing import mark_corrupt
from etcdmesos.cluster.corruption.schedule import comparable_voters, request_comparison
from etcdmesos.cluster.queries.agreement import all_voters_agree, majority_agrees
from etcdmesos.cluster.queries.alarms import CORRUPT
from etcdmesos.cluster.queries.closing_alarm import is_closing_alarm
from etcdmesos.cluster.queries.health import assess, fresh_view
from etcdmesos.cluster.queries.quorum import has_quorum, voters
from etcdmesos.cluster.reason import Code, Reason
from etcdmesos.cluster.safety import gate
from etcdmesos.cluster.state.model import Context, Model
from etcdmesos.etcd.members import Alarm

DISARM_RETRY_SECONDS = 10.0
"""Seconds between requests to disarm.  The next probes show whether a request worked."""
COMPARE_RETRY_SECONDS = 30.0
"""Seconds until a comparison is repeated if a voter returned no hash."""


def plan_corrupt_alarm(context: Context) -> Context:
    """Take the next step of the repair after a CORRUPT alarm or the removal of a corrupt member.

    The steps are: compare the members, mark the corrupt one, wait for its removal, compare again,
    and disarm the alarm.
    """
    model, now = context.model, context.now
    if not model.settings.compare_interval or not assess(model, now).serving:
        return context
    alarms = _corrupt_alarms(model, now)
    corrupt_removed = model.record.corrupt_removed
    context = _track_alarms_and_voters(context, alarms)
    if not alarms and not corrupt_removed:
        return context
    if any(member.corrupt for member in model.record.members):
        return context  # wait for its removal
    if not all_voters_agree(context.model):
        return _request_current_comparison(context)
    if not corrupt_removed:
        # The hashes show no difference, so the only evidence left is whom the alarms name.
        return _mark_alarmed_members_corrupt(context, alarms)
    if alarms:
        via_member = next(m for m in voters(model.record) if m.name in assess(model, now).agreeing)
        return gate.disarm(context, alarms[0], via_member, DISARM_RETRY_SECONDS)
    repair_finished = assess(model, now).healthy
    return context.update_record(corrupt_removed="") if repair_finished else context


def _corrupt_alarms(model: Model, now: float) -> tuple[Alarm, ...]:
    """Return the CORRUPT alarms, except the one that the scheduler raises to stop writes."""
    alarms = assess(model, now).alarms
    return tuple(alarm for alarm in alarms if alarm.kind == CORRUPT and not is_closing_alarm(alarm))


def _track_alarms_and_voters(context: Context, alarms: tuple[Alarm, ...]) -> Context:
    """Remember when the CORRUPT alarms or the serving voters last changed during a repair.

    A comparison of the members' hashes counts only if it began after that time.
    """
    model, view = context.model, context.model.comparison
    repair_in_progress = alarms or model.record.corrupt_removed
    if not repair_in_progress:
        if view.repair_state is None:
            return context
        return context.update(comparison=evolve(view, repair_state=None))
    # A comparison may move the leadership, and must not outdate itself by that.  So a voter that
    # has served still counts while it answers.
    _, served_before = view.repair_state or ((), ())
    serving = comparable_voters(model, context.now)
    names = tuple(
        m.name
        for m in voters(model.record)
        if m in serving
        or (m.name in served_before and not m.corrupt and fresh_view(model, m, context.now))
    )
    alarms_and_voters = (alarms, names)
    if alarms_and_voters == view.repair_state:
        return context
    return context.update(
        comparison=evolve(view, repair_state=alarms_and_voters, repair_state_changed_at=context.now)
    )


def _request_current_comparison(context: Context) -> Context:
    """Request a comparison of the members' hashes, unless the last one is recent enough.

    Call this only while not all voters are known to agree.
    """
    alarms_or_voters_changed_at = context.model.comparison.repair_state_changed_at
    if not majority_agrees(context.model):
        return request_comparison(context, alarms_or_voters_changed_at)
    # A majority agrees and no member differs, so some voter lags or returned no hash.  Keep
    # retrying, because the CORRUPT alarm may be blocking writes.
    one_retry_ago = context.now - COMPARE_RETRY_SECONDS
    return request_comparison(context, max(alarms_or_voters_changed_at, one_retry_ago))


def _mark_alarmed_members_corrupt(context: Context, alarms: tuple[Alarm, ...]) -> Context:
    """Mark the voters that the alarms name as corrupt, if the other voters are a quorum."""
    members = voters(context.model.record)
    accused_ids = {alarm.member_id for alarm in alarms}
    accused = [member.name for member in members if member.id in accused_ids]
    others_have_quorum = has_quorum(len(members) - len(accused), len(members))
    return mark_corrupt(context, accused) if others_have_quorum else context


def corrupt_alarm_next_step(model: Model) -> Reason:
    """Return what the scheduler does next about the CORRUPT alarm, or what the operator must do."""
    if not model.settings.compare_interval:
        return Reason(Code.ALARM_NEEDS_OPERATOR)
    if model.record.corrupt_removed or any(member.corrupt for member in model.record.members):
        return Reason(Code.ALARM_DISARMED_SOON)
    if model.comparison.no_majority:
        return Reason(Code.ALARM_NEEDS_OPERATOR)
    if all_voters_agree(model):
        return Reason(Code.ALARM_UNCONFIRMED)  # the hashes show no corrupt member
    return Reason(Code.COMPARING_MEMBERS, said=model.comparison.failure)
