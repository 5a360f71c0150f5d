"""Would a restore change who has access to etcd?  Judged by the manifests of the backups."""

from __future__ import annotations

from etcdmesos.backups.manifest import Manifest
from etcdmesos.backups.moment import END
from etcdmesos.backups.restored import access_warning
from etcdmesos.backups.source import Source
from etcdmesos.cluster.queries.copies import backups, current_backups
from etcdmesos.cluster.state.model import Model
from etcdmesos.etcd.users import Users

_UNKNOWN = Users(0, None)


def present_users(model: Model) -> Users:
    """As they were last seen."""
    tail = model.follower.tail
    saved = (backup.users for backup in current_backups(model))
    return (tail.users if tail else None) or next(saved, None) or _UNKNOWN


def users_warning(model: Model, source: Source, backup: Manifest | None) -> str:
    """`backup` is the one that `source` means, if that is known."""
    candidates = [] if backup is None else [backup]
    if source.at not in (None, END) and not (source.path or source.folder):
        candidates = _around(model, source)
    restored = [_users_in(model, candidate) for candidate in candidates] or [_UNKNOWN]
    warnings = (access_warning(users, present_users(model)) for users in restored)
    return next(filter(None, warnings), "")


def _around(model: Model, source: Source) -> list[Manifest]:
    """The backups before and after the moment.  Each change of users leads to a backup, so the
    moment has the users of one of them."""
    at, later = source.at, list[Manifest]()
    assert at is not None
    for backup in backups(model):
        if backup.revision < at.revision if at.revision else backup.taken_at <= at.time:
            return [backup, *later]
        later = [backup]
    return later


def _users_in(model: Model, backup: Manifest) -> Users:
    """The same auth revision may mean other users in a cluster from before a restore."""
    users = backup.users or _UNKNOWN
    return users if backup.cluster_id == model.record.cluster_id else users._replace(revision=0)
