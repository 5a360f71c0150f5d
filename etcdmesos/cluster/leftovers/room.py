"""This query finds the former members whose data uses the capacity that a new member needs."""

from __future__ import annotations

from collections.abc import Sequence

from attrs import evolve

from etcdmesos.cluster.placement.places import shortages_by_agent
from etcdmesos.cluster.queries.kept_data import kept_data_hosts, running_leftovers
from etcdmesos.cluster.state.model import Model
from etcdmesos.mesos.offers import Offer
from etcdmesos.mesos.resources import Resource, as_unreserved, claim_of, merge_scalars


def former_members_using_capacity(model: Model, offers: Sequence[Offer]) -> tuple[str, ...]:
    """Return the former members whose kept data takes up resources on the agent of `offers`.

    The result is empty if the agent is known to be too small for a new member even without them.
    """
    # A claim is the label that reserves resources for one member.
    kept_claims = {model.record.claim_of(name) for name in kept_data_hosts(model)}
    offered_claims = {
        claim_of(resource) for offer in offers for resource in offer.resources
    } & kept_claims

    def as_if_released(resource: Resource) -> Resource:
        return as_unreserved(resource) if claim_of(resource) in offered_claims else resource

    after_release = merge_scalars(
        as_if_released(resource) for offer in offers for resource in offer.resources
    )
    running_here = [
        name for name, agent_id in running_leftovers(model) if agent_id == offers[0].agent_id
    ]
    # Offers omit a running task's resources, so the agent's size is known only if none runs here.
    if not running_here:
        offer_after_release = evolve(offers[0], resources=after_release)
        if shortages_by_agent([offer_after_release], model.settings):
            return ()  # The agent would be too small even without their data.
    reserved_here = [claim.member for claim in offered_claims if claim is not None]
    return tuple(sorted({*running_here, *reserved_here}))
