"""A restore, stage by stage: each stage is recorded first, and then its commands are sent.

Every turn looks at the whole model, so another scheduler can continue at any point.  The decisions
made here are the events of `statecharts/restore.yaml`.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping

from attrs import evolve

from etcdmesos.cluster.decisions import Decision, NotYet, decide
from etcdmesos.cluster.membership.bootstrap import nobody_vouched_for
from etcdmesos.cluster.membership.restartable import next_restart
from etcdmesos.cluster.placement.offered import places_for, usable
from etcdmesos.cluster.queries.kept_data import blocking_placement, returned_data
from etcdmesos.cluster.queries.launch_blockers import restore_blocker
from etcdmesos.cluster.queries.members import reachable_members
from etcdmesos.cluster.queries.new_cluster import earlier_claims, new_cluster_blocker
from etcdmesos.cluster.queries.recovery_attempt import command_failure, report_of, seed_started
from etcdmesos.cluster.reseed.seed import Failed, judge, plan_verification
from etcdmesos.cluster.reseed.stages import plan_reseed
from etcdmesos.cluster.restore import decisions as d
from etcdmesos.cluster.restore.decisions import RESTORE
from etcdmesos.cluster.restore.orders import fetched, send_order
from etcdmesos.cluster.restore.permission import (
    expected_backup,
    origin_wanted,
)
from etcdmesos.cluster.safety.origin import blocking_timelines, unchecked_flag_blocker
from etcdmesos.cluster.snapshot_download import awaits_answer, end_loan, lend, room
from etcdmesos.cluster.state.commands import CheckBackup, Trial
from etcdmesos.cluster.state.model import Context, Model
from etcdmesos.cluster.state.record import Member, Origin
from etcdmesos.cluster.state.restore import Restore, RestoreStage, RestoreView
from etcdmesos.mesos.resources import volume_id
from etcdmesos.protocol import orders
from etcdmesos.statemachine.context import SOON

# The orders to the executor of the one member that is restored, and when they are sent again.
#
# Mesos delivers a message at most once, so an order is repeated until a report answers it.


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


# When a restore begins: it is put on record before anything is asked of anybody.
#
# A new cluster is restored if it was started with -restore-from; a lost one if the operator asks
# for it, or has set -restore-policy=auto.


# Takes in answers about the backup to restore, and the operator's request for a restore.
#
# An answer that arrives after its stage is over is ignored.
