"""Clears the findings that stay until an operator acknowledges them."""

from attrs import evolve

from etcdmesos.cluster.queries.data_loss import unacknowledged_losses
from etcdmesos.cluster.queries.known_backups import has_other_target, other_target_warning
from etcdmesos.cluster.reason import refusal
from etcdmesos.cluster.replies import reply_accepted, reply_refused, request_blocker
from etcdmesos.cluster.state.events import AcknowledgeAsked
from etcdmesos.cluster.state.model import Context
from etcdmesos.statemachine.context import event_of


def handle_acknowledge(context: Context) -> Context:
    """Clear the warning that the operator names: lost writes, or another backup target."""
    if blocker := request_blocker(context.model):
        return reply_refused(context, blocker)
    match event_of(context, AcknowledgeAsked).finding:
        case "data_loss":
            return _accept_data_loss(context)
        case "backup_target":
            return _accept_backup_target(context)
        case other:
            unknown = refusal(f"cannot acknowledge '{other:.40}': use data_loss or backup_target")
            return reply_refused(context, unknown)


def _accept_data_loss(context: Context) -> Context:
    """Save that the operator knows that past reseeds and restores may have lost writes."""
    record = context.model.record
    if not (losses := unacknowledged_losses(record)):
        hint = f", but {reason}" if (reason := other_target_warning(context.model)) else ""
        return reply_accepted(context, f"there is no data loss to acknowledge{hint}", changed=False)
    context = context.update_record(
        doubtful_rebuild_at=0.0,
        reseeds=tuple(evolve(reseed, unacknowledged=False) for reseed in record.reseeds),
        restores=tuple(evolve(restore, unacknowledged=False) for restore in record.restores),
    )
    which = " and ".join(f"the {loss.about['operation']} at {loss.about['at']}" for loss in losses)
    return reply_accepted(context, f"acknowledged that {which} may have lost writes")


def _accept_backup_target(context: Context) -> Context:
    """Save that the cluster's backups are now at this scheduler's target, or that it has none."""
    model, target = context.model, context.model.settings.backup_target
    if not has_other_target(model):
        answer = "nothing to do: this scheduler has the cluster's target"
        return reply_accepted(context, answer, changed=False)
    context = context.update_record(backup_target=target, newest_backup="", backups_unknown=False)
    # A check that is already running began before this change, so it is `outdated`.
    context = context.update(checks=evolve(model.checks, due_at=context.now, outdated=True))
    result = f"the cluster's backups now go to {target.url}" if target else "backups are turned off"
    return reply_accepted(context, f"{result}; those at the former target are kept")
