"""Which members that ended can be restarted on the data that they left on their agents?

That is better than a reseed or a backup, because the data has every acknowledged write, and quicker
than a new member, which would need a copy of everything.  Pure; asks for nothing.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from attrs import frozen

from etcdmesos.cluster.connections import missing_link
from etcdmesos.cluster.health.assessment import assess, corrupt, memoised, silent_for, statuses
from etcdmesos.cluster.membership.restart_terms import (
    amounts_for,
    beside_others,
    to_go_on,
    version_of,
)
from etcdmesos.cluster.placement.places import NO_VOLUME, Place, own_place
from etcdmesos.cluster.reason import Code, Reason
from etcdmesos.cluster.reseed.members import dead, nobody_left, seed_of
from etcdmesos.cluster.reseed.safety import configurations, proven, quorum_gone
from etcdmesos.cluster.restore.permission import under_way
from etcdmesos.cluster.rollout.given import launches_unread, role_missed
from etcdmesos.cluster.state.commands import ReadMasterState
from etcdmesos.cluster.state.model import Model
from etcdmesos.cluster.state.record import Member, Role, Step
from etcdmesos.cluster.state.settings import Artifacts, Settings
from etcdmesos.mesos.offers import Offer
from etcdmesos.mesos.tasks import TaskState

DRAINED = "REASON_AGENT_DRAINING"
DOWN = "Machine DOWN"
"""In Mesos' message when a machine goes down for maintenance."""
TRIES = 2
"""How many restarts of a member may fail in a row while others serve.  More than one, as the first
may fail for another reason than the data."""


def has_data(model: Model, member: Member) -> bool:
    """Whether `member` has ended and, as far as is known, its data is still on its agent."""
    return model.ended(member) and _left_data(model, member)


def _left_data(model: Model, member: Member) -> bool:
    """Whether `member` left data that a new task could use, once no other task does."""
    change = model.record.change
    # Its removal may never have been carried out; if it was, the restarted etcd exits at once.
    listed = member.step in (Step.JOINING, Step.VOTER) or (
        member.step is Step.REMOVING and change is not None and change.member == member.name
    )
    if not listed or not (member.sandbox or member.volume) or member.data_gone:
        return False
    last = model.tasks.get(member.tasks[-1].id)
    # If the operator says that the agent is gone for good, so is its disk.
    gone = last is not None and last.state is TaskState.GONE_BY_OPERATOR
    return not gone


def _replaced(model: Model, member: Member, now: float) -> bool:
    """Whether the agent of `member` may have come back under another id: Mesos no longer knows the
    task, and the member does not answer.  If it still runs after all, the new executor notices."""
    unheard = model.mesos.unaccounted
    unseen = [t for t in member.tasks if t.id in model.out_of_reach or t.id in unheard]
    silent = silent_for(model, member, now) > model.settings.probe_patience
    return bool(unseen) and silent and _left_data(model, member)


def stays(model: Model, member: Member, now: float) -> bool:
    """Whether a voter that ended is restarted on its data instead of being replaced, while the
    others serve.  It gets the same grace period as a silent one, unless restarting it has failed
    twice, its data is corrupt or not offered, or its machine is being emptied."""
    if member.role is not Role.VOTER or member.step is Step.REMOVING or member.leaves_alone:
        return False
    if not has_data(model, member) or role_missed(member, model.settings):
        return False
    launched = model.restarts.get(member.name)
    if member.id in corrupt(model, now) or (launched is not None and launched.tries >= TRIES):
        return False
    heard = statuses(model, member)
    emptied = any(status.reason == DRAINED or DOWN in status.message for status in heard)
    apart = now - model.apart_since.get(member.name, now)
    return not emptied and apart < model.settings.member_timeout


def awaited_until(model: Model, member: Member, now: float) -> float:
    """Until when a replacement, reseed or restore waits for `member` to return with its data; 0.0
    if it is not expected to."""
    settings, launched = model.settings, model.restarts.get(member.name)
    if model.quorum_watch is None and assess(model, now).serving:
        since = model.apart_since.get(member.name, now)
        return since + settings.member_timeout if stays(model, member, now) else 0.0
    if has_data(model, member):
        since = now if model.quorum_watch is None else model.quorum_watch.waiting_since
        return since + settings.reseed_timeout
    if launched is None or model.ended(member):
        return 0.0
    return launched.at + settings.reseed_timeout


def members_awaited(model: Model, now: float) -> tuple[Member, ...]:
    """The members that may soon be restarted on their data, or have just been."""
    return tuple(m for m in model.record.members if now < awaited_until(model, m, now))


def wait_for(model: Model, members: Iterable[Member], now: float) -> tuple[Reason, float]:
    """(the reason that says that `members` are awaited, until when)"""
    members = tuple(members)
    until = min(awaited_until(model, member, now) for member in members)
    if (lacking := out_of_use(model, now)) is not None:
        return lacking, until
    names = tuple(member.name for member in members)
    hosts = tuple(dict.fromkeys(member.hostname for member in members))
    why = Reason(Code.WAITING_FOR_OWN_DATA, members=names, hosts=hosts, left=until - now)
    return why, until


def out_of_use(model: Model, now: float) -> Reason | None:
    """What this scheduler lacks to restart members needed for a quorum on their data: their version
    of etcd, or the role of their volumes; None if it has both."""
    if (lacking := without_etcd(model, now)) is not None or not quorum_missing(model, now):
        return lacking
    return without_role(model, (m for m in model.record.members if has_data(model, m)))


def without_role(model: Model, members: Iterable[Member]) -> Reason | None:
    """That Mesos offers volumes of `members` to another role alone; None if there are none such."""
    missed = {member.name: role_missed(member, model.settings) for member in members}
    missed = {name: role for name, role in missed.items() if role}
    if not missed:
        return None
    roles = tuple(dict.fromkeys(missed.values()))
    return Reason(Code.VOLUMES_OF_OTHER_ROLE, members=tuple(missed), role=roles)


def without_etcd(model: Model, now: float) -> Reason | None:
    """That members needed for a quorum can't be restarted on their data, because this scheduler
    lacks their version of etcd; None when it has it."""
    left = [m for m in model.record.members if has_data(model, m) and to_go_on(model, m) is None]
    if not left or not quorum_missing(model, now):
        return None
    ran = tuple(dict.fromkeys(version_of(member) for member in left))
    names, given = tuple(m.name for m in left), model.settings.artifacts.etcd_version
    return Reason(Code.ETCD_OF_THE_DATA, members=names, ran=ran, given=given)


def _programs(model: Model, member: Member, now: float) -> Artifacts | None:
    """The programs to restart `member` with; None if this scheduler has none that fit its data."""
    return to_go_on(model, member) if quorum_missing(model, now) else beside_others(model, member)


@memoised
def to_restart(model: Model, now: float) -> tuple[Member, ...]:
    """The members to be restarted on their data, as soon as there is room.

    While no quorum serves, these are all that left data, however long ago: agents may be away for
    days.
    """
    if (seed := seed_of(model.record)) is not None:
        watched = model.phase in ("reseeding", "restoring")
        left = has_data(model, seed) or _replaced(model, seed, now)
        return (seed,) if watched and left and to_go_on(model, seed) else ()
    if not _may_restart(model, now):
        return ()
    missing = quorum_missing(model, now)
    return tuple(
        member
        for member in model.record.members
        if (
            has_data(model, member) or _replaced(model, member, now)
            if missing
            else stays(model, member, now)
        )
        and _programs(model, member, now) is not None
    )


def _may_restart(model: Model, now: float) -> bool:
    """Whether members may be restarted in this phase.  That includes recovering: a new master says
    nothing for ten minutes about agents that have not registered again."""
    if launches_unread(model) and model.under_way(ReadMasterState):
        return False  # they go on with what they had, which is about to be known
    if model.phase == "reseeding":
        return nobody_left(model)  # which also ends the attempt
    if model.phase == "restoring":
        return under_way(model) is None  # it has just been taken back
    if model.phase != "recovering":
        return model.phase in ("healthy", "degraded", "reconfiguring", "closed", "lost")
    record = model.record
    other = record.uninstalling or record.reseed or under_way(model) or model.pause(now)
    return missing_link(model) is None and model.mesos.subscribed and record.served and not other


@memoised
def quorum_missing(model: Model, now: float) -> bool:
    """Whether there is no quorum: too many members have ended, quorum is lost for another reason,
    or restarted members do not serve yet."""
    if seed_of(model.record) is not None:
        return True
    if proven(configurations(model.record), dead(model), frozenset()):
        return model.record.served
    return quorum_gone(model, now) or (bool(model.restarts) and not assess(model, now).serving)


def due(model: Model, now: float) -> Iterator[Member]:
    """Those of `to_restart` whose pause after the last try is over."""
    for member in to_restart(model, now):
        known = model.restarts.get(member.name)
        if known is None or now >= known.again_at:
            yield member


@frozen
class Restartable:
    """A member that can be restarted now: with its place, and the programs to run."""

    member: Member
    place: Place
    programs: Artifacts
    amounts: Settings
    """With the resources that its place has."""


def next_restart(model: Model, now: float) -> Restartable | None:
    """The next member to restart on its data; None while there is no room for any.

    Without a quorum nobody can be added to etcd's list, so restarts take the room that is held for
    members to be added.
    """
    missing = quorum_missing(model, now)
    reserved = frozenset[str]() if missing else model.reserved_offers()
    offers = [held.offer for i, held in model.offers.items() if i not in reserved]
    for member in due(model, now) if offers else ():
        claim = model.record.claim_of(member.name)
        fit = _fit(offers, model, member, missing)
        programs = _programs(model, member, now)
        if programs is None:
            continue
        for amounts in amounts_for(model, member):
            if (place := own_place(fit, member, amounts, claim)) is not None:
                return Restartable(member, place, programs, amounts)
    return None


def _fit(offers: Iterable[Offer], model: Model, member: Member, missing: bool) -> list[Offer]:
    """The offers of agents that run no other member, and no task of this one, on machines that are
    not known as another member's; `missing`: there is no quorum."""
    elsewhere = (other for other in model.record.members if other.host != member.host)
    names = {other.hostname for other in elsewhere} - {member.hostname}
    barred = {task.agent_id for task in member.tasks if not model.known_dead(task.id)}
    if model.settings.single_instance_per_agent:
        others = (other for other in model.record.members if other.name != member.name)
        barred |= {other.agent_id for other in others if other.tasks or not missing}
    return [o for o in offers if o.agent_id not in barred and o.hostname not in names]


def lacks_room(model: Model, member: Member) -> bool:
    """Whether the agent of `member` is reachable with its data, but offers too little to run it."""
    lacking = model.short_of.get(member.name, "")
    return bool(lacking) and NO_VOLUME not in lacking and has_data(model, member)


def start_blocked_until(model: Model, member: Member) -> float:
    """If the last restart reached the member's agent, but the executor could not start etcd there:
    until when the data counts as reachable.  Each further such restart extends that.  Else 0.0."""
    restart = model.restarts.get(member.name)
    if restart is None or not has_data(model, member):
        return 0.0
    last = model.tasks[member.tasks[-1].id]
    blocked = last.state is TaskState.FAILED and last.source == "SOURCE_EXECUTOR"
    return restart.again_at + model.settings.reseed_timeout if blocked else 0.0
