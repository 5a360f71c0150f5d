"""These queries find members whose disks hold a seed that the record does not expect there."""

from etcdmesos.cluster.queries.copies import copy_report
from etcdmesos.cluster.queries.recovery_attempt import seed_of
from etcdmesos.cluster.state.model import Model
from etcdmesos.cluster.state.record import Member
from etcdmesos.protocol.seed_note import SeedNote


def reported_cluster_ids(model: Model, member: Member) -> set[str]:
    """Return the clusters that the member's etcd and its executor last named to this scheduler."""
    view = model.last_task_view(member)
    reports = (model.member_view(member.name).latest, view.copy_report, view.recovery_report)
    return {report.cluster_id for report in reports if report and report.cluster_id}


def disproves_record(model: Model, member: Member) -> bool:
    """Return whether the member's disk proves that the record's cluster has been replaced.

    An abandoned seed proves nothing while that cluster has a quorum, or is being reseeded.
    Otherwise it is the newest copy, which only a rebuilt record can use.
    """
    if _unexpected_note(model, member) is None:
        return False
    record = model.record
    cluster_goes_on = record.reseed is not None or not record.quorum_lost_at
    return not (cluster_goes_on and holds_abandoned_seed(model, member))


def holds_abandoned_seed(model: Model, member: Member) -> bool:
    """Return whether the member has a seed with writes, from an attempt that the record gave up."""
    note = _unexpected_note(model, member)
    return note is not None and note.generation in model.record.abandoned_seeds


def _unexpected_note(model: Model, member: Member) -> SeedNote | None:
    """Return the note of a seed that has replaced the member's data, unless the record knows it."""
    report = copy_report(model, member)
    if report is None or report.seed_note is None or member == seed_of(model.record):
        return None
    replaced = report.seed_note.replaced.get(model.record.cluster_id)
    return report.seed_note if replaced and replaced.member_id else None
