"""The record stores these values about a closed cluster."""

from __future__ import annotations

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

    @property
    def closed_at(self) -> int:
        """Return the revision at which to mark the change log as closed, or 0 for no mark."""
        return self.revision if self.stage in (ClosureStage.STORING, ClosureStage.CLOSED) else 0

    @property
    def reopening(self) -> bool:
        return self.stage in (ClosureStage.UNMARKING, ClosureStage.RESUMING)


@frozen(kw_only=True)
class ClosingView:
    """How etcd answered about the alarm that closes the cluster."""

    failure: str = ""
    """Why the last request failed."""
    refusal: str = ""
    """Why closing was given up."""
    disarm_answered: bool = False
    """Whether etcd has answered the request to disarm it, since reopening began."""
