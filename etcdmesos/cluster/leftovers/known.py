"""What this scheduler knows about a leftover, and how that is changed."""

from __future__ import annotations

from typing import Any

from attrs import evolve

from etcdmesos.cluster.health.assessment import STOPPED
from etcdmesos.cluster.state.model import TAKES_ORDERS, Context, Model
from etcdmesos.cluster.state.record import Leftover
from etcdmesos.cluster.state.views import LeftoverView
from etcdmesos.mesos.tasks import ALIVE
from etcdmesos.protocol.orders import Report, SavedSnapshot


def view_of(model: Model, leftover: Leftover) -> LeftoverView:
    """What was observed about the present task of `leftover`."""
    return model.leftovers.get(leftover.task.id, LeftoverView())


def runs(model: Model, leftover: Leftover) -> bool:
    """Whether Mesos reports its task as alive."""
    status = model.tasks.get(leftover.task.id)
    return status is not None and status.state in ALIVE


def takes_orders(model: Model, leftover: Leftover) -> bool:
    """Whether its executor is reachable, and is not being killed."""
    status = model.tasks.get(leftover.task.id)
    reachable = status is not None and status.state in TAKES_ORDERS
    return reachable and leftover.task.id not in model.kills


def held(model: Model, leftover: Leftover) -> Report | None:
    """The report in which its executor confirms that etcd is stopped; None if there is none."""
    report = view_of(model, leftover).report
    if report is None or report.standing not in STOPPED:
        return None
    return report if report.generation == model.record.generation else None


def snapshot_of(model: Model, leftover: Leftover) -> SavedSnapshot | None:
    """The snapshot in its sandbox that has all of its data; None if there is none yet."""
    report = held(model, leftover)
    if report is None or report.snapshot is None:
        return None
    return None if 0 < report.snapshot.applied_index < report.commit_index else report.snapshot


def ignores_hold(model: Model, leftover: Leftover) -> bool:
    """Whether its executor has had enough time to stop etcd, and has not confirmed that.  Orders
    are counted instead of seconds, as a scheduler that was suspended has sent none."""
    settings = model.settings
    waited = (view_of(model, leftover).holds - 1) * settings.order_again
    return held(model, leftover) is None and waited >= settings.grace + settings.hold_patience


def with_view(context: Context, leftover: Leftover, **changes: Any) -> Context:
    """With these fields of its view replaced."""
    model = context.model
    others = {task: one for task, one in model.leftovers.items() if model.record.leftover_of(task)}
    view = evolve(view_of(model, leftover), **changes)
    return context.update(leftovers={**others, leftover.task.id: view})


def with_leftover(context: Context, leftover: Leftover) -> Context:
    """With the leftover of that name replaced in the record, if it differs."""
    before = context.model.record.leftovers
    after = tuple(leftover if one.name == leftover.name else one for one in before)
    return context if after == before else context.update_record(leftovers=after)


def returned(model: Model, leftover: Leftover, now: float) -> Leftover:
    """`leftover` once its machine is back: the time for which it is kept begins."""
    if leftover.returned:
        return leftover
    return evolve(leftover, returned=True, until=model.unix_time(now) + model.settings.keep_for)
