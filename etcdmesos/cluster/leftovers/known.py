"""These functions update what the scheduler knows about a leftover."""

from typing import Any

from attrs import evolve

from etcdmesos.cluster.queries.leftovers import leftover_view_of
from etcdmesos.cluster.state.model import Context, Model
from etcdmesos.cluster.state.record import Leftover


def update_leftover_view(context: Context, leftover: Leftover, **changes: Any) -> Context:
    """Update what the scheduler remembers about the task that keeps a former member's data."""
    view = evolve(leftover_view_of(context.model, leftover), **changes)
    return context.update_task_view(leftover.task.id, leftover=view)


def mark_returned(model: Model, leftover: Leftover, now: float) -> Leftover:
    """Mark that a former member's machine has come back, and start its data's retention period.

    Nothing changes if it is already marked, or if its data was not found.
    """
    if leftover.returned or leftover.member.data_gone:
        return leftover
    return evolve(
        leftover, returned=True, keep_until=model.unix_time(now) + model.settings.keep_for
    )
