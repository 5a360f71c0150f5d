"""TODO."""

from __future__ import annotations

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
    """The target is being prepared."""
    SENDING = "sending"
    """The executor is sending the snapshot."""
    COMPARING = "comparing"
    """The members' data is compared again."""
    COUNTING = "counting"
    """The target's copy is read back."""


@frozen(kw_only=True)
class Survivor:
    """A member without quorum, with the snapshot that a new cluster starts from."""

    member: str
    task_id: str
    kept: Kept
    size: int
    cluster_id: str
    generation: int
    """The generation of the cluster that has lost its quorum; `cluster_id` is that cluster's,
    too."""
    leftover: bool = False
    """It is a former member instead, which has returned after the new cluster had started."""
    undo: bool = False
    """It was stopped for a rollback, which its snapshot undoes."""


@frozen(kw_only=True)
class BackupRun:
    """The backup under way."""

    stage: BackupStage = BackupStage.OPENING
    member: str
    task_id: str
    floor: int
    """The revision that the snapshot must have at least: the newest that clients may have seen or,
    for a survivor, its own."""
    survivor: Survivor | None = None
    """The survivor whose snapshot is sent; None for a snapshot of a running member."""
    ends_at: float
    """When the backup counts as failed."""
    name: str = ""
    taken_at: float = 0.0
    """Unix time."""
    way: UploadTarget | None = field(default=None, repr=False)
    order_at: float = 0.0
    """When to send the executor its order (again)."""
    heard_at: float = 0.0
    report: BackupReport | None = None
    second: bool = False
    """Whether this is the second try, after etcd refused the token."""
    users: Users | None = None
    """What the follower of the change log saw when it was begun."""
    data_hash: DataHash | None = None
    """What the member and a majority reported just before."""
    manifest: Manifest | None = None
    """What is known of the snapshot, once all of it was sent."""
    requests: frozenset[int] = frozenset()
    """The view's `requests` when this backup began.  Its snapshot may be older than later ones."""
    reason: str = ""
    """The view's `reason` when this backup began."""
    before_restore: bool = False
    """The view's `before_restore` when this backup began."""

    @property
    def of_leftover(self) -> bool:
        return self.survivor is not None and self.survivor.leftover

    @property
    def is_undo(self) -> bool:
        """Return whether it saves the data of a member that was stopped for a rollback."""
        return self.survivor is not None and self.survivor.undo


@frozen(kw_only=True)
class BackupView:
    """Everything known about this cluster's backups."""

    catalogue: Catalogue | None = None
    """The list of backups as last read, with what this scheduler has done since; None if it has to
    be read first."""
    look_at: float = 0.0
    run: BackupRun | None = None
    called_off: tuple[str, str] | None = None
    """(task id, name) of a failed backup that the executor has yet to be told about."""
    asked: bool = False
    """A backup is wanted now, whether due or not."""
    reason: str = ""
    """Why the next complete backup was requested; "" if it was not."""
    before_restore: bool = False
    """The next complete backup was requested for a restore of some keys."""
    requests: frozenset[int] = frozenset()
    """The numbers of the operators' requests that are waiting for a backup to end."""
    refused_at: float | None = None
    """When etcd refused the token of the last backup; the next one waits for a new token."""
    survivor: Survivor | None = None
    """The survivor whose snapshot is sent before anything else; tried once."""
    preceding: tuple[str, float] | None = None
    """(the member whose removal waits for a backup, since when)"""
    wanted_since: float | None = None
    """Since when the next backup has waited for a comparison of the members' data."""
    opened_at: float | None = None
    """When the target was last prepared; None if it never was."""
    due_at: float = 0.0
    tidying: str = ""
    """Why the last deletion of an old backup failed; "" if it did not."""
    failures: int = 0
    """How many backups have failed in a row."""
    failure: str = ""
    """Why the last one failed."""
    avoided: Mapping[str, float] = {}
    """By member that could not send its last one: until when others are preferred."""
    last: Manifest | None = None
    """The last complete backup that this scheduler took, while the target has it."""
    last_begun: float | None = None
    """When `last` was begun, by the monotonic clock; None if that is not known."""
    last_ended: float | None = None
    """When it was complete, by the same clock."""
    taken: int = 0
    """Completed since this scheduler started."""
    failed: int = 0
    """Failed since this scheduler started."""


@frozen(kw_only=True)
class EndingsView:
    """Which timelines of this framework name have ended."""

    unended: tuple[Manifest, ...] = ()
    """The newest backup of each timeline that never ended, in the last list of backups."""
    noted: frozenset[str] = frozenset()
    """The origins that were uninstalled or forgotten, according to the record store."""
    marked: frozenset[str] = frozenset()
    """The origins that this scheduler has marked at the target."""
    looking_since: float | None = None
    """When this scheduler began to read the target for a bootstrap; None if it never did."""
    mark_by: float | None = None
    """Until when the end of this cluster waits for its marker."""


@frozen(kw_only=True)
class CheckView:
    """This scheduler's checks of what the backup target really has."""

    outdated: bool = False
    """Whether the target has changed since the command in progress began."""
    list_at: float = 0.0
    """When more log folders may be listed."""
    due_at: float = 0.0
    turn: int = 0
    """Chooses the older backup that is checked, too."""
    fault: str = ""
    """Why the newest moment cannot be restored as configured; "" if it can."""
    lost: str = ""
    """The newest backup, if the target has lost it."""
    repairs: int = 0
    """How many backups in a row were taken after a fault."""
    failures: int = 0
    """How many checks in a row could not be run."""
    failure: str = ""


@frozen(kw_only=True)
class DrillView:
    """This scheduler's restore drills."""

    last: Drill | None = None
    saved: bool = False
    """Whether that result is stored at the target."""
    failure: str = ""
    """Why the last drill could not be run; "" if it could."""
    failures: int = 0
    again_at: float = 0.0
