"""The state of backups, for people and their tools."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

from etcdmesos.backups.drill import described as described_drill
from etcdmesos.backups.manifest import Manifest
from etcdmesos.backups.purpose import purpose
from etcdmesos.backups.timelines import timelines
from etcdmesos.cluster.backups.change_log import restorable
from etcdmesos.cluster.backups.checks import check_trouble
from etcdmesos.cluster.backups.drills import last_drill
from etcdmesos.cluster.backups.schedule import trouble
from etcdmesos.cluster.queries.copies import drills, installation
from etcdmesos.cluster.queries.known_backups import missing_backups
from etcdmesos.cluster.reason import Code, Reason
from etcdmesos.cluster.state.backups import BackupRun
from etcdmesos.cluster.state.commands import DeleteBackup
from etcdmesos.cluster.state.model import Model
from etcdmesos.cluster.status.change_log import log_news, log_stats


def remedy(model: Model) -> Reason | None:
    """What there is to restore from; None when no backups are taken."""
    settings, made = model.settings.backups, installation(model).newest
    if settings is None:
        return None
    if made is None and model.backups.catalogue is None:
        return Reason(Code.BACKUPS_NOT_READ)
    if missing := missing_backups(model):
        return Reason(Code.BACKUPS_MISSING, said=missing)
    if made is None:
        return Reason(Code.NO_BACKUP, target=settings.target)
    code = Code.NEWEST_BACKUP_OF_SURVIVOR if made.survivor else Code.NEWEST_BACKUP
    return Reason(code, backup=made.name, revision=made.revision, target=settings.target)


def backup_stats(model: Model, now: float) -> dict[str, Any] | None:
    """The `backups` of /stats; None when none are taken."""
    settings, view = model.settings.backups, model.backups
    if settings is None:
        return None
    made = installation(model).newest
    return {
        "target": settings.target,
        "newest": _described(model, made) if made else None,
        "last_drill": described_drill(last_drill(model)),
        "change_log": log_stats(model, now),
        "count": len(installation(model).by_name) if view.catalogue else None,
        "next_in_seconds": round(max(0.0, view.due_at - now), 1),
        "under_way": _progress(view.run) if view.run else None,
        "failures_in_a_row": view.failures,
        "failure": view.failure,
        "tidying_failure": view.tidying,
        "taken": view.taken,
        "failed": view.failed,
    }


def listed(model: Model) -> dict[str, Any]:
    """The body of GET /backups: those that count, newest first, as last read."""
    settings, view = model.settings.backups, model.backups
    backups = view.catalogue.backups if view.catalogue else ()
    lines, windows = timelines(view.catalogue) if view.catalogue else (), restorable(model)
    return {
        "target": settings.target if settings else None,
        **s3_server(model),
        "restore_s3_endpoint": model.settings.restore.s3_endpoint,
        "restore_s3_region": model.settings.restore.s3_region,
        "restore_s3_addressing": model.settings.restore.s3_addressing,
        "backups": [_described(model, manifest) for manifest in backups],
        "timelines": [timeline.described(windows) for timeline in lines],
        "trouble": str(check_trouble(model) or trouble(model) or ""),
    }


def s3_server(model: Model) -> dict[str, str]:
    """What else a client needs to find the target."""
    settings = model.settings.backups
    return {
        "s3_endpoint": settings.s3_endpoint if settings else "",
        "s3_region": settings.s3_region if settings else "",
        "s3_addressing": settings.s3_addressing if settings else "",
    }


def _described(model: Model, manifest: Manifest) -> dict[str, Any]:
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
        **purpose(manifest, [one.before for one in model.record.restores]),
        "drill": described_drill(drills(model).get(manifest.name)),
        **({"recipients": list(manifest.encryption.recipients)} if manifest.encryption else {}),
    }


def _progress(run: BackupRun) -> dict[str, Any]:
    report = run.report
    return {
        "name": run.name,
        "stage": run.stage.value,
        "member": run.member,
        "sent": report.sent if report else 0,
        "size": report.size if report else 0,
    }


def backup_news(before: Model, after: Model) -> Iterator[tuple[str, bool]]:
    """What a step changed, and whether somebody should look."""
    if after.follower is not before.follower:
        yield from log_news(before, after)
    if after.checks.fault not in ("", before.checks.fault):
        yield str(check_trouble(after)), True
    drill = after.drills.last
    if drill is not None and drill is not before.drills.last:
        yield f"{drill.backup} {drill.result}", not drill.flawless
    was, view = before.backups, after.backups
    if was is view:
        return
    if view.taken > was.taken and view.last is not None:
        made = view.last
        whose = f", from {made.member} without quorum" if made.survivor else ""
        yield (
            f"{made.name} is complete: {made.size} bytes at revision {made.revision}{whose}",
            False,
        )
    if view.failed > was.failed:
        yield f"failed: {view.failure}", True
    deleted = before.under_way(DeleteBackup)
    listed_anew = view.catalogue is not was.catalogue
    if deleted is not None and not after.under_way(DeleteBackup) and listed_anew:
        yield f"{deleted.name} was deleted", False
