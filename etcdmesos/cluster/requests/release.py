"""TODO."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Sequence
from typing import Any

from attrs import evolve

from etcdmesos.cluster.queries.copies import backup_of
from etcdmesos.cluster.queries.kept_data import kept_data_hosts
from etcdmesos.cluster.replies import accepted, refused, request_blocker
from etcdmesos.cluster.safety import gate
from etcdmesos.cluster.safety.acts import DropLeftover
from etcdmesos.cluster.state.events import ReleaseAsked
from etcdmesos.cluster.state.model import Context, Model
from etcdmesos.cluster.status.leftovers import describe_kept_data, describe_unique_writes
from etcdmesos.cluster.volumes import give_up_volumes, leave_volumes
from etcdmesos.statemachine.context import event_of


def release_blocker(model: Model, names: Collection[str]) -> str:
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
    if objection := request_blocker(context) or release_blocker(context.model, names):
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


def dry_run_of_release(model: Model, now: float, names: Sequence[str]) -> dict[str, Any]:
    """What the release of `names` would delete."""
    if refused := release_blocker(model, names):
        return {"refused": refused, "lines": [f"nothing would be done: {refused}"]}
    return {"refused": "", "lines": [x for name in names for x in _deletion(model, name, now)]}


def _deletion(model: Model, name: str, now: float) -> Iterator[str]:
    leftover = model.record.leftover(name)
    if leftover is None or not leftover.released:
        yield f"{describe_kept_data(model, name, now)}, and would be deleted now"
    if leftover is not None and leftover.removed_as_corrupt:
        yield f"{name} was removed as corrupt, and has no writes that the cluster lacks"
    elif leftover is not None and backup_of(model, leftover):
        yield f"backup {leftover.backup} would stay, but lost-writes would no longer list {name}"
    elif leftover is not None and (writes := describe_unique_writes(leftover)):
        yield f"writes that only {name} has would be lost: {writes}"
    else:
        yield f"writes that only {name} has would be lost"
