"""An offer of one agent's resources, as the master sends it."""

from __future__ import annotations

import math
from collections.abc import Mapping
from typing import Any

from attrs import frozen

from etcdmesos.mesos import json_text
from etcdmesos.mesos.resources import Json, Resource


@frozen(kw_only=True)
class Unavailability:
    """When the agent's machine is down for maintenance, in Unix seconds; for ever if no end was
    given."""

    start: float
    end: float

    @classmethod
    def from_json(cls, data: Json) -> Unavailability:
        start = int(data["start"]["nanoseconds"]) / 1e9
        duration = data.get("duration")
        return cls(
            start=start, end=start + int(duration["nanoseconds"]) / 1e9 if duration else math.inf
        )


@frozen(kw_only=True)
class InverseOffer:
    """Mesos asks that all of ours leaves an agent before its machine goes down."""

    id: str
    agent_id: str
    window: Unavailability

    @classmethod
    def from_json(cls, data: Json) -> InverseOffer:
        """From the v1 API's InverseOffer.  Raises KeyError, TypeError or ValueError on anything
        else, and where it asks for no agent in particular."""
        return cls(
            id=str(data["id"]["value"]),
            agent_id=str(data["agent_id"]["value"]),
            window=Unavailability.from_json(data["unavailability"]),
        )


@frozen(kw_only=True)
class Offer:
    """One offer.  `attributes` are the agent's, as text, the first of each name; `region` and
    `zone` are those of its fault domain, "" if it names none."""

    id: str
    agent_id: str
    hostname: str
    address: str
    resources: tuple[Resource, ...]
    attributes: Mapping[str, str]
    region: str = ""
    zone: str = ""
    unavailability: Unavailability | None = None
    """None: no maintenance is scheduled."""

    @classmethod
    def from_json(cls, data: Json) -> Offer:
        """From the v1 API's Offer.  Raises KeyError, TypeError or ValueError on anything else."""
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
                # Of one name twice, Marathon reads the first.
                a["name"]: _attribute_text(a)
                for a in reversed(data.get("attributes", []))
            },
            region=domain.get("region", {}).get("name", ""),
            zone=domain.get("zone", {}).get("name", ""),
            unavailability=Unavailability.from_json(window) if window else None,
        )


def _attribute_text(attribute: Mapping[str, Any]) -> str:
    """An attribute's value as Marathon's constraints read it, which is how Mesos writes it: text,
    a number with at most three decimals, ranges `[1-2,5-9]` or a set `{a,b}`, both sorted."""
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


# The maintenance schedule of a master: which machines go down, and when

_MOST = 64 * 1024 * 1024
"""Bytes; a hundred thousand machines take some ten millions."""


@frozen(kw_only=True)
class MachineWindow:
    """One machine of the schedule.  Operators name it by host name, address or both."""

    hostname: str = ""
    ip: str = ""
    window: Unavailability

    def is_of(self, hostname: str, address: str) -> bool:
        """Whether an agent that calls itself so runs on it.  Mesos compares host names likewise."""
        by_name = not self.hostname or self.hostname.lower() == hostname.lower()
        by_address = not self.ip or self.ip == address
        return bool(self.hostname or self.ip) and by_name and by_address


class ScheduleReading:
    """Reads `/maintenance/schedule`: `feed` it the body, then ask for the `result`.

    Both raise KeyError, TypeError or ValueError when the body is no schedule.
    """

    def __init__(self) -> None:
        self._body = bytearray()

    def feed(self, data: bytes) -> None:
        """Take in the next bytes of the body."""
        self._body += data
        if len(self._body) > _MOST:
            raise ValueError(f"the schedule is larger than {_MOST} bytes")

    def result(self) -> tuple[MachineWindow, ...]:
        """The machines on it, once all of the body was fed."""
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
