"""Reports members that are slow or stuck."""

from collections.abc import Iterator

from etcdmesos.cluster.health.availability import availability
from etcdmesos.cluster.queries.health import assess, fresh_view
from etcdmesos.cluster.reason import Code, Reason
from etcdmesos.cluster.state.model import Model
from etcdmesos.cluster.state.record import Member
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
    performance = assess(model, now).performance
    # A short stall is reported only if it explains why writes fail.
    report_stall = bool(performance.stalling_disks) and (
        performance.stall_is_prolonged or not availability(model, now).commits
    )
    for member in model.record.members:
        if (view := fresh_view(model, member, now)) is None:
            continue
        disk = view.disk
        if disk.slow:
            details = {"milliseconds": round(1000 * (disk.latency or 0))}
        elif report_stall and member.name in performance.stalling_disks:
            # The duration is unknown until the first slow fsync has finished.
            details = (
                {"milliseconds": round(1000 * disk.intervals[-1].mean)} if disk.is_stalling else {}
            )
        else:
            continue
        yield member.name, Reason(Code.DISK_SLOW, **details, **_name_and_host(member))


def slow_member_warnings(model: Model, now: float) -> Iterator[tuple[str, Reason]]:
    """Yield the name of each member that responds much later than the others, and the warning."""
    for member in model.record.members:
        if (view := fresh_view(model, member, now)) is not None and view.responses.slow:
            milliseconds = round(1000 * view.responses.median_late_seconds)
            reason = Reason(Code.MEMBER_SLOW, milliseconds=milliseconds, **_name_and_host(member))
            yield member.name, reason


def _name_and_host(member: Member) -> dict[str, str]:
    return {"member": member.name, "hostname": member.hostname or member.host}


def describe_slowness(model: Model, now: float) -> str:
    """Return a clause such as "etcd-2 is slow" if slowness puts the cluster at risk, or ""."""
    performance = assess(model, now).performance
    if performance.stall_is_prolonged:
        return "the disks are slow"
    if not performance.slow:
        return ""
    verb = "is" if len(performance.slow) == 1 else "are"
    return f"{', '.join(performance.slow)} {verb} slow"


def slow_leader_history(before: Model, after: Model) -> Iterator[HistoryEntry]:
    """Yield a history entry if the step began to move leadership away from a slow member."""
    period = after.slow_period
    if period.transfer_tried_at <= before.slow_period.transfer_tried_at:
        return
    leader = assess(after, period.transfer_tried_at).leader
    disk_is_slow = any(
        member.id == leader and after.member_view(member.name).disk.slow
        for member in after.record.members
    )
    code = Code.LEADER_DISK_SLOW if disk_is_slow else Code.LEADER_SLOW
    text = str(Reason(code, member=after.leader_transfer.member))
    yield HistoryEntry(kind=HistoryKind.MEMBER, text=text, warning=True, reason=str(code))
