"""These actions apply the status updates of tasks.

An update with a UUID comes from the task's executor or agent.  One without comes from the master,
usually in answer to a reconciliation, and lacks the executor's data.

An unreachable task (UNREACHABLE, LOST, UNKNOWN) may still be running.  The model notes since when,
and Mesos is asked about it repeatedly.  Its member stays for as long as it serves.  It is replaced
only if it also fails to answer for -member-timeout (`membership/replacement.py`).
"""

from attrs import evolve

from etcdmesos.cluster.membership.absence import reset_absence_timer
from etcdmesos.cluster.observe.copies import record_etcd_down_cause
from etcdmesos.cluster.queries.addresses import found_by_name_only
from etcdmesos.cluster.queries.busy_members import may_be_loading
from etcdmesos.cluster.queries.damage import is_given_up
from etcdmesos.cluster.queries.health import assess, is_serving_or_leader
from etcdmesos.cluster.queries.launch_config import NEW_HOSTNAME_KEY
from etcdmesos.cluster.queries.members import dead_names, seconds_silent
from etcdmesos.cluster.queries.missing_data import found_no_data
from etcdmesos.cluster.queries.new_cluster import is_half_rebuilt
from etcdmesos.cluster.queries.own_data import exited_with_data
from etcdmesos.cluster.queries.quorum import possible_voter_sets, quorum_impossible
from etcdmesos.cluster.queries.stale_record import is_newer_than_record, member_name
from etcdmesos.cluster.reason import Reason, member_death_reason
from etcdmesos.cluster.state import commands as c
from etcdmesos.cluster.state import events as e
from etcdmesos.cluster.state.model import (
    EXECUTOR_RUNNING_STATES,
    Context,
    Model,
    without,
    without_obsolete_tasks,
)
from etcdmesos.cluster.state.record import (
    BY_DRAIN,
    BY_NEW_AGENT,
    UNKNOWN_AGENT_PREFIX,
    Member,
    Step,
)
from etcdmesos.cluster.steps.member_steps import advance_member, assume_started
from etcdmesos.cluster.storage.doubtful_volumes import with_volume_report
from etcdmesos.cluster.storage.missing_data import record_data_not_found, record_data_reappeared
from etcdmesos.cluster.storage.unknown_data import with_reported_task
from etcdmesos.mesos.containers import absolute_sandbox_path
from etcdmesos.mesos.tasks import ALIVE, MAY_RUN, REFUSED, TaskState, TaskStatus
from etcdmesos.protocol.member_spec import DOWN, DRAINING, parse_update_data
from etcdmesos.statemachine.context import event_of
from etcdmesos.untrusted_text import truncate_name

MAX_FORMER_TASKS = 20
"""This many exited tasks of former members are remembered, so that their logs can be requested."""


def handle_task_updated(context: Context) -> Context:
    """Acknowledge a task's status update, keep it, and apply it to the task's member."""
    status = event_of(context, e.TaskUpdated).status
    deferred = context.model.mesos.unacknowledged_updates.values()
    has_ended = any(update.terminal and update.task_id == status.task_id for update in deferred)
    if status.uuid and (status.terminal or not context.model.may_change_record):
        context = defer_acknowledgement(context, status)
    elif status.uuid:
        context = context.emit(c.Acknowledge(status=status))
    if status.state is TaskState.GONE_BY_OPERATOR:
        context = context.update(gone_agents=context.model.gone_agents | {status.agent_id})
    mesos = context.model.mesos
    updated_link = evolve(mesos, unreconciled_tasks=mesos.unreconciled_tasks - {status.task_id})
    if gives_up_data(context.model, status):
        return record_task_death(context.update(mesos=updated_link), evolve(status, confirmed=True))
    if has_ended and (context.model.known_dead(status.task_id) or status.state in MAY_RUN):
        # Mesos repeats an unacknowledged end, and calls the task unreachable if its agent is.
        return context.update(mesos=updated_link)
    if context.model.known_dead(status.task_id) and not _disproves_death(context.model, status):
        return _handle_update_after_death(context.update(mesos=updated_link), status)
    if _rejects_duplicate_launch(context, status):
        return context.update(mesos=updated_link.with_reconcile_due([status.task_id], context.now))
    return apply_status(context.update(mesos=updated_link), status)


def apply_status(context: Context, status: TaskStatus) -> Context:
    """Store a task's new `status`, and update what is known about the task and its member."""
    known_tasks = context.model.tasks
    previous = known_tasks.get(status.task_id)
    if previous is None:
        known_tasks = without_obsolete_tasks(known_tasks, context.model.record, MAX_FORMER_TASKS)
        latest = status
    else:
        status = _with_earlier_details(context.model, previous, status)
        latest = _status_to_keep(previous, status)
        is_back = previous.state in MAY_RUN and status.state not in MAY_RUN
        if is_back and context.model.phase == "uninstalling":
            context = context.update(phase_since=context.now)  # Its volume gets a new deadline.
    context = context.update(tasks={**known_tasks, status.task_id: latest})
    context = _match_unrecorded_task(context, status)
    context = _track_reachability(context, status)
    context = _track_etcd_down(context, status)
    context = context.update(record=with_volume_report(context.model.record, status))
    member = context.model.record.member_of_task(status.task_id)
    if member is None:
        is_leftover = context.model.record.leftover_of_task(status.task_id) is not None
        if not is_leftover and (previous is None or previous.unreachable):
            context = context.update_task_view(status.task_id, appeared=True)
            if is_half_rebuilt(context.model.record):  # the master's state has its sandbox
                context = context.update(mesos=evolve(context.model.mesos, read_state_at=0.0))
        return _handle_stray_update(context, previous, status)
    context = _track_member_loss(context, member, previous, status)
    finished_loading = (
        previous is not None and may_be_loading(previous) and not may_be_loading(latest)
    )
    if finished_loading and not status.unreachable:
        # The time that etcd needed to load its data must not count as absence.
        context = reset_absence_timer(context, member.name)
    executor_never_reported = previous is None or previous.state is TaskState.STAGING
    if status.failure_reported_by_agent and executor_never_reported:
        context = _read_executor_stderr(context, member, status)
    return _handle_member_update(context, member, status)


def _with_earlier_details(model: Model, previous: TaskStatus, status: TaskStatus) -> TaskStatus:
    """Return a task's new `status`, with the network and cause of exit from its `previous` one."""
    if status.terminal and model.task_view(status.task_id).etcd_down:
        # The task's etcd was already down, so report that problem as the cause of the exit.
        status = evolve(status, last_words=previous.health_problem)
    if previous.network:
        status = evolve(status, network=previous.network)  # Only some updates name the network.
    return status


def _status_to_keep(previous: TaskStatus, status: TaskStatus) -> TaskStatus:
    """Return the status to store for a task, given its `previous` one and the update `status`."""
    repeated_by_master = previous.state is status.state and not status.uuid
    if not repeated_by_master:
        return status
    # The master omits the executor's message and data, so keep those.
    still_unhealthy = previous.health_problem and status.healthy is False
    return previous if still_unhealthy else evolve(status, data=previous.data)


def _track_member_loss(
    context: Context, member: Member, previous: TaskStatus | None, status: TaskStatus
) -> Context:
    """Record when the member's executor exited or became unreachable.

    A member that was just lost may have the newest data, so a recovery waits for it for a while.
    During a reseed, the wait starts again when the member's agent returns and reports the exit.
    """
    model = context.model
    was_running = previous is not None and previous.state in EXECUTOR_RUNNING_STATES
    if was_running and status.state not in EXECUTOR_RUNNING_STATES:
        if model.member_view(member.name).lost_at is None:  # An earlier time is kept.
            context = context.update_member_view(member.name, lost_at=context.now)
        return _probe_now(context, member)
    if model.record.reseed and _agent_is_back(previous, status):
        return context.update_member_view(member.name, lost_at=context.now)
    return context


def _agent_is_back(previous: TaskStatus | None, status: TaskStatus) -> bool:
    """Return whether a silent agent has now reported a task's exit, and may still have its data."""
    agent_was_silent = previous is None or previous.unreachable
    return status.dead and agent_was_silent and not found_no_data(status)


def _match_unrecorded_task(context: Context, status: TaskStatus) -> Context:
    """Assign a task that the record lacks to its member, or note that it is unexpected.

    A rebuilt record has a placeholder for a member whose task Mesos did not know.  A running task
    with that member's name replaces the placeholder.  Any other task that was launched after the
    record was written proves that the record is outdated.
    """
    record = context.model.record
    member = record.member(member_name(status.task_id))
    if (
        member is not None
        and member.agent_id.startswith(UNKNOWN_AGENT_PREFIX)
        and status.state in ALIVE
    ):
        return _replace_placeholder_task(context, member, status)
    unrecorded = record.member_of_task(status.task_id) is None
    if unrecorded and is_newer_than_record(record, status.task_id):
        return context.update(newer_than_record=context.model.newer_than_record | {status.task_id})
    return context


def _replace_placeholder_task(context: Context, member: Member, status: TaskStatus) -> Context:
    """Replace the member's placeholder in a rebuilt record with the task that `status` reports."""
    record = context.model.record
    placeholder = member.tasks[-1]
    matched = with_reported_task(member, status)
    mesos = context.model.mesos
    context = context.update(
        mesos=evolve(mesos, unreconciled_tasks=mesos.unreconciled_tasks - {placeholder.id}),
    )
    sandbox = matched.tasks[-1].sandbox(record.framework_id)
    return context.update_member(evolve(matched, sandbox=sandbox))


def _track_etcd_down(context: Context, status: TaskStatus) -> Context:
    """Record whether the task's etcd is down, and why, according to the status update.

    Only the executor's updates, which have a UUID, say that.  The master's updates would look as if
    etcd were up, so they count only if the task is healthy or has exited.
    """
    if not (status.uuid or status.healthy or status.terminal):
        return context
    return record_etcd_down_cause(
        context, status.task_id, parse_update_data(status.data).get(DOWN, "")
    )


def defer_acknowledgement(context: Context, status: TaskStatus) -> Context:
    """Keep an update for `plan_connections` to acknowledge.  Until then, Mesos resends it."""
    mesos = context.model.mesos
    if not mesos.unacknowledged_updates:
        mesos = evolve(mesos, drains_checked_at=context.now)  # Most sandboxes are released soon.
    updates = {**mesos.unacknowledged_updates, status.uuid: status}
    return context.update(mesos=evolve(mesos, unacknowledged_updates=updates))


def gives_up_data(model: Model, status: TaskStatus) -> bool:
    """Return whether `status` is the operator's word that an exited member's machine is gone."""
    member = model.record.member_of_task(status.task_id)
    if member is None or status.state is not TaskState.GONE_BY_OPERATOR:
        return False
    return status.task_id == member.tasks[-1].id and exited_with_data(model, member)


def _disproves_death(model: Model, status: TaskStatus) -> bool:
    """Return whether the task is running after all, although the master reported it as gone."""
    return model.tasks[status.task_id].presumed_gone and status.state in ALIVE


def _handle_update_after_death(context: Context, status: TaskStatus) -> Context:
    """Ignore a late update of a dead task, but stop repeating KILL if the update is final."""
    model = context.model
    was_given_up = model.tasks[status.task_id].state is TaskState.GONE_BY_OPERATOR
    members = (*model.record.members, *model.record.lost_members)
    given_up_tasks = (task.id for member in members for task in member.tasks)
    if status.uuid and was_given_up and status.task_id in given_up_tasks:
        context = context.update(member_returned_at=context.now)  # Its agent has sent this.
    if status.terminal:
        return context.update(pending_kills=without(context.model.pending_kills, status.task_id))
    return context


def _rejects_duplicate_launch(context: Context, status: TaskStatus) -> bool:
    """Return whether `status` is the master rejecting the launch of a task that already runs.

    No task should be launched twice.  But if one is, the rejection does not mean that it is dead.
    """
    previous = context.model.tasks.get(status.task_id)
    running = previous is not None and previous.state in (TaskState.STARTING, TaskState.RUNNING)
    return running and status.state in REFUSED and not status.uuid


def _track_reachability(context: Context, status: TaskStatus) -> Context:
    """Record since when the task has been unreachable, or that it no longer is.

    When a task becomes unreachable, the backoff for asking Mesos about such tasks starts over.
    """
    task_id = status.task_id
    mesos = context.model.mesos
    if not status.unreachable:
        return context.update_task_view(task_id, unreachable_since=None, agent_unregistered=False)
    if status.state is TaskState.LOST:
        # Its agent has unregistered.  Mesos reports that only once, and UNKNOWN from then on.
        context = context.update_task_view(task_id, agent_unregistered=True)
    if context.model.task_view(task_id).unreachable:
        return context
    wait = context.model.settings.reconcile_first
    link = evolve(
        mesos, reconcile_unreachable_at=context.now + wait, reconcile_unreachable_wait=wait * 2
    )
    # A check of the raft log may go unanswered now, so repeat it as soon as the task is back.
    context = context.update_task_view(task_id, unreachable_since=context.now, check_raft_log_at=0)
    return context.update(mesos=link)


def _handle_stray_update(
    context: Context, previous: TaskStatus | None, status: TaskStatus
) -> Context:
    """Apply the update of a task that belongs to no member, and forget the task once it has exited.

    `plan_kills` kills such a task while it runs.  If it is unreachable, which may last forever, its
    pending kill is dropped.  Should its agent return, Mesos reports the task as running, and it is
    killed again.
    """
    if status.state in ALIVE:
        return context
    if status.terminal:
        context = context.update_task_view(status.task_id, unreachable_since=None)
        context = context.update(tasks=without(context.model.tasks, status.task_id))
    if status.presumed_gone and previous is not None and previous.state in ALIVE:
        # The master drops the KILL of a task that it has forgotten, but forwards the SHUTDOWN.
        return context
    return context.update(pending_kills=without(context.model.pending_kills, status.task_id))


def _handle_member_update(context: Context, member: Member, status: TaskStatus) -> Context:
    """Update `member` in the record according to the new status of one of its tasks."""
    if status.uuid:
        # An update with a UUID is a real change of the task, not a reconciliation.  That explains
        # any recent raft elections, so they must not count as an unstable leader.
        context = context.update(terms=context.model.terms.without_rises())
    if status.dead:
        return record_task_death(_save_data_state_at_exit(context, member, status), status)
    if status.terminal:
        # Only the master says that the task is gone, so check whether the member still answers.
        return confirm_death_if_silent(_probe_now(context, member), member)
    if status.state in ALIVE:
        record = context.model.record.without_task_exit(status.task_id)
        context = context.update(record=record)
        member = record.member_of_task(status.task_id) or member
    if status.state is TaskState.RUNNING:
        context = _probe_now(_mark_cluster_served(context, member), member)
    if status.state in (TaskState.STARTING, TaskState.RUNNING):
        return _record_member_started(context, member, status)
    return context


def _record_member_started(context: Context, member: Member, status: TaskStatus) -> Context:
    """Mark `member` as started, and save the details in its TASK_STARTING or TASK_RUNNING."""
    context, member = _forget_earlier_tasks(context, member, status)
    # An executor also runs without etcd (`etcd_down`) if it has reported that the data is gone.
    etcd_has_failed = context.model.task_view(status.task_id).etcd_down is not None
    if member.data_gone and not etcd_has_failed:
        # The data is back, because an executor reports nothing before it has taken over the data.
        is_new_update = bool(status.uuid)  # A state that the master merely repeats has no UUID.
        if is_new_update:
            context = record_data_reappeared(context)
        member = evolve(member, data_gone=False)
    if context.model.record.deferred_restore is not None and not is_given_up(member):
        # The restore waited for one more search for the members' data, and a member has started.
        context = context.update_record(deferred_restore=None)
    if member.replace_reason == BY_NEW_AGENT:
        member = evolve(member, replace_reason="")  # Mesos manages this task.
    details = parse_update_data(status.data)
    # Our own KILL can look like a drain: Mesos repeats it, without its kill policy, to an agent
    # that was unreachable.
    drained = DRAINING in details and status.task_id not in context.model.pending_kills
    if member.step is Step.LAUNCHING and not status.uuid:
        # Only the executor's own update, which was never saved, names the sandbox.
        member = assume_started(member, context.model.record.framework_id)
    updated = evolve(
        advance_member(member, "started"),
        hostname=_launch_hostname(member, status),
        sandbox=details.get("sandbox", member.sandbox),
        etcd_version=truncate_name(details.get("etcd_version", member.etcd_version)),
        replace_reason=BY_DRAIN if drained else member.replace_reason,
    )
    return context.update_member(updated)


def _mark_cluster_served(context: Context, member: Member) -> Context:
    """Save that the cluster has served clients, as the executor of `member` has reported.

    The cluster may have acknowledged writes, even if no probe ever finds it with a leader.  The
    mark keeps it from being abandoned and bootstrapped empty again.
    """
    record = context.model.record
    if record.served or record.restore is not None or member.step is Step.REMOVING:
        return context
    return context.update_record(served=True)


def _forget_earlier_tasks(
    context: Context, member: Member, status: TaskStatus
) -> tuple[Context, Member]:
    """Drop the member's earlier tasks once its newest has started.  Also return the updated member.

    The new executor has checked that no other process uses the data.  If an earlier, unreachable
    task ever returns, it belongs to no member and is killed.
    """
    newest_task = member.tasks[-1]
    if status.task_id != newest_task.id or len(member.tasks) == 1:
        return context, member
    # A scheduler with an outdated record may have used an earlier task's ID again.
    earlier_ids = {task.id for task in member.tasks} - {newest_task.id}
    member = evolve(member, tasks=(newest_task,))
    model = context.model
    mesos = context.model.mesos
    return context.update_member(member).update(
        tasks=without(model.tasks, *earlier_ids),
        mesos=evolve(mesos, unreconciled_tasks=mesos.unreconciled_tasks.difference(earlier_ids)),
    ), member


def _save_data_state_at_exit(context: Context, member: Member, status: TaskStatus) -> Context:
    """Save what a task's final update says about the member's data: its path, and if it is gone.

    The update has the sandbox's absolute path, which a container with an image needs.  A record
    that was lost and then rebuilt from Mesos has only the relative path.
    """
    details = parse_update_data(status.data)
    # "No data found" counts only if the task ran on the machine that had the data.  Another machine
    # may have taken over its IP address, or may have only its hostname (`found_by_name_only`).
    same_hostname = _launch_hostname(member, status) == member.hostname
    same_machine = same_hostname and not found_by_name_only(member)
    sandbox = absolute_sandbox_path(member.sandbox, details.get("sandbox", ""))
    if found_no_data(status) and same_machine:
        data_gone = True
        context = record_data_not_found(context, member)
    elif status.state is TaskState.KILLED or status.task_id != member.tasks[-1].id:
        data_gone = member.data_gone  # A killed or earlier task says nothing new about the data.
    else:
        data_gone = False
    return context.update_member(evolve(member, sandbox=sandbox, data_gone=data_gone))


def _launch_hostname(member: Member, status: TaskStatus) -> str:
    """Return the hostname of the machine on which the member's task in `status` was launched."""
    launch_config = next(task.launch_config for task in member.tasks if task.id == status.task_id)
    return launch_config.get(NEW_HOSTNAME_KEY, member.hostname)


def confirm_death_if_silent(context: Context, member: Member) -> Context:
    """Mark a member's tasks as dead if the master reports them gone and probes time out too.

    The master's report alone is no proof: the agent may be cut off from the master only.
    """
    model = context.model
    silent = seconds_silent(model, member, context.now) > model.settings.probe_patience
    if not silent or is_serving_or_leader(member, assess(model, context.now)):
        return context
    for task in member.tasks:
        status = model.tasks.get(task.id)
        if status is not None and status.terminal and not status.dead:
            context = record_task_death(context, evolve(status, confirmed=True))
    return context


def record_task_death(context: Context, status: TaskStatus) -> Context:
    """Save that a member's task is proven dead, because Mesos may never report that again."""
    model = context.model
    # Stop reconciling the task: no more updates will come, and the master may not know it.
    unreconciled = model.mesos.unreconciled_tasks - {status.task_id}
    failed = model.counters.failed + (not gives_up_data(model, status))  # count each exit once
    updated = context.update_task_view(status.task_id, unreachable_since=None).update(
        mesos=evolve(model.mesos, unreconciled_tasks=unreconciled),
        tasks={**model.tasks, status.task_id: status},
        record=model.record.with_task_exit(status.task_id, status.state.value),
        counters=evolve(model.counters, failed=failed),
        pending_kills=without(model.pending_kills, status.task_id),
    )
    new_model = updated.model
    if not quorum_impossible(
        possible_voter_sets(new_model.record), dead=dead_names(new_model), held=frozenset()
    ):
        return updated
    # Too many voters are dead for a quorum.  Test writes that succeeded until now must not count as
    # proof that restarted members can commit writes.
    return updated.update(write_probe=evolve(new_model.write_probe, quorum_lost_at=context.now))


def _read_executor_stderr(context: Context, member: Member, status: TaskStatus) -> Context:
    """Request the stderr of an executor that exited before it reported anything to Mesos.

    Mesos does not know the cause of such an exit.
    """
    framework_id = context.model.record.framework_id
    return context.emit(
        c.ReadLastWords(member=member.name, status=status, framework_id=framework_id)
    )


def handle_executor_stderr(context: Context) -> Context:
    """Add the last lines of an executor's stderr to the explanation of its task's failure."""
    event = event_of(context, e.LastWordsRead)
    if not event.text:
        return context
    return explain_task_exit(
        context, event.member, event.status, f"its stderr ends with: {event.text}"
    )


def explain_task_exit(context: Context, name: str, status: TaskStatus, explanation: str) -> Context:
    """Append `explanation` to each description of a task's exit.  `name` is the task's member.

    The exit appears in the task's status, and may be the last failure of a bootstrap or a join.
    """
    model = context.model
    explained = evolve(status, last_words=explanation)
    if model.tasks.get(status.task_id) == status:
        context = context.update(tasks={**model.tasks, status.task_id: explained})
    old_reason = member_death_reason(name, status)
    new_reason = member_death_reason(name, explained)

    def with_explanation(failure: tuple[Reason, ...]) -> tuple[Reason, ...]:
        return tuple(new_reason if reason == old_reason else reason for reason in failure)

    attempts = evolve(
        model.add_attempts, last_failure=with_explanation(model.add_attempts.last_failure)
    )
    context = context.update_bootstrap(last_failure=with_explanation(model.bootstrap.last_failure))
    return context.update(add_attempts=attempts)


def _probe_now(context: Context, member: Member) -> Context:
    """Probe `member` now instead of at the next interval."""
    return context.update_member_view(member.name, next_probe_at=context.now)
