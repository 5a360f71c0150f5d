"""Arithmetic on the resources that Mesos offers: scalars, port ranges, reservations and volumes.

These functions compute what an offer holds, and which part of it a task takes.
`etcdmesos.cluster.placement.places` decides which member gets which offer.
"""

import re
from collections.abc import Collection, Iterable, Mapping
from typing import Any

from attrs import Factory, evolve, field, frozen

type Json = Mapping[str, Any]


@frozen
class PortRange:
    """Ports `begin` to `end`, both included (0-65535), as in Mesos' Value.Ranges."""

    begin: int
    end: int

    def __len__(self) -> int:
        return max(0, self.end - self.begin + 1)


def _is_usable_by_any_task(resource: Resource) -> bool:
    """Return False for revocable resources, volumes, separate disks and members' reservations."""
    mesos_fields = resource.tags
    if "revocable" in mesos_fields or "disk" in mesos_fields:
        return False
    if "reservation" not in mesos_fields:
        return True
    labels = mesos_fields["reservation"].get("labels", {}).get("labels", ())
    return not any(label["key"] == MEMBER_LABEL for label in labels)


MEMBER_LABEL = "etcd-mesos/member"
"""The key of the label that marks a reservation for a member."""


@frozen(kw_only=True)
class Resource:
    """One resource of an offer.

    A scalar has `amount` (cpus in cores, mem and disk in MiB); `ports` has `ranges`.  `tags` are
    the fields that must be handed back unchanged for the master to take it (role, reservations,
    allocation_info, disk), as (key, value) pairs of the original JSON.
    """

    name: str
    amount: float = 0.0
    ranges: tuple[PortRange, ...] = ()
    tags: Json
    usable: bool = field(default=Factory(_is_usable_by_any_task, takes_self=True), repr=False)
    """Whether any of our tasks may use it.  This is False for volumes, separate disks, revocable
    resources, and resources that are reserved for a member."""

    @classmethod
    def from_json(cls, data: Json) -> Resource:
        """Parse a Resource of the v1 API.  `tags` keeps its role, reservation and other fields."""
        tags = {k: v for k, v in data.items() if k not in ("name", "type", "scalar", "ranges")}
        if data.get("type") == "RANGES":
            ranges = data.get("ranges", {}).get("range", [])
            return cls(
                name=data["name"],
                ranges=tuple(PortRange(int(r["begin"]), int(r["end"])) for r in ranges),
                tags=tags,
            )
        amount = float(data.get("scalar", {}).get("value", 0.0))
        return cls(name=data["name"], amount=amount, tags=tags)

    def to_json(self) -> dict[str, Any]:
        """Return the Resource for the v1 API, with the role, reservation and so on from `tags`."""
        if self.ranges:
            value = {"range": [{"begin": r.begin, "end": r.end} for r in self.ranges]}
            return {"name": self.name, "type": "RANGES", "ranges": value, **self.tags}
        return {
            "name": self.name,
            "type": "SCALAR",
            "scalar": {"value": self.amount},
            **self.tags,
        }


def scalar_total(resources: Iterable[Resource], name: str) -> float:
    """Return the sum of the scalars called `name` that any task may use, across all roles."""
    return sum(r.amount for r in resources if r.name == name and r.usable)


@frozen
class ResourceTotals:
    """The totals of the resources that any task may use.

    Scalars are in thousandths, which is the precision of Mesos.  `ports` is a count that excludes
    port 0.
    """

    cpus: int = 0
    mem: int = 0
    disk: int = 0
    ports: int = 0


def resource_totals(resources: Iterable[Resource]) -> ResourceTotals:
    """Return the totals of the resources that any task may use, across all roles."""
    thousandths = {"cpus": 0, "mem": 0, "disk": 0}
    ranges: list[PortRange] = []
    for resource in resources:
        if not resource.usable:
            continue
        if resource.name in thousandths:
            thousandths[resource.name] += round(resource.amount * 1000)
        elif resource.name == "ports":
            ranges += resource.ranges
    return ResourceTotals(
        thousandths["cpus"], thousandths["mem"], thousandths["disk"], _count_ports(ranges)
    )


def _count_ports(ranges: list[PortRange]) -> int:
    """Return the number of distinct ports other than 0 in `ranges`, which may overlap."""
    count = 0
    highest_counted = 0
    for span in sorted(ranges, key=_begin) if len(ranges) > 1 else ranges:
        first_uncounted = max(span.begin, highest_counted + 1)
        count += max(0, span.end - first_uncounted + 1)
        highest_counted = max(highest_counted, span.end)
    return count


def _begin(span: PortRange) -> int:
    return span.begin


def port_ranges(resources: Iterable[Resource]) -> tuple[PortRange, ...]:
    """Return the sorted port ranges that any task may use.  They may have gaps, and mix roles."""
    ranges = [span for r in resources if r.name == "ports" and r.usable for span in r.ranges]
    return tuple(sorted(ranges, key=lambda span: (span.begin, span.end)))


def lowest_ports(resources: Iterable[Resource], count: int) -> tuple[int, ...]:
    """Return the `count` lowest offered ports, or fewer if there are not enough.

    Port 0 is skipped.  An agent may offer it, but to a listening socket it means "any port".
    """
    ports: list[int] = []
    for span in port_ranges(resources):
        for port in range(max(1, span.begin), span.end + 1):
            if len(ports) == count:
                return tuple(ports)
            if port not in ports:
                ports.append(port)
    return tuple(ports)


def without_ports(resources: Iterable[Resource], ports: Collection[int]) -> tuple[Resource, ...]:
    """Return `resources` with `ports` removed from their ranges."""
    remaining: list[Resource] = []
    for resource in resources:
        ranges = resource.ranges
        for port in ports:
            ranges = tuple(part for span in ranges for part in _remove_port(span, port))
        if ranges is resource.ranges:
            remaining.append(resource)  # it is a scalar, or there are no ports to remove
        elif ranges:
            remaining.append(evolve(resource, ranges=ranges))
    return tuple(remaining)


def _remove_port(span: PortRange, port: int) -> list[PortRange]:
    """Return the parts of `span` that remain when `port` is removed."""
    if not span.begin <= port <= span.end:
        return [span]
    parts = [PortRange(span.begin, port - 1), PortRange(port + 1, span.end)]
    return [part for part in parts if part.begin <= part.end]


def take_scalar(resources: Iterable[Resource], name: str, amount: float) -> tuple[Resource, ...]:
    """Return parts of `resources` that add up to `amount` of the scalar `name`.

    Reserved resources are used first.  Raises ValueError if there is not enough.
    """
    missing = amount
    taken: list[Resource] = []
    candidates = [r for r in resources if r.name == name and r.usable and r.amount > 0]
    reserved_first = sorted(candidates, key=lambda r: r.tags.get("role", "*") == "*")
    for resource in reserved_first:
        if missing <= 0:
            break
        part = min(resource.amount, missing)
        taken.append(evolve(resource, amount=part))
        # Mesos keeps three decimals of a scalar; anything finer is float noise.
        missing = round(missing - part, 3)
    if missing > 0:
        raise ValueError(f"{amount} {name} wanted, {round(amount - missing, 3)} offered")
    return tuple(taken)


def take_ports(resources: Iterable[Resource], ports: Iterable[int]) -> tuple[Resource, ...]:
    """Return exactly `ports`, each as a part of the resource that offers it.

    Raises ValueError if a port is not offered.
    """
    taken: list[Resource] = []
    wanted = sorted(set(ports))
    for resource in resources:
        if resource.name != "ports" or not resource.usable:
            continue
        offered = [port for port in wanted if _has_port(resource, port)]
        if offered:
            ranges = tuple(PortRange(port, port) for port in offered)
            taken.append(evolve(resource, ranges=ranges))
            wanted = [port for port in wanted if port not in offered]
    if wanted:
        raise ValueError(f"ports {', '.join(map(str, wanted))} are not offered")
    return tuple(taken)


def _has_port(resource: Resource, port: int) -> bool:
    return any(span.begin <= port <= span.end for span in resource.ranges)


def subtract_scalars(
    resources: Iterable[Resource], taken: Iterable[Resource]
) -> tuple[Resource, ...]:
    """Return `resources` with the scalar amounts in `taken` subtracted."""
    remaining = list(resources)
    for part in taken:
        for index, resource in enumerate(remaining):
            # `tags` has the resource's other Mesos fields, such as its role and reservation.
            same_kind = resource.name == part.name and resource.tags == part.tags
            if same_kind and not resource.ranges and resource.amount >= part.amount:
                rest = round(resource.amount - part.amount, 3)
                remaining[index] = evolve(resource, amount=rest)
                break
    return tuple(remaining)


# Reservations and persistent volumes of one member.  Mesos offers a reservation to every framework
# of the role, so its labels name the member that owns it, and no other member uses it.  The JSON is
# in the format for frameworks without the RESERVATION_REFINEMENT capability.

LABEL_PREFIX = MEMBER_LABEL.removesuffix("member")
CONTAINER_PATH = "volume"
"""The path at which a volume is mounted, relative to the sandbox."""
_CLUSTER_PATH_PREFIX = "etcd-mesos-cluster-"
_MEMBER_VOLUME_ID = re.compile(r"(etcd-[0-9]+)\.(.+)")
_SIZE = re.compile(r"cpus:([0-9]{1,15});mem:([0-9]{1,15});disk:([0-9]{1,15})")


@frozen(kw_only=True)
class Claim:
    """Identifies the member that owns a reservation or a volume."""

    framework_id: str
    cluster: str = field(eq=False)
    """Empty if the resource does not name it.  The framework's ID alone tells clusters apart."""
    member: str
    size: ResourceTotals | None = field(default=None, eq=False, repr=False)
    """The whole reservation, of which Mesos may offer a part.  Older reservations lack it."""

    @property
    def volume_id(self) -> str:
        """Return the ID of the member's volume, which no other volume ever has."""
        return f"{self.member}.{self.framework_id}"

    def to_json(self) -> dict[str, Any]:
        """Return the reservation labels that name the owning framework, cluster and member."""
        values = {"framework": self.framework_id, "cluster": self.cluster, "member": self.member}
        if self.size is not None:
            values["size"] = f"cpus:{self.size.cpus};mem:{self.size.mem};disk:{self.size.disk}"
        return {
            "labels": [{"key": LABEL_PREFIX + key, "value": value} for key, value in values.items()]
        }


def role_can_use(role: str, reserved_for: str) -> bool:
    """Return whether Mesos offers resources that are reserved for `reserved_for` to `role`.

    It does so if `role` is the same role, or a descendant of it.
    """
    return f"{role}/".startswith(f"{reserved_for}/")


def claim_of(resource: Resource) -> Claim | None:
    """Return the member of any cluster that owns this volume or reservation, or None.

    A volume's ID decides, because a reservation that an operator has made lacks our labels.
    """
    labelled = _claim_in_labels(resource)
    if not volume_id(resource):
        return labelled
    if (match := _MEMBER_VOLUME_ID.fullmatch(volume_id(resource))) is None:
        return None
    path = resource.tags["disk"].get("volume", {}).get("container_path", "")
    cluster = path.partition(_CLUSTER_PATH_PREFIX)[2]
    claim = Claim(framework_id=match[2], cluster=cluster, member=match[1])
    return labelled if labelled == claim else claim


def claims_in(resources: Iterable[Resource]) -> list[Claim]:
    """Return the owners of those `resources` that belong to a member."""
    return list(filter(None, map(claim_of, resources)))


def _claim_in_labels(resource: Resource) -> Claim | None:
    if "reservation" not in resource.tags:
        return None
    labels = resource.tags["reservation"].get("labels", {}).get("labels", [])
    values = {label["key"].removeprefix(LABEL_PREFIX): label.get("value", "") for label in labels}
    if not {"framework", "cluster", "member"} <= values.keys():
        return None
    size = _SIZE.fullmatch(values.get("size", ""))
    return Claim(
        framework_id=values["framework"],
        cluster=values["cluster"],
        member=values["member"],
        size=ResourceTotals(*map(int, size.groups())) if size else None,
    )


def as_reserved(
    resources: Iterable[Resource], claim: Claim, role: str, principal: str
) -> tuple[Resource, ...]:
    """Return `resources` with the unreserved ones marked as reserved for the member in `claim`."""
    principal_field = {"principal": principal} if principal else {}
    reservation = {**principal_field, "labels": claim.to_json()}
    return tuple(
        evolve(resource, tags={**resource.tags, "role": role, "reservation": reservation})
        if resource.tags.get("role", "*") == "*"
        else resource
        for resource in resources
    )


def volume_id(resource: Resource) -> str:
    """Return the ID of the persistent volume `resource`, or "" if it is not a volume."""
    persistence: Mapping[str, Any] = resource.tags.get("disk", {}).get("persistence", {})
    return str(persistence.get("id", ""))


def disk_type(disk: Resource) -> str:
    """Return "root", "path" or "mount", for the kind of the agent's disk that `disk` is on."""
    return str(disk.tags.get("disk", {}).get("source", {}).get("type", "root")).lower()


def disk_root(disk: Resource) -> str:
    """Return the folder of a PATH or MOUNT disk, or "" for the agent's root disk."""
    source = disk.tags.get("disk", {}).get("source", {})
    return str(source.get(disk_type(disk), {}).get("root", ""))


def as_volume(disk: Resource, claim: Claim, principal: str) -> Resource:
    """Return the reserved `disk`, marked as the persistent volume of the member in `claim`."""
    principal_field = {"principal": principal} if principal else {}
    # Without our labels, only the path can name the cluster.  Mesos keeps the path with which a
    # volume was created, and lets each task choose another.
    path = CONTAINER_PATH if claim_of(disk) else _CLUSTER_PATH_PREFIX + claim.cluster
    volume = {
        "persistence": {"id": claim.volume_id, **principal_field},
        "volume": {"container_path": path, "mode": "RW"},
    }
    return evolve(disk, tags={**disk.tags, "disk": {**disk.tags.get("disk", {}), **volume}})


def with_mount_point(volume: Resource) -> Resource:
    """Return `volume` with its mount point set to CONTAINER_PATH."""
    disk = volume.tags["disk"]
    mount = {**disk.get("volume", {}), "container_path": CONTAINER_PATH}
    return evolve(volume, tags={**volume.tags, "disk": {**disk, "volume": mount}})


def without_volume(volume: Resource) -> Resource:
    """Return the reserved disk that remains after `volume` is destroyed."""
    # Of Mesos' DiskInfo, only `source` outlasts the volume.  It names a PATH or MOUNT disk.
    disk = {key: value for key, value in volume.tags["disk"].items() if key == "source"}
    other_tags = {key: value for key, value in volume.tags.items() if key != "disk"}
    return evolve(volume, tags={**other_tags, "disk": disk} if disk else other_tags)


def as_unreserved(resource: Resource) -> Resource:
    """Return `resource` as Mesos will offer it once its member has released it."""
    # `tags` has the resource's other Mesos fields, such as its role and reservation.
    plain = without_volume(resource) if volume_id(resource) else resource
    tags = plain.tags
    if claim_of(plain):  # an operator's reservation stays
        tags = {**{key: value for key, value in tags.items() if key != "reservation"}, "role": "*"}
    return Resource(name=resource.name, amount=resource.amount, ranges=resource.ranges, tags=tags)


def merge_scalars(resources: Iterable[Resource]) -> tuple[Resource, ...]:
    """Return `resources` with like scalars added up, as Mesos offers them."""
    result: list[Resource] = []
    for resource in resources:
        index = _index_to_merge_into(result, resource)
        if index is None:
            result.append(resource)
        else:
            result[index] = evolve(resource, amount=result[index].amount + resource.amount)
    return tuple(result)


def _index_to_merge_into(candidates: list[Resource], resource: Resource) -> int | None:
    """Return the index of the scalar to which `resource` can be added, or None.

    Both must have the same name and `tags`: role, reservation and disk info.
    """
    if resource.ranges:
        return None  # not a scalar
    if disk_type(resource) == "mount":
        return None  # such a disk can only be used whole
    for index, other in enumerate(candidates):
        if (other.name, other.tags) == (resource.name, resource.tags):
            return index
    return None


def claimed_resources(resources: Iterable[Resource], claim: Claim) -> tuple[Resource, ...]:
    """Return the resources that are reserved for the member in `claim`, including its volume."""
    return tuple(resource for resource in resources if claim_of(resource) == claim)


def with_claim_usable(resources: Iterable[Resource], claim: Claim | None) -> tuple[Resource, ...]:
    """Return `resources`, with the reservations of the member in `claim` marked as usable.

    A member's reservation is normally not usable, so that no other member takes it.  Volumes and
    separate disks are unchanged.
    """
    return tuple(
        evolve(resource, usable=True)
        if not resource.tags.get("disk") and claim_of(resource) == claim
        else resource
        for resource in resources
    )
