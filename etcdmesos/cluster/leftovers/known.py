"""These functions update what the scheduler knows about a leftover."""

from __future__ import annotations

from typing import Any

from attrs import evolve

from etcdmesos.cluster.queries.leftovers import view_of
from etcdmesos.cluster.state.model import Context, Model
from etcdmesos.cluster.state.record import Leftover


def with_view(context: Context, leftover: Leftover, **changes: Any) -> Context:
    """With these fields of its view replaced."""
    model = context.model
    others = {
        task: one for task, one in model.leftover_views.items() if model.record.leftover_of(task)
    }
    view = evolve(view_of(model, leftover), **changes)
    return context.update(leftover_views={**others, leftover.task.id: view})


def returned(model: Model, leftover: Leftover, now: float) -> Leftover:
    """`leftover` once its machine is back: the time for which it is kept begins."""
    if leftover.returned or leftover.member.data_gone:
        return leftover
    return evolve(leftover, returned=True, until=model.unix_time(now) + model.settings.keep_for)
