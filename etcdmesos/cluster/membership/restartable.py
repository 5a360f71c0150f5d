"""This planner chooses the next member to restart with its data, and the offers to use."""

from __future__ import annotations

import math
from collections.abc import Iterable, Iterator

from attrs import frozen

from etcdmesos.cluster.placement.places import of_its_machine, own_place
from etcdmesos.cluster.queries.launch_config import awaiting_launch_config
from etcdmesos.cluster.queries.members import all_ended, silent_for
from etcdmesos.cluster.queries.memo import memoised
from etcdmesos.cluster.queries.missing_data import look_of
from etcdmesos.cluster.queries.own_data import (
    has_data,
    left_data,
    may_turn_up,
    quorum_missing,
    restarts_in_place,
)
from etcdmesos.cluster.queries.readiness import readiness_blocker
from etcdmesos.cluster.queries.recovery_attempt import active_restore, seed_of
from etcdmesos.cluster.queries.restart_config import (
    artifacts_with_quorum,
    artifacts_without_quorum,
    resource_choices,
)
from etcdmesos.cluster.state.commands import ReadMasterState
from etcdmesos.cluster.state.model import Model
from etcdmesos.cluster.state.placement import Lack, Place, Shortage
from etcdmesos.cluster.state.record import Member
from etcdmesos.cluster.state.reseed import ReseedStage
from etcdmesos.cluster.state.settings import Artifacts, Settings
from etcdmesos.mesos.offers import Offer


@memoised
def to_restart(model: Model, now: float) -> tuple[Member, ...]:
    """Return the members to restart with their data as soon as their agents have capacity.

    Without a quorum this includes every member that left data, because an agent may be away for
    days.  It also includes data that was written off, because a disk may be mounted late.
    """
    if (seed := seed_of(model.record)) is not None:
        watched = model.phase in ("reseeding", "restoring")
        data_left = has_data(model, seed) or _replaced(model, seed, now)
        return (seed,) if watched and data_left and artifacts_without_quorum(model, seed) else ()
    if chooses_seed(model):
        unfound = (m for m in model.record.members if m.data_gone and may_turn_up(model, m))
        return tuple(member for member in unfound if _programs(model, member, now) is not None)
    if not _may_restart(model, now):
        return ()
    missing = quorum_missing(model, now)
    return tuple(
        member
        for member in model.record.members
        if (
            has_data(model, member) or may_turn_up(model, member) or _replaced(model, member, now)
            if missing
            else restarts_in_place(model, member, now)
        )
        and _programs(model, member, now) is not None
    )


def chooses_seed(model: Model) -> bool:
    """Return whether a reseed is comparing the survivors, so that another copy can still count."""
    reseed = model.record.reseed
    holding = reseed is not None and reseed.stage is ReseedStage.HOLDING
    return holding and model.phase == "reseeding" and not all_ended(model)


def _may_restart(model: Model, now: float) -> bool:
    """Return whether members may be restarted in the current phase.

    That includes recovering, because a new master reports nothing for ten minutes about agents that
    have not registered again.
    """
    if awaiting_launch_config(model) and model.under_way(ReadMasterState):
        return False  # they go on with what they had, which is about to be known
    if model.phase == "reseeding":
        return all_ended(model)  # which also ends the attempt
    if model.phase == "restoring":
        return active_restore(model) is None  # it has just been taken back
    if model.phase != "recovering":
        return model.phase in ("healthy", "degraded", "reconfiguring", "closed", "lost")
    record = model.record
    other = record.uninstalling or record.reseed or active_restore(model) or model.pause(now)
    return (
        readiness_blocker(model) is None and model.mesos.subscribed and record.served and not other
    )


def _replaced(model: Model, member: Member, now: float) -> bool:
    """Return whether the agent of `member` may have returned with another ID.

    Mesos then no longer knows the task, and the member does not answer.  If the member still runs,
    the new executor detects that.
    """
    unreported = model.mesos.unaccounted
    unseen = [t for t in member.tasks if t.id in model.out_of_reach or t.id in unreported]
    silent = silent_for(model, member, now) > model.settings.probe_patience
    return bool(unseen) and silent and left_data(model, member)


def _programs(model: Model, member: Member, now: float) -> Artifacts | None:
    """Return the programs for restarting `member`, or None if none fit its data."""
    return (
        artifacts_without_quorum(model, member)
        if quorum_missing(model, now)
        else artifacts_with_quorum(model, member)
    )


def due(model: Model, now: float) -> Iterator[Member]:
    """Yield the members to restart whose delay after the last attempt is over."""
    return (member for member in to_restart(model, now) if now >= restart_at(model, member))


def restart_at(model: Model, member: Member) -> float:
    """Return the earliest time for the next restart of `member`."""
    if member.data_gone:
        return look_of(model, member).due_at
    restart = model.restarts.get(member.name)
    return -math.inf if restart is None else restart.again_at


@frozen
class Restartable:
    """This member can be restarted now, in this place and with these programs."""

    member: Member
    place: Place
    programs: Artifacts
    amounts: Settings
    """These settings have the resource amounts of the place."""


def next_restart(model: Model, now: float) -> Restartable | None:
    """Return the next member to restart with its data, or None if no offer fits.

    Without a quorum no member can be added, so restarts may use the offers reserved for new
    members.
    """
    missing = quorum_missing(model, now)
    reserved = frozenset[str]() if missing else model.reserved_offers()
    offers = [held.offer for i, held in model.offers.items() if i not in reserved]
    for member in due(model, now) if offers else ():
        claim = model.record.claim_of(member.name)
        fit = of_its_machine(_fit(offers, model, member, missing), member, model.record)
        fit = [offer for offer in fit if address_shortage(model, member, offer) is None]
        programs = _programs(model, member, now)
        if programs is None:
            continue
        for amounts in resource_choices(model, member):
            if (place := own_place(fit, member, amounts, claim)) is not None:
                return Restartable(member, place, programs, amounts)
    return None


def address_shortage(model: Model, member: Member, offer: Offer) -> Shortage | None:
    """Return a shortage if `member` is a seed whose address has changed since it was started.

    No member could join its cluster, and clients may have written to it.
    """
    listed = member.tasks[-1].new_address or member.host
    if member != seed_of(model.record) or offer.address == listed:
        return None
    return Shortage(Lack.ADDRESS, f"the address changed from {listed} to {offer.address}")


def _fit(offers: Iterable[Offer], model: Model, member: Member, no_quorum: bool) -> list[Offer]:
    """Return the offers on which `member` may restart.

    The agent must run no other member and no task of this member.  Its hostname must not belong to
    another member.
    """
    elsewhere = (other for other in model.record.members if other.host != member.host)
    names = {other.hostname for other in elsewhere} - {member.hostname}
    excluded = {task.agent_id for task in member.tasks if not model.known_dead(task.id)}
    if model.settings.single_instance_per_agent:
        others = (other for other in model.record.members if other.name != member.name)
        excluded |= {other.agent_id for other in others if other.tasks or not no_quorum}
    return [o for o in offers if o.agent_id not in excluded and o.hostname not in names]
