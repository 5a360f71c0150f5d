"""This planner uninstalls a cluster: it removes the tasks, volumes and framework in turn.

Another scheduler must be able to continue at any point.  So the operator's request is saved before
the first task is killed, and the result of each step is visible in Mesos or in the record store.
"""

from attrs import evolve

from etcdmesos.backups.purpose import BEFORE_UNINSTALL
from etcdmesos.cluster.backups.before_changes import ask_for_backup
from etcdmesos.cluster.backups.endings import mark_backups_uninstalled
from etcdmesos.cluster.closing.stages import has_stored_last_writes, writes_may_continue
from etcdmesos.cluster.connections import drop_master_state
from etcdmesos.cluster.health.probes import plan_probes
from etcdmesos.cluster.queries.agents import all_settled_at
from etcdmesos.cluster.queries.members import lost_tasks
from etcdmesos.cluster.safety import gate
from etcdmesos.cluster.safety.acts import DropLeftover, StopTask
from etcdmesos.cluster.state.commands import Teardown
from etcdmesos.cluster.state.events import UninstallAsked
from etcdmesos.cluster.state.model import Context, Model
from etcdmesos.cluster.steps.snapshot_download import revoke_download_url
from etcdmesos.cluster.storage.agent_operations import SETTLE_SECONDS
from etcdmesos.cluster.storage.volumes import (
    VOLUME_REOFFER_SECONDS,
    retire_volumes,
    with_unknown_volumes,
)
from etcdmesos.mesos.tasks import ALIVE, TaskStatus
from etcdmesos.statemachine.context import NEXT_STEP_DELAY


def plan_last_backup(context: Context) -> Context:
    """Begin the uninstall of a closed cluster once the backup target has its last write."""
    model, closure = context.model, context.model.record.closure
    if not (closure and closure.then_uninstall and closure.closed_revision):
        return context
    if has_stored_last_writes(model, context.now):
        return context.update_record(uninstalling=True).wake_by(context.now + NEXT_STEP_DELAY)
    if writes_may_continue(model, context.now):
        return context
    return ask_for_backup(context, BEFORE_UNINSTALL)


def plan_uninstall(context: Context) -> Context:
    """Stop all tasks, destroy their volumes, and remove the framework.

    Volumes get a deadline, but every task must end before the framework is removed.  The record
    stays, because a standby or a restarted scheduler would otherwise bootstrap a new cluster.
    """
    context = revoke_download_url(context)
    model = context.model
    if model.under_way(Teardown):
        return context
    if isinstance(context.event, UninstallAsked) or model.record.closure is not None:
        # Kill nothing until the request is saved.  A pending kill is repeated until its task is
        # dead, and must not outlive a request whose save has failed.
        context = drop_master_state(context)  # an old one may lack volumes
        return context.update_record(closure=None).wake_by(context.now + NEXT_STEP_DELAY)
    context = _take_master_state(context)
    model = context.model
    # Note at the backup target that this cluster is uninstalled.  Otherwise the next cluster of
    # this name would find its backups, and refuse to start empty.
    context, still_marking_backups = mark_backups_uninstalled(context)
    if model.framework_uninstalled:
        if still_marking_backups or model.record.uninstalled_by is not None:
            return context
        tls = model.settings.tls
        return context.update_record(uninstalled_by=tls.authorities if tls else ())
    if any(map(model.record.member_of_task, lost_tasks(model))):
        context = plan_probes(context)  # `declare-dead` accepts only a member whose probes fail.
    remaining_tasks = tasks_to_stop(model)
    kill_timeout = model.settings.grace + model.settings.kill_again
    task_deadline = model.phase_since + 2 * kill_timeout
    for task in remaining_tasks.values():
        context = gate.stop_task(context, task)
    if remaining_tasks and context.now < task_deadline:
        return context.wake_by(task_deadline)
    context = _release_member_volumes(context)
    volumes = context.model.record.former_volumes
    volume_deadline = _volume_deadline(context.model, task_deadline)
    if volumes and context.now < volume_deadline:
        return context.wake_by(volume_deadline)
    return context if still_marking_backups or remaining_tasks else gate.tear_down(context)


def _take_master_state(context: Context) -> Context:
    """Take our unreachable tasks and idle volumes from the master, as the record may lack some."""
    model, state = context.model, context.model.mesos.master_state
    if state is None or not (state.frameworks or state.idle_volumes):
        return context
    own = (t for f in state.frameworks if f.id == model.record.framework_id for t in f.live_tasks)
    listed = [TaskStatus(task_id=t.id, agent_id=t.agent_id, state=t.state) for t in own]
    tasks = {status.task_id: status for status in listed if status.unreachable} | dict(model.tasks)
    unix_now = model.unix_time(context.now)
    record = with_unknown_volumes(model.record, state.idle_volumes, unix_now, keep=0.0)
    # The volume of an unknown task is listed only once that task has ended, so read again.
    strays = (s for s in listed if not (s.unreachable or record.member_of_task(s.task_id)))
    taken = None if any(strays) else evolve(state, frameworks=(), idle_volumes=())
    return context.update(tasks=tasks, record=record, mesos=evolve(model.mesos, master_state=taken))


def _volume_deadline(model: Model, task_deadline: float) -> float:
    """Return when the uninstall stops waiting for the remaining volumes to be destroyed."""
    volumes = model.record.former_volumes
    if all(v.agent_id in model.gone_agents and not v.destroy_requested_at for v in volumes):
        # Their agents are gone for good, so wait only briefly.  If the machines had returned under
        # new agent IDs, Mesos would offer the volumes within this time.
        return model.phase_since + VOLUME_REOFFER_SECONDS
    deadline = task_deadline + model.settings.member_timeout
    # An agent that has just returned gets time to settle and make an offer, but only once.
    settled_at = min(all_settled_at(model), deadline + SETTLE_SECONDS)
    return max(deadline, settled_at + 2 * model.settings.refuse)


def _release_member_volumes(context: Context) -> Context:
    """Schedule the volumes of all members for destruction, before the framework is removed.

    Mesos keeps volumes when a framework is removed, and the scheduler then gets no more offers with
    which to destroy them.  The volumes of lost members and of leftovers are included.
    """
    record = context.model.record
    if not record.volume_owners:
        return context
    for leftover in record.leftovers:
        context = gate.drop_leftover(context, DropLeftover(leftover, by_operator=True))
    # The volumes move to `record.former_volumes`.
    return retire_volumes(context, record.volume_owners).update_record(
        members=tuple(evolve(member, volume_size=0.0) for member in record.members),
        lost_members=tuple(evolve(member, volume_size=0.0) for member in record.lost_members),
    )


def tasks_to_stop(model: Model) -> dict[str, StopTask]:
    """Return a StopTask, by task ID, for each task that may be running on a registered agent."""
    recorded = (task for member in model.record.members for task in member.tasks)
    alive = {i: StopTask.of(status) for i, status in model.tasks.items() if status.state in ALIVE}
    return alive | {task.id: StopTask.of(task) for task in recorded if task.id not in model.tasks}
