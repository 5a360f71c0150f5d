"""This module stops healthy members, one at a time, so that they restart with the current flags.

`Member.restart_reason` marks such a member.  `relaunch.py` launches the new
task, as it does for every member that has exited.
"""

from collections.abc import Iterable

from attrs import evolve

from etcdmesos.cluster.queries.health import Assessment
from etcdmesos.cluster.queries.quorum import has_quorum, voters
from etcdmesos.cluster.reason import Reason, refusal
from etcdmesos.cluster.safety import gate
from etcdmesos.cluster.safety.acts import StopTask
from etcdmesos.cluster.state.model import Context, Model
from etcdmesos.cluster.state.record import Member, Record
from etcdmesos.cluster.tasks.stopping import stop_tasks


def planned_restart_blocker(record: Record, member: Member) -> Reason | None:
    """Return why `member` cannot be restarted with its data, or None."""
    if member.is_external:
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


def next_member_to_stop(model: Model, state: Assessment, now: float) -> Member | None:
    """Return the next voter to stop for a planned restart, or None if none may be stopped now."""
    record = model.record
    marked_for_restart = [
        m for m in voters(record) if m.restart_reason and not planned_restart_blocker(record, m)
    ]
    member = next(iter(in_restart_order(marked_for_restart, state)), None)
    if member is None or model.is_being_killed(member) or model.has_exited(member):
        return None
    return member if gate.allows(model, StopTask.of(member.tasks[-1]), now) else None


def in_restart_order(members: Iterable[Member], state: Assessment) -> list[Member]:
    """Return `members` in restart order: oldest first, and the leader last."""
    return sorted(members, key=lambda member: (member.id == state.leader, member.number))


def stop_for_restart(context: Context, member: Member) -> Context:
    """Kill the task of `member`, which must be marked for a restart.

    The mark is saved, so a scheduler that takes over continues the restart.
    """
    # Earlier failures say nothing about the new task.
    context = context.update_member_view(member.name, restart=None)
    return stop_tasks(context, [member])


def without_restart_mark(member: Member) -> Member:
    """Return `member` without the mark that requested its restart."""
    return evolve(member, restart_reason="")
