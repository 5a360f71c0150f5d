"""Pure functions that add, subtract, compare, parse and render Mesos resources.

Scalars are integer thousandths, because Mesos keeps that precision, and because floats drift when
tasks come and go for a week.

Resources are keyed by their "kind".  The kind of a plain unreserved resource is its name.  The kind
of a reservation, a volume or a separate disk is a `TaggedKind`.  The allocator tracks allocation
roles, so they are not stored here.
"""

import json
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from itertools import pairwise

from etcdmesos.local_mesos.model.process import Json, JsonView

Range = tuple[int, int]

# The order in which Mesos' `mesos-agent --resources=ports;cpus;mem;disk` lists them.
_NAME_ORDER = ("ports", "cpus", "mem", "disk")
_NON_TAG_FIELDS = frozenset({"name", "type", "scalar", "ranges", "set", "allocation_info"})

UNRESERVED_ROLE = "*"
"""The role for which nothing can be reserved."""


class TaggedKind(str):
    """A resource's name, with the tags (role, reservation, disk) that set it apart from others.

    The tags have the format that frameworks without RESERVATION_REFINEMENT use.
    """

    __slots__ = ("name", "tags")
    name: str
    tags: JsonView

    @classmethod
    def of(cls, name: str, tags: JsonView) -> TaggedKind:
        """Build a resource's key from its name and its `tags` (role, reservation and disk).

        Keys compare as in Mesos, which ignores where a volume is mounted.
        """
        compared_tags = dict(tags)
        if disk := compared_tags.get("disk"):
            compared_tags["disk"] = {key: disk[key] for key in ("source",) if key in disk}
            compared_tags["disk"]["id"] = disk.get("persistence", {}).get("id", "")
        tagged = cls(f"{name} {json.dumps(compared_tags, sort_keys=True)}")
        tagged.name = name
        tagged.tags = tags
        return tagged


def name_of(kind: str) -> str:
    """Return the name, such as `cpus`, in the resource key `kind`."""
    return kind.name if isinstance(kind, TaggedKind) else kind


def role_of(kind: str) -> str:
    """Return the role for which the resource with the key `kind` is reserved, or "*"."""
    if not isinstance(kind, TaggedKind):
        return UNRESERVED_ROLE
    return str(kind.tags.get("role", UNRESERVED_ROLE))


def volume_id_of(kind: str) -> str:
    """Return the persistence ID in the resource key `kind`, or "" if it is not a volume."""
    if not isinstance(kind, TaggedKind):
        return ""
    return str(kind.tags.get("disk", {}).get("persistence", {}).get("id", ""))


def _merge_ranges(ranges: Iterable[Range]) -> tuple[Range, ...]:
    """Sort inclusive (begin, end) ranges, and join those that overlap or touch."""
    merged: list[Range] = []
    for begin, end in sorted(ranges):
        if merged and begin <= merged[-1][1] + 1:
            last_begin, last_end = merged[-1]
            merged[-1] = (last_begin, max(end, last_end))
        else:
            merged.append((begin, end))
    return tuple(merged)


def _subtract_range(ranges: tuple[Range, ...], removed: Range) -> tuple[Range, ...]:
    """Return the inclusive `ranges` without `removed`, which may split one of them in two."""
    removed_begin, removed_end = removed
    remaining: list[Range] = []
    for begin, end in ranges:
        if removed_end < begin or removed_begin > end:
            remaining.append((begin, end))
            continue
        if begin < removed_begin:
            remaining.append((begin, removed_begin - 1))
        if end > removed_end:
            remaining.append((removed_end + 1, end))
    return tuple(remaining)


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
        for kind, added in other.ranges.items():
            ranges[kind] = _merge_ranges((*ranges.get(kind, ()), *added))
        return Resources(scalars, ranges)

    def __sub__(self, other: Resources) -> Resources:
        """Subtract `other`.  No amount goes below zero."""
        scalars = dict(self.scalars)
        for kind, amount in other.scalars.items():
            scalars[kind] = max(0, scalars.get(kind, 0) - amount)
        ranges = dict(self.ranges)
        for kind, removed in other.ranges.items():
            remaining = ranges.get(kind, ())
            for removed_range in removed:
                remaining = _subtract_range(remaining, removed_range)
            ranges[kind] = remaining
        return Resources(
            {kind: amount for kind, amount in scalars.items() if amount},
            {kind: remaining for kind, remaining in ranges.items() if remaining},
        )

    def contains(self, other: Resources) -> bool:
        """Return whether these resources include all of `other`."""
        for kind, amount in other.scalars.items():
            if amount > self.scalars.get(kind, 0):
                return False
        for kind, wanted in other.ranges.items():
            own = self.ranges.get(kind, ())
            for begin, end in wanted:
                if not any(own_begin <= begin and end <= own_end for own_begin, own_end in own):
                    return False
        return True

    def is_empty(self) -> bool:
        """Return whether there are no resources at all."""
        return not any(self.scalars.values()) and not any(self.ranges.values())

    def scalar(self, name: str) -> float:
        """Return the total amount of the scalar resource `name`, whether reserved or not."""
        # Scalars are stored in thousandths.
        return sum(n for kind, n in self.scalars.items() if name_of(kind) == name) / 1000

    def sorted_keys(self) -> list[str]:
        """Return the resource keys in Mesos' order, with plain unreserved resources first."""

        def sort_key(kind: str) -> tuple[bool, int, str]:
            name = name_of(kind)
            return (
                isinstance(kind, TaggedKind),
                # Rank 9 puts custom resources after the standard ones.
                _NAME_ORDER.index(name) if name in _NAME_ORDER else 9,
                kind,
            )

        return sorted([*self.scalars, *self.ranges], key=sort_key)

    def allocatable_to(self, role: str) -> Resources:
        """Return the resources that are unreserved or reserved for `role`."""
        return self._with_roles(role, UNRESERVED_ROLE)

    @property
    def reserved(self) -> dict[str, Resources]:
        """Return the reserved resources, by role."""
        kinds = (*self.scalars, *self.ranges)
        return {
            role: self._with_roles(role)
            for role in sorted({*map(role_of, kinds)} - {UNRESERVED_ROLE})
        }

    @property
    def unreserved(self) -> Resources:
        """Return the resources that are not reserved for any role."""
        return self._with_roles(UNRESERVED_ROLE)

    def _with_roles(self, *roles: str) -> Resources:
        """Return the resources that are reserved for one of `roles`; "*" selects the unreserved."""
        # Fast path: all keys are plain names, so nothing is reserved.
        if not any(isinstance(kind, TaggedKind) for kind in (*self.scalars, *self.ranges)):
            return self if UNRESERVED_ROLE in roles else NONE
        return Resources(
            {kind: amount for kind, amount in self.scalars.items() if role_of(kind) in roles},
            {kind: ranges for kind, ranges in self.ranges.items() if role_of(kind) in roles},
        )

    def volume_ids(self) -> frozenset[str]:
        """Return the IDs of the persistent volumes among these resources."""
        return frozenset(filter(None, map(volume_id_of, self.scalars)))


NONE = Resources()


def total(parts: Iterable[Resources]) -> Resources:
    """Return the sum of all parts."""
    result = NONE
    for part in parts:
        result = result + part
    return result


# From JSON and to it.


def parse(resources: Iterable[JsonView]) -> Resources:
    """Parse a JSON list of `Resource`.  Scalars become thousandths, which is Mesos' precision.

    Raises ValueError for types other than scalar and ranges.
    """
    scalars: dict[str, int] = {}
    ranges: dict[str, tuple[Range, ...]] = {}
    for resource in resources:
        key = _resource_key(resource)
        type_ = resource.get("type")
        if type_ == "SCALAR":
            amount = round(float(resource["scalar"]["value"]) * 1000)
            scalars[key] = scalars.get(key, 0) + amount
        elif type_ == "RANGES":
            ranges[key] = _merge_ranges((*ranges.get(key, ()), *_parse_ranges(resource)))
        else:
            raise ValueError(f"Invalid resource type {type_}")
    return Resources(scalars, ranges)


def tags_of(resource: JsonView) -> Json:
    """Return a JSON resource's qualifying fields ("tags"), such as role, reservation and disk.

    `reservations` is converted to the older `role` and `reservation` fields.
    """
    tags = {key: value for key, value in resource.items() if key not in _NON_TAG_FIELDS}
    for reservation in tags.pop("reservations", ()):
        rest = {k: v for k, v in reservation.items() if k not in ("type", "role")}
        tags["role"] = reservation.get("role", UNRESERVED_ROLE)
        if reservation.get("type") != "STATIC":
            tags["reservation"] = rest
    if tags.get("role") == UNRESERVED_ROLE:
        del tags["role"]
    return tags


def _resource_key(resource: JsonView) -> str:
    """Return a JSON resource's key: its name, with any role, reservation and disk fields."""
    name = str(resource.get("name", ""))
    tags = tags_of(resource)
    return TaggedKind.of(name, tags) if tags else name


def _parse_ranges(item: JsonView) -> list[Range]:
    ranges = item.get("ranges", {}).get("range", [])
    return [(int(bounds["begin"]), int(bounds["end"])) for bounds in ranges]


def render(resources: Resources, *, role: str | None = None, allocated: bool = False) -> list[Json]:
    """Return the resources as a JSON list of `Resource`.

    If `role` is set, unreserved resources get the explicit role "*".  If `allocated` is set too,
    each resource gets an `allocation_info` that names `role`.
    """
    rendered: list[Json] = []
    for kind in resources.sorted_keys():
        item: Json = {"name": name_of(kind)}
        if kind in resources.ranges:
            item["type"] = "RANGES"
            pairs = [{"begin": begin, "end": end} for begin, end in resources.ranges[kind]]
            item["ranges"] = {"range": pairs}
        else:
            item["type"] = "SCALAR"
            item["scalar"] = {"value": resources.scalars[kind] / 1000}
        if role is not None:
            item["role"] = UNRESERVED_ROLE
        if isinstance(kind, TaggedKind):
            item.update(kind.tags)
        if role is not None and allocated:
            item["allocation_info"] = {"role": role}
        rendered.append(item)
    return rendered


def format_scalar(value: float) -> str:
    """Format a scalar as Mesos does, without trailing zeros."""
    return f"{value:.3f}".rstrip("0").rstrip(".")


def format_duration(seconds: float) -> str:
    """Format a duration as Mesos does: `4secs`, `15mins`, `1.5secs`."""
    for size, unit in ((604800, "weeks"), (86400, "days"), (3600, "hrs"), (60, "mins")):
        if seconds >= size and seconds % size == 0:
            return f"{int(seconds // size)}{unit}"
    if 0 < seconds < 1:
        return f"{format_scalar(seconds * 1000)}ms"
    return f"{format_scalar(seconds)}secs"


def _range_text(ranges: tuple[Range, ...], separator: str) -> str:
    return "[" + separator.join(f"{begin}-{end}" for begin, end in ranges) + "]"


def describe(resources: Resources, role: str) -> str:
    """Format resources as in Mesos' messages: `cpus(allocated: *):1; mem(allocated: *):1024`."""
    parts = []
    for kind in resources.sorted_keys():
        if kind in resources.ranges:
            value = _range_text(resources.ranges[kind], ", ")
        else:
            value = format_scalar(resources.scalars[kind] / 1000)
        owner_role = role_of(kind)
        reserved = (
            "" if owner_role == UNRESERVED_ROLE else f"(reservations: [(DYNAMIC,{owner_role})])"
        )
        volume = f"[{volume_id_of(kind)}]" if volume_id_of(kind) else ""
        parts.append(f"{name_of(kind)}(allocated: {role}){reserved}{volume}:{value}")
    return "; ".join(parts)


def summary(resources: Resources) -> Json:
    """Return the short form that /state uses, like `{"disk":0.0,"mem":0.0,"gpus":0.0,...}`."""
    result: Json = {name: resources.scalar(name) for name in ("disk", "mem", "gpus", "cpus")}
    ranges: dict[str, tuple[Range, ...]] = {}
    for kind in resources.sorted_keys():
        if kind in resources.ranges:
            name = name_of(kind)
            ranges[name] = _merge_ranges((*ranges.get(name, ()), *resources.ranges[kind]))
            result[name] = _range_text(ranges[name], ", ")
        else:
            result[name_of(kind)] = resources.scalar(name_of(kind))
    return result


def allocated_to(resources: Iterable[JsonView], role: str) -> list[Json]:
    """Return the JSON resources, with `role` as the allocation role wherever none is set."""
    allocated = {"role": role}
    return [
        {**item, "allocation_info": item.get("allocation_info", allocated)} for item in resources
    ]


# Validation


def validation_error(tasks: Iterable[JsonView]) -> str | None:
    """Return the error for the first invalid resource of these tasks or their executors, if any."""
    for task in tasks:
        for item in (*task.get("resources", []), *task.get("executor", {}).get("resources", [])):
            if reason := _resource_error(item):
                return f"Resource '{_format_resource(item)}' is invalid: {reason}"
    return None


def _resource_error(item: JsonView) -> str | None:
    """Return Mesos' error message for an invalid JSON resource, or None if it is valid."""
    value_type = item["type"]
    value_fields = {name for name in ("scalar", "ranges", "set") if name in item}
    if not item["name"]:
        return "Empty resource name"
    if value_type == "TEXT":
        return "Unsupported resource type"
    if value_fields != {value_type.lower()}:
        return f"Invalid {value_type.lower()} resource"
    if value_type == "SCALAR":
        value = float(item["scalar"]["value"])
        # Mesos keeps three decimals.  It accepts 0, but not a value that only rounds to 0.
        return "Invalid scalar resource: value <= 0" if value and round(value * 1000) <= 0 else None
    if value_type == "RANGES":
        pairs = sorted(_parse_ranges(item))
        if any(begin > end for begin, end in pairs):
            return "Invalid ranges resource: begin > end"
        if any(end >= next_begin for (_, end), (next_begin, _) in pairwise(pairs)):
            return "Invalid ranges resource: overlapping ranges"
    return None


def _format_resource(item: JsonView) -> str:
    role = item.get("allocation_info", {}).get("role")
    name = item["name"] if role is None else f"{item['name']}(allocated: {role})"
    if item["type"] == "SCALAR":
        return f"{name}:{format_scalar(float(item.get('scalar', {}).get('value', 0)))}"
    if item["type"] == "SET":
        return f"{name}:{{{', '.join(item.get('set', {}).get('item', []))}}}"
    return f"{name}:{_range_text(tuple(_parse_ranges(item)), ', ')}"
