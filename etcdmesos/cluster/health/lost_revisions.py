"""This check notices a cluster that serves a lower revision than it had reached.

Its disks were put back to an earlier state, or its members started without their data.  New writes
soon raise the revision again, so the finding is saved, and only a restore or a reseed clears it.

`Record.highest_revision` cannot serve as the mark.  It may come from one corrupt member, or from an
earlier cluster.
"""

from __future__ import annotations

from etcdmesos.cluster.queries.copies import backups_with_quorum
from etcdmesos.cluster.queries.health import assess
from etcdmesos.cluster.queries.quorum import quorum, voters
from etcdmesos.cluster.queries.revisions import revision_of
from etcdmesos.cluster.reason import Code, Reason
from etcdmesos.cluster.state.model import Context, MemberView, Model
from etcdmesos.cluster.state.settings import RunMode

EXTENSION = "quorum_revision"
"""This extension of the record maps the cluster's ID to a revision that a quorum has reported."""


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
    if all(_has_settled_below(view, reached) for view in views):
        return context.update_record(lost_revision=reached)
    revisions = sorted(view.latest.revision for view in views if view.latest is not None)
    return _remember(context, revisions[-quorum(health.voters)])


def _reached_revision(model: Model) -> int:
    """Return the highest revision that the current cluster is known to have reached."""
    record = model.record
    revisions = [_saved_revision(model), model.quorum_revision.get(record.cluster_id, 0)]
    # A rebuilt record has no mark, so the newest backup stands in, unless it may be newer than the
    # last probes, or may be from a corrupt member.
    if model.settings.run_mode is RunMode.REBUILD and model.backups.last_started_at is None:
        members = (*record.members, *(leftover.member for leftover in record.leftovers))
        newest = max(backups_with_quorum(model), key=lambda backup: backup.taken_at, default=None)
        if newest is not None and not any(member.corrupt for member in members):
            revisions.append(newest.revision)
    return max(revisions)


def _saved_revision(model: Model) -> int:
    """Return the saved mark.  Without one it is 1, the revision of an empty cluster."""
    return int(model.record.extensions.get(EXTENSION, {}).get(model.record.cluster_id, 1))


def _has_settled_below(view: MemberView, revision: int) -> bool:
    """Return whether a member is below `revision`, and not because it is replaying its log."""
    latest, previous = view.latest, view.previous
    if latest is None or previous is None or not 0 < latest.revision < revision:
        return False
    same_leader = (latest.leader, latest.term) == (previous.leader, previous.term)
    return same_leader and latest.applied_index >= previous.commit_index


def _remember(context: Context, revision: int) -> Context:
    """Note that a quorum has `revision`.  It is saved now and then, and after each backup."""
    model, record = context.model, context.model.record
    if revision > model.quorum_revision.get(record.cluster_id, 0):
        context = context.update(quorum_revision={record.cluster_id: revision})
    saved, backup = _saved_revision(model), model.backups.last
    saved_recently = 0 < context.now - model.revision_saved_at < model.settings.revision_interval
    backed_up_since = backup is not None and saved < backup.revision <= revision
    if revision <= saved or (saved_recently and not backed_up_since):
        return context
    extensions = {**record.extensions, EXTENSION: {record.cluster_id: revision}}
    return context.update_record(extensions=extensions).update(revision_saved_at=context.now)


def lost_revision_warning(model: Model) -> Reason | None:
    """Return a warning if the cluster has fallen below a revision that it had reached, or None."""
    members = voters(model.record)
    if not model.record.lost_revision or not members:
        return None
    newest = max(members, key=lambda member: revision_of(model, member))
    return Reason(Code.REVISIONS_LOST, revision=model.record.lost_revision, member=newest.name)
