"""Warns if a restore would change who has access to etcd, judging by the backups' manifests."""

from etcdmesos.backups.manifest import Manifest
from etcdmesos.backups.moment import END
from etcdmesos.backups.restored import access_warning
from etcdmesos.backups.source import Source
from etcdmesos.cluster.queries.copies import backups, current_backups
from etcdmesos.cluster.state.model import Model
from etcdmesos.etcd.users import Users

_UNKNOWN_USERS = Users(revision=0, enabled=None)


def current_users(model: Model) -> Users:
    """Return etcd's users as last seen in the change log, or else in the newest backup."""
    log_tail = model.follower.tail
    users_in_log = log_tail.users if log_tail else None
    users_in_backups = (backup.users for backup in current_backups(model))  # newest first
    return users_in_log or next(users_in_backups, None) or _UNKNOWN_USERS


def users_warning(model: Model, source: Source, backup: Manifest | None) -> str:
    """Return a warning if restoring `source` may change etcd's users, or "".

    `backup` is the backup that `source` names, if that is known.
    """
    candidates = [] if backup is None else [backup]
    is_point_in_time = source.at not in (None, END)
    stored_elsewhere = source.path or source.folder
    if is_point_in_time and not stored_elsewhere:
        candidates = _backups_around_moment(model, source)
    restored = [_users_in(model, candidate) for candidate in candidates] or [_UNKNOWN_USERS]
    for users in restored:
        if warning := access_warning(users, current_users(model)):
            return warning
    return ""


def _backups_around_moment(model: Model, source: Source) -> list[Manifest]:
    """Return the last backup before the moment of `source` and the first after it, if they exist.

    Each change of users triggers a backup, so one of the two has the users of that moment.
    """
    moment = source.at
    assert moment is not None
    later: list[Manifest] = []
    for backup in backups(model):  # newest first
        if moment.revision:
            is_before = backup.revision < moment.revision
        else:
            is_before = backup.taken_at <= moment.time
        if is_before:
            return [backup, *later]
        later = [backup]
    return later


def _users_in(model: Model, backup: Manifest) -> Users:
    """Return the users in `backup`.  Their auth revision is 0 if another cluster took the backup.

    In a cluster from before a restore, the same auth revision may stand for other users.
    """
    users = backup.users or _UNKNOWN_USERS
    return users if backup.cluster_id == model.record.cluster_id else users._replace(revision=0)
