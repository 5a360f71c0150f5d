"""These queries check that the database fits into the quota of new members.

The smallest quota limits the whole cluster.  A member that reaches its quota raises an alarm, and
etcd then rejects all writes.
"""

from etcdmesos.cluster.queries.alarms import NOSPACE
from etcdmesos.cluster.reason import Code, Reason, mebibytes
from etcdmesos.cluster.state.model import Model
from etcdmesos.cluster.state.record import Member
from etcdmesos.cluster.state.settings import Settings

NEARLY_FULL_SHARE = 0.8
"""A database is reported once it fills this share of its quota."""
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


def needs_earlier_quota(model: Model, settings: Settings) -> bool:
    """Return whether `settings` must keep the larger default quota of an earlier version.

    The database may already exceed the new, smaller default.  After an upgrade of the scheduler, a
    member with the smaller quota would raise NOSPACE and stop all writes.  Or the scheduler would
    refuse to launch such a member, and could then replace none.
    """
    earlier_quota = settings.earlier_quota_bytes  # 0 if the operator has set the quota
    if earlier_quota <= settings.quota_bytes:
        return False

    def needs_it(member: Member) -> bool:
        if member.launch_config:
            return quota_of(member, settings) == earlier_quota
        # The record does not have this member's quota, so judge by the size of its database.
        latest = model.member_view(member.name).latest
        return latest is not None and latest.db_size >= NEARLY_FULL_SHARE * settings.quota_bytes

    # Once it is in effect, it stays: a restore needs it after all members are gone.
    return model.settings.quota_bytes == earlier_quota or any(map(needs_it, model.record.members))
