"""Describes the kept data of former members for the admin API and the history.

A leftover is a former member whose data is kept, because it may have writes that the cluster lost
in a reseed or restore, or because the member was removed as corrupt.
"""

from collections.abc import Iterator
from typing import Any

from attrs import evolve

from etcdmesos.cluster.leftovers.export import is_being_prepared
from etcdmesos.cluster.queries.agents import registering_agents
from etcdmesos.cluster.queries.agreement import members_disagree
from etcdmesos.cluster.queries.copies import leftover_backup_name
from etcdmesos.cluster.queries.kept_data import (
    data_location,
    kept_data_hosts,
    names_blocking_placement,
    names_with_returned_data,
)
from etcdmesos.cluster.queries.known_backups import has_no_backup
from etcdmesos.cluster.queries.leftovers import is_running, leftover_view_of, snapshot_of
from etcdmesos.cluster.queries.own_data import deactivated_agents_reason
from etcdmesos.cluster.queries.revisions import REVISION_BUMP
from etcdmesos.cluster.reason import Code, Reason
from etcdmesos.cluster.safety.leftovers import can_expire
from etcdmesos.cluster.state.model import Model
from etcdmesos.cluster.state.record import Leftover, Record
from etcdmesos.cluster.state.restore import RestoreStage
from etcdmesos.cluster.status.entry import HistoryEntry, HistoryKind
from etcdmesos.units import iso


def leftover_stats(model: Model) -> list[dict[str, Any]]:
    """Return the field `leftovers` of /stats, which lists the kept data of former members."""
    return [
        {
            "member": leftover.name,
            "hostname": leftover.member.hostname,
            "state": _leftover_state(model, leftover),
            "released": leftover.released,
            "preparing": is_being_prepared(model, leftover),
            "base_revision": leftover.shared_revision,
            "revision": leftover.revision or None,
            "writes": count_unique_writes(leftover),
            "until": _expiry_time(leftover),
            "backup": leftover_backup_name(model, leftover),
            "failure": leftover.failure or _upload_failure(model, leftover),
            "text": str(_leftover_reason(model, leftover)),
        }
        for leftover in model.record.leftovers
    ]


def _expiry_time(leftover: Leftover) -> str:
    """Return when the former member's data will be deleted, or "" if there is no deadline."""
    return iso(leftover.keep_until) if can_expire(leftover) else ""


def _leftover_state(model: Model, leftover: Leftover) -> str:
    """Return the `state` of a former member's data for /stats.

    "measured" means that an executor has read the data's revision.  "awaited" means that no
    executor is running to read it.
    """
    if leftover.removed_as_corrupt:
        return "corrupt"
    if leftover.revision:
        return "measured"
    if leftover.failure:
        return "unreadable"
    return "measuring" if is_running(model, leftover) else "awaited"


def count_unique_writes(leftover: Leftover) -> int | None:
    """Return how many revisions a former member has that the cluster lacks, or None if unknown."""
    if not leftover.revision or not leftover.shared_revision:
        return None  # the data was not read yet, or the cluster started from unrelated data
    count = max(0, leftover.revision - leftover.shared_revision)
    # A restore raises the revision by REVISION_BUMP, so such a difference is not a count of writes.
    return count if count < REVISION_BUMP else None


def _upload_failure(model: Model, leftover: Leftover) -> str:
    """Return why the upload of a former member's data failed, or "" if it has not failed."""
    already_uploaded = bool(leftover_backup_name(model, leftover))
    if already_uploaded:
        return ""
    progress = leftover_view_of(model, leftover)
    return progress.upload_failure


def _leftover_reason(model: Model, leftover: Leftover) -> Reason:
    """Describe the state of a former member's kept data, and which lost writes it has."""
    member = leftover.member
    details = {"member": member.name, "hostname": member.hostname, "until": _expiry_time(leftover)}
    location = data_location(model.record, member)
    if leftover.removed_as_corrupt:
        return Reason(Code.CORRUPT_DATA_KEPT, path=location, **details)
    if member.data_gone and not leftover.backup:
        # In this message, "until" is when the search ends, not when the data is deleted.
        return Reason(Code.LEFTOVER_NOT_FOUND, **{**details, "until": iso(leftover.keep_until)})
    if leftover.has_no_lost_writes:
        return Reason(Code.LEFTOVER_KEPT, member=member.name)  # until a quorum serves
    data_was_read = bool(leftover.revision)
    if data_was_read:
        # `said` is the error message that the text quotes, if there is one.
        details["said"] = _upload_failure(model, leftover)
        if (writes := count_unique_writes(leftover)) is None:
            return Reason(Code.WRITES_MAY_BE_LOST, **details)
        return Reason(Code.WRITES_LOST, count=writes, **details)
    if leftover.failure:
        return Reason(Code.LEFTOVER_UNREADABLE, said=leftover.failure, path=location, **details)
    if is_running(model, leftover):
        return Reason(Code.LEFTOVER_RETURNED, **details)  # its data is being read
    if leftover.returned:
        # It is back too, but its agent has yet to offer room for a task that reads the data.
        return Reason(Code.LEFTOVER_NEEDS_ROOM, **details)
    return Reason(Code.LEFTOVER_AWAITED, **details)


def lost_write_warnings(model: Model) -> Iterator[tuple[str, Reason]]:
    """Yield the name and a warning for each former member with lost writes or unreadable data."""
    for leftover in model.record.leftovers:
        data_missing = leftover.member.data_gone and not leftover.backup
        if leftover.removed_as_corrupt or data_missing:
            continue  # no write could be recovered from it
        if _has_lost_writes(leftover) or leftover.failure:
            yield leftover.name, _leftover_reason(model, leftover)


def _has_lost_writes(leftover: Leftover) -> bool:
    """Return whether a former member has writes that the current cluster lacks."""
    return leftover.revision > 0 and not leftover.has_no_lost_writes


def leftover_history(before: Record, after: Model) -> Iterator[HistoryEntry]:
    """Yield the history entries for what a step has done with the kept data of former members.

    The data may have been read, backed up, deleted to make room for a new member, or forgotten.
    """
    cluster_has_served_clients = before.served
    if before.leftovers is after.record.leftovers or not cluster_has_served_clients:
        return
    current_by_name = {new.name: new for new in after.record.leftovers}
    for old in before.leftovers:
        new = current_by_name.get(old.name)
        if new is None:
            yield _leftover_entry(f"{old.name} is no longer kept{_drop_explanation(after, old)}")
        else:
            yield from _kept_data_history(after, old, new)


def _kept_data_history(after: Model, old: Leftover, new: Leftover) -> Iterator[HistoryEntry]:
    """Yield entries if a former member's data has just been found, read, backed up or released."""
    name = old.name
    # Reading the data yields either its revision or a failure.
    read_result_changed = (new.revision, new.failure) != (old.revision, old.failure)
    member_just_came_back = new.returned and not old.returned
    if read_result_changed or (is_running(after, new) and member_just_came_back):
        reason = _leftover_reason(after, new)
        entry = _leftover_entry(str(reason), str(reason.code), warning=_has_lost_writes(new))
        yield evolve(entry, topic=f"reading {name}") if new.failure else entry
    if new.backup != old.backup:
        yield _leftover_entry(f"the snapshot of {name} was saved as backup {new.backup}")
    if new.released and not old.released:
        yield _leftover_entry(
            f"releasing {name} to make room for a new member; its snapshot stays at the backup "
            "target"
        )


def _drop_explanation(model: Model, leftover: Leftover) -> str:
    """Return an explanation to append to "etcd-1 is no longer kept", or "" if none is known."""
    snapshot = snapshot_of(model, leftover)
    if snapshot is not None and snapshot.revision <= leftover.shared_revision:
        return ": it has no writes that this cluster lacks"
    return (
        f": backup {leftover.backup} has its data" if leftover_backup_name(model, leftover) else ""
    )


def _leftover_entry(text: str, reason: str = "", *, warning: bool = False) -> HistoryEntry:
    """Return a history entry about the kept data of a former member."""
    return HistoryEntry(kind=HistoryKind.LEFTOVER, text=text, reason=reason, warning=warning)


def kept_data_reasons(model: Model, now: float) -> Iterator[Reason]:
    """Yield the reasons why the kept data of former members leaves no room for a new member."""
    # During a restore, Mesos may offer the volumes of members that were thought to be lost.
    if reappeared_members := names_with_returned_data(model, now):
        yield Reason(Code.DATA_IS_BACK, members=reappeared_members)
    restore = model.record.restore
    if restore is not None and restore.stage is RestoreStage.CHOOSING:
        return  # Advise no deletion before a backup has been verified, and needs the room.
    if registering_agents(model, now):
        return  # One of them may have room.
    in_the_way = names_blocking_placement(model, now)
    names = tuple(name for name in in_the_way if not _will_be_released_soon(model, name))
    if names:
        kept = tuple(describe_kept_data(model, name, now) for name in names)
        yield Reason(Code.DATA_TAKES_ROOM, members=names, kept=kept, arguments=" ".join(names))


def deactivated_leftover_reasons(model: Model) -> Iterator[Reason]:
    """Yield the former members that could replace a lost cluster, if their agents made offers."""
    members = [
        leftover.member
        for leftover in model.record.leftovers
        if not (leftover.released or leftover.member.data_gone or is_running(model, leftover))
    ]
    reason = deactivated_agents_reason(model, Code.FORMER_AGENTS_DEACTIVATED, members)
    if reason is not None and has_no_backup(model):
        yield reason


def _will_be_released_soon(model: Model, name: str) -> bool:
    """Return whether a former member's task and volume will be freed without the operator's help.

    The scheduler frees them once a snapshot of the data is at the backup target.
    """
    leftover = model.record.leftover(name)
    if (
        leftover is None
        or leftover.removed_as_corrupt
        or leftover.member.data_gone
        or model.backups.catalogue is None
    ):
        return False
    if leftover.failure or _upload_failure(model, leftover):
        return False
    if leftover_backup_name(model, leftover):
        return True
    task_launched = leftover.launches > 0 and not leftover.task.final_state
    has_task_to_upload = is_running(model, leftover) or task_launched
    # No snapshot of a former member is uploaded during a restore.
    return has_task_to_upload and model.phase != "restoring"


def describe_kept_data(model: Model, name: str, now: float) -> str:
    """Describe which data of the former member is kept, on which host, and until when."""
    host = kept_data_hosts(model)[name]
    leftover = model.record.leftover(name)
    storage = "sandbox" if leftover is not None and not leftover.member.volume_size else "volume"
    former = (*model.record.lost_members, *(copy.member for copy in model.record.leftovers))
    if any(member.name == name and member.data_gone for member in former):
        return f"the {storage} of {name} on {host} looks empty (check that its disk is mounted)"
    return (
        f"the {storage} of {name} on {host} is kept until {describe_kept_until(model, name, now)}"
    )


def describe_kept_until(model: Model, name: str, now: float) -> str:
    """Return the end of the sentence "The former member's data is kept until ..."."""
    if model.record.doubtful_volume(name) is not None:
        return "you destroy it"
    leftover = model.record.leftover(name)
    if leftover is not None and not (can_expire(leftover) or leftover.member.data_gone):
        return "you release it"  # the data may be the last copy of a write, so it never expires
    kept_data = leftover or next(
        (volume for volume in model.record.former_volumes if volume.member == name), None
    )
    if kept_data is None:
        return "a day after the restore"  # the member belongs to the cluster that is being restored
    if kept_data.keep_until > model.unix_time(now):
        return iso(kept_data.keep_until)
    if leftover is None and members_disagree(model):
        return "the members' data is equal"
    return "the cluster has quorum"  # the time is up, but without quorum the data may be needed
