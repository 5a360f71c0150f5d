"""These queries check that this scheduler's programs and quota allow a launch or a restore."""

from etcdmesos.cluster.queries.memo import memoised
from etcdmesos.cluster.queries.quota import backup_size_blocker, quota_blocker
from etcdmesos.cluster.queries.versions import backup_version_blocker, version_blocker
from etcdmesos.cluster.reason import Code, Reason
from etcdmesos.cluster.state.model import Model


@memoised
def launch_blocker(model: Model) -> Reason | None:
    """Return why no new member can be launched (etcd's version, or too small a quota), or None."""
    return version_blocker(model) or quota_blocker(model)


def backup_blocker(model: Model, name: str, size: int, etcd_version: str) -> Reason | None:
    """Return why the backup `name` cannot be restored (too new an etcd, or too large), or None."""
    return backup_version_blocker(model, name, etcd_version) or backup_size_blocker(
        model, name, size
    )


def restore_blocker(model: Model) -> Reason | None:
    """Return why no restore can run (no restore tool, or an unsuitable chosen backup), or None."""
    if model.settings.artifacts.restorer is None:
        return Reason(Code.NO_RESTORE_TOOL)
    restore = model.record.restore
    point = restore.point if restore is not None else None
    if point is None:
        return None
    return backup_blocker(model, point.name, point.size, point.etcd_version)
