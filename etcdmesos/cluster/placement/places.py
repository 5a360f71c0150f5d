"""Turns offers into places: where members could run, and with which resources.  Pure.

This runs at every step while offers are held, mostly to find that they are not enough yet.  So an
agent's room is found by sums alone, and resources are cut out of offers only after an agent was
selected.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping, Sequence

from attrs import define, evolve

from etcdmesos.cluster.placement.disks import cut_disk, disks_for
from etcdmesos.cluster.placement.selection import Candidate, Placed, select
from etcdmesos.cluster.state.constraints import first_violated
from etcdmesos.cluster.state.placement import Lack, Place, Shortage
from etcdmesos.cluster.state.record import Member, Record
from etcdmesos.cluster.state.settings import Settings
from etcdmesos.mesos.offers import Offer
from etcdmesos.mesos.resources import (
    Claim,
    Resource,
    Sums,
    claim_of,
    claimed,
    lowest_ports,
    opened,
    port_ranges,
    subtract_scalars,
    sums,
    take_ports,
    take_scalar,
    volume_id,
)

# The choice of the agent's disk for a new member's volume.


PORTS = 2
"""Ports that every member has: one for peers, one for clients."""


def ports_of(settings: Settings) -> int:
    """How many ports a member has; one more where its metrics have their own."""
    return PORTS + settings.plain_metrics


@define
class _Pool:
    """What is left of one agent's offers while places are being cut out of them."""

    offers: list[Offer]
    resources: tuple[Resource, ...]
    used_ports: set[int]


def choose(
    offers: Iterable[Offer],
    count: int,
    settings: Settings,
    placed: Sequence[Placed] = (),
    backed_off: Collection[str] = (),
    avoided: Collection[str] = (),
    doubtful: Mapping[str, frozenset[int]] = {},
    leaving: Collection[str] = (),
) -> tuple[Place, ...]:
    """Up to `count` places for new members besides those `placed`; fewer if there is no room.

    The places keep to `settings.constraints` in the order given.  With
    `settings.single_instance_per_agent`, an agent gets no second member.  Within these rules
    `selection.select` prefers some agents.  The lowest free ports are used, those in `doubtful`
    last. The same offers always give the same places.
    """
    pools = _pools(offers)
    chosen = _select(pools, count, settings, placed, backed_off, avoided, leaving)
    places = []
    for one in chosen:
        pool = pools[one.agent_id]
        ports = _free_ports(pool, ports_of(settings), doubtful.get(one.agent_id, frozenset()))
        places.append(_cut(pool, settings, ports))
    return tuple(places)


def own_place(
    offers: Iterable[Offer], member: Member, settings: Settings, claim: Claim
) -> Place | None:
    """Room for `member` on its former machine, with its former ports and its volume, if it has one;
    None if `offers`, which are those of that machine, have none.

    The agent may have a new id by now.  Resources reserved for the member are labelled with
    `claim`.
    """
    ports, plain_metrics = (member.peer_port, member.client_port), settings.plain_metrics
    for pool in _pools(offers).values():
        volumes = [r for r in pool.resources if volume_id(r) == claim.volume_id]
        wanted = settings.memory
        settings = _as_reserved(settings, claimed(pool.resources, claim))
        pool.resources = opened(pool.resources, claim)
        larger = evolve(settings, memory=wanted)
        settings = larger if _capacity(pool.resources, larger) else settings
        offered = port_ranges(pool.resources)
        has_ports = all(any(r.begin <= port <= r.end for r in offered) for port in ports)
        if has_ports and _capacity(pool.resources, settings) and (volumes or not member.volume):
            more = _metrics_port(pool, member) if plain_metrics else ()
            place = _cut(pool, settings, (*ports, *more))
            return evolve(place, volume=volumes[0]) if member.volume else place
    return None


def own_shortage(
    offers: Sequence[Offer], member: Member, settings: Settings, claim: Claim
) -> Shortage | None:
    """Return what the `offers` of the member's machine lack for a restart, or None."""
    resources = tuple(resource for offer in offers for resource in offer.resources)
    settings = _as_reserved(settings, claimed(resources, claim))
    offer = evolve(offers[0], resources=opened(resources, claim))
    offered = port_ranges(offer.resources)
    short = [
        f"port {port} is unavailable"
        for port in (member.peer_port, member.client_port)
        if not any(r.begin <= port <= r.end for r in offered)
    ]
    if member.volume and all(volume_id(one) != claim.volume_id for one in resources):
        return Shortage(Lack.VOLUME, " and ".join([*short, "its volume is missing"]))
    text = " and ".join(short or lacking([offer], settings).values())
    return Shortage(Lack.CAPACITY, text) if text else None


def of_its_machine(offers: Sequence[Offer], member: Member, record: Record) -> list[Offer]:
    """Return the offers of the machine on which `member` ran.

    A reboot may change the machine's agent ID, name and address.  The best evidence is the member's
    volume, then the name, and then the address.
    """
    volume = record.claim_of(member.name).volume_id
    for offer in offers if member.volume else ():
        if volume in map(volume_id, offer.resources):
            return [other for other in offers if other.agent_id == offer.agent_id]
    named = [offer for offer in offers if offer.hostname == member.hostname]
    if unmoved := [offer for offer in named or offers if offer.address == member.host]:
        return unmoved
    # Machines that were cloned may all have the same name.
    cloned = any(m.hostname == member.hostname and m.host != member.host for m in record.members)
    return [offer for offer in named if offer.agent_id == member.agent_id or not cloned]


def _metrics_port(pool: _Pool, member: Member) -> tuple[int, ...]:
    """The port for the metrics of a member that returns: as before, or any other; without one it
    returns, too."""
    taken = {member.peer_port, member.client_port}
    free = [port for port in lowest_ports(pool.resources, 3) if port not in taken]
    offered = port_ranges(pool.resources)
    if any(r.begin <= member.metrics_port <= r.end for r in offered):
        return (member.metrics_port,)
    return tuple(free[:1])


def _as_reserved(settings: Settings, resources: tuple[Resource, ...]) -> Settings:
    """`settings` for restarting a member: it needs no new volume nor a port for metrics, and its
    reserved resources are enough, even if new members get more."""
    held = sums(opened(resources, claim_of(resources[0]))) if resources else Sums()
    return evolve(
        settings,
        volumes=None,
        plain_metrics=False,
        cpus=min(settings.cpus, held.cpus / 1000 or settings.cpus),
        memory=min(settings.memory, held.mem / 1000 or settings.memory),
        disk=min(settings.disk, held.disk / 1000 or settings.disk),
    )


def room(
    offers: Iterable[Offer],
    count: int,
    settings: Settings,
    placed: Sequence[Placed] = (),
) -> int:
    """For how many of `count` new members `choose` would find places."""
    return len(_select(_pools(offers), count, settings, placed))


def excluded(
    offers: Iterable[Offer],
    count: int,
    settings: Settings,
    placed: Sequence[Placed] = (),
) -> dict[str, str]:
    """If there is no place for `count` members: the agents with room that constraints exclude, each
    with its constraint in words."""
    pools = _pools(offers)
    chosen = _select(pools, count, settings, placed)
    if len(chosen) >= count:
        return {}
    beside = [*placed, *(pools[candidate.agent_id].offers[0] for candidate in chosen)]
    taken = {one.agent_id for one in beside} if settings.single_instance_per_agent else set()
    return {
        agent: str(constraint)
        for agent, pool in pools.items()
        if agent not in taken
        and _capacity(pool.resources, settings)
        and (constraint := first_violated(settings.constraints, pool.offers[0], beside)) is not None
    }


def suitable(offer: Offer, settings: Settings) -> bool:
    """Whether a member would fit into this offer alone."""
    return not lacking([offer], settings)


def shortage(offers: Iterable[Offer], settings: Settings) -> str:
    """What the agents of `offers` lack for a member, in words; "" for nothing."""
    offers = tuple(offers)
    hosts = {offer.agent_id: offer.hostname for offer in offers}
    short = lacking(offers, settings)
    return ", ".join(f"{hosts[agent]} ({words})" for agent, words in short.items())


def lacking(offers: Iterable[Offer], settings: Settings) -> dict[str, str]:
    """The agents of `offers` without room for a member, and what each has too little of."""
    short = {}
    for agent, pool in _pools(offers).items():
        if _capacity(pool.resources, settings):
            continue
        held = sums(pool.resources)
        wants = (
            ("cpus", held.cpus, settings.cpus),
            ("mem", held.mem, settings.memory),
            ("disk", held.disk, settings.disk),
        )
        too_little = [f"{name} < {want:g}" for name, have, want in wants if have < _exact(want)]
        if not too_little and settings.volumes and not disks_for(pool.resources, settings):
            too_little.append(f"{settings.volumes.type.value} disk < {settings.volumes.size:g}")
        if held.ports < ports_of(settings):
            too_little.append(f"ports < {ports_of(settings)}")
        short[agent] = " and ".join(too_little)
    return short


def _select(
    pools: Mapping[str, _Pool],
    count: int,
    settings: Settings,
    placed: Sequence[Placed],
    backed_off: Collection[str] = (),
    avoided: Collection[str] = (),
    leaving: Collection[str] = (),
) -> tuple[Candidate, ...]:
    single = settings.single_instance_per_agent
    occupied = {member.agent_id for member in placed} if single else ()
    candidates = []
    for agent, pool in pools.items():
        if agent in occupied:
            continue
        capacity = _capacity(pool.resources, settings)
        if not capacity:
            continue
        offer = pool.offers[0]
        candidates.append(
            Candidate(
                agent_id=agent,
                zone=(offer.region, offer.zone),
                room=1 if single else capacity,
                values=tuple(constraint.value_of(offer) for constraint in settings.constraints),
                backed_off=agent in backed_off,
                avoided=agent in avoided,
                leaving=agent in leaving,
                spare=capacity,
            )
        )
    return select(candidates, count, settings.constraints, placed)


def _capacity(resources: tuple[Resource, ...], settings: Settings) -> int:
    """How many members fit into `resources`, in whatever roles and pieces they are offered."""
    held = sums(resources)
    wants = (
        (held.cpus, _exact(settings.cpus)),
        (held.mem, _exact(settings.memory)),
        (held.disk, _exact(settings.disk)),
    )
    fits = [have // want for have, want in wants if want > 0]
    most = min(held.ports // ports_of(settings), *fits)
    return most if settings.volumes is None else min(most, disks_for(resources, settings))


def _exact(amount: float) -> int:
    """In thousandths, like Mesos' own scalars."""
    return round(amount * 1000)


def _pools(offers: Iterable[Offer]) -> dict[str, _Pool]:
    """By agent, everything that it offers."""
    pools: dict[str, _Pool] = {}
    for offer in sorted(offers, key=_offer_id):
        pool = pools.get(offer.agent_id)
        if pool is None:
            pools[offer.agent_id] = _Pool([offer], offer.resources, set())
        else:
            pool.offers.append(offer)
            pool.resources += offer.resources
    return pools


def _offer_id(offer: Offer) -> str:
    return offer.id


def _free_ports(pool: _Pool, count: int, doubtful: frozenset[int]) -> tuple[int, ...]:
    """The lowest free ports."""
    # More are requested, as some already belong to other members on this agent.
    many = lowest_ports(pool.resources, count + len(pool.used_ports | doubtful))
    free = [port for port in many if port not in pool.used_ports]
    return tuple(sorted(free, key=lambda port: port in doubtful)[:count])


def _cut(pool: _Pool, settings: Settings, ports: tuple[int, ...]) -> Place:
    """One member's share of `pool`, taken out of it.  Raises ValueError when it does not fit."""
    peer_port, client_port, *more = ports
    volume, rest = cut_disk(pool.resources, settings)
    executor, rest = _take(
        rest,
        (("cpus", settings.executor_cpus), ("mem", settings.executor_memory)),
    )
    task, rest = _take(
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
    return Place(
        offer_ids=tuple(o.id for o in pool.offers),
        agent_id=offer.agent_id,
        hostname=offer.hostname,
        address=offer.address,
        region=offer.region,
        zone=offer.zone,
        attributes=offer.attributes,
        peer_port=peer_port,
        client_port=client_port,
        metrics_port=more[0] if more else 0,
        resources=(*task, *take_ports(pool.resources, ports)),
        executor_resources=executor,
        volume=volume,
    )


def _take(
    resources: tuple[Resource, ...], wants: Iterable[tuple[str, float]]
) -> tuple[tuple[Resource, ...], tuple[Resource, ...]]:
    """(taken, left).  Raises ValueError when `resources` hold less than wanted."""
    taken: list[Resource] = []
    for name, amount in wants:
        part = take_scalar(resources, name, round(amount, 3))
        resources = subtract_scalars(resources, part)
        taken += part
    return tuple(taken), resources
