"""Why a backup was taken, and whether it undoes a restore."""

from collections.abc import Collection
from typing import Any

from etcdmesos.backups.manifest import Manifest

# Values of `Manifest.reason`.  They are stored, so they must not change.
SCHEDULED = "scheduled"
MANUAL = "manual"
FOR_CHANGE_LOG = "for change log"
AFTER_FAILED_DRILL = "after failed drill"
AFTER_FAILED_CHECK = "after failed check"
FOR_SETTINGS = "for new settings"
BEFORE_ROLLOUT_STEP = "before rollout step"
BEFORE_REMOVAL = "before member removal"
BEFORE_UNINSTALL = "before uninstall"
BEFORE_RESTORE = "before restore"
BEFORE_REPEATED_RESTORE = "before repeated restore"


def purpose_json(manifest: Manifest, undo_backups: Collection[str] = ()) -> dict[str, Any]:
    """Return the fields `reason` and `undo` that a list of backups shows for `manifest`.

    `undo` says whether the backup has the data that a restore replaced.  Earlier versions stored no
    reason in the manifest, so `undo_backups` lists such backups from the scheduler's record.
    """
    if not manifest.reason:
        if manifest.leftover:
            return {"reason": "former member", "undo": False}
        if manifest.survivor:  # taken from a member without a quorum
            return {"reason": "before reseed", "undo": False}
    if manifest.before_restore:
        return {"reason": "before restore -prefix", "undo": True}
    reason = manifest.reason or (BEFORE_RESTORE if manifest.name in undo_backups else "")
    return {"reason": reason, "undo": reason in (BEFORE_RESTORE, BEFORE_REPEATED_RESTORE)}
