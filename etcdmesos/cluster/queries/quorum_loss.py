"""These queries decide whether quorum is lost."""

from __future__ import annotations

from collections.abc import Iterator

from etcdmesos.cluster.queries.health import fresh_view, progressing
from etcdmesos.cluster.queries.members import (
    dead_names,
    leader_ended,
    reachable_members,
    refuses_status,
    statuses,
)
from etcdmesos.cluster.queries.memo import memoised
from etcdmesos.cluster.queries.quorum import configurations, has_quorum, quorum_impossible
from etcdmesos.cluster.state.model import MemberView, Model
from etcdmesos.cluster.state.record import Member
from etcdmesos.etcd.members import MemberHealth
from etcdmesos.mesos.tasks import ALIVE, TaskState

# Is quorum lost, and since when?
#
# A reseed is the last resort, so a loss must not be mistaken: a scheduler that is merely cut off
# from the members sees no answers either.  So three signals have to agree: no surviving member
# reports a leader, no write is committed, and Mesos, which gets its reports by another path than
# the probes, says that no quorum of voters is healthy.


@memoised
def quorum_gone(model: Model, now: float) -> bool:
    """Whether the cluster has served, and there is no sign that a quorum still does."""
    record = model.record
    if not record.served or _leader_reported(model, now):
        return False
    # Too many are proven to have ended; writes committed before that mean nothing.
    if quorum_impossible(configurations(record), dead_names(model), frozenset()):
        return True
    committed = progressing(model, now) or _learner_follows(model, now)
    # Whoever refuses to report its status may have a leader.
    refused = any(refuses_status(model, member) for member in record.members)
    return not committed and not _mesos_reports_quorum(model) and not refused


def _leader_reported(model: Model, now: float) -> bool:
    """Whether a surviving voter names a leader that may be alive.

    Learners do not count: they never stand for election, so they name the last leader for ever
    (raft's promotable()).
    """
    return any(
        word.leader and not word.learner and not leader_ended(model, word.leader)
        for _, word in _reports(model, now)
    )


def _learner_follows(model: Model, now: float) -> bool:
    """Whether a learner has heard of new commits between its last two probes: so there is a
    leader."""
    return any(
        word.learner and view.previous and word.commit_index > view.previous.commit_index
        for view, word in _reports(model, now)
    )


def _reports(model: Model, now: float) -> Iterator[tuple[MemberView, MemberHealth]]:
    """The last status of each member that answers, and belongs to this cluster."""
    for member in model.record.members:
        view = fresh_view(model, member, now)
        if view is None or view.latest is None or view.failing_since is not None:
            continue
        if model.record.cluster_id in ("", view.latest.cluster_id):
            yield view, view.latest


def _mesos_reports_quorum(model: Model) -> bool:
    """Whether a quorum of some configuration is running and, as far as its executors know,
    healthy."""
    # While no member has ever answered a probe, silence says nothing.  One that is starting may
    # serve already, and its TASK_RUNNING be on the way.  After a loss, only that ends it.
    unseen = not (model.record.cluster_id or model.record.quorum_lost_at)
    runs_well = _task_may_be_healthy if unseen else _task_healthy
    unwell = frozenset(m.name for m in model.record.members if not runs_well(model, m))
    return any(has_quorum(len(one - unwell), len(one)) for one in configurations(model.record))


def _task_healthy(model: Model, member: Member) -> bool:
    return any(
        status.state is TaskState.RUNNING and status.healthy is not False
        for status in statuses(model, member)
    )


def _task_may_be_healthy(model: Model, member: Member) -> bool:
    heard = statuses(model, member)
    alive = (status for status in heard if status.state in ALIVE)
    return not heard or any(status.healthy is not False for status in alive)


def majority_reachable(model: Model) -> bool:
    """Whether the executors of enough voters for a quorum take orders."""
    reach = {member.name for member in reachable_members(model)}
    return any(has_quorum(len(one & reach), len(one)) for one in configurations(model.record))
