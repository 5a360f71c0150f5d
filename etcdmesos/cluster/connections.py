"""These planners load the record, subscribe to Mesos, acknowledge updates, and reconcile tasks.

To reconcile a task is to ask the master for its current state.  None of this changes the cluster,
so it is safe while the scheduler knows too little to do anything else.
"""

from collections.abc import Collection

from attrs import evolve

from etcdmesos.cluster.queries.kept_data import is_sandbox_needed
from etcdmesos.cluster.queries.launch_config import awaiting_launch_config
from etcdmesos.cluster.queries.members import lost_tasks
from etcdmesos.cluster.queries.new_cluster import (
    earlier_cluster_blocker,
    is_half_rebuilt,
    is_new,
    name_conflict_blocker,
    new_cluster_blocker,
    registration_blocker,
)
from etcdmesos.cluster.queries.own_data import exited_with_data, members_expected_back
from etcdmesos.cluster.reason import Code
from etcdmesos.cluster.safety.origin import unended_backups
from etcdmesos.cluster.state import commands as c
from etcdmesos.cluster.state.events import AgentsRead
from etcdmesos.cluster.state.model import Context, Model, without
from etcdmesos.cluster.state.record import Origin
from etcdmesos.mesos.tasks import TaskState
from etcdmesos.statemachine.asking import deterministic_jitter, with_jitter

DRAIN_CHECK_SECONDS = 30.0


def plan_connections(context: Context) -> Context:
    """Take the next step that is due: load the record, subscribe to Mesos, or reconcile tasks.

    A standby only reloads the record periodically, to show it in its status.
    """
    store = context.model.store
    mesos = context.model.mesos
    leadership = context.model.leadership
    has_led_before = bool(leadership.epoch)
    if not leadership.held and has_led_before:
        return context  # Leadership is suspended: wait until it is confirmed or lost.
    removal_in_progress = context.model.under_way(c.Teardown, c.PutRecordAside)
    if removal_in_progress:
        return context
    if not context.model.may_change_record:
        if context.now < store.next_load_at:
            return context.wake_by(store.next_load_at)
        return context.ask(c.LoadRecord())
    if context.model.rebuilding and not is_half_rebuilt(context.model.record):
        return context  # The rebuild has yet to find the framework to subscribe as.
    if mesos.framework_removed or context.model.framework_uninstalled:
        return context
    if mesos.subscribed:
        context = _save_role(context, context.model.settings.role)
        context = poll_master_state(_acknowledge_updates(context))
        context = _reconcile_unreported_tasks(context)
        context = _reconcile_unreachable_tasks(context)
        return _reconcile_all_tasks(context)
    return _plan_subscription(context)


def _acknowledge_updates(context: Context) -> Context:
    """Acknowledge the deferred updates, except the ends of tasks whose sandboxes are needed.

    An agent keeps a sandbox until then.  But its drain waits for that too, and Mesos refuses to
    reactivate a draining agent, so no task could ever reach the data.
    """
    link, event = context.model.mesos, context.event
    if not (updates := link.unacknowledged_updates):
        return context
    draining = [a.id for a in event.agents if a.draining] if isinstance(event, AgentsRead) else ()
    withheld = {
        uuid: status
        for uuid, status in updates.items()
        if status.terminal and status.agent_id not in draining
        if is_sandbox_needed(context.model, status.task_id)
    }
    context = context.emit(*(c.Acknowledge(status=s) for s in without(updates, *withheld).values()))
    if withheld and context.now >= link.drains_checked_at + DRAIN_CHECK_SECONDS:
        ids = tuple(sorted({status.agent_id for status in withheld.values()}))
        read = c.ReadAgents(agent_ids=ids, subscription=link.subscription_number, drains_only=True)
        context, link = context.ask(read), evolve(link, drains_checked_at=context.now)
    context = context.update(mesos=evolve(link, unacknowledged_updates=withheld))
    return context.wake_by(link.drains_checked_at + DRAIN_CHECK_SECONDS) if withheld else context


def _save_role(context: Context, role: str) -> Context:
    """Save the role that the master has for the framework, or "" if that is unknown."""
    return context if role == context.model.record.role else context.update_record(role=role)


def _plan_subscription(context: Context) -> Context:
    """Subscribe to Mesos when due.  A new framework first waits until it may start a cluster."""
    model = context.model
    if model.under_way(c.Subscribe):
        return context
    if context.now < model.mesos.subscribe_at:
        return context.wake_by(model.mesos.subscribe_at)
    blocker = registration_blocker(model)
    if blocker is None:
        record = model.record
        # Masters before 1.8.1 may abort if one call adds a role and suppresses it (MESOS-9870).
        same_role = record.role == model.settings.role
        if record.framework_id and not same_role:
            # The master may accept the new role even if this scheduler never sees its response.
            context = _save_role(context, "")
        # Mesos would offer every free agent at once.  A cluster that has members rarely needs any,
        # and `plan_offers` revives offers if it does.
        suppressed = same_role and bool(record.members) and not record.uninstalling
        return context.ask(c.Subscribe(framework_id=record.framework_id, suppressed=suppressed))
    if blocker.code in (
        Code.FRAMEWORK_NAME_TAKEN,
        Code.CLUSTER_EXISTED,
        Code.EARLIER_CLUSTER_HAS_VOLUMES,
        Code.VOLUME_OWNER_UNKNOWN,
    ):
        # Another scheduler may have become active and created that cluster.  If so, the stored
        # record shows that it has taken over.
        context = context.ask(c.LoadRecord(), every=model.settings.reconcile_most)
    # A new cluster's blocker causes polling by itself.  Replacing a removed framework does not.
    return poll_master_state(context, needed=bool(model.record.first_framework_id))


def poll_master_state(context: Context, *, needed: bool = False) -> Context:
    """Poll the master's state, with exponential backoff, while a decision depends on it.

    It is read only when necessary, because it can have hundreds of megabytes and the master may
    deny access to it.  The backoff grows from `reconcile_first` to `reconcile_most` seconds, or to
    `reconcile_all` if only running members' launch configs are wanted, or if a new cluster waits
    for the operator.  `needed` forces polling.
    """
    context = _drop_state_after_long_wait(context)
    mesos = context.model.mesos
    settings = context.model.settings
    members_without_config = awaiting_launch_config(context.model)
    blocker = new_cluster_blocker(context.model)
    state_is_incomplete = mesos.master_state is None or mesos.master_state.outstanding_agents > 0
    urgent = (
        needed
        or context.model.rebuilding
        or (context.model.record.uninstalling and mesos.master_state is None)
        or (blocker is not None and state_is_incomplete)
        or _may_have_been_replaced(context.model)
        or _agent_list_needed(context.model)
        or _agents_may_be_deactivated(context.model, context.now)
        or any(context.model.has_exited(member) for member in members_without_config)
    )
    command = c.ReadMasterState(subscription=mesos.subscription_number)
    if context.model.under_way(c.ReadMasterState) == command:
        return context
    if urgent:
        return _read_state_with_backoff(context, command, max_wait=settings.reconcile_most)
    if members_without_config or _new_cluster_waits(context.model):
        return _read_state_with_backoff(context, command, max_wait=settings.reconcile_all)
    if mesos.read_state_wait:
        context = context.update(mesos=evolve(mesos, read_state_wait=0.0))  # Reset the backoff.
    return context


def _new_cluster_waits(model: Model) -> bool:
    """Return whether a new record is held up by an earlier cluster, whose agents may yet return."""
    if new_cluster_blocker(model) is not None:
        return True
    if not is_new(model.record) or model.record.restore is not None:
        return False
    has_traces = model.record.origin is Origin.EMPTY and earlier_cluster_blocker(model)
    return bool(has_traces or unended_backups(model))


def _drop_state_after_long_wait(context: Context) -> Context:
    """Forget the master's state when a new cluster stops waiting for the operator.

    The state may be many minutes old by then, so it is read again before a cluster is started.
    """
    model = context.model
    read_rarely = model.mesos.read_state_wait > model.settings.reconcile_most
    if not (read_rarely and is_new(model.record)) or _new_cluster_waits(model):
        return context
    return drop_master_state(context)


def drop_master_state(context: Context) -> Context:
    """Forget the master's state, so that it is read at once if it is needed."""
    mesos = evolve(context.model.mesos, master_state=None, read_state_wait=0.0)
    return context.update(mesos=evolve(mesos, read_state_at=context.now))


def _read_state_with_backoff(
    context: Context, command: c.ReadMasterState, max_wait: float
) -> Context:
    """Send `command` if it is due, and double the wait for the next read, up to `max_wait`."""
    mesos = context.model.mesos
    settings = context.model.settings
    # If the read has become urgent, shorten a wait that is already running.
    excess_wait = max(0.0, mesos.read_state_wait - max_wait)
    due_at = mesos.read_state_at - excess_wait
    if context.now < due_at:
        return context.wake_by(due_at)
    wait = min(mesos.read_state_wait * 2 or settings.reconcile_first, max_wait)
    delay = wait if wait <= settings.reconcile_most else staggered(context.model, wait)
    updated = evolve(mesos, read_state_at=context.now + delay, read_state_wait=wait)
    return context.update(mesos=updated).ask(command)


def staggered(model: Model, seconds: float) -> float:
    """Shorten a wait by up to a quarter, so that clusters do not poll the master together."""
    random = deterministic_jitter(1.0, model.record.framework_name, model.record.epoch, seconds)
    return with_jitter(seconds, random, shares=(1.0, 0.75))


def _may_have_been_replaced(model: Model) -> bool:
    """Return whether another framework with this name may run in place of a lost cluster."""
    if model.phase != "lost":
        return False
    if model.mesos.master_state is None:
        # A restart reads the state first, but none begins while other tasks use the members' ports.
        return any(view.restart_shortage for view in model.member_views.values())
    return name_conflict_blocker(model) is not None


def _agent_list_needed(model: Model) -> bool:
    """Return whether quorum is lost and a member's task is in state LOST or UNKNOWN.

    The master's list of agents then decides whether that member may still be serving.
    """
    return bool(model.record.quorum_lost_at) and any(
        (status := model.tasks.get(task.id)) is not None
        and status.state in (TaskState.LOST, TaskState.UNKNOWN)
        for member in model.record.members
        for task in member.tasks
    )


def _agents_may_be_deactivated(model: Model, now: float) -> bool:
    """Return whether quorum is lost, and the agent of an exited member makes no offers."""
    outage = model.quorum_watch
    if outage is None or now < outage.since + model.settings.elsewhere:
        return False
    return any(
        exited_with_data(model, member) and not model.member_view(member.name).restart_shortage
        for member in model.record.members
    )


def _reconcile_unreported_tasks(context: Context) -> Context:
    """Ask about members' tasks that the master has not reported yet, with exponential backoff."""
    mesos = context.model.mesos
    if not mesos.unreconciled_tasks:
        return context
    if context.now < mesos.reconcile_at:
        return context.wake_by(mesos.reconcile_at)
    tasks = _task_and_agent_ids(context.model, mesos.unreconciled_tasks)
    if not tasks:
        # Restarts have replaced these tasks, so no answer will come.
        return context.update(mesos=evolve(mesos, unreconciled_tasks=frozenset())).check_again()
    max_wait = context.model.settings.reconcile_most
    wait = min(mesos.reconcile_wait * 2, max_wait)
    updated = evolve(mesos, reconcile_at=context.now + mesos.reconcile_wait, reconcile_wait=wait)
    if mesos.reconcile_wait > 2 * context.model.settings.reconcile_first:
        # The answer may take minutes, and other tasks could prove the record outdated meanwhile.
        context = context.emit(c.Reconcile(tasks=()))
    return (
        context.update(mesos=updated).wake_by(updated.reconcile_at).emit(c.Reconcile(tasks=tasks))
    )


def _reconcile_unreachable_tasks(context: Context) -> Context:
    """Ask the master about members' unreachable tasks, with exponential backoff.

    If such a task has exited, the master reports that only when it is asked.  The same holds for an
    agent that is marked gone after its task has exited, which ends the wait for that member's data.
    """
    mesos = context.model.mesos
    model = context.model
    unreachable = [task_id for task_id, view in model.task_views.items() if view.unreachable]
    if model.quorum_watch is not None and model.settings.needs_proof:
        expected = members_expected_back(model, context.now)
        overdue = (member for member in model.record.members if member not in expected)
        unreachable += [m.tasks[-1].id for m in overdue if exited_with_data(model, m)]
    tasks = _task_and_agent_ids(model, unreachable)
    if model.record.uninstalling:  # It also waits for the tasks of former members.
        tasks = tuple(lost_tasks(model).items())
    if not tasks or mesos.unreconciled_tasks:
        return context
    if context.now < mesos.reconcile_unreachable_at:
        return context.wake_by(mesos.reconcile_unreachable_at)
    next_at = context.now + mesos.reconcile_unreachable_wait
    max_wait = model.settings.reconcile_most
    wait = min(mesos.reconcile_unreachable_wait * 2, max_wait)
    updated = evolve(mesos, reconcile_unreachable_at=next_at, reconcile_unreachable_wait=wait)
    return context.update(mesos=updated).wake_by(next_at).emit(c.Reconcile(tasks=tasks))


def _task_and_agent_ids(model: Model, task_ids: Collection[str]) -> tuple[tuple[str, str], ...]:
    """Return (task ID, agent ID) for each task in `task_ids` that belongs to a member."""
    return tuple(
        (task.id, task.agent_id)
        for member in model.record.members
        for task in member.tasks
        if task.id in task_ids
    )


def _reconcile_all_tasks(context: Context) -> Context:
    """Periodically ask the master about all tasks, to find any that the record does not list.

    This waits until the master has reported every task that the record does list.
    """
    mesos = context.model.mesos
    if mesos.unreconciled_tasks:
        return context
    if context.now < mesos.reconcile_all_at:
        return context.wake_by(mesos.reconcile_all_at)
    next_at = context.now + context.model.settings.reconcile_all
    updated = evolve(mesos, reconcile_all_at=next_at)
    return context.update(mesos=updated).wake_by(next_at).emit(c.Reconcile(tasks=()))
