"""This planner chooses the next member to restart with its data, and the offers to use."""

import math
from collections.abc import Iterable, Iterator

from attrs import evolve, frozen

from etcdmesos.cluster.membership.sandbox_check import sandbox_check_deadline
from etcdmesos.cluster.placement.offered import without_members_ports
from etcdmesos.cluster.placement.places import (
    limit_to_placement,
    offers_of_members_machine,
    restart_placement,
)
from etcdmesos.cluster.queries.damage import is_given_up
from etcdmesos.cluster.queries.launch_config import awaiting_launch_config, foreign_volume_role
from etcdmesos.cluster.queries.members import all_members_exited, seconds_silent
from etcdmesos.cluster.queries.memo import memoised
from etcdmesos.cluster.queries.missing_data import data_search_of
from etcdmesos.cluster.queries.own_data import (
    data_may_reappear,
    exited_with_data,
    is_listed_with_data,
    lacks_usable_quorum,
    restarts_in_place,
)
from etcdmesos.cluster.queries.readiness import readiness_blocker
from etcdmesos.cluster.queries.recovery_attempt import active_restore, seed_of
from etcdmesos.cluster.queries.restart_config import (
    artifacts_with_quorum,
    artifacts_without_quorum,
    resource_choices,
    with_restart_options,
)
from etcdmesos.cluster.safety.operations import is_closed_to_writes
from etcdmesos.cluster.state.commands import ReadMasterState
from etcdmesos.cluster.state.model import Model
from etcdmesos.cluster.state.phases import REPAIR_PHASES, SEEDING_PHASES
from etcdmesos.cluster.state.placement import Placement, Shortage, ShortageKind
from etcdmesos.cluster.state.record import BY_ROLLOUT, Member
from etcdmesos.cluster.state.reseed import ReseedStage
from etcdmesos.cluster.state.settings import Artifacts, Settings
from etcdmesos.mesos.offers import Offer


@memoised
def members_to_restart(model: Model, now: float) -> tuple[Member, ...]:
    """Return the members to restart with their data as soon as their agents have capacity.

    Without a quorum this includes every member that left data, because an agent may be away for
    days.  It also includes members whose data was not found or that were declared dead, because a
    disk may be mounted late.
    """
    seed = seed_of(model.record)
    if seed is not None:
        # A reseed or restore has started its new cluster, whose only member is the seed.
        return (seed,) if _seed_can_restart(model, seed, now) else ()
    members = model.record.members
    if is_choosing_seed(model):
        # A reseed is choosing whose data to use.  Retry missing data, which could be the newest.
        has_returned = model.member_returned_at >= model.phase_since  # after `declare-dead`
        wanted = (m for m in members if m.data_gone or has_returned if data_may_reappear(model, m))
    elif not _may_restart(model, now):
        return ()
    elif lacks_usable_quorum(model, now):
        wanted = (m for m in members if _may_have_data(model, m, now) and not is_given_up(m))
    else:
        wanted = (m for m in members if restarts_in_place(model, m, now))
    return tuple(member for member in wanted if _restart_artifacts(model, member, now) is not None)


def _seed_can_restart(model: Model, seed: Member, now: float) -> bool:
    """Return whether the only member of a reseeded or restored cluster can restart on its data."""
    still_in_progress = model.phase in SEEDING_PHASES
    data_left = exited_with_data(model, seed) or _agent_may_have_new_id(model, seed, now)
    return bool(still_in_progress and data_left and artifacts_without_quorum(model, seed))


def _may_have_data(model: Model, member: Member, now: float) -> bool:
    """Return whether `member` seems to be down, and a new task might find its data."""
    return (
        exited_with_data(model, member)
        or data_may_reappear(model, member)
        or _agent_may_have_new_id(model, member, now)
    )


def is_choosing_seed(model: Model) -> bool:
    """Return whether a reseed is still choosing the member whose data starts the new cluster."""
    reseed = model.record.reseed
    members_stopped_to_compare = reseed is not None and reseed.stage is ReseedStage.HOLDING
    return (
        members_stopped_to_compare and model.phase == "reseeding" and not all_members_exited(model)
    )


def _may_restart(model: Model, now: float) -> bool:
    """Return whether members may be restarted in the current phase."""
    if awaiting_launch_config(model) and model.under_way(ReadMasterState):
        # A restart reuses the member's launch config, which the master is about to report.
        return False
    if model.phase == "reseeding":
        # Once all members have exited, the reseed is being abandoned.
        return all_members_exited(model)
    if model.phase == "restoring":
        return active_restore(model) is None  # true if the restore has just been reverted
    if model.phase == "recovering":
        return _may_restart_while_recovering(model, now)
    return model.phase in REPAIR_PHASES or model.phase == "closed" or model.phase == "lost"


def _may_restart_while_recovering(model: Model, now: float) -> bool:
    """Return whether members may be restarted while the scheduler waits for its tasks' states.

    A new master reports nothing for ten minutes about agents that have not registered again, and
    the other members must not stay down for that long.
    """
    record = model.record
    other_operation = (
        record.uninstalling or record.reseed or active_restore(model) or model.active_pause(now)
    )
    return (
        readiness_blocker(model) is None
        and model.mesos.subscribed
        and record.served
        and not other_operation
    )


def _agent_may_have_new_id(model: Model, member: Member, now: float) -> bool:
    """Return whether the agent of `member` may have returned with another ID.

    Mesos then no longer knows the task, and the member does not answer.  A restart is safe even if
    this guess is wrong, because the new executor detects an etcd that still runs.
    """
    unreported = model.mesos.unreconciled_tasks
    unseen_tasks = [
        t for t in member.tasks if model.task_view(t.id).unreachable or t.id in unreported
    ]
    silent = seconds_silent(model, member, now) > model.settings.probe_patience
    return bool(unseen_tasks) and silent and is_listed_with_data(model, member)


def _restart_artifacts(model: Model, member: Member, now: float) -> Artifacts | None:
    """Return the binaries for restarting `member`, or None if no available etcd suits its data."""
    return (
        artifacts_without_quorum(model, member)
        if lacks_usable_quorum(model, now)
        else artifacts_with_quorum(model, member)
    )


def members_due_for_restart(model: Model, now: float) -> Iterator[Member]:
    """Yield the members that need a restart and have waited out their backoff."""
    return (
        member
        for member in members_to_restart(model, now)
        if now >= earliest_restart_time(model, member)
    )


def earliest_restart_time(model: Model, member: Member) -> float:
    """Return the earliest time for the next restart of `member`."""
    if member.data_gone:
        return data_search_of(model, member).due_at  # its data was not found: retry when due
    restart = model.member_view(member.name).restart
    if restart is None:
        return -math.inf
    if restart.quorum_served:
        # The backoff is from an earlier outage, and must end before a reseed stops waiting.
        return min(restart.retry_at, restart.restarted_at + model.settings.reseed_timeout / 2)
    return restart.retry_at


@frozen
class RestartPlan:
    """This member can be restarted in this place and with these programs."""

    member: Member
    placement: Placement
    artifacts: Artifacts
    fitting_settings: Settings
    """A copy of the settings holds the options, and the resources that fit into `placement`."""


def next_restart(model: Model, now: float) -> RestartPlan | None:
    """Return the next member to restart with its data now, or None."""
    return next((p for p in restart_plans(model, now) if now >= restart_due_at(model, p)), None)


def restart_plans(model: Model, now: float) -> Iterator[RestartPlan]:
    """Yield the restarts that fit the held offers, including those that wait for a larger one.

    Without a quorum no member can be added, so restarts may use the offers reserved for new
    members.
    """
    if not model.offers:
        return
    no_quorum = lacks_usable_quorum(model, now)
    reserved = frozenset[str]() if no_quorum else model.reserved_offers()
    offers = [held.offer for i, held in model.offers.items() if i not in reserved]
    for member in members_due_for_restart(model, now) if offers else ():
        if sandbox_check_deadline(model, member, now) is not None:
            continue  # wait for the agent to say whether the member's data still exists
        plan = _restart_plan(model, member, _allowed_offers(offers, model, member, no_quorum), now)
        if plan is not None:
            yield plan


def has_untried_restart(model: Model, now: float) -> bool:
    """Return whether an offer allows the restart of a member not yet restarted in this outage."""
    restarts = (model.member_view(plan.member.name).restart for plan in restart_plans(model, now))
    return any(restart is None or restart.quorum_served for restart in restarts)


def restart_due_at(model: Model, plan: RestartPlan) -> float:
    """Return when to carry out `plan`.  It waits a moment if it has too few resources.

    Mesos may offer the old task's resources before its executor's, and before the rest of the
    agent.  A rollout wants those of the flags, and any other restart those that the member had.
    """
    settings = model.settings
    *_, previous = resource_choices(model, plan.member)
    wanted = settings if plan.member.restart_reason == BY_ROLLOUT else previous
    if limit_to_placement(wanted, plan.placement) == wanted:
        return -math.inf
    offered_at = min(model.offers[offer_id].since for offer_id in plan.placement.offer_ids)
    # Restart before the offer is declined, and before the member is given up.
    return offered_at + min(settings.elsewhere / 2, settings.member_timeout / 4)


def _restart_plan(
    model: Model, member: Member, offers: list[Offer], now: float
) -> RestartPlan | None:
    """Return how to restart `member` on its machine, or None if `offers` do not allow it."""
    claim = model.record.claim_of(member.name)
    candidates = [
        offer
        for offer in offers_of_members_machine(offers, member, model.record)
        if seed_address_problem(model, member, offer) is None
    ]
    programs = _restart_artifacts(model, member, now)
    if programs is None:
        return None  # no available etcd version suits its data
    no_quorum = lacks_usable_quorum(model, now)
    any_ports = no_quorum and _may_use_other_ports(model, member, now)
    if any_ports:
        candidates = [without_members_ports(model, offer, but=member) for offer in candidates]
    for resources in resource_choices(model, member):
        settings = with_restart_options(model, member, evolve(resources, artifacts=programs))
        place = restart_placement(
            candidates,
            as_listed(model, member),
            settings,
            claim,
            any_ports=any_ports,
            recreates_volume=no_quorum and _may_recreate_volume(model, member, now),
        )
        if place is None:
            continue
        fitting = limit_to_placement(settings, place)
        if fitting.memory < model.settings.memory < settings.memory:
            continue  # Raised memory does not fit.  Try the setting before the smaller reservation.
        return RestartPlan(member, place, programs, fitting)
    return None


def as_listed(model: Model, member: Member) -> Member:
    """Return `member` with the ports that etcd lists.  A seed is listed with those of its task."""
    return member.at_task_address() if member == seed_of(model.record) else member


def _may_use_other_ports(model: Model, member: Member, now: float) -> bool:
    """Return whether to stop waiting for the member's ports, and hold its data for a reseed.

    A task on other ports never returns to the member's own, so a reseed must be able to follow.
    """
    if member == seed_of(model.record) or is_closed_to_writes(model):
        return False
    if member.is_recalled:
        return True
    if not model.settings.auto_reseed or model.settings.artifacts.restorer is None:
        return False
    return bool(member.tasks[-1].new_ports) or _is_shortage_lasting(model, member, now)


def _is_shortage_lasting(model: Model, member: Member, now: float) -> bool:
    """Return whether the member's agent has lacked something for half of -reseed-timeout.

    The other half is left for a task to start, before a reseed stops waiting for the member.
    """
    shortage = model.member_view(member.name).restart_shortage
    return shortage is not None and now >= shortage.since + model.settings.reseed_timeout / 2


def _may_recreate_volume(model: Model, member: Member, now: float) -> bool:
    """Return whether to create the member's volume again if its machine does not offer it.

    Its ports were reserved with the volume, so an offer with only the ports shows that Mesos has
    forgotten both.  A member that has left its ports has no such proof, and waits for more offers.
    """
    if foreign_volume_role(member, model.settings):
        return False
    return not member.tasks[-1].new_ports or _is_shortage_lasting(model, member, now)


def seed_address_problem(model: Model, member: Member, offer: Offer) -> Shortage | None:
    """Return a problem if `member` cannot restart on `offer` because its address has changed.

    This affects only the first member (the seed) of a reseeded or restored cluster.  etcd still
    lists its old address, so no member could join it.  Nor can it be dropped, as clients may have
    written to it.
    """
    listed_address = member.tasks[-1].new_address or member.host
    if member != seed_of(model.record) or offer.address == listed_address:
        return None
    return Shortage(
        ShortageKind.ADDRESS, f"the address changed from {listed_address} to {offer.address}"
    )


def _allowed_offers(
    offers: Iterable[Offer], model: Model, member: Member, no_quorum: bool
) -> list[Offer]:
    """Return the offers on which `member` may restart.

    The agent must not have another member's hostname, or run a task of this member.  With
    `single_instance_per_agent`, it must run no other member either.
    """
    on_other_machines = (other for other in model.record.members if other.host != member.host)
    other_hostnames = {other.hostname for other in on_other_machines} - {member.hostname}
    excluded_agents = {task.agent_id for task in member.tasks if not model.known_dead(task.id)}
    if model.settings.single_instance_per_agent:
        others = (other for other in model.record.members if other.name != member.name)
        if no_quorum:
            # A learner without a task cannot be added now, so it does not occupy its agent.
            others = (other for other in others if other.tasks)
        excluded_agents |= {other.agent_id for other in others}
    return [
        o for o in offers if o.agent_id not in excluded_agents and o.hostname not in other_hostnames
    ]
