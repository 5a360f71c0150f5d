"""The plan for freeing space: one step at a time, and only while all members serve.

A member answers no client while it is defragmented.  So the next one has to wait until all members
have answered again, and the leader comes last.

A full run compacts all history first, and disarms NOSPACE at the end.  An early run begins while
etcd still accepts writes.  It only reclaims free pages, so that clients keep their history.
"""

from __future__ import annotations

from attrs import evolve

from etcdmesos.cluster.health.space import spaces
from etcdmesos.cluster.membership.absence import missed_anew
from etcdmesos.cluster.queries.alarms import NOSPACE
from etcdmesos.cluster.queries.health import Assessment, assess
from etcdmesos.cluster.queries.quorum import voters
from etcdmesos.cluster.reason import Code, Reason, mebibytes
from etcdmesos.cluster.safety import gate
from etcdmesos.cluster.safety.acts import DefragmentMember
from etcdmesos.cluster.state.backups import BackupStage
from etcdmesos.cluster.state.commands import Command, Defragment, DisarmAlarm
from etcdmesos.cluster.state.defrag import DefragRun
from etcdmesos.cluster.state.events import CommandDone, MemberDefragmented
from etcdmesos.cluster.state.model import Context, Model
from etcdmesos.statemachine.context import event_of

BY_ITSELF_AGAIN = 600.0
"""Seconds between two automatic runs: soon after one there is nothing to gain."""
EARLY_AGAIN = 3600.0
"""Seconds between any run and the next early one.  Each compaction leaves new free pages, and
members must not stop answering every few minutes for those."""
EARLY_DELAY = 10.0
"""Seconds before the first step of an early run: members do not finish a compaction together."""


def begin(context: Context) -> Context:
    """Begin to free space.  Allowed only while the gate would permit it."""
    model, now = context.model, context.now
    run = DefragRun(
        began=now,
        revision=applied_by_all(model),
        left=tuple(member.name for member in voters(model.record)),
        since=now,
    )
    return context.update(defrag=run)


def applied_by_all(model: Model) -> int:
    """The newest revision that every member is known to have.  All history before it is deleted, as
    any part of it could fill the quota."""
    seen = [model.view(member.name).latest for member in voters(model.record)]
    return min((health.revision for health in seen if health is not None), default=0)


def plan_defrag(context: Context) -> Context:
    """Take the next step, if all members have answered since the last one."""
    context = _begin_by_itself(context)
    model, run = context.model, context.model.defrag
    if run is None or not run.under_way or model.under_way(Defragment, DisarmAlarm):
        return context
    state = assess(model, context.now)
    if run.early and _refuses_writes(state):
        return _done(context, run)  # the alarm needs a full run
    if (why_not := gate.blocker(model, DefragmentMember(), context.now)) is not None:
        give_up = run.since + model.settings.defrag_patience
        if context.now >= give_up:
            given_up = Reason(Code.DEFRAG_GIVEN_UP, because=(why_not,))
            return _over(context, run, given_up, failed=True)
        return context.wake_by(give_up)
    if any(model.view(m.name).latest_at <= run.since for m in voters(model.record)):
        return context  # the next probes will show
    if run.early:
        return _reclaim(context, run, state)
    return _defragment(context, run, state) or _disarm(context, run, state)


def _begin_by_itself(context: Context) -> Context:
    model, run = context.model, context.model.defrag
    if not model.settings.auto_defrag or (run is not None and run.under_way):
        return context
    if not _refuses_writes(assess(model, context.now)):
        return _begin_early(context)
    if run is not None and not run.early and context.now < run.began + BY_ITSELF_AGAIN:
        return context.wake_by(run.began + BY_ITSELF_AGAIN)
    return begin(context) if gate.allows(model, DefragmentMember(), context.now) else context


def _begin_early(context: Context) -> Context:
    model, now, last = context.model, context.now, context.model.defrag
    if last is not None and now < last.began + EARLY_AGAIN:
        return context
    due = any(space.nearly_full and space.worth_freeing for space in spaces(model, now))
    if not due or not gate.allows(model, DefragmentMember(), now):
        return context
    members = tuple(member.name for member in voters(model.record))
    run = DefragRun(began=now, revision=0, early=True, left=members, since=now + EARLY_DELAY)
    return context.update(defrag=run)


def _reclaim(context: Context, run: DefragRun, state: Assessment) -> Context:
    """The next step of an early run, which skips the members that have too few free pages."""
    gaining = {space.member for space in spaces(context.model, context.now) if space.worth_freeing}
    run = evolve(run, left=tuple(name for name in run.left if name in gaining))
    return _defragment(context.update(defrag=run), run, state) or _done(context, run)


def _refuses_writes(state: Assessment) -> bool:
    return any(alarm.kind == NOSPACE for alarm in state.alarms)


def _defragment(context: Context, run: DefragRun, state: Assessment) -> Context | None:
    """Defragment the next member; None if all are done, or no longer members."""
    left = [m for m in voters(context.model.record) if m.name in run.left]
    if not left:
        return None
    followers = [m for m in left if m.id != state.leader]
    # Who gives a backup would answer nobody until all of that is sent, and only then begin.
    backup = context.model.backups.run
    busy = backup.member if backup and backup.stage is not BackupStage.COUNTING else ""
    member = next((m for m in followers or left if m.name != busy), None)
    if member is None:
        return context
    return gate.defragment(context, member, run.revision)


def _disarm(context: Context, run: DefragRun, state: Assessment) -> Context:
    """Have etcd accept writes again, if every member has room for them."""
    raised = [a for a in state.alarms if a.kind == NOSPACE and a not in run.disarmed]
    if not raised:
        return _done(context, run)
    full = next((one for one in run.done if one.quota and one.after >= one.quota), None)
    if full is not None:
        sizes = {"size": mebibytes(full.after), "quota": mebibytes(full.quota)}
        reached = Reason(Code.QUOTA_STILL_REACHED, member=full.member, **sizes)
        return _over(context, run, reached, failed=True)
    ours = voters(context.model.record)
    # Best the leader; a member that somebody else has added may lead, too.
    through = next((m for m in ours if m.id == state.leader), ours[0])
    return gate.disarm(context, raised[0], through)


def _done(context: Context, run: DefragRun) -> Context:
    freed = mebibytes(sum(sizes.freed for sizes in run.done))
    alarm = NOSPACE if run.disarmed else ""
    return _over(context, run, Reason(Code.DEFRAG_DONE, freed=freed, alarm=alarm))


def _over(context: Context, run: DefragRun, outcome: Reason, *, failed: bool = False) -> Context:
    return context.update(defrag=evolve(run, outcome=outcome, failed=failed))


def take_defragmented(context: Context) -> Context:
    """Note that a member is defragmented."""
    done, run = event_of(context, MemberDefragmented).sizes, context.model.defrag
    if run is None:
        return context
    context = missed_anew(context, done.member)
    left = tuple(name for name in run.left if name != done.member)
    ended = evolve(run, left=left, since=context.now, done=(*run.done, done))
    return context.update(defrag=ended)


def take_defrag_outcome(context: Context, command: Command) -> Context:
    """Note that an alarm is disarmed, or that a step failed, which ends the run."""
    run = context.model.defrag
    assert isinstance(command, Defragment | DisarmAlarm)
    if run is None:
        return context
    if isinstance(context.event, CommandDone) and isinstance(command, DisarmAlarm):
        disarmed = (*run.disarmed, command.alarm)
        return context.update(defrag=evolve(run, since=context.now, disarmed=disarmed))
    said, context = getattr(context.event, "reason", ""), missed_anew(context, command.member)
    return _over(
        context, run, Reason(Code.DEFRAG_FAILED, member=command.member, said=said), failed=True
    )


def doing(model: Model) -> Reason | None:
    """The step that is in progress; None if there is none."""
    run = model.defrag
    if run is None or not run.under_way:
        return None
    asked = member_asked(model)
    coming = tuple(name for name in run.left if name != asked)
    if not asked:
        return Reason(Code.WAITING_TO_DEFRAGMENT, members=coming)
    if asked not in run.left:
        return Reason(Code.DISARMING_ALARM, alarm=NOSPACE)
    return Reason(Code.DEFRAGMENTING, member=asked, members=coming)


def member_asked(model: Model) -> str:
    """The member with a command in progress; "" if there is none."""
    command = model.under_way(Defragment) or model.under_way(DisarmAlarm)
    return "" if command is None else command.member
