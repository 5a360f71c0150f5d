"""Finishes a reseed or rollback: the seed becomes the cluster, in a single write of the record.

From then on clients are sent to the seed, the tasks of all other members are killed, and missing
members are added as usual.  This module sends no commands itself.
"""

from typing import Any

from etcdmesos.cluster.leftovers.choice import leftovers_after_reseed
from etcdmesos.cluster.membership.removal import release_tasks_and_volumes
from etcdmesos.cluster.state.model import Context, Model, with_leftovers
from etcdmesos.cluster.state.record import MAX_RECOVERY_HISTORY, Member
from etcdmesos.cluster.state.reseed import CompletedReseed, Reseed
from etcdmesos.cluster.state.restore import CompletedRestore, RestorePoint
from etcdmesos.cluster.steps.cutover import describe_data_locations, replace_cluster
from etcdmesos.etcd.raft_log import committed_revision


def cut_over(context: Context, reseed: Reseed, seed: Member) -> Context:
    """Finish the reseed: `seed` becomes the only member, and the others' tasks are killed."""
    model = context.model
    record = model.record
    view = model.member_view(seed.name)
    assert view.latest is not None
    history = _history_fields(model, reseed, seed, context.now)
    is_rollback = reseed.cluster_was_serving  # a backup was restored over the running cluster
    # After a rollback, do not keep the other members' volumes.  The undo backup has their data, and
    # their agents may have no room for a second volume.
    keep_seconds = 0.0 if is_rollback else model.settings.keep_for
    others = [member for member in record.members if member.name != seed.name]
    # Remember the former members whose data is kept, as it may have writes that the seed lacks.
    context = with_leftovers(
        release_tasks_and_volumes(context, others, keep=keep_seconds),
        *leftovers_after_reseed(model, reseed, context.now),
    )
    return replace_cluster(
        context,
        seed,
        reseed.generation,
        highest_revision=max(record.highest_revision, view.latest.revision),
        **history,
    )


def _history_fields(model: Model, reseed: Reseed, seed: Member, now: float) -> dict[str, Any]:
    """Return the changes that add `reseed` to the record's list of reseeds, or of restores.

    A rollback of a running cluster to a backup is carried out as a reseed, but listed as a restore.
    """
    record = model.record
    if reseed.cluster_was_serving and reseed.restore_point is not None:
        entry = _rollback_history_entry(model, reseed, reseed.restore_point, seed, now)
        return {"restores": (*record.restores, entry)[-MAX_RECOVERY_HISTORY:]}
    reseeds = (*record.reseeds, _reseed_history_entry(model, reseed, seed, now))
    return {"reseeds": reseeds[-MAX_RECOVERY_HISTORY:], "reseed_count": record.reseed_count + 1}


def _reseed_history_entry(
    model: Model, reseed: Reseed, seed: Member, now: float
) -> CompletedReseed:
    """Return the entry for `Record.reseeds` that describes this successful reseed."""
    chosen = reseed.seed_snapshot
    assert chosen is not None
    revision = committed_revision(chosen.revision, chosen.tail)
    return CompletedReseed(
        generation=reseed.generation,
        at=model.unix_time(now),
        why=reseed.why,
        member=seed.name,
        revision=revision,
        bump=chosen.bump,
        highest_revision=max(model.record.highest_revision, revision),
        proven_stopped=reseed.proven_stopped,
        by_operator=reseed.by_operator,
        former_data_locations=_former_data_locations(model, seed),
        backup=reseed.restore_point.name if reseed.restore_point is not None else "",
        survivor_revision=reseed.survivor_revision,
        log_fault=reseed.log_fault,
        unacknowledged=True,  # the operator has yet to acknowledge that writes may be lost
    )


def _rollback_history_entry(
    model: Model, reseed: Reseed, point: RestorePoint, seed: Member, now: float
) -> CompletedRestore:
    """Return the history entry for a rollback, which is a restore over a running cluster.

    A rollback uses the steps of a reseed: the member `seed` restores the backup `point`.
    """
    assert reseed.seed_snapshot is not None
    return CompletedRestore(
        generation=reseed.generation,
        at=model.unix_time(now),
        source=point.name,
        taken_at=point.taken_at,
        revision=point.revision,
        bump=reseed.seed_snapshot.bump,  # how far the restore raised the revision
        highest_revision=model.record.highest_revision,
        why=reseed.why,
        by_operator=reseed.by_operator,
        member=seed.name,
        former_data_locations=_former_data_locations(model, seed),
        undo_backup=reseed.undo_backup,
        details=reseed.details,  # further facts for the operator, such as warnings
    )


def _former_data_locations(model: Model, seed: Member) -> tuple[str, ...]:
    """Return where each member of the old cluster has its data, starting with the member `seed`."""
    return describe_data_locations(
        model.record, (seed, *(m for m in model.record.members if m.name != seed.name))
    )
