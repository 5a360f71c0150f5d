"""Could a new member join the cluster, with this scheduler's etcd and quota?"""

from __future__ import annotations

from etcdmesos.cluster.queries.memo import memoised
from etcdmesos.cluster.queries.quota import too_small, too_small_for
from etcdmesos.cluster.queries.versions import mismatch, too_old_for
from etcdmesos.cluster.reason import Code, Reason
from etcdmesos.cluster.state.model import Model


@memoised
def barred(model: Model) -> Reason | None:
    """Why no new member can be launched, and what to do; None when one can be."""
    return mismatch(model) or too_small(model)


def backup_unfit(model: Model, name: str, size: int, etcd_version: str) -> Reason | None:
    """Why the backup `name` can't be restored, and what to do; None when it can be."""
    return too_old_for(model, name, etcd_version) or too_small_for(model, name, size)


def unable(model: Model) -> Reason | None:
    """Why this scheduler can't restore anything, or not the chosen backup; None when it can."""
    if model.settings.artifacts.restorer is None:
        return Reason(Code.NO_RESTORE_TOOL)
    restore = model.record.restore
    point = restore.point if restore is not None else None
    if point is None:
        return None
    return backup_unfit(model, point.name, point.size, point.etcd_version)
