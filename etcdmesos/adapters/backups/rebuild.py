"""Writes the snapshot of a moment, from a backup and its change log."""

from __future__ import annotations

import tempfile
from pathlib import Path

from attrs import Factory, evolve, frozen

from etcdmesos.adapters.backups.repository import BackupRepository, Damaged
from etcdmesos.adapters.etcd_files.database import Database, NotReadable
from etcdmesos.adapters.etcd_files.rewrite import (
    Compacted,
    Facts,
    MissingRevision,
    Written,
    facts_of,
    remove_leased,
    rewrite,
)
from etcdmesos.adapters.etcd_files.stored_alarms import alarms_in
from etcdmesos.backups.moment import Moment
from etcdmesos.backups.plan import Plan, not_covered_error
from etcdmesos.backups.restored import Doubts, Origin, buckets_from, caveat
from etcdmesos.cluster.queries.closing_alarm import is_closing
from etcdmesos.errors import EtcdMesosError
from etcdmesos.etcd.members import Alarm


@frozen(kw_only=True)
class Rebuilt:
    """The snapshot that was written."""

    revision: int
    size: int
    sha256: str
    changed: bool = False
    """Whether it differs from the backup's snapshot."""
    doubts: Doubts = Factory(Doubts)

    @property
    def caveat(self) -> str:
        """How it may differ from the cluster at that moment; "" if it does not."""
        return caveat(self.doubts)


def rebuild(
    repository: BackupRepository, plan: Plan, path: Path, *, seconds: float, room: int = 0
) -> Rebuilt:
    """Write the snapshot that `plan` leads to; `path` gets its name only once it is complete.

    Each backup is fetched within `seconds`.  History is left out if the file would be larger than
    `room` bytes.  Raises Damaged, LogBroken, NoSuchBackup, TargetFailed, NoKey and OSError.
    """
    base = plan.base
    if not plan.revision:
        repository.fetch(base, path, seconds=seconds)
        return Rebuilt(revision=base.revision, size=base.size, sha256=base.sha256)
    with tempfile.TemporaryDirectory(prefix=".rebuild-", dir=path.parent) as folder:
        fetched, result = Path(folder) / "base.db", Path(folder) / "result.db"
        repository.fetch(base, fetched, seconds=seconds)
        try:
            facts, alarms = facts_of(fetched), _alarms_of(fetched)
            other_users = _other_users(plan, facts)
            donor = _donor(repository, plan, Path(folder), seconds) if other_users else None
            doubts = Doubts(
                other_users=other_users and donor is None,
                unknown_users=plan.users is not None and not plan.users.known,
                clock_stepped=plan.time_uncertain,
            )
            revision = plan.revision if plan.exact else max(plan.revision, facts.revision)
            if revision == facts.revision and donor is None and not (alarms and plan.exact):
                fetched.replace(path)
                return Rebuilt(revision=revision, size=base.size, sha256=base.sha256, doubts=doubts)
            revisions = plan.log.revisions(facts.revision, revision)
            made = rewrite(
                fetched,
                result,
                revisions,
                until=revision,
                users_from=donor,
                emptied=buckets_from(Origin.NOWHERE),
                room=room,
                verified=True,
            )
        except NotReadable as error:
            raise Damaged(f"{base.name} cannot be read: {error}") from None
        except (Compacted, MissingRevision):
            raise not_covered_error(Moment(revision=plan.revision), [plan.log]) from None
        result.replace(path)
    doubts = evolve(doubts, guessed_ttls=made.guessed_ttls, corrupt_alarm=_corrupt(alarms))
    return Rebuilt(
        revision=made.revision, size=made.size, sha256=made.sha256, changed=True, doubts=doubts
    )


def strip(snapshot: Path, to: Path, *, leases: bool) -> Rebuilt:
    """Write a snapshot without what is never restored, and with `leases` also without those and
    their keys.  Raises NotReadable and OSError."""
    if leases:
        made = remove_leased(snapshot, to)
    else:
        made = rewrite(snapshot, to, emptied=buckets_from(Origin.NOWHERE))
    doubts = Doubts(corrupt_alarm=_corrupt(_alarms_of(snapshot)))
    return Rebuilt(
        revision=made.revision, size=made.size, sha256=made.sha256, changed=True, doubts=doubts
    )


def _alarms_of(snapshot: Path) -> tuple[Alarm, ...]:
    with Database(snapshot) as database:
        return alarms_in(database.reader)


def _corrupt(alarms: tuple[Alarm, ...]) -> bool:
    return any(alarm.kind == "CORRUPT" and not is_closing(alarm) for alarm in alarms)


def _other_users(plan: Plan, facts: Facts) -> bool:
    """At the end of the log, a snapshot that is as new may have newer users, too."""
    users = plan.users
    if users is None or not users.differs_from(facts.users):
        return False
    newer = plan.revision > facts.revision and not 0 < users.revision < facts.users.revision
    return plan.exact or plan.closed or newer


def _donor(repository: BackupRepository, plan: Plan, folder: Path, seconds: float) -> Path | None:
    """Another snapshot of the cluster that has the users of that moment, if there is one."""
    path, base, users = folder / "users.db", plan.base, plan.users
    assert users is not None
    for other in plan.log.backups:
        if other != base and other.users == users:
            try:
                repository.fetch(other, path, seconds=seconds)
                return None if users.differs_from(facts_of(path).users) else path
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
