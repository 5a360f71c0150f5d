"""These queries decide whether quorum is lost.

A reseed is the last resort, and a scheduler that is merely cut off from the members also gets no
answers.  Three signals must therefore agree.  No surviving member reports a leader.  No write is
committed.  And Mesos, whose reports take another path than the probes, shows no quorum of healthy
voters.
"""

from collections.abc import Iterator

from etcdmesos.cluster.queries.health import fresh_view, progressing
from etcdmesos.cluster.queries.members import (
    dead_names,
    is_silent,
    leader_ended,
    reachable_members,
    refuses_status,
    statuses,
)
from etcdmesos.cluster.queries.memo import memoised
from etcdmesos.cluster.queries.quorum import may_be_quorum, possible_voter_sets, quorum_impossible
from etcdmesos.cluster.state.model import Model
from etcdmesos.cluster.state.observations import MemberView
from etcdmesos.cluster.state.record import Member
from etcdmesos.etcd.members import MemberHealth
from etcdmesos.mesos.tasks import ALIVE, TaskState


@memoised
def is_quorum_lost(model: Model, now: float) -> bool:
    """Return whether the cluster has served before, and shows no sign of a quorum now."""
    record = model.record
    if not record.served or _leader_reported(model, now):
        return False
    # If too many voters have exited, writes that were committed earlier prove nothing.
    if quorum_impossible(possible_voter_sets(record), dead_names(model), held=frozenset()):
        return True
    committed = progressing(model, now) or _learner_saw_commits(model, now)
    # A member that refuses to report its status may have a leader.
    refused = any(refuses_status(model, member) for member in record.members)
    return not committed and not _mesos_reports_quorum(model) and not refused


def _leader_reported(model: Model, now: float) -> bool:
    """Return whether a surviving voter names a leader that may be alive.

    Learners do not count.  They never start an election, so they name the last leader forever
    (raft's promotable()).
    """
    return any(
        health.leader and not health.learner and not leader_ended(model, health.leader)
        for _, health in _current_statuses(model, now)
    )


def _learner_saw_commits(model: Model, now: float) -> bool:
    """Return whether a learner saw commits between its last two probes, which proves a leader."""
    return any(
        health.learner and view.previous and health.commit_index > view.previous.commit_index
        for view, health in _current_statuses(model, now)
    )


def _current_statuses(model: Model, now: float) -> Iterator[tuple[MemberView, MemberHealth]]:
    """Yield the view and the last status of each member of this cluster that answers."""
    for member in model.record.members:
        view = fresh_view(model, member, now)
        if view is None or view.latest is None or view.failing_since is not None:
            continue
        # Any cluster ID is accepted until the record has one.
        if model.record.cluster_id in ("", view.latest.cluster_id):
            yield view, view.latest


def _mesos_reports_quorum(model: Model) -> bool:
    """Return whether Mesos reports a quorum of any possible set of voters as healthy."""
    # Until a member has answered a probe, a starting task counts as healthy: it may already serve
    # while its TASK_RUNNING is in transit.  After a loss of quorum, only TASK_RUNNING counts.
    never_answered = not (model.record.cluster_id or model.record.quorum_lost_at)
    is_healthy = task_may_be_healthy if never_answered else task_healthy
    unhealthy = frozenset(m.name for m in model.record.members if not is_healthy(model, m))
    return not quorum_impossible(possible_voter_sets(model.record), unhealthy, frozenset())


def task_healthy(model: Model, member: Member) -> bool:
    """Return whether a task of `member` is running, and is not reported as unhealthy."""
    return any(
        status.state is TaskState.RUNNING and status.healthy is not False
        for status in statuses(model, member)
    )


def task_may_be_healthy(model: Model, member: Member) -> bool:
    """Return whether `member` has no status yet, or a live task not reported as unhealthy."""
    task_statuses = statuses(model, member)
    alive = (status for status in task_statuses if status.state in ALIVE)
    return not task_statuses or any(status.healthy is not False for status in alive)


def unreachable_majority(model: Model) -> tuple[str, ...]:
    """Return the silent members that may be serving as a quorum behind a partition, or ()."""
    names: tuple[str, ...] = ()
    for member in model.record.members:
        unreported = any(task.id in model.mesos.unreconciled_tasks for task in member.tasks)
        unreachable = any(status.unreachable for status in statuses(model, member))
        may_run = member.is_external or unreported or unreachable or task_healthy(model, member)
        if may_run and is_silent(model, member) and not model.has_exited(member):
            names += (member.name,)
    return names if may_be_quorum(model.record, set(names)) else ()


def majority_reachable(model: Model) -> bool:
    """Return whether the executors of a quorum of voters accept commands."""
    reachable = {member.name for member in reachable_members(model)}
    return may_be_quorum(model.record, reachable)
