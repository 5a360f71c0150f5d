"""The model, commands and events of the follower, which writes the change log."""

import math
from collections.abc import Collection, Mapping

from attrs import evolve, frozen

from etcdmesos.backups.changes import Extent, Users
from etcdmesos.backups.history import gapless_extent_at, merge_extents
from etcdmesos.backups.manifest import Manifest
from etcdmesos.backups.suspect import SuspectLog
from etcdmesos.statemachine.context import Stateful, with_fields
from etcdmesos.statemachine.step import Command, Event, Paced

SEGMENT_BYTES = 8 * 1024 * 1024
"""A segment ends with the revision that takes it above this size."""


@frozen(kw_only=True)
class MemberToWatch:
    """The member to read changes from."""

    name: str
    client_url: str
    outside: bool = False
    """Whether it is an external member, which runs outside Mesos."""
    revision: int
    """The newest revision that the member has reported."""


@frozen(kw_only=True)
class ClusterFacts:
    """The facts about the cluster that the scheduler passes to the follower."""

    interval: float = 10.0
    """Each write must be stored within this many seconds."""
    cluster_id: str = ""
    member: MemberToWatch | None = None
    """The member to watch; None if no member answers."""
    serving: bool = False
    newest_backup: Manifest | None = None
    """This cluster's newest backup, which new segments follow; None while the log is suspect."""
    previous_backup: Manifest | None = None
    """This cluster's backup before `newest_backup`."""
    suspect: tuple[SuspectLog, ...] = ()
    """The suspect parts of this cluster's log that have yet to be marked at the target."""
    public_keys: tuple[str, ...] = ()
    backing_up: bool = False
    """Whether a backup is requested, is in progress, or has failed and will be retried."""
    closed_revision: int = 0
    """The cluster's last revision if it is closed, or else 0."""


@frozen(kw_only=True)
class TailState:
    """The state of the tail: the revisions in the scheduler's memory, above `after` up to
    `last`."""

    after: int
    last: int
    stored: int
    """The next segment begins after this revision."""
    unstored_bytes: int
    until: float
    """The last Unix time at which `last` was known to be the cluster's revision."""
    users: Users | None
    awaits_ttls: bool = False
    """Whether etcd has yet to give the TTL of a lease."""
    unstored_ttls: bool = False
    """Whether TTLs have arrived for revisions that were stored without them."""
    clock_step: float = 0.0
    """By how many seconds the system clock is ahead of the log's clock."""
    unstored_step: bool = False
    """Whether a step of the system clock has begun or ended since the last segment."""

    @property
    def has_unstored_changes(self) -> bool:
        """Return whether revisions or TTLs are waiting to be stored."""
        return self.last > self.stored or self.unstored_ttls


# Commands


@frozen(kw_only=True)
class FollowerCommand(Command):
    """Base of the commands that go to the change log's port."""

    cluster_id: str


@frozen(kw_only=True)
class ReadChanges(FollowerCommand, Paced):
    """Keep a watch on this member, and report how far it has got.

    The result is ChangesRead, ChangesMissed or a failure.
    """

    client_url: str
    outside: bool
    restart_at: int = 0
    """Unless this is 0, drop the revisions in memory, and restart the watch after this one."""


@frozen(kw_only=True)
class DiscardChanges(FollowerCommand):
    """Stop the watch, and drop the revisions in memory.  The result is ChangesDiscarded."""


@frozen(kw_only=True)
class OpenLog(FollowerCommand, Paced):
    """Prepare the folder of the backup `base` for new segments.

    List that folder, and copy into it the segments that went to the folder of `previous` while
    `base` was being taken.  The result is LogOpened or a failure.
    """

    base: Manifest
    previous: Manifest | None
    public_keys: tuple[str, ...] = ()
    """Segments in this folder are encrypted for these keys."""


@frozen(kw_only=True)
class StoreSegment(FollowerCommand, Paced):
    """Store and verify the next segment.  The result is SegmentStored or a failure."""

    backup: str
    closed: bool = False


@frozen(kw_only=True)
class RequestBackup(Command):
    """Ask the scheduler to take a backup soon."""


# Events


@frozen(kw_only=True)
class FollowerEvent(Event):
    """Base of the events that the change log's port reports."""

    cluster_id: str


@frozen(kw_only=True)
class ChangesRead(FollowerEvent):
    """The watch is running."""

    ends = ReadChanges
    tail: TailState


@frozen(kw_only=True)
class ChangesMissed(FollowerEvent):
    """The member cannot send the next revision, because it has compacted it."""

    ends = ReadChanges
    tail: TailState


@frozen(kw_only=True)
class ReadingFailed(FollowerEvent):
    """The watch has stopped, or the member does not answer."""

    ends = ReadChanges
    tail: TailState
    reason: str


@frozen(kw_only=True)
class ChangesDiscarded(FollowerEvent):
    """No revision is left in memory."""

    ends = DiscardChanges


@frozen(kw_only=True)
class LogOpened(FollowerEvent):
    """The folder of `backup` is ready for segments."""

    ends = OpenLog
    backup: str
    logs: Mapping[str, tuple[Extent, ...]]
    """The runs of segments in the folders of that backup and the previous one, by backup name."""
    segments: int
    """The number of segments in the folder of `backup`."""


@frozen(kw_only=True)
class SegmentStored(FollowerEvent):
    """A segment was stored, read back and found intact."""

    ends = StoreSegment
    backup: str
    extent: Extent
    tail: TailState


@frozen(kw_only=True, slots=False)
class Follower(Stateful):
    """The follower's state.  It is not saved: the next scheduler finds all it needs at the target.

    A run is a series of stored segments without a gap, described by one Extent.
    """

    phase: str = "waiting"
    cluster: ClusterFacts = ClusterFacts()
    cluster_id: str = ""
    """The cluster that is followed."""

    tail: TailState | None = None
    read_at: float = -math.inf
    history_compacted: bool = False
    """Whether the watch cannot continue from the tail's last revision, due to a compaction."""
    read_failure: str = ""

    first_watched_revision: float = math.inf
    """The revision at which this follower began.  Older segments may be from any member."""
    sources: Mapping[str, int] = {}
    """The revision at which each member was last watched, by member name."""
    discarded: tuple[SuspectLog, ...] = ()
    """The suspect parts whose revisions are no longer in memory or being sent to the target."""
    tail_dropped: bool = False
    """Whether DiscardChanges has completed."""
    needs_new_base: bool = False
    """Whether no backup was taken since a part of the log became suspect."""

    base: Manifest | None = None
    """The backup whose folder is open."""
    runs: tuple[Extent, ...] = ()
    """The runs of segments in that folder, oldest first."""
    older: Mapping[str, tuple[Extent, ...]] = {}
    """The runs in the other folders that have been listed, by backup name.  They change rarely."""
    segments: int = 0
    """The number of segments in the open folder."""
    base_users: Users | None = None
    """The state of etcd's users in `base`, or else the first state that the watch reported."""
    refill_tried: bool = False
    """Whether the follower has tried to read the revisions that are missing after `base`."""

    unstored_since: float | None = None
    store_requested_at: float = -math.inf
    stored_users: Users | None = None
    stored_until: float = 0.0
    """The Unix time at which the last segment that this follower stored ends."""
    store_failure: str = ""
    complete_at: float = 0.0
    """When every revision was last known to be restorable, or following began."""
    complete_until: float = 0.0
    """The Unix time up to which every revision is known to be restorable."""

    closed_mark_stored: bool | None = None
    """Whether the last segment that this follower stored is marked as closed; None if unknown."""
    reading_closed_at: int = 0
    """The value of `cluster.closed_revision` when the last read began."""
    read_closed_at: int = 0
    """The same for the last successful read.  Only a read that began after the cluster was closed
    shows its final users."""

    requests: int = 0
    """How many backups the follower has requested in quick succession."""
    requested_at: float = -math.inf

    def may_have_read(self, member: str, after: int) -> bool:
        """Return whether any of the log after revision `after` may have been read from `member`."""
        # An earlier scheduler wrote the log before this one began, and may have watched any member.
        partly_from_earlier_scheduler = self.first_watched_revision > after
        last_watched_revision = self.sources.get(member, -1)  # -1 if it was never watched
        return partly_from_earlier_scheduler or last_watched_revision >= after

    @property
    def logs(self) -> Mapping[str, tuple[Extent, ...]]:
        """Return the known gapless stretches of the change log, by the name of their backup."""
        return self.older if self.base is None else {**self.older, self.base.name: self.runs}

    def with_older_logs(self, logs: Mapping[str, tuple[Extent, ...]]) -> Follower:
        """Return a copy that also knows the stored segments `logs`, keyed by backup name.

        The backup that receives new segments (`base`) is ignored, because `self.runs` tracks those.
        """
        older = {**self.older, **logs}
        if self.base is not None:
            older.pop(self.base.name, None)
        return self if older == self.older else with_fields(self, {"older": older})

    def without_older_logs(self, backups: Collection[str]) -> Follower:
        """Return a copy that has forgotten which segments these older backups have."""
        older = {name: runs for name, runs in self.older.items() if name not in backups}
        return with_fields(self, {"older": older}) if backups else self

    def without_base(self) -> Follower:
        """Return a copy with no backup to store segments for, after the target has lost it."""
        return with_fields(self, {"base": None, "runs": (), "complete_until": 0.0})

    def with_lost_segments(self, stored: Extent, remains: tuple[Extent, ...]) -> Follower:
        """Return a copy that knows that the target has lost segments of the current backup.

        A listing of the target should have shown the segments in `stored`, but showed only
        `remains`.  Segments that were stored after the listing began still count.
        """
        # A run of consecutive segments goes from the revision `after` at the time `since` to the
        # revision `last` at the time `until`.  Keep only the part of each that follows `stored`.
        stored_later = []
        for run in self.runs:
            ends_later = (run.last, run.until) > (stored.last, stored.until)
            overlaps = run.after <= stored.last
            if ends_later and overlaps:
                stored_later.append(evolve(run, after=stored.last, since=stored.until))
            elif ends_later:
                stored_later.append(run)
        runs = merge_extents((*remains, *stored_later))
        # The log is no longer known to be complete up to any time.
        return with_fields(self, {"runs": runs, "complete_until": 0.0})

    @property
    def gapless_extent(self) -> Extent | None:
        """Return the stored segments that continue the backup `base` without a gap, or None."""
        base = self.base
        return None if base is None else gapless_extent_at(self.runs, base.revision)

    @property
    def restorable_revision(self) -> int:
        """Return the newest revision that the backup `base` and its segments can restore, or 0."""
        if self.base is None:
            return 0
        segments = self.gapless_extent
        return self.base.revision if segments is None else segments.last
