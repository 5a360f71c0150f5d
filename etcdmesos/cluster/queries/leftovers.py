"""These queries read the state of a leftover: a former member whose data is kept."""

from __future__ import annotations

from etcdmesos.cluster.queries.members import STOPPED
from etcdmesos.cluster.state.leftovers import LeftoverView
from etcdmesos.cluster.state.model import EXECUTOR_RUNNING_STATES, Model
from etcdmesos.cluster.state.record import Leftover
from etcdmesos.mesos.tasks import ALIVE
from etcdmesos.protocol.orders import Report, SavedSnapshot


def view_of(model: Model, leftover: Leftover) -> LeftoverView:
    """Return the observations about the current task of `leftover`."""
    return model.leftover_views.get(leftover.task.id, LeftoverView())


def is_running(model: Model, leftover: Leftover) -> bool:
    """Return whether Mesos reports the task of `leftover` as alive."""
    status = model.tasks.get(leftover.task.id)
    return status is not None and status.state in ALIVE


def accepts_commands(model: Model, leftover: Leftover) -> bool:
    """Return whether the executor of `leftover` is reachable and is not being killed."""
    status = model.tasks.get(leftover.task.id)
    reachable = status is not None and status.state in EXECUTOR_RUNNING_STATES
    return reachable and leftover.task.id not in model.pending_kills


def hold_report(model: Model, leftover: Leftover) -> Report | None:
    """Return the report in which the leftover's executor confirms that etcd stopped, or None."""
    report = view_of(model, leftover).report
    if report is None or report.standing not in STOPPED:
        return None
    return report if report.generation == model.record.generation else None


def snapshot_of(model: Model, leftover: Leftover) -> SavedSnapshot | None:
    """Return the snapshot with all of the leftover's data, or None if its sandbox has none yet."""
    report = hold_report(model, leftover)
    return None if report is None else report.complete_snapshot


def ignores_hold(model: Model, leftover: Leftover) -> bool:
    """Return whether the leftover's executor is late to confirm that etcd is stopped.

    The wait is counted in commands instead of seconds, because a suspended scheduler sends none.
    """
    settings = model.settings
    waited = (view_of(model, leftover).unconfirmed_holds - 1) * settings.order_again
    return (
        hold_report(model, leftover) is None and waited >= settings.grace + settings.hold_patience
    )
