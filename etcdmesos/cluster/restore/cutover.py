"""TODO."""

from __future__ import annotations

from etcdmesos.cluster.cutover import left_behind, succeed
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


def flip(context: Context, restore: Restore, seed: Member) -> Context:
    """Make the verified `seed` the cluster; the other members join it as learners."""
    record, view = context.model.record, context.model.view(seed.name)
    assert view.latest is not None
    assert restore.point is not None
    history = (*record.restores, _told(context, restore, seed))[-LONGEST_HISTORY:]
    context = with_leftovers(context, *after_restore(context.model, restore.point, context.now))
    return succeed(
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


def _told(context: Context, restore: Restore, seed: Member) -> Restored:
    record, point = context.model.record, restore.point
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
        former=_former(context.model, point),
        unacknowledged=record.served and not restore.by_operator,
    )


def _former(model: Model, point: RestorePoint) -> str:
    """Whether the cluster that a new one is restored from was closed."""
    if model.record.served:
        return ""
    if point.closed:
        return CLOSED
    return NOT_CLOSED if model.settings.change_log else ""
