"""These queries compare the target's list with the backups that the cluster is known to have."""

from etcdmesos.backups.manifest import (
    MISSING_AT_TARGET,
    SNAPSHOT_SUFFIX,
    Catalogue,
    Manifest,
    MissingBackup,
    is_backup_name,
    origin_in,
    origin_of,
)
from etcdmesos.cluster.queries.copies import backups
from etcdmesos.cluster.queries.memo import memoised
from etcdmesos.cluster.reason import Code, Reason
from etcdmesos.cluster.state.model import Model
from etcdmesos.cluster.state.record import Record
from etcdmesos.cluster.state.reseed import CompletedReseed
from etcdmesos.cluster.state.restore import CompletedRestore
from etcdmesos.statemachine.step import Event


def describe_missing_backup(model: Model) -> str:
    """Return a message if the backup target no longer lists the newest known backup, or "".

    The target then counts as unreadable, not as empty.  It does so until that backup returns, or a
    new one is taken with a quorum, which has all the writes of the missing one.
    """
    catalogue = model.backups.catalogue
    if catalogue is None:
        return ""
    record = model.record
    # A rebuilt record does not know which backups to expect.
    if record.backups_unknown and not newest_quorum_backup(model):
        return f"if this cluster had a backup, it {MISSING_AT_TARGET}"
    is_missing = catalogue.is_missing(record.newest_backup)
    return f"{record.newest_backup} {describe_absence(model)}" if is_missing else ""


def describe_absence(model: Model) -> str:
    """Return the likely reason why the target lacks a known backup, to follow the backup's name."""
    if not has_other_target(model):
        return MISSING_AT_TARGET
    return f"is not at the backup target, which has changed from {model.record.backup_target}"


def has_other_target(model: Model) -> bool:
    """Return whether this scheduler's backup target differs from the one in the record."""
    return model.record.backup_target not in (None, model.settings.backup_target)


def other_target_warning(model: Model) -> Reason | None:
    """Return a warning if this scheduler has another backup target than the record, or none."""
    if not has_other_target(model):
        return None
    code = Code.BACKUP_TARGET_CHANGED if model.settings.backups else Code.BACKUPS_STOPPED
    return Reason(code, flags=str(model.record.backup_target))


def describe_read_failure(model: Model, failure: Event, expected: str) -> str:
    """Return why a read failed that required the backup `expected` to be at the target.

    The adapter does not know that the target has changed, so it cannot explain a missing backup.
    """
    if issubclass(getattr(failure, "error_type", Exception), MissingBackup):
        return f"{expected} {describe_absence(model)}"
    return getattr(failure, "reason", "")


def has_no_backup(model: Model) -> bool:
    """Return whether there is no backup target, or it is known to have no backup to restore."""
    if model.settings.backups is None:
        return True
    is_listed = model.backups.catalogue is not None and not describe_missing_backup(model)
    return is_listed and not backups(model) and not lineage_backups(model)


def restore_advice(model: Model) -> dict[str, str]:
    """Return the detail with which a `Reason` advises a restore, or {} if there is no backup."""
    return {} if has_no_backup(model) else {"command": "restore"}


def newest_quorum_backup(model: Model) -> str:
    """Return the name of the newest listed backup that was taken with a quorum, or "" if none."""
    # `survivor` marks a backup that was taken from a member without a quorum.
    return next((backup.name for backup in backups(model) if not backup.survivor), "")


def lineage_backups(model: Model) -> tuple[Manifest, ...]:
    """Return this framework's backups, and those of the framework that it was restored from.

    The earlier framework counts only if it had the same name.
    """
    catalogue, record = model.backups.catalogue, model.record
    if catalogue is None:
        return ()
    # Each backup's name contains the hash of its framework's ID.
    id_hashes = origin_of(record.installation_id), origin_in(ancestor_backup(record))
    return _backups_of_frameworks(catalogue, record.framework_name, id_hashes)


@memoised
def _backups_of_frameworks(
    catalogue: Catalogue, framework_name: str, id_hashes: tuple[str, ...]
) -> tuple[Manifest, ...]:
    """Return the backups of the frameworks with this name and one of these hashed IDs."""
    same_name = (backup for backup in catalogue.backups if backup.framework == framework_name)
    return tuple(backup for backup in same_name if origin_in(backup.name) in id_hashes)


def ancestor_backup(record: Record) -> str:
    """Return the backup of another framework that this cluster was restored from, or ""."""
    own_id_hash = origin_of(record.installation_id)
    newest_first = map(restored_backup, reversed(record.restores))
    return next((name for name in newest_first if name and origin_in(name) != own_id_hash), "")


def restored_backup(recovery: CompletedReseed | CompletedRestore) -> str:
    """Return the name of the backup that `recovery` used, without folder and suffix, or ""."""
    source = recovery.source if isinstance(recovery, CompletedRestore) else recovery.backup
    name = source.rpartition("/")[2].removesuffix(SNAPSHOT_SUFFIX)
    return name if is_backup_name(name) else ""
