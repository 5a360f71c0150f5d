"""The command `release`, which deletes the data that is kept of former members.

That data may have writes that the cluster lacks.  It belongs either to a leftover, which is a
member that the cluster has left behind, or to a member of a lost cluster.
"""

from collections.abc import Collection, Iterator, Sequence
from typing import Any

from attrs import evolve

from etcdmesos.cluster.queries.copies import leftover_backup_name
from etcdmesos.cluster.queries.kept_data import kept_data_hosts
from etcdmesos.cluster.reason import Reason, refusal
from etcdmesos.cluster.replies import (
    refused_dry_run,
    reply_accepted,
    reply_refused,
    request_blocker,
)
from etcdmesos.cluster.safety import gate
from etcdmesos.cluster.safety.acts import DropLeftover
from etcdmesos.cluster.state.events import ReleaseAsked
from etcdmesos.cluster.state.model import Context, Model
from etcdmesos.cluster.status.leftovers import count_unique_writes, describe_kept_data
from etcdmesos.cluster.storage.volumes import end_volume_retention, retire_volumes
from etcdmesos.statemachine.context import event_of


def release_blocker(model: Model, names: Collection[str]) -> Reason | None:
    """Return why the kept data of the former members `names` cannot be deleted, or None."""
    kept = kept_data_hosts(model)
    hint = f"data is kept for {', '.join(kept)}" if kept else "no data of former members is kept"
    if not names:
        return refusal(f"name the former members to release: {hint}")
    for name in names:
        if name not in kept:
            problem = "is a member" if model.record.member(name) else "has no data to release"
            return refusal(f"{name:.80} {problem}: {hint}")
    return None


def handle_release(context: Context) -> Context:
    """Give up the kept data of the named former members, so that it will be deleted.

    The record lists a former member in `lost_members` during a restore, and else in `leftovers`.
    """
    model = context.model
    record = model.record
    names = event_of(context, ReleaseAsked).members
    if blocker := request_blocker(model) or release_blocker(model, names):
        return reply_refused(context, blocker)
    context = retire_volumes(context, (lost for lost in record.lost_members if lost.name in names))
    for leftover in filter(None, map(record.leftover, names)):
        if not leftover.released:  # otherwise its volume was already freed for a new member
            context = retire_volumes(context, [leftover.member])
        context = gate.drop_leftover(context, DropLeftover(leftover, by_operator=True))
    context = end_volume_retention(context, names, disposable=True).update_record(
        lost_members=tuple(
            # A volume size of 0 and no sandbox path mean that the member has no data anywhere.
            evolve(lost, volume_size=0.0, sandbox="", data_gone=True)
            if lost.name in names
            else lost
            for lost in record.lost_members
        )
    )
    answer = f"released the data of {', '.join(names)}: it will be deleted"
    if doubtful := ", ".join(filter(record.doubtful_volume, names)):
        answer += f", except the volume of {doubtful}, which may hold another owner's data"
    return reply_accepted(context, answer, changed=context.model.record != record)


def dry_run_of_release(model: Model, now: float, names: Sequence[str]) -> dict[str, Any]:
    """Describe what releasing the former members `names` would delete."""
    if blocker := release_blocker(model, names):
        return refused_dry_run(blocker)
    lines = [line for name in names for line in _describe_deletion(model, name, now)]
    return {"refused": "", "lines": lines}


def _describe_deletion(model: Model, name: str, now: float) -> Iterator[str]:
    """Yield lines about the data of the former member `name`, and the writes that would be lost."""
    leftover = model.record.leftover(name)
    if model.record.doubtful_volume(name) is not None:
        yield f"the volume of {name} would stay, because it may hold another owner's data"
    elif leftover is None or not leftover.released:  # once `released`, only a backup is left
        yield f"{describe_kept_data(model, name, now)}, and would be deleted now"
    if leftover is not None and leftover.removed_as_corrupt:
        yield f"{name} was removed as corrupt, and has no writes that the cluster lacks"
    elif leftover is not None and leftover_backup_name(model, leftover):
        yield f"backup {leftover.backup} would stay, but lost-writes would no longer list {name}"
    elif leftover is not None and (writes := count_unique_writes(leftover)):
        yield f"writes that only {name} has would be lost: {writes}"
    else:
        yield f"writes that only {name} has would be lost"
