"""Works out from a master's endpoints what it could offer to a framework that has not subscribed.

Each reading takes the body in `feed`, and raises KeyError, TypeError or ValueError if it is wrong.
"""

from __future__ import annotations

import json
from collections.abc import Iterable
from typing import Any

from attrs import evolve, frozen

from etcdmesos.mesos.json_text import JsonPieces, Path
from etcdmesos.mesos.master_state import is_connected
from etcdmesos.mesos.offers import Offer
from etcdmesos.mesos.resources import (
    Json,
    PortRange,
    Resource,
    is_offered,
    subtract_scalars,
    volume_id,
)


class OffersReading:
    """Reads `/slaves`.  Each connected agent becomes an offer of all that is free for `role`.

    Resources that are only offered to a framework count as free.
    """

    def __init__(self, role: str) -> None:
        self._role = role
        self._pieces = JsonPieces(opened=lambda _path, _is: None, piece=self._piece, depths={})
        self._offers: list[Offer] = []

    def feed(self, data: bytes) -> None:
        self._pieces.feed(data)

    def result(self) -> tuple[Offer, ...]:
        self._pieces.finish()
        return tuple(self._offers)

    def _piece(self, path: Path, agent: Any) -> None:
        if path[:1] == ("slaves",) and is_connected(agent):
            self._offers.append(possible_offer(agent, self._role))


def possible_offer(agent: Json, role: str) -> Offer:
    """Return all that is free for `role` on an agent of `/slaves`."""
    offer = Offer.from_json(
        {
            "id": {"value": agent["id"]},
            "agent_id": {"value": agent["id"]},
            "hostname": agent["hostname"],
            "url": {"address": {"ip": agent["pid"].rpartition("@")[2].rpartition(":")[0]}},
            "domain": agent.get("domain", {}),
            "attributes": [_attribute(*item) for item in agent.get("attributes", {}).items()],
        }
    )
    return evolve(offer, resources=_free(agent, role))


def only_volumes(offers: Iterable[Offer]) -> tuple[Offer, ...]:
    """Return the offers that have persistent volumes, without their other resources."""
    return tuple(
        evolve(offer, resources=volumes)
        for offer in offers
        if (volumes := tuple(r for r in offer.resources if volume_id(r) and r.amount))
    )


def _attribute(name: str, value: str | float) -> Json:
    if isinstance(value, str):  # only ranges have spaces, which constraints do not expect
        return {"name": name, "text": {"value": value.replace(", ", ",")}}
    return {"name": name, "type": "SCALAR", "scalar": {"value": value}}


def _free(agent: Json, role: str) -> tuple[Resource, ...]:
    resources = _resources(agent["unreserved_resources_full"])
    for owner, reserved in agent["reserved_resources_full"].items():
        if is_offered(role, owner):
            resources += _resources(reserved)
    used = _resources(agent["used_resources_full"])
    used_ports = [span for resource in used if resource.name == "ports" for span in resource.ranges]
    return tuple(
        evolve(resource, ranges=_without(resource.ranges, used_ports))
        for resource in subtract_scalars(resources, used)
    )


def _resources(listed: Iterable[Json]) -> list[Resource]:
    """A resource in use also names its allocation, which would make it differ from the total."""
    return [
        Resource.from_json({key: data[key] for key in data if key != "allocation_info"})
        for data in listed
    ]


def _without(ranges: tuple[PortRange, ...], used: Iterable[PortRange]) -> tuple[PortRange, ...]:
    for gap in used:
        below = [PortRange(span.begin, min(span.end, gap.begin - 1)) for span in ranges]
        above = [PortRange(max(span.begin, gap.end + 1), span.end) for span in ranges]
        ranges = tuple(filter(len, below + above))
    return ranges


@frozen(kw_only=True)
class MasterPolicy:
    """The flags of a master that restrict offers, with the defaults of Mesos."""

    roles: tuple[str, ...] = ()
    filters_gpus: bool = True
    region: str = ""

    def allows(self, role: str) -> bool:
        return not self.roles or role in ("*", *self.roles)

    def is_remote(self, agent: Offer) -> bool:
        return bool(self.region) and agent.region not in ("", self.region)


class PolicyReading:
    """Reads `/flags`."""

    def __init__(self) -> None:
        self._body = bytearray()

    def feed(self, data: bytes) -> None:
        self._body += data

    def result(self) -> MasterPolicy:
        flags = json.loads(self._body)["flags"]
        domain = json.loads(flags.get("domain", "{}")).get("fault_domain", {})
        return MasterPolicy(
            roles=tuple(filter(None, flags.get("roles", "").split(","))),
            filters_gpus=flags.get("filter_gpu_resources") != "false",
            region=domain.get("region", {}).get("name", ""),
        )
