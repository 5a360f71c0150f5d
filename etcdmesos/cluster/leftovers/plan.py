"""The plans for leftovers, as `statecharts/cluster.yaml` names them."""

from __future__ import annotations

from collections.abc import Callable

from etcdmesos.cluster.leftovers.export import ask_for_export
from etcdmesos.cluster.leftovers.orders import hold_and_measure
from etcdmesos.cluster.leftovers.release import release_if_due
from etcdmesos.cluster.leftovers.tasks import launch_task
from etcdmesos.cluster.leftovers.upload import ask_for_upload
from etcdmesos.cluster.queries.leftovers import accepts_commands
from etcdmesos.cluster.safety import gate
from etcdmesos.cluster.safety.acts import DropLeftover
from etcdmesos.cluster.state.model import Context
from etcdmesos.cluster.state.record import Leftover

Step = Callable[[Context, Leftover], Context]


def hold_leftovers(context: Context) -> Context:
    """Stop the etcd of leftovers that have returned, as they could serve as a second cluster, and
    measure their data."""
    return _each(context, _if_kept_and_reachable(hold_and_measure))


def release_leftovers(context: Context) -> Context:
    """Let go of the leftovers that the gate no longer keeps."""
    return _each(context, release_if_due)


def keep_leftovers(context: Context) -> Context:
    """Launch tasks on the data of leftovers that have none, and have their snapshots uploaded."""
    context = _each(context, launch_task)
    for step in (ask_for_upload, ask_for_export):
        context = _each(context, _if_kept_and_reachable(step))
    return context


def _each(context: Context, step: Step) -> Context:
    for leftover in context.model.record.leftovers:
        context = step(context, leftover)
    return context


def _if_kept_and_reachable(step: Step) -> Step:
    def guarded(context: Context, leftover: Leftover) -> Context:
        model = context.model
        if leftover.released or leftover.removed_as_corrupt:
            return context
        if gate.allows(model, DropLeftover(leftover), context.now):
            return context  # its etcd is stopped, and this step may remove it from the record
        return step(context, leftover) if accepts_commands(model, leftover) else context

    return guarded
