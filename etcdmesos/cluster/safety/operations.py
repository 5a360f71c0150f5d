"""The gate ranks operations by urgency.

An operation takes its next step only while no operation above it in `Operation` is in progress.  A
step that has begun cannot be interrupted.  It takes a voter out of service, which `budget.py`
counts.
"""

import enum
from collections.abc import Callable, Mapping

from etcdmesos.cluster.queries.failures import reason_to_replace
from etcdmesos.cluster.queries.quorum import learner
from etcdmesos.cluster.queries.recovery_attempt import active_restore, reseed_pending
from etcdmesos.cluster.reason import Code, Reason
from etcdmesos.cluster.state.closure import ClosureStage
from etcdmesos.cluster.state.model import Model
from etcdmesos.cluster.state.record import Member


class Operation(enum.Enum):
    """The operations are listed with the most urgent first.  The values appear in messages."""

    UNINSTALL = "the uninstall"
    CLOSURE = "the closure of the cluster"
    RESTORE = "the restore"
    RESEED = "the reseed"
    MEMBERSHIP = "the change of membership"
    RESTART = "the restart of a member"
    PAUSE = "the pause"
    PREPARE_RESTORE = "the restore over the running cluster"
    DEFRAGMENT = "the defragmentation"


def in_progress(model: Model, operation: Operation, now: float) -> bool:
    """Return whether `operation` has begun and is not finished."""
    return _IN_PROGRESS[operation](model, now)


def operation_blocker(model: Model, operation: Operation, now: float) -> Reason | None:
    """Return a blocker if an operation more urgent than `operation` is in progress, or None."""
    for other, is_in_progress in _IN_PROGRESS.items():  # most urgent first
        if other is operation:
            break
        if is_in_progress(model, now):
            if other is Operation.MEMBERSHIP:
                return Reason(Code.MEMBERSHIP_CHANGING)
            return Reason(Code.OPERATION_IN_PROGRESS, operation=other.value)
    return None


def is_closed_to_writes(model: Model) -> bool:
    """Return whether the cluster is, or is being made, read-only for a move to another site.

    During `reopen`, that holds until the "closed" marker is removed from the backup target.
    """
    closure = model.record.closure
    return closure is not None and closure.stage is not ClosureStage.RESUMING


def _is_restoring(model: Model, _now: float) -> bool:
    """Return whether a backup is being restored, after a loss or over the running cluster."""
    reseed = model.record.reseed
    return active_restore(model) is not None or (reseed is not None and reseed.is_rollback)


def membership_changing(model: Model) -> bool:
    """Return whether etcd's member list is being changed, or a learner awaits its promotion."""
    return model.record.change is not None or learner(model.record) is not None


def is_in_planned_restart(model: Model, member: Member, now: float) -> bool:
    """Return whether `member` was stopped for a planned restart, and is still expected back."""
    stopped = bool(member.restart_reason) and (
        model.has_exited(member) or model.is_being_killed(member)
    )
    return stopped and reason_to_replace(model, member, now) is None


def _any_member_restarting(model: Model, now: float) -> bool:
    return any(is_in_planned_restart(model, member, now) for member in model.record.members)


_IN_PROGRESS: Mapping[Operation, Callable[[Model, float], bool]] = {
    Operation.UNINSTALL: lambda model, _: model.record.uninstalling,
    Operation.CLOSURE: lambda model, _: is_closed_to_writes(model),
    Operation.RESTORE: _is_restoring,
    Operation.RESEED: lambda model, _: reseed_pending(model),
    Operation.MEMBERSHIP: lambda model, _: membership_changing(model),
    Operation.RESTART: _any_member_restarting,
    Operation.PAUSE: lambda model, now: model.active_pause(now) is not None,
    Operation.PREPARE_RESTORE: lambda model, _: model.pending_rollback() is not None,
    Operation.DEFRAGMENT: lambda model, _: model.defrag is not None and model.defrag.in_progress,
}
