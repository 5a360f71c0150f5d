"""The commands `uninstall` and `forget`, which end a cluster.

Both take the cluster's name, as a safeguard against sending them to the wrong scheduler.
"""

from attrs import evolve

from etcdmesos.cluster.migration.members import uninstall_blocker
from etcdmesos.cluster.reason import Reason, join_reasons, refusal
from etcdmesos.cluster.replies import reply_accepted, reply_refused, request_blocker
from etcdmesos.cluster.requests.order import PendingRequest, Result, succeeded
from etcdmesos.cluster.state import events as e
from etcdmesos.cluster.state.model import Context, Model
from etcdmesos.cluster.status.why import reasons
from etcdmesos.statemachine.context import event_of


def _cluster_name_blocker(model: Model, name: str) -> Reason | None:
    """Return a refusal if this scheduler's cluster is not called `name`, or else None."""
    own_name = model.settings.cluster_name
    if name != own_name:
        return refusal(f"this scheduler manages cluster {own_name}, not {name}")
    return None


def handle_uninstall(context: Context) -> Context:
    """Save that this cluster is being uninstalled, as the flag -uninstall does."""
    model = context.model
    name = event_of(context, e.UninstallAsked).cluster
    if blocker := (
        _cluster_name_blocker(model, name)
        or request_blocker(model)
        or uninstall_blocker(model.record)
    ):
        return reply_refused(context, blocker)
    answer = (
        f"uninstalling cluster {name}: stopping its tasks, then removing its framework; the record "
        "is kept, so that no scheduler starts a new cluster"
    )
    return reply_accepted(context.update_record(uninstalling=True), answer)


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
