"""The in-memory state of a defragmentation, which frees space in the members' databases."""

from attrs import frozen

from etcdmesos.cluster.reason import Reason
from etcdmesos.etcd.members import Alarm


@frozen(kw_only=True)
class Defragmented:
    """The size of one member's database before and after its defragmentation, in bytes."""

    member: str
    before: int
    after: int
    quota: int
    """The size at which etcd refuses writes; 0 if it is not known."""

    @property
    def freed_bytes(self) -> int:
        """Return by how many bytes the database shrank, or 0 if it grew.

        It can grow because the member applies the writes that it missed before it reports its size.
        """
        return max(0, self.before - self.after)


@frozen(kw_only=True)
class DefragRun:
    """One run that compacts the history, defragments each member, and disarms the alarms."""

    started_at: float
    revision: int
    """The history before this revision is deleted; 0 in an early run."""
    early: bool = False
    """Whether the run began before the quota was reached.  It then only reclaims free pages."""
    remaining: tuple[str, ...]
    """The names of the members that have yet to be defragmented."""
    last_step_at: float
    """When the last step began or ended."""
    longest_stall: float = 0.0
    """The most seconds that a member has needed so far."""
    done: tuple[Defragmented, ...] = ()
    disarmed: tuple[Alarm, ...] = ()
    outcome: Reason | None = None
    """The result, or None while the run is in progress."""
    failed: bool = False

    @property
    def in_progress(self) -> bool:
        """Return whether the run is still in progress."""
        return self.outcome is None
