"""What the record contains about a cluster that is closed."""

from __future__ import annotations

import enum

from attrs import frozen


class ClosureStage(enum.Enum):
    """`statecharts/closure.yaml` describes these."""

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
    """Unix time."""
    revision: int = 0
    """The cluster's last revision; 0 until writes have stopped."""

    @property
    def closed_at(self) -> int:
        """The revision at which the change log is to be marked as closed; 0 for no mark."""
        return self.revision if self.stage in (ClosureStage.STORING, ClosureStage.CLOSED) else 0

    @property
    def reopening(self) -> bool:
        return self.stage in (ClosureStage.UNMARKING, ClosureStage.RESUMING)
