"""These queries check that the database fits into the quota of new members.

The smallest quota limits the whole cluster.  A member that reaches its quota raises an alarm, and
etcd then rejects all writes.
"""

from __future__ import annotations

from etcdmesos.cluster.queries.alarms import NOSPACE
from etcdmesos.cluster.reason import Code, Reason, mebibytes
from etcdmesos.cluster.state.model import Model
from etcdmesos.cluster.state.record import Member
from etcdmesos.cluster.state.settings import Settings

QUOTA_OVERSHOOT = 1.1
"""A database can exceed its quota by this factor, because etcd checks its size only at times."""


def quota_blocker(model: Model) -> Reason | None:
    """Return a blocker if the database exceeds the quota of a new member, or None.

    If NOSPACE is already raised, a new member makes nothing worse and is not blocked.
    """
    quota = model.settings.quota_bytes
    for member in model.record.members:
        latest = model.member_view(member.name).latest
        if latest is None or latest.db_size <= quota or model.has_exited(member):
            continue
        if not any(alarm.kind == NOSPACE for alarm in latest.alarms):
            sizes = {"quota": mebibytes(quota), "size": mebibytes(latest.db_size)}
            limit = quota_limit_flag(model.settings)
            return Reason(Code.QUOTA_TOO_SMALL, member=member.name, limit=limit, **sizes)
    return None


def backup_size_blocker(model: Model, backup: str, size: int) -> Reason | None:
    """Return a blocker if `backup`, which has `size` bytes, exceeds the quota, or None."""
    quota = model.settings.quota_bytes
    if size <= quota * QUOTA_OVERSHOOT:
        return None
    sizes = {"quota": mebibytes(quota), "size": mebibytes(size)}
    return Reason(
        Code.BACKUP_TOO_LARGE, backup=backup, limit=quota_limit_flag(model.settings), **sizes
    )


def quota_limit_flag(settings: Settings) -> str:
    """Return the flag that limits the quota.  The quota is at most a quarter of the data disk."""
    return "-sandbox-disk-limit" if settings.volumes is None else "-volume-size"


def quota_of(member: Member, settings: Settings) -> int:
    """Return the member's quota in bytes.  A member keeps the quota that it was launched with."""
    return int(member.launch_config.get("quota-backend-bytes", settings.quota_bytes))
