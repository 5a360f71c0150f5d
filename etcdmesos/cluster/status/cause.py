"""Why is the cluster at risk or down?  An incident shows the answer as its cause."""

from __future__ import annotations

from etcdmesos.cluster.corruption.comparing import disagree
from etcdmesos.cluster.health.availability import failed, planned_absence
from etcdmesos.cluster.membership.departure import departing
from etcdmesos.cluster.queries.busy_members import defragmenting
from etcdmesos.cluster.queries.health import assess
from etcdmesos.cluster.queries.members import silent_for
from etcdmesos.cluster.queries.quorum import voters
from etcdmesos.cluster.reason import Reason
from etcdmesos.cluster.state.model import Model
from etcdmesos.cluster.state.record import Member
from etcdmesos.cluster.state.restore import CLOSED, Restored
from etcdmesos.cluster.status.findings import trouble_of

_ROLLBACK = "an operator restored a backup over the running cluster"


def cause(model: Model, now: float) -> str:
    """Return the cause in one line, or "" if the verdict's own text says all that is known."""
    reseed = model.record.reseed
    if reseed is not None and reseed.is_rollback:
        return _ROLLBACK
    text = _alarms(model, now) or _absent_members(model, now) or _too_few_members(model)
    return " ".join(text.split())


def _with_host(member: Member) -> str:
    return f"{member.name} on {member.hostname or member.host}"


def _alarms(model: Model, now: float) -> str:
    members = {m.id: f" for {_with_host(m)}" for m in model.record.members}
    alarms = {alarm.kind + members.get(alarm.member_id, "") for alarm in assess(model, now).alarms}
    return f"etcd has raised {' and '.join(sorted(alarms))}" if alarms else ""


def _absent_members(model: Model, now: float) -> str:
    """Describe the members that are gone.  Others may have lost their leader only as a result, so
    they are named only if none is gone."""
    config = voters(model.record)
    planned = [m for m in config if planned_absence(model, m, now)]
    gone = [m for m in config if m not in planned and (model.ended(m) or silent_for(model, m, now))]
    failures = [_failure(model, member, now) for member in gone or failed(model, now)]
    return "; ".join([*failures, *(_planned_work(model, member) for member in planned)])


def _failure(model: Model, member: Member, now: float) -> str:
    if member.corrupt:
        return f"{_with_host(member)} is corrupt"
    reason = trouble_of(model, member, now).reason
    return str(Reason(reason.code, **{**reason.about, "member": _with_host(member)}))


def _planned_work(model: Model, member: Member) -> str:
    if defragmenting(model, member):
        return f"{_with_host(member)} is being defragmented"
    work = "removed" if member.name == departing(model.record) else "restarted"
    return f"{_with_host(member)} is being {work} as planned"


def _too_few_members(model: Model) -> str:
    """Explain why members are missing although none of the present ones has failed."""
    record = model.record
    if record.restore is not None:
        return f"the cluster is being restored because {record.restore.why}"
    names = [member.name for member in voters(record)]
    if len(names) >= record.target_size or disagree(model) or not model.availability.commits:
        return ""
    for last in record.recoveries[-1:]:
        if names == [last.member]:
            origin = _restore(last) if isinstance(last, Restored) else "the cluster was reseeded"
            return f"{origin}; the new cluster starts with one member"
    return f"the cluster is growing from {len(names)} to {record.target_size} members"


def _restore(restore: Restored) -> str:
    if restore.before:
        return _ROLLBACK
    if restore.former == CLOSED:
        return "a planned move restored the backup of a closed cluster"
    return f"a backup was restored because {restore.why}"
