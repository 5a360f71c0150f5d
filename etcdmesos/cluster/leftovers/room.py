"""Does the data of former members take the room that a new member needs?"""

from __future__ import annotations

from collections.abc import Sequence

from attrs import evolve

from etcdmesos.cluster.placement.places import lacking
from etcdmesos.cluster.queries.kept_data import kept_data_hosts, running_leftovers
from etcdmesos.cluster.state.model import Model
from etcdmesos.mesos.offers import Offer
from etcdmesos.mesos.resources import Resource, claim_of, merged, released


def crowding(model: Model, offers: Sequence[Offer]) -> tuple[str, ...]:
    """The former members whose data is the reason why one agent's `offers` are too small."""
    claims = {model.record.claim_of(name) for name in kept_data_hosts(model)}
    theirs = {claim_of(one) for offer in offers for one in offer.resources} & claims

    def freed(resource: Resource) -> Resource:
        return released(resource) if claim_of(resource) in theirs else resource

    emptied = merged(freed(one) for offer in offers for one in offer.resources)
    tasks = [name for name, agent in running_leftovers(model) if agent == offers[0].agent_id]
    if not tasks and lacking([evolve(offers[0], resources=emptied)], model.settings):
        return ()
    return tuple(sorted({*tasks, *(claim.member for claim in theirs if claim is not None)}))
