"""These queries decide whether a member makes progress although probes do not show it serving.

No timeout removes such a member.  Its replacement would have to copy the whole database, and could
be just as hard to reach.  `health/replication.py` collects the evidence.
"""

import math

from etcdmesos.cluster.queries.busy_members import copy_seconds
from etcdmesos.cluster.queries.health import ELECTION_SECONDS, assess, detection_seconds
from etcdmesos.cluster.queries.members import seconds_silent, statuses
from etcdmesos.cluster.queries.quorum import voters
from etcdmesos.cluster.state.model import Model
from etcdmesos.cluster.state.record import BY_NO_ANSWER, BY_OPERATOR, Member, Role
from etcdmesos.cluster.state.replication import MAX_SNAPSHOTS
from etcdmesos.etcd.errors import UNHEALTHY_CLUSTER_ERROR
from etcdmesos.mesos.tasks import TaskState


def kept_until(model: Model, member: Member, now: float) -> float:
    """Return until when the progress that `member` has made overrules every timeout."""
    if is_dispensable(model, member, now) or model.has_exited(member):
        return -math.inf
    # etcd shows no progress while it loads a snapshot, so that time has to be estimated.
    has_snapshot = model.member_view(member.name).replication.snapshots > 0
    gained_at = _gained_at(model, member) + (copy_seconds(model) if has_snapshot else 0.0)
    served_at = _served_unseen_at(model, member, now)
    if _only_executor_can_tell(model, member, now):
        served_at = now
    return max(gained_at, served_at) + max(model.settings.member_timeout, detection_seconds(model))


def is_dispensable(model: Model, member: Member, now: float) -> bool:
    """Return whether `member` is to be replaced, and need not wait for that any longer."""
    if member.replace_reason == BY_OPERATOR:
        return True
    serving_others = sum(name != member.name for name in assess(model, now).agreeing)
    if member.replace_reason == BY_NO_ANSWER and peers_cannot_connect(model):
        # A spare agent was found, but etcd adds no member until this one has left.
        return serving_others == len(voters(model.record)) - 1
    return member.leaves_individually and serving_others >= model.record.target_size


def peers_cannot_connect(model: Model) -> bool:
    """Return whether etcd kept refusing the last change, because it cannot connect to a voter.

    A voter behind a firewall still follows the leader, over the connections that it opens itself.
    """
    view = model.membership
    return view.failures > 0 and UNHEALTHY_CLUSTER_ERROR in view.failure


def is_catching_up(model: Model, member: Member, now: float) -> bool:
    """Return whether `member` is receiving or loading a snapshot, or is reducing its backlog."""
    replication = model.member_view(member.name).replication
    loads_snapshot = replication.snapshots > 0 and not replication.receives_snapshot
    max_pause = detection_seconds(model) + (copy_seconds(model) if loads_snapshot else 0.0)
    return now - _gained_at(model, member) <= max_pause


def serves_unseen(model: Model, member: Member, now: float) -> bool:
    """Return whether `member` works with its peers, but this scheduler cannot reach it."""
    return now - _served_unseen_at(model, member, now) <= detection_seconds(model)


def has_joined_unseen(model: Model, member: Member, now: float) -> bool:
    """Return whether `member` is a learner that follows the leader, but has never answered a probe.

    That does not extend its timeout, because the scheduler cannot promote it.
    """
    view = model.member_view(member.name)
    listing = model.membership.member_list
    if member.role is not Role.LEARNER or view.latest is not None or listing is None:
        return False
    # etcd lists a learner's name once the learner has loaded its data and is ready for clients.
    entry = listing.by_id(member.id)
    is_ready = entry is not None and entry.name != ""
    window = detection_seconds(model)
    stores_entries = now - view.replication.stored_at <= window
    return is_ready and stores_entries and seconds_silent(model, member, now) > window


def _gained_at(model: Model, member: Member) -> float:
    """Return when `member` last gained on the leader, unless it keeps needing new snapshots."""
    replication = model.member_view(member.name).replication
    return replication.gained_at if replication.snapshots <= MAX_SNAPSHOTS else -math.inf


def _served_unseen_at(model: Model, member: Member, now: float) -> float:
    """Return when the peers of a silent voter last showed that it works."""
    view = model.member_view(member.name)
    if view.failing_since is None or member.role is not Role.VOTER:
        return -math.inf
    if _is_unseen_leader(model, member, now):
        return now
    # A member can store log entries without applying them, or without answering any client.
    stuck = view.stalled_for >= model.settings.stuck_after
    unhealthy = any(
        status.healthy is False or status.state is TaskState.STARTING
        for status in statuses(model, member)
    )
    defragmenting = view.latest is not None and view.latest.defragmenting
    if stuck or (unhealthy and not defragmenting):
        return -math.inf
    return view.replication.stored_at


def _is_unseen_leader(model: Model, member: Member, now: float) -> bool:
    """Return whether the others follow `member`, which has been silent for a whole election."""
    silent = seconds_silent(model, member, now) > ELECTION_SECONDS
    return silent and member.id != "" and member.id == assess(model, now).leader


def _only_executor_can_tell(model: Model, member: Member, now: float) -> bool:
    """Return whether the leader is as silent as `member`, whose executor reports it as healthy."""
    return (
        seconds_silent(model, member, now) > 0
        and any(s.state is TaskState.RUNNING and s.healthy for s in statuses(model, member))
        and any(_is_unseen_leader(model, other, now) for other in model.record.members)
    )
