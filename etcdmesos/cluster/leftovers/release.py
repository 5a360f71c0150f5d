"""This planner discards a leftover's data once the gate allows that."""

from etcdmesos.cluster.safety import gate
from etcdmesos.cluster.safety.acts import DropLeftover, EvictLeftover, Wait
from etcdmesos.cluster.state.model import Context
from etcdmesos.cluster.state.record import Leftover
from etcdmesos.cluster.storage.volumes import end_volume_retention, retire_volumes


def release_if_due(context: Context, leftover: Leftover) -> Context:
    """Discard a former member's data (`leftover`) if the safety rules in `gate` allow that.

    Either the data is no longer needed, and `leftover` is dropped from the record.  Or a new member
    needs the capacity, and `leftover` is evicted: it stays in the record, but only its backup is
    left.  In both cases its task is killed, and its volume is destroyed.
    """
    model = context.model
    now = context.now
    was_evicted = leftover.released
    verdict = gate.permit(model, DropLeftover(leftover), now)
    if not isinstance(verdict, Wait):
        if not was_evicted:  # An eviction has already retired the volume.
            context = retire_volumes(context, [leftover.member])
        context = gate.drop_leftover(context, DropLeftover(leftover))
        return end_volume_retention(context, [leftover.name], disposable=was_evicted)
    if not was_evicted and gate.allows(model, EvictLeftover(leftover), now):
        context = retire_volumes(context, [leftover.member])
        context = gate.evict_leftover(context, EvictLeftover(leftover))
        context = end_volume_retention(context, [leftover.name], disposable=True)
    return context if verdict.until is None else context.wake_by(verdict.until)
