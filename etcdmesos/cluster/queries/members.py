"""These queries read what Mesos, the executors and the probes last reported about members."""

from collections.abc import Collection, Iterable

from attrs import evolve

from etcdmesos.cluster.reason import Code, Reason
from etcdmesos.cluster.state.model import EXECUTOR_RUNNING_STATES, Model
from etcdmesos.cluster.state.record import Member, Record, Role, Step
from etcdmesos.mesos.tasks import MAY_RUN, TaskState, TaskStatus
from etcdmesos.protocol.member_spec import Down
from etcdmesos.protocol.orders import ExecutorState, Report

ETCD_STOPPED_STATES = (ExecutorState.HELD, ExecutorState.MEASURING)
"""In these executor states no etcd runs, either on the member's own data or as a seed."""
ASSUMED = "SOURCE_SCHEDULER"
"""This is the source of a status that the scheduler assumes, because the master reports none."""


def statuses(model: Model, member: Member) -> list[TaskStatus]:
    """Return the last known status of each task of `member`."""
    known = [model.tasks[task.id] for task in member.tasks if task.id in model.tasks]
    if member.is_recalled:
        # Its etcd is stopped, but its task still shows the health that it had before.
        return [evolve(status, healthy=False) for status in known]
    return known


def assumed_unreachable(model: Model, members: Iterable[Member]) -> list[str]:
    """Return the IDs of the tasks of `members` that count as unreachable without Mesos' report."""
    return [s.task_id for m in members for s in statuses(model, m) if s.source == ASSUMED]


def lost_tasks(model: Model) -> dict[str, str]:
    """Return the agent ID of each task that may be running out of the master's sight."""
    # Only a member can be declared dead, and only an unreachable agent can be marked gone.
    return {
        task_id: status.agent_id
        for task_id, status in model.tasks.items()
        if status.state is TaskState.UNREACHABLE
        or (status.state in MAY_RUN and model.record.member_of_task(task_id))
    }


def last_report(model: Model, member: Member) -> Report | None:
    """Return the last report of the member's executor about any reseed or restore, or None."""
    return model.last_task_view(member).recovery_report


def down_reason(model: Model, member: Member) -> Down | None:
    """Return why the executor of `member` runs without etcd, or None if it reported no failure."""
    return model.last_task_view(member).etcd_down


def refuses_status(model: Model, member: Member) -> bool:
    """Return whether `member` is alive and refuses to report its status.  It may still serve."""
    return bool(model.member_view(member.name).refusal) and not model.has_exited(member)


def seconds_silent(model: Model, member: Member, now: float) -> float:
    """Return for how many seconds all probes of `member` have failed.

    The result is 0 if it answers, or if it cannot because it is being hashed.
    """
    since = model.member_view(member.name).failing_since
    return 0.0 if since is None or model.comparison.hashing == member.name else now - since


def probe_failure_details(model: Model, member: Member) -> dict[str, str]:
    """Return the URL and the error of the member's last probe for a reason, or {} if it answers."""
    failure = model.member_view(member.name).failure
    return {"url": member.client_url, "said": failure} if failure else {}


def leader_ended(model: Model, leader: str) -> bool:
    """Return whether the member with the etcd ID `leader` is proven to have exited.

    The other members still name it as their leader until an election timeout has passed.  A failed
    probe is not proof, and neither is an exit that only the master reports.
    """
    for member in model.record.members:
        if member.id == leader:
            return model.has_exited(member) and not any(
                status.presumed_gone for status in statuses(model, member)
            )
    return False


def is_silent(model: Model, member: Member) -> bool:
    """Return whether the member has exited, or its etcd did not answer the last probe.

    After a takeover, a member that has not been probed yet is not silent.
    """
    return model.has_exited(member) or model.member_view(member.name).failing_since is not None


def dead_names(model: Model) -> frozenset[str]:
    """Return the names of the members whose tasks are all proven to have exited."""
    return frozenset(m.name for m in model.record.members if model.has_exited(m))


def all_members_exited(model: Model, ignored: Collection[str] = ()) -> bool:
    """Return whether every member that was started has exited, except those named `ignored`."""
    members = [member for member in model.record.members if _was_started(member)]
    return all(model.has_exited(member) or member.name in ignored for member in members)


def _was_started(member: Member) -> bool:
    """Return whether `member` counts as started, and so may have data."""
    if member.step is Step.ADDING:
        return False
    return not member.is_external or bool(member.client_url or member.tasks)


def reachable_members(model: Model) -> tuple[Member, ...]:
    """Return the members whose executors accept commands, in the record's order."""
    return tuple(
        member
        for member in model.record.members
        if any(status.state in EXECUTOR_RUNNING_STATES for status in statuses(model, member))
    )


def is_unreachable(model: Model, member: Member) -> bool:
    """Return whether Mesos has lost contact with each task of `member` that may still run."""
    not_dead = [status for status in statuses(model, member) if not status.dead]
    return bool(not_dead) and all(_task_is_unreachable(model, status) for status in not_dead)


def _task_is_unreachable(model: Model, status: TaskStatus) -> bool:
    """Return whether Mesos has lost contact with the task of `status`."""
    if status.state is TaskState.UNREACHABLE:
        return True
    # TASK_UNKNOWN and TASK_LOST count only if the agent is known not to be registered.
    master_state = model.mesos.master_state
    if master_state is None:
        return False
    return status.unreachable and status.agent_id not in master_state.registered_agents


def is_learner(model: Model, member: Member) -> bool:
    """Return whether `member` is a learner in the record, and has not reported being a voter.

    During a promotion, the member becomes a voter before the record says so.
    """
    if member.role is not Role.LEARNER:
        return False
    latest = model.member_view(member.name).latest
    return latest is None or latest.learner or latest.cluster_id != model.record.cluster_id


def survivors_if_all_learners(model: Model) -> tuple[Member, ...]:
    """Return the reachable members if all of them are learners, and otherwise ().

    A learner may lack most of the data.
    """
    reachable = reachable_members(model)
    return reachable if all(is_learner(model, member) for member in reachable) else ()


def only_learners_reason(learners: Iterable[Member]) -> Reason:
    """Explain that only `learners` survive, which may lack data, so a reseed needs the operator."""
    return Reason(Code.ONLY_LEARNERS_LEFT, members=tuple(member.name for member in learners))


def external_members(record: Record) -> tuple[Member, ...]:
    """Return the members that run outside this framework."""
    return tuple([member for member in record.members if member.is_external])


def share_an_agent(members: Iterable[Member]) -> bool:
    """Return whether two of `members` run on the same Mesos agent."""
    agents = [member.agent_id for member in members if not member.is_external]
    return len(set(agents)) < len(agents)
