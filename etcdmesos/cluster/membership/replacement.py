"""Which change of etcd's member list is due next, and whether it is safe.

What must hold: after every single change, the voters that serve are a quorum of the list.  Without
a quorum etcd commits nothing, not even the change that would repair it.  From this follow the rules
below, which are also etcd's own advice (etcd.io: FAQ, runtime configuration):

- One change at a time, and the next one only after etcd has listed the result.
- A dead voter is removed only if the healthy ones are a quorum of those that remain (the gate).
- It is removed before its replacement is added.  With three voters, one of them dead, a fourth
  would raise the quorum from two to three, and the two healthy ones could commit nothing without
  it.
- New members are added as learners, which have no vote, and promoted once they have caught up.  So
  one that never starts costs nothing.
- Entries that were added and never started go first, as each may count towards the quorum and never
  vote.
- A member that serves stays, whatever Mesos says of its task.  One that has to leave although it is
  healthy goes after its replacement serves.

`next_repair` tries these in order.  Adding a member is not among them: it needs an offer, so
`reconcile.py` decides about it.  Pure; asks for nothing.
"""

from __future__ import annotations

from attrs import frozen

from etcdmesos.cluster.membership.departure import most_members, next_to_leave
from etcdmesos.cluster.membership.departure import why as why_it_leaves
from etcdmesos.cluster.queries.busy_members import copy_seconds
from etcdmesos.cluster.queries.failures import reason_to_replace, reasons_to_replace
from etcdmesos.cluster.queries.health import Assessment
from etcdmesos.cluster.queries.quorum import learner
from etcdmesos.cluster.reason import Code, Reason
from etcdmesos.cluster.safety import gate
from etcdmesos.cluster.safety.acts import RemoveFromCluster
from etcdmesos.cluster.state.model import Model
from etcdmesos.cluster.state.record import ChangeKind, Member, Record, Role, Step
from etcdmesos.etcd.members import ListedMember, MemberList

CAUGHT_UP = 0.9
"""The part of the leader's log that a learner must have; etcd's own threshold (readyPercent)."""
STARTED_OUTSIDE_WITHIN = 3600.0
"""Seconds that the operator has to start a member outside."""


@frozen(kw_only=True)
class Repair:
    """One change that is due.  `member` is None for an entry that is not one of our members."""

    kind: ChangeKind
    member: Member | None
    id: str
    why: Reason
    planned: bool = False
    """The member is healthy, but no longer needed."""


def next_repair(model: Model, listing: MemberList, state: Assessment, now: float) -> Repair | None:
    """The removal or promotion that is due; None when there is none, or none is safe."""
    return (
        _ghost(model.record, listing)
        or vanished(model.record, listing)
        or _of_the_learner(model, state, now)
        or _dead_voter(model, listing, now)
        or _departure(model, listing, state, now)
    )


def entry_of(member: Member, listing: MemberList) -> ListedMember | None:
    """The entry of `member`, by its id or, before that is known, by its peer URL."""
    return listing.entry(member.id) if member.id else listing.at(member.peer_url)


def strangers(record: Record, listing: MemberList) -> tuple[ListedMember, ...]:
    """Entries that are not our members: some never started, others were added by somebody else."""
    known = {e.id for m in record.members if (e := entry_of(m, listing)) is not None}
    return tuple(entry for entry in listing.members if entry.id not in known)


def _ghost(record: Record, listing: MemberList) -> Repair | None:
    """An entry that is not ours and never started: added by a request whose answer was lost, or by
    hand."""
    for entry in strangers(record, listing):
        if not entry.name:
            why = Reason(Code.NEVER_STARTED, id=entry.id)
            return Repair(kind=ChangeKind.REMOVE, member=None, id=entry.id, why=why)
    return None


def vanished(record: Record, listing: MemberList) -> Repair | None:
    """A member that is missing in the list: somebody else removed it, and it can't come back."""
    for member in record.members:
        if member.step is not Step.ADDING and entry_of(member, listing) is None:
            why = Reason(Code.REMOVED_BY_OTHERS, member=member.name)
            return Repair(kind=ChangeKind.REMOVE, member=member, id=member.id, why=why)
    return None


def learner_limit(model: Model) -> float:
    """How long a new member may take from its launch until it can be promoted: it gets a copy of
    the whole database first.

    After one that was too slow, the next gets ten times as long for that, as the network or the
    disks may allow no more.
    """
    too_slow = any(
        reason.code is Code.MEMBER_NEVER_SERVED for reason in model.attempts.last_failure
    )
    return model.settings.learner_limit + copy_seconds(model) * (10 if too_slow else 1)


def _of_the_learner(model: Model, state: Assessment, now: float) -> Repair | None:
    member = learner(model.record)
    if member is None or member.step is Step.ADDING:
        return None
    trouble = reason_to_replace(model, member, now)
    since = model.joining_since.get(member.name, now)
    limit = learner_limit(model)
    if member.outside is not None and member.step is Step.LAUNCHING:
        limit = STARTED_OUTSIDE_WITHIN
    if trouble is None and now - since >= limit:
        trouble = Reason(Code.LEARNER_TIMEOUT, member=member.name, seconds=limit)
    if trouble is None and _unneeded(model, member, now):
        unneeded = Reason(Code.LEARNER_NOT_NEEDED, member=member.name)
        return Repair(
            kind=ChangeKind.REMOVE, member=member, id=member.id, why=unneeded, planned=True
        )
    if trouble is not None:
        return Repair(kind=ChangeKind.REMOVE, member=member, id=member.id, why=trouble)
    if _caught_up(model, member, state):
        caught_up = Reason(Code.LEARNER_CAUGHT_UP, member=member.name)
        return Repair(kind=ChangeKind.PROMOTE, member=member, id=member.id, why=caught_up)
    return None


def _unneeded(model: Model, member: Member, now: float) -> bool:
    """Whether the learner `member` need not join any more, or holds up what is more urgent."""
    if len(model.record.members) > most_members(model.record):
        return True
    if member.outside is None:
        return False
    if not model.record.moves_out or member.leaving:
        return True
    # Nothing else can be changed before it has started, and nobody knows when that will be.
    urgent = reasons_to_replace(model, now) or any(m.leaves_alone for m in model.record.members)
    return member.step is Step.LAUNCHING and bool(urgent)


def _caught_up(model: Model, member: Member, state: Assessment) -> bool:
    health = model.view(member.name).latest
    indexes = [
        latest.commit_index
        for m in model.record.members
        if m.name in state.agreeing and (latest := model.view(m.name).latest) is not None
    ]
    return (
        health is not None
        and health.learner
        and health.member_id == member.id
        and bool(indexes)
        and health.applied_index >= CAUGHT_UP * max(indexes)
    )


def _started(model: Model, member: Member, listing: MemberList) -> bool:
    """Whether `member` has started: etcd lists its name, or it has answered since."""
    if member.step is not Step.JOINING:
        return False
    entry, health = entry_of(member, listing), model.view(member.name).latest
    answered = health is not None and health.member_id == member.id
    return answered or (entry is not None and entry.name != "")


def _dead_voter(model: Model, listing: MemberList, now: float) -> Repair | None:
    """The first voter that has to be replaced and can be removed; none while a learner has yet to
    start."""
    joining = learner(model.record)
    if joining is not None and not _started(model, joining, listing):
        return None
    for member in model.record.members:
        trouble = (
            reasons_to_replace(model, now).get(member.name) if member.role is Role.VOTER else None
        )
        entry = entry_of(member, listing) if trouble is not None else None
        if trouble and entry and gate.allows(model, RemoveFromCluster(entry), now):
            return Repair(kind=ChangeKind.REMOVE, member=member, id=entry.id, why=trouble)
    return None


def _departure(model: Model, listing: MemberList, state: Assessment, now: float) -> Repair | None:
    """The healthy member to remove, as more members serve than are wanted."""
    if learner(model.record) is not None:
        return None
    member = next_to_leave(model, state)
    entry = entry_of(member, listing) if member is not None else None
    if member is None or entry is None or member.name not in state.agreeing:
        return None
    if not gate.allows(model, RemoveFromCluster(entry), now):
        return None
    why = why_it_leaves(model, member)
    return Repair(kind=ChangeKind.REMOVE, member=member, id=entry.id, why=why, planned=True)


# The next change of membership: a repair, a new member, or the reason why neither is possible.
#
# Only decides: `reconcile.py` carries it out, and the status shows the reason.
