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

from etcdmesos.cluster.backups.schedule import backup_awaited
from etcdmesos.cluster.corruption.comparing import disagree
from etcdmesos.cluster.membership.departure import most_members, next_to_leave
from etcdmesos.cluster.membership.departure import why as why_it_leaves
from etcdmesos.cluster.migration.failures import stopped
from etcdmesos.cluster.placement.offered import excluded, places_for, usable
from etcdmesos.cluster.placement.selection import avoided_at
from etcdmesos.cluster.queries.busy_members import copy_seconds
from etcdmesos.cluster.queries.failures import reason_to_replace, reasons_to_replace
from etcdmesos.cluster.queries.health import Assessment, assess
from etcdmesos.cluster.queries.launch_blockers import launch_blocker
from etcdmesos.cluster.queries.members import leader_ended
from etcdmesos.cluster.queries.own_data import members_awaited as awaited_members
from etcdmesos.cluster.queries.own_data import wait_for
from etcdmesos.cluster.queries.quorum import learner
from etcdmesos.cluster.reason import Code, Reason
from etcdmesos.cluster.safety import gate
from etcdmesos.cluster.safety.acts import RemoveFromCluster
from etcdmesos.cluster.state.constraints import tally
from etcdmesos.cluster.state.migration import Invitation
from etcdmesos.cluster.state.model import Model
from etcdmesos.cluster.state.placement import Place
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
    too_slow = any(reason.code is Code.MEMBER_NEVER_SERVED for reason in model.setback)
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


@frozen(kw_only=True)
class Blocked:
    """A change is needed, but cannot start."""

    why: Reason
    until: float | None = None
    """When it can start if nothing else happens; None if that is not known."""


Due = Repair | Place | Invitation | Blocked | None


def next_change(model: Model, state: Assessment, now: float) -> Due:
    """The change that is due, the place for a new member, whom the operator will start outside, or
    why a change that is needed can't start.  None when no change is needed."""
    listing = model.membership.listing
    if listing is not None:
        if (repair := next_repair(model, listing, state, now)) is not None:
            return repair
        if foreign := strangers(model.record, listing):
            # A learner that knows only our members could not join, and the list may be full.
            entries = tuple(f"{entry.name} ({entry.id})" for entry in foreign)
            return Blocked(why=Reason(Code.FOREIGN_MEMBERS, members=entries))
    if disagree(model) and (lacks_member(model, state) or _invited(model, state)):
        return Blocked(why=Reason(Code.WAITING_FOR_EQUAL_DATA))
    if lacks_member(model, state):
        return _addition(model, now)
    if ailing := reasons_to_replace(model, now):
        return Blocked(why=Reason(Code.REMOVAL_UNSAFE, members=tuple(ailing)))
    if back := awaited_members(model, now):
        why, until = wait_for(model, back, now)
        return Blocked(why=why, until=until)
    if (invited := _invited(model, state)) is not None:
        return invited
    missing = len(model.record.members) < most_members(model.record)
    if not missing or learner(model.record) is not None:
        return None
    if (reason := stopped(model)) is not None:
        return Blocked(why=reason)
    if (reason := launch_blocker(model)) is not None:  # which is a finding
        larger = reason.code is Code.QUOTA_TOO_SMALL
        code = Code.WAITING_FOR_LARGER_QUOTA if larger else Code.WAITING_FOR_OTHER_ETCD
        return Blocked(why=Reason(code))
    others = tuple(m.name for m in model.record.members if m.name not in state.agreeing)
    return Blocked(why=Reason(Code.WAITING_FOR_OTHERS, members=others))


def _invited(model: Model, state: Assessment) -> Invitation | None:
    """Whom the operator will start outside, once nobody else is about to join or to leave."""
    record = model.record
    settled = learner(record) is None and len(record.members) <= record.target_size
    if record.move is None or not settled or len(state.agreeing) < len(record.members):
        return None
    return record.move.invited


def blocked(model: Model, now: float) -> Reason | None:
    """Why a change of membership that is needed does not start; None when none is needed."""
    state, listing = assess(model, now), model.membership.listing
    if model.record.change is not None or not state.serving:
        return None
    if listing is not None and (listing.refusal or listing.cluster_id != model.record.cluster_id):
        return None  # which is a finding
    if leader_ended(model, state.leader):
        return Reason(Code.WAITING_FOR_NEW_LEADER)
    due = next_change(model, state, now)
    if isinstance(due, Place):
        return Reason(Code.ADDING_MEMBER_SOON)
    return due.why if isinstance(due, Blocked) else backup_awaited(model, now)


def _addition(model: Model, now: float) -> Place | Blocked:
    """The place for the next learner, or why there is none yet."""
    attempts = model.attempts
    if now < attempts.until:
        failed = Reason(Code.MEMBER_BACKOFF, failures=attempts.failures)
        return Blocked(why=failed, until=attempts.until)
    places = places_for(model, usable(model, now), 1, now)
    if not places:
        return Blocked(why=_no_place(model, now))
    if places[0].agent_id in avoided_at(model.agent_failures, now):
        # Members failed on this agent: wait a moment for offers of others.
        offers = [model.offers[i] for i in places[0].offer_ids]
        patience = min(held.since for held in offers) + model.settings.elsewhere
        if now < patience:
            hosts = tuple(sorted({held.offer.hostname for held in offers}))
            return Blocked(why=Reason(Code.WAITING_FOR_OTHER_AGENT, hosts=hosts), until=patience)
    return places[0]


def _no_place(model: Model, now: float) -> Reason:
    agents = tally(excluded(model, 1, now))
    if model.agents_of_the_past():
        # Their agents are not used for new members while the old tasks may still run.
        tasks = tuple(sorted(model.kills))
        return Reason(Code.WAITING_FOR_OLD_TASKS, tasks=tasks, excluded=agents)
    return Reason(Code.WAITING_FOR_ROOM, excluded=agents)


def lacks_member(model: Model, state: Assessment) -> bool:
    """Whether a learner has to be added: members are missing, all others are healthy, and a new
    one could join them."""
    record = model.record
    return (
        record.served
        and len(record.members) < most_members(record)
        and learner(record) is None
        and len(state.agreeing) >= len(record.members)
        and launch_blocker(model) is None
        and stopped(model) is None
    )
