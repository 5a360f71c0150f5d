"""These queries check that the database fits into the quota of new members."""

from __future__ import annotations

from etcdmesos.cluster.queries.alarms import NOSPACE
from etcdmesos.cluster.reason import Code, Reason, mebibytes
from etcdmesos.cluster.state.model import Model
from etcdmesos.cluster.state.record import Member
from etcdmesos.cluster.state.settings import Settings

# Does the database fit into the quota that new members get?
#
# The smallest quota decides for the whole cluster: a member that reaches its own raises an alarm,
# and then etcd refuses all writes.


QUOTA_OVERSHOOT = 1.1
"""A database can exceed its quota by this factor, as etcd checks its size only now and then."""


def quota_blocker(model: Model) -> Reason | None:
    """Why no member can be launched with this quota, and what to do; None when one can be.

    Where the alarm is raised already, another member makes nothing worse.
    """
    quota = model.settings.quota_bytes
    for member in model.record.members:
        latest = model.view(member.name).latest
        if latest is None or latest.db_size <= quota or model.ended(member):
            continue
        if not any(alarm.kind == NOSPACE for alarm in latest.alarms):
            sizes = {"quota": mebibytes(quota), "size": mebibytes(latest.db_size)}
            limit = quota_limit_flag(model.settings)
            return Reason(Code.QUOTA_TOO_SMALL, member=member.name, limit=limit, **sizes)
    return None


def backup_size_blocker(model: Model, backup: str, octets: int) -> Reason | None:
    """Why `backup`, a database of `octets` bytes, cannot be restored; None when it can be."""
    quota = model.settings.quota_bytes
    if octets <= quota * QUOTA_OVERSHOOT:
        return None
    sizes = {"quota": mebibytes(quota), "size": mebibytes(octets)}
    return Reason(
        Code.BACKUP_TOO_LARGE, backup=backup, limit=quota_limit_flag(model.settings), **sizes
    )


def quota_limit_flag(settings: Settings) -> str:
    """The flag that bounds the quota: it is at most a quarter of the disk that the data is on."""
    return "-sandbox-disk-limit" if settings.volumes is None else "-volume-size"


def quota_of(member: Member, settings: Settings) -> int:
    """The size in bytes at which `member` refuses writes.  It goes on with what it was launched
    with, whatever the present flags say."""
    return int(member.given.get("quota-backend-bytes", settings.quota_bytes))
