"""The newest revisions of a cluster, in the scheduler's memory.

They stay after they are stored, so that a reseed needs neither the target nor a private key for
them.  When there are too many, the oldest are dropped, stored or not.
"""

import itertools
import threading
from collections import deque
from collections.abc import Sequence

from etcdmesos.adapters.backups.change_log.log_clock import LogClock
from etcdmesos.adapters.etcd.ttl_queue import TtlQueue
from etcdmesos.backups.changes import (
    ClockStep,
    Extent,
    Revision,
    Segment,
    Ttl,
    Users,
    ttls_by_revision,
)
from etcdmesos.change_log.model import SEGMENT_BYTES, TailState

TAIL_BYTES = 64 * 1024 * 1024
UNWATCHED_SECONDS = 2.5
"""The member is polled every second.

After this long without a response, a revision may be much older than its arrival.
"""
_TICK_SECONDS = 0.001
"""Segments' times are kept to the millisecond."""


class Tail:
    """A thread-safe buffer of consecutive revisions, which tracks how many are stored."""

    def __init__(
        self, cluster_id: str, after: int, clock: LogClock, limit: int = TAIL_BYTES
    ) -> None:
        """Start after the cluster's current revision, `after`.  Keep about `limit` bytes."""
        now = clock.now()
        self.cluster_id = cluster_id
        self.ttls = TtlQueue(self._add_ttls)
        self._clock = clock
        self._max_bytes = limit
        self._lock = threading.Lock()
        self._revisions: deque[Revision] = deque()
        self._bytes = 0
        # The range of revisions in memory, and the range of their times.
        self._base_revision = self._last_revision = after
        self._since = self._until = now
        self._stored_revision, self._stored_until = after, now
        """The revision and the time after which the next segment begins."""
        self._unstored_bytes = 0
        # (Time, etcd's users) for each change of the users.
        self._users: list[tuple[float, Users]] = []
        # (Start, end) of each period in which the watched member did not respond.
        self._silent_periods: deque[tuple[float, float]] = deque()
        self._sent_revision = after
        """The last revision of any segment that may have reached the target."""
        self._late_ttls: list[Ttl] = []
        """The unstored TTLs that arrived for revisions up to `_sent_revision`."""
        self._stored_clock_step: ClockStep | None = None

    def add(self, revisions: Sequence[Revision]) -> None:
        """Append the revisions that follow without a gap, stamped with the current time."""
        with self._lock:
            now = max(self._clock.now(), self._until)  # timestamps must never go back
            for number, _, changes, leases in revisions:
                if number != self._last_revision + 1:
                    continue
                if now > self._until + UNWATCHED_SECONDS:
                    # After such a silence, the write may be much older than its arrival.
                    self._silent_periods.append((self._until, now))
                revision = Revision(number, now, changes, leases)
                self._revisions.append(revision)
                if leases:
                    self.ttls.add(revision)
                self._last_revision, self._until = revision.number, revision.at
                size = revision.size
                self._bytes += size
                self._unstored_bytes += size
            while self._bytes > self._max_bytes and len(self._revisions) > 1:
                self._drop_oldest()

    def _add_ttls(self, ttls: Sequence[Ttl]) -> None:
        """Attach lease TTLs, which are looked up later, to the buffered revisions that use them."""
        with self._lock:
            # If a revision may be uploaded already, the next segment gets its TTLs.
            self._late_ttls += (ttl for ttl in ttls if ttl.revision <= self._sent_revision)
            for number, seconds in ttls_by_revision(ttls).items():
                if (index := number - self._base_revision - 1) >= 0:
                    self._revisions[index] = self._revisions[index].with_ttls(seconds)

    def _drop_oldest(self) -> None:
        """Evict the oldest revision from memory.  If it was not stored yet, the log gets a gap."""
        oldest = self._revisions.popleft()
        self._base_revision, self._since = oldest.number, oldest.at
        size = oldest.size
        self._bytes -= size
        if oldest.number > self._stored_revision:
            # It can no longer be stored, so the next segment must begin after it.
            self._stored_revision, self._stored_until = oldest.number, oldest.at
            self._unstored_bytes -= size
        # Also forget the earlier states of etcd's users, and an earlier period in which the watched
        # member did not respond.
        self._users = list(self._users_between(self._since, float("inf")))
        if self._silent_periods:
            _, period_end = self._silent_periods[0]
            if period_end <= self._since:
                self._silent_periods.popleft()

    def record_poll(self, revision: int, users: Users, at: float) -> None:
        """Record the revision and the etcd users that a member reported when polled at `at`.

        If this buffer already has that revision, it is known to be complete up to that time.
        """
        with self._lock:
            if revision <= self._last_revision:
                self._until = max(self._until, min(at, self._clock.now()))
            if not self._users or self._users[-1][1] != users:
                self._users.append((self._until, users))

    def state(self) -> TailState:
        """Summarize which revisions are in memory, and what still awaits upload."""
        with self._lock:
            step = self._clock.step  # a jump of the system clock, if any
            latest_users = self._users[-1][1] if self._users else None  # of (time, users) pairs
            return TailState(
                after=self._base_revision,
                last=self._last_revision,
                stored=self._stored_revision,
                unstored_bytes=self._unstored_bytes,
                until=self._until,  # when the buffer was last known to be up to date
                users=latest_users,
                awaits_ttls=bool(self.ttls.oldest_revision()),  # etcd has yet to report a TTL
                unstored_ttls=bool(self._late_ttls),  # TTLs arrived after their revisions' upload
                clock_step=step.seconds if step else 0.0,
                unstored_step=step != self._stored_clock_step,
            )

    def next_segment(self, *, closed: bool = False) -> Segment:
        """Return a segment with the oldest unstored revisions, which may be none.

        `closed` means that the cluster has stopped accepting writes for a move.  The segment gets
        that mark only if no unstored revision is left over.
        """
        with self._lock:
            self._adopt_clock_jump()
            taken = self._oldest_unstored()
            last_taken = self._stored_revision + len(taken)
            # From now on the target may have these revisions, even if the upload seems to fail.
            self._sent_revision = max(self._sent_revision, last_taken)
            complete = last_taken == self._last_revision
            # `_until` is the last time at which the buffer was known to be up to date.
            until = self._until if complete else taken[-1].at
            # Even an empty segment ends later than the one before it.
            until = max(until, self._stored_until + _TICK_SECONDS)
            return self._segment(
                taken, self._stored_revision, self._stored_until, until, closed and complete
            )

    def _adopt_clock_jump(self) -> None:
        """Follow a lasting jump of the system clock, once a stored segment has recorded it."""
        if self._stored_clock_step is None:
            return
        # Segments that end at the same revision are ordered by time.  So the time may go back only
        # if the next segment has a new revision.
        has_new_revision = self._last_revision > self._sent_revision
        self._shift_times(self._clock.adopt_step(backwards=has_new_revision))

    def _oldest_unstored(self) -> list[Revision]:
        """Return the oldest unstored revisions, until they reach SEGMENT_BYTES."""
        unstored_count = self._last_revision - self._stored_revision
        newest_first = itertools.islice(reversed(self._revisions), unstored_count)
        taken: list[Revision] = []
        size = 0
        for revision in reversed(list(newest_first)):
            if size >= SEGMENT_BYTES:
                break
            taken.append(revision)
            size += revision.size
        return taken

    def _shift_times(self, seconds: float) -> None:
        """Shift all timestamps in memory by `seconds`, after the log's clock was corrected.

        Stored segments keep their old times.  So the period that memory covers, `_since` to
        `_until`, now starts where they end, and earlier times are looked up at the backup target.
        """
        if not seconds:
            return
        self._revisions = deque(old._replace(at=old.at + seconds) for old in self._revisions)
        self._users = [(at + seconds, users) for at, users in self._users]
        self._silent_periods = deque((a + seconds, b + seconds) for a, b in self._silent_periods)
        self._stored_until += seconds
        self._since = self._stored_until
        self._until = max(self._until + seconds, self._since)

    def mark_stored(self, segment: Segment) -> None:
        """Record that the target has `segment`, which must be the latest from `next_segment`."""
        with self._lock:
            # Late TTLs are those of leases whose revisions went out in an earlier segment.
            del self._late_ttls[: len(segment.late_ttls)]
            self._stored_clock_step = segment.clock_step
            new = (
                revision
                for revision in segment.revisions
                if revision.number > self._stored_revision
            )
            self._unstored_bytes -= sum(revision.size for revision in new)
            if segment.extent.last >= self._stored_revision:
                self._stored_revision, self._stored_until = (
                    segment.extent.last,
                    segment.extent.until,
                )

    def as_segment(self) -> Segment:
        """Return all revisions in memory, stored or not, as one segment."""
        with self._lock:
            return self._segment(
                self._revisions, self._base_revision, self._since, self._until, closed=False
            )

    def _segment(
        self, revisions: Sequence[Revision], after: int, since: float, until: float, closed: bool
    ) -> Segment:
        """Build a segment of `revisions`, which follow `after` and span `since` to `until`.

        `closed` means that the cluster accepts no later writes.
        """
        extent = Extent(
            after=after,
            last=after + len(revisions),
            since=round(since, 3),
            until=round(until, 3),
            closed=closed,
        )
        return Segment(
            cluster_id=self.cluster_id,
            extent=extent,
            revisions=tuple(revisions),
            users=self._users_between(since, until),
            # While the watched member was silent, the times of writes are uncertain.
            unwatched=tuple(
                (start, end) for start, end in self._silent_periods if since < end <= until
            ),
            # Lease TTLs are looked up after their revisions arrive.  Include those that earlier
            # segments lack, and the oldest revision that still waits for one (or 0).
            late_ttls=tuple(self._late_ttls),
            awaits_ttls=self.ttls.oldest_revision(),
            clock_step=self._clock.step,
        )

    def _users_between(self, since: float, until: float) -> tuple[tuple[float, Users], ...]:
        """Return the timestamped state of the users at `since`, and its changes up to `until`."""
        before = [(at, users) for at, users in self._users if at <= since]
        during = [(at, users) for at, users in self._users if since < at <= until]
        return (*before[-1:], *during)
