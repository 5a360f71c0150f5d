"""What does the manifest of a new backup say?"""

from __future__ import annotations

from etcdmesos.backups import purpose
from etcdmesos.backups.manifest import Branch, Manifest
from etcdmesos.cluster.backups.undo import earlier_restore
from etcdmesos.cluster.queries.known_backups import ancestor, lineage_backups, restored_backup
from etcdmesos.cluster.queries.protections import in_force
from etcdmesos.cluster.state.backups import BackupRun
from etcdmesos.cluster.state.model import Model
from etcdmesos.cluster.state.protections import to_manifest
from etcdmesos.cluster.state.record import Member, Record
from etcdmesos.cluster.state.restore import RestorePoint
from etcdmesos.cluster.state.settings import BackupSettings
from etcdmesos.cluster.state.target_notes import notes_of


def manifest_of(model: Model, member: Member, run: BackupRun, settings: BackupSettings) -> Manifest:
    """Describe the snapshot that `member` has sent."""
    record, report = model.record, run.report
    assert report is not None
    cluster = run.survivor or record
    return Manifest(
        name=run.name,
        cluster=record.cluster_name,
        framework=record.framework_name,
        cluster_id=cluster.cluster_id,
        generation=cluster.generation,
        member=run.member,
        taken_at=run.taken_at,
        revision=report.revision,
        term=report.term,
        # After a rebuild of the record, a stopped member has never reported its version.
        etcd_version=member.etcd_version or model.settings.artifacts.etcd_version,
        size=report.size,
        sha256=report.sha256,
        tool=settings.tool,
        survivor=run.survivor is not None,
        leftover=run.of_leftover,
        before_restore=run.before_restore,
        reason=_reason(model, run),
        restored_from=ancestor(record),
        branch=_branch(record, cluster.generation),
        unchanged_from=0 if run.survivor else _unchanged_from(record, report.revision),
        data_hash=run.data_hash,
        users=run.users,
        protections=to_manifest(in_force(model), notes_of(record).protections_acknowledged_at),
        origin_flags=_origin_flags(model),
    )


def _reason(model: Model, run: BackupRun) -> str:
    """Why the backup in progress is taken."""
    reseed = model.record.reseed
    if run.is_undo and reseed is not None and reseed.point is not None:
        return _undo_reason(model, reseed.point)
    if run.survivor or run.before_restore:
        return ""
    order, view = model.restore_prepared(), model.backups
    asked_at, point = (order.saving_since, order.point) if order else (None, None)
    if point is None or asked_at is None or view.opened_at is None or view.opened_at < asked_at:
        return run.reason or purpose.SCHEDULED
    return _undo_reason(model, point)


def _undo_reason(model: Model, point: RestorePoint) -> str:
    repeated = earlier_restore(model.record.restores, point.name, point.revision)
    return purpose.BEFORE_REPEATED_RESTORE if repeated else purpose.BEFORE_RESTORE


def _unchanged_from(record: Record, revision: int) -> int:
    """The revision of the seed's snapshot, if nothing was written between the last reseed and
    `revision`; else 0."""
    for last in record.reseeds[-1:]:
        if last.generation == record.generation and revision == last.revision + last.bump:
            return last.revision
    return 0


def _branch(record: Record, generation: int) -> Branch | None:
    """The reseed or restore that began that generation; None if the record has none."""
    for recovery in record.recoveries:
        if recovery.generation == generation:
            return Branch(
                backup=restored_backup(recovery),
                revision=recovery.revision,
                first_revision=recovery.revision + recovery.bump,
                at=recovery.at,
            )
    return None


def _origin_flags(model: Model) -> tuple[str, ...]:
    """Return the flags that must not start another cluster in place of this one."""
    flags = {flag for backup in lineage_backups(model) for flag in backup.origin_flags}
    flags |= {notes_of(model.record).origin_flag, model.settings.origin_flag}
    return tuple(sorted(flags - {""}))
