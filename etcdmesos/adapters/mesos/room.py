"""Decides with the scheduler's placement rules whether the agents have room for a cluster."""

from collections.abc import Mapping, Sequence
from contextlib import suppress

from etcdmesos.adapters.mesos.master_reading import (
    AGENTS_PATHS,
    FLAGS_PATHS,
    SCHEDULE_PATHS,
    MasterReader,
    Unreadable,
)
from etcdmesos.cluster.placement import places
from etcdmesos.cluster.placement.offered import MAINTENANCE, maintenance_is_near
from etcdmesos.cluster.placement.selection import Placed
from etcdmesos.cluster.queries.launch_config import lacking_resources
from etcdmesos.cluster.state.constraints import describe_exclusions, first_violated, is_region_aware
from etcdmesos.cluster.state.model import Model
from etcdmesos.errors import EtcdMesosError
from etcdmesos.loggers import get_logger
from etcdmesos.mesos.master_state import GPUS, MasterState
from etcdmesos.mesos.offers import MachineWindow, Offer, ScheduleParser
from etcdmesos.mesos.possible_offers import MasterPolicy, OffersParser, PolicyParser
from etcdmesos.mesos.resources import scalar_total
from etcdmesos.mesos.roles import NO_ROLE, NO_VOLUMES

log = get_logger(__name__)

REMEDY = "add agents, lower the -sandbox-…-limit flags or -volume-size, or relax -constraints"


class NoRoom(EtcdMesosError):
    """The agents cannot host all members."""

    def __init__(self, message: str, remedy: str) -> None:
        super().__init__(message)
        self.remedy = remedy


def read_policy(reader: MasterReader) -> MasterPolicy:
    """Read the master's flags, or assume their defaults.  A scheduler need not be allowed to."""
    with suppress(Unreadable):
        return reader.read(FLAGS_PATHS, PolicyParser())
    return MasterPolicy()


def check_agents(model: Model, reader: MasterReader, policy: MasterPolicy, unix_time: float) -> str:
    """Read the agents' free resources for `check_capacity`.  Raises NoRoom and Unreadable."""
    agents = reader.read(AGENTS_PATHS, OffersParser(model.settings.role))
    schedule: Sequence[MachineWindow] = ()
    with suppress(Unreadable):  # the scheduler also works without it
        schedule = reader.read(SCHEDULE_PATHS, ScheduleParser())
    return check_capacity(model, agents, policy, schedule, unix_time)


def check_capacity(
    model: Model,
    agents: Sequence[Offer],
    policy: MasterPolicy,
    schedule: Sequence[MachineWindow],
    unix_time: float,
) -> str:
    """Check that the agents can host all members that have no agent yet, and return a summary.

    Raises NoRoom if they cannot, and warns if there is no capacity for one spare member.
    """
    settings, size, state = model.settings, model.record.target_size, model.mesos.master_state
    assert state is not None
    placed = _placed_members(model, state, agents)
    missing = max(0, size - len(placed))
    unusable = _withheld_agents(state, policy)  # the reasons, by agent ID
    for agent in agents:
        if _has_maintenance_soon(model, agent, schedule, unix_time):
            unusable[agent.agent_id] = MAINTENANCE
        if policy.is_remote(agent) and not is_region_aware(settings.constraints):
            unusable[agent.agent_id] = "their remote region"
    offers = [agent for agent in agents if agent.agent_id not in unusable]
    free_slots = places.count_placements(offers, missing + 1, settings, placed)
    unusable |= places.shortages_by_agent(offers, settings)
    unusable |= places.excluded_by_constraints(offers, missing + 1, settings, placed)
    # Do not report an agent as unusable if it already has its one member.
    if settings.single_instance_per_agent:
        for member in placed:
            unusable.pop(member.agent_id, None)

    details = f"agents: {len(agents)}"
    if placed:
        details += f"; members that already have one: {len(placed)}"
    if unusable:
        details += f"; {describe_exclusions(unusable)}"
    if free_slots < missing:
        capacity = len(placed) + free_slots
        raise NoRoom(f"room for only {capacity} of {size} members ({details})", REMEDY)
    if missing and settings.volumes:
        _check_acls(model, policy, offers)
    _check_quota(model, state.quota_left, offers, missing, bootstrap=not placed)
    fits = f"room for {size} of {size} members"
    if free_slots == missing and (misfits := _misfits(model, agents)):
        problems = "; ".join(misfits)
        log.warning("no agent has room to update the members (%s): %s", problems, REMEDY)
    elif free_slots == missing:
        log.warning("%s, but none for a spare (%s): add an agent", fits, details)
    return f"{fits}, and for a spare ({details})"


def _check_acls(model: Model, policy: MasterPolicy, offers: Sequence[Offer]) -> None:
    """Raise NoRoom if the master's ACLs deny what a member with a volume needs."""
    principal, role = model.settings.principal, model.settings.role
    acls = ["register_frameworks", "create_volumes"]
    if all(r.tags.get("role", "*") == "*" for offer in offers for r in offer.resources):
        acls.append("reserve_resources")  # no agent has a static reservation
    if denied := [acl for acl in acls if not policy.permits(acl, principal, role)]:
        denied_to = principal or "a scheduler without -mesos-authentication-principal"
        raise NoRoom(
            f"the master's ACLs deny {', '.join(denied)} in role {role} to {denied_to}",
            f"allow that, or for a new cluster {NO_ROLE if acls[0] in denied else NO_VOLUMES}",
        )


def _misfits(model: Model, agents: Sequence[Offer]) -> list[str]:
    """Describe each member whose own agent cannot give it the resources or the constraints."""
    settings, by_id = model.settings, {agent.agent_id: agent for agent in agents}
    wanted = {"cpus": f"{settings.cpus}", "mem": f"{settings.memory}", "disk": f"{settings.disk}"}
    misfits = []
    for member in model.record.members:
        if member.agent_id not in by_id or not member.tasks:
            continue
        free = by_id[member.agent_id].resources
        problems = [
            f"needs {name} {amount:g} more"
            for name, amount in lacking_resources(model, member, wanted).items()
            if round(amount - scalar_total(free, name), 3) > 0
        ]
        if violated := first_violated(settings.constraints, member, (), more_to_come=True):
            problems.append(f"violates {violated}")
        if problems:
            misfits.append(f"{member.name} {' and '.join(problems)}")
    return misfits


def _withheld_agents(state: MasterState, policy: MasterPolicy) -> dict[str, str]:
    """Return the IDs of the agents that the master does not offer, each with the reason.

    An agent with GPUs counts only if the master keeps such agents for GPU frameworks.
    """
    return {
        agent_id: reason
        for agent_id, reason in state.withheld.items()
        if reason != GPUS or policy.filters_gpus
    }


def _has_maintenance_soon(
    model: Model, agent: Offer, schedule: Sequence[MachineWindow], unix_time: float
) -> bool:
    """Return whether one of the agent's maintenance windows in `schedule` is near."""
    windows = [
        entry.window for entry in schedule if entry.matches_agent(agent.hostname, agent.address)
    ]
    return any(maintenance_is_near(model, window, unix_time) for window in windows)


def _placed_members(model: Model, state: MasterState, agents: Sequence[Offer]) -> Sequence[Placed]:
    """Return the members that have an agent.  Without a record, the framework's tasks show them."""
    by_id = {agent.agent_id: agent for agent in agents}
    if model.record.members:
        return [member for member in model.record.members if member.agent_id in by_id]
    tasks = [task for framework in state.frameworks for task in framework.live_tasks]
    return [by_id[task.agent_id] for task in tasks if task.agent_id in by_id]


def _check_quota(
    model: Model,
    quota_left: Mapping[str, float],
    offers: Sequence[Offer],
    count: int,
    *,
    bootstrap: bool,
) -> None:
    """Raise NoRoom unless the role's remaining Mesos quota allows `count` more members."""
    settings = model.settings
    disk = settings.disk + (settings.volumes.size if settings.volumes else 0.0)
    fitting = [offer for offer in offers if places.member_fits_offer(offer, settings)]
    for name, per_member in {"cpus": settings.cpus, "mem": settings.memory, "disk": disk}.items():
        if name not in quota_left or not count:
            continue
        quota_text = f"role {settings.role} has {name} {quota_left[name]:g} left in its quota"
        if round(quota_left[name] - count * per_member, 3) < 0:
            raise NoRoom(
                f"{quota_text}, but the members need {count * per_member:g}", "raise the quota"
            )
        # To bootstrap, the scheduler holds an offer for every member at once.  Each offer has all
        # free resources of its agent, so the first ones may use up the quota.
        offer_sizes = sorted(
            (scalar_total(offer.resources, name) for offer in fitting), reverse=True
        )
        if not bootstrap:
            continue
        worst_case_need = sum(offer_sizes[: count - 1]) + per_member
        if quota_left[name] < worst_case_need:
            log.warning(
                "%s, which Mesos may offer on too few agents: raise it by %g, or start with "
                "-cluster-size=1 and resize",
                quota_text,
                worst_case_need - quota_left[name],
            )
