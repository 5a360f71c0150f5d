"""Builds a snapshot for a point in time from a backup and its change log."""

import tempfile
from pathlib import Path

from attrs import Factory, evolve, frozen

from etcdmesos.adapters.backups.repository import BackupRepository, Damaged
from etcdmesos.adapters.etcd_files.database import Database, NotReadable
from etcdmesos.adapters.etcd_files.rewrite import (
    Compacted,
    Facts,
    MissingRevision,
    WrittenSnapshot,
    read_snapshot_facts,
    remove_leased,
    rewrite,
)
from etcdmesos.adapters.etcd_files.stored_alarms import read_alarms
from etcdmesos.backups.moment import Moment
from etcdmesos.backups.plan import Plan, not_covered_error
from etcdmesos.backups.restored import Origin, RestoreCaveats, buckets_from, describe_caveats
from etcdmesos.cluster.queries.closing_alarm import is_closing_alarm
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
    caveats: RestoreCaveats = Factory(RestoreCaveats)

    @property
    def caveat(self) -> str:
        """Describe how the snapshot may differ from the cluster at that time, or return ""."""
        return describe_caveats(self.caveats)


def rebuild(
    repository: BackupRepository, plan: Plan, path: Path, *, seconds: float, max_bytes: int = 0
) -> Rebuilt:
    """Write the snapshot that `plan` describes.  It appears at `path` only once it is complete.

    Each backup is fetched within `seconds`.  History is left out if the file would be larger than
    `max_bytes`.  Raises Damaged, LogBroken, NoSuchBackup, TargetFailed, NoKey and OSError.
    """
    base = plan.base
    # Revision 0 means that the backup is used as it is.
    if not plan.revision:
        repository.fetch(base, path, seconds=seconds)
        return Rebuilt(revision=base.revision, size=base.size, sha256=base.sha256)
    with tempfile.TemporaryDirectory(prefix=".rebuild-", dir=path.parent) as folder:
        fetched, result = Path(folder) / "base.db", Path(folder) / "result.db"
        repository.fetch(base, fetched, seconds=seconds)
        try:
            facts = read_snapshot_facts(fetched)
            alarms = _alarms_of(fetched)
            users_snapshot, caveats = _users_and_caveats(
                repository, plan, facts, Path(folder), seconds
            )
            # A plan for an `exact` moment may rewind the snapshot, and always drops its alarms.
            # Other plans keep an up-to-date backup as it is; a restore strips its alarms later.
            revision = plan.revision if plan.exact else max(plan.revision, facts.revision)
            must_drop_alarms = alarms and plan.exact
            if revision == facts.revision and users_snapshot is None and not must_drop_alarms:
                # The backup needs no change.
                fetched.replace(path)
                return Rebuilt(
                    revision=revision, size=base.size, sha256=base.sha256, caveats=caveats
                )
            revisions = plan.log.revisions(facts.revision, revision)
            never_restored = buckets_from(Origin.NOWHERE)  # the bbolt bucket of the alarms
            written = rewrite(
                fetched,
                result,
                revisions,
                until=revision,
                users_from=users_snapshot,
                emptied=never_restored,
                max_bytes=max_bytes,
                verified=True,  # `fetch` has checked the hashes
            )
        except NotReadable as error:
            raise Damaged(f"{base.name} cannot be read: {error}") from None
        except Compacted, MissingRevision:
            raise not_covered_error(Moment(revision=plan.revision), [plan.log]) from None
        result.replace(path)
    caveats = evolve(
        caveats, guessed_ttls=written.guessed_ttls, corrupt_alarm=_has_corrupt_alarm(alarms)
    )
    return Rebuilt(
        revision=written.revision,
        size=written.size,
        sha256=written.sha256,
        changed=True,
        caveats=caveats,
    )


def _users_and_caveats(
    repository: BackupRepository, plan: Plan, facts: Facts, folder: Path, seconds: float
) -> tuple[Path | None, RestoreCaveats]:
    """Return another snapshot to take etcd's users from, or None, and the plan's caveats.

    The change log cannot replay changes to users.  So if the base snapshot (`facts`) has the wrong
    ones, a backup with the right ones is fetched into `folder`, if there is one.
    """
    users_differ = _needs_other_users(plan, facts)
    users_snapshot = (
        _fetch_snapshot_with_users(repository, plan, folder, seconds) if users_differ else None
    )
    return users_snapshot, RestoreCaveats(
        users_changed=users_differ and users_snapshot is None,
        unknown_users=plan.users is not None and not plan.users.is_known,
        clock_stepped=plan.time_uncertain,
    )


def strip_snapshot(snapshot: Path, to: Path, *, drop_leases: bool) -> Rebuilt:
    """Copy `snapshot` without the bbolt buckets that are never restored, such as the alarms.

    If asked, also remove the leases and their keys.  Raises NotReadable and OSError.
    """
    if drop_leases:
        written = remove_leased(snapshot, to)  # also empties the buckets that are never restored
    else:
        never_restored = buckets_from(Origin.NOWHERE)
        written = rewrite(snapshot, to, emptied=never_restored)
    caveats = RestoreCaveats(corrupt_alarm=_has_corrupt_alarm(_alarms_of(snapshot)))
    return Rebuilt(
        revision=written.revision,
        size=written.size,
        sha256=written.sha256,
        changed=True,
        caveats=caveats,
    )


def _alarms_of(snapshot: Path) -> tuple[Alarm, ...]:
    with Database(snapshot) as database:
        return read_alarms(database.reader)


def _has_corrupt_alarm(alarms: tuple[Alarm, ...]) -> bool:
    """Return whether there is a real CORRUPT alarm, not one that was raised to block clients."""
    return any(alarm.kind == "CORRUPT" and not is_closing_alarm(alarm) for alarm in alarms)


def _needs_other_users(plan: Plan, facts: Facts) -> bool:
    """Return whether the snapshot's etcd users (in `facts`) must be replaced by those of `plan`.

    They must if they differ, and the plan is for an exact moment, or ends where the cluster stopped
    writes for a move (`closed`), or has newer users.  Otherwise the snapshot's may be the newer.
    """
    users = plan.users
    if users is None or not users.differs_from(facts.users):
        return False
    snapshot_has_newer_users = 0 < users.revision < facts.users.revision
    log_is_newer = plan.revision > facts.revision and not snapshot_has_newer_users
    return plan.exact or plan.closed or log_is_newer


def _fetch_snapshot_with_users(
    repository: BackupRepository, plan: Plan, folder: Path, seconds: float
) -> Path | None:
    """Fetch another backup that has the plan's etcd users, and return its path, or None."""
    path = folder / "users.db"
    base = plan.base
    users = plan.users
    assert users is not None
    for other in plan.log.backups:
        if other != base and other.users == users:
            try:
                repository.fetch(other, path, seconds=seconds)
                # Check that the snapshot really has the users that its manifest lists.
                return None if users.differs_from(read_snapshot_facts(path).users) else path
            except Damaged, NotReadable:
                continue
    return None


class NotInSnapshot(EtcdMesosError):
    """A snapshot lacks the requested point in time.

    Print the message after the snapshot's name.
    """


def rewind_snapshot(snapshot: Path, to: Path, at: Moment) -> WrittenSnapshot:
    """Copy `snapshot` as it was at an earlier revision, using its own history and no change log.

    Raises NotInSnapshot and OSError.
    """
    if not at.revision:
        raise NotInSnapshot(
            "has no change log, so it cannot be restored to a time: specify a revision"
        )
    try:
        facts = read_snapshot_facts(snapshot)
        if not facts.compacted <= at.revision <= facts.revision:
            available = f"{max(1, facts.compacted)} to {facts.revision}"
            raise NotInSnapshot(f"has revisions {available}, but not {at.revision}")
        return rewrite(snapshot, to, until=at.revision)
    except (NotReadable, MissingRevision) as error:
        raise NotInSnapshot(f"cannot be read: {error}") from None
