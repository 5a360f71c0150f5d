"""Explains why the cluster is at risk or down.  An incident shows the result as its cause."""

from etcdmesos.cluster.health.availability import failed_voters, is_absent_as_planned
from etcdmesos.cluster.membership.departure import member_in_planned_removal
from etcdmesos.cluster.queries.agreement import members_disagree
from etcdmesos.cluster.queries.busy_members import is_being_defragmented
from etcdmesos.cluster.queries.health import assess
from etcdmesos.cluster.queries.members import seconds_silent
from etcdmesos.cluster.queries.open_files import members_out_of_connections
from etcdmesos.cluster.queries.quorum import voters
from etcdmesos.cluster.queries.stale_record import newer_than_record
from etcdmesos.cluster.reason import Reason
from etcdmesos.cluster.state.model import Model
from etcdmesos.cluster.state.record import BY_NEW_AGENT, Member
from etcdmesos.cluster.state.restore import CLOSED, CompletedRestore
from etcdmesos.cluster.status.findings import diagnose_member
from etcdmesos.cluster.status.performance import describe_slowness

_ROLLBACK_CAUSE = "an operator restored a backup over the running cluster"


def incident_cause(model: Model, now: float) -> str:
    """Return in one line why the cluster is at risk or down, or "" if no cause is known."""
    reseed = model.record.reseed
    if reseed is not None and reseed.is_rollback:
        return _ROLLBACK_CAUSE
    text = (
        _describe_alarms(model, now)
        or _describe_absent_members(model, now)
        or describe_endangered_data(model)
        or _describe_missing_members(model)
        or describe_overload(model, now)
    )
    return " ".join(text.split())


def describe_endangered_data(model: Model) -> str:
    """Return a clause on an outdated record, lost revisions or unmanaged members, or ""."""
    if newer_than_record(model):
        return "the record is outdated"
    if model.record.lost_revision:
        return f"the cluster has fallen below revision {model.record.lost_revision}"
    names = [m.name for m in model.record.members if m.replace_reason == BY_NEW_AGENT]
    return f"Mesos no longer manages {', '.join(names)}" if names else ""


def describe_overload(model: Model, now: float) -> str:
    """Return a clause on the members that are out of connections or slow, or "" if none is."""
    if names := members_out_of_connections(model, now):
        return f"{', '.join(names)} cannot accept new connections"
    return describe_slowness(model, now)


def _name_and_host(member: Member) -> str:
    return f"{member.name} on {member.hostname or member.host}"


def _describe_alarms(model: Model, now: float) -> str:
    """Name the alarms that etcd has raised, with their members, or return "" if there are none."""
    suffix_by_id = {m.id: f" for {_name_and_host(m)}" for m in model.record.members}
    alarms = {
        alarm.kind + suffix_by_id.get(alarm.member_id, "") for alarm in assess(model, now).alarms
    }
    return f"etcd has raised {' and '.join(sorted(alarms))}" if alarms else ""


def _describe_absent_members(model: Model, now: float) -> str:
    """Describe the voters that have failed or are down for planned work.

    If any voter is dead or silent, other failures are left out: those members may only have lost
    their leader as a result.
    """
    all_voters = voters(model.record)
    planned = [m for m in all_voters if is_absent_as_planned(model, m, now)]
    dead_or_silent = [
        m
        for m in all_voters
        if m not in planned and (model.has_exited(m) or seconds_silent(model, m, now))
    ]
    failed = dead_or_silent or failed_voters(model, now)
    descriptions = [_describe_failure(model, member, now) for member in failed]
    descriptions += [_describe_planned_work(model, member) for member in planned]
    return "; ".join(descriptions)


def _describe_failure(model: Model, member: Member, now: float) -> str:
    """Describe why the member does not serve, and name its host."""
    if member.corrupt:
        return f"{_name_and_host(member)} is corrupt"
    reason = diagnose_member(model, member, now).reason
    return str(Reason(reason.code, **{**reason.about, "member": _name_and_host(member)}))


def _describe_planned_work(model: Model, member: Member) -> str:
    """Describe the planned work for which the member is out of service."""
    if is_being_defragmented(model, member):
        return f"{_name_and_host(member)} is being defragmented"
    work = "removed" if member.name == member_in_planned_removal(model.record) else "restarted"
    return f"{_name_and_host(member)} is being {work} as planned"


def _describe_missing_members(model: Model) -> str:
    """Explain why the cluster has too few members, although no member has failed.

    A restore in progress is always reported.  Otherwise, return "" if no member is missing, or if
    there is a worse problem: the members' data differs, or the cluster commits no writes.
    """
    record = model.record
    if record.restore is not None:
        return f"the cluster is being restored because {record.restore.why}"
    voter_names = [member.name for member in voters(record)]
    if (
        len(voter_names) >= record.target_size
        or members_disagree(model)
        or not model.availability.commits
    ):
        return ""
    last_recovery = record.recoveries[-1] if record.recoveries else None
    if last_recovery is not None and voter_names == [last_recovery.member]:
        if isinstance(last_recovery, CompletedRestore):
            recovery_text = _describe_restore(last_recovery)
        else:
            recovery_text = "the cluster was reseeded"
        return f"{recovery_text}; the new cluster starts with one member"
    return f"the cluster is growing from {len(voter_names)} to {record.target_size} members"


def _describe_restore(restore: CompletedRestore) -> str:
    """Say why a finished restore took place."""
    was_rollback = bool(restore.undo_backup)  # only a rollback has an undo backup
    if was_rollback:
        return _ROLLBACK_CAUSE
    old_cluster_was_closed = restore.former_cluster_state == CLOSED
    if old_cluster_was_closed:
        return "a planned move restored the backup of a closed cluster"
    return f"a backup was restored because {restore.why}"
