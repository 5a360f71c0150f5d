"""The disruption budget allows stopping a healthy voter only while all other voters serve."""

from attrs import frozen

from etcdmesos.cluster.queries.alarms import CORRUPT, alarm_kinds, corrupt_ids
from etcdmesos.cluster.queries.busy_members import is_being_defragmented
from etcdmesos.cluster.queries.health import assess
from etcdmesos.cluster.queries.members import down_reason
from etcdmesos.cluster.queries.quorum import has_quorum, voters
from etcdmesos.cluster.queries.replication import serves_unseen
from etcdmesos.cluster.reason import Code, Reason
from etcdmesos.cluster.state.model import Model
from etcdmesos.cluster.state.record import Member


@frozen(kw_only=True)
class UnavailableVoters:
    """These are the names of the voters that are out of service."""

    down: tuple[str, ...]
    """These voters do not serve with a quorum, missed their last probe, or have corrupt data."""
    stopping: tuple[str, ...]
    """The tasks of these voters are being killed."""
    defragmenting: tuple[str, ...]
    """These voters are being defragmented."""


def unavailable_voters(model: Model, now: float) -> UnavailableVoters:
    """Return the voters that are out of service: down, being killed, or defragmenting."""
    health = assess(model, now)
    members = voters(model.record)
    damaged = corrupt_ids(model, now)
    serving = health.agreeing if health.serving else ()
    return UnavailableVoters(
        down=tuple(
            m.name
            for m in members
            if m.name not in serving
            or model.member_view(m.name).failing_since is not None
            or m.id in damaged
        ),
        stopping=tuple(m.name for m in members if model.is_being_killed(m)),
        defragmenting=tuple(m.name for m in members if is_being_defragmented(model, m)),
    )


def disruption_blocker(model: Model, now: float, name: str = "") -> Reason | None:
    """Return why no further voter may be taken out of service, or None.

    `name` is that voter, if it is known.  It may itself be slow, or be hidden from the scheduler.
    """
    out_of_service = unavailable_voters(model, now)
    if out_of_service.defragmenting:
        return Reason(Code.DEFRAGMENTING, member=out_of_service.defragmenting[0])
    # A voter that etcd's CORRUPT alarm names may be replaced as soon as the members' data has been
    # compared, so no other voter may be out of service then.
    suspected = any(CORRUPT in alarm_kinds(model, member, now) for member in voters(model.record))
    # A voter whose disk has just begun to hang still counts as serving for a few seconds.
    lagging = any(other != name for other in assess(model, now).performance.lagging)
    member = model.record.member(name)
    is_hidden = member is not None and not member.corrupt and serves_unseen(model, member, now)
    any_down = any(other != name or not is_hidden for other in out_of_service.down)
    if any_down or out_of_service.stopping or suspected or lagging:
        return Reason(Code.NOT_ALL_HEALTHY, size=len(voters(model.record)))
    return None


def serving_ids(model: Model, now: float) -> frozenset[str]:
    """Return the etcd IDs of the voters that serve and are not corrupt."""
    # Use the reported IDs: the record has no ID for a member that was not seen before its removal.
    views = {name: model.member_view(name) for name in assess(model, now).agreeing}
    # A member that is silent while it is hashed has not failed, but nothing may rely on it.
    hashing = model.comparison.hashing
    healths = (v.latest for name, v in views.items() if name != hashing or v.failing_since is None)
    agreeing_ids = frozenset(health.member_id for health in healths if health is not None)
    return agreeing_ids - corrupt_ids(model, now)


def quorum_serves_without(model: Model, member: Member, now: float) -> bool:
    """Return whether the other voters are a quorum, and committed a write since `member` failed."""
    failed_at = model.last_task_view(member).etcd_down_since
    out_of_service = unavailable_voters(model, now)
    members = voters(model.record)
    unavailable = {member.name, *out_of_service.down, *out_of_service.stopping}
    serving = [m for m in members if m.name not in unavailable and down_reason(model, m) is None]
    last_write_at = model.write_probe.committed_at or 0.0
    return has_quorum(len(serving), len(members)) and last_write_at >= failed_at
