"""TODO."""

from __future__ import annotations

from attrs import evolve

from etcdmesos.cluster.migration.members import uninstall_blocker
from etcdmesos.cluster.replies import accepted, another, refused, request_blocker
from etcdmesos.cluster.state import events as e
from etcdmesos.cluster.state.model import Context
from etcdmesos.statemachine.context import event_of


def take_uninstall(context: Context) -> Context:
    """Record that this cluster is to be uninstalled, as -uninstall does."""
    name, record = event_of(context, e.UninstallAsked).cluster, context.model.record
    if (
        reseed_request_blocker := another(context, name)
        or request_blocker(context)
        or uninstall_blocker(record)
    ):
        return refused(context, reseed_request_blocker)
    said = (
        f"uninstalling cluster {name}: stopping its tasks, then removing its framework; the record "
        "is kept, so that no scheduler starts a new cluster"
    )
    return accepted(context.update_record(uninstalling=True), said)


def take_forget(context: Context) -> Context:
    """Archive the record of a cluster that Mesos has removed, as -forget-cluster does."""
    name, model = event_of(context, e.ForgetAsked).cluster, context.model
    if reseed_request_blocker := another(context, name) or request_blocker(context):
        return refused(context, reseed_request_blocker)
    if not model.mesos.removed:
        framework = model.record.framework_id
        return refused(
            context,
            f"Mesos has not removed framework {framework} of cluster {name}: use uninstall",
        )
    said = (
        f"archiving the record of cluster {name} and exiting; the next scheduler to start will "
        "bootstrap a new cluster"
    )
    return accepted(
        context.update(operator_task=evolve(model.operator_task, forgetting=True)), said
    )
