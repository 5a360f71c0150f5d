"""The state of a closure, which stops all writes before a move to another data centre.

`Closure` is saved in the record.  `ClosingView` is kept only in memory.
"""

import enum

from attrs import frozen


class ClosureStage(enum.Enum):
    """A closure passes through these stages, which `statecharts/closure.yaml` describes."""

    STOPPING = "stopping"
    STORING = "storing"
    CLOSED = "closed"
    UNMARKING = "unmarking"
    RESUMING = "resuming"


@frozen(kw_only=True)
class Closure:
    """The cluster is being closed, is closed, or is being reopened."""

    stage: ClosureStage
    began: float
    """The closure began at this Unix time."""
    revision: int = 0
    """The cluster stopped at this revision.  The value is 0 until writes have stopped."""
    then_uninstall: bool = False
    """Whether the cluster is uninstalled once the backup target has every write."""

    @property
    def closed_revision(self) -> int:
        """Return the last revision of a cluster that was made read-only for a move.

        The change log is marked as ending there.  The result is 0 until writes have stopped, and
        while the cluster is being reopened.
        """
        return self.revision if self.stage in (ClosureStage.STORING, ClosureStage.CLOSED) else 0

    @property
    def reopening(self) -> bool:
        """Return whether the cluster, read-only for a move, is being made writable again."""
        return self.stage in (ClosureStage.UNMARKING, ClosureStage.RESUMING)


@frozen(kw_only=True)
class ClosingView:
    """etcd's answers to the requests that raise or disarm the alarm that closes the cluster."""

    failure: str = ""
    """Why the last request failed."""
    refusal: str = ""
    """Why the closure was abandoned."""
    disarm_answered: bool = False
    """Whether etcd has answered a request to disarm the alarm since the reopening began."""
