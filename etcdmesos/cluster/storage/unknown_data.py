"""Data that the record does not describe becomes a leftover, so it is read before its release."""

from attrs import evolve

from etcdmesos.cluster.state.record import (
    Leftover,
    Member,
    Purpose,
    Record,
    RecordedTask,
    Role,
    Step,
    task_number,
)
from etcdmesos.mesos.offers import Offer
from etcdmesos.mesos.tasks import TaskState, TaskStatus

SKIPPED_TASKS = 100
"""At least this many task numbers are skipped, because forgotten tasks may have had them."""


def member_from_volume(agent: Offer, name: str, size: float) -> Member:
    """Build a member from its volume alone, which has `size` MiB and is on `agent`.

    Its generation and its ports are unknown, and so are 0.
    """
    return Member(
        name=name,
        generation=0,
        role=Role.VOTER,
        step=Step.LAUNCHING,
        host=agent.address,
        peer_port=0,
        client_port=0,
        agent_id=agent.agent_id,
        hostname=agent.hostname,
        region=agent.region,
        zone=agent.zone,
        attributes=agent.attributes,
        volume_size=size,
    )


def placeholder_task(member: Member, record: Record) -> RecordedTask:
    """Return an exited task that stands in for the member's last task.

    The member's next task is numbered after the placeholder.  Numbers are skipped because forgotten
    tasks may have had them, and no task ID may be launched twice.
    """
    if member.tasks:
        last_number = task_number(member.tasks[-1].id)
    else:
        last_number = record.epoch + record.sequence  # a guess, because no task is known
    task_id = f"{member.name}-{last_number + SKIPPED_TASKS}"
    return RecordedTask(
        id=task_id,
        purpose=Purpose.SERVER,
        agent_id=member.agent_id,
        executor_id=task_id,
        final_state=TaskState.GONE.value,
        launch_config=member.launch_config,
    )


def with_reported_task(member: Member, status: TaskStatus) -> Member:
    """Return `member` with the task that `status` reports, instead of its placeholder."""
    task = evolve(
        member.tasks[-1],
        id=status.task_id,
        agent_id=status.agent_id,
        executor_id=status.executor_id or status.task_id,
    )
    return evolve(member, agent_id=task.agent_id, tasks=(task,))


def unread_leftover(member: Member, record: Record, unix_now: float) -> Leftover:
    """Return a record entry that keeps a former member's data, whose content is still unknown."""
    return Leftover(
        member=evolve(member, tasks=member.tasks[-1:] or (placeholder_task(member, record),)),
        cluster_id="",  # unknown until the data is read
        generation=member.generation or 1,  # If it is unknown (0), assume the first one.
        shared_revision=0,
        since=unix_now,
        keep_until=unix_now,
    )
