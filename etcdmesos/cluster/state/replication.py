"""What the leader and the executor report about a member that probes do not show as serving."""

import math
from typing import Self

from attrs import evolve, frozen

from etcdmesos.etcd.members import FollowerProgress

MAX_SNAPSHOTS = 3
"""A member that needs more snapshots than this is not catching up."""


@frozen(kw_only=True)
class Replication:
    """One member's progress since it was last up to date."""

    latest: FollowerProgress | None = None
    """The leader's last report."""
    stored_at: float = -math.inf
    """When the member was last seen to store new log entries."""
    gained_at: float = -math.inf
    """When it last received part of a snapshot, or reduced its backlog of log entries."""
    snapshots: int = 0
    """How many transfers of a snapshot have begun."""
    received_bytes: int = 0
    """The bytes of the current transfer, according to the executor."""
    ask_executor_at: float = 0.0

    @property
    def receives_snapshot(self) -> bool:
        """Return whether the leader was sending a snapshot at its last report."""
        return self.latest is not None and self.latest.receives_snapshot

    def with_leader_report(self, report: FollowerProgress, now: float) -> Self:
        """Return the progress after the leader has reported on the member."""
        before = self.latest
        updated = evolve(self, latest=report)
        if report.receives_snapshot and not self.receives_snapshot:
            return evolve(updated, snapshots=self.snapshots + 1, received_bytes=0, gained_at=now)
        # A new leader reports index 0 until it has heard from the member.
        if before is None or not 0 < before.match_index < report.match_index:
            return updated
        gained = report.match_index < before.commit_index and report.lag < before.lag
        return evolve(updated, stored_at=now, gained_at=now if gained else self.gained_at)

    def with_received_bytes(self, count: int, now: float) -> Self:
        """Return the progress after the executor has found `count` bytes of a snapshot."""
        if count == self.received_bytes:
            return self
        restarted = count < self.received_bytes
        return evolve(
            self, received_bytes=count, snapshots=self.snapshots + restarted, gained_at=now
        )
