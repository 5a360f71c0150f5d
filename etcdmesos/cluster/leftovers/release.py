"""The operator's request to delete the data of former members."""

from __future__ import annotations

from collections.abc import Collection

from attrs import evolve

from etcdmesos.cluster.leftovers.room import with_kept_data
from etcdmesos.cluster.observe.operator import accepted, not_now, refused
from etcdmesos.cluster.state.events import ReleaseAsked
from etcdmesos.cluster.state.model import Context, Model
from etcdmesos.cluster.volumes import give_up_volumes, leave_volumes
from etcdmesos.statemachine.context import event_of


def objection_to_release(model: Model, names: Collection[str]) -> str:
    """Why the data of `names` can't be released; "" if it can."""
    kept = with_kept_data(model)
    known = f"data is kept of {', '.join(kept)}" if kept else "no data of former members is kept"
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
    context = give_up_volumes(context, names).update_record(
        lost_members=tuple(
            evolve(lost, volume=0.0, data_gone=True) if lost.name in names else lost
            for lost in record.lost_members
        )
    )
    return accepted(context, f"Released the data of {', '.join(names)}. Its agent deletes it.")
