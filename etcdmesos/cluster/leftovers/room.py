"""Does the data of former members take the room that a new member needs?"""

from __future__ import annotations

from collections.abc import Sequence

from attrs import evolve

from etcdmesos.cluster.placement.places import lacking
from etcdmesos.cluster.state.model import Model
from etcdmesos.mesos.offers import Offer
from etcdmesos.mesos.resources import Resource, claim_of, merged, released


def with_kept_data(model: Model) -> dict[str, str]:
    """The former members whose data is kept, each with the name of its machine."""
    record = model.record
    return {
        **{left.member: left.hostname for left in record.volumes_left if not left.disposable},
        **{lost.name: lost.hostname for lost in record.lost_members if lost.volume},
    }


def crowding(model: Model, offers: Sequence[Offer]) -> tuple[str, ...]:
    """The former members whose data is the reason why one agent's `offers` are too small."""
    claims = {model.record.claim_of(name) for name in with_kept_data(model)}
    theirs = {claim_of(one) for offer in offers for one in offer.resources} & claims

    def freed(resource: Resource) -> Resource:
        return released(resource) if claim_of(resource) in theirs else resource

    emptied = merged(freed(one) for offer in offers for one in offer.resources)
    if lacking([evolve(offers[0], resources=emptied)], model.settings):
        return ()
    return tuple(sorted(claim.member for claim in theirs if claim is not None))


def taking_room(model: Model) -> tuple[str, ...]:
    """The former members whose data keeps a new member off an agent that could take it."""
    kept, taken = with_kept_data(model), _agents_of_members(model)
    names = (name for agent, names in model.crowded.items() if agent not in taken for name in names)
    return tuple(sorted(kept.keys() & set(names)))


def _agents_of_members(model: Model) -> set[str]:
    single = model.settings.single_instance_per_agent
    return {member.agent_id for member in model.record.members if single}
