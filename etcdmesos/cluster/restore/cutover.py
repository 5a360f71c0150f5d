"""Finishes a restore: the seed becomes the cluster, in a single write of the record.

This module sends no commands itself.
"""

from __future__ import annotations

from etcdmesos.cluster.cutover import left_behind, replace_cluster
from etcdmesos.cluster.leftovers.choice import after_restore
from etcdmesos.cluster.state.bootstrap import BootstrapView
from etcdmesos.cluster.state.model import Context, Model, with_leftovers
from etcdmesos.cluster.state.record import LONGEST_HISTORY, Member
from etcdmesos.cluster.state.restore import (
    CLOSED,
    NOT_CLOSED,
    Restore,
    Restored,
    RestoreDetails,
    RestorePoint,
    RestoreView,
)
from etcdmesos.cluster.volumes import leave_volumes


def cut_over(context: Context, restore: Restore, seed: Member) -> Context:
    """Make the verified `seed` the cluster.  The other members later join it as learners."""
    record = context.model.record
    view = context.model.view(seed.name)
    assert view.latest is not None
    assert restore.point is not None
    history = (*record.restores, _history_entry(context, restore, seed))[-LONGEST_HISTORY:]
    context = with_leftovers(context, *after_restore(context.model, restore.point, context.now))
    return replace_cluster(
        leave_volumes(context, record.lost_members, keep=context.model.settings.keep_for),
        seed,
        restore.generation,
        served=True,
        highest_revision=max(record.highest_revision, view.latest.revision),
        foreign_voters=(),
        failed_attempts=0,
        restore=None,
        lost_members=(),
        restores=history,
    ).update(restoring=RestoreView(), bootstrap=BootstrapView())


def _history_entry(context: Context, restore: Restore, seed: Member) -> Restored:
    """Return the entry for `Record.restores` that describes this successful restore."""
    record = context.model.record
    point = restore.point
    assert point is not None
    return Restored(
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
        past=left_behind(record.lost_members),
        former=_former_cluster_state(context.model, point),
        unacknowledged=record.served and not restore.by_operator,
    )


def _former_cluster_state(model: Model, point: RestorePoint) -> str:
    """Return CLOSED or NOT_CLOSED for the cluster that the backup was taken from.

    The result is "" if that cluster was this scheduler's own, or if it is not known to be closed
    and the change log is off.
    """
    if model.record.served:
        return ""
    if point.closed:
        return CLOSED
    return NOT_CLOSED if model.settings.change_log else ""
