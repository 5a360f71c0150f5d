"""Members that are to leave: replaced, declared dead, or one too many.

A replacement is added first: a serving member is removed only while more serve than are wanted.
Pure; asks for nothing.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Sequence
from typing import Any

from attrs import evolve

from etcdmesos.cluster.observe.missing_data import stop_waiting
from etcdmesos.cluster.queries.alarms import corrupt_ids
from etcdmesos.cluster.queries.busy_members import defragmenting
from etcdmesos.cluster.queries.health import Assessment, assess, serves_others
from etcdmesos.cluster.queries.members import silent_for, statuses
from etcdmesos.cluster.queries.quorum import voters
from etcdmesos.cluster.queries.quorum_loss import quorum_gone
from etcdmesos.cluster.reason import Code, Reason
from etcdmesos.cluster.reseed.quorum_watch import watch
from etcdmesos.cluster.safety import gate
from etcdmesos.cluster.safety.acts import BeginReseed, RestoreLost
from etcdmesos.cluster.state.commands import Command, MoveLeader
from etcdmesos.cluster.state.events import CommandDone
from etcdmesos.cluster.state.model import Context, HandoverView, Model
from etcdmesos.cluster.state.record import (
    BY_DRAIN,
    BY_EXPIRY,
    BY_MAINTENANCE,
    BY_MOVE,
    BY_OPERATOR,
    BY_ROLLOUT,
    ChangeKind,
    Member,
    Purpose,
    Record,
    RecordedTask,
    Role,
    Step,
)
from etcdmesos.cluster.state.settings import Settings
from etcdmesos.mesos.tasks import ALIVE, TaskState, TaskStatus
from etcdmesos.statemachine.step import TimerFired

WHY = {
    BY_OPERATOR: "the operator requested it",
    BY_ROLLOUT: "it does not match the current flags",
    BY_MAINTENANCE: "its machine is scheduled for maintenance",
    BY_DRAIN: "its agent is being drained",
    BY_EXPIRY: "its certificates have expired",
    BY_MOVE: "the cluster is being migrated",
}
"""Why, by `Member.leaving`: the rest of a sentence."""


def leaving(record: Record) -> tuple[Member, ...]:
    """The voters that are to be replaced."""
    return tuple([m for m in record.members if m.leaving and m.role is Role.VOTER])


def departing(record: Record) -> str:
    """The healthy member whose removal is under way; "" when there is none.

    Its etcd may end before the answer to the removal has come, and that is no trouble.
    """
    change = record.change
    planned = change is not None and change.planned and change.kind is ChangeKind.REMOVE
    return change.member if change is not None and planned else ""


def most_members(record: Record) -> int:
    """How many there may be: one more than wanted while one is being replaced.

    While the cluster moves out, that one comes from outside.
    """
    replaced = any(m.leaves_alone or m.outside is not None for m in leaving(record))
    joining = any(m.outside is not None and m.role is Role.LEARNER for m in record.members)
    return record.target_size + (replaced or joining)


def next_to_leave(model: Model, state: Assessment) -> Member | None:
    """The member that leaves next; None unless there are more voters than wanted."""
    config = voters(model.record)
    if len(config) <= model.record.target_size:
        return None
    return next((m for m in in_leaving_order(config, state) if may_leave(model.record, m)), None)


def in_leaving_order(members: Sequence[Member], state: Assessment) -> list[Member]:
    """`members`, starting with the one that would be removed first."""
    zones = Counter((m.region, m.zone) for m in members)

    def order(member: Member) -> tuple[int, bool, int, int]:
        crowded = zones[member.region, member.zone]
        # A move has time, and on the way out those that have just come leave with it, too.
        urgency = 0 if member.leaves_alone else 1 if member.leaving else 2
        return urgency, member.id == state.leader, -crowded, -member.number

    return sorted(members, key=order)


def may_leave(record: Record, member: Member) -> bool:
    """Whether `member` may leave where there are more than wanted: the last one outside stays until
    the operator lets it go, and isn't left alone."""
    here = sum(other.outside is None for other in voters(record))
    return bool(member.leaving) or (member.outside is None and here > 1)


def why(model: Model, member: Member) -> Reason:
    """Why `member` leaves."""
    if member.leaving:
        return Reason(
            Code.MEMBER_TO_REPLACE, member=member.name, said=WHY.get(member.leaving, member.leaving)
        )
    return Reason(Code.MEMBERS_TOO_MANY, size=model.record.target_size)


# How many members are wanted: the operator's last request.
#
# Schedulers are restarted with the same -cluster-size long after the operator has resized the
# cluster by a command.  So each value of the flag takes effect only once.


LARGEST = 7
"""etcd's FAQ: "an etcd cluster probably should have no more than seven nodes"."""


def with_size_given(record: Record, settings: Settings) -> Record:
    """`record` with this scheduler's -cluster-size, if that value is given for the first time."""
    given = record.sizes_given or (record.target_size,)
    if settings.cluster_size_given and settings.cluster_size not in given:
        size = settings.cluster_size
        return evolve(record, target_size=size, sizes_given=(*given, size))
    return evolve(record, sizes_given=given)


def objection_to_resize(size: int) -> str:
    """Why the cluster can't be resized to `size`; "" when it can be."""
    if not 1 <= size <= LARGEST:
        return f"a cluster must have 1 to {LARGEST} members, not {size}"
    return ""


# Members that the operator declares dead, because Mesos can't tell.
#
# Mesos never reports the end of a task whose agent unregistered, or was forgotten by a new master.
# The declaration is refused while the member itself or its agent shows that the member is alive.


def objection_to_declaring_dead(model: Model, now: float, names: Sequence[str]) -> str:
    """Why the operator can't declare the members `names` dead; "" when he can."""
    if not names:
        return "name the members that are dead"
    for name in names:
        member = model.record.member(name)
        if member is None:
            return model.record.unknown(name)
        if objection := "" if model.ended(member) else _sign_of_life(model, member, now):
            return f"{name} {objection}"
    return ""


def _sign_of_life(model: Model, member: Member, now: float) -> str:
    """What shows that `member` is alive, as the rest of a clause; "" when nothing does."""
    if not member.tasks and member.outside is None:
        return "has not been launched yet"
    for status in statuses(model, member):
        if status.state in ALIVE and status.task_id not in model.mesos.unaccounted:
            return (
                f"is running, according to its agent ({status.state.value}): stop its task or, if "
                "the agent is dead too, wait until Mesos reports the agent as lost"
            )
    if serves_others(member, assess(model, now)):
        return "is serving as part of the quorum"
    if silent_for(model, member, now) <= model.settings.probe_patience:
        return "answered a moment ago, or has not been probed yet: try again in ten seconds"
    return ""


def ends_of(record: Record, names: Iterable[str]) -> list[TaskStatus]:
    """The end of every task of those members, as Mesos reports it for an agent marked as gone:
    every version of the scheduler can read that in the record."""
    return [
        TaskStatus(
            task_id=task.id,
            agent_id=task.agent_id,
            executor_id=task.executor_id,
            state=TaskState.GONE_BY_OPERATOR,
            message="declared dead by the operator",
            confirmed=True,
        )
        for member in record.members
        if member.name in names
        for task in as_mortal(member).tasks
    ]


def as_mortal(member: Member) -> Member:
    """`member`, which may be declared dead: one outside gets a task that stands for its end."""
    if member.tasks or member.outside is None:
        return member
    task_id = f"{member.name}-{member.id}"
    task = RecordedTask(id=task_id, purpose=Purpose.SERVER, agent_id="", executor_id=task_id)
    return evolve(member, tasks=(task,))


def dry_run_of_declaring_dead(model: Model, now: float, names: Sequence[str]) -> dict[str, Any]:
    """What would happen if the operator declared the members `names` dead.

    `lines` is for people; nothing is changed by asking.
    """
    refused = objection_to_declaring_dead(model, now, names)
    lines = [_described(model, m, now) for m in model.record.members if m.name in names]
    outcome = f"nothing would be done: {refused}" if refused else _outcome(model, now, names)
    return {"refused": refused, "lines": [*lines, outcome]}


def _described(model: Model, member: Member, now: float) -> str:
    said = ", ".join(status.state.value for status in statuses(model, member))
    silence = silent_for(model, member, now)
    answers = f"has not answered for {silence:.0f} s" if silence else "answers"
    if model.ended(member):
        answers = "is known to be dead"
    if member.outside is not None:
        return f"{member.name} at {member.host} {answers}; Mesos does not track external members"
    told = f"reports its task as {said}" if said else "has not reported on its task yet"
    return f"{member.name} on {member.hostname} {answers}; Mesos {told}"


def _outcome(model: Model, now: float, names: Sequence[str]) -> str:
    """What would follow, all else being as it is."""
    ends = {status.task_id: status for status in ends_of(model.record, names)}
    members = tuple(as_mortal(m) if m.name in names else m for m in model.record.members)
    record = evolve(model.record, members=members)
    after = evolve(model, record=record, tasks={**model.tasks, **ends})
    after = stop_waiting(Context(model=after, event=TimerFired(), now=now), names).model
    paused = "nothing else would happen until the pause ends" if model.pause(now) else ""
    if all(after.ended(member) for member in after.record.members):
        what = (
            paused
            or gate.blocker(after, RestoreLost(), now)
            or "it would be restored from its newest backup at once"
        )
        return f"every member would be dead, and the cluster lost: {what}"
    if quorum_gone(after, now):
        after = watch(Context(model=after, event=TimerFired(), now=now)).model
        waits = paused or gate.blocker(after, BeginReseed(), now)
        next_step = waits or "the cluster would be reseeded at once"
        return f"quorum would be lost: {next_step}"
    return f"{', '.join(names)} would be replaced one by one{' after the pause' if paused else ''}"


# Hands etcd's leadership to another member: because the operator asked for it, or before the
# leader is removed or restarted.
#
# That takes milliseconds, while an election takes a second or more.  Nothing of it is on record, as
# the cluster serves whoever leads it.


TRIES = 3
"""After this many failures the leader is stopped all the same, and the others elect a new one."""


def successor(model: Model, state: Assessment, now: float) -> Member | None:
    """The best next leader; None if no follower can lead."""
    return next(iter(successors(model, state, now)), None)


def successors(model: Model, state: Assessment, now: float) -> list[Member]:
    """The followers that can lead, the best first: one that is to stay, has no slow disk, and has
    applied the most."""
    followers = [
        member
        for member in model.record.members
        if member.name in state.agreeing
        and member.id != state.leader
        and member.step is not Step.REMOVING
        and member.id not in corrupt_ids(model, now)
        and not defragmenting(model, member)
    ]
    return sorted(
        followers,
        key=lambda m: (bool(m.leaving), model.view(m.name).disk.slow, -_applied(model, m)),
    )


def _applied(model: Model, member: Member) -> int:
    latest = model.view(member.name).latest
    return latest.applied_index if latest is not None else 0


def objection_to_handover(model: Model, now: float, name: str) -> str:
    """Why the member `name`, or any other one for "", can't become the leader; "" when it can."""
    state = assess(model, now)
    if not state.serving:
        return "the cluster is not serving, so it has no leader"
    if model.under_way(MoveLeader):
        return f"leadership is already being moved to {model.handover.member}"
    if all(member.id != state.leader for member in model.record.members):
        return "cannot move leadership from a member that this scheduler did not add"
    if not name:
        none = successor(model, state, now) is None
        return "no other member can become the leader" if none else ""
    member = model.record.member(name)
    if member is None:
        return model.record.unknown(name)
    if member.id == state.leader:
        return f"{name} is already the leader"
    if name not in state.agreeing or member.step is Step.REMOVING:
        return f"{name} is not serving as a voter"
    if defragmenting(model, member):
        return f"{name} is being defragmented and cannot answer clients"
    return ""


def hand_over(context: Context, state: Assessment, member: Member) -> Context:
    """Make `member` the leader, by a request to the present one: only that can hand over."""
    leader = next(m for m in context.model.record.members if m.id == state.leader)
    view = evolve(context.model.handover, member=member.name)
    command = MoveLeader(member=member.name, id=member.id, **leader.reached)
    return context.update(handover=view).ask(command)


def hand_over_first(context: Context, member: Member, state: Assessment) -> Context | None:
    """Make another member the leader before `member` is stopped; None when there is nothing to wait
    for."""
    model, view = context.model, context.model.handover
    heard = view.done_at is None or _heard_since(model, state, view.done_at)
    if model.under_way(MoveLeader) or not heard:
        return context
    if member.id != state.leader or view.tries >= TRIES:
        return None
    following = successor(model, state, context.now)
    return None if following is None else hand_over(context, state, following)


def _heard_since(model: Model, state: Assessment, moment: float) -> bool:
    """Whether all members that serve have been probed since then."""
    return all(model.view(name).latest_at > moment for name in state.agreeing)


def take_handover_outcome(context: Context, _command: Command) -> Context:
    """Note the result, and probe all members at once to see who leads."""
    model = context.model
    if isinstance(context.event, CommandDone):
        views = {name: evolve(view, probe_at=context.now) for name, view in model.views.items()}
        return context.update(handover=HandoverView(done_at=context.now), views=views)
    tries = model.handover.tries + 1
    return context.update(handover=HandoverView(tries=tries))
