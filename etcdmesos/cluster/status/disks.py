"""Reports members with slow disks."""

from __future__ import annotations

from collections.abc import Iterator

from etcdmesos.cluster.queries.health import fresh_view
from etcdmesos.cluster.reason import Code, Reason
from etcdmesos.cluster.state.model import Model
from etcdmesos.cluster.status.entry import HistoryEntry, HistoryKind


def fsync_latencies(model: Model, now: float) -> dict[str, float]:
    """Return the recent fsync latency of each responding member, in seconds, by name."""
    return {
        member.name: latency
        for member in model.record.members
        if (view := fresh_view(model, member, now)) and (latency := view.disk.latency) is not None
    }


def slow_disk_warnings(model: Model, now: float) -> Iterator[tuple[str, Reason]]:
    """Yield the name of each member that has a slow disk, and the warning."""
    latency_by_name = fsync_latencies(model, now)
    for member in model.record.members:
        if member.name in latency_by_name and model.member_view(member.name).disk.slow:
            details = {"member": member.name, "hostname": member.hostname or member.host}
            milliseconds = round(1000 * latency_by_name[member.name])
            yield member.name, Reason(Code.DISK_SLOW, milliseconds=milliseconds, **details)


def slow_leader_history(before: Model, after: Model) -> Iterator[HistoryEntry]:
    """Yield a history entry if the step began to move leadership away from a slow disk."""
    if after.slow_leader_transfer_at != before.slow_leader_transfer_at:
        reason = Reason(Code.LEADER_DISK_SLOW, member=after.leader_transfer.member)
        text = str(reason)
        code = str(reason.code)
        yield HistoryEntry(kind=HistoryKind.MEMBER, text=text, warning=True, reason=code)
