"""The plans for leftovers, as `statecharts/cluster.yaml` names them."""

from __future__ import annotations

from collections.abc import Callable

from etcdmesos.cluster.leftovers.export import ask_for_export
from etcdmesos.cluster.leftovers.orders import hold_and_measure
from etcdmesos.cluster.leftovers.release import release_if_due
from etcdmesos.cluster.leftovers.tasks import launch_task
from etcdmesos.cluster.leftovers.upload import ask_for_upload
from etcdmesos.cluster.queries.leftovers import accepts_commands
from etcdmesos.cluster.state.model import Context
from etcdmesos.cluster.state.record import Leftover

Step = Callable[[Context, Leftover], Context]


def hold_leftovers(context: Context) -> Context:
    """Stop the etcd of leftovers that have returned, as they could serve as a second cluster, and
    measure their data."""
    return _each(context, _if_reachable(hold_and_measure))


def release_leftovers(context: Context) -> Context:
    """Let go of the leftovers that the gate no longer keeps."""
    return _each(context, release_if_due)


def keep_leftovers(context: Context) -> Context:
    """Launch tasks on the data of leftovers that have none, and have their snapshots uploaded."""
    for step in (launch_task, _if_reachable(ask_for_upload), _if_reachable(ask_for_export)):
        context = _each(context, step)
    return context


def _each(context: Context, step: Step) -> Context:
    for leftover in context.model.record.leftovers:
        context = step(context, leftover)
    return context


def _if_reachable(step: Step) -> Step:
    def guarded(context: Context, leftover: Leftover) -> Context:
        reachable = not leftover.released and accepts_commands(context.model, leftover)
        return step(context, leftover) if reachable and not leftover.removed_as_corrupt else context

    return guarded
