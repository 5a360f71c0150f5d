"""What the record contains about restoring: the restore under way or given up, and the successful
ones.

Values only.  Times are Unix times.
"""

from __future__ import annotations

import enum
from collections.abc import Mapping

from attrs import frozen

from etcdmesos.backups.moment import Moment
from etcdmesos.backups.source import Source


class RestoreStage(enum.Enum):
    """The stages of a restore; each is recorded before any of its commands are sent."""

    CHOOSING = "choosing"
    """The backup is looked for and checked; nothing is launched."""
    LAUNCHING = "launching"
    """The backup is sound; the scheduler waits for an offer with room for a member."""
    FETCHING = "fetching"
    """One member is launched without data, and fetches it."""
    SEEDING = "seeding"
    """That member restores it as a new cluster, which is watched until it serves."""
    ENDING = "ending"
    """The attempt failed, and its member is being killed."""
    FAILED = "failed"
    """Given up until the operator tries again."""


@frozen(kw_only=True)
class RestorePoint:
    """The snapshot that is restored."""

    name: str
    """The backup's name, or the path that it was made from."""
    revision: int
    """The newest revision that it certainly contains."""
    taken_at: float
    size: int
    """In bytes."""
    sha256: str
    path: str = ""
    """Its path on the scheduler's host, if it is not a backup at the target."""
    etcd_version: str = ""
    """The version of the etcd that it was taken from; "" if that is not known."""
    moment: Moment | None = None
    """The revision and time that the change log has moved the backup to; None if it has not.  The
    other fields describe the result."""
    closed: bool = False
    """The cluster was stopped for good at this revision, so no write is missing."""
    caveat: str = ""
    """How it differs from the cluster at that moment; "" if it does not."""
    without_leased: bool = False
    """Its leases and their keys were removed.  The size and the hash describe the result."""
    without_alarms: bool = False
    """The same for its alarms."""


@frozen(kw_only=True)
class Restore:
    """A cluster is to be made from a backup."""

    source: Source
    stage: RestoreStage
    began: float
    why: str
    """Why it was begun, in words."""
    by_operator: bool = False
    older: bool = False
    """Whether an older backup may be used if the newest is damaged."""
    point: RestorePoint | None = None
    bump: int = 0
    """By how much revisions are raised."""
    generation: int = 0
    """The generation of the last attempt, higher than any before; 0 before the first attempt."""
    attempts: int = 0
    """How many attempts have failed."""
    failure: str = ""
    """Why the last one failed."""
    refused: Mapping[str, str] = {}
    """By backup: why it can't be restored."""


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
    """How the result differs from the cluster at that moment; "" if it does not."""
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
class Restored:
    """A successful restore, with what an operator has to know about it."""

    generation: int
    at: float
    source: str
    """The backup's name, or the path."""
    taken_at: float
    revision: int
    """Writes after this revision are missing."""
    bump: int
    highest_revision: int
    """The highest revision ever seen in the cluster before; 0 if there was none."""
    why: str
    by_operator: bool
    member: str
    past: tuple[str, ...]
    """The members of the former cluster, and where their data is until Mesos deletes it."""
    before: str = ""
    """The backup of the former cluster that leads back, if that was alive; else ""."""
    former: str = ""
    """CLOSED or NOT_CLOSED; "" if the cluster was this scheduler's own, or there is no log."""
    unacknowledged: bool = False
    """It may have lost writes, and no operator has acknowledged that yet."""
    details: RestoreDetails = NO_DETAILS


CLOSED, NOT_CLOSED = "closed", "not closed"
"""A closed cluster had no later write.  One that was not closed may still be taking writes."""
