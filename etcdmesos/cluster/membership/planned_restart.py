"""TODO."""

from __future__ import annotations

from collections.abc import Iterable

from attrs import evolve

from etcdmesos.cluster.queries.health import Assessment
from etcdmesos.cluster.queries.quorum import has_quorum, voters
from etcdmesos.cluster.reason import Reason, refusal
from etcdmesos.cluster.safety import gate
from etcdmesos.cluster.safety.acts import StopTask
from etcdmesos.cluster.state.model import Context, Model, without
from etcdmesos.cluster.state.record import Member, Record
from etcdmesos.cluster.tasks.stopping import stop_tasks


def planned_restart_blocker(record: Record, member: Member) -> Reason | None:
    """Return why `member` cannot be restarted with its data, or None."""
    if member.outside is not None:
        return refusal(f"{member.name} is an external member: restart it on its own machine")
    size = len(voters(record))
    if not has_quorum(size - 1, size):
        return refusal(
            f"while {member.name} restarts, the remaining members would have no quorum: use "
            f"etcd-mesos-ctl replace {member.name}, which adds another member first"
        )
    if not member.sandbox:
        return refusal(
            f"the location of {member.name}'s data is unknown: use etcd-mesos-ctl replace "
            f"{member.name}"
        )
    return None


def next_to_end(model: Model, state: Assessment, now: float) -> Member | None:
    """The next member to restart, the leader last; None when none is due yet."""
    record = model.record
    wanted = [m for m in voters(record) if m.renewal and not planned_restart_blocker(record, m)]
    member = next(iter(in_turn(wanted, state)), None)
    if member is None or model.ending(member) or model.ended(member):
        return None
    return member if gate.allows(model, StopTask.of(member.tasks[-1]), now) else None


def in_turn(members: Iterable[Member], state: Assessment) -> list[Member]:
    """`members` as they are changed one by one: the oldest first, and the leader last."""
    return sorted(members, key=lambda member: (member.id == state.leader, member.number))


def end_task(context: Context, member: Member) -> Context:
    """Kill its task.  `renewal` is saved, so a scheduler that takes over does the same."""
    # Earlier failures say nothing about the new task.
    context = context.update(restarts=without(context.model.restarts, member.name))
    return stop_tasks(context, [member])


def renewed(member: Member) -> Member:
    """`member` in its next task."""
    return evolve(member, renewal="")
