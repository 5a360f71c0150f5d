"""An accepted request that has not ended yet, and the result with which it ends.

The history and the HTTP API call such a request an order.  It can outlive the scheduler that
accepted it, so an end condition may read only the order and the model.
"""

from collections.abc import Callable, Mapping, Sequence

from attrs import frozen

from etcdmesos.cluster.state.availability import State
from etcdmesos.cluster.state.model import Model
from etcdmesos.cluster.state.reseed import CompletedReseed
from etcdmesos.cluster.state.restore import CompletedRestore
from etcdmesos.cluster.status import v1
from etcdmesos.cluster.status.member_requests import Result as Result
from etcdmesos.cluster.status.member_requests import is_healthy
from etcdmesos.cluster.status.progress import progress_of

RECORD_PRECISION_SECONDS = 1.0
"""The record stores times in whole seconds."""

Recoveries = Sequence[CompletedReseed] | Sequence[CompletedRestore]


@frozen(kw_only=True)
class PendingRequest:
    """A request that was accepted and has not ended."""

    id: str
    """EPOCH.NUMBER: the epoch of the scheduler that accepted the request, and its number there."""
    operation: str
    """The command's name in the HTTP API, such as `move-leader`."""
    arguments: Mapping[str, str]
    """The arguments that differ from their defaults, as the history shows them."""
    by: str
    """The name of the operator's token, which may be empty."""
    requested_at: float
    """The Unix time of the request."""

    @property
    def number(self) -> int:
        """Return the serial number of the operator's request, from its ID "EPOCH.NUMBER"."""
        return int(self.id.partition(".")[2])

    @property
    def epoch(self) -> int:
        """Return the epoch of the scheduler that accepted the request."""
        return int(self.id.partition(".")[0])

    def predates_failover(self, model: Model) -> bool:
        """Return whether an earlier scheduler accepted the request, so unsaved progress is lost."""
        return self.epoch != model.record.epoch

    def recovery_has_completed(
        self, before: Model, listed_before: Recoveries, listed_after: Recoveries
    ) -> bool:
        """Return whether a reseed or restore has completed since this request was made.

        `listed_before` and `listed_after` are the record's completed reseeds (or restores) before
        and after the current step.  `before` is the model before that step.
        """
        if not listed_after:
            return False
        completed_at = listed_after[-1].at
        # After a failover, `completed_at` and `self.requested_at` come from different clocks.  So
        # first look for an entry that this step has added.
        # Entries that appear because the record has only just been loaded do not count.
        added_now = before.may_change_record and all(
            known.at != completed_at for known in listed_before
        )
        return added_now or completed_at >= self.requested_at - RECORD_PRECISION_SECONDS


EndCondition = Callable[[PendingRequest, Model, Model, float], Result | None]
"""Takes an order, the models before and after a step, and the time.  Returns None until the order
has ended."""


def succeeded(text: str) -> Result:
    """Return the result of a request that did what the operator asked for."""
    return Result(text, failed=False)


def failed(text: str) -> Result:
    """Return the result of a request that failed, or was cancelled or abandoned."""
    return Result(text, failed=True)


LOST_IN_FAILOVER = failed(
    "the result is unknown, because another scheduler has taken over: run the command again"
)
"""The result of an order whose progress was only in the memory of an earlier scheduler."""


def has_settled(model: Model, now: float) -> bool:
    """Return whether `wait healthy` would return now."""
    # This runs in every step of a request, and the whole status is expensive to build.
    if model.availability.state is not State.HEALTHY or progress_of(model, now) is not None:
        return False
    return model.phase == "healthy" and is_healthy(v1.status(model, now))
