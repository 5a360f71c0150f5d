"""These queries check whether the voters' data has matched since the CORRUPT alarm was raised."""

from etcdmesos.cluster.queries.quorum import voters
from etcdmesos.cluster.queries.revisions import revision_of
from etcdmesos.cluster.state.model import Model
from etcdmesos.etcd.hashes import compare


def all_voters_agree(model: Model) -> bool:
    """Return whether the data of all voters has matched since the CORRUPT alarm was raised.

    A majority is not enough, because a voter that sent no hash may be the corrupt member.
    """
    hashes = model.comparison.last_result.hashes
    members = voters(model.record)
    if not majority_agrees(model) or any(voter.name not in hashes for voter in members):
        return False
    # Members are hashed at the revision of the slowest, and the damage may be in a later write.
    # The alarm stops writes, so the slowest can catch up.
    alarms, _ = model.comparison.repair_state or ((), ())
    return not alarms or all(hashes[m.name].revision >= revision_of(model, m) for m in members)


def majority_agrees(model: Model) -> bool:
    """Return whether a comparison after the CORRUPT alarm found equal data on a majority.

    The result is False if that comparison found different data on any current member.
    """
    view = model.comparison
    # The comparison must have begun after the last change of the alarms or the serving voters.
    is_recent = view.last_result_started_at >= view.repair_state_changed_at
    current_member_differs = any(model.record.member(name) for name in view.last_result.differing)
    return is_recent and view.last_result.majority_hash is not None and not current_member_differs


def members_disagree(model: Model) -> bool:
    """Return whether two current members differ in the last comparison, or in the running one.

    No member may be added then.  It could receive a wrong value with the leader's snapshot, and the
    two would outvote an intact member.
    """
    view = model.comparison
    conflicts = view.last_result.conflicts
    if view.run is not None:
        conflicts |= compare(view.run.hashes, majority=len(view.run.hashes)).conflicts
    return any(all(model.record.member(name) is not None for name in pair) for pair in conflicts)
