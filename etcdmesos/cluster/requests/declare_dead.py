"""TODO."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import Any

from attrs import evolve

from etcdmesos.cluster.missing_data import stop_waiting
from etcdmesos.cluster.observe.tasks import take_end
from etcdmesos.cluster.queries.health import assess, serves_others
from etcdmesos.cluster.queries.members import silent_for, statuses
from etcdmesos.cluster.queries.quorum_loss import quorum_gone
from etcdmesos.cluster.replies import accepted, refused, request_blocker
from etcdmesos.cluster.reseed.quorum_watch import watch
from etcdmesos.cluster.safety import gate
from etcdmesos.cluster.safety.acts import BeginReseed, RestoreLost
from etcdmesos.cluster.state import events as e
from etcdmesos.cluster.state.model import Context, Model
from etcdmesos.cluster.state.record import Member, Purpose, Record, RecordedTask
from etcdmesos.mesos.tasks import ALIVE, TaskState, TaskStatus
from etcdmesos.statemachine.context import event_of
from etcdmesos.statemachine.step import TimerFired


def declare_dead_blocker(model: Model, now: float, names: Sequence[str]) -> str:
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
    refused = declare_dead_blocker(model, now, names)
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


def take_declare_dead(context: Context) -> Context:
    """Record that members are dead when Mesos can no longer tell."""
    names, model = event_of(context, e.DeclareDeadAsked).members, context.model
    if objection := request_blocker(context) or declare_dead_blocker(model, context.now, names):
        return refused(context, objection)
    for member in model.record.members:
        if member.name in names:
            context = context.update_member(as_mortal(member))
    ends = [s for s in ends_of(model.record, names) if not model.known_dead(s.task_id)]
    for status in ends:
        context = take_end(context, status)
    return accepted(stop_waiting(context, names), f"declared {', '.join(names)} dead")
