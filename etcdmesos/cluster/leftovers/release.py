"""Lets the data of former members go: when the gate no longer keeps it, or the operator asks."""

from __future__ import annotations

from collections.abc import Collection

from attrs import evolve

from etcdmesos.cluster.observe.operator import accepted, not_now, refused
from etcdmesos.cluster.queries.kept_data import kept_data_hosts
from etcdmesos.cluster.safety import gate
from etcdmesos.cluster.safety.acts import DropLeftover, EvictLeftover, Wait
from etcdmesos.cluster.state.events import ReleaseAsked
from etcdmesos.cluster.state.model import Context, Model
from etcdmesos.cluster.state.record import Leftover
from etcdmesos.cluster.volumes import give_up_volumes, leave_volumes
from etcdmesos.statemachine.context import event_of


def release_if_due(context: Context, leftover: Leftover) -> Context:
    """Its task becomes a stray, which is killed, and its volume is destroyed."""
    model, now = context.model, context.now
    verdict = gate.permit(model, DropLeftover(leftover), now)
    if not isinstance(verdict, Wait):
        context = context if leftover.released else leave_volumes(context, [leftover.member])
        return give_up_volumes(gate.drop_leftover(context, DropLeftover(leftover)), [leftover.name])
    if not leftover.released and gate.allows(model, EvictLeftover(leftover), now):
        context = gate.evict_leftover(
            leave_volumes(context, [leftover.member]), EvictLeftover(leftover)
        )
        context = give_up_volumes(context, [leftover.name])
    return context if verdict.until is None else context.wake_by(verdict.until)


def objection_to_release(model: Model, names: Collection[str]) -> str:
    """Why the data of `names` can't be released; "" if it can."""
    kept = kept_data_hosts(model)
    known = f"data is kept for {', '.join(kept)}" if kept else "no data of former members is kept"
    if not names:
        return f"name the former members to release: {known}"
    for name in names:
        if name not in kept:
            what = "is a member" if model.record.member(name) else "has no data to release"
            return f"{name:.80} {what}: {known}"
    return ""


def take_release(context: Context) -> Context:
    """Save that the operator accepts the loss of this data, so that the gate lets it go."""
    names, record = event_of(context, ReleaseAsked).members, context.model.record
    if objection := not_now(context) or objection_to_release(context.model, names):
        return refused(context, objection)
    context = leave_volumes(context, (lost for lost in record.lost_members if lost.name in names))
    for leftover in filter(None, map(record.leftover, names)):
        context = context if leftover.released else leave_volumes(context, [leftover.member])
        context = gate.drop_leftover(context, DropLeftover(leftover, by_operator=True))
    context = give_up_volumes(context, names).update_record(
        lost_members=tuple(
            evolve(lost, volume=0.0, sandbox="", data_gone=True) if lost.name in names else lost
            for lost in record.lost_members
        )
    )
    return accepted(context, f"released the data of {', '.join(names)}: it will be deleted")
