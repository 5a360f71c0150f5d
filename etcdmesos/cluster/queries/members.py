"""These queries read what Mesos, the executors and the probes last reported about members."""

from __future__ import annotations

from collections.abc import Iterable

from etcdmesos.cluster.reason import Code, Reason
from etcdmesos.cluster.state.model import TAKES_ORDERS, Model
from etcdmesos.cluster.state.record import Member, Record, Role, Step
from etcdmesos.mesos.tasks import TaskState, TaskStatus
from etcdmesos.protocol.member_spec import Down
from etcdmesos.protocol.orders import ExecutorState, Report

STOPPED = (ExecutorState.HELD, ExecutorState.MEASURING)
"""Executor states in which no etcd runs, neither on the member's own data nor as a seed."""


def statuses(model: Model, member: Member) -> list[TaskStatus]:
    """The last known status of each task of `member`."""
    return [model.tasks[task.id] for task in member.tasks if task.id in model.tasks]


def last_report(model: Model, member: Member) -> Report | None:
    """The last report of the member's executor, about any reseed or restore."""
    return model.reports.get(member.tasks[-1].id) if member.tasks else None


def down_reason(model: Model, member: Member) -> Down | None:
    """Why the executor of `member` runs without its etcd; None if it has not said so."""
    said = model.down.get(member.tasks[-1].id) if model.down and member.tasks else None
    return None if said is None else said[0]


def refuses_status(model: Model, member: Member) -> bool:
    """Whether `member` lives and refuses to report its status, so that it may well serve."""
    return bool(model.view(member.name).refusal) and not model.ended(member)


def silent_for(model: Model, member: Member, now: float) -> float:
    """For how many seconds every probe of `member` has failed; 0 if the last one was answered."""
    since = model.view(member.name).failing_since
    return 0.0 if since is None else now - since


def leader_ended(model: Model, leader: str) -> bool:
    """Whether the member with etcd's id `leader` is proven to have ended.

    The others still name it as their leader until an election time-out has passed.  That it does
    not answer us is no proof.
    """
    for member in model.record.members:
        if member.id == leader:
            heard = statuses(model, member)
            return model.ended(member) and not any(status.hearsay for status in heard)
    return False


def is_silent(model: Model, member: Member) -> bool:
    """Whether the member's etcd did not answer its last probe.

    A member that this scheduler has not probed yet, as it has just taken over, is not silent.
    """
    return model.ended(member) or model.view(member.name).failing_since is not None


def dead_names(model: Model) -> frozenset[str]:
    """Members whose tasks are all proven to have ended."""
    return frozenset(m.name for m in model.record.members if model.ended(m))


def all_ended(model: Model) -> bool:
    """Whether every member has ended."""
    # A member that is being added has neither a task nor data yet, nor has one outside that has yet
    # to be started.
    members = [
        m
        for m in model.record.members
        if m.step is not Step.ADDING and (m.outside is None or m.client_url or m.tasks)
    ]
    return all(model.ended(member) for member in members)


def reachable_members(model: Model) -> tuple[Member, ...]:
    """Members whose executors take orders, in the order of the record."""
    return tuple(
        member
        for member in model.record.members
        if any(status.state in TAKES_ORDERS for status in statuses(model, member))
    )


def is_unreachable(model: Model, member: Member) -> bool:
    """Whether Mesos has given up all tasks of the member that are not known to be dead.

    UNKNOWN and LOST mean that only if the agent is not registered.
    """
    state = model.mesos.state
    heard = [status for status in statuses(model, member) if not status.dead]
    return bool(heard) and all(
        status.state is TaskState.UNREACHABLE
        or (
            status.out_of_reach
            and state is not None
            and status.agent_id not in state.registered_agents
        )
        for status in heard
    )


def is_learner(model: Model, member: Member) -> bool:
    """Whether the member is a learner, both on record and by its own status.

    If it was just being promoted, only the member may know that it is a voter.
    """
    if member.role is not Role.LEARNER:
        return False
    latest = model.view(member.name).latest
    return latest is None or latest.learner or latest.cluster_id != model.record.cluster_id


def only_learners(model: Model) -> tuple[Member, ...]:
    """The members in reach, if all of them are learners, which may lack most of the data; else
    ()."""
    reach = reachable_members(model)
    return reach if all(is_learner(model, member) for member in reach) else ()


def only_learners_reason(learners: Iterable[Member]) -> Reason:
    """Why no new cluster is started from `learners` unless the operator asks for it."""
    return Reason(Code.ONLY_LEARNERS_LEFT, members=tuple(member.name for member in learners))


def external_members(record: Record) -> tuple[Member, ...]:
    """The members that run outside."""
    return tuple([member for member in record.members if member.outside is not None])
