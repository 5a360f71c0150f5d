"""What operators are told about slow disks."""

from __future__ import annotations

from collections.abc import Iterator

from etcdmesos.cluster.queries.health import fresh_view
from etcdmesos.cluster.reason import Code, Reason
from etcdmesos.cluster.state.model import Model
from etcdmesos.cluster.status.entry import HistoryEntry, HistoryKind


def latencies(model: Model, now: float) -> dict[str, float]:
    """The recent fsync latency of each member that answers, in seconds, by name."""
    return {
        member.name: latency
        for member in model.record.members
        if (view := fresh_view(model, member, now)) and (latency := view.disk.latency) is not None
    }


def slow_disks(model: Model, now: float) -> Iterator[tuple[str, Reason]]:
    """Each member with a slow disk, with the warning."""
    measured = latencies(model, now)
    for member in model.record.members:
        if member.name in measured and model.view(member.name).disk.slow:
            where = {"member": member.name, "hostname": member.hostname or member.host}
            milliseconds = round(1000 * measured[member.name])
            yield member.name, Reason(Code.DISK_SLOW, milliseconds=milliseconds, **where)


def slow_leader_news(before: Model, after: Model) -> Iterator[HistoryEntry]:
    """Why the scheduler moves leadership without being asked."""
    if after.slow_leader_relieved_at != before.slow_leader_relieved_at:
        reason = Reason(Code.LEADER_DISK_SLOW, member=after.handover.member)
        text, code = str(reason), str(reason.code)
        yield HistoryEntry(kind=HistoryKind.MEMBER, text=text, warning=True, reason=code)
