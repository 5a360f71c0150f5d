"""What is known about backups, freeing space and restores: in the model, never on record."""

from __future__ import annotations

import enum
import math
from collections.abc import Mapping
from typing import Self

from attrs import evolve, field, frozen

from etcdmesos.backups.drill import Drill
from etcdmesos.backups.manifest import Catalogue, Manifest
from etcdmesos.backups.source import Source
from etcdmesos.cluster.reason import Reason
from etcdmesos.cluster.state.restore import RestorePoint, RestoreStage
from etcdmesos.etcd.hashes import Comparison, DataHash
from etcdmesos.etcd.members import Alarm, FoundCluster
from etcdmesos.etcd.users import Users
from etcdmesos.protocol.orders import (
    BackupReport,
    CertificateReport,
    Kept,
    Report,
    Sending,
    UploadTarget,
)

# What is known about backups: part of the model, but never on record.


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


@frozen(kw_only=True)
class LeftoverView:
    """What this scheduler has observed about the task of a leftover."""

    report: Report | None = None
    sent_at: float | None = None
    """When the present order was last sent; None if it never was."""
    holds: int = 0
    """How many orders to stop etcd it has not confirmed."""
    ended_at: float = 0.0
    ask_at: float = 0.0
    """When to ask Mesos for the task's state (again)."""
    upload_at: float = 0.0
    failed_uploads: int = 0
    upload_failure: str = ""
    export: Sending = Sending.UNDER_WAY
    """The state of the copy of its snapshot from its volume into its sandbox."""


@frozen(kw_only=True)
class Omission:
    """A voter has had no verdict in consecutive comparisons."""

    since: float
    count: int = 0
    reason: str = ""


@frozen(kw_only=True)
class ComparisonView:
    """What is known about the comparisons of the members' data."""

    due_at: float = 0.0
    asked_at: float = -math.inf
    """When the last comparison began."""
    tried_at: float = -math.inf
    """When the last one began that has ended, with or without a result."""
    failure: str = ""
    """Why that one has no result; "" if it has one."""
    repeats: int = 0
    """How many in a row have decided nothing."""
    last: Comparison = field(factory=Comparison)
    """The last result."""
    last_asked_at: float = -math.inf
    """When the comparison with that result began."""
    cluster_id: str = ""
    """The cluster of that result."""
    confirmed: frozenset[str] = frozenset()
    """The members that differed in that result for the second time."""
    verified: Mapping[str, tuple[int, float]] = {}
    """By member of that cluster, at which revision and when it last agreed with a majority."""
    stored: DataHash | None = None
    """The majority's hash that was last stored in the change log."""
    omitted: Mapping[str, Omission] = {}
    """The voters that have no verdict in that result."""
    split: bool = False
    """Twice in a row, members differed and no majority agreed."""
    watched: tuple[tuple[Alarm, ...], tuple[str, ...]] | None = None
    """While corruption is being repaired: the CORRUPT alarms, and the voters that serve."""
    changed_at: float = 0.0
    """When that last changed."""


# What is known about freeing space: part of the model, but never on record.


@frozen(kw_only=True)
class Defragmented:
    """One member's database before and after, in bytes."""

    member: str
    before: int
    after: int
    quota: int
    """The size at which etcd refuses writes; 0 if it is not known."""

    @property
    def freed(self) -> int:
        """The file shrank by this many bytes.  It may grow instead, because the member applies the
        writes that it missed before it reports its size."""
        return max(0, self.before - self.after)


@frozen(kw_only=True)
class DefragRun:
    """The last or present run that frees space."""

    began: float
    revision: int
    """The history before this revision is deleted; 0 in an early run."""
    early: bool = False
    """The run began before the quota was reached.  It only reclaims free pages."""
    left: tuple[str, ...]
    """Members that have yet to be defragmented."""
    since: float
    """When the last step ended."""
    done: tuple[Defragmented, ...] = ()
    disarmed: tuple[Alarm, ...] = ()
    outcome: Reason | None = None
    """The result; None while it is under way."""
    failed: bool = False

    @property
    def under_way(self) -> bool:
        return self.outcome is None


@frozen(kw_only=True)
class Rollback:
    """The operator wants a living cluster set back to a backup; no member was stopped yet."""

    source: Source
    older: bool = False
    """Whether an older backup may be used if the newest is damaged."""
    since: float
    seen_at: float = 0.0
    """When this was last looked after."""
    refused: Mapping[str, str] = {}
    """By backup: why it can't be restored."""
    point: RestorePoint | None = None
    """The backup, once it was read back and is sound."""
    saving_since: float | None = None
    """When a backup of the cluster as it is was asked for."""
    failed_before: int = 0
    """How many backups had failed by then."""
    failure: str = ""
    """Why it was given up; "" if it was not."""


# What this scheduler knows about the change log during a reseed.


@frozen(kw_only=True)
class Continuation:
    """How the change log continues a snapshot of revision `after`."""

    after: int
    last: int
    """It has every revision up to this one; `after` if it adds nothing."""
    end: int
    """Its newest revision, if that is beyond a gap or a damaged segment; else `last`."""
    size: int = 0
    """About how many bytes the revisions up to `last` have."""
    stored: bool = False
    """Whether the backup target was read, and not only the scheduler's memory."""
    damage: str = ""
    """The segment that ends it at `last`, and what is wrong with it."""


@frozen(kw_only=True)
class LogSearch:
    """What was found in the change log for the best candidate."""

    attempt: tuple[int, int]
    """The epoch and the generation in which it was found."""
    member: str
    found: Continuation
    failure: str = ""
    """Why the backup target could not be read."""


@frozen(kw_only=True)
class UnreadBackup:
    """A backup that is newer than every survivor, and could not be read."""

    source: Source
    revision: int
    """With its change log."""
    survivor: str
    """The best one."""
    survivor_revision: int
    failure: str


# What this scheduler knows about the restore under way that is not on record.


@frozen(kw_only=True)
class RestoreView:
    """This scheduler's progress in the present stage of a restore."""

    stage: tuple[int, int, RestoreStage] | None = None
    """The number of attempts, the generation and the stage."""
    since: float = 0.0
    """Since when this scheduler has watched it without a break."""
    seen_at: float = 0.0
    again_at: float = 0.0
    """The earliest time for the next command or attempt."""
    url: str = field(default="", repr=False)
    """The address at which the member fetches the backup; "" until there is one."""
    order_at: float = 0.0
    """When to send the member its order (again)."""
    failure: str = ""
    """Why no address could be created."""
    earlier_members: frozenset[str] = frozenset()
    """Members of this cluster from before the record was lost, whose volumes were offered."""


# Are there too many elections, without a member that started or ended?


RISES = 3
WINDOW = 900.0
"""Seconds.  etcd's own alert (etcdHighNumberOfLeaderChanges) fires at 4 changes in 15 minutes."""


@frozen(kw_only=True)
class Terms:
    """The highest raft term seen, and when it rose lately."""

    highest: int = 0
    rises: tuple[float, ...] = ()
    """The times of the last RISES + 1 new terms."""

    def seeing(self, term: int, now: float) -> Self:
        """These terms after `term` was seen at `now`."""
        if term <= self.highest:
            return self
        # The first term seen is not counted: it is not known when it began.
        by = min(term - self.highest, RISES + 1) if self.highest else 0
        return evolve(self, highest=term, rises=(*self.rises, *[now] * by)[-RISES - 1 :])

    def explained(self) -> Self:
        """These terms after a member started or ended, which explains the elections so far."""
        return evolve(self, rises=())

    def flapping(self, now: float) -> bool:
        """Whether the term rose by more than RISES within the last WINDOW."""
        return len(self.rises) > RISES and now - self.rises[0] <= WINDOW


# What is known about a living cluster that is to be taken in, before any of it is on record.


@frozen(kw_only=True)
class AdoptionView:
    """The last look at it."""

    found: FoundCluster | None = None
    found_at: float = 0.0
    failure: str = ""
    """Why nothing was found."""
    failed_learners: int = 0
    """How many learners in a row failed to take the place of an external member."""


@frozen(kw_only=True)
class ClosingView:
    """How etcd answered about the alarm that closes the cluster."""

    failure: str = ""
    """Why the last request failed."""
    refusal: str = ""
    """Why closing was given up."""
    disarm_answered: bool = False
    """Whether etcd has answered the request to disarm it, since reopening began."""


@frozen(kw_only=True)
class CertificateView:
    """What one executor has reported about its certificates."""

    epoch: int
    """The view is void in a later epoch, because another scheduler may have renewed them."""
    report: CertificateReport | None = None
    clock_offset: float = 0.0
    """The agent's clock was this many seconds ahead when the report arrived."""
    asked_at: float = -math.inf
    times_asked: int = 0
