"""These queries decide whether a new cluster's members ran without this scheduler seeing it.

An earlier scheduler may have died before it saved their start, or the record may be an old copy.
"""

from etcdmesos.backups.manifest import origin_of
from etcdmesos.cluster.queries.members import dead_names, statuses
from etcdmesos.cluster.queries.missing_data import sandbox_shows_data
from etcdmesos.cluster.queries.new_cluster import earlier_origins
from etcdmesos.cluster.queries.quorum import possible_voter_sets, quorum, quorum_impossible
from etcdmesos.cluster.state.model import Model
from etcdmesos.cluster.state.record import Member, Role, Step
from etcdmesos.mesos.tasks import MAY_RUN, TaskState


def quorum_may_have_served(model: Model) -> bool:
    """Return whether a quorum may have served clients without this scheduler seeing it."""
    members = model.record.members
    return sum(may_have_served_unobserved(model, m) for m in members) >= quorum(len(members))


def exited_before_start_was_saved(model: Model, member: Member) -> bool:
    """Return whether a first member of a cluster that served has exited, and may have data.

    The other members can serve before its start is saved.  Later members start as learners.
    """
    record = model.record
    if member.step is not Step.LAUNCHING or member.role is not Role.VOTER:
        return False
    serving_cluster = record.served and record.restore is None
    if not (serving_cluster and model.has_exited(member)):
        return False
    # The record does not say how a task failed.  Look for its data if no quorum is left without it.
    unexplained = any(s.state is TaskState.FAILED and s.confirmed for s in statuses(model, member))
    is_needed = quorum_impossible(possible_voter_sets(record), dead_names(model), held=frozenset())
    return (unexplained and is_needed) or _left_data_unobserved(model, member)


def may_have_served_unobserved(model: Model, member: Member) -> bool:
    """Return whether `member` may have served clients without this scheduler seeing it."""
    if origin_of(model.record.installation_id) in earlier_origins(model):
        return True  # The record is an old copy, from before the cluster served.
    # A status without a UUID comes from the master, which does not know what etcd has done.
    master_states = {status.state for status in statuses(model, member) if not status.uuid}
    out_of_contact = not master_states.isdisjoint(MAY_RUN)
    has_started = member.step is not Step.LAUNCHING
    if has_started:
        # The task certainly ran, so it may have served before Mesos lost or forgot it.
        forgotten = TaskState.GONE in master_states
        return out_of_contact or forgotten or exited_unobserved(model, member)
    if _left_data_unobserved(model, member):
        return True  # The record may be an old copy, from before the member started.
    # An earlier scheduler may have died before it saved the start.  GONE does not count here,
    # because a task that was never launched gets that state too.
    begun_by_earlier_scheduler = model.start_attempt_inherited
    return begun_by_earlier_scheduler and out_of_contact


def exited_unobserved(model: Model, member: Member) -> bool:
    """Return whether `member`, launched by an earlier scheduler, died without an executor's report.

    That happens in a power cut.  The member may have data even so, because etcd accepts writes a
    moment before its executor reports that it serves.
    """
    return model.start_attempt_inherited and any(
        status.failure_reported_by_agent
        or status.state in (TaskState.GONE, TaskState.GONE_BY_OPERATOR)
        or (status.state is TaskState.FAILED and status.source == "SOURCE_MASTER")
        for status in statuses(model, member)
    )


def _left_data_unobserved(model: Model, member: Member) -> bool:
    """Return whether `member` exited and may have data, although the record never saw it start."""
    if not exited_unobserved(model, member):
        return False
    if _started_task_is_gone(model):
        return True  # Mesos forgot some member's task that ran, so it may have forgotten this one.
    task_statuses = tuple(statuses(model, member))
    if any(s.state is TaskState.GONE for s in task_statuses):
        # Mesos may never have received the launch.  Only a volume on an agent shows that it did.
        return _volume_may_exist(model, member)
    # Mesos received the launch, so assume that it created the volume that the record names.
    executor_ran = any(s.reason == "REASON_EXECUTOR_TERMINATED" for s in task_statuses)
    return bool(member.volume_size) or executor_ran


def _started_task_is_gone(model: Model) -> bool:
    """Return whether Mesos no longer knows a task of this bootstrap, although that task started.

    Mesos may then have forgotten the others too, so TASK_GONE does not prove that they never ran.
    """
    started = (
        m
        for m in model.record.members
        if m.step in (Step.JOINING, Step.VOTER)
        or sandbox_shows_data(model, m)
        or _master_lists_exit(model, m)
    )
    return any(status.state is TaskState.GONE for m in started for status in statuses(model, m))


def _master_lists_exit(model: Model, member: Member) -> bool:
    """Return whether the master's tasks show that a task of `member` has run."""
    frameworks = model.mesos.master_state.frameworks if model.mesos.master_state is not None else ()
    task_ids = {task.id for task in member.tasks}
    return any(
        task.id in task_ids and task.state in (TaskState.FAILED, TaskState.KILLED)
        for framework in frameworks
        if framework.id == model.record.framework_id
        for task in (*framework.tasks, *framework.completed)
    )


def _volume_may_exist(model: Model, member: Member) -> bool:
    """Return whether an agent has the member's volume, or ACLs may hide that volume."""
    if (state := model.mesos.master_state) is None:
        return False
    may_be_hidden = bool(member.volume_size) and state.may_hide_volumes
    return may_be_hidden or model.record.claim_of(member.name) in state.idle_claims
