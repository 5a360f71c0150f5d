"""Works out from a master's endpoints what it could offer to a framework that has not subscribed.

Each parser takes the response body in `feed`, and then returns its `result`.  It raises KeyError,
TypeError or ValueError if the body is invalid.
"""

import json
import re
from collections.abc import Iterable
from typing import Any

from attrs import evolve, frozen

from etcdmesos.mesos.json_text import JsonStreamParser, Path
from etcdmesos.mesos.master_state import is_connected
from etcdmesos.mesos.offers import Offer
from etcdmesos.mesos.resources import (
    Json,
    PortRange,
    Resource,
    role_can_use,
    subtract_scalars,
    volume_id,
)


class OffersParser:
    """Reads `/slaves`.  Each connected agent becomes an offer of all that is free for `role`.

    Resources that another framework has been offered, but does not use, count as free.
    """

    def __init__(self, role: str) -> None:
        self._role = role
        # At its default depth, the parser passes each agent to `_on_piece` as it arrives.  Nothing
        # needs to be done when it opens an object or an array.
        self._json = JsonStreamParser(
            opened=lambda _path, _is_object: None, piece=self._on_piece, depths={}
        )
        self._offers: list[Offer] = []

    def feed(self, data: bytes) -> None:
        """Parse the next bytes of the master's `/slaves` response."""
        self._json.feed(data)

    def result(self) -> tuple[Offer, ...]:
        """Return what each connected agent could offer.  Call this after the last `feed`."""
        self._json.finish()
        return tuple(self._offers)

    def _on_piece(self, path: Path, agent: Any) -> None:
        """Turn a parsed element of the "slaves" array into an offer, if the agent is connected."""
        if path[:1] == ("slaves",) and is_connected(agent):
            self._offers.append(possible_offer(agent, self._role))


def possible_offer(agent: Json, role: str) -> Offer:
    """Return an offer of all resources that are free for `role` on an agent from `/slaves`."""
    # An agent's `pid` looks like slave(1)@10.0.0.1:5051.
    ip = agent["pid"].rpartition("@")[2].rpartition(":")[0]
    offer = Offer.from_json(
        {
            "id": {"value": agent["id"]},
            "agent_id": {"value": agent["id"]},
            "hostname": agent["hostname"],
            "url": {"address": {"ip": ip}},
            "domain": agent.get("domain", {}),
            "attributes": [_attribute_json(*item) for item in agent.get("attributes", {}).items()],
        }
    )
    return evolve(offer, resources=_free_resources(agent, role))


def only_volumes(offers: Iterable[Offer]) -> tuple[Offer, ...]:
    """Return the offers that have persistent volumes, without their other resources."""
    return tuple(
        evolve(offer, resources=volumes)
        for offer in offers
        if (volumes := tuple(r for r in offer.resources if volume_id(r)))
    )


def _attribute_json(name: str, value: str | float) -> Json:
    """Convert an attribute from the format of `/slaves` to that of the v1 API."""
    if isinstance(value, str):
        # `/slaves` writes ranges as "[1-2, 5-9]", but constraints expect "[1-2,5-9]".  No other
        # value has spaces.
        return {"name": name, "text": {"value": value.replace(", ", ",")}}
    return {"name": name, "type": "SCALAR", "scalar": {"value": value}}


def _free_resources(agent: Json, role: str) -> tuple[Resource, ...]:
    """Return the agent's unused resources that are unreserved, or reserved for use by `role`."""
    resources = _parse_resources(agent["unreserved_resources_full"])
    for owner, reserved in agent["reserved_resources_full"].items():
        if role_can_use(role, owner):
            resources += _parse_resources(reserved)
    used = _parse_resources(agent["used_resources_full"])
    used_ports = [span for resource in used if resource.name == "ports" for span in resource.ranges]
    # Volumes are compared by ID, because a task mounts one at a path of its own choice.
    used_volumes = set(filter(None, map(volume_id, used)))
    return tuple(
        evolve(resource, ranges=_subtract_ports(resource.ranges, used_ports))
        for resource in subtract_scalars(resources, used)
        if volume_id(resource) not in used_volumes
    )


def _parse_resources(listed: Iterable[Json]) -> list[Resource]:
    """Parse resources without their `allocation_info`.

    Only resources in use have that field.  With it, they could not be subtracted from the agent's
    total.
    """
    return [
        Resource.from_json({key: data[key] for key in data if key != "allocation_info"})
        for data in listed
    ]


def _subtract_ports(
    ranges: tuple[PortRange, ...], used: Iterable[PortRange]
) -> tuple[PortRange, ...]:
    """Return `ranges` without the `used` ports."""
    for gap in used:
        below = [PortRange(span.begin, min(span.end, gap.begin - 1)) for span in ranges]
        above = [PortRange(max(span.begin, gap.end + 1), span.end) for span in ranges]
        ranges = tuple(span for span in below + above if len(span) > 0)
    return ranges


@frozen(kw_only=True)
class MasterPolicy:
    """The flags of a master that restrict offers, with the defaults of Mesos."""

    roles: tuple[str, ...] = ()
    filters_gpus: bool = True
    region: str = ""
    acls: str = ""
    """In the text format of protocol buffers."""

    def permits(self, acl: str, principal: str, role: str) -> bool:
        """Return whether `acl` lets `principal` use `role`.  The first matching rule decides."""
        rule = rf"^{acl} {{\s*principals {{(.*?)^  }}\s*roles {{(.*?)^  }}"
        for principals, roles in re.findall(rule, self.acls, re.DOTALL | re.MULTILINE):
            if _covers(principals, principal) and _covers(roles, role):
                return "type: NONE" not in principals + roles
        return "permissive: false" not in self.acls

    def allows(self, role: str) -> bool:
        """Return whether the master accepts `role`.  Without --roles, it accepts every role."""
        return not self.roles or role in ("*", *self.roles)

    def is_remote(self, agent: Offer) -> bool:
        """Return whether the agent is in a different region than the master."""
        return bool(self.region) and agent.region not in ("", self.region)


def _covers(entity: str, name: str) -> bool:
    """Return whether a rule's principals or roles match `name`.  "a/%" is every role below "a"."""
    values = re.findall('values: "(.*)"', entity)
    is_below = any(value.endswith("/%") and name.startswith(value[:-1]) for value in values)
    return is_below or name in values or "type: ANY" in entity or "type: NONE" in entity


class PolicyParser:
    """Parses the body of a master's `/flags`."""

    def __init__(self) -> None:
        self._body = bytearray()

    def feed(self, data: bytes) -> None:
        """Buffer the next bytes of the master's `/flags` response."""
        self._body += data

    def result(self) -> MasterPolicy:
        """Return the master's flags that restrict offers.  Call this after the last `feed`."""
        flags = json.loads(self._body)["flags"]
        domain = json.loads(flags.get("domain", "{}")).get("fault_domain", {})
        return MasterPolicy(
            roles=tuple(filter(None, flags.get("roles", "").split(","))),
            filters_gpus=flags.get("filter_gpu_resources") != "false",
            region=domain.get("region", {}).get("name", ""),
            acls=flags.get("acls", "") if flags.get("authorizers") == "local" else "",
        )
