"""This query finds the former members whose data uses the capacity that a new member needs."""

from __future__ import annotations

from collections.abc import Collection, Sequence

from attrs import evolve

from etcdmesos.cluster.placement.places import shortages_by_agent
from etcdmesos.cluster.queries.kept_data import kept_data_hosts, running_leftovers
from etcdmesos.cluster.state.model import Model
from etcdmesos.mesos.offers import Offer
from etcdmesos.mesos.resources import Claim, Resource, as_unreserved, claim_of, merge_scalars


def former_members_using_capacity(model: Model, offers: Sequence[Offer]) -> tuple[str, ...]:
    """Return the former members whose kept data takes up resources on the agent of `offers`.

    The result is empty if the agent is known to be too small for a new member even without them.
    """
    # A claim is the label that reserves resources for one member.
    former_members_claims = {model.record.claim_of(name) for name in kept_data_hosts(model)}
    claims_here = _claims_in(offers) & former_members_claims
    running_here = [
        name for name, agent_id in running_leftovers(model) if agent_id == offers[0].agent_id
    ]
    # Offers omit a running task's resources, so the agent's size is known only if none runs here.
    if not running_here and _too_small_after_release(model, offers, claims_here):
        return ()
    reserved_here = [claim.member for claim in claims_here]
    return tuple(sorted({*running_here, *reserved_here}))


def _claims_in(offers: Sequence[Offer]) -> set[Claim]:
    """Return the reservation labels (claims) on the resources of `offers`."""
    claims = (claim_of(resource) for offer in offers for resource in offer.resources)
    return {claim for claim in claims if claim is not None}


def _too_small_after_release(
    model: Model, offers: Sequence[Offer], claims: Collection[Claim]
) -> bool:
    """Return whether one agent's `offers` would not fit a member even with `claims` unreserved."""

    def as_if_released(resource: Resource) -> Resource:
        return as_unreserved(resource) if claim_of(resource) in claims else resource

    resources = merge_scalars(
        as_if_released(resource) for offer in offers for resource in offer.resources
    )
    return bool(shortages_by_agent([evolve(offers[0], resources=resources)], model.settings))
