"""These queries rank the held members as seeds for a reseed.

The member with the most up-to-date log has the most acknowledged writes, so it comes first.  In a
tie a voter precedes a learner.  After that the applied index decides, and then the revision.
"""

from collections.abc import Iterable

from attrs import frozen

from etcdmesos.cluster.queries.members import ETCD_STOPPED_STATES, is_learner
from etcdmesos.cluster.queries.recovery_attempt import command_failure, recovery_report
from etcdmesos.cluster.state.model import Model
from etcdmesos.cluster.state.record import Member
from etcdmesos.cluster.state.reseed import Reseed
from etcdmesos.etcd.raft_log import LogPosition
from etcdmesos.protocol import orders
from etcdmesos.protocol.orders import Report, SavedSnapshot


@frozen(kw_only=True)
class Candidate:
    """A candidate is a held member, with the data that a cluster started from it would have."""

    member: Member
    log_position: LogPosition
    snapshot: SavedSnapshot | None
    """The new cluster would start from this snapshot, including what the change log has added.

    The value is None if the member has no snapshot with its whole raft log, or has not yet fetched
    the backup that is being restored.
    """
    own_revision: int = 0
    """The member's snapshot has this committed revision without the change log (0: no snapshot)."""

    learner: bool
    """The member is a learner."""

    def rank(self, among: Iterable[Candidate]) -> tuple[int, bool, int, int]:
        """Return the sort key for choosing whose data a reseed uses.  The smallest key is best.

        The newest raft log `among` the candidates wins.  Ties go to a voter, then the newest
        snapshot.
        """
        snapshot = self.snapshot
        applied, revision = (snapshot.applied_index, snapshot.revision) if snapshot else (0, 0)
        newer_logs = sum(other.log_position.ahead_of(self.log_position) for other in among)
        return (newer_logs, self.learner, -applied, -revision)


def ranked_candidates(model: Model) -> list[Candidate]:
    """Return the members that could start the current reseed's new cluster, best first.

    A corrupt member's data is used only if the operator names that member.  If a backup will
    replace the data, corruption does not matter.
    """
    reseed = model.record.reseed
    assert reseed is not None
    candidates = (candidate_of(model, m) for m in model.record.members if _may_be_seed(m, reseed))
    eligible = [candidate for candidate in candidates if candidate is not None]
    return sorted(eligible, key=lambda candidate: candidate.rank(eligible))


def _may_be_seed(member: Member, reseed: Reseed) -> bool:
    """Return whether `reseed` may choose `member` to start the new cluster."""
    if member.name in reseed.failures:
        return False
    if reseed.requested_seed:
        return member.name == reseed.requested_seed  # even if it is corrupt
    backup_replaces_data = reseed.restore_point is not None
    return backup_replaces_data or not member.corrupt


def candidate_of(model: Model, member: Member) -> Candidate | None:
    """Describe the data that the current reseed would get by starting from `member`.

    Return None unless the member's etcd is stopped, and its data is not another cluster's.
    """
    reseed, report = model.record.reseed, recovery_report(model, member)
    if reseed is None or report is None or report.standing not in ETCD_STOPPED_STATES:
        return None
    if report.cluster_id not in ("", model.record.cluster_id):
        return None
    return _candidate(member, report, is_learner(model, member), reseed)


def _candidate(member: Member, report: Report, learner: bool, reseed: Reseed) -> Candidate:
    """Describe the data that a reseed would get from a stopped member, given its `report`."""
    snapshot, backup = report.snapshot, reseed.backup_to_fetch
    if backup is not None:
        # The backup replaces the data, so ignore the raft log, and prefer a member that has it.
        prepared = report.preparation.snapshot if report.preparation else None
        fetched = next((s for s in (prepared, snapshot) if s and s.sha256 == backup.sha256), None)
        return Candidate(
            member=member, log_position=LogPosition(), snapshot=fetched, learner=learner
        )
    position = report.position
    if reseed.requested_seed and command_failure(report, orders.MeasureCopy):
        # That command takes a snapshot that includes the raft log's uncommitted entries.  No other
        # member may be used, so do without them.
        position = LogPosition(commit_index=position.commit_index, last_index=position.commit_index)
    has_whole_log = snapshot is not None and _snapshot_is_complete(snapshot, position, reseed)
    return Candidate(
        member=member,
        log_position=position,
        # `extended` includes the newer writes from the change log, and `own_revision` does not.
        snapshot=(report.extended or snapshot) if has_whole_log else None,
        own_revision=snapshot.committed_revision if snapshot is not None else 0,
        learner=learner,
    )


def _snapshot_is_complete(snapshot: SavedSnapshot, position: LogPosition, reseed: Reseed) -> bool:
    """Return whether `snapshot` has all of a member's raft log, which ends at `position`."""
    # `covers_index` also accepts an unknown index (0), which a downloaded backup has.  That will
    # not do while a rollback is saving the member's own data, so that it can be undone.
    if reseed.undo_pending and snapshot.applied_index < position.last_index:
        return False
    return snapshot.covers_index(position.last_index)
