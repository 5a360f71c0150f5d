"""Writes the snapshot of a moment, from a backup and its change log."""

from __future__ import annotations

import tempfile
from pathlib import Path

from attrs import frozen

from etcdmesos.adapters.backups.library import Damaged, Library
from etcdmesos.adapters.backups.timeline import Route, Timeline
from etcdmesos.adapters.etcd.database import NotReadable
from etcdmesos.adapters.etcd.rewrite import (
    Compacted,
    Facts,
    MissingRevision,
    Written,
    facts_of,
    rewrite,
)
from etcdmesos.backups.manifest import origin_in
from etcdmesos.backups.moment import Moment
from etcdmesos.errors import EtcdMesosError

OTHER_USERS = "users or roles changed after the backup, and those changes are not restored"


@frozen(kw_only=True)
class Rebuilt:
    """The snapshot that was written."""

    revision: int
    size: int
    sha256: str
    changed: bool = False
    """Whether it differs from the backup's snapshot."""
    caveat: str = ""
    """How it differs from the cluster at that moment; "" if it does not."""


def rebuild(
    library: Library, timeline: Timeline, route: Route, path: Path, *, seconds: float, room: int = 0
) -> Rebuilt:
    """Write the snapshot that `route` leads to; `path` gets its name only once it is complete.

    Each backup is fetched within `seconds`.  History is left out if the file would be larger than
    `room` bytes.  Raises Damaged, LogBroken, NoSuchBackup, TargetFailed, NoKey and OSError.
    """
    base = route.base
    if not route.revision:
        library.fetch(base, path, seconds=seconds)
        return Rebuilt(revision=base.revision, size=base.size, sha256=base.sha256)
    with tempfile.TemporaryDirectory(prefix=".rebuild-", dir=path.parent) as folder:
        fetched, result = Path(folder) / "base.db", Path(folder) / "result.db"
        library.fetch(base, fetched, seconds=seconds)
        try:
            facts = facts_of(fetched)
            other_users = _other_users(route, facts)
            donor = _donor(library, timeline, route, Path(folder), seconds) if other_users else None
            caveat = OTHER_USERS if other_users and donor is None else ""
            revision = route.revision if route.exact else max(route.revision, facts.revision)
            if revision == facts.revision and donor is None:
                fetched.replace(path)
                return Rebuilt(revision=revision, size=base.size, sha256=base.sha256, caveat=caveat)
            revisions = timeline.revisions(base, facts.revision, revision)
            made = rewrite(
                fetched,
                result,
                revisions,
                until=revision,
                users_from=donor,
                room=room,
                verified=True,
            )
        except NotReadable as error:
            raise Damaged(f"{base.name} cannot be read: {error}") from None
        except (Compacted, MissingRevision):
            raise timeline.outside(Moment(revision=route.revision), origin_in(base.name)) from None
        result.replace(path)
    return Rebuilt(
        revision=made.revision, size=made.size, sha256=made.sha256, changed=True, caveat=caveat
    )


def _other_users(route: Route, facts: Facts) -> bool:
    """At the end of the log, a snapshot that is as new may have newer users, too."""
    users = route.users
    if users is None or users == facts.users:
        return False
    newer = route.revision > facts.revision and users.revision >= facts.users.revision
    return route.exact or route.closed or newer


def _donor(
    library: Library, timeline: Timeline, route: Route, folder: Path, seconds: float
) -> Path | None:
    """Another snapshot of the cluster that has the users of that moment, if there is one."""
    path, base = folder / "users.db", route.base
    for other in timeline.related(base):
        if other != base and other.users == route.users:
            try:
                library.fetch(other, path, seconds=seconds)
                return path if facts_of(path).users == route.users else None
            except (Damaged, NotReadable):
                continue
    return None


class NotInSnapshot(EtcdMesosError):
    """A snapshot does not have that moment; the rest of a sentence that begins with its name."""


def move_back(snapshot: Path, to: Path, at: Moment) -> Written:
    """Write a snapshot that has no change log at an earlier revision of its history.  Raises
    NotInSnapshot and OSError."""
    if not at.revision:
        raise NotInSnapshot(
            "has no change log, so it cannot be restored to a time: specify a revision"
        )
    try:
        facts = facts_of(snapshot)
        if not facts.compacted <= at.revision <= facts.revision:
            held = f"{max(1, facts.compacted)} to {facts.revision}"
            raise NotInSnapshot(f"has revisions {held}, but not {at.revision}")
        return rewrite(snapshot, to, until=at.revision)
    except (NotReadable, MissingRevision) as error:
        raise NotInSnapshot(f"cannot be read: {error}") from None
