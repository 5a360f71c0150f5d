"""These actions keep a task that the master does not report from stopping all work.

A new master reports nothing for ten minutes about an agent that has not registered again.  While a
quorum serves, its task counts as unreachable.  That is no evidence that the quorum is lost, so
without a quorum the scheduler waits for the master again.
"""

from attrs import evolve

from etcdmesos.cluster.observe.tasks import apply_status
from etcdmesos.cluster.queries.health import assess
from etcdmesos.cluster.queries.members import ASSUMED, assumed_unreachable
from etcdmesos.cluster.queries.readiness import readiness_blocker
from etcdmesos.cluster.state.model import Context
from etcdmesos.mesos.tasks import TaskState, TaskStatus

REPORT_SECONDS = 15.0
"""Agents that are running register with a new master within this time."""


def assume_unreported_tasks_unreachable(context: Context) -> Context:
    """Stop waiting for the tasks that the master is late to report, if a quorum serves."""
    model, now = context.model, context.now
    record, unreported = model.record, model.mesos.unreconciled_tasks
    if not unreported or record.reseed or record.restore or readiness_blocker(model):
        return context
    if now < (due_at := model.mesos.unreconciled_since + REPORT_SECONDS):
        return context.wake_by(due_at)
    if not assess(model, now).serving:
        return context
    for task in (task for m in record.members for task in m.tasks if task.id in unreported):
        status = TaskStatus(
            task_id=task.id,
            agent_id=task.agent_id,
            executor_id=task.executor_id,
            state=TaskState.UNREACHABLE,
            source=ASSUMED,
            message="assumed, because the master has not reported this task",
        )
        context = apply_status(context, status)
    mesos = evolve(context.model.mesos, unreconciled_tasks=frozenset())
    return context.update(mesos=mesos).check_again()


def await_unreported_tasks(context: Context) -> Context:
    """Wait again for the master's report on each task that was only assumed to be unreachable."""
    model = context.model
    tasks = assumed_unreachable(model, model.record.members)
    return context.update(mesos=model.mesos.with_reconcile_due(tasks, context.now))
