"""TODO."""

from __future__ import annotations

from etcdmesos.cluster.state.model import Model
from etcdmesos.cluster.state.record import Member

BUMP = 1_000_000_000
"""How much higher than any known revision a restored cluster begins.  More than a week of writes,
as clients may have seen newer revisions than this scheduler (etcd.io, disaster recovery: "Restoring
with revision bump")."""


def highest_revision(model: Model) -> int:
    """The highest revision ever seen, in this cluster or an earlier one."""
    seen = (view.latest for view in model.views.values())
    ours = (s.revision for s in seen if s and s.cluster_id == model.record.cluster_id)
    return max([model.record.highest_revision, *ours])


def published(model: Model) -> int:
    """The newest revision that clients of the present cluster may have seen, as far as is known.

    If the cluster began below the highest revision ever seen, only its first revision is on record;
    newer ones are known from its members' answers to this scheduler.
    """
    record = model.record
    begun = next((one for one in record.recoveries if one.generation == record.generation), None)
    if begun is None or begun.bump:
        return record.highest_revision
    return max([begun.revision, *(revision_of(model, member) for member in record.members)])


def revision_of(model: Model, member: Member) -> int:
    """The revision that `member` reported last; -1 if it reported none."""
    latest = model.view(member.name).latest
    return -1 if latest is None else latest.revision


def raises_revisions(model: Model) -> bool:
    """Whether this scheduler's tool can raise revisions when it restores a snapshot."""
    restorer = model.settings.artifacts.restorer
    return restorer is not None and restorer.bumps


def bump_beyond(model: Model, revision: int, generation: int) -> int:
    """By how much to raise revisions when a snapshot of `revision` is restored as that
    generation; 0 if the tool can't raise them.  Each attempt gets higher ones, as clients may have
    written to the seed of an earlier one."""
    if not raises_revisions(model):
        return 0
    highest = max(highest_revision(model), _highest_before_record(model))
    return max(0, highest - revision) + BUMP * (generation - model.record.generation)


def _highest_before_record(model: Model) -> int:
    """Return the highest revision in earlier clusters' manifests, or 0 if this record has served.

    A damaged snapshot counts too, because clients have seen its revisions.
    """
    catalogue, owners = model.backups.catalogue, ("", model.settings.framework_name)
    if model.record.served or catalogue is None:
        return 0
    return max((each.revision for each in catalogue.backups if each.framework in owners), default=0)
