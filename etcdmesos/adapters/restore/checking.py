"""Finds the backup or moment that is meant, and reads all of it before anything is made of it."""

from __future__ import annotations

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
from etcdmesos.cluster.state.commands import CheckBackup
from etcdmesos.cluster.state.events import BackupChecked, BackupDamaged
from etcdmesos.cluster.state.restore import RestorePoint
from etcdmesos.cluster.state.settings import MIN_TRANSFER_BYTES_PER_SECOND

Tester = Callable[[Manifest, float], bool]
"""Restores a backup, which is fetched within so many seconds; False if that was not tried."""
Builder = Callable[[Plan, float], Rebuilt]
"""Makes the snapshot of a moment, like `rebuild`, and keeps it."""


def checked(
    command: CheckBackup,
    repository: BackupRepository,
    tried: Tester | None = None,
    built: Builder | None = None,
    recent: Segment | None = None,
) -> BackupChecked | BackupDamaged:
    """What there is to say of the backup that `command` means.  Without `built`, the change log is
    not used; `recent` is its part in memory.

    Raises TargetFailed and NoKey when another time may be better.
    """
    source = command.source
    where = f"{source.folder}/" if source.folder else ""
    try:
        point = _sound(command, repository, tried, built, recent)
    except DamagedBackup as error:
        name, reason = where + error.name, error.reason
        last = error.last if isinstance(error, LogBroken) else 0
        if last and source.at not in (None, END):
            name, reason = "", f"{name} {reason}"  # no other backup leads to that moment either
        return BackupDamaged(source=source, name=name, reason=reason, sound_until=last)
    except NoSuchBackup as error:
        return BackupDamaged(source=source, name="", reason=str(error))
    return BackupChecked(source=source, point=evolve(point, name=where + point.name))


def _sound(
    command: CheckBackup,
    repository: BackupRepository,
    tried: Tester | None,
    built: Builder | None,
    recent: Segment | None,
) -> RestorePoint:
    """Raises DamagedBackup, NoSuchBackup and TargetFailed."""
    catalogue = repository.catalogue(command.expected)
    view = RepositoryView(catalogue, repository.log, recent, command.suspect_logs)
    request = command.request
    if built is None:
        request = evolve(request, source=evolve(request.source, at=None), with_log=False)
    plan = plan_restore(view, request)
    base = plan.base
    seconds = command.seconds + base.size / MIN_TRANSFER_BYTES_PER_SECOND
    try:
        if plan.revision and built is not None:
            return moved(plan, built(plan, seconds))
        if tried is None or not tried(base, seconds):
            repository.check(base, seconds=seconds)
    except NotThere as error:  # an index may name what somebody has deleted
        raise DamagedBackup(base.name, BROKEN_BACKUP_REASON) from error
    except (Damaged, NotRestorable) as error:
        raise DamagedBackup(base.name, str(error).removeprefix(f"{base.name} ")) from error
    return evolve(point_of(base), without_alarms=base.name in repository.with_alarms)


def moved(plan: Plan, made: Rebuilt) -> RestorePoint:
    """What a restore goes by, of a snapshot that was made with the change log."""
    return evolve(
        point_of(plan.base),
        revision=made.revision,
        taken_at=plan.at or plan.base.taken_at,
        size=made.size,
        sha256=made.sha256,
        moment=Moment(time=plan.at, revision=made.revision) if made.changed else None,
        closed=plan.closed and not made.doubts.other_users,
        caveat=made.caveat,
    )


def point_of(manifest: Manifest) -> RestorePoint:
    """What a restore goes by, of a backup."""
    return RestorePoint(
        name=manifest.name,
        revision=manifest.revision,
        taken_at=manifest.taken_at,
        size=manifest.size,
        sha256=manifest.sha256,
        etcd_version=manifest.etcd_version,
    )
