"""The disruption budget: a healthy voter is taken out of service only while all others serve."""

from __future__ import annotations

from attrs import frozen

from etcdmesos.cluster.queries.alarms import CORRUPT, alarm_kinds, corrupt_ids
from etcdmesos.cluster.queries.busy_members import defragmenting
from etcdmesos.cluster.queries.health import assess
from etcdmesos.cluster.queries.members import down_reason
from etcdmesos.cluster.queries.quorum import has_quorum, voters
from etcdmesos.cluster.reason import Code, Reason
from etcdmesos.cluster.state.model import Model
from etcdmesos.cluster.state.record import Member


@frozen(kw_only=True)
class Budget:
    """The voters that are out of service, by name."""

    down: tuple[str, ...]
    """They do not serve with a quorum, missed their last probe, or have corrupt data."""
    stopping: tuple[str, ...]
    """Their tasks are being killed."""
    busy: tuple[str, ...]
    """They are being defragmented."""


def budget(model: Model, now: float) -> Budget:
    """Which voters are out of service at `now`."""
    state, members, damaged = assess(model, now), voters(model.record), corrupt_ids(model, now)
    serving = state.agreeing if state.serving else ()
    return Budget(
        down=tuple(
            m.name
            for m in members
            if m.name not in serving
            or model.view(m.name).failing_since is not None
            or m.id in damaged
        ),
        stopping=tuple(m.name for m in members if model.ending(m)),
        busy=tuple(m.name for m in members if defragmenting(model, m)),
    )


def disruption_blocker(model: Model, now: float) -> Reason | None:
    """Why no further voter may be taken out of service; None if one may."""
    spent = budget(model, now)
    if spent.busy:
        return Reason(Code.DEFRAGMENTING, member=spent.busy[0])
    # The voter that etcd's alarm names may be replaced as soon as the members have been compared.
    suspected = any(CORRUPT in alarm_kinds(model, member, now) for member in voters(model.record))
    if spent.down or spent.stopping or suspected:
        return Reason(Code.NOT_ALL_HEALTHY, size=len(voters(model.record)))
    return None


def serving_ids(model: Model, now: float) -> frozenset[str]:
    """etcd's IDs of the voters that serve and whose data is not corrupt."""
    # As they report them: a member that was never seen before its removal has none in the record.
    healths = (model.view(name).latest for name in assess(model, now).agreeing)
    return frozenset(one.member_id for one in healths if one is not None) - corrupt_ids(model, now)


def serves_without(model: Model, member: Member, now: float) -> bool:
    """Whether the other voters are a quorum, and have committed a write since the executor of
    `member` said that its etcd is down."""
    _, since = model.down[member.tasks[-1].id]
    spent, members = budget(model, now), voters(model.record)
    out = {member.name, *spent.down, *spent.stopping}
    serving = [m for m in members if m.name not in out and down_reason(model, m) is None]
    return has_quorum(len(serving), len(members)) and (model.progress.made_at or 0.0) >= since
