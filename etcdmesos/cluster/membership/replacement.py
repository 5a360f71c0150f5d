"""This module chooses the next removal or promotion in etcd's member list that is safe.

After every single change, the voters that serve must be a quorum of the list.  Without a quorum
etcd commits nothing, not even the change that would repair it.  That leads to these rules, which
are also etcd's own advice (etcd.io: FAQ, runtime configuration):

- Only one change is made at a time.  The next one waits until etcd lists the result.
- A dead voter is removed only if the healthy ones are a quorum of those that remain.  The gate
  checks that.
- A dead voter is removed before its replacement is added.  With three voters, one of them dead, a
  fourth would raise the quorum from two to three, and the two healthy ones could commit nothing
  without it.
- New members are added as learners, which have no vote, and promoted once they have caught up.  So
  a new member that never starts does no harm.
- Entries that were added and never started are removed first, because each may count towards the
  quorum and never vote.
- A member that serves stays, whatever Mesos reports about its task.  A healthy member that must
  leave is removed after its replacement serves.

Adding a member needs an offer, so `next_change.py` decides about that.
"""

from attrs import frozen

from etcdmesos.cluster.membership.departure import departure_reason, max_members, next_to_leave
from etcdmesos.cluster.queries.agreement import members_disagree
from etcdmesos.cluster.queries.busy_members import copy_seconds
from etcdmesos.cluster.queries.failures import reason_to_replace, reasons_to_replace
from etcdmesos.cluster.queries.health import Assessment
from etcdmesos.cluster.queries.memo import memoised
from etcdmesos.cluster.queries.quorum import learner
from etcdmesos.cluster.queries.replication import kept_until
from etcdmesos.cluster.reason import Code, Reason
from etcdmesos.cluster.safety import gate
from etcdmesos.cluster.safety.acts import RemoveFromCluster
from etcdmesos.cluster.state.model import Model
from etcdmesos.cluster.state.record import ChangeKind, Member, Record, Role, Step
from etcdmesos.etcd.members import ListedMember, MemberList
from etcdmesos.etcd.seed_index import highest_possible_start

CAUGHT_UP_SHARE = 0.9
"""A learner must have this share of the leader's log.  It is etcd's own threshold, readyPercent."""
EXTERNAL_START_TIMEOUT_SECONDS = 3600.0
"""The operator has this long to start an external member after it was added."""


@frozen(kw_only=True)
class Repair:
    """A repair is a removal or promotion that is due.

    `member` is None if the entry in etcd's list is not one of our members.
    """

    kind: ChangeKind
    member: Member | None
    id: str
    why: Reason
    planned: bool = False
    """The member is healthy, but no longer needed."""


def next_repair(model: Model, listing: MemberList, state: Assessment, now: float) -> Repair | None:
    """Return the most urgent removal or promotion, or None if none is both due and safe."""
    return (
        _unstarted_entry_removal(model.record, listing)
        or unlisted_member_removal(model.record, listing)
        or _learner_repair(model, state, now)
        or _failed_voter_removal(model, listing, now)
        or _surplus_voter_removal(model, listing, state, now)
    )


def entry_of(member: Member, listing: MemberList) -> ListedMember | None:
    """Return the member's entry in etcd's list, by its ID or, if that is unknown, its peer URL."""
    return listing.by_id(member.id) if member.id else listing.by_peer_url(member.peer_url)


@memoised
def foreign_entries(record: Record, listing: MemberList) -> tuple[ListedMember, ...]:
    """Return the entries in etcd's member list that are not members in the record."""
    own_ids = {e.id for m in record.members if (e := entry_of(m, listing)) is not None}
    return tuple(entry for entry in listing.members if entry.id not in own_ids)


def _unstarted_entry_removal(record: Record, listing: MemberList) -> Repair | None:
    """Return the removal of an entry that is not our member and has never started, or None.

    Such an entry was added by hand, or by a request whose answer was lost.  etcd lists it without a
    name.
    """
    for entry in foreign_entries(record, listing):
        if not entry.name:
            reason = Reason(Code.NEVER_STARTED, id=entry.id)
            return Repair(kind=ChangeKind.REMOVE, member=None, id=entry.id, why=reason)
    return None


def unlisted_member_removal(record: Record, listing: MemberList) -> Repair | None:
    """Return the removal of a member that etcd no longer lists, or None.

    This happens if it was removed by hand.  A removed member can never rejoin.
    """
    for member in record.members:
        if member.step is not Step.ADDING and entry_of(member, listing) is None:
            reason = Reason(Code.REMOVED_BY_OTHERS, member=member.name)
            return Repair(kind=ChangeKind.REMOVE, member=member, id=member.id, why=reason)
    return None


def _learner_timeout(model: Model, member: Member) -> float:
    """Return how many seconds a learner that shows no progress may take to be promoted."""
    if not member.is_external:
        return model.settings.learner_limit + copy_seconds(model)
    if member.step is Step.LAUNCHING:
        return EXTERNAL_START_TIMEOUT_SECONDS
    # An external member has no executor that could watch its snapshot, so assume a slow network.
    return model.settings.learner_limit + 10 * copy_seconds(model)


def _learner_repair(model: Model, state: Assessment, now: float) -> Repair | None:
    """Return the learner's removal if it failed or is not needed, or its promotion if it is ready.

    The result is None if there is no learner, or it is still catching up.
    """
    member = learner(model.record)
    if member is None or member.step is Step.ADDING:
        return None
    failure = learner_failure(model, member, now)
    if failure is not None:
        return Repair(kind=ChangeKind.REMOVE, member=member, id=member.id, why=failure)
    if _learner_is_unneeded(model, member, now):
        unneeded = Reason(Code.LEARNER_NOT_NEEDED, member=member.name)
        return Repair(
            kind=ChangeKind.REMOVE, member=member, id=member.id, why=unneeded, planned=True
        )
    if _has_caught_up(model, member, state):
        caught_up = Reason(Code.LEARNER_CAUGHT_UP, member=member.name)
        return Repair(kind=ChangeKind.PROMOTE, member=member, id=member.id, why=caught_up)
    return None


def learner_failure(model: Model, member: Member, now: float) -> Reason | None:
    """Return how the learner `member` has failed, which includes joining too slowly, or None."""
    failure = reason_to_replace(model, member, now)
    if failure is not None:
        return failure
    timeout = _learner_timeout(model, member)
    joining_for = model.member_view(member.name).joining_for(now)
    if joining_for >= timeout and now >= kept_until(model, member, now):
        return Reason(Code.LEARNER_TIMEOUT, member=member.name, seconds=timeout)
    return None


def _learner_is_unneeded(model: Model, member: Member, now: float) -> bool:
    """Return whether the learner `member` is no longer needed, or blocks a more urgent change."""
    if len(model.record.members) > max_members(model.record):
        return True
    if not member.is_external:
        return False
    # An external learner is needed only while the cluster moves out of Mesos.
    if not model.record.is_moving_out or member.replace_reason:
        return True
    # Until the operator starts this external learner, no other change is possible.  That may take
    # long, so the learner is dropped if another member must be replaced.
    urgent = reasons_to_replace(model, now) or any(
        m.leaves_individually for m in model.record.members
    )
    return member.step is Step.LAUNCHING and bool(urgent)


def _has_caught_up(model: Model, member: Member, state: Assessment) -> bool:
    """Return whether the learner `member` has applied enough of the log to be promoted."""
    health = model.member_view(member.name).latest
    if health is None or not health.learner or health.member_id != member.id:
        return False
    # Compare it with the voters that agree on the leader and the term.
    agreeing = [model.member_view(m.name) for m in model.record.members if m.name in state.agreeing]
    commit_indexes = [view.latest.commit_index for view in agreeing if view.latest is not None]
    if not commit_indexes:
        return False
    # A reseeded or restored cluster starts at a huge, round index.  Counted from 0, as etcd does,
    # any lag would be within the threshold.  So count from the commit index, rounded down.
    committed = max(commit_indexes)
    start = highest_possible_start(committed)
    return health.applied_index - start >= CAUGHT_UP_SHARE * (committed - start)


def _has_started(model: Model, member: Member, listing: MemberList) -> bool:
    """Return whether the learner `member` has started: etcd lists its name, or it has answered."""
    if member.step is not Step.JOINING:
        return False
    entry = entry_of(member, listing)
    health = model.member_view(member.name).latest
    answered = health is not None and health.member_id == member.id
    return answered or (entry is not None and entry.name != "")


def _failed_voter_removal(model: Model, listing: MemberList, now: float) -> Repair | None:
    """Return the removal of the first failed voter that can safely be removed, or None.

    No voter is removed while a learner has yet to start.
    """
    joining = learner(model.record)
    if joining is not None and not _has_started(model, joining, listing):
        return None
    for member in model.record.members:
        if member.role is not Role.VOTER:
            continue
        failure = reason_to_replace(model, member, now)
        if failure is None:
            continue
        entry = entry_of(member, listing)
        if entry is not None and gate.allows(model, RemoveFromCluster(entry), now):
            return Repair(kind=ChangeKind.REMOVE, member=member, id=entry.id, why=failure)
    return None


def _surplus_voter_removal(
    model: Model, listing: MemberList, state: Assessment, now: float
) -> Repair | None:
    """Return the removal of a healthy voter if there are more than the target size, or None."""
    if learner(model.record) is not None:
        return None
    if members_disagree(model):
        return None  # the member that would leave may have the correct data
    member = next_to_leave(model, state)
    entry = entry_of(member, listing) if member is not None else None
    if member is None or entry is None or member.name not in state.agreeing:
        return None
    if not gate.allows(model, RemoveFromCluster(entry), now):
        return None
    reason = departure_reason(model, member)
    return Repair(kind=ChangeKind.REMOVE, member=member, id=entry.id, why=reason, planned=True)
