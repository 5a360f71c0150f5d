"""Turns offers into placements, each with an agent and a member's resources.

It runs at every step while offers are held, mostly to find that they are not enough yet.  So an
agent's capacity is computed from sums alone, and resources are taken out of offers only after an
agent was selected.
"""

from collections.abc import Collection, Iterable, Mapping, Sequence

from attrs import define, evolve

from etcdmesos.cluster.placement.disks import take_volume_disk, volume_capacity, without_other_disks
from etcdmesos.cluster.placement.selection import Candidate, Placed, select
from etcdmesos.cluster.queries.launch_config import VOLUME_DISK_KEY
from etcdmesos.cluster.state.constraints import first_violated
from etcdmesos.cluster.state.placement import Placement, Shortage, ShortageKind
from etcdmesos.cluster.state.record import Member, Record
from etcdmesos.cluster.state.settings import Settings
from etcdmesos.mesos.offers import Offer
from etcdmesos.mesos.resources import (
    Claim,
    Resource,
    ResourceTotals,
    claimed_resources,
    claims_in,
    disk_root,
    lowest_ports,
    port_ranges,
    resource_totals,
    subtract_scalars,
    take_ports,
    take_scalar,
    volume_id,
    with_claim_usable,
)

PORTS = 2
"""Every member has this many ports: one for peers and one for clients."""


def ports_per_member(settings: Settings) -> int:
    """Return how many ports a member needs, including a separate one for metrics if configured."""
    return PORTS + 1 if settings.plain_metrics else PORTS


@define
class _Pool:
    """A pool holds one agent's offers, and the resources in them that no placement has taken."""

    offers: list[Offer]
    resources: tuple[Resource, ...]
    used_ports: frozenset[int] = frozenset()

    @property
    def totals(self) -> ResourceTotals:
        """Return the totals of the resources that a member may still take."""
        offer = self.offers[0]
        return (
            offer.totals if self.resources is offer.resources else resource_totals(self.resources)
        )


def choose_placements(
    offers: Iterable[Offer],
    count: int,
    settings: Settings,
    placed: Sequence[Placed] = (),
    backed_off: Collection[str] = (),
    avoided: Collection[str] = (),
    doubtful: Mapping[str, frozenset[int]] = {},
    leaving: Collection[str] = (),
) -> tuple[Placement, ...]:
    """Return placements for up to `count` new members, beside the members that are `placed`.

    The placements satisfy `settings.constraints` in the order returned.  With
    `settings.single_instance_per_agent`, no agent gets a second member.  The same offers always
    give the same placements.

    Other agents are preferred to those that had a recent failure (`backed_off`), seem broken
    (`avoided`) or are scheduled for maintenance (`leaving`).  The lowest free ports are used.
    `doubtful` has, by agent, the ports of failed members, which are used last.
    """
    pools = _pools_by_agent(offers)
    chosen = _select_agents(pools, count, settings, placed, backed_off, avoided, leaving)
    places = []
    for candidate in chosen:
        pool = pools[candidate.agent_id]
        ports = _free_ports(
            pool, ports_per_member(settings), doubtful.get(candidate.agent_id, frozenset())
        )
        places.append(_take_placement(pool, settings, ports))
    return tuple(places)


def restart_placement(
    offers: Iterable[Offer],
    member: Member,
    settings: Settings,
    claim: Claim,
    *,
    any_ports: bool = False,
    recreates_volume: bool = False,
) -> Placement | None:
    """Return a placement for restarting `member` with its ports and volume, or None if none fits.

    `offers` must be those of the member's machine, whose agent may have a new ID by now.  `claim`
    is the label of the resources that are reserved for the member.  `any_ports` allows other ports
    if its own are taken.  `recreates_volume` allows its former disk if Mesos forgot the volume.
    """
    for pool in _pools_by_agent(offers).values():
        volumes = [r for r in pool.resources if volume_id(r) == claim.volume_id]
        reserved = claimed_resources(pool.resources, claim)
        capped = _limit_to_reservation(settings, reserved)
        if member.volume_size and not volumes:
            if reserved or not recreates_volume or settings.volumes is None:
                continue
            # The volume's folder outlives the agent's state.  A volume with the same ID gets it.
            capped = evolve(capped, volumes=evolve(settings.volumes, size=member.volume_size))
            own_root = member.launch_config.get(VOLUME_DISK_KEY, "")
            pool.resources = without_other_disks(pool.resources, own_root)
        pool.resources = with_claim_usable(pool.resources, claim)
        # The reservation is enough, but use the full amounts if the agent has them.
        full_memory = evolve(capped, memory=settings.memory)
        full = evolve(full_memory, cpus=settings.cpus, disk=settings.disk)
        fitting = next((s for s in (full, full_memory) if _member_capacity(pool, s)), capped)
        ports = _restart_ports(pool, member, any_ports=any_ports)
        if ports and _member_capacity(pool, fitting):
            if settings.plain_metrics:
                ports += _restart_metrics_ports(pool, member, taken=ports)
            place = _take_placement(pool, fitting, ports)
            return evolve(place, volume=volumes[0]) if member.volume_size and volumes else place
    return None


def limit_to_placement(settings: Settings, place: Placement) -> Settings:
    """Return `settings` with no more CPUs, memory and disk than `place` has."""
    totals = resource_totals((*place.resources, *place.executor_resources))

    def limited(wanted: float, thousandths: int) -> float:
        # The shares of the task and the executor are rounded separately.
        return wanted if thousandths >= _thousandths(wanted) - 1 else thousandths / 1000

    return evolve(
        settings,
        cpus=limited(settings.cpus, totals.cpus),
        memory=limited(settings.memory, totals.mem),
        disk=limited(settings.disk, totals.disk),
    )


def _restart_ports(pool: _Pool, member: Member, *, any_ports: bool) -> tuple[int, ...]:
    """Return the peer and client port for a restart, or () if `pool` has none that will do."""
    if not _unavailable_ports(member, pool.resources):
        return member.peer_port, member.client_port
    return _free_ports(pool, PORTS, member.ports) if any_ports else ()


def _unavailable_ports(member: Member, resources: Iterable[Resource]) -> list[int]:
    """Return which of the member's peer and client ports are not among `resources`."""
    offered = port_ranges(resources)
    return [
        port
        for port in (member.peer_port, member.client_port)
        if not any(span.begin <= port <= span.end for span in offered)
    ]


def restart_shortage(
    offers: Sequence[Offer], member: Member, settings: Settings, claim: Claim
) -> Shortage | None:
    """Return what the `offers` of the member's machine lack for a restart, or None.

    `claim` is the label of the resources that are reserved for the member.  It may use those, and
    needs no more than those, even if `settings` give new members more.
    """
    resources = tuple(resource for offer in offers for resource in offer.resources)
    settings = _limit_to_reservation(settings, claimed_resources(resources, claim))
    offer = evolve(offers[0], resources=with_claim_usable(resources, claim))
    taken_ports = [] if member.is_recalled else _unavailable_ports(member, offer.resources)
    problems = [f"port {port} is unavailable" for port in taken_ports]
    if member.volume_size and claim.volume_id not in map(volume_id, resources):
        kind = ShortageKind.VOLUME
        problems.append(_describe_missing_volume(member, resources))
    else:
        kind = ShortageKind.CAPACITY
        problems += shortages_by_agent([offer], settings).values()
    return Shortage(kind, " and ".join(problems)) if problems else None


def _describe_missing_volume(member: Member, resources: Iterable[Resource]) -> str:
    """Say that the member's volume is not among `resources`, and on which disk it was."""
    if root := member.launch_config.get(VOLUME_DISK_KEY):
        return f"its volume on {root} is missing"
    if any(map(disk_root, resources)):
        return "its volume is missing, and it is unknown which disk had it"
    return "its volume is missing"


def offers_of_members_machine(
    offers: Sequence[Offer], member: Member, record: Record
) -> list[Offer]:
    """Return the offers of the machine on which `member` ran.

    A reboot may change the machine's agent ID, name and address.  The best evidence is the member's
    volume, then the name, and then the address.
    """
    volume = record.claim_of(member.name).volume_id
    if member.volume_size:
        for offer in offers:
            if volume in map(volume_id, offer.resources):
                return [other for other in offers if other.agent_id == offer.agent_id]
    same_name = [offer for offer in offers if offer.hostname == member.hostname]
    candidates = same_name or offers
    if same_address := [offer for offer in candidates if offer.address == member.host]:
        return same_address
    # The address has changed.  The name alone is not enough if machines were cloned and share it,
    # so in that case the agent ID must match too.
    cloned = any(m.hostname == member.hostname and m.host != member.host for m in record.members)
    return [offer for offer in same_name if offer.agent_id == member.agent_id or not cloned]


def _restart_metrics_ports(pool: _Pool, member: Member, taken: Collection[int]) -> tuple[int, ...]:
    """Return the metrics port for a restart: the previous one if it is offered, or else any other.

    The result is empty if no port is free.  The member then restarts without one.
    """
    free = [port for port in lowest_ports(pool.resources, PORTS + 1) if port not in taken]
    offered_ports = port_ranges(pool.resources)
    is_offered = any(r.begin <= member.metrics_port <= r.end for r in offered_ports)
    if is_offered and member.metrics_port not in taken:
        return (member.metrics_port,)
    return (free[0],) if free else ()


def _limit_to_reservation(settings: Settings, own_resources: tuple[Resource, ...]) -> Settings:
    """Return `settings` for a restart, with CPUs, memory and disk capped at the reservation.

    `own_resources` are the part of it that is offered, which counts as the whole only if no label
    has its size.  A restart needs no new volume and no metrics port.
    """
    claims = claims_in(own_resources)
    # The totals skip a member's reservation, unless it is first marked as usable.
    offered = resource_totals(with_claim_usable(own_resources, next(iter(claims), None)))
    reserved = next((claim.size for claim in claims if claim.size is not None), offered)
    # The totals are in thousandths.  A resource keeps its setting if nothing is reserved for the
    # task, as when the member took most of it from an operator's reservation.
    cpus, memory = reserved.cpus / 1000, reserved.mem / 1000
    return evolve(
        settings,
        volumes=None,
        plain_metrics=False,
        cpus=min(settings.cpus, cpus) if cpus > settings.executor_cpus else settings.cpus,
        memory=min(settings.memory, memory)
        if memory > settings.executor_memory
        else settings.memory,
        disk=min(settings.disk, reserved.disk / 1000 or settings.disk),
    )


def count_placements(
    offers: Iterable[Offer],
    count: int,
    settings: Settings,
    placed: Sequence[Placed] = (),
) -> int:
    """Return how many of `count` new members `choose_placements` could place."""
    return len(_select_agents(_pools_by_agent(offers), count, settings, placed))


def excluded_by_constraints(
    offers: Iterable[Offer],
    count: int,
    settings: Settings,
    placed: Sequence[Placed] = (),
) -> dict[str, str]:
    """Find the agents that have room but violate a constraint.  Map each ID to that constraint.

    The result is empty if all `count` new members can be placed.
    """
    pools = _pools_by_agent(offers)
    chosen = _select_agents(pools, count, settings, placed)
    if len(chosen) >= count:
        return {}
    neighbours = [*placed, *(pools[candidate.agent_id].offers[0] for candidate in chosen)]
    occupied = (
        {neighbour.agent_id for neighbour in neighbours}
        if settings.single_instance_per_agent
        else set()
    )
    excluded = {}
    for agent, pool in pools.items():
        if agent in occupied or not _member_capacity(pool, settings):
            continue
        constraint = first_violated(settings.constraints, pool.offers[0], neighbours)
        if constraint is not None:
            excluded[agent] = str(constraint)
    return excluded


def member_fits_offer(offer: Offer, settings: Settings) -> bool:
    """Return whether a member would fit into this offer alone."""
    return not shortages_by_agent([offer], settings)


def shortages_by_agent(offers: Iterable[Offer], settings: Settings) -> dict[str, str]:
    """Map the ID of each agent without room for a member to what it lacks, such as "cpus < 1"."""
    return {
        agent: _describe_shortage(pool, settings)
        for agent, pool in _pools_by_agent(offers).items()
        if not _member_capacity(pool, settings)
    }


def _describe_shortage(pool: _Pool, settings: Settings) -> str:
    """Describe what an agent's `pool` lacks for a member, such as "cpus < 1 and mem < 256"."""
    offered = pool.totals
    needs = (
        ("cpus", offered.cpus, settings.cpus),
        ("mem", offered.mem, settings.memory),
        ("disk", offered.disk, settings.disk),
    )
    too_little = [
        f"{name} < {needed:g}"
        for name, available, needed in needs
        if available < _thousandths(needed)
    ]
    if not too_little and settings.volumes and not volume_capacity(pool.resources, settings):
        too_little.append(f"{settings.volumes.type.value} disk < {settings.volumes.size:g}")
    if offered.ports < ports_per_member(settings):
        too_little.append(f"ports < {ports_per_member(settings)}")
    return " and ".join(too_little)


def _select_agents(
    pools: Mapping[str, _Pool],
    count: int,
    settings: Settings,
    placed: Sequence[Placed],
    backed_off: Collection[str] = (),
    avoided: Collection[str] = (),
    leaving: Collection[str] = (),
) -> tuple[Candidate, ...]:
    """Return an agent for each of up to `count` new members, among the agents that have room.

    `placed` are the existing members.  Agents are less preferred if they had a recent failure
    (`backed_off`), seem broken (`avoided`) or are scheduled for maintenance (`leaving`).
    """
    one_per_agent = settings.single_instance_per_agent
    occupied = {member.agent_id for member in placed} if one_per_agent else ()
    candidates = []
    for agent, pool in pools.items():
        if agent in occupied:
            continue
        capacity = _member_capacity(pool, settings)
        if not capacity:
            continue
        offer = pool.offers[0]
        candidates.append(
            Candidate(
                agent_id=agent,
                zone=(offer.region, offer.zone),
                # `room` is how many members it may get, and `spare` how many would fit.
                room=1 if one_per_agent else capacity,
                values=tuple([constraint.value_of(offer) for constraint in settings.constraints]),
                backed_off=agent in backed_off,
                avoided=agent in avoided,
                leaving=agent in leaving,
                spare=capacity,
            )
        )
    return select(candidates, count, settings.constraints, placed)


def _member_capacity(pool: _Pool, settings: Settings) -> int:
    """Return how many members fit into `pool`, however it is split by role or offer."""
    offered = pool.totals
    capacity = offered.ports // ports_per_member(settings)
    for available, amount in (
        # A saved launch config may have less than this version's executor needs.
        (offered.cpus, max(settings.cpus, settings.executor_cpus)),
        (offered.mem, max(settings.memory, settings.executor_memory)),
        (offered.disk, settings.disk),
    ):
        needed = _thousandths(amount)
        if available < needed:
            return 0
        if needed > 0:
            capacity = min(capacity, available // needed)
    if settings.volumes is None:
        return capacity
    return min(capacity, volume_capacity(pool.resources, settings))


def _thousandths(amount: float) -> int:
    """Return `amount` in thousandths, the precision of Mesos' scalar resources."""
    return round(amount * 1000)


def _pools_by_agent(offers: Iterable[Offer]) -> dict[str, _Pool]:
    """Merge `offers` into one pool for each agent ID."""
    pools: dict[str, _Pool] = {}
    for offer in sorted(offers, key=_offer_id):
        pool = pools.get(offer.agent_id)
        if pool is None:
            pools[offer.agent_id] = _Pool(offers=[offer], resources=offer.resources)
        else:
            pool.offers.append(offer)
            pool.resources += offer.resources
    return pools


def _offer_id(offer: Offer) -> str:
    return offer.id


def _free_ports(pool: _Pool, count: int, failed_ports: frozenset[int]) -> tuple[int, ...]:
    """Return the `count` lowest free ports of `pool`.  `failed_ports` are used last."""
    # Fetch additional ports, to make up for those of other new members and those that failed.
    lowest = lowest_ports(pool.resources, count + len(pool.used_ports | failed_ports))
    free = [port for port in lowest if port not in pool.used_ports]
    return tuple(sorted(free, key=lambda port: port in failed_ports)[:count])


def _take_placement(pool: _Pool, settings: Settings, ports: tuple[int, ...]) -> Placement:
    """Take one member's resources out of `pool`, an agent's merged offers; return its placement.

    `ports` are the peer, client and optional metrics port.  Raises ValueError if it does not fit.
    """
    peer_port, client_port, *metrics_ports = ports
    volume, rest = take_volume_disk(pool.resources, settings)
    executor_resources, rest = _take_scalars(
        rest,
        (("cpus", settings.executor_cpus), ("mem", settings.executor_memory)),
    )
    task_resources, rest = _take_scalars(
        rest,
        (
            ("cpus", settings.cpus - settings.executor_cpus),
            ("mem", settings.memory - settings.executor_memory),
            ("disk", settings.disk),
        ),
    )
    pool.resources = rest
    pool.used_ports |= {*ports}
    offer = pool.offers[0]
    return Placement(
        offer_ids=tuple(o.id for o in pool.offers),
        agent_id=offer.agent_id,
        hostname=offer.hostname,
        address=offer.address,
        region=offer.region,
        zone=offer.zone,
        attributes=offer.attributes,
        peer_port=peer_port,
        client_port=client_port,
        metrics_port=metrics_ports[0] if metrics_ports else 0,
        resources=(*task_resources, *take_ports(pool.resources, ports)),
        executor_resources=executor_resources,
        volume=volume,
    )


def _take_scalars(
    resources: tuple[Resource, ...], amounts: Iterable[tuple[str, float]]
) -> tuple[tuple[Resource, ...], tuple[Resource, ...]]:
    """Take the named `amounts` out of `resources`, and return what was taken and what remains.

    Raises ValueError if `resources` have too little.
    """
    taken: list[Resource] = []
    for name, amount in amounts:
        part = take_scalar(resources, name, round(amount, 3))
        resources = subtract_scalars(resources, part)
        taken += part
    return tuple(taken), resources
