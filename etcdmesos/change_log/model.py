"""What the follower knows, hears and asks for."""

from __future__ import annotations

import math
from collections.abc import Collection, Mapping

from attrs import evolve, frozen

from etcdmesos.backups.changes import Extent, Users
from etcdmesos.backups.history import merged, run_from
from etcdmesos.backups.manifest import Manifest
from etcdmesos.backups.suspect import SuspectLog
from etcdmesos.statemachine.context import Stateful, changed
from etcdmesos.statemachine.step import Command, Event, Paced

SEGMENT_BYTES = 8 * 1024 * 1024
"""A segment ends with the revision that takes it above this."""


@frozen(kw_only=True)
class Watched:
    """The member to read changes from."""

    name: str
    client_url: str
    outside: bool = False
    revision: int
    """The newest that it has reported."""


@frozen(kw_only=True)
class Situation:
    """What the scheduler tells the follower."""

    interval: float = 10.0
    """A write is stored within so many seconds."""
    cluster_id: str = ""
    member: Watched | None = None
    """None if no member answers."""
    serving: bool = False
    base: Manifest | None = None
    """The newest backup of this cluster; new segments follow it.  None while any is suspect."""
    previous: Manifest | None = None
    """This cluster's backup before `base`."""
    suspect: tuple[SuspectLog, ...] = ()
    """Parts of this cluster's log that have yet to be marked at the target."""
    public_keys: tuple[str, ...] = ()
    backing_up: bool = False
    closed_at: int = 0
    """The cluster's last revision, if it was stopped for good; else 0."""


@frozen(kw_only=True)
class TailState:
    """The revisions in the scheduler's memory: those above `after`, up to `last`."""

    after: int
    last: int
    stored: int
    """The next segment begins above this one."""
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
    def unstored(self) -> bool:
        """Whether revisions or TTLs wait to be stored."""
        return self.last > self.stored or self.unstored_ttls


# Commands


@frozen(kw_only=True)
class FollowerCommand(Command):
    """Base of the commands that go to the change log's port."""

    cluster_id: str


@frozen(kw_only=True)
class ReadChanges(FollowerCommand, Paced):
    """Keep a watch on this member, and say how far it is.  Ends in ChangesRead, ChangesMissed or a
    failure."""

    client_url: str
    outside: bool
    restart_at: int = 0
    """Drop what is in memory, and begin above this revision; 0 to go on."""


@frozen(kw_only=True)
class DiscardChanges(FollowerCommand):
    """Stop the watch, and drop what is in memory.  Ends in ChangesDiscarded."""


@frozen(kw_only=True)
class OpenLog(FollowerCommand, Paced):
    """List the folder of `base`, and copy into it the segments that went to that of `previous`
    while it was taken.  Ends in LogOpened or a failure."""

    base: Manifest
    previous: Manifest | None
    public_keys: tuple[str, ...] = ()
    """Segments in this folder are encrypted for these keys."""


@frozen(kw_only=True)
class StoreSegment(FollowerCommand, Paced):
    """Store and verify the next segment.  Ends in SegmentStored or a failure."""

    backup: str
    closed: bool = False


@frozen(kw_only=True)
class RequestBackup(Command):
    """Have the scheduler take a backup soon."""


# Events


@frozen(kw_only=True)
class FollowerEvent(Event):
    """Base of what the change log's port says."""

    cluster_id: str


@frozen(kw_only=True)
class ChangesRead(FollowerEvent):
    """The watch runs."""

    ends = ReadChanges
    tail: TailState


@frozen(kw_only=True)
class ChangesMissed(FollowerEvent):
    """The member cannot send the next revision."""

    ends = ReadChanges
    tail: TailState


@frozen(kw_only=True)
class ReadingFailed(FollowerEvent):
    """The watch has ended, or the member does not answer."""

    ends = ReadChanges
    tail: TailState
    reason: str


@frozen(kw_only=True)
class ChangesDiscarded(FollowerEvent):
    """No revision is left in memory."""

    ends = DiscardChanges


@frozen(kw_only=True)
class LogOpened(FollowerEvent):
    """The folder of `backup` takes segments."""

    ends = OpenLog
    backup: str
    logs: Mapping[str, tuple[Extent, ...]]
    """For that backup and the previous one: the runs of its segments."""
    segments: int
    """How many `backup` has."""


@frozen(kw_only=True)
class SegmentStored(FollowerEvent):
    """A segment was read back, and is sound."""

    ends = StoreSegment
    backup: str
    extent: Extent
    tail: TailState


@frozen(kw_only=True, slots=False)
class Follower(Stateful):
    """Nothing of it is saved: the next scheduler finds all it needs at the target."""

    phase: str = "waiting"
    situation: Situation = Situation()
    cluster_id: str = ""
    """The cluster that is followed."""

    tail: TailState | None = None
    read_at: float = -math.inf
    missed: bool = False
    """The watch cannot go on from the tail's last revision."""
    read_failure: str = ""

    began_at: float = math.inf
    """Up to this revision, the stored log may have been read from any member."""
    sources: Mapping[str, int] = {}
    """By member, the revision at which it was last watched."""
    discarded: tuple[SuspectLog, ...] = ()
    """The suspect parts of which nothing is in memory or on its way to the target."""
    emptied: bool = False
    """Whether DiscardChanges has ended."""
    needs_new_base: bool = False
    """Whether no backup was taken since a part of the log became suspect."""

    base: Manifest | None = None
    """The backup whose folder is open."""
    runs: tuple[Extent, ...] = ()
    """Of the segments in that folder."""
    older: Mapping[str, tuple[Extent, ...]] = {}
    """The same by backup, for the other folders that have been listed.  It changes rarely."""
    segments: int = 0
    base_users: Users | None = None
    refilled: bool = False
    """Whether it was tried to read the revisions that are missing after `base`."""

    unstored_since: float | None = None
    store_asked_at: float = -math.inf
    stored_users: Users | None = None
    stored_until: float = 0.0
    """The Unix time at which the last segment that it stored ends."""
    store_failure: str = ""
    complete_at: float = 0.0
    """When every revision was last known to be restorable, or following began."""
    complete_until: float = 0.0
    """The same in Unix time."""

    marked: bool | None = None
    """Whether the last segment that it stored is marked as closed; None if that is not certain."""
    reading_closed_at: int = 0
    read_closed_at: int = 0
    """`closed_at` when the last read began, and the last successful one: only such a read shows the
    closed cluster's users."""

    requests: int = 0
    """How many backups it has requested in quick succession."""
    requested_at: float = -math.inf

    def may_have_read(self, member: str, after: int) -> bool:
        """Whether any of the log that follows revision `after` may be from that member."""
        return self.began_at > after or self.sources.get(member, -1) >= after

    @property
    def logs(self) -> Mapping[str, tuple[Extent, ...]]:
        """`older` and `runs` together."""
        return self.older if self.base is None else {**self.older, self.base.name: self.runs}

    def with_older(self, logs: Mapping[str, tuple[Extent, ...]]) -> Follower:
        """With these listings, except for one of the open folder."""
        older = {**self.older, **logs}
        older.pop(self.base.name if self.base else "", None)
        return self if older == self.older else changed(self, {"older": older})

    def without_older(self, backups: Collection[str]) -> Follower:
        """Without the listings of these backups' folders."""
        older = {name: runs for name, runs in self.older.items() if name not in backups}
        return changed(self, {"older": older}) if backups else self

    def without_base(self) -> Follower:
        """The backup whose folder is open is gone."""
        return changed(self, {"base": None, "runs": (), "complete_until": 0.0})

    def with_remains(self, stored: Extent, remains: tuple[Extent, ...]) -> Follower:
        """Only `remains` are left of the run `stored`.  What was stored since then still counts."""
        since = [
            run if run.after > stored.last else evolve(run, after=stored.last, since=stored.until)
            for run in self.runs
            if (run.last, run.until) > (stored.last, stored.until)
        ]
        return changed(self, {"runs": merged((*remains, *since)), "complete_until": 0.0})

    @property
    def run(self) -> Extent | None:
        """The stored segments that continue `base` without a gap."""
        base = self.base
        return None if base is None else run_from(self.runs, base.revision)

    @property
    def end(self) -> int:
        """The newest revision that `base` and the stored segments can restore; 0 without one."""
        run, base = self.run, self.base
        return run.last if run is not None else base.revision if base is not None else 0
