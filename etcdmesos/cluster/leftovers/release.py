"""This planner discards a leftover's data once the gate allows that."""

from __future__ import annotations

from etcdmesos.cluster.safety import gate
from etcdmesos.cluster.safety.acts import DropLeftover, EvictLeftover, Wait
from etcdmesos.cluster.state.model import Context
from etcdmesos.cluster.state.record import Leftover
from etcdmesos.cluster.volumes import mark_volumes_disposable, retire_volumes


def release_if_due(context: Context, leftover: Leftover) -> Context:
    """Drop `leftover` from the record, or evict it to make room, if the gate allows either.

    In both cases its task becomes a stray, which is killed, and its volume is destroyed.  An
    evicted leftover stays in the record, but only its backup is left.
    """
    model = context.model
    now = context.now
    verdict = gate.permit(model, DropLeftover(leftover), now)
    if not isinstance(verdict, Wait):
        context = context if leftover.released else retire_volumes(context, [leftover.member])
        return mark_volumes_disposable(
            gate.drop_leftover(context, DropLeftover(leftover)), [leftover.name]
        )
    if not leftover.released and gate.allows(model, EvictLeftover(leftover), now):
        context = gate.evict_leftover(
            retire_volumes(context, [leftover.member]), EvictLeftover(leftover)
        )
        context = mark_volumes_disposable(context, [leftover.name])
    return context if verdict.until is None else context.wake_by(verdict.until)
