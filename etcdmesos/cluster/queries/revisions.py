"""Answers questions about etcd's revisions across reseeds and restores.

Clients must never see the same revision twice with different data.  The record therefore has the
highest revision ever seen, which never decreases, and a restore bumps the snapshot's revisions
above it.
"""

from etcdmesos.cluster.state.model import Model
from etcdmesos.cluster.state.record import Member

REVISION_BUMP = 1_000_000_000
"""A restored cluster starts this many revisions above the highest known one.

Clients may have seen newer revisions than this scheduler, so this covers more than a week of
writes.  See "Restoring with revision bump" in etcd's guide to disaster recovery.
"""


def highest_revision(model: Model) -> int:
    """Return the highest revision ever seen, in this cluster or an earlier one."""
    statuses = (view.latest for view in model.member_views.values())
    revisions = (s.revision for s in statuses if s and s.cluster_id == model.record.cluster_id)
    return max([model.record.highest_revision, *revisions])


def newest_visible_revision(model: Model) -> int:
    """Return the newest known revision that clients of the current cluster may have seen.

    That is normally the record's highest revision.  Earlier versions could recover without a bump.
    That number may then be the old cluster's, so the members' probes are used instead.
    """
    record = model.record
    recovery = next(
        (entry for entry in record.recoveries if entry.generation == record.generation), None
    )
    if recovery is None or recovery.bump:
        return record.highest_revision
    return max([recovery.revision, *(revision_of(model, member) for member in record.members)])


def revision_of(model: Model, member: Member) -> int:
    """Return the revision that `member` reported last, or -1 if it has reported none."""
    latest = model.member_view(member.name).latest
    return -1 if latest is None else latest.revision


def revision_bump(model: Model, revision: int, generation: int) -> int:
    """Return how much to add to the revisions of a snapshot that is restored as `generation`.

    `revision` is the snapshot's own revision.  Each attempt gets a larger bump, because clients may
    have written to the seed of an earlier attempt.
    """
    # A rebuilt record lacks the earlier revisions, but each generation may have added one bump.
    earlier_bumps = REVISION_BUMP * (model.record.generation - 1)
    highest = max(
        highest_revision(model), _highest_revision_of_earlier_clusters(model), earlier_bumps
    )
    attempt_number = generation - model.record.generation
    return max(0, highest - revision) + REVISION_BUMP * attempt_number


def _highest_revision_of_earlier_clusters(model: Model) -> int:
    """Return the highest revision in the backups of earlier clusters with this name, or 0.

    A new record has seen no revisions, but clients may remember those of an earlier cluster.  A
    damaged snapshot counts too, because clients have seen its revisions.  Once the record's own
    cluster has served clients, the record tracks the highest revision, and the result is 0.
    """
    catalogue = model.backups.catalogue
    if model.record.served or catalogue is None:
        return 0
    # The manifests of earlier versions have "" as the framework's name.
    own_names = ("", model.settings.framework_name)
    revisions = (backup.revision for backup in catalogue.backups if backup.framework in own_names)
    return max(revisions, default=0)
