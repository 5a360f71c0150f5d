"""A restore, stage by stage: each stage is recorded first, and then its commands are sent.

Every turn looks at the whole model, so another scheduler can continue at any point.  The decisions
made here are the events of `statecharts/restore.yaml`.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping

from attrs import evolve

from etcdmesos.backups.manifest import MISSING, NEEDS_KEY
from etcdmesos.backups.source import SNAPSHOT_ALONE, Source
from etcdmesos.cluster.decisions import Decision, NotYet, decide
from etcdmesos.cluster.membership.bootstrap import nobody_vouched_for
from etcdmesos.cluster.membership.restartable import next_restart
from etcdmesos.cluster.observe.missing_data import look_if_required
from etcdmesos.cluster.observe.operator import accepted, not_now, refused
from etcdmesos.cluster.placement.offered import places_for, usable
from etcdmesos.cluster.queries.kept_data import blocking_placement, returned_data
from etcdmesos.cluster.queries.launch_blockers import restore_blocker
from etcdmesos.cluster.queries.members import all_ended, reachable_members
from etcdmesos.cluster.queries.missing_data import just_missed
from etcdmesos.cluster.queries.new_cluster import earlier_claims, new_cluster_blocker
from etcdmesos.cluster.queries.recovery_attempt import command_failure, report_of, seed_started
from etcdmesos.cluster.reason import Code, Reason
from etcdmesos.cluster.reseed import newer
from etcdmesos.cluster.reseed.orders import fetching
from etcdmesos.cluster.reseed.seed import Failed, judge, plan_verification
from etcdmesos.cluster.reseed.stages import plan_reseed
from etcdmesos.cluster.restore import decisions as d
from etcdmesos.cluster.restore import rollback
from etcdmesos.cluster.restore.decisions import RESTORE, Begun
from etcdmesos.cluster.restore.permission import (
    awaits_answer,
    end_loan,
    expected_backup,
    failure_of,
    lend,
    objection_to_restore,
    origin_wanted,
    outside_the_log,
    room,
    source_of,
    unfit,
)
from etcdmesos.cluster.restore.rollback import rollback_blocker
from etcdmesos.cluster.safety import gate
from etcdmesos.cluster.safety.acts import RestoreLost, UseOriginFlag, Wait
from etcdmesos.cluster.safety.origin import awaits_flag, blocking_timelines, unchecked_flag_blocker
from etcdmesos.cluster.state import commands as c
from etcdmesos.cluster.state import events as e
from etcdmesos.cluster.state.commands import CheckBackup, Trial
from etcdmesos.cluster.state.model import Context, Model
from etcdmesos.cluster.state.record import Member, Origin
from etcdmesos.cluster.state.reseed import ReseedStage
from etcdmesos.cluster.state.restore import Restore, RestorePoint, RestoreStage
from etcdmesos.cluster.state.views import RestoreView
from etcdmesos.cluster.tasks.launch import message
from etcdmesos.cluster.volumes import leave_volumes
from etcdmesos.errors import BadUsage
from etcdmesos.mesos.resources import volume_id
from etcdmesos.protocol import orders
from etcdmesos.protocol.orders import Order
from etcdmesos.statemachine.context import SOON, event_of

# The orders to the executor of the one member that is restored, and when they are sent again.
#
# Mesos delivers a message at most once, so an order is repeated until a report answers it.


def fetched(model: Model, member: Member, restore: Restore) -> bool:
    """Whether the member has fetched and checked the snapshot to restore."""
    report, point = report_of(model, member), restore.point
    return (
        report is not None
        and report.snapshot is not None
        and point is not None
        and report.snapshot.sha256 == point.sha256
    )


def send_order(context: Context, member: Member, restore: Restore, ends_at: float) -> Context:
    """Send the member its order, if that is due; it has to be carried out by `ends_at`."""
    view = context.model.restoring
    order = _order(context, member, restore, ends_at)
    if order is None:
        return context
    if context.now < view.order_at:
        return context.wake_by(view.order_at)
    again = context.now + context.model.settings.order_again
    told = context.update(restoring=evolve(view, order_at=again)).wake_by(again)
    return told.emit(message(member, order))


def _order(context: Context, member: Member, restore: Restore, ends_at: float) -> Order | None:
    model, point = context.model, restore.point
    assert point is not None
    if restore.stage is RestoreStage.FETCHING:
        return fetching(model, member, point, ends_at - context.now)
    return gate.seed_order(model, member, point.sha256, restore.bump, context.now)


def plan_restore(context: Context) -> Context:
    """Go on to the next stage, or carry out the present one."""
    reseed = context.model.record.reseed
    if reseed is not None and reseed.is_rollback:
        return plan_reseed(context)
    context = _enter(context)
    restore = context.model.record.restore
    if restore is None or restore.stage is RestoreStage.FAILED:
        return context
    if restore.stage in _BEFORE_THE_MEMBER and restore_blocker(context.model):
        return context  # another scheduler may be able to
    if restore.stage in _BEFORE_THE_MEMBER and blocking_timelines(context.model):
        # The target has answered late, and shows that -restore-from was used before.
        context = decide(RESTORE, context, d.DataReturned())
        return context.update_record(starts_from=Origin.BACKUP).check_again()
    due = d.DataReturned() if _data_returned(context) else _DUE[restore.stage](context, restore)
    if isinstance(due, NotYet):
        context = context if due.until is None else context.wake_by(due.until)
        return _carry_out(context, restore)
    context = decide(RESTORE, context, due)
    if isinstance(due, d.MemberFailed) and nobody_vouched_for(context.model):
        context = decide(RESTORE, context, d.MemberGone(why=due.why))
    return context.wake_by(context.now + SOON).check_again()


_BEFORE_THE_MEMBER = (RestoreStage.CHOOSING, RestoreStage.LAUNCHING)


def _data_returned(context: Context) -> bool:
    """Whether a task has returned, or a lost member can be restarted on its data for the first
    time.  It may have more than any backup; but what the operator ordered is carried out."""
    model, restore = context.model, context.model.record.restore
    if restore is None or restore.by_operator or restore.stage not in _BEFORE_THE_MEMBER:
        return False
    if model.record.served and model.strays():
        return True  # the gate finds out what they hold
    found = next_restart(evolve(d.go_back(context).model, phase="lost"), context.now)
    return found is not None and found.member.name not in model.restarts


def _enter(context: Context) -> Context:
    """Measure for how long this scheduler has watched the present stage without a break."""
    model, now, restore = context.model, context.now, context.model.record.restore
    stage = None if restore is None else (restore.attempts, restore.generation, restore.stage)
    view = model.restoring
    if view.stage != stage or now - view.seen_at > model.settings.watch_gap:
        # Keep the pause before the next attempt.
        context = end_loan(context)
        view = RestoreView(stage=stage, since=now, again_at=view.again_at)
    context = context.update(restoring=evolve(view, seen_at=now))
    return context.wake_by(now + model.settings.watch_gap / 2)


# What is due


def _choosing(context: Context, _: Restore) -> Decision | NotYet:
    """`chosen`, `unsound` or `again` decide, once the answer arrives."""
    busy, again_at = awaits_answer(context.model), context.model.restoring.again_at
    return NotYet() if busy or context.now >= again_at else NotYet(again_at)


def _launching(context: Context, restore: Restore) -> Decision | NotYet:
    """Launch one member without data, as soon as there is room for it."""
    model, now = context.model, context.now
    # Mesos gives no sign when it has reported all tasks, and one may be newer than the record.
    reported = model.mesos.since + model.settings.reconcile_first if model.record.served else 0.0
    if now < (at := max(model.restoring.again_at, reported)):
        return NotYet(at)
    blocker = new_cluster_blocker(model) or unchecked_flag_blocker(model)
    places = () if blocker else places_for(model, usable(model, now), 1, now)
    return d.PlaceFound(places=places) if places else _without_room(model, restore, now)


def _without_room(model: Model, restore: Restore, now: float) -> Decision | NotYet:
    """Go back to the lost members if their volumes take the room, because these may have data."""
    blocking = blocking_placement(model, now)
    if not any(member.name in blocking for member in model.record.lost_members):
        return NotYet()
    # By then Mesos has offered again what was declined before.
    full_at = max(model.restoring.since, model.restoring.again_at) + 2 * model.settings.refuse
    if now < full_at:
        return NotYet(full_at)
    if returned_data(model, now):
        return NotYet() if restore.by_operator else d.DataReturned()
    return d.LookNeeded()


def _fetching(context: Context, restore: Restore) -> Decision | NotYet:
    """NotYet until the member has the snapshot."""
    model, member = context.model, context.model.record.members[0]
    if model.ended(member):
        return d.MemberFailed(why=_end_of(model, member))
    if why := command_failure(report_of(model, member), orders.FetchBackup):
        return d.MemberFailed(why=f"{member.name} on {member.hostname}: {why}")
    if fetched(model, member, restore):
        return d.Fetched()
    if member not in reachable_members(model):
        limit = model.settings.bootstrap_limit
        starts_by = model.restoring.since + limit
        if context.now < starts_by:
            return NotYet(starts_by)
        return d.MemberFailed(why=f"{member.name} did not start within {limit:g} s")
    ends_at = _ends_at(model, restore)
    if context.now < ends_at:
        return NotYet(ends_at)
    said = f": {model.restoring.failure}" if model.restoring.failure else ""
    return d.MemberFailed(why=f"{member.name} did not fetch the backup in time{said}")


def _seeding(context: Context, restore: Restore) -> Decision | NotYet:
    """Finish once the new cluster is verified."""
    model, seed = context.model, context.model.record.members[0]
    outcome = judge(model, seed, model.restoring.since, _limit(model, restore), context.now)
    if isinstance(outcome, Failed):
        return d.MemberFailed(why=f"{seed.name} on {seed.hostname} {outcome.why}")
    return outcome or d.SeedVerified()


def _ending(context: Context, restore: Restore) -> Decision | NotYet:
    """NotYet until the member has ended, or Mesos has given it up."""
    return d.MemberGone(why=restore.failure) if nobody_vouched_for(context.model) else NotYet()


_DUE: Mapping[RestoreStage, Callable[[Context, Restore], Decision | NotYet]] = {
    RestoreStage.CHOOSING: _choosing,
    RestoreStage.LAUNCHING: _launching,
    RestoreStage.FETCHING: _fetching,
    RestoreStage.SEEDING: _seeding,
    RestoreStage.ENDING: _ending,
}


def _limit(model: Model, restore: Restore) -> float:
    """How long it may take to fetch the backup or, in the next stage, to restore it."""
    settings = model.settings.restore
    assert restore.point is not None
    return settings.limit + restore.point.size / settings.slowest


def _ends_at(model: Model, restore: Restore) -> float:
    return model.restoring.since + _limit(model, restore)


def _end_of(model: Model, member: Member) -> str:
    status = model.tasks[member.tasks[-1].id]
    return f"{member.name} on {member.hostname} exited: {status.summary}"


# What is asked for meanwhile


def _carry_out(context: Context, restore: Restore) -> Context:
    """Send the commands and orders of the present stage."""
    if restore.stage is RestoreStage.CHOOSING:
        return _check_backup(context, restore)
    if restore.stage is RestoreStage.LAUNCHING and not context.model.record.served:
        return _note_earlier_volumes(context)
    if restore.stage not in (RestoreStage.FETCHING, RestoreStage.SEEDING):
        return context
    member, ends_at = context.model.record.members[0], _ends_at(context.model, restore)
    if restore.stage is RestoreStage.SEEDING and seed_started(context.model, member):
        return plan_verification(context, member)
    if restore.stage is RestoreStage.FETCHING:
        if member not in reachable_members(context.model):
            return context
        assert restore.point is not None
        context = lend(context, restore.point, ends_at)
    return send_order(context, member, restore, ends_at)


def _note_earlier_volumes(context: Context) -> Context:
    """Note the offered volumes from which the record of this cluster could be rebuilt."""
    model, view = context.model, context.model.restoring
    resources = (resource for held in model.offers.values() for resource in held.offer.resources)
    names = {claim.member for claim in earlier_claims(model, filter(volume_id, resources))}
    return context.update(restoring=evolve(view, earlier_members=view.earlier_members | names))


def _check_backup(context: Context, restore: Restore) -> Context:
    """Have the backup found and checked."""
    view = context.model.restoring
    if awaits_answer(context.model) or context.now < view.again_at:
        return context
    return context.ask(
        CheckBackup(
            source=restore.source,
            origin=origin_wanted(context.model, restore.source),
            expected=expected_backup(context.model, restore.source),
            owner=context.model.record.framework_name,
            refused=tuple(restore.refused),
            suspect_logs=context.model.record.suspect_logs,
            seconds=context.model.settings.restore.check_limit,
            room=room(context.model),
            # It doubles the time to recover, so it is done only if there is another choice.
            trial=Trial.IF_POSSIBLE if restore.older and restore.source.newest else Trial.NONE,
        )
    )


# What is heard of the backup


def chosen(context: Context, restore: Restore, point: RestorePoint) -> Context:
    """`point` was read back, and is sound."""
    return decide(RESTORE, context.update_record(restore=restore), d.BackupChosen(point=point))


def unsound(context: Context, damage: e.BackupDamaged) -> Context:
    """The backup or segment is damaged for good, or there is none."""
    why = failure_of(damage)
    if not damage.name:
        return decide(RESTORE, context, d.BackupMissing(why=why))
    refused = d.BackupRefused(name=damage.name, reason=damage.reason, why=why)
    return decide(RESTORE, context, refused)


def again(context: Context, restore: Restore, why: str) -> Context:
    """The backup could not be checked; try again."""
    return decide(RESTORE, context.update_record(restore=restore), d.CheckFailed(why=why))


# When a restore begins: it is put on record before anything is asked of anybody.
#
# A new cluster is restored if it was started with -restore-from; a lost one if the operator asks
# for it, or has set -restore-policy=auto.


def begin(
    context: Context, source: Source, why: str, *, older: bool, by_operator: bool = False
) -> Context:
    """Put a restore on record."""
    begun = Begun(source=source, why=why, older=older, by_operator=by_operator)
    return decide(RESTORE, context, begun).wake_by(context.now + SOON).check_again()


def restore_if_new(context: Context) -> Context:
    """Restore a new cluster that was started with -restore-from; it is tried only once."""
    settings = context.model.settings.restore
    if settings.source is None or not awaits_flag(context.model):
        return context
    if not gate.allows(context.model, UseOriginFlag(), context.now):
        return context
    why = "-restore-from is set" + (f", and {settings.meaning}" if settings.meaning else "")
    context = begin(context, settings.source, why, older=settings.older)
    if settings.refusal:
        return decide(RESTORE, context, d.BackupMissing(why=settings.refusal))
    return context


def restore_if_lost(context: Context) -> Context:
    """Restore a lost cluster from its newest backup, if -restore-policy and the gate allow that."""
    verdict = gate.permit(context.model, RestoreLost(), context.now)
    if isinstance(verdict, Wait):
        context = look_if_required(context, verdict.reason)
        return context if verdict.until is None else context.wake_by(verdict.until)
    if (deferred := context.model.record.deferred_restore) is not None:
        return _resume(context, deferred)
    older = context.model.settings.restore.older
    return begin(context, Source(), "-restore-policy=auto is set", older=older)


def _resume(context: Context, restore: Restore) -> Context:
    """Begin a deferred restore.  If it lacked room, give up the volumes that are still empty."""
    context = begin(
        context, restore.source, restore.why, older=restore.older, by_operator=restore.by_operator
    )
    if restore.stage is not RestoreStage.LAUNCHING:
        return context
    lost = context.model.record.lost_members
    empty = [m for m in lost if m.volume and just_missed(context.model, m, context.now)]
    return leave_volumes(context, empty, disposable=True).update_record(
        lost_members=tuple(evolve(m, volume=0.0, sandbox="") if m in empty else m for m in lost)
    )


# Takes in answers about the backup to restore, and the operator's request for a restore.
#
# An answer that arrives after its stage is over is ignored.


def _at(context: Context, stage: RestoreStage) -> Restore | None:
    """The restore on record, if it is ours to change and at that stage."""
    restore, ours = context.model.record.restore, context.model.in_charge
    return restore if ours and restore is not None and restore.stage is stage else None


def _prepared(context: Context, source: Source) -> bool:
    """Whether a living cluster is to be set back to this backup, once it was checked."""
    order = context.model.restore_prepared()
    return order is not None and order.point is None and order.source == source


def take_checked(context: Context) -> Context:
    """The backup was read back, and is sound."""
    event, context = event_of(context, e.BackupChecked), context.update(unread_backup=None)
    if _prepared(context, event.source):
        return rollback.take_point(context, event.point)
    if newer.wants_backup(context.model, event.source):
        return newer.take_backup(context, event)
    restore = _at(context, RestoreStage.CHOOSING)
    if restore is None or restore.source != event.source:
        return context
    return chosen(context, restore, event.point)


def take_damaged(context: Context) -> Context:
    """The backup cannot be restored."""
    event, context = event_of(context, e.BackupDamaged), context.update(unread_backup=None)
    if _prepared(context, event.source):
        return rollback.take_damage(context, event)
    if newer.wants_backup(context.model, event.source):
        return newer.take_damage(context, event)
    restore = _at(context, RestoreStage.CHOOSING)
    if restore is None or restore.source != event.source:
        return context
    return unsound(context, event)


def take_published(context: Context) -> Context:
    """There is an address for the snapshot.

    A snapshot made from a data directory is different each time, so the record is updated.
    """
    event = event_of(context, e.SnapshotPublished)
    point = _to_fetch(context)
    if point is None or point.name != event.point.name:
        return context.emit(c.UnpublishSnapshot())
    view = evolve(context.model.restoring, url=event.url, order_at=context.now, failure="")
    context = context.update(restoring=view)
    if point == event.point:
        return context
    if context.model.record.reseed is not None:
        return context.update_reseed(point=event.point)
    return context.update_restore(point=event.point)


def _to_fetch(context: Context) -> RestorePoint | None:
    """The backup that a member is to fetch."""
    reseed, restore = context.model.record.reseed, _at(context, RestoreStage.FETCHING)
    if reseed is None:
        return restore.point if restore is not None else None
    fetches = context.model.in_charge and reseed.stage is ReseedStage.COPYING
    return reseed.to_fetch if fetches else None


def take_restore_outcome(context: Context, command: c.Command) -> Context:
    """Note that a command about the backup failed."""
    reason = getattr(context.event, "reason", "")
    choosing = _at(context, RestoreStage.CHOOSING)
    if isinstance(command, c.CheckBackup) and _prepared(context, command.source):
        return rollback.give_up(context, f"the backup could not be checked: {reason}")
    if isinstance(command, c.CheckBackup) and choosing and choosing.source == command.source:
        if choosing.by_operator and NEEDS_KEY in reason:
            # The operator waits for an answer.  No backup is refused, so no older one is tried.
            return decide(RESTORE, context, d.BackupMissing(why=reason))
        if choosing.by_operator and MISSING in reason:
            why = str(Reason(Code.BACKUPS_MISSING, said=reason))
            return decide(RESTORE, context, d.BackupMissing(why=why))
        return again(context, choosing, reason)
    if isinstance(command, c.CheckBackup):
        return newer.take_check_failure(context, command.source, reason)
    if isinstance(command, c.PublishSnapshot) and _to_fetch(context) is not None:
        wait = context.model.settings.restore.again_first
        view = evolve(context.model.restoring, again_at=context.now + wait, failure=reason)
        return newer.drop_unpublished(context.update(restoring=view))
    return context


def take_restore_asked(context: Context) -> Context:
    """Restore a lost cluster from the backup that the operator names."""
    if objection := not_now(context) or objection_to_restore(context.model):
        return refused(context, objection)
    source, older = _asked_for(context)
    if isinstance(source, str):
        return refused(context, source)
    begun = begin(context, source, "the operator requested it", older=older, by_operator=True)
    if context.model.phase == "lost" and not all_ended(context.model):
        # A task is looking for missing data, and starts etcd if it finds any.
        begun = context.update_record(restore=None, deferred_restore=begun.model.record.restore)
    return accepted(begun, f"restoring from {source}: see etcd-mesos-ctl status for progress")


def take_rollback_asked(context: Context) -> Context:
    """Prepare to set a living cluster back to the backup that the operator names."""
    model = context.model
    if objection := not_now(context) or rollback_blocker(model, context.now):
        return refused(context, objection)
    if (order := model.restore_prepared()) is not None:
        return refused(context, f"the cluster is already being rolled back to {order.source}")
    source, older = _asked_for(context)
    if isinstance(source, str):
        return refused(context, source)
    said = f"rolling the cluster back to {source}, after verifying it and taking an undo backup"
    if source.newest and source.at is None and model.settings.change_log:
        said += f"; {SNAPSHOT_ALONE}"
    return accepted(rollback.begin(context, source, older=older), said)


def _asked_for(context: Context) -> tuple[Source | str, bool]:
    """What the operator wants restored, or why it can't be; and whether an older one will do."""
    event, model = event_of(context, e.RestoreAsked), context.model
    older = event.older or model.settings.restore.older
    try:
        source = evolve(
            source_of(model, event.source), at=event.at, without_leased=event.without_leased
        )
    except BadUsage as error:
        return str(error), older
    return unfit(model, source) or outside_the_log(model, source, context.now) or source, older
