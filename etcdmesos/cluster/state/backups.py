"""The scheduler's in-memory state of backups, checks of the target, and restore drills.

None of it is saved in the record.
"""

import enum
from collections.abc import Mapping

from attrs import field, frozen

from etcdmesos.backups.drill import Drill
from etcdmesos.backups.manifest import Catalogue, Manifest
from etcdmesos.etcd.hashes import DataHash
from etcdmesos.etcd.users import Users
from etcdmesos.protocol.orders import BackupReport, Kept, UploadTarget


class BackupStage(enum.Enum):
    """The stages of a backup."""

    OPENING = "opening"
    """The target is being prepared for the upload."""
    SENDING = "sending"
    """The executor is sending the snapshot."""
    COMPARING = "comparing"
    """The members' data is compared again."""
    VERIFYING = "counting"
    """The upload is verified by reading it back from the target."""


@frozen(kw_only=True)
class SnapshotToUpload:
    """A member without a quorum whose executor has saved a snapshot, which is to be uploaded.

    Usually a new cluster starts from that snapshot.  `leftover` and `undo` mark the other cases.
    """

    member: str
    task_id: str
    kept: Kept
    """The snapshot that the executor keeps."""
    size: int
    cluster_id: str
    generation: int
    """The generation of the cluster that lost its quorum.  `cluster_id` is that cluster's ID."""
    leftover: bool = False
    """Whether this is a former member that returned after the new cluster had started."""
    undo: bool = False
    """Whether the member was stopped for a rollback, which its snapshot can undo."""


@frozen(kw_only=True)
class BackupRun:
    """The backup in progress."""

    stage: BackupStage = BackupStage.OPENING
    member: str
    task_id: str
    min_revision: int
    """The lowest acceptable revision of the snapshot.

    That is the newest revision that clients may have seen or, for a survivor, its own.
    """
    survivor: SnapshotToUpload | None = None
    """The survivor whose snapshot is sent; None for a snapshot of a running member."""
    deadline: float
    """When the backup times out."""
    name: str = ""
    taken_at: float = 0.0
    """When the backup began (Unix time)."""
    upload_target: UploadTarget | None = field(default=None, repr=False)
    """Where and how the executor uploads the snapshot."""
    send_command_at: float = 0.0
    """When to send the backup command to the executor, or repeat it."""
    last_activity_at: float = 0.0
    """When the backup last showed progress, such as a report from the executor."""
    report: BackupReport | None = None
    is_token_retry: bool = False
    """Whether this is the second try, after etcd refused the token."""
    users: Users | None = None
    """etcd's users, as the change log's follower saw them when the backup began."""
    data_hash: DataHash | None = None
    """The hash that the member and a majority reported just before the backup."""
    manifest: Manifest | None = None
    """The description of the snapshot, once all of it was sent."""
    requests: frozenset[int] = frozenset()
    """The view's `requests` when this backup began.  Its snapshot may be older than later ones."""
    reason: str = ""
    """The view's `reason` when this backup began."""
    before_restore: bool = False
    """The view's `before_restore` when this backup began."""

    @property
    def is_of_former_member(self) -> bool:
        """Return whether the backup saves the data of a former member."""
        # `survivor` is set if the snapshot was taken without a quorum.
        return self.survivor is not None and self.survivor.leftover

    @property
    def is_undo(self) -> bool:
        """Return whether the backup saves the data of a member that was stopped for a rollback."""
        # `survivor` describes an existing snapshot that this run uploads, including its purpose.
        # It is None for an ordinary backup of a running member.
        return self.survivor is not None and self.survivor.undo


@frozen(kw_only=True)
class BackupView:
    """Everything known about this cluster's backups."""

    catalogue: Catalogue | None = None
    """The list of backups as last read, plus this scheduler's later changes; None until it is
    read."""
    next_list_at: float = 0.0
    """When to read the list of backups again."""
    run: BackupRun | None = None
    pending_cancel: tuple[str, str] | None = None
    """The task ID and the name of a failed backup whose executor has yet to be told to cancel
    it."""
    requested: bool = False
    """Whether a backup was requested, and so starts even if none is due."""
    reason: str = ""
    """Why the next complete backup was requested; "" if it was not."""
    before_restore: bool = False
    """Whether the next complete backup was requested for a restore of some keys."""
    requests: frozenset[int] = frozenset()
    """The numbers of the operators' requests that are waiting for a backup to end."""
    token_refused_at: float | None = None
    """When etcd refused the token of the last backup; the next one waits for a new token."""
    survivor: SnapshotToUpload | None = None
    """The survivor whose snapshot is uploaded before any other backup.  It is tried once."""
    waiting_removal: tuple[str, float] | None = None
    """The name of the member whose removal waits for a backup, and since when it has waited."""
    waiting_since: float | None = None
    """Since when the next backup has waited for a comparison of the members' data."""
    upload_prepared_at: float | None = None
    """When the target was last prepared; None if it never was."""
    due_at: float = 0.0
    """When the next backup is due."""
    deletion_failure: str = ""
    """Why the last deletion of an old backup failed; "" if it did not."""
    failures: int = 0
    """How many backups have failed in a row."""
    failure: str = ""
    """Why the last backup failed."""
    avoided_until: Mapping[str, float] = {}
    """Until when to prefer others to a member whose last upload failed, by member name."""
    last: Manifest | None = None
    """The last complete backup that this scheduler took, while the target has it."""
    last_started_at: float | None = None
    """When `last` began, on the monotonic clock; None if that is unknown."""
    last_completed_at: float | None = None
    """When `last` was completed, on the same clock."""
    completed_count: int = 0
    """How many backups have been completed since this scheduler started."""
    failed_count: int = 0
    """How many backups have failed since this scheduler started."""


@frozen(kw_only=True)
class EndingsView:
    """Which earlier clusters with this framework name have ended.

    A timeline is one cluster's series of backups.  An origin is the hash of a framework ID, which
    is part of each backup's name.
    """

    unended: tuple[Manifest, ...] = ()
    """The newest backup of each timeline that never ended, in the last list of backups."""
    ended_origins: frozenset[str] = frozenset()
    """The origins that were uninstalled or forgotten, according to the record store."""
    served_origins: frozenset[str] = frozenset()
    """The origins that have served and not ended, according to notes that outlast the record."""
    marked_origins: frozenset[str] = frozenset()
    """The origins that this scheduler has marked as ended at the target."""
    reading_since: float | None = None
    """When this scheduler began to read the target for a bootstrap; None if it never did."""
    marker_deadline: float | None = None
    """Until when an uninstall or a forget waits for this cluster's end marker to be stored."""


@frozen(kw_only=True)
class CheckView:
    """The periodic checks that the target has everything that a restore needs."""

    outdated: bool = False
    """Whether the target has changed since the command in progress began."""
    list_at: float = 0.0
    """The earliest time to list more folders of the change log."""
    due_at: float = 0.0
    older_backup_index: int = 0
    """Selects the older backup that is checked too, so that each is checked in turn."""
    fault: str = ""
    """Why the newest moment cannot be restored as configured; "" if it can."""
    lost_backup: str = ""
    """The name of the newest backup, if the target has lost it."""
    repair_attempts: int = 0
    """How many backups in a row were taken to repair a fault."""
    failures: int = 0
    """How many checks in a row could not be run."""
    failure: str = ""


@frozen(kw_only=True)
class DrillView:
    """The restore drills, which test a backup by restoring it into a scratch etcd."""

    last: Drill | None = None
    """The result of the last drill."""
    saved: bool = False
    """Whether that result is stored at the target."""
    failure: str = ""
    """Why the last drill could not be run; "" if it could."""
    failures: int = 0
    retry_at: float = 0.0
