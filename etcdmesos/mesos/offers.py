"""Data types for offers, inverse offers and the master's maintenance schedule."""

import math
from collections.abc import Mapping
from functools import cached_property
from typing import Any

from attrs import field, frozen

from etcdmesos.mesos import json_text
from etcdmesos.mesos.resources import (
    Claim,
    Json,
    Resource,
    ResourceTotals,
    claims_in,
    resource_totals,
)


@frozen(kw_only=True)
class Unavailability:
    """The period in which an agent's machine is down for maintenance.

    The times are Unix times.  `end` is infinite if the operator gave no duration.
    """

    start: float
    end: float

    @classmethod
    def from_json(cls, data: Json) -> Unavailability:
        start = int(data["start"]["nanoseconds"]) / 1e9
        duration = data.get("duration")
        if not duration:
            return cls(start=start, end=math.inf)
        return cls(start=start, end=start + int(duration["nanoseconds"]) / 1e9)


@frozen(kw_only=True)
class InverseOffer:
    """A request from Mesos to move all our tasks off an agent before its machine goes down."""

    id: str
    agent_id: str
    window: Unavailability

    @classmethod
    def from_json(cls, data: Json) -> InverseOffer:
        """Parse an InverseOffer of the v1 API.

        Raises KeyError, TypeError or ValueError if it is invalid or names no agent.
        """
        return cls(
            id=str(data["id"]["value"]),
            agent_id=str(data["agent_id"]["value"]),
            window=Unavailability.from_json(data["unavailability"]),
        )


def _agents_own(resources: tuple[Resource, ...]) -> tuple[Resource, ...]:
    """Drop the disks of CSI providers, which no operation may mix with an agent's own resources."""
    return tuple(resource for resource in resources if "provider_id" not in resource.tags)


@frozen(kw_only=True)
class Offer:
    """An offer of one agent's resources.

    `attributes` has the agent's attributes as text.  `region` and `zone` are those of its fault
    domain, or "" if it has none.
    """

    id: str
    agent_id: str
    hostname: str
    address: str
    resources: tuple[Resource, ...] = field(converter=_agents_own)
    attributes: Mapping[str, str]
    region: str = ""
    zone: str = ""
    unavailability: Unavailability | None = None
    """This is None if no maintenance is scheduled."""

    @cached_property
    def totals(self) -> ResourceTotals:
        """Return the totals of the resources that any task may use.  Several planners need them."""
        return resource_totals(self.resources)

    @cached_property
    def claims(self) -> list[Claim]:
        """Return the owners of the resources that belong to a member."""
        return claims_in(self.resources)

    @classmethod
    def from_json(cls, data: Json) -> Offer:
        """Parse an Offer of the v1 API.  Raises KeyError, TypeError or ValueError if invalid."""
        hostname = str(data["hostname"])
        domain = data.get("domain", {}).get("fault_domain", {})
        window = data.get("unavailability")
        return cls(
            id=data["id"]["value"],
            agent_id=data["agent_id"]["value"],
            hostname=hostname,
            address=str(data.get("url", {}).get("address", {}).get("ip") or hostname),
            resources=tuple(Resource.from_json(r) for r in data.get("resources", [])),
            attributes={
                # If a name occurs twice, the first value wins, as in Marathon.
                attribute["name"]: _attribute_text(attribute)
                for attribute in reversed(data.get("attributes", []))
            },
            region=domain.get("region", {}).get("name", ""),
            zone=domain.get("zone", {}).get("name", ""),
            unavailability=Unavailability.from_json(window) if window else None,
        )


def _attribute_text(attribute: Mapping[str, Any]) -> str:
    """Format an attribute's value as Mesos writes it, and as Marathon's constraints read it.

    The result is text, a number with at most three decimals, sorted ranges such as `[1-2,5-9]`, or
    a sorted set such as `{a,b}`.
    """
    kind = attribute.get("type")
    if kind == "SCALAR":
        return f"{float(attribute['scalar']['value']):.3f}".rstrip("0").rstrip(".")
    if kind == "RANGES":
        ranges = attribute["ranges"].get("range", [])
        pairs = sorted((int(r["begin"]), int(r["end"])) for r in ranges)
        return "[" + ",".join(f"{begin}-{end}" for begin, end in pairs) + "]"
    if kind == "SET":
        return "{" + ",".join(sorted(attribute["set"].get("item", []))) + "}"
    return str(attribute.get("text", {}).get("value", ""))


# The master's maintenance schedule

_MAX_SCHEDULE_BYTES = 64 * 1024 * 1024
"""A schedule of a hundred thousand machines has some ten million bytes."""


@frozen(kw_only=True)
class MachineWindow:
    """The maintenance window of one machine, which is identified by host name, IP or both."""

    hostname: str = ""
    ip: str = ""
    window: Unavailability

    def matches_agent(self, hostname: str, address: str) -> bool:
        """Return whether the agent with this host name and address runs on this machine.

        Host names are compared case-insensitively, as in Mesos.
        """
        name_matches = not self.hostname or self.hostname.lower() == hostname.lower()
        address_matches = not self.ip or self.ip == address
        return bool(self.hostname or self.ip) and name_matches and address_matches


class ScheduleParser:
    """Parses the body of `/maintenance/schedule`.  Call `feed`, and then `result`.

    Both raise KeyError, TypeError or ValueError if the body is not a schedule.
    """

    def __init__(self) -> None:
        self._body = bytearray()

    def feed(self, data: bytes) -> None:
        """Buffer the next bytes of the body."""
        self._body += data
        if len(self._body) > _MAX_SCHEDULE_BYTES:
            raise ValueError(f"the schedule is larger than {_MAX_SCHEDULE_BYTES} bytes")

    def result(self) -> tuple[MachineWindow, ...]:
        """Return the maintenance window of each machine.  Call this after the last `feed`."""
        schedule: Any = json_text.loads(bytes(self._body))
        if not isinstance(schedule, dict):
            raise TypeError("the schedule is not an object")
        return tuple(
            MachineWindow(
                hostname=str(machine.get("hostname", "")),
                ip=str(machine.get("ip", "")),
                window=Unavailability.from_json(window["unavailability"]),
            )
            for window in schedule.get("windows", [])
            for machine in window.get("machine_ids", [])
        )
