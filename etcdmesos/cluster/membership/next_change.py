"""TODO."""

from __future__ import annotations

from attrs import frozen

from etcdmesos.cluster.backups.before_changes import backup_awaited
from etcdmesos.cluster.corruption.comparing import disagree
from etcdmesos.cluster.membership.departure import most_members
from etcdmesos.cluster.membership.replacement import Repair, next_repair, strangers
from etcdmesos.cluster.migration.failures import stopped
from etcdmesos.cluster.placement.offered import excluded, places_for, usable
from etcdmesos.cluster.placement.selection import avoided_at
from etcdmesos.cluster.queries.failures import reasons_to_replace
from etcdmesos.cluster.queries.health import Assessment, assess
from etcdmesos.cluster.queries.launch_blockers import launch_blocker
from etcdmesos.cluster.queries.members import leader_ended
from etcdmesos.cluster.queries.own_data import members_awaited as awaited_members
from etcdmesos.cluster.queries.own_data import wait_for
from etcdmesos.cluster.queries.quorum import learner
from etcdmesos.cluster.reason import Code, Reason
from etcdmesos.cluster.state.constraints import tally
from etcdmesos.cluster.state.migration import Invitation
from etcdmesos.cluster.state.model import Model
from etcdmesos.cluster.state.placement import Place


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
