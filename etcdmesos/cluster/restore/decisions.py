"""Decisions about a restore: the events of `statecharts/restore.yaml`, and what each changes."""

from __future__ import annotations

from attrs import evolve, frozen

from etcdmesos.backups.source import Source
from etcdmesos.cluster.decisions import Decision, Machine, decide
from etcdmesos.cluster.member_steps import advance
from etcdmesos.cluster.membership.bootstrap import back_off_from_failed, launch_gang
from etcdmesos.cluster.queries.revisions import bump_beyond, highest_revision
from etcdmesos.cluster.reseed.decisions import RESEED, ClusterRestored
from etcdmesos.cluster.restore.cutover import flip
from etcdmesos.cluster.state.elections import Terms
from etcdmesos.cluster.state.model import (
    Context,
    Model,
    ProgressView,
    ended_on_record,
    without,
)
from etcdmesos.cluster.state.placement import Place
from etcdmesos.cluster.state.record import Member, Origin
from etcdmesos.cluster.state.restore import (
    Restore,
    RestorePoint,
    RestoreStage,
    RestoreView,
)
from etcdmesos.cluster.volumes import leave_volumes
from etcdmesos.statemachine.asking import doubling
from etcdmesos.statemachine.context import event_of


@frozen(kw_only=True)
class Begun(Decision):
    """A cluster is to be made from a backup."""

    source: Source
    why: str
    older: bool
    """Whether an older backup may be used if the newest is damaged."""
    by_operator: bool


@frozen(kw_only=True)
class BackupChosen(Decision):
    """This backup was read back, and is sound."""

    point: RestorePoint


@frozen(kw_only=True)
class Setback(Decision):
    """Something has failed."""

    why: str


@frozen(kw_only=True)
class BackupRefused(Setback):
    """The backup is damaged for good."""

    name: str
    reason: str


@frozen(kw_only=True)
class BackupMissing(Setback):
    """There is no backup."""


@frozen(kw_only=True)
class CheckFailed(Setback):
    """The backup could not be checked."""


@frozen(kw_only=True)
class DataReturned(Decision):
    """A lost member can go on from its data after all."""


@frozen(kw_only=True)
class Cancelled(Decision):
    """The operator has cancelled the restore."""


@frozen(kw_only=True)
class LookNeeded(Decision):
    """The restore needs the room of volumes on which the last look found no data."""


@frozen(kw_only=True)
class PlaceFound(Decision):
    """There is a place for the member."""

    places: tuple[Place, ...]


@frozen(kw_only=True)
class Fetched(Decision):
    """The member has the backup, and has checked it."""


@frozen(kw_only=True)
class MemberFailed(Setback):
    """The member ended, failed, or took too long."""


@frozen(kw_only=True)
class MemberGone(Setback):
    """The member has ended, or Mesos has given it up."""


@frozen(kw_only=True)
class SeedVerified(Decision):
    """The member is the only one and the leader of a new cluster, and commits writes."""


# Makes the restored member the cluster, in a single write of the record.  Sends nothing itself.


# What each decision about a restore changes: the conditions and actions of
#
# `statecharts/restore.yaml`.
#
# They only change the model and its record.  `decisions.decide` records the stage.


# Conditions


def older_allowed(context: Context) -> bool:
    """The newest backup is wanted, and an older one may replace it if it is damaged."""
    restore = _restore(context)
    return restore.older and restore.source.newest


def attempts_left(context: Context) -> bool:
    """There may be another attempt after this one."""
    return _restore(context).attempts + 1 < context.model.settings.restore.attempts


# Actions


def record_restore(context: Context) -> Context:
    """Put the restore on record; the members of the lost cluster are kept apart until it is
    over."""
    begun = event_of(context, Begun)
    if context.model.record.reseed is not None:
        context = decide(RESEED, context, ClusterRestored())
    model = context.model
    restore = Restore(
        source=begun.source,
        stage=RestoreStage.CHOOSING,
        began=model.unix_time(context.now),
        why=begun.why,
        by_operator=begun.by_operator,
        older=begun.older,
    )
    return context.update_record(
        restore=restore,
        deferred_restore=None,
        starts_from=Origin.EMPTY,
        lost_members=_with_their_ends(model),
        members=(),
        change=None,
        highest_revision=highest_revision(model),
    )


def _with_their_ends(model: Model) -> tuple[Member, ...]:
    """The members on record, each with the end of its tasks.  Some ends may not have been saved,
    and from here on Mesos is no longer asked about these tasks."""
    record = model.record
    for member in record.members:
        for task in member.tasks:
            if model.known_dead(task.id):
                record = record.with_end(task.id, model.tasks[task.id].state.value)
    return record.members


def choose_backup(context: Context) -> Context:
    """Record the backup to restore."""
    point, model = event_of(context, BackupChosen).point, context.model
    bump = bump_beyond(model, point.revision, model.record.next_generation)
    return context.update_restore(point=point, bump=bump)


def refuse_backup(context: Context) -> Context:
    """Record that this backup is damaged, so that it is not checked again."""
    event = event_of(context, BackupRefused)
    return context.update_restore(refused={**_restore(context).refused, event.name: event.reason})


def go_back(context: Context) -> Context:
    """Take the restore off the record, as if it had not begun."""
    context = context.update_record(
        restore=None, members=context.model.record.lost_members, lost_members=()
    )
    tasks = {**ended_on_record(context.model.record), **context.model.tasks}
    return context.update(tasks=tasks, restoring=RestoreView())


def defer(context: Context) -> Context:
    """Save the restore, so that it begins again after a look for the missing data."""
    return context.update_record(deferred_restore=_restore(context))


def launch_member(context: Context) -> Context:
    """Launch one member without data, in a new generation."""
    places, model = event_of(context, PlaceFound).places, context.model
    generation = model.record.next_generation
    return launch_gang(
        context.update(progress=ProgressView()),
        places,
        generation,
        restore=evolve(_restore(context), generation=generation),
    )


def take_over(context: Context) -> Context:
    """Make the member the cluster."""
    return flip(context, _restore(context), context.model.record.members[0])


def end_member(context: Context) -> Context:
    """Record that the member is given up, before its task is killed (`tasks/stopping.py`)."""
    members = tuple(advance(m, "removal_begun") for m in context.model.record.members)
    agent_failures = back_off_from_failed(context.model, context.now)
    context = context.update(agent_failures=agent_failures).update_record(members=members)
    return context.update_restore(failure=event_of(context, MemberFailed).why)


def forget_member(context: Context) -> Context:
    """Take the member off the record; its task is killed if it comes back."""
    ended = [task.id for member in context.model.record.members for task in member.tasks]
    context = leave_volumes(context, context.model.record.members, disposable=True)
    return context.update_record(members=()).update(
        kills=without(context.model.kills, *ended), views={}, terms=Terms()
    )


def count_attempt(context: Context) -> Context:
    """Count a failed attempt."""
    why = event_of(context, Setback).why
    return context.update_restore(attempts=_restore(context).attempts + 1, failure=why)


def choose_anew(context: Context) -> Context:
    """Choose a backup again, after a pause."""
    settings = context.model.settings.restore
    wait = doubling(settings.again_first, settings.again_most, _restore(context).attempts)
    view = evolve(context.model.restoring, again_at=context.now + wait)
    return (
        context.update(restoring=view)
        .update_restore(point=None, bump=0)
        .wake_by(context.now + wait)
    )


def give_up(context: Context) -> Context:
    """Return to the state before the restore, and tell the operator; no empty cluster is
    started."""
    failed = evolve(_restore(context), failure=event_of(context, Setback).why, point=None, bump=0)
    return go_back(context).update_record(restore=failed)


def _restore(context: Context) -> Restore:
    restore = context.model.record.restore
    assert restore is not None
    return restore


RESTORE: Machine[Context] = Machine(
    "restore",
    conditions={condition.__name__: condition for condition in (older_allowed, attempts_left)},
    actions={
        action.__name__: action
        for action in (
            record_restore,
            choose_backup,
            refuse_backup,
            go_back,
            defer,
            launch_member,
            take_over,
            end_member,
            forget_member,
            count_attempt,
            choose_anew,
            give_up,
        )
    },
)
