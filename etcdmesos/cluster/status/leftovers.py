"""The data of former members, for people and their tools."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

from etcdmesos.cluster.queries.copies import backup_of
from etcdmesos.cluster.queries.kept_data import blocking_placement, kept_data_hosts, returned_data
from etcdmesos.cluster.queries.leftovers import is_running, snapshot_of, view_of
from etcdmesos.cluster.queries.revisions import BUMP
from etcdmesos.cluster.reason import Code, Reason
from etcdmesos.cluster.safety.leftovers import expires
from etcdmesos.cluster.state.model import Model
from etcdmesos.cluster.state.record import Leftover, Record
from etcdmesos.cluster.status.entry import HistoryEntry, HistoryKind
from etcdmesos.units import iso


def described(model: Model) -> list[dict[str, Any]]:
    """The `leftovers` of /stats."""
    return [
        {
            "member": one.name,
            "hostname": one.member.hostname,
            "state": _state(model, one),
            "base_revision": one.base,
            "revision": one.revision or None,
            "writes": describe_unique_writes(one),
            "until": _until(one),
            "backup": backup_of(model, one),
            "failure": one.failure or _upload_failure(model, one),
            "text": str(_reason(model, one)),
        }
        for one in model.record.leftovers
    ]


def _until(leftover: Leftover) -> str:
    return iso(leftover.until) if expires(leftover) else ""


def _state(model: Model, leftover: Leftover) -> str:
    if leftover.removed_as_corrupt:
        return "corrupt"
    if leftover.revision:
        return "measured"
    if leftover.failure:
        return "unreadable"
    return "measuring" if is_running(model, leftover) else "awaited"


def describe_unique_writes(leftover: Leftover) -> int | None:
    """How many revisions it has that the cluster lacks; None if revisions do not tell."""
    count = max(0, leftover.revision - leftover.base)
    return count if leftover.revision and leftover.base and count < BUMP else None


def _upload_failure(model: Model, leftover: Leftover) -> str:
    return "" if backup_of(model, leftover) else view_of(model, leftover).upload_failure


def _reason(model: Model, leftover: Leftover) -> Reason:
    member = leftover.member
    about = {"member": member.name, "hostname": member.hostname, "until": _until(leftover)}
    if leftover.removed_as_corrupt:
        return Reason(Code.CORRUPT_DATA_KEPT, path=member.sandbox, **about)
    if member.data_gone and not leftover.backup:
        return Reason(Code.LEFTOVER_NOT_FOUND, **{**about, "until": iso(leftover.until)})
    if leftover.revision:
        about["said"] = _upload_failure(model, leftover)
        if (writes := describe_unique_writes(leftover)) is None:
            return Reason(Code.WRITES_MAY_BE_LOST, **about)
        return Reason(Code.WRITES_LOST, count=writes, **about)
    if leftover.failure:
        return Reason(Code.LEFTOVER_UNREADABLE, said=leftover.failure, path=member.sandbox, **about)
    if is_running(model, leftover):
        return Reason(Code.LEFTOVER_RETURNED, **about)
    return Reason(Code.LEFTOVER_NEEDS_ROOM if leftover.returned else Code.LEFTOVER_AWAITED, **about)


def lost_writes(model: Model) -> Iterator[tuple[str, Reason]]:
    """The former members that the operator should look at, each with the reason."""
    for one in model.record.leftovers:
        missing = one.member.data_gone and not one.backup
        if (one.revision > one.base or one.failure) and not (one.removed_as_corrupt or missing):
            yield one.name, _reason(model, one)


def leftover_news(before: Record, after: Model) -> Iterator[HistoryEntry]:
    """What a step changed about the leftovers."""
    if before.leftovers is after.record.leftovers or not before.served:
        return
    now = {one.name: one for one in after.record.leftovers}
    for was in before.leftovers:
        one, name = now.get(was.name), was.name
        if one is None:
            yield _entry(f"{name} is no longer kept{_why_dropped(after, was)}")
            continue
        changed = (one.revision, one.failure) != (was.revision, was.failure)
        if changed or (is_running(after, one) and one.returned and not was.returned):
            reason = _reason(after, one)
            yield _entry(str(reason), str(reason.code), warning=one.revision > one.base)
        if one.backup != was.backup:
            yield _entry(f"the snapshot of {name} was saved as backup {one.backup}")
        if one.released and not was.released:
            yield _entry(
                f"releasing {name} to make room for a new member; its snapshot stays at the backup "
                "target"
            )


def _why_dropped(model: Model, leftover: Leftover) -> str:
    snapshot = snapshot_of(model, leftover)
    if snapshot is not None and snapshot.revision <= leftover.base:
        return ": it has no writes that this cluster lacks"
    return f": backup {leftover.backup} has its data" if backup_of(model, leftover) else ""


def _entry(text: str, reason: str = "", *, warning: bool = False) -> HistoryEntry:
    return HistoryEntry(kind=HistoryKind.LEFTOVER, text=text, reason=reason, warning=warning)


def of_the_room(model: Model, now: float) -> Iterator[Reason]:
    """That kept data leaves no room for a new member."""
    if back := returned_data(model, now):
        yield Reason(Code.DATA_IS_BACK, members=back)
    names = tuple(name for name in blocking_placement(model, now) if not _leaves_soon(model, name))
    if names:
        kept = tuple(describe_kept_data(model, name, now) for name in names)
        yield Reason(Code.DATA_TAKES_ROOM, members=names, kept=kept, arguments=" ".join(names))


def _leaves_soon(model: Model, name: str) -> bool:
    """Whether its snapshot is on its way to the backup target, after which it makes room."""
    one = model.record.leftover(name)
    if (
        one is None
        or one.removed_as_corrupt
        or one.member.data_gone
        or model.backups.catalogue is None
    ):
        return False
    has_task = is_running(model, one) or (one.launches > 0 and not one.task.ended)
    uploads = bool(backup_of(model, one)) or (has_task and model.phase != "restoring")
    return uploads and not (one.failure or _upload_failure(model, one))


def describe_kept_data(model: Model, name: str, now: float) -> str:
    """What is kept of that member, where, and until when."""
    host, leftover = kept_data_hosts(model)[name], model.record.leftover(name)
    what = "sandbox" if leftover is not None and not leftover.member.volume else "volume"
    return f"the {what} of {name} on {host} is kept until {kept_until(model, name, now)}"


def kept_until(model: Model, name: str, now: float) -> str:
    """Until when the data of that former member is kept: a time, or a condition."""
    kept = model.record.leftover(name)
    if kept is not None and not (expires(kept) or kept.member.data_gone):
        return "you release it"
    left = kept or next((one for one in model.record.volumes_left if one.member == name), None)
    if left is None:
        return "a day after the restore"
    return iso(left.until) if left.until > model.unix_time(now) else "the cluster has quorum"
