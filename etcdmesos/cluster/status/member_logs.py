"""Finds the task whose sandbox has a member's logs."""

from attrs import frozen

from etcdmesos.cluster.state.model import Model


@frozen(kw_only=True)
class TaskLocation:
    """The IDs that locate a task's sandbox."""

    task: str
    agent_id: str
    executor_id: str


def find_log_task(model: Model, member: str, *, before: bool = False) -> TaskLocation | None:
    """Return the member's last task, or the previous one if `before` is set.

    This also finds members that have been replaced.  Return None if no such task is known.  A
    task's ID is the member's name, a hyphen, and a number that starts at 1.
    """
    agent_by_task = _agents_of_tasks(model, member)
    if not agent_by_task:
        return None
    number = max(int(task.rpartition("-")[2]) for task in agent_by_task)
    agent = agent_by_task[f"{member}-{number}"]
    if before:
        number -= 1
        # A member that is restarted on its data stays on its agent.
        agent = agent_by_task.get(f"{member}-{number}", agent)
    if number == 0:
        return None  # the first task has no predecessor
    task = f"{member}-{number}"
    # An executor has the name of its task.
    return TaskLocation(task=task, agent_id=agent, executor_id=task)


def _agents_of_tasks(model: Model, member: str) -> dict[str, str]:
    """Map the ID of each known task of a current or former member to the ID of its agent."""
    agent_by_task = {
        task_id: status.agent_id
        for task_id, status in model.tasks.items()
        if status.agent_id and task_id.rpartition("-")[0] == member
    }
    record = model.record
    former_members = [leftover.member for leftover in record.leftovers]
    for candidate in (*record.members, *record.lost_members, *former_members):
        if candidate.name == member and not candidate.is_external:  # external members have no logs
            agent_by_task |= {task.id: task.agent_id for task in candidate.tasks}
    return agent_by_task
