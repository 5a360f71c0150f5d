"""This query finds the former members whose data uses the capacity that a new member needs."""

from collections.abc import Collection, Iterable, Sequence

from attrs import evolve

from etcdmesos.cluster.placement.places import member_fits_offer
from etcdmesos.cluster.queries.kept_data import kept_data_hosts, running_leftovers
from etcdmesos.cluster.state.model import Model
from etcdmesos.mesos.offers import Offer
from etcdmesos.mesos.resources import (
    Claim,
    Resource,
    as_unreserved,
    claim_of,
    merge_scalars,
    volume_id,
)


def former_members_using_capacity(
    model: Model, offers: Iterable[Offer]
) -> dict[str, tuple[str, ...]]:
    """Map the agents of `offers` to the former members whose kept data takes up resources there.

    An agent is left out if it is known to be too small for a new member even without them.
    """
    # A claim names the member that owns a reservation or a volume.
    former_members_claims = {model.record.claim_of(name) for name in kept_data_hosts(model)}
    if not former_members_claims:
        return {}
    running = running_leftovers(model)
    offers_by_agent: dict[str, list[Offer]] = {}
    for offer in offers:
        offers_by_agent.setdefault(offer.agent_id, []).append(offer)
    names_by_agent = {}
    for agent_id, agent_offers in offers_by_agent.items():
        claims_here = _offered_claims(agent_offers) & former_members_claims
        running_here = [name for name, task_agent_id in running if task_agent_id == agent_id]
        # Offers omit a running task's resources, so an agent's size is known only if none runs.
        if running_here or (claims_here and _fits_after_release(model, agent_offers, claims_here)):
            reserved_here = [claim.member for claim in claims_here]
            names_by_agent[agent_id] = tuple(sorted({*running_here, *reserved_here}))
    return names_by_agent


def lost_members_without_volume(model: Model, offers: Sequence[Offer]) -> frozenset[str]:
    """Return the lost members whose reservations were last offered without their volumes."""
    reserved = _offered_claims(offers)
    volumes = {volume_id(resource) for offer in offers for resource in offer.resources}
    claims = (model.record.claim_of(member.name) for member in model.record.lost_members)
    return frozenset(
        claim.member
        for claim in claims
        if claim.volume_id not in volumes
        and (claim in reserved or claim.member in model.offer_search.missing_volumes)
    )


def _offered_claims(offers: Sequence[Offer]) -> set[Claim]:
    """Return the owners (claims) of the reservations and volumes in `offers`."""
    return {claim for offer in offers for claim in offer.claims}


def _fits_after_release(model: Model, offers: Sequence[Offer], claims: Collection[Claim]) -> bool:
    """Return whether one agent's `offers` would fit a member if `claims` were unreserved."""

    def as_if_released(resource: Resource) -> Resource:
        return as_unreserved(resource) if claim_of(resource) in claims else resource

    resources = merge_scalars(
        as_if_released(resource) for offer in offers for resource in offer.resources
    )
    return member_fits_offer(evolve(offers[0], resources=resources), model.settings)
