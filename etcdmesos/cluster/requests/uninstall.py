"""The commands `uninstall` and `forget`, which end a cluster.

Both take the cluster's name, as a safeguard against sending them to the wrong scheduler.
"""

from typing import Any

from attrs import evolve

from etcdmesos.cluster.migration.members import uninstall_blocker
from etcdmesos.cluster.observe.mesos import replace_framework_for_uninstall
from etcdmesos.cluster.queries.new_cluster import new_cluster_blocker
from etcdmesos.cluster.reason import Code, Reason, join_reasons, refusal
from etcdmesos.cluster.replies import (
    refused_dry_run,
    reply_accepted,
    reply_refused,
    request_blocker,
)
from etcdmesos.cluster.requests.order import PendingRequest, Result, succeeded
from etcdmesos.cluster.state import events as e
from etcdmesos.cluster.state.model import Context, Model
from etcdmesos.cluster.state.record import Record
from etcdmesos.cluster.status.why import reasons
from etcdmesos.cluster.storage.volumes import describe_volumes, with_unknown_volumes
from etcdmesos.statemachine.context import event_of


def _cluster_name_blocker(model: Model, name: str) -> Reason | None:
    """Return a refusal if this scheduler's cluster is not called `name`, or else None."""
    own_name = model.settings.cluster_name
    if name != own_name:
        return refusal(f"this scheduler manages cluster {own_name}, not {name}")
    return None


def _record_to_uninstall(model: Model, name: str, now: float) -> Record | Reason:
    """Return the record with which an uninstall begins, or why it is refused.

    A new record takes over the volumes of an earlier framework, if they block a new cluster.
    """
    record, state = evolve(model.record, uninstalling=True), model.mesos.master_state
    blocker = _cluster_name_blocker(model, name) or request_blocker(model)
    if blocker := blocker or uninstall_blocker(model.record):
        return blocker
    waiting = new_cluster_blocker(model)
    if not (state and waiting and waiting.code is Code.EARLIER_CLUSTER_HAS_VOLUMES):
        return record
    if others := [other.id for other in state.frameworks if other.id != record.framework_id]:
        return refusal(f"framework {others[0]} may still need the volumes: tear it down first")
    earlier = evolve(record, first_framework_id=waiting.about["frameworks"][0])
    earlier = with_unknown_volumes(earlier, state.idle_volumes, model.unix_time(now), keep=0.0)
    return evolve(earlier, first_framework_id=record.installation_id or earlier.installation_id)


def dry_run_of_uninstall(model: Model, now: float, name: str) -> dict[str, Any]:
    """Describe what uninstalling the cluster `name` would delete."""
    record = _record_to_uninstall(model, name, now)
    if isinstance(record, Reason):
        return refused_dry_run(record)
    summary = f"cluster {name} would be removed from Mesos, with all its tasks and reservations"
    return {"refused": "", "lines": [summary, *describe_volumes(record)]}


def handle_uninstall(context: Context) -> Context:
    """Save that this cluster is being uninstalled, as the flag -uninstall does."""
    model = context.model
    name = event_of(context, e.UninstallAsked).cluster
    record = _record_to_uninstall(model, name, context.now)
    if isinstance(record, Reason):
        return reply_refused(context, record)
    context = context.update(record=record, store=evolve(model.store, rebuilding=False))
    if model.mesos.framework_removed and (record.volume_owners or record.former_volumes):
        context = replace_framework_for_uninstall(context)
    answer = (
        f"uninstalling cluster {name}: removing its tasks, volumes and framework; the record is "
        "kept, so that no scheduler starts a new cluster"
    )
    return reply_accepted(context, answer)


def uninstall_result(
    _order: PendingRequest, _before: Model, after: Model, now: float
) -> Result | None:
    """Return the result of `uninstall`, or None until Mesos has removed the framework."""
    return succeeded(join_reasons(reasons(after, now))) if after.framework_uninstalled else None


def forget_blocker(model: Model) -> Reason | None:
    """Return why the cluster's record cannot be archived, or None."""
    if model.mesos.framework_removed:
        return None
    return refusal(
        f"Mesos has not removed framework {model.record.framework_id} of cluster "
        f"{model.settings.cluster_name}: use uninstall"
    )


def handle_forget(context: Context) -> Context:
    """Archive the record of a cluster that Mesos has removed, as the flag -forget-cluster does."""
    model = context.model
    name = event_of(context, e.ForgetAsked).cluster
    if blocker := (
        _cluster_name_blocker(model, name) or request_blocker(model) or forget_blocker(model)
    ):
        return reply_refused(context, blocker)
    answer = (
        f"archiving the record of cluster {name} and exiting; the next scheduler to start will "
        "bootstrap a new cluster, unless agents have this one's volumes"
    )
    task = evolve(model.operator_task, forget_requested=True)
    return reply_accepted(context.update(operator_task=task), answer)
