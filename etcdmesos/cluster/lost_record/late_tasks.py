"""A task whose agent was away during a rebuild may run another cluster, with writes of its own."""

from attrs import evolve

from etcdmesos.cluster.leftovers.known import mark_returned
from etcdmesos.cluster.lost_record.building import member_without_task
from etcdmesos.cluster.queries.stale_record import member_name
from etcdmesos.cluster.state.model import Context, with_leftovers
from etcdmesos.cluster.storage.unknown_data import unread_leftover, with_reported_task


def keep_unknown_tasks(context: Context) -> Context:
    """Make a leftover of each stray that has another cluster's data, and was never stopped."""
    record = context.model.record
    volume_size = max((member.volume_size for member in record.members), default=0.0)
    for task_id, status in context.model.stray_tasks().items():
        view, name = context.model.task_view(task_id), member_name(task_id)
        report = view.copy_report
        if not view.appeared or report is None or report.cluster_id == record.cluster_id:
            continue
        if report.generation >= record.generation or record.member(name) or record.leftover(name):
            continue  # a command of this generation has stopped it, or another task has its data
        entry = next((entry for entry in report.members if name and entry.name == name), None)
        if member := entry and member_without_task(entry, record, volume_size):
            member = evolve(with_reported_task(member, status), sandbox=report.sandbox)
            leftover = unread_leftover(member, record, context.model.unix_time(context.now))
            context = with_leftovers(context, mark_returned(context.model, leftover, context.now))
            context = context.update_task_view(task_id, appeared=False)  # so that a release lasts
    return context
