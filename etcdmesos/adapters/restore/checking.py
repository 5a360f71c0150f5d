"""Finds the backup or point in time for a restore, and verifies all its data beforehand."""

from collections.abc import Callable

from attrs import evolve

from etcdmesos.adapters.backups.drill import Tools as Tools
from etcdmesos.adapters.backups.rebuild import Rebuilt
from etcdmesos.adapters.backups.repository import BackupRepository, Damaged
from etcdmesos.adapters.backups.target import NotThere
from etcdmesos.backups.changes import Segment
from etcdmesos.backups.drill import NotRestorable
from etcdmesos.backups.log import LogBroken
from etcdmesos.backups.manifest import Manifest
from etcdmesos.backups.moment import END, Moment
from etcdmesos.backups.plan import Plan, plan_restore
from etcdmesos.backups.repository import RepositoryView
from etcdmesos.backups.source import (
    BROKEN_BACKUP_REASON,
    DamagedBackup,
    NoSuchBackup,
)
from etcdmesos.certificates.serials import revoked_in
from etcdmesos.cluster.state.commands import CheckBackup
from etcdmesos.cluster.state.events import BackupChecked, BackupDamaged
from etcdmesos.cluster.state.restore import RestorePoint
from etcdmesos.cluster.state.settings import MIN_TRANSFER_BYTES_PER_SECOND

Builder = Callable[[Plan, float], Rebuilt | None]
"""Builds a plan's snapshot, like `rebuild`, and keeps it.  It may skip an unchanged backup."""


def check_restore_source(
    command: CheckBackup,
    repository: BackupRepository,
    build: Builder | None = None,
    recent: Segment | None = None,
) -> BackupChecked | BackupDamaged:
    """Find and verify the command's backup, and report its restore point or why it is unusable.

    `build` fetches the snapshot, and replays the change log onto it.  Without it, the log is not
    used.  `recent` is the log's part in memory.  Raises TargetFailed and NoKey if a retry may
    succeed.
    """
    source = command.source
    folder_prefix = f"{source.folder}/" if source.folder else ""
    try:
        catalogue = repository.catalogue(command.expected)  # fails if this known backup is missing
        view = RepositoryView(catalogue, repository.log, recent, command.suspect_logs)
        point = _verified_point(command, repository, view, build)
    except DamagedBackup as error:
        damaged_name = folder_prefix + error.name
        reason = error.reason
        last_good_revision = error.last_good_revision if isinstance(error, LogBroken) else 0
        if last_good_revision and source.at not in (None, END):
            # Name no backup to skip, because no other backup leads to that moment either.
            reason = f"{damaged_name} {reason}"
            damaged_name = ""
        return BackupDamaged(
            source=source, name=damaged_name, reason=reason, sound_until=last_good_revision
        )
    except NoSuchBackup as error:
        return BackupDamaged(source=source, name="", reason=str(error))
    point = evolve(point, name=folder_prefix + point.name)
    revoked = revoked_in(backup.settings for backup in catalogue.backups)
    return BackupChecked(source=source, point=point, revoked=revoked)


def _verified_point(
    command: CheckBackup,
    repository: BackupRepository,
    view: RepositoryView,
    build: Builder | None,
) -> RestorePoint:
    """Plan the restore, read all the data that it needs, and return its restore point.

    Raises DamagedBackup, NoSuchBackup and TargetFailed.
    """
    request = command.request
    # Without `build`, the change log cannot be replayed, so restore the snapshot as it is.
    if build is None:
        request = evolve(request, source=evolve(request.source, at=None), with_log=False)
    plan = plan_restore(view, request)
    backup = plan.base
    seconds = command.seconds + backup.size / MIN_TRANSFER_BYTES_PER_SECOND
    try:
        if build is not None and (rebuilt := build(plan, seconds)):
            return point_of_rebuilt(plan, rebuilt) if plan.revision else point_of(backup)
        may_have_alarms = repository.check(backup, seconds=seconds)
    except NotThere as error:  # an index may still list a deleted file
        raise DamagedBackup(backup.name, BROKEN_BACKUP_REASON) from error
    except (Damaged, NotRestorable) as error:
        raise DamagedBackup(backup.name, str(error).removeprefix(f"{backup.name} ")) from error
    # `without_alarms` requests that the snapshot's alarms be removed before the restore.
    return evolve(point_of(backup), without_alarms=may_have_alarms)


def point_of_rebuilt(plan: Plan, rebuilt: Rebuilt) -> RestorePoint:
    """Return the restore point for a snapshot that was built with the change log."""
    return evolve(
        point_of(plan.base),
        revision=rebuilt.revision,
        taken_at=plan.at or plan.base.taken_at,
        size=rebuilt.size,
        sha256=rebuilt.sha256,
        # No moment means that the backup's own file can be restored, with no rebuild.
        moment=Moment(time=plan.at, revision=rebuilt.revision) if rebuilt.changed else None,
        # `closed` promises that nothing is lost, as the cluster had stopped accepting writes.  That
        # does not hold if a change of etcd's users is missing from the snapshot.
        closed=plan.closed and not rebuilt.caveats.users_changed,
        caveat=rebuilt.caveat,
    )


def point_of(manifest: Manifest) -> RestorePoint:
    """Return the restore point for an unmodified backup."""
    return RestorePoint(
        name=manifest.name,
        revision=manifest.revision,
        taken_at=manifest.taken_at,
        size=manifest.size,
        sha256=manifest.sha256,
        etcd_version=manifest.etcd_version,
    )
