"""TODO."""

from __future__ import annotations

from attrs import evolve

from etcdmesos.cluster.migration.members import halved
from etcdmesos.cluster.replies import accepted, another, not_now, refused
from etcdmesos.cluster.state import events as e
from etcdmesos.cluster.state.model import Context
from etcdmesos.statemachine.context import event_of


def take_uninstall(context: Context) -> Context:
    """Record that this cluster is to be uninstalled, as -uninstall does."""
    name, record = event_of(context, e.UninstallAsked).cluster, context.model.record
    if objection_to_reseed := another(context, name) or not_now(context) or halved(record):
        return refused(context, objection_to_reseed)
    said = (
        f"uninstalling cluster {name}: stopping its tasks, then removing its framework; the record "
        "is kept, so that no scheduler starts a new cluster"
    )
    return accepted(context.update_record(uninstalling=True), said)


def take_forget(context: Context) -> Context:
    """Archive the record of a cluster that Mesos has removed, as -forget-cluster does."""
    name, model = event_of(context, e.ForgetAsked).cluster, context.model
    if objection_to_reseed := another(context, name) or not_now(context):
        return refused(context, objection_to_reseed)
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
