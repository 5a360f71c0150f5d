"""The command `declare-dead`, with which an operator confirms deaths that Mesos cannot confirm.

The scheduler then treats the members as proven dead, which can allow a reseed or a restore.  So the
request is refused while a member shows any sign of life.
"""

from collections.abc import Iterable, Sequence
from typing import Any

from attrs import evolve

from etcdmesos.cluster.observe.tasks import gives_up_data, record_task_death
from etcdmesos.cluster.queries.health import assess, is_serving_or_leader
from etcdmesos.cluster.queries.members import assumed_unreachable, seconds_silent, statuses
from etcdmesos.cluster.queries.missing_data import is_searching_for_data
from etcdmesos.cluster.queries.quorum_loss import is_quorum_lost
from etcdmesos.cluster.queries.replication import serves_unseen
from etcdmesos.cluster.reason import Reason, refusal
from etcdmesos.cluster.replies import (
    member_blocker,
    refused_dry_run,
    reply_accepted,
    reply_refused,
    request_blocker,
)
from etcdmesos.cluster.reseed.quorum_watch import track_quorum_loss
from etcdmesos.cluster.safety import gate
from etcdmesos.cluster.safety.acts import BeginReseed, RestoreLost
from etcdmesos.cluster.state import events as e
from etcdmesos.cluster.state.model import Context, Model
from etcdmesos.cluster.state.record import Member, Purpose, Record, RecordedTask
from etcdmesos.cluster.storage.missing_data import stop_waiting_for_data
from etcdmesos.mesos.tasks import ALIVE, TaskState, TaskStatus
from etcdmesos.statemachine.context import event_of
from etcdmesos.statemachine.step import TimerFired


def declare_dead_blocker(model: Model, now: float, names: Sequence[str]) -> Reason | None:
    """Return why the members `names` cannot be declared dead, or None."""
    if not names:
        return refusal("name the members that are dead")
    for name in names:
        member = model.record.member(name)
        if member is None:
            # Explain that there is no such member.
            return member_blocker(model, name)
        is_down = model.has_exited(member) or _only_searches(model, member)
        if not is_down and (blocker := _liveness_blocker(model, member, now)):
            return blocker
    return None


def _only_searches(model: Model, member: Member) -> bool:
    """Return whether Mesos is starting a task that looks for the member's missing data."""
    return is_searching_for_data(model, member) and _live_status(model, member) is not None


def _live_status(model: Model, member: Member) -> TaskStatus | None:
    """Return the status of a task of `member` that is alive according to Mesos, or None."""
    for status in statuses(model, member):
        if status.state in ALIVE and status.task_id not in model.mesos.unreconciled_tasks:
            return status
    return None


def _liveness_blocker(model: Model, member: Member, now: float) -> Reason | None:
    """Return a refusal if `member` shows a sign of life or was never launched, or else None."""
    name = member.name
    if not member.tasks and not member.is_external:
        return refusal(f"{name} has not been launched yet")
    if (status := _live_status(model, member)) is not None:
        return refusal(
            f"{name} is running, according to its agent ({status.state.value}): stop its task "
            "or, if the agent is dead too, wait until Mesos reports the agent as lost"
        )
    if is_serving_or_leader(member, assess(model, now)) or serves_unseen(model, member, now):
        return refusal(f"{name} is serving as part of the quorum")
    if seconds_silent(model, member, now) <= model.settings.probe_patience:
        return refusal(
            f"{name} answered a moment ago, or has not been probed yet: try again in ten seconds"
        )
    return None


def handle_declare_dead(context: Context) -> Context:
    """Record all tasks of the members that the operator declares dead as exited."""
    model = context.model
    names = event_of(context, e.DeclareDeadAsked).members
    if blocker := request_blocker(model) or declare_dead_blocker(model, context.now, names):
        return reply_refused(context, blocker)
    for member in model.record.members:
        if member.name in names:
            # A member outside Mesos needs a placeholder task, on which its death is recorded.
            context = context.update_member(with_placeholder_task(member))
    # A task that searches may yet find the data and start etcd, so it is not recorded as exited.
    searching = [
        m.name for m in model.record.members if m.name in names and _only_searches(model, m)
    ]
    for status in declared_dead_statuses(model.record, set(names).difference(searching)):
        if not model.known_dead(status.task_id) or gives_up_data(model, status):
            context = record_task_death(context, status)
    answer = f"declared {', '.join(names)} dead"
    if searching:
        answer += f"; the search for the data of {', '.join(searching)} finishes first"
    context = stop_waiting_for_data(context, names)
    return reply_accepted(context, answer, changed=context.model != model)


def declared_dead_statuses(record: Record, names: Iterable[str]) -> list[TaskStatus]:
    """Return a terminal status for every task of the members `names`.

    The state is GONE_BY_OPERATOR, because every scheduler version can read it from the record.
    """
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
        for task in with_placeholder_task(member).tasks
    ]


def with_placeholder_task(member: Member) -> Member:
    """Return `member`, with a placeholder task if it runs outside Mesos and has no task yet.

    The record stores a member's death as the final state of its task.
    """
    if member.tasks or not member.is_external:
        return member
    task_id = f"{member.name}-{member.id}"
    task = RecordedTask(id=task_id, purpose=Purpose.SERVER, agent_id="", executor_id=task_id)
    return evolve(member, tasks=(task,))


def dry_run_of_declare_dead(model: Model, now: float, names: Sequence[str]) -> dict[str, Any]:
    """Describe the members `names`, and what would happen if they were declared dead."""
    members = [member for member in model.record.members if member.name in names]
    lines = [_describe_member(model, member, now) for member in members]
    if blocker := declare_dead_blocker(model, now, names):
        return refused_dry_run(blocker, *lines)
    return {"refused": "", "lines": [*lines, _describe_consequence(model, now, names)]}


def _describe_member(model: Model, member: Member, now: float) -> str:
    """Describe what the probes and Mesos say about whether `member` is alive."""
    silence = seconds_silent(model, member, now)
    health = f"has not answered for {silence:.0f} s" if silence else "answers"
    if model.has_exited(member):
        health = "is known to be dead"
    elif _only_searches(model, member):
        health = "is searching for its data"
    if member.is_external:
        return f"{member.name} at {member.host} {health}; Mesos does not track external members"
    states = ", ".join(status.state.value for status in statuses(model, member))
    reported = states and not assumed_unreachable(model, [member])
    report = f"reports its task as {states}" if reported else "has not reported on its task yet"
    return f"{member.name} on {member.hostname} {health}; Mesos {report}"


def _describe_consequence(model: Model, now: float, names: Sequence[str]) -> str:
    """Describe what the scheduler would do next if the members `names` were dead.

    This marks them as dead in a copy of the model, and applies the safety rules (`gate`) to it.
    """
    if model.record.uninstalling:
        return f"the uninstall would no longer wait for {', '.join(names)}"
    after = _with_members_dead(model, names, now)
    paused = "nothing else would happen until the pause ends" if model.active_pause(now) else ""
    if all(after.has_exited(member) for member in after.record.members):
        blocker = paused or gate.blocker(after, RestoreLost(), now)
        next_step = blocker or "it would be restored from its newest backup at once"
        return f"every member would be dead, and the cluster lost: {next_step}"
    if is_quorum_lost(after, now):
        after = track_quorum_loss(Context(model=after, event=TimerFired(), now=now)).model
        blocker = paused or gate.blocker(after, BeginReseed(), now)
        return f"quorum would be lost: {blocker or 'the cluster would be reseeded at once'}"
    return f"{', '.join(names)} would be replaced one by one{' after the pause' if paused else ''}"


def _with_members_dead(model: Model, names: Sequence[str], now: float) -> Model:
    """Return `model` as it would be if the members `names` were declared dead."""
    dead_tasks = {status.task_id: status for status in declared_dead_statuses(model.record, names)}
    members = tuple(
        with_placeholder_task(m) if m.name in names else m for m in model.record.members
    )
    record = evolve(model.record, members=members)
    after = evolve(model, record=record, tasks={**model.tasks, **dead_tasks})
    return stop_waiting_for_data(Context(model=after, event=TimerFired(), now=now), names).model
