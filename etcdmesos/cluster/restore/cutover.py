"""Finishes a restore: the seed becomes the cluster, in a single write of the record.

This module sends no commands itself.
"""

from etcdmesos.cluster.leftovers.choice import leftovers_after_restore
from etcdmesos.cluster.state.bootstrap import BootstrapView
from etcdmesos.cluster.state.model import Context, Model, with_leftovers
from etcdmesos.cluster.state.record import MAX_RECOVERY_HISTORY, Member
from etcdmesos.cluster.state.restore import (
    CLOSED,
    NOT_CLOSED,
    CompletedRestore,
    Restore,
    RestoreDetails,
    RestorePoint,
    RestoreView,
)
from etcdmesos.cluster.steps.cutover import describe_data_locations, replace_cluster
from etcdmesos.cluster.storage.volumes import retire_volumes


def cut_over(context: Context, restore: Restore, seed: Member) -> Context:
    """Finish the restore: `seed`, which restored the backup, becomes the cluster's only member.

    New members later join it as learners.
    """
    record = context.model.record
    view = context.model.member_view(seed.name)
    assert view.latest is not None
    assert restore.point is not None
    history = (*record.restores, _history_entry(context, restore, seed))[-MAX_RECOVERY_HISTORY:]
    # A volume that still awaits destruction may be newer than the backup.  Forget it, so that it is
    # read like any unknown volume when it is next offered.
    judged = (v for v in record.former_volumes if v.disposable or record.leftover(v.member))
    context = context.update_record(former_volumes=tuple(judged))
    # Remember the former members whose data is kept, as it may have writes that the backup lacks.
    context = with_leftovers(
        context, *leftovers_after_restore(context.model, restore.point, context.now)
    )
    return replace_cluster(
        retire_volumes(context, record.lost_members, keep=context.model.settings.keep_for),
        seed,
        restore.generation,
        served=True,
        highest_revision=max(record.highest_revision, view.latest.revision),
        foreign_voters=(),
        failed_attempts=0,
        lost_members=(),
        restores=history,
    ).update(restore_view=RestoreView(), bootstrap=BootstrapView())


def _history_entry(context: Context, restore: Restore, seed: Member) -> CompletedRestore:
    """Return the entry for `Record.restores` that describes this successful restore."""
    record = context.model.record
    point = restore.point
    assert point is not None
    return CompletedRestore(
        generation=restore.generation,
        at=context.model.unix_time(context.now),
        source=point.name,
        taken_at=point.taken_at,
        revision=point.revision,
        bump=restore.bump,
        highest_revision=record.highest_revision,
        why=restore.why,
        details=RestoreDetails.of(point, restore.refused),
        by_operator=restore.by_operator,
        member=seed.name,
        former_data_locations=describe_data_locations(record, record.lost_members),
        former_cluster_state=_former_cluster_state(context.model, point),
        # The operator must acknowledge that an automatic restore may have lost writes.
        unacknowledged=record.served and not restore.by_operator,
    )


def _former_cluster_state(model: Model, point: RestorePoint) -> str:
    """Return the state of the cluster that the backup `point` is from: CLOSED, NOT_CLOSED or "".

    CLOSED means that it was read-only, so no write is missing.  NOT_CLOSED means that it may have
    later writes.  "" means that there is nothing to report: the restore replaces this scheduler's
    own cluster, or the change log is off.
    """
    replaces_own_cluster = model.record.served
    if replaces_own_cluster:
        return ""
    if point.closed:
        return CLOSED
    return NOT_CLOSED if model.settings.change_log_interval else ""
