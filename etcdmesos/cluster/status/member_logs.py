"""TODO."""

from __future__ import annotations

from attrs import frozen

from etcdmesos.cluster.state.model import Model


@frozen(kw_only=True)
class Written:
    """A task of a member, and where it ran."""

    task: str
    agent_id: str
    executor_id: str


def written_by(model: Model, member: str, *, before: bool = False) -> Written | None:
    """The last task of `member`, even if that has been replaced, or the one `before` it; None if
    there is no record of one."""
    record = model.record
    recorded = [
        task
        for one in (*record.members, *record.lost_members, *(x.member for x in record.leftovers))
        if one.name == member and one.outside is None
        for task in one.tasks
    ]
    agents = {task: status.agent_id for task, status in model.tasks.items() if status.agent_id}
    agents = {task: agent for task, agent in agents.items() if task.rpartition("-")[0] == member}
    agents |= {task.id: task.agent_id for task in recorded}
    if not agents:
        return None
    number = max(int(task.rpartition("-")[2]) for task in agents)
    agent = agents[f"{member}-{number}"]
    if before:
        number -= 1
        # A member that is restarted on its data stays on its agent.
        agent = agents.get(f"{member}-{number}", agent)
    task = f"{member}-{number}"
    # An executor has the name of its task.
    return Written(task=task, agent_id=agent, executor_id=task) if number else None
