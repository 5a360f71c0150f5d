"""This planner frees space in etcd one step at a time, and only while all members serve.

A member answers no client while it is defragmented.  So each step waits until all members have
answered a probe again, and the leader goes last, when the others have shown how long it takes.

A full run compacts all history first, and disarms NOSPACE at the end.  An early run starts while
etcd still accepts writes.  It only reclaims free pages, so that clients keep their history.
"""

from attrs import evolve

from etcdmesos.cluster.health.space import database_usages
from etcdmesos.cluster.membership.absence import reset_absence_timer
from etcdmesos.cluster.membership.next_change import next_change
from etcdmesos.cluster.membership.planned_restart import next_member_to_stop
from etcdmesos.cluster.membership.planned_work import wait_for_handover
from etcdmesos.cluster.membership.replacement import Repair
from etcdmesos.cluster.queries.alarms import NOSPACE
from etcdmesos.cluster.queries.health import Assessment, assess
from etcdmesos.cluster.queries.quorum import voters
from etcdmesos.cluster.queries.stalls import LONG_STALL_SECONDS, defrag_stall
from etcdmesos.cluster.reason import Code, Reason, mebibytes
from etcdmesos.cluster.safety import gate
from etcdmesos.cluster.safety.acts import DefragmentMember
from etcdmesos.cluster.state.backups import BackupStage
from etcdmesos.cluster.state.commands import Command, Defragment, DisarmAlarm
from etcdmesos.cluster.state.defrag import DefragRun
from etcdmesos.cluster.state.events import CommandDone, MemberDefragmented
from etcdmesos.cluster.state.model import Context, Model
from etcdmesos.cluster.state.record import Member
from etcdmesos.statemachine.context import event_of

AUTO_RUN_INTERVAL_SECONDS = 600.0
"""Seconds from a full run to the next automatic one.  An earlier repeat would free nothing."""
EARLY_RUN_INTERVAL_SECONDS = 3600.0
"""Seconds from any run to the next early run.  Each compaction leaves new free pages, and members
must not stop answering every few minutes to reclaim them."""
EARLY_RUN_DELAY_SECONDS = 10.0
"""An early run waits this long, because members finish a compaction at different times."""


def start_full_defrag(context: Context) -> Context:
    """Start a run that compacts the history, defragments every voter, and disarms NOSPACE.

    The caller must have checked that the safety gate permits a defragmentation.
    """
    model, now = context.model, context.now
    run = DefragRun(
        started_at=now,
        revision=revision_applied_by_all(model),
        remaining=tuple(member.name for member in voters(model.record)),
        last_step_at=now,
    )
    return context.update(defrag=run)


def revision_applied_by_all(model: Model) -> int:
    """Return the newest revision that every voter is known to have.

    A full defragmentation compacts up to this revision, because any history could fill the quota.
    """
    answers = [model.member_view(member.name).latest for member in voters(model.record)]
    return min((health.revision for health in answers if health is not None), default=0)


def plan_defrag(context: Context) -> Context:
    """Take the next step of a defragmentation, once all voters have answered a probe again."""
    context = _start_automatically(context)
    model, run = context.model, context.model.defrag
    if run is None or not run.in_progress or model.under_way(Defragment, DisarmAlarm):
        return context
    state = assess(model, context.now)
    if run.early and _has_nospace_alarm(state):
        # An early run only reclaims free pages.  End it, so that a full run can clear the alarm.
        return _finish_successfully(context, run)
    if (blocker := gate.blocker(model, DefragmentMember(), context.now)) is not None:
        deadline = run.last_step_at + model.settings.defrag_patience
        if context.now >= deadline:
            timed_out = Reason(Code.DEFRAG_GIVEN_UP, because=(blocker,))
            return _finish_run(context, run, timed_out, failed=True)
        return context.wake_by(deadline)
    if any(model.member_view(m.name).latest_at <= run.last_step_at for m in voters(model.record)):
        return context  # wait until every voter has answered since the last step
    if run.early:
        return _plan_early_step(context, run, state)
    # Once no member remains, the first call returns None, and the alarms are disarmed.
    return _defragment_next_member(context, run, state) or _disarm_nospace(context, run, state)


def _start_automatically(context: Context) -> Context:
    """Start a defragmentation without an operator's request, if that is enabled and none runs.

    After a NOSPACE alarm it is a full run, which also compacts the history.  Before the quota is
    reached it is an early run, which only reclaims free pages.
    """
    model, run = context.model, context.model.defrag
    if not model.settings.auto_defrag or (run is not None and run.in_progress):
        return context
    if not _has_nospace_alarm(assess(model, context.now)):
        return _start_early_run(context)
    if run is not None and not run.early:
        # Repeating a full run right away would free nothing.
        next_full_run_at = run.started_at + AUTO_RUN_INTERVAL_SECONDS
        if context.now < next_full_run_at:
            return context.wake_by(next_full_run_at)
    if not gate.allows(model, DefragmentMember(), context.now):
        return context
    return start_full_defrag(context)


def _start_early_run(context: Context) -> Context:
    """Start to defragment before NOSPACE, if a nearly full database has enough free pages."""
    model, now = context.model, context.now
    last_run = model.defrag
    if last_run is not None and now < last_run.started_at + EARLY_RUN_INTERVAL_SECONDS:
        return context
    due = any(
        space.nearly_full and space.is_worth_defragmenting for space in database_usages(model, now)
    )
    if not due or not gate.allows(model, DefragmentMember(), now):
        return context
    members = tuple(member.name for member in voters(model.record))
    run = DefragRun(
        started_at=now,
        revision=0,  # compact nothing, so that clients keep their history
        early=True,
        remaining=members,
        # Delay the first step, because members finish a compaction at different times.
        last_step_at=now + EARLY_RUN_DELAY_SECONDS,
    )
    return context.update(defrag=run)


def _plan_early_step(context: Context, run: DefragRun, state: Assessment) -> Context:
    """Defragment the next member before NOSPACE occurs, skipping those with few free pages."""
    worthwhile = {
        space.member
        for space in database_usages(context.model, context.now)
        if space.is_worth_defragmenting
    }
    run = evolve(run, remaining=tuple(name for name in run.remaining if name in worthwhile))
    next_step = _defragment_next_member(context.update(defrag=run), run, state)
    return next_step or _finish_successfully(context, run)


def _has_nospace_alarm(state: Assessment) -> bool:
    return any(alarm.kind == NOSPACE for alarm in state.alarms)


def _defragment_next_member(context: Context, run: DefragRun, state: Assessment) -> Context | None:
    """Defragment the next member, followers first.  Return None if no member remains."""
    remaining = [m for m in voters(context.model.record) if m.name in run.remaining]
    if not remaining:
        return None
    followers = [m for m in remaining if m.id != state.leader]
    member = _first_not_sending_backup(context.model, followers or remaining)
    if member is None:
        return context
    repair_is_due = isinstance(next_change(context.model, state, context.now), Repair)
    if repair_is_due or next_member_to_stop(context.model, state, context.now):
        return context  # these go first, and only one member is drained at a time
    seconds = defrag_stall(context.model)
    # During the alarm, a drain prolongs the outage, so it is only done to save clients' leases.
    drain = seconds >= LONG_STALL_SECONDS or not _has_nospace_alarm(state)
    context, must_wait = wait_for_handover(context, member, seconds, drain=drain)
    if must_wait:
        return context
    context = context.update(defrag=evolve(run, last_step_at=context.now))
    return gate.defragment(context, member, run.revision)


def _first_not_sending_backup(model: Model, candidates: list[Member]) -> Member | None:
    """Return the first of `candidates` that is not sending a backup, or None.

    The sender's defragmentation would wait for the whole snapshot to be sent, and the member would
    answer no client in the meantime.
    """
    backup = model.backups.run
    sender = backup.member if backup and backup.stage is not BackupStage.VERIFYING else ""
    return next((member for member in candidates if member.name != sender), None)


def _disarm_nospace(context: Context, run: DefragRun, state: Assessment) -> Context:
    """Disarm the next NOSPACE alarm, or finish the run if none is left.

    The run fails if a member's database still fills its quota.
    """
    raised = [a for a in state.alarms if a.kind == NOSPACE and a not in run.disarmed]
    if not raised:
        return _finish_successfully(context, run)
    for result in run.done:
        if result.quota and result.after >= result.quota:
            sizes = {"size": mebibytes(result.after), "quota": mebibytes(result.quota)}
            quota_reached = Reason(Code.QUOTA_STILL_REACHED, member=result.member, **sizes)
            return _finish_run(context, run, quota_reached, failed=True)
    members = voters(context.model.record)
    # Prefer the leader.  The record lacks it if the scheduler did not add that member.
    via_member = next((m for m in members if m.id == state.leader), members[0])
    return gate.disarm(context, raised[0], via_member)


def _finish_successfully(context: Context, run: DefragRun) -> Context:
    """Finish the defragmentation, and report how much space it has freed."""
    freed = mebibytes(sum(sizes.freed_bytes for sizes in run.done))
    alarm = NOSPACE if run.disarmed else ""
    return _finish_run(context, run, Reason(Code.DEFRAG_DONE, freed=freed, alarm=alarm))


def _finish_run(
    context: Context, run: DefragRun, outcome: Reason, *, failed: bool = False
) -> Context:
    return context.update(defrag=evolve(run, outcome=outcome, failed=failed))


def handle_member_defragmented(context: Context) -> Context:
    """Note that a member is defragmented, and do not count its downtime as a failure."""
    sizes = event_of(context, MemberDefragmented).sizes
    run = context.model.defrag
    if run is None:
        return context
    context = reset_absence_timer(context, sizes.member)
    remaining = tuple(name for name in run.remaining if name != sizes.member)
    run = evolve(run, longest_stall=max(run.longest_stall, context.now - run.last_step_at))
    advanced = evolve(run, remaining=remaining, last_step_at=context.now, done=(*run.done, sizes))
    return context.update(defrag=advanced)


def handle_defrag_outcome(context: Context, command: Command) -> Context:
    """Note that NOSPACE was disarmed, or fail the defragmentation if a command did not succeed."""
    run = context.model.defrag
    assert isinstance(command, Defragment | DisarmAlarm)
    if run is None:
        return context
    if isinstance(context.event, CommandDone) and isinstance(command, DisarmAlarm):
        disarmed = (*run.disarmed, command.alarm)
        return context.update(defrag=evolve(run, last_step_at=context.now, disarmed=disarmed))
    # A successful `Defragment` is reported as `MemberDefragmented`, so this is a failure.
    failure = getattr(context.event, "reason", "")
    context = reset_absence_timer(context, command.member)
    return _finish_run(
        context, run, Reason(Code.DEFRAG_FAILED, member=command.member, said=failure), failed=True
    )


def current_defrag_step(model: Model) -> Reason | None:
    """Describe the current step of the defragmentation, or return None if none is running."""
    run = model.defrag
    if run is None or not run.in_progress:
        return None
    current_member = current_defrag_member(model)
    remaining = tuple(name for name in run.remaining if name != current_member)
    if not current_member:
        return Reason(Code.WAITING_TO_DEFRAGMENT, members=remaining)
    if current_member not in run.remaining:  # already defragmented, so it must be disarming
        return Reason(Code.DISARMING_ALARM, alarm=NOSPACE)
    return Reason(Code.DEFRAGMENTING, member=current_member, members=remaining)


def current_defrag_member(model: Model) -> str:
    """Return the name of the member that is being defragmented or is disarming an alarm, or ""."""
    command = model.under_way(Defragment) or model.under_way(DisarmAlarm)
    return "" if command is None else command.member
