"""The events, conditions and actions of `statecharts/restore.yaml`.

Each event is a decision about a restore.  The actions change the model and its record, and `decide`
then saves the new stage.  `stages.py` sends the commands of that stage.
"""

from attrs import evolve, frozen

from etcdmesos.backups.source import Source
from etcdmesos.cluster.leftovers.choice import leftovers_after_failed_restore
from etcdmesos.cluster.membership.bootstrap import (
    back_off_from_failed_agents,
    launch_members_together,
)
from etcdmesos.cluster.queries.revisions import highest_revision, revision_bump
from etcdmesos.cluster.reseed.decisions import RESEED, ClusterRestored
from etcdmesos.cluster.restore.cutover import cut_over
from etcdmesos.cluster.state.elections import TermHistory
from etcdmesos.cluster.state.model import (
    Context,
    Model,
    WriteProbeView,
    saved_final_statuses,
    with_leftovers,
    without,
)
from etcdmesos.cluster.state.observations import NEVER_PROBED
from etcdmesos.cluster.state.placement import Placement
from etcdmesos.cluster.state.record import Member, Origin, Step
from etcdmesos.cluster.state.restore import (
    Restore,
    RestorePoint,
    RestoreStage,
    RestoreView,
)
from etcdmesos.cluster.steps.decisions import Decision, Machine, decide
from etcdmesos.cluster.steps.member_steps import advance_member
from etcdmesos.cluster.storage.volumes import retire_volumes
from etcdmesos.statemachine.asking import exponential_backoff
from etcdmesos.statemachine.context import event_of


@frozen(kw_only=True)
class Begun(Decision):
    """A restore from a backup has been requested."""

    source: Source
    why: str
    older: bool
    """An older backup may be used if the newest is damaged."""
    by_operator: bool


@frozen(kw_only=True)
class BackupChosen(Decision):
    """This backup has passed verification."""

    point: RestorePoint


@frozen(kw_only=True)
class Failure(Decision):
    """A step of the restore has failed."""

    why: str


@frozen(kw_only=True)
class BackupRefused(Failure):
    """The backup is permanently damaged."""

    name: str
    reason: str


@frozen(kw_only=True)
class BackupMissing(Failure):
    """There is no backup."""


@frozen(kw_only=True)
class CheckFailed(Failure):
    """The backup could not be checked."""


@frozen(kw_only=True)
class DataReturned(Decision):
    """A lost member can restart with its data after all, or -restore-from was used before."""


@frozen(kw_only=True)
class Cancelled(Decision):
    """The operator has cancelled the restore."""


@frozen(kw_only=True)
class DataSearchNeeded(Decision):
    """The restore needs the room of volumes on which the last search found no data."""


@frozen(kw_only=True)
class PlacementFound(Decision):
    """An agent has offered enough resources for the member."""

    places: tuple[Placement, ...]


@frozen(kw_only=True)
class Fetched(Decision):
    """The member has fetched and verified the backup."""


@frozen(kw_only=True)
class MemberFailed(Failure):
    """The member has exited, failed, or timed out."""


@frozen(kw_only=True)
class MemberGone(Failure):
    """The member has exited, or Mesos reports it as unreachable."""


@frozen(kw_only=True)
class SeedVerified(Decision):
    """The seed is the only member and the leader of a new cluster, and commits writes."""


# Conditions


def older_backup_allowed(context: Context) -> bool:
    """Return whether the restore asks for the newest backup, but may fall back to an older one."""
    restore = _current_restore(context)
    return restore.allow_older and restore.source.is_latest


def has_attempts_left(context: Context) -> bool:
    """Return whether the restore may be tried again if the current attempt fails."""
    return _current_restore(context).attempts + 1 < context.model.settings.restore.attempts


# Actions


def record_restore(context: Context) -> Context:
    """Add the restore to the record, and move the current members to `Record.lost_members`."""
    begun = event_of(context, Begun)
    if context.model.record.reseed is not None:
        context = decide(RESEED, context, ClusterRestored())  # the restore supersedes the reseed
    model = context.model
    restore = Restore(
        source=begun.source,
        stage=RestoreStage.CHOOSING,
        began=model.unix_time(context.now),
        why=begun.why,
        by_operator=begun.by_operator,
        allow_older=begun.older,
    )
    return context.update_record(
        restore=restore,
        deferred_restore=None,
        starts_from=Origin.EMPTY,
        lost_members=_members_with_task_exits(model),
        members=(),
        change=None,
        highest_revision=highest_revision(model),
    )


def _members_with_task_exits(model: Model) -> tuple[Member, ...]:
    """Return the record's members, with the final states of their dead tasks filled in.

    Some of these states may not have been saved yet, and Mesos is not asked about these tasks once
    the restore has begun.
    """
    record = model.record
    for member in record.members:
        for task in member.tasks:
            if model.known_dead(task.id):
                record = record.with_task_exit(task.id, model.tasks[task.id].state.value)
    return record.members


def choose_backup(context: Context) -> Context:
    """Record the backup to restore, and by how much the restore must raise its revision."""
    point = event_of(context, BackupChosen).point
    model = context.model
    bump = revision_bump(model, point.revision, model.record.next_generation)
    return context.update_restore(point=point, bump=bump)


def refuse_backup(context: Context) -> Context:
    """Record that this backup is damaged, so that it is not checked again."""
    event = event_of(context, BackupRefused)
    return context.update_restore(
        refused={**_current_restore(context).refused, event.name: event.reason}
    )


def revert_restore(context: Context) -> Context:
    """Remove the restore from the record, and make the lost members the members again."""
    # The restore has cancelled the addition of a member that was not launched yet.
    members = tuple(m for m in context.model.record.lost_members if m.step is not Step.ADDING)
    context = context.update_record(restore=None, members=members, lost_members=())
    # Mesos was not asked about these members' tasks during the restore, so use their saved exits.
    tasks = {**saved_final_statuses(context.model.record), **context.model.tasks}
    return context.update(tasks=tasks, restore_view=RestoreView(), placements={})


def defer_restore(context: Context) -> Context:
    """Postpone the restore until the lost members' disks have been checked for data once more."""
    return context.update_record(deferred_restore=_current_restore(context))


def launch_member(context: Context) -> Context:
    """Launch the member that will restore the backup, without data and in a new generation."""
    places = event_of(context, PlacementFound).places
    model = context.model
    generation = model.record.next_generation
    return launch_members_together(
        context.update(write_probe=WriteProbeView()),  # forget the test writes to earlier clusters
        places,
        generation,
        restore=evolve(_current_restore(context), generation=generation),
    )


def make_seed_the_cluster(context: Context) -> Context:
    """Finish the restore: the member that restored the backup becomes the new cluster."""
    return cut_over(context, _current_restore(context), context.model.record.members[0])


def begin_member_removal(context: Context) -> Context:
    """Mark the member that failed to restore the backup for removal, so that its task is killed."""
    members = tuple(advance_member(m, "removal_begun") for m in context.model.record.members)
    agent_failures = back_off_from_failed_agents(context.model, context.now)
    context = context.update(agent_failures=agent_failures).update_record(members=members)
    return context.update_restore(failure=event_of(context, MemberFailed).why)


def forget_member(context: Context) -> Context:
    """Forget the member that failed to restore the backup, but keep data that may have writes."""
    model = context.model
    task_ids = [task.id for member in model.record.members for task in member.tasks]
    kept = leftovers_after_failed_restore(model, context.now)
    context = retire_volumes(context, model.record.members, disposable=not kept)
    context = with_leftovers(context, *kept)
    context = context.update_member_views(**NEVER_PROBED)
    return context.update_record(members=()).update(
        pending_kills=without(context.model.pending_kills, *task_ids),
        terms=TermHistory(),
    )


def count_failed_attempt(context: Context) -> Context:
    """Count a failed attempt to restore the backup, and record why it failed."""
    why = event_of(context, Failure).why
    return context.update_restore(attempts=_current_restore(context).attempts + 1, failure=why)


def schedule_retry(context: Context) -> Context:
    """Forget the chosen backup, and choose again after a delay that doubles with each attempt."""
    settings = context.model.settings.restore
    first_delay, max_delay = settings.again_first, settings.again_most
    delay = exponential_backoff(first_delay, max_delay, _current_restore(context).attempts)
    view = evolve(context.model.restore_view, retry_at=context.now + delay)
    return (
        context.update(restore_view=view)
        .update_restore(point=None, bump=0)  # the backup, and the revision bump computed for it
        .wake_by(context.now + delay)
    )


def abandon_restore(context: Context) -> Context:
    """Return to the state before the restore, but keep the failed restore in the record.

    The entry shows the operator why it failed, and prevents the bootstrap of an empty cluster.
    """
    failed = evolve(
        _current_restore(context), failure=event_of(context, Failure).why, point=None, bump=0
    )
    return revert_restore(context).update_record(restore=failed)


def _current_restore(context: Context) -> Restore:
    restore = context.model.record.restore
    assert restore is not None
    return restore


RESTORE: Machine[Context] = Machine(
    "restore",
    conditions={
        condition.__name__: condition for condition in (older_backup_allowed, has_attempts_left)
    },
    actions={
        action.__name__: action
        for action in (
            record_restore,
            choose_backup,
            refuse_backup,
            revert_restore,
            defer_restore,
            launch_member,
            make_seed_the_cluster,
            begin_member_removal,
            forget_member,
            count_failed_attempt,
            schedule_retry,
            abandon_restore,
        )
    },
)
