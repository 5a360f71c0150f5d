"""Clears the findings that stay until an operator acknowledges them."""

from __future__ import annotations

from attrs import evolve

from etcdmesos.cluster.data_loss import unacknowledged_losses
from etcdmesos.cluster.queries.known_backups import lineage_backups
from etcdmesos.cluster.queries.protections import missing_flags, weaker_protections_warning
from etcdmesos.cluster.reason import refusal
from etcdmesos.cluster.replies import accepted, refused, request_blocker
from etcdmesos.cluster.state.events import AcknowledgeAsked
from etcdmesos.cluster.state.model import Context, Model
from etcdmesos.cluster.state.protections import Protections
from etcdmesos.cluster.state.record import Record
from etcdmesos.cluster.state.target_notes import notes_of, with_notes, without_notes
from etcdmesos.statemachine.context import event_of


def handle_acknowledge(context: Context) -> Context:
    """Clear only the named finding, so that an operator cannot turn encryption off by accident."""
    if blocker := request_blocker(context.model):
        return refused(context, blocker)
    match event_of(context, AcknowledgeAsked).finding:
        case "data_loss":
            return _accept_data_loss(context)
        case "protection":
            return _accept_protections(context)
        case other:
            unknown = refusal(f"cannot acknowledge '{other:.40}': use data_loss or protection")
            return refused(context, unknown)


def _accept_data_loss(context: Context) -> Context:
    """Mark all past reseeds and restores as acknowledged."""
    record = context.model.record
    if not (losses := unacknowledged_losses(record)):
        hint = f", but {reason}" if (reason := weaker_protections_warning(context.model)) else ""
        return accepted(context, f"there is no data loss to acknowledge{hint}")
    context = context.update_record(
        reseeds=tuple(evolve(reseed, unacknowledged=False) for reseed in record.reseeds),
        restores=tuple(evolve(restore, unacknowledged=False) for restore in record.restores),
    )
    which = " and ".join(f"the {loss.about['operation']} at {loss.about['at']}" for loss in losses)
    return accepted(context, f"acknowledged that {which} may have lost writes")


def _accept_protections(context: Context) -> Context:
    """Give up the cluster's protections that this scheduler's flags do not provide."""
    model = context.model
    if not (flags := missing_flags(model)):
        return accepted(context, "this scheduler has all of the cluster's protections")
    context = context.update(record=_with_own_protections(model, context.now))
    # The check requests a new backup if the keys have changed.
    context = context.update(checks=evolve(model.checks, due_at=context.now, outdated=True))
    return accepted(context, f"acknowledged that the cluster no longer has {' '.join(flags)}")


def _with_own_protections(model: Model, now: float) -> Record:
    """Return the record with only this scheduler's protections, which outrank all known ones."""
    own = Protections.of(model.settings)
    former = model.record.protections
    record = evolve(model.record, protections=own)
    # The last acknowledgement may be from a clock that was ahead.
    at = max(model.unix_time(now), notes_of(record).protections_acknowledged_at + 1.0)
    if (own.target, own.s3_endpoint) != (former.target, former.s3_endpoint):
        record = without_notes(record)
    elif notes_of(record).backups_unknown and not lineage_backups(model):
        return record  # the operator cannot give up protections that the target has yet to show
    return with_notes(record, protections_acknowledged_at=at) if own.target else record
