"""Describes the backups for the admin API and the history."""

from collections.abc import Iterator
from typing import Any

from etcdmesos.backups.drill import drill_json
from etcdmesos.backups.manifest import Manifest
from etcdmesos.backups.purpose import purpose_json
from etcdmesos.backups.timelines import group_into_timelines
from etcdmesos.cluster.backups.change_log import restorable_windows
from etcdmesos.cluster.backups.checks import backup_check_problem
from etcdmesos.cluster.backups.drills import last_drill
from etcdmesos.cluster.backups.schedule import backup_problem
from etcdmesos.cluster.queries.copies import backup_index, drills
from etcdmesos.cluster.queries.known_backups import describe_missing_backup
from etcdmesos.cluster.reason import Code, Reason
from etcdmesos.cluster.state.backups import BackupRun
from etcdmesos.cluster.state.commands import DeleteBackup
from etcdmesos.cluster.state.model import Model
from etcdmesos.cluster.status.change_log import backup_entry, change_log_history, change_log_stats
from etcdmesos.cluster.status.entry import HistoryEntry


def newest_backup_reason(model: Model) -> Reason | None:
    """Name the newest backup, or say why there is none.  Return None if backups are disabled."""
    settings = model.settings.backups
    newest = backup_index(model).newest
    if settings is None:
        return None
    if newest is None and model.backups.catalogue is None:
        return Reason(Code.BACKUPS_NOT_READ)
    if missing := describe_missing_backup(model):
        return Reason(Code.BACKUPS_MISSING, said=missing)
    if newest is None:
        return Reason(Code.NO_BACKUP, target=settings.target)
    taken_without_quorum = newest.survivor
    code = Code.NEWEST_BACKUP_OF_SURVIVOR if taken_without_quorum else Code.NEWEST_BACKUP
    return Reason(code, backup=newest.name, revision=newest.revision, target=settings.target)


def backup_stats(model: Model, now: float) -> dict[str, Any] | None:
    """Return the field `backups` of /stats, or None if backups are disabled."""
    settings = model.settings.backups
    view = model.backups
    if settings is None:
        return None
    newest = backup_index(model).newest
    return {
        "target": settings.target,
        "newest": _backup_json(model, newest) if newest else None,
        "last_drill": drill_json(last_drill(model)),
        "change_log": change_log_stats(model, now),
        "count": len(backup_index(model).by_name) if view.catalogue else None,
        "next_in_seconds": round(max(0.0, view.due_at - now), 1),
        "under_way": _backup_run_json(view.run) if view.run else None,
        "failures_in_a_row": view.failures,
        "failure": view.failure,
        "tidying_failure": view.deletion_failure,
        "taken": view.completed_count,
        "failed": view.failed_count,
    }


def backup_list(model: Model) -> dict[str, Any]:
    """Return the body of GET /backups: the backups as last listed, newest first."""
    settings = model.settings.backups
    view = model.backups
    backups = view.catalogue.backups if view.catalogue else ()
    # A timeline is one cluster's series of backups.
    all_timelines = group_into_timelines(view.catalogue) if view.catalogue else ()
    restorable_periods = restorable_windows(model)
    return {
        "target": settings.target if settings else None,
        **s3_settings(model),
        "restore_s3_endpoint": model.settings.restore.s3_endpoint,
        "restore_s3_region": model.settings.restore.s3_region,
        "restore_s3_addressing": model.settings.restore.s3_addressing,
        "backups": [_backup_json(model, manifest) for manifest in backups],
        "timelines": [timeline.to_json(restorable_periods) for timeline in all_timelines],
        "trouble": str(backup_check_problem(model) or backup_problem(model) or ""),
    }


def s3_settings(model: Model) -> dict[str, str]:
    """Return the S3 settings that a client needs besides the URL of the backup target."""
    settings = model.settings.backups
    return {
        "s3_endpoint": settings.s3_endpoint if settings else "",
        "s3_region": settings.s3_region if settings else "",
        "s3_addressing": settings.s3_addressing if settings else "",
    }


def _backup_json(model: Model, manifest: Manifest) -> dict[str, Any]:
    """Describe one backup for the admin API.

    `survivor` marks a backup taken without quorum, and `leftover` one of a former member's data.
    """
    undo_backups = [restore.undo_backup for restore in model.record.restores]
    return {
        "name": manifest.name,
        "taken_at": manifest.taken_at,
        "revision": manifest.revision,
        "size": manifest.size,
        "sha256": manifest.sha256,
        "framework": manifest.framework,
        "member": manifest.member,
        "generation": manifest.generation,
        "cluster_id": manifest.cluster_id,
        "etcd_version": manifest.etcd_version,
        "survivor": manifest.survivor,
        "leftover": manifest.leftover,
        **purpose_json(manifest, undo_backups),
        "drill": drill_json(drills(model).get(manifest.name)),
        **({"recipients": list(manifest.encryption.recipients)} if manifest.encryption else {}),
    }


def _backup_run_json(run: BackupRun) -> dict[str, Any]:
    """Describe the backup that is in progress for the admin API."""
    report = run.report
    return {
        "name": run.name,
        "stage": run.stage.value,
        "member": run.member,
        "sent": report.sent if report else 0,
        "size": report.size if report else 0,
    }


def backup_history(before: Model, after: Model) -> Iterator[HistoryEntry]:
    """Yield a history entry for each backup event between two models."""
    change_log_changed = after.follower is not before.follower
    if change_log_changed:
        yield from change_log_history(before, after)
    new_backup_fault_found = after.checks.fault not in ("", before.checks.fault)
    if new_backup_fault_found:
        yield backup_entry(str(backup_check_problem(after)), problem="check")
    # A drill is a trial restore of a backup.
    drill = after.drills.last
    if drill is not None and drill is not before.drills.last:
        problem = "" if drill.passed_with_intact_log else "drill"
        yield backup_entry(f"{drill.backup} {drill.result}", problem)
    yield from _backup_command_results(before, after)


def _backup_command_results(before: Model, after: Model) -> Iterator[HistoryEntry]:
    """Yield a history entry if a backup has been completed, has failed, or has been deleted."""
    old_view = before.backups
    view = after.backups
    if old_view is view:
        return
    if view.completed_count > old_view.completed_count and view.last is not None:
        backup = view.last
        no_quorum_note = f", from {backup.member} without quorum" if backup.survivor else ""
        details = f"{backup.size} bytes at revision {backup.revision}{no_quorum_note}"
        yield backup_entry(f"{backup.name} is complete: {details}")
    if view.failed_count > old_view.failed_count:
        yield backup_entry(f"failed: {view.failure}", problem="backup")
    # A deletion has succeeded if its command has ended and the list of backups has changed.
    deletion = before.under_way(DeleteBackup)
    catalogue_changed = view.catalogue is not old_view.catalogue
    if deletion is not None and not after.under_way(DeleteBackup) and catalogue_changed:
        yield backup_entry(f"{deletion.name} was deleted")
