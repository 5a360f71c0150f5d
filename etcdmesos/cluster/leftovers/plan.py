"""These actions of `statecharts/cluster.yaml` run each step for every leftover.

The etcd of a leftover must not run, and its data must stay until the gate allows its release.
"""

from collections.abc import Callable

from etcdmesos.cluster.leftovers.export import ask_for_export
from etcdmesos.cluster.leftovers.orders import stop_etcd_and_read_revision
from etcdmesos.cluster.leftovers.release import release_if_due
from etcdmesos.cluster.leftovers.tasks import launch_leftover_task
from etcdmesos.cluster.leftovers.upload import ask_for_upload
from etcdmesos.cluster.queries.leftovers import accepts_commands
from etcdmesos.cluster.safety import gate
from etcdmesos.cluster.safety.acts import DropLeftover
from etcdmesos.cluster.state.model import Context
from etcdmesos.cluster.state.record import Leftover

LeftoverStep = Callable[[Context, Leftover], Context]


def hold_leftovers(context: Context) -> Context:
    """Stop the etcd of each reachable former member whose data is kept, and read its revision.

    If that etcd kept running, it could serve as a second cluster.
    """
    return _for_each_leftover(context, _if_kept_and_reachable(stop_etcd_and_read_revision))


def release_leftovers(context: Context) -> Context:
    """Discard the data of former members, where the safety rules no longer require keeping it."""
    return _for_each_leftover(context, release_if_due)


def keep_leftovers(context: Context) -> Context:
    """Preserve former members' data: launch a task on it where needed, and save its snapshot.

    The snapshot is uploaded to the backup target or, without one, copied into the task's sandbox.
    """
    context = _for_each_leftover(context, launch_leftover_task)
    for step in (ask_for_upload, ask_for_export):
        context = _for_each_leftover(context, _if_kept_and_reachable(step))
    return context


def _for_each_leftover(context: Context, step: LeftoverStep) -> Context:
    """Apply `step` to every former member whose data is kept."""
    for leftover in context.model.record.leftovers:
        context = step(context, leftover)
    return context


def _if_kept_and_reachable(step: LeftoverStep) -> LeftoverStep:
    """Wrap `step` so that it runs only for a former member whose executor accepts commands.

    It also skips former members whose data needs no further work: data that was already released,
    is about to be discarded, or is kept only because it is corrupt.  An uninstall needs none.
    """

    def guarded(context: Context, leftover: Leftover) -> Context:
        model = context.model
        if leftover.released or leftover.removed_as_corrupt or model.record.uninstalling:
            return context
        about_to_be_discarded = gate.allows(model, DropLeftover(leftover), context.now)
        if about_to_be_discarded:
            return context
        return step(context, leftover) if accepts_commands(model, leftover) else context

    return guarded
