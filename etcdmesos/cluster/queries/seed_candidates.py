"""These queries rank the held members as seeds for a reseed."""

from __future__ import annotations

from collections.abc import Iterable

from attrs import frozen

from etcdmesos.cluster.queries.members import STOPPED, is_learner
from etcdmesos.cluster.queries.recovery_attempt import command_failure, report_of
from etcdmesos.cluster.state.model import Model
from etcdmesos.cluster.state.record import Member
from etcdmesos.cluster.state.reseed import Reseed
from etcdmesos.etcd.raft_log import LogPosition
from etcdmesos.protocol import orders
from etcdmesos.protocol.orders import Report, SavedSnapshot

# Which member becomes the seed: the held ones, in the order in which they are tried.
#
# The member with the most up-to-date log has the most acknowledged writes, so it comes first.  Ties
# are decided by the applied index, then by the revision.


@frozen(kw_only=True)
class Candidate:
    """A held member, and what a cluster started from it would contain."""

    member: Member
    position: LogPosition
    snapshot: SavedSnapshot | None
    """None if it gave none, or one that lacks entries of its log; where a backup is to be restored,
    if it has yet to fetch that.  It is the extended one if the change log has added to it."""
    own_revision: int = 0
    """The committed revision of its snapshot without the change log; 0 if it gave none."""

    learns: bool
    """It is a learner, so a voter with the same log comes first."""

    def rank(self, among: Iterable[Candidate]) -> tuple[int, bool, int, int]:
        """Smallest first."""
        taken = self.snapshot
        applied, revision = (taken.applied_index, taken.revision) if taken else (0, 0)
        ahead = sum(other.position.ahead_of(self.position) for other in among)
        return (ahead, self.learns, -applied, -revision)


def candidates(model: Model) -> list[Candidate]:
    """The members that can still be tried, best first.  The data of a corrupt one is used only if
    the operator names it."""
    reseed = model.record.reseed
    assert reseed is not None
    found = [
        candidate
        for member in model.record.members
        if member.name not in reseed.failures
        and reseed.member in ("", member.name)
        and (not member.corrupt or reseed.member or reseed.point is not None)
        and (candidate := candidate_of(model, member)) is not None
    ]
    return sorted(found, key=lambda candidate: candidate.rank(found))


def candidate_of(model: Model, member: Member) -> Candidate | None:
    """`member` as a candidate; None unless it is held with data of this cluster."""
    reseed, report = model.record.reseed, report_of(model, member)
    if reseed is None or report is None or report.standing not in STOPPED:
        return None
    if report.cluster_id not in ("", model.record.cluster_id):
        return None
    return _candidate(member, report, is_learner(model, member), reseed)


def _candidate(member: Member, report: Report, learns: bool, reseed: Reseed) -> Candidate:
    taken, point = report.snapshot, reseed.point
    if point is not None:
        # Its own data does not matter: whoever has the backup comes first.
        fetched = taken if taken is not None and taken.sha256 == point.sha256 else None
        return Candidate(member=member, position=LogPosition(), snapshot=fetched, learns=learns)
    position = report.position
    if reseed.member and command_failure(report, orders.MeasureCopy):
        # Only a copy has the log's tail.  The operator has accepted this member without it.
        position = LogPosition(commit_index=position.commit_index, last_index=position.commit_index)
    whole = taken is not None and taken.reaches(position.last_index)
    return Candidate(
        member=member,
        position=position,
        snapshot=(report.extended or taken) if whole else None,
        own_revision=taken.committed if taken is not None else 0,
        learns=learns,
    )
