"""The commands `uninstall` and `forget`, which end a cluster.

Both take the cluster's name, as a safeguard against sending them to the wrong scheduler.
"""

from typing import Any

from attrs import evolve

from etcdmesos.cluster.closing.decisions import CLOSURE, CloseAccepted
from etcdmesos.cluster.closing.stages import has_stored_last_writes
from etcdmesos.cluster.migration.members import uninstall_blocker
from etcdmesos.cluster.observe.mesos import replace_removed_framework
from etcdmesos.cluster.queries.new_cluster import new_cluster_blocker
from etcdmesos.cluster.queries.readiness import readiness_blocker
from etcdmesos.cluster.queries.stale_record import newer_than_record
from etcdmesos.cluster.reason import Code, Reason, join_reasons, refusal
from etcdmesos.cluster.replies import (
    phase_blocker,
    refused_dry_run,
    reply_accepted,
    reply_refused,
    request_blocker,
)
from etcdmesos.cluster.requests.close import data_blocker
from etcdmesos.cluster.requests.order import PendingRequest, Result, failed, succeeded
from etcdmesos.cluster.safety import gate
from etcdmesos.cluster.safety.acts import BeginClosing
from etcdmesos.cluster.safety.operations import is_closed_to_writes
from etcdmesos.cluster.state import events as e
from etcdmesos.cluster.state.model import Context, Model, OperatorTask
from etcdmesos.cluster.state.record import Record
from etcdmesos.cluster.status.why import reasons
from etcdmesos.cluster.steps.decisions import decide
from etcdmesos.cluster.storage.volumes import describe_volumes, with_unknown_volumes
from etcdmesos.statemachine.context import event_of

_LAST_BACKUP = "first, writes are stopped and the last ones are backed up"


def _cluster_name_blocker(model: Model, name: str) -> Reason | None:
    """Return a refusal if this scheduler's cluster is not called `name`, or else None."""
    own_name = model.settings.cluster_name
    if name != own_name:
        return refusal(f"this scheduler manages cluster {own_name}, not {name}")
    return None


def _needs_last_backup(model: Model, request: e.UninstallAsked, now: float) -> bool:
    """Return whether the members may have writes that the cluster's backups lack."""
    record = model.record
    has_backups = model.settings.backups is not None or record.backup_target is not None
    is_exempt = request.without_backup or record.uninstalling or has_stored_last_writes(model, now)
    may_have_data = record.served or record.leftovers or newer_than_record(model)
    return has_backups and bool(may_have_data) and not is_exempt


def _last_backup_blocker(model: Model, now: float) -> Reason | None:
    """Return why the cluster's writes cannot be stopped and stored now, or None."""
    failure = model.follower.store_failure or (model.backups.failures and model.backups.failure)
    blocker: Reason | str | None = None
    if model.settings.backups is None or failure:
        blocker = failure or "this scheduler has no backup target"
    elif not is_closed_to_writes(model):
        blocker = readiness_blocker(model) or gate.blocker(model, BeginClosing(), now)
        blocker = blocker or phase_blocker(model.phase, e.CloseAsked) or data_blocker(model, now)
    if blocker is None:
        return None
    remedy = "try again later, or give them up with -without-backup"
    return refusal(f"the last writes cannot be backed up ({blocker}): {remedy}")


def _record_to_uninstall(model: Model, request: e.UninstallAsked, now: float) -> Record | Reason:
    """Return the record with which an uninstall begins, or why it is refused.

    A new record takes over the volumes of an earlier framework, if they block a new cluster.
    """
    record, state = evolve(model.record, uninstalling=True), model.mesos.master_state
    blocker = _cluster_name_blocker(model, request.cluster) or request_blocker(model)
    if blocker := blocker or uninstall_blocker(model.record):
        return blocker
    if _needs_last_backup(model, request, now):
        return _last_backup_blocker(model, now) or record
    waiting = new_cluster_blocker(model)
    if not (state and waiting and waiting.code is Code.EARLIER_CLUSTER_HAS_VOLUMES):
        return record
    if others := [other.id for other in state.frameworks if other.id != record.framework_id]:
        return refusal(f"framework {others[0]} may still need the volumes: tear it down first")
    earlier = evolve(record, first_framework_id=waiting.about["frameworks"][0])
    earlier = with_unknown_volumes(earlier, state.idle_volumes, model.unix_time(now), keep=0.0)
    return evolve(earlier, first_framework_id=record.installation_id or earlier.installation_id)


def dry_run_of_uninstall(model: Model, now: float, request: e.UninstallAsked) -> dict[str, Any]:
    """Describe what `request` would delete."""
    record = _record_to_uninstall(model, request, now)
    if isinstance(record, Reason):
        return refused_dry_run(record)
    lines = [_LAST_BACKUP] if _needs_last_backup(model, request, now) else []
    name = request.cluster
    lines.append(f"cluster {name} would be removed from Mesos, with all its tasks and reservations")
    return {"refused": "", "lines": [*lines, *describe_volumes(record)]}


def handle_uninstall(context: Context) -> Context:
    """Save that this cluster is being uninstalled, or is first being closed for that."""
    model, request = context.model, event_of(context, e.UninstallAsked)
    record = _record_to_uninstall(model, request, context.now)
    if isinstance(record, Reason):
        return reply_refused(context, record)
    answer = f"uninstalling cluster {request.cluster}: removing its tasks, volumes and framework"
    if _needs_last_backup(model, request, context.now):
        context = decide(CLOSURE, context, CloseAccepted())
        closure = context.model.record.closure
        assert closure is not None
        context = context.update_record(closure=evolve(closure, then_uninstall=True))
        changed = context.model.record != model.record
        return reply_accepted(context, f"{answer}; {_LAST_BACKUP}", changed=changed)
    context = context.update(record=record, operator_task=OperatorTask())
    if model.mesos.framework_removed and (record.volume_owners or record.former_volumes):
        context = replace_removed_framework(context)
    return reply_accepted(context, answer, changed=context.model.record != model.record)


def uninstall_result(
    _order: PendingRequest, _before: Model, after: Model, now: float
) -> Result | None:
    """Return the result of `uninstall`, or None until Mesos has removed the framework."""
    record, closure = after.record, after.record.closure
    if record.uninstalling:
        is_done = after.framework_uninstalled and record.uninstalled_by is not None
        return succeeded(join_reasons(reasons(after, now))) if is_done else None
    if closure is not None and closure.then_uninstall and not closure.reopening:
        return None
    return failed(f"the cluster was not uninstalled: {after.closing.refusal or 'it was reopened'}")


def forget_blocker(model: Model) -> Reason | None:
    """Return why the cluster's record cannot be archived, or None."""
    record = model.record
    if model.leadership.held and model.store.unreadable:
        return None
    if blocker := request_blocker(model):
        return blocker
    if model.mesos.framework_removed or (record.uninstalling and not record.framework_id):
        return None
    return refusal(
        f"Mesos has not removed the framework of cluster {record.cluster_name}: use uninstall"
    )


def handle_forget(context: Context) -> Context:
    """Archive the record of a cluster that Mesos has removed, or a damaged record."""
    model = context.model
    name = event_of(context, e.ForgetAsked).cluster
    if blocker := _cluster_name_blocker(model, name) or forget_blocker(model):
        return reply_refused(context, blocker)
    answer = (
        f"archiving the record of cluster {name} and exiting; the next scheduler to start will "
        "bootstrap a new cluster, unless agents have this one's volumes"
    )
    return reply_accepted(context.update(operator_task=OperatorTask(forget_requested=True)), answer)
