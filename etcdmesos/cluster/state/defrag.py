"""TODO."""

from __future__ import annotations

from attrs import frozen

from etcdmesos.cluster.reason import Reason
from etcdmesos.etcd.members import Alarm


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
