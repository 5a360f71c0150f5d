"""Arithmetic on Mesos' resources: add, subtract, contain; from JSON and to it.  Pure.

Amounts are thousandths held as integers, because that is the precision Mesos itself keeps and
because floats drift when tasks come and go for a week.  What is free for everybody goes by its
name; what is reserved, a volume or on a disk of its own is `Tagged`.  Roles of an allocation are
not kept here: who got the resources is the allocator's business.
"""

from __future__ import annotations

import json
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from itertools import pairwise

from etcdmesos.local_mesos.model.process import Json, Like

Range = tuple[int, int]

# The order in which Mesos' `mesos-agent --resources=ports;cpus;mem;disk` lists them.
_ORDER = ("ports", "cpus", "mem", "disk")
_AMOUNTS = frozenset({"name", "type", "scalar", "ranges", "set", "allocation_info"})

EVERYBODY = "*"
"""The role for which nothing can be reserved."""


class Tagged(str):
    """A name, and what tells this resource from others of that name, in the format of frameworks
    without RESERVATION_REFINEMENT."""

    __slots__ = ("name", "tags")
    name: str
    tags: Like

    @classmethod
    def of(cls, name: str, tags: Like) -> Tagged:
        """As Mesos compares them: where a volume is mounted does not matter."""
        same = dict(tags)
        if disk := same.get("disk"):
            same["disk"] = {key: disk[key] for key in ("source",) if key in disk}
            same["disk"]["id"] = disk.get("persistence", {}).get("id", "")
        tagged = cls(f"{name} {json.dumps(same, sort_keys=True)}")
        tagged.name, tagged.tags = name, tags
        return tagged


def name_of(kind: str) -> str:
    """`cpus` and so on."""
    return kind.name if isinstance(kind, Tagged) else kind


def role_of(kind: str) -> str:
    """For whom it is reserved."""
    return str(kind.tags.get("role", EVERYBODY)) if isinstance(kind, Tagged) else EVERYBODY


def volume_of(kind: str) -> str:
    """The id of the persistent volume that it is; "" if it is none."""
    if not isinstance(kind, Tagged):
        return ""
    return str(kind.tags.get("disk", {}).get("persistence", {}).get("id", ""))


def _merge(ranges: Iterable[Range]) -> tuple[Range, ...]:
    merged: list[Range] = []
    for begin, end in sorted(ranges):
        if merged and begin <= merged[-1][1] + 1:
            merged[-1] = (merged[-1][0], max(end, merged[-1][1]))
        else:
            merged.append((begin, end))
    return tuple(merged)


def _without(ranges: tuple[Range, ...], taken: Range) -> tuple[Range, ...]:
    left: list[Range] = []
    for begin, end in ranges:
        if taken[1] < begin or taken[0] > end:
            left.append((begin, end))
            continue
        if begin < taken[0]:
            left.append((begin, taken[0] - 1))
        if end > taken[1]:
            left.append((taken[1] + 1, end))
    return tuple(left)


@dataclass(frozen=True)
class Resources:
    """Scalars in thousandths, and ranges, by their kind."""

    scalars: Mapping[str, int] = field(default_factory=dict)
    ranges: Mapping[str, tuple[Range, ...]] = field(default_factory=dict)

    def __add__(self, other: Resources) -> Resources:
        scalars = dict(self.scalars)
        for kind, amount in other.scalars.items():
            scalars[kind] = scalars.get(kind, 0) + amount
        ranges = dict(self.ranges)
        for kind, given in other.ranges.items():
            ranges[kind] = _merge((*ranges.get(kind, ()), *given))
        return Resources(scalars, ranges)

    def __sub__(self, other: Resources) -> Resources:
        """What is left; never below nothing."""
        scalars = dict(self.scalars)
        for kind, amount in other.scalars.items():
            scalars[kind] = max(0, scalars.get(kind, 0) - amount)
        ranges = dict(self.ranges)
        for kind, taken in other.ranges.items():
            left = ranges.get(kind, ())
            for one in taken:
                left = _without(left, one)
            ranges[kind] = left
        return Resources(
            {kind: amount for kind, amount in scalars.items() if amount},
            {kind: left for kind, left in ranges.items() if left},
        )

    def contains(self, other: Resources) -> bool:
        """Is all of `other` in here?"""
        for kind, amount in other.scalars.items():
            if amount > self.scalars.get(kind, 0):
                return False
        for kind, wanted in other.ranges.items():
            have = self.ranges.get(kind, ())
            if not all(any(b <= begin and end <= e for b, e in have) for begin, end in wanted):
                return False
        return True

    def empty(self) -> bool:
        """Nothing at all?"""
        return not any(self.scalars.values()) and not any(self.ranges.values())

    def scalar(self, name: str) -> float:
        """The amount of a scalar resource, whatever its kind; 0.0 if there is none."""
        return sum(n for kind, n in self.scalars.items() if name_of(kind) == name) / 1000

    def kinds(self) -> list[str]:
        """Those present, in Mesos' order: what is free for everybody comes first."""

        def place(kind: str) -> tuple[bool, int, str]:
            name = name_of(kind)
            return isinstance(kind, Tagged), _ORDER.index(name) if name in _ORDER else 9, kind

        return sorted([*self.scalars, *self.ranges], key=place)

    def open_to(self, role: str) -> Resources:
        """What of it a framework may have in this role."""
        return self._those(role, EVERYBODY)

    @property
    def reserved(self) -> dict[str, Resources]:
        """By role, what is reserved for it."""
        kinds = (*self.scalars, *self.ranges)
        return {role: self._those(role) for role in sorted({*map(role_of, kinds)} - {EVERYBODY})}

    @property
    def unreserved(self) -> Resources:
        """What is free for everybody."""
        return self._those(EVERYBODY)

    def _those(self, *roles: str) -> Resources:
        if not any(isinstance(kind, Tagged) for kind in (*self.scalars, *self.ranges)):
            return self if EVERYBODY in roles else NONE
        return Resources(
            {kind: amount for kind, amount in self.scalars.items() if role_of(kind) in roles},
            {kind: ranges for kind, ranges in self.ranges.items() if role_of(kind) in roles},
        )

    def volumes(self) -> frozenset[str]:
        """The ids of the persistent volumes in it."""
        return frozenset(filter(None, map(volume_of, self.scalars)))


NONE = Resources()


def total(parts: Iterable[Resources]) -> Resources:
    """The sum of all parts."""
    result = NONE
    for part in parts:
        result = result + part
    return result


# From JSON and to it.


def parse(resources: Iterable[Like]) -> Resources:
    """Read a repeated `Resource` in JSON; ValueError for what is neither scalar nor ranges."""
    scalars: dict[str, int] = {}
    ranges: dict[str, tuple[Range, ...]] = {}
    for resource in resources:
        kind, type_ = _kind(resource), resource.get("type")
        if type_ == "SCALAR":
            amount = round(float(resource["scalar"]["value"]) * 1000)
            scalars[kind] = scalars.get(kind, 0) + amount
        elif type_ == "RANGES":
            ranges[kind] = _merge((*ranges.get(kind, ()), *_pairs(resource)))
        else:
            raise ValueError(f"Invalid resource type {type_}")
    return Resources(scalars, ranges)


def tags_of(resource: Like) -> Json:
    """What tells a resource in JSON from others of its name."""
    tags = {key: value for key, value in resource.items() if key not in _AMOUNTS}
    for reservation in tags.pop("reservations", ()):
        rest = {k: v for k, v in reservation.items() if k not in ("type", "role")}
        tags["role"] = reservation.get("role", EVERYBODY)
        if reservation.get("type") != "STATIC":
            tags["reservation"] = rest
    if tags.get("role") == EVERYBODY:
        del tags["role"]
    return tags


def _kind(resource: Like) -> str:
    name, tags = str(resource.get("name", "")), tags_of(resource)
    return Tagged.of(name, tags) if tags else name


def _pairs(item: Like) -> list[Range]:
    given = item.get("ranges", {}).get("range", [])
    return [(int(one["begin"]), int(one["end"])) for one in given]


def render(resources: Resources, *, role: str | None = None, allocated: bool = False) -> list[Json]:
    """Write a repeated `Resource`; `role` adds for whom each is reserved, `allocated` adds
    allocation_info as well."""
    rendered: list[Json] = []
    for kind in resources.kinds():
        item: Json = {"name": name_of(kind)}
        if kind in resources.ranges:
            item["type"] = "RANGES"
            pairs = [{"begin": begin, "end": end} for begin, end in resources.ranges[kind]]
            item["ranges"] = {"range": pairs}
        else:
            item["type"] = "SCALAR"
            item["scalar"] = {"value": resources.scalars[kind] / 1000}
        if role is not None:
            item["role"] = EVERYBODY
        if isinstance(kind, Tagged):
            item.update(kind.tags)
        if role is not None and allocated:
            item["allocation_info"] = {"role": role}
        rendered.append(item)
    return rendered


def number(value: float) -> str:
    """A scalar as Mesos prints it: no zeros at the end."""
    return f"{value:.3f}".rstrip("0").rstrip(".")


def duration(seconds: float) -> str:
    """As Mesos prints a Duration: `4secs`, `15mins`, `1.5secs`."""
    for size, unit in ((604800, "weeks"), (86400, "days"), (3600, "hrs"), (60, "mins")):
        if seconds >= size and seconds % size == 0:
            return f"{int(seconds // size)}{unit}"
    if 0 < seconds < 1:
        return f"{number(seconds * 1000)}ms"
    return f"{number(seconds)}secs"


def _range_text(ranges: tuple[Range, ...], separator: str) -> str:
    return "[" + separator.join(f"{begin}-{end}" for begin, end in ranges) + "]"


def describe(resources: Resources, role: str) -> str:
    """The text in Mesos' messages: `cpus(allocated: *):1; mem(allocated: *):1024`."""
    parts = []
    for kind in resources.kinds():
        if kind in resources.ranges:
            value = _range_text(resources.ranges[kind], ", ")
        else:
            value = number(resources.scalars[kind] / 1000)
        for_whom = role_of(kind)
        reserved = "" if for_whom == EVERYBODY else f"(reservations: [(DYNAMIC,{for_whom})])"
        volume = f"[{volume_of(kind)}]" if volume_of(kind) else ""
        parts.append(f"{name_of(kind)}(allocated: {role}){reserved}{volume}:{value}")
    return "; ".join(parts)


def summary(resources: Resources) -> Json:
    """The short object of /state: `{"disk":0.0,"mem":0.0,"gpus":0.0,"cpus":0.0}` and more."""
    result: Json = {name: resources.scalar(name) for name in ("disk", "mem", "gpus", "cpus")}
    ranges: dict[str, tuple[Range, ...]] = {}
    for kind in resources.kinds():
        if kind in resources.ranges:
            name = name_of(kind)
            ranges[name] = _merge((*ranges.get(name, ()), *resources.ranges[kind]))
            result[name] = _range_text(ranges[name], ", ")
        else:
            result[name_of(kind)] = resources.scalar(name_of(kind))
    return result


def allocated_to(resources: Iterable[Like], role: str) -> list[Json]:
    """The resources of a task or executor with the role they were allocated to filled in."""
    allocated = {"role": role}
    return [{**one, "allocation_info": one.get("allocation_info", allocated)} for one in resources]


# What Mesos refuses


def error(tasks: Iterable[Like]) -> str | None:
    """Why nothing of what is launched together can be, or None; one bad resource is enough."""
    for task in tasks:
        for item in (*task.get("resources", []), *task.get("executor", {}).get("resources", [])):
            if why := _invalid(item):
                return f"Resource '{_text(item)}' is invalid: {why}"
    return None


def _invalid(item: Like) -> str | None:
    kind = item["type"]
    given = {name for name in ("scalar", "ranges", "set") if name in item}
    if not item["name"]:
        return "Empty resource name"
    if kind == "TEXT":
        return "Unsupported resource type"
    if given != {kind.lower()}:
        return f"Invalid {kind.lower()} resource"
    if kind == "SCALAR":
        value = float(item["scalar"]["value"])
        return "Invalid scalar resource: value <= 0" if value and round(value * 1000) <= 0 else None
    if kind == "RANGES":
        pairs = sorted(_pairs(item))
        if any(begin > end for begin, end in pairs):
            return "Invalid ranges resource: begin > end"
        if any(one[1] >= other[0] for one, other in pairwise(pairs)):
            return "Invalid ranges resource: overlapping ranges"
    return None


def _text(item: Like) -> str:
    role = item.get("allocation_info", {}).get("role")
    name = item["name"] if role is None else f"{item['name']}(allocated: {role})"
    if item["type"] == "SCALAR":
        return f"{name}:{number(float(item.get('scalar', {}).get('value', 0)))}"
    if item["type"] == "SET":
        return f"{name}:{{{', '.join(item.get('set', {}).get('item', []))}}}"
    return f"{name}:{_range_text(tuple(_pairs(item)), ', ')}"
