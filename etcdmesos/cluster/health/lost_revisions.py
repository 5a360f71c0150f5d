"""This check notices a cluster that serves a lower revision than it had reached.

Its disks were put back to an earlier state, or its members started without their data.  New writes
soon raise the revision again, so the finding is saved, and only a restore or a reseed clears it.
"""

from etcdmesos.cluster.queries.copies import backups_with_quorum
from etcdmesos.cluster.queries.health import assess
from etcdmesos.cluster.queries.known_backups import restore_advice
from etcdmesos.cluster.queries.quorum import quorum, voters
from etcdmesos.cluster.queries.revisions import newest_visible_revision, revision_of
from etcdmesos.cluster.reason import Code, Reason
from etcdmesos.cluster.state.model import Context, Model
from etcdmesos.cluster.state.observations import MemberView


def check_revision(context: Context) -> Context:
    """Remember the revision that a quorum has reached, or save that the cluster fell below it."""
    model, record = context.model, context.model.record
    if record.lost_revision or record.reseed or record.restore or not model.may_change_record:
        return context
    health = assess(model, context.now)
    if not health.serving:
        return context
    views = [model.member_view(name) for name in health.agreeing]
    reached = _reached_revision(model)
    # Other members may have reported that revision, so only later answers can contradict it.
    are_later = all(view.latest_at > model.quorum_revision_at for view in views)
    if are_later and all(_has_settled_below(view, reached) for view in views):
        return context.update_record(lost_revision=reached)
    revisions = sorted(view.latest.revision for view in views if view.latest is not None)
    revision = revisions[-quorum(health.voters)]  # one corrupt member cannot raise it
    if revision < reached or revision == model.quorum_revision.get(record.cluster_id):
        return context
    return context.update(
        quorum_revision={record.cluster_id: revision}, quorum_revision_at=context.now
    )


def _reached_revision(model: Model) -> int:
    """Return the highest revision that the current cluster is known to have reached."""
    record = model.record
    seen = model.quorum_revision.get(record.cluster_id, 0)
    members = (*record.members, *(leftover.member for leftover in record.leftovers))
    if record.epoch == 1 or any(member.corrupt for member in members):
        return seen
    # Earlier schedulers left revisions in the record and the backups.  Each comes from one member,
    # so it counts only if none is corrupt.  This scheduler's own may be newer than the last probes.
    backup = next(backups_with_quorum(model), None)
    is_inherited = model.backups.last_started_at is None
    in_backup = backup.revision if backup is not None and is_inherited else 0
    in_record = 0 if seen or model.revision_saved_at else newest_visible_revision(model)
    return max(seen, in_record, in_backup)


def _has_settled_below(view: MemberView, revision: int) -> bool:
    """Return whether a member is below `revision`, and not because it is replaying its log."""
    latest, previous = view.latest, view.previous
    if latest is None or previous is None or not 0 < latest.revision < revision:
        return False
    same_leader = (latest.leader, latest.term) == (previous.leader, previous.term)
    return same_leader and latest.applied_index >= previous.commit_index


def lost_revision_warning(model: Model) -> Reason | None:
    """Return a warning if the cluster has fallen below a revision that it had reached, or None."""
    members = voters(model.record)
    if not model.record.lost_revision or not members:
        return None
    newest = max(members, key=lambda member: revision_of(model, member))
    return Reason(
        Code.REVISIONS_LOST,
        revision=model.record.lost_revision,
        member=newest.name,
        **restore_advice(model),
    )
