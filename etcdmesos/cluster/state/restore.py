"""The state of a restore, which starts a new cluster from a backup.

The record stores the current or abandoned restore (`Restore`) and the successful ones
(`CompletedRestore`), with Unix times.  `Rollback` and `RestoreView` are kept only in memory.
"""

import enum
from collections.abc import Mapping

from attrs import field, frozen

from etcdmesos.backups.moment import Moment
from etcdmesos.backups.source import Source
from etcdmesos.protocol.orders import PrepareSeed


class RestoreStage(enum.Enum):
    """A restore passes through these stages.  Each is saved before its commands are sent."""

    CHOOSING = "choosing"
    """The scheduler finds and checks the backup, and launches nothing."""
    LAUNCHING = "launching"
    """The backup is intact, and the scheduler waits for an offer that fits a member."""
    FETCHING = "fetching"
    """One member is launched without data, and fetches the backup."""
    SEEDING = "seeding"
    """The member restores the backup as a new cluster, which is probed until it serves."""
    ENDING = "ending"
    """The attempt failed, and its member is being killed."""
    FAILED = "failed"
    """The restore is abandoned until the operator retries it."""


@frozen(kw_only=True)
class RestorePoint:
    """A restore point describes the snapshot that is restored."""

    name: str
    """The name is that of the backup, or the path that the snapshot was made from."""
    revision: int
    """The snapshot contains at least this revision."""
    taken_at: float
    size: int
    """The size is in bytes."""
    sha256: str
    path: str = ""
    """A snapshot that is not a backup at the target has this path on the scheduler's host."""
    etcd_version: str = ""
    """This version of etcd took the snapshot.  The version is "" if it is unknown."""
    moment: Moment | None = None
    """If set, the change log moved the backup to this moment.  Other fields describe the result."""
    closed: bool = False
    """The cluster was closed at this revision, so no write is missing."""
    caveat: str = ""
    """If set, this text says how the snapshot differs from the cluster at that moment."""
    without_leased: bool = False
    """The leases and their keys were removed.  The size and the hash describe the result."""
    without_alarms: bool = False
    """The alarms were removed.  The size and the hash describe the result."""


@frozen(kw_only=True)
class Restore:
    """A restore creates a cluster from a backup."""

    source: Source
    stage: RestoreStage
    began: float
    why: str
    """This text tells the operator why the restore began."""
    by_operator: bool = False
    allow_older: bool = field(default=False, metadata={"stored_as": "older"})
    """An older backup may be used if the newest is damaged."""
    point: RestorePoint | None = None
    bump: int = 0
    """The restore raises the revision by this amount."""
    generation: int = 0
    """Each attempt gets a higher generation than any before.  It is 0 before the first attempt."""
    attempts: int = 0
    """This many attempts have failed."""
    failure: str = ""
    """This text says why the last attempt failed."""
    refused: Mapping[str, str] = {}
    """Each entry says why the named backup cannot be restored."""


@frozen(kw_only=True)
class SkippedBackup:
    """A newer backup, or a segment of the change log, that a restore could not use."""

    name: str
    reason: str


@frozen(kw_only=True)
class RestoreDetails:
    """How a restore differs from a plain restore of the requested snapshot."""

    point_in_time: bool = False
    """Whether the change log moved the backup to another revision."""
    caveat: str = ""
    """How the result differs from the cluster at that moment, and what the undo may lack."""
    without_leased: bool = False
    """Whether leases and their keys were left out."""
    skipped: tuple[SkippedBackup, ...] = ()

    @classmethod
    def of(cls, point: RestorePoint, refused: Mapping[str, str]) -> RestoreDetails:
        """Describe a restore of `point`.  `refused` has the reason for each skipped backup."""
        return cls(
            point_in_time=point.moment is not None,
            caveat=point.caveat,
            without_leased=point.without_leased,
            skipped=tuple(SkippedBackup(name=name, reason=why) for name, why in refused.items()),
        )


NO_DETAILS = RestoreDetails()


@frozen(kw_only=True)
class CompletedRestore:
    """The record keeps these facts about a successful restore for the operator."""

    generation: int
    at: float
    source: str
    """The source is a backup's name or a path."""
    taken_at: float
    revision: int
    """Writes after this revision are missing."""
    bump: int
    highest_revision: int
    """No higher revision was seen before the restore.  The value is 0 without a former cluster."""
    why: str
    by_operator: bool
    member: str
    former_data_locations: tuple[str, ...] = field(metadata={"stored_as": "past"})
    """Each entry names a former member, and says where its data is until Mesos deletes it."""
    undo_backup: str = field(default="", metadata={"stored_as": "before"})
    """This backup undoes the restore.  The name is "" unless the former cluster was running."""
    former_cluster_state: str = field(default="", metadata={"stored_as": "former"})
    """The former cluster was CLOSED or NOT_CLOSED.

    The value is "" if that cluster was this scheduler's own, or had no change log.
    """
    unacknowledged: bool = False
    """The restore may have lost writes, and no operator has acknowledged that yet."""
    details: RestoreDetails = NO_DETAILS


CLOSED, NOT_CLOSED = "closed", "not closed"
"""A closed cluster had no later write.  One that was not closed may still be taking writes."""


@frozen(kw_only=True)
class SeedPreparation:
    """A member restores a rollback's backup into a spare folder, before any member is stopped."""

    member: str
    since: float
    order: PrepareSeed | None = None
    """None until the backup has a download URL."""
    send_at: float = 0.0


@frozen(kw_only=True)
class Rollback:
    """The operator's request to roll a running cluster back to a backup, until members stop."""

    source: Source
    allow_older: bool = False
    """Whether an older backup may be used if the newest is damaged."""
    since: float
    seen_at: float = 0.0
    """When the scheduler last worked on the request."""
    refused: Mapping[str, str] = {}
    """Why each rejected backup cannot be restored, by backup name."""
    point: RestorePoint | None = None
    """The backup to restore, once it was read back and found intact."""
    preparing: SeedPreparation | None = None
    unprepared: Mapping[str, str] = {}
    """Why each member that was tried could not prepare the seed."""
    undo_requested_at: float | None = None
    """When the undo backup, which saves the cluster's current data, was requested."""
    failed_backups_before: int = 0
    """How many backups had failed by then."""
    failure: str = ""
    """Why the rollback was abandoned, or "" if it was not."""


@frozen(kw_only=True)
class RestoreView:
    """This scheduler's progress in the current stage of a restore."""

    stage: tuple[int, int, RestoreStage] | None = None
    """The number of attempts, the generation and the stage that the other fields refer to."""
    since: float = 0.0
    """Since when this scheduler has continuously observed that stage."""
    seen_at: float = 0.0
    """When the scheduler last checked the stage."""
    retry_at: float = 0.0
    """The earliest time for the next command or attempt."""
    url: str = field(default="", repr=False)
    """The temporary URL from which the member fetches the backup; "" until there is one."""
    send_command_at: float = 0.0
    """When to send the command to the member's executor, or repeat it."""
    failure: str = ""
    """Why the URL could not be created."""
    earlier_members: frozenset[str] = frozenset()
    """Members of this cluster from before the record was lost, whose volumes were offered."""
    pending: Restore | None = None
    """A restore that must read its source before it may stop the members' tasks.

    It is not saved, because it has changed nothing yet.
    """
