"""This module builds the manifest of a new backup, which describes it at the target."""

from etcdmesos.backups import purpose
from etcdmesos.backups.manifest import Branch, Manifest
from etcdmesos.cluster.backups.undo import earlier_restore
from etcdmesos.cluster.queries.known_backups import (
    ancestor_backup,
    lineage_backups,
    restored_backup,
)
from etcdmesos.cluster.queries.saved_settings import settings_to_save
from etcdmesos.cluster.state.backups import BackupRun
from etcdmesos.cluster.state.model import Model
from etcdmesos.cluster.state.record import Member, Record
from etcdmesos.cluster.state.restore import RestorePoint
from etcdmesos.cluster.state.settings import BackupSettings


def manifest_of(model: Model, member: Member, run: BackupRun, settings: BackupSettings) -> Manifest:
    """Return the manifest for the snapshot that `member` has sent."""
    record, report = model.record, run.report
    assert report is not None
    # `run.survivor` describes a snapshot that was saved without quorum.  It may be from the cluster
    # before a reseed, so it has its own cluster ID and generation.
    source = run.survivor or record
    pre_reseed_revision = (
        0 if run.survivor else _pre_reseed_revision_if_unchanged(record, report.revision)
    )
    return Manifest(
        name=run.name,
        cluster=record.cluster_name,
        framework=record.framework_name,
        cluster_id=source.cluster_id,
        generation=source.generation,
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
        leftover=run.is_of_former_member,
        before_restore=run.before_restore,
        reason=_backup_purpose(model, run),
        restored_from=ancestor_backup(record),
        branch=_history_branch(record, source.generation),
        unchanged_from=pre_reseed_revision,  # 0 unless the data is still as the last reseed left it
        data_hash=run.data_hash,
        users=run.users,
        settings=settings_to_save(record),
        origin_flags=_origin_flags(model),
    )


def _backup_purpose(model: Model, run: BackupRun) -> str:
    """Return why the backup `run` is taken, for its manifest.  By default it is a scheduled one."""
    reseed = model.record.reseed
    # The backup saves the data that a restore is about to replace.
    if run.is_undo and reseed is not None and reseed.restore_point is not None:
        return _undo_purpose(model, reseed.restore_point)
    if run.survivor or run.before_restore:
        # The manifest has its own fields for "taken without quorum" and "before restoring keys".
        return ""
    point = _undoable_restore_point(model)
    if point is not None:
        return _undo_purpose(model, point)
    return run.reason or purpose.SCHEDULED


def _undoable_restore_point(model: Model) -> RestorePoint | None:
    """Return the point that a pending rollback restores, if the current backup can undo it.

    A rollback (a restore over the running cluster) first requests an undo backup of the data that
    it will replace.  Only a backup that began after that request counts.
    """
    restore = model.pending_rollback()
    began_at = model.backups.upload_prepared_at
    if restore is None or restore.undo_requested_at is None or began_at is None:
        return None
    return restore.point if began_at >= restore.undo_requested_at else None


def _undo_purpose(model: Model, restore_point: RestorePoint) -> str:
    """Return "before restore", or "before repeated restore" if this data was restored earlier."""
    repeated = earlier_restore(model.record.restores, restore_point.name, restore_point.revision)
    return purpose.BEFORE_REPEATED_RESTORE if repeated else purpose.BEFORE_RESTORE


def _pre_reseed_revision_if_unchanged(record: Record, revision: int) -> int:
    """Return the revision before the last reseed if nothing was written since, or else 0.

    A reseed raises the revision by `bump`, so any other `revision` means that a client has written.
    """
    if not record.reseeds:
        return 0
    reseed = record.reseeds[-1]
    if reseed.generation == record.generation and revision == reseed.revision + reseed.bump:
        return reseed.revision
    return 0


def _history_branch(record: Record, generation: int) -> Branch | None:
    """Describe the reseed or restore at which `generation` branched off the earlier history.

    Return None if the record has none.
    """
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
    """Return each -restore-from or -adopt that this cluster or its ancestors were run with.

    If the record is lost, a flag left on the command line would restore or adopt a second time.
    The scheduler refuses to do so when it finds the same flag in this cluster's newest manifest.
    """
    in_earlier_backups = {flag for backup in lineage_backups(model) for flag in backup.origin_flags}
    in_record = model.record.origin_flag
    flags = {*in_earlier_backups, in_record, model.settings.origin_flag}
    return tuple(sorted(flags - {""}))
