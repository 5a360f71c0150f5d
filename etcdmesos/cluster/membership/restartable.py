"""This planner chooses the next member to restart with its data, and the offers to use."""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from attrs import frozen

from etcdmesos.cluster.placement.places import own_place
from etcdmesos.cluster.queries.launch_config import awaiting_launch_config
from etcdmesos.cluster.queries.members import all_ended, silent_for
from etcdmesos.cluster.queries.memo import memoised
from etcdmesos.cluster.queries.own_data import (
    has_data,
    has_usable_data,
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
from etcdmesos.cluster.state.placement import Place
from etcdmesos.cluster.state.record import Member
from etcdmesos.cluster.state.settings import Artifacts, Settings
from etcdmesos.mesos.offers import Offer


@memoised
def to_restart(model: Model, now: float) -> tuple[Member, ...]:
    """The members to be restarted on their data, as soon as there is room.

    While no quorum serves, these are all that left data, however long ago: agents may be away for
    days.
    """
    if (seed := seed_of(model.record)) is not None:
        watched = model.phase in ("reseeding", "restoring")
        left = has_data(model, seed) or _replaced(model, seed, now)
        return (seed,) if watched and left and artifacts_without_quorum(model, seed) else ()
    if not _may_restart(model, now):
        return ()
    missing = quorum_missing(model, now)
    return tuple(
        member
        for member in model.record.members
        if (
            has_data(model, member) or _replaced(model, member, now)
            if missing
            else restarts_in_place(model, member, now)
        )
        and _programs(model, member, now) is not None
    )


def _may_restart(model: Model, now: float) -> bool:
    """Whether members may be restarted in this phase.  That includes recovering: a new master says
    nothing for ten minutes about agents that have not registered again."""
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
    """Whether the agent of `member` may have come back under another id: Mesos no longer knows the
    task, and the member does not answer.  If it still runs after all, the new executor notices."""
    unheard = model.mesos.unaccounted
    unseen = [t for t in member.tasks if t.id in model.out_of_reach or t.id in unheard]
    silent = silent_for(model, member, now) > model.settings.probe_patience
    return bool(unseen) and silent and has_usable_data(model, member)


def _programs(model: Model, member: Member, now: float) -> Artifacts | None:
    """The programs to restart `member` with; None if this scheduler has none that fit its data."""
    return (
        artifacts_without_quorum(model, member)
        if quorum_missing(model, now)
        else artifacts_with_quorum(model, member)
    )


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
        for amounts in resource_choices(model, member):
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
