"""This is the only place that drops the views of members and tasks.  It runs after every step."""

from attrs import evolve

from etcdmesos.cluster.state.model import Context, Model
from etcdmesos.cluster.state.observations import MemberView


def prune_views(before: Model, context: Context) -> Context:
    """Forget the members that have left the record, and the tasks that are no longer known.

    The members of a lost cluster still count, because an abandoned restore brings them back.  A
    reseed may recall a former member whose data is kept, so only the facts about its data remain.
    """
    model = context.model
    record = model.record
    if record is before.record and model.tasks is before.tasks:
        return context
    members = {member.name: member for member in (*record.members, *record.lost_members)}
    member_tasks = {task.id for member in members.values() for task in member.tasks}

    member_views = {}
    for name, view in model.member_views.items():
        if name in members:
            member_views[name] = view
        elif view.data_search and record.leftover(name):
            member_views[name] = MemberView(data_search=view.data_search)

    task_views = {}
    for task_id, task in model.task_views.items():
        if task_id in member_tasks:
            task_views[task_id] = task
        elif task_id in model.tasks or record.leftover_of_task(task_id):
            task_views[task_id] = evolve(task, recovery_report=None)

    return context.update(member_views=member_views, task_views=task_views)
