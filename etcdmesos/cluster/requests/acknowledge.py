"""Clears the findings that stay until an operator acknowledges them."""

from attrs import evolve

from etcdmesos.cluster.queries.data_loss import unacknowledged_losses
from etcdmesos.cluster.queries.known_backups import lineage_backups
from etcdmesos.cluster.queries.protections import missing_flags, weaker_protections_warning
from etcdmesos.cluster.reason import refusal
from etcdmesos.cluster.replies import reply_accepted, reply_refused, request_blocker
from etcdmesos.cluster.state.events import AcknowledgeAsked
from etcdmesos.cluster.state.model import Context, Model
from etcdmesos.cluster.state.protections import Protections
from etcdmesos.cluster.state.record import Record
from etcdmesos.cluster.state.target_notes import (
    backup_notes_of,
    with_backup_notes,
    without_backup_notes,
)
from etcdmesos.statemachine.context import event_of


def handle_acknowledge(context: Context) -> Context:
    """Clear the warning that the operator names: lost writes, or weaker backup or reseed flags.

    They are cleared separately, because accepting weaker flags can turn backup encryption off.
    """
    if blocker := request_blocker(context.model):
        return reply_refused(context, blocker)
    match event_of(context, AcknowledgeAsked).finding:
        case "data_loss":
            return _accept_data_loss(context)
        case "protection":
            return _accept_protections(context)
        case other:
            unknown = refusal(f"cannot acknowledge '{other:.40}': use data_loss or protection")
            return reply_refused(context, unknown)


def _accept_data_loss(context: Context) -> Context:
    """Save that the operator knows that past reseeds and restores may have lost writes."""
    record = context.model.record
    if not (losses := unacknowledged_losses(record)):
        hint = f", but {reason}" if (reason := weaker_protections_warning(context.model)) else ""
        return reply_accepted(context, f"there is no data loss to acknowledge{hint}")
    context = context.update_record(
        reseeds=tuple(evolve(reseed, unacknowledged=False) for reseed in record.reseeds),
        restores=tuple(evolve(restore, unacknowledged=False) for restore in record.restores),
    )
    which = " and ".join(f"the {loss.about['operation']} at {loss.about['at']}" for loss in losses)
    return reply_accepted(context, f"acknowledged that {which} may have lost writes")


def _accept_protections(context: Context) -> Context:
    """Weaken the cluster's backup and reseed settings ("protections") to this scheduler's flags.

    The record keeps the safest values that any scheduler has had.  So if a flag is now missing,
    such as an extra encryption key, it stays in force until the operator sends this request.
    """
    model = context.model
    if not (flags := missing_flags(model)):
        return reply_accepted(context, "this scheduler has all of the cluster's protections")
    context = context.update(record=_with_own_protections(model, context.now))
    # Verify the stored backups now.  That requests a new backup if the encryption keys changed.
    # A check that is already running began before this change, so it is `outdated`.
    context = context.update(checks=evolve(model.checks, due_at=context.now, outdated=True))
    return reply_accepted(context, f"acknowledged that the cluster no longer has {' '.join(flags)}")


def _with_own_protections(model: Model, now: float) -> Record:
    """Return the record with its backup and reseed settings replaced by this scheduler's flags.

    Backup manifests also hold these settings ("protections"), and the record normally adopts any
    safer value from them.  So the time of this change goes into the record's notes on its backups,
    and older manifests are then ignored.
    """
    own = Protections.of(model.settings)
    former = model.record.protections
    record = evolve(model.record, protections=own)
    # The time must increase, even if the previous one came from a clock that was ahead.
    accepted_at = max(
        model.unix_time(now), backup_notes_of(record).protections_acknowledged_at + 1.0
    )
    if (own.target, own.s3_endpoint) != (former.target, former.s3_endpoint):
        record = without_backup_notes(record)  # the notes describe the previous backup target
    elif backup_notes_of(record).backups_unknown and not lineage_backups(model):
        # The record was rebuilt, and has found none of its backups yet.  Note no time, so that the
        # manifests' settings, which the operator has not seen, will still apply.
        return record
    return (
        with_backup_notes(record, protections_acknowledged_at=accepted_at) if own.target else record
    )
