"""The command `rebuild`, which replaces a lost, damaged or outdated record."""

from collections.abc import Iterator
from typing import Any

from attrs import evolve

from etcdmesos.backups.manifest import origin_in, origin_of
from etcdmesos.cluster.lost_record.building import SKIPPED_EPOCHS
from etcdmesos.cluster.lost_record.choice import TARGET, members_with_unread_data
from etcdmesos.cluster.lost_record.remains import find_mesos_inventory, possible_data_copies
from etcdmesos.cluster.observe.mesos import replace_removed_framework
from etcdmesos.cluster.observe.store import begin_rebuild
from etcdmesos.cluster.queries.health import assess
from etcdmesos.cluster.queries.new_cluster import is_new, name_conflict_blocker
from etcdmesos.cluster.queries.stale_record import newer_than_record
from etcdmesos.cluster.reason import Reason, join_reasons, refusal
from etcdmesos.cluster.replies import (
    refused_dry_run,
    reply_accepted,
    reply_refused,
    request_blocker,
)
from etcdmesos.cluster.requests.order import PendingRequest, Result, failed, succeeded
from etcdmesos.cluster.state.events import RebuildAsked
from etcdmesos.cluster.state.model import Context, Model, OperatorTask
from etcdmesos.cluster.state.record import Leftover
from etcdmesos.cluster.status.history import rebuilt_reason
from etcdmesos.cluster.status.why import reasons
from etcdmesos.statemachine.context import event_of

_NEW_FRAMEWORK = "a new framework is registered, and the members restart with their data"
_REBUILD = (
    "the data is read, and the latest cluster continues, with the settings of its last backup"
)


def _is_unusable(model: Model) -> bool:
    """Return whether there is proof that the stored record does not describe the cluster."""
    return bool(model.store.unreadable or newer_than_record(model) or name_conflict_blocker(model))


def _needs_only_a_framework(model: Model, request: RebuildAsked) -> bool:
    return model.mesos.framework_removed and not (request.force or _is_unusable(model))


def _blocker(model: Model, request: RebuildAsked) -> Reason | None:
    """Return why `request` is refused, or None."""
    is_damaged = model.leadership.held and model.store.unreadable
    if not is_damaged and (blocker := request_blocker(model)):
        return blocker
    if model.record.uninstalling:
        return refusal("the cluster was uninstalled, or is being uninstalled")
    unread = (*members_with_unread_data(model), TARGET) if model.rebuilding else ()
    if unknown := [name for name in request.without if name not in unread]:
        return refusal(f"no rebuild is waiting for the data of {unknown[0]:.40}")
    if request.force or is_new(model.record) or model.mesos.framework_removed:
        return None
    if _is_unusable(model):
        return None
    return refusal(
        "nothing shows that the record is lost, damaged or outdated: follow etcd-mesos-ctl status, "
        "or add -force if you know that it is outdated"
    )


def handle_rebuild(context: Context) -> Context:
    """Begin the rebuild, or let the one in progress continue without some data."""
    model, request = context.model, event_of(context, RebuildAsked)
    if blocker := _blocker(model, request):
        return reply_refused(context, blocker)
    if model.rebuilding and not (model.store.unreadable or name_conflict_blocker(model)):
        task = evolve(
            model.operator_task, given_up=model.operator_task.given_up | {*request.without}
        )
        answer = f", without {', '.join(request.without)}" if request.without else ""
        context, changed = context.update(operator_task=task), task != model.operator_task
        return reply_accepted(context, f"the rebuild continues{answer}", changed=changed)
    if _needs_only_a_framework(model, request):
        return reply_accepted(replace_removed_framework(context), _NEW_FRAMEWORK)
    if is_new(model.record) and not (model.store.unreadable or model.rebuilding):
        return reply_accepted(begin_rebuild(context), f"rebuilding the record: {_REBUILD}")
    context = context.update(operator_task=OperatorTask(rebuild_requested=True))
    return reply_accepted(context, f"archiving the record, and rebuilding it: {_REBUILD}")


def rebuild_result(
    order: PendingRequest, _before: Model, after: Model, now: float
) -> Result | None:
    """Return the result of `rebuild`, or None until the cluster serves or the rebuild has ended."""
    if after.rebuilding:
        return None
    is_serving = after.record.served and assess(after, now).serving
    if is_serving and after.phase != "recovering":
        if after.record.epoch < order.epoch + SKIPPED_EPOCHS:  # the record was kept
            return succeeded("the cluster serves under a new framework")
        return succeeded(str(rebuilt_reason(after.record)))
    has_ended = after.mesos.framework_removed or newer_than_record(after) or is_new(after.record)
    if has_ended or after.record.uninstalling or after.phase == "lost":
        return failed(join_reasons(reasons(after, now)))
    return None


def dry_run_of_rebuild(model: Model, now: float, request: RebuildAsked) -> dict[str, Any]:
    """Describe what `request` would do, and which data the master's state shows."""
    lines = list(_describe_data(model, now))
    if blocker := _blocker(model, request):
        return refused_dry_run(blocker, *lines)
    if _needs_only_a_framework(model, request):
        return {"refused": "", "lines": [*lines, _NEW_FRAMEWORK]}
    if model.store.unreadable or not is_new(model.record):
        lines.append("the stored record is archived")
    lost = [f"warning: writes that only {name} has are lost" for name in request.without]
    return {"refused": "", "lines": [*lines, _REBUILD, *lost]}


def _describe_data(model: Model, now: float) -> Iterator[str]:
    """Yield a line for each copy of the data that a rebuild would read."""
    inventory = find_mesos_inventory(model)
    if isinstance(inventory, Reason):
        yield str(inventory)
        return
    found = possible_data_copies(model, inventory, model.record, now)
    found |= {copy.name: copy for copy in model.record.leftovers}
    running = {task.id for task, _ in inventory.running_tasks}
    yield f"framework {inventory.framework.id} has this data:"
    for copy in sorted(found.values(), key=lambda copy: copy.member.number):
        yield f"  {_describe_copy(model, copy, is_running=copy.task.id in running)}"
    origin = origin_of(inventory.first_framework_id or inventory.framework.id)
    listed = model.backups.catalogue.backups if model.backups.catalogue else ()
    if backup := next((b for b in listed if origin_in(b.name) == origin), None):
        yield f"  backup {backup.name}: revision {backup.revision} of cluster {backup.cluster_id}"


def _describe_copy(model: Model, copy: Leftover, *, is_running: bool) -> str:
    member, report = copy.member, model.task_view(copy.task.id).copy_report
    content = "etcd is running" if is_running else "etcd is stopped"
    if report is not None and report.cluster_id:
        content += f", revision {report.revision} of cluster {report.cluster_id}"
    elif member.data_gone:
        content += ", no data was found"
    place = "a volume" if member.volume_size else "a sandbox"
    return f"{member.name} on {member.hostname or member.host}, in {place}: {content}"
