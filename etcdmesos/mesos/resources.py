"""Resources as Mesos offers them: scalars, port ranges and volumes, each with its role.

Pure arithmetic: what an offer holds and which part of it a task takes.  Who gets what is decided in
`etcdmesos.cluster.placement.places`.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping
from typing import Any, TypeAlias

from attrs import Factory, evolve, field, frozen

Json: TypeAlias = Mapping[str, Any]


@frozen
class PortRange:
    """Ports `begin` to `end`, both included (0-65535), as in Mesos' Value.Ranges."""

    begin: int
    end: int

    def __len__(self) -> int:
        return max(0, self.end - self.begin + 1)


def _plain(resource: Resource) -> bool:
    tags = resource.tags
    if "revocable" in tags or "disk" in tags:
        return False
    labels = tags.get("reservation", {}).get("labels", {}).get("labels", ())
    return not any(label["key"] == OWNER for label in labels)


OWNER = "etcd-mesos/member"
"""The label of what is reserved for one member."""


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
    plain: bool = field(default=Factory(_plain, takes_self=True), repr=False)
    """Whether a task may take of it that has no claim to it: not of volumes, disks of their own,
    revocable resources, and what is reserved for one member."""

    @classmethod
    def from_json(cls, data: Json) -> Resource:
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
        if self.ranges:
            value = {"range": [{"begin": r.begin, "end": r.end} for r in self.ranges]}
            return {"name": self.name, "type": "RANGES", "ranges": value, **self.tags}
        return {
            "name": self.name,
            "type": "SCALAR",
            "scalar": {"value": self.amount},
            **self.tags,
        }


def total(resources: Iterable[Resource], name: str) -> float:
    """The sum of the plain scalars called `name`, whatever their roles."""
    return sum(r.amount for r in resources if r.name == name and r.plain)


@frozen
class Sums:
    """What several resources hold together, as far as a task may take it.

    Scalars in thousandths, which is what Mesos keeps of them; ports without port 0.
    """

    cpus: int = 0
    mem: int = 0
    disk: int = 0
    ports: int = 0


def sums(resources: Iterable[Resource]) -> Sums:
    """The sums of the plain resources, whatever their roles."""
    held = {"cpus": 0, "mem": 0, "disk": 0}
    ranges: list[PortRange] = []
    for resource in resources:
        if not resource.plain:
            continue
        if resource.name in held:
            held[resource.name] += round(resource.amount * 1000)
        elif resource.name == "ports":
            ranges += resource.ranges
    return Sums(held["cpus"], held["mem"], held["disk"], _count_ports(ranges))


def _count_ports(ranges: list[PortRange]) -> int:
    """How many different ports `ranges` hold, port 0 apart; they may overlap."""
    count, last = 0, 0
    for rng in sorted(ranges, key=_begin) if len(ranges) > 1 else ranges:
        count += max(0, rng.end - max(last, rng.begin - 1))
        last = max(last, rng.end)
    return count


def _begin(rng: PortRange) -> int:
    return rng.begin


def port_ranges(resources: Iterable[Resource]) -> tuple[PortRange, ...]:
    """All offered port ranges, sorted; they need be neither contiguous nor of one role."""
    ranges = [rng for r in resources if r.name == "ports" and r.plain for rng in r.ranges]
    return tuple(sorted(ranges, key=lambda rng: (rng.begin, rng.end)))


def lowest_ports(resources: Iterable[Resource], count: int) -> tuple[int, ...]:
    """The `count` lowest offered ports; fewer when the offer holds fewer.

    Never port 0, which agents may offer and which means "any" to whoever listens on it.
    """
    ports: list[int] = []
    for rng in port_ranges(resources):
        for port in range(max(1, rng.begin), rng.end + 1):
            if len(ports) == count:
                return tuple(ports)
            if port not in ports:
                ports.append(port)
    return tuple(ports)


def without_ports(resources: Iterable[Resource], ports: Collection[int]) -> tuple[Resource, ...]:
    """`resources` as if `ports` were not offered."""
    left: list[Resource] = []
    for resource in resources:
        ranges = resource.ranges
        for port in ports:
            ranges = tuple(part for rng in ranges for part in _split(rng, port))
        if ranges is resource.ranges:
            left.append(resource)
        elif ranges:
            left.append(evolve(resource, ranges=ranges))
    return tuple(left)


def _split(rng: PortRange, port: int) -> list[PortRange]:
    if not rng.begin <= port <= rng.end:
        return [rng]
    parts = [PortRange(rng.begin, port - 1), PortRange(port + 1, rng.end)]
    return [part for part in parts if part.begin <= part.end]


def take_scalar(resources: Iterable[Resource], name: str, amount: float) -> tuple[Resource, ...]:
    """`amount` of the scalar `name`, from as many of `resources` as it needs, reserved ones first.

    Raises ValueError when they hold less.
    """
    missing = amount
    taken: list[Resource] = []
    candidates = [r for r in resources if r.name == name and r.plain and r.amount > 0]
    for resource in sorted(candidates, key=lambda r: r.tags.get("role", "*") == "*"):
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
    """Exactly `ports`, each from the resource that offers it.  Raises ValueError if none does."""
    taken: list[Resource] = []
    wanted = sorted(set(ports))
    for resource in resources:
        if resource.name != "ports" or not resource.plain:
            continue
        here = [p for p in wanted if any(r.begin <= p <= r.end for r in resource.ranges)]
        if here:
            ranges = tuple(PortRange(p, p) for p in here)
            taken.append(evolve(resource, ranges=ranges))
            wanted = [p for p in wanted if p not in here]
    if wanted:
        raise ValueError(f"ports {', '.join(map(str, wanted))} are not offered")
    return tuple(taken)


def subtract_scalars(
    resources: Iterable[Resource], taken: Iterable[Resource]
) -> tuple[Resource, ...]:
    """What is left of the scalars of `resources` once `taken` (a part of them) is gone."""
    left = list(resources)
    for part in taken:
        for index, resource in enumerate(left):
            same = resource.name == part.name and resource.tags == part.tags
            if same and not resource.ranges and resource.amount >= part.amount:
                rest = round(resource.amount - part.amount, 3)
                left[index] = evolve(resource, amount=rest)
                break
    return tuple(left)


# Reservations and persistent volumes of one member.  Mesos offers what is reserved to every
# framework of the role; the labels of a reservation say whose it is, and nobody else takes it.  All
# of this is in the format of frameworks without the capability RESERVATION_REFINEMENT.

PREFIX = OWNER.removesuffix("member")
CONTAINER_PATH = "volume"
"""Where a volume is, seen from the sandbox."""


@frozen(kw_only=True)
class Claim:
    """For whom something is reserved."""

    framework_id: str
    cluster: str
    member: str

    @property
    def volume_id(self) -> str:
        """Of the member's volume; no other one ever has it."""
        return f"{self.member}.{self.framework_id}"

    def to_json(self) -> dict[str, Any]:
        """As labels."""
        texts = {"framework": self.framework_id, "cluster": self.cluster, "member": self.member}
        return {"labels": [{"key": PREFIX + key, "value": text} for key, text in texts.items()]}


def is_offered(role: str, reserved_for: str) -> bool:
    """Whether `role` is offered what is reserved for that one: if it is the same, or below it."""
    return f"{role}/".startswith(f"{reserved_for}/")


def claim_of(resource: Resource) -> Claim | None:
    """For which member `resource` is reserved; None if it is for none."""
    labels = resource.tags.get("reservation", {}).get("labels", {}).get("labels", [])
    texts = {label["key"].removeprefix(PREFIX): label.get("value", "") for label in labels}
    if not {"framework", "cluster", "member"} <= texts.keys():
        return None
    return Claim(framework_id=texts["framework"], cluster=texts["cluster"], member=texts["member"])


def reserved(
    resources: Iterable[Resource], claim: Claim, role: str, principal: str
) -> tuple[Resource, ...]:
    """`resources` reserved for `claim`; as they are if they belong to the role already."""
    by = {"principal": principal} if principal else {}
    reservation = {**by, "labels": claim.to_json()}
    return tuple(
        evolve(resource, tags={**resource.tags, "role": role, "reservation": reservation})
        if resource.tags.get("role", "*") == "*"
        else resource
        for resource in resources
    )


def volume_id(resource: Resource) -> str:
    """The id of the persistent volume that `resource` is; "" if it is none."""
    persistence: Mapping[str, Any] = resource.tags.get("disk", {}).get("persistence", {})
    return str(persistence.get("id", ""))


def as_volume(disk: Resource, claim: Claim, principal: str) -> Resource:
    """The volume that is made of `disk`, which is reserved."""
    by = {"principal": principal} if principal else {}
    volume = {
        "persistence": {"id": claim.volume_id, **by},
        "volume": {"container_path": CONTAINER_PATH, "mode": "RW"},
    }
    return evolve(disk, tags={**disk.tags, "disk": {**disk.tags.get("disk", {}), **volume}})


def mounted(volume: Resource) -> Resource:
    """A volume that exists, to be found where we look for it."""
    disk = volume.tags["disk"]
    where = {**disk.get("volume", {}), "container_path": CONTAINER_PATH}
    return evolve(volume, tags={**volume.tags, "disk": {**disk, "volume": where}})


def without_volume(volume: Resource) -> Resource:
    """The reserved disk that is left once `volume` is destroyed."""
    disk = {key: value for key, value in volume.tags["disk"].items() if key == "source"}
    rest = {key: value for key, value in volume.tags.items() if key != "disk"}
    return evolve(volume, tags={**rest, "disk": disk} if disk else rest)


def released(resource: Resource) -> Resource:
    """What a member's volume or reservation is offered as once it is destroyed and unreserved."""
    tags = (without_volume(resource) if volume_id(resource) else resource).tags
    free = {**{key: value for key, value in tags.items() if key != "reservation"}, "role": "*"}
    return Resource(name=resource.name, amount=resource.amount, ranges=resource.ranges, tags=free)


def merged(resources: Iterable[Resource]) -> tuple[Resource, ...]:
    """`resources` with scalars of the same kind added up, as Mesos offers them."""
    found: list[Resource] = []
    for one in resources:
        whole = one.ranges or one.tags.get("disk", {}).get("source", {}).get("type") == "MOUNT"
        same = (
            i for i, other in enumerate(found) if (other.name, other.tags) == (one.name, one.tags)
        )
        if (index := None if whole else next(same, None)) is None:
            found.append(one)
        else:
            found[index] = evolve(one, amount=found[index].amount + one.amount)
    return tuple(found)


def claimed(resources: Iterable[Resource], claim: Claim) -> tuple[Resource, ...]:
    """What of `resources` is reserved for `claim`, its volume included."""
    return tuple(resource for resource in resources if claim_of(resource) == claim)


def opened(resources: Iterable[Resource], claim: Claim | None) -> tuple[Resource, ...]:
    """`resources`, of which the member of `claim` may take what is reserved for it, too."""
    return tuple(
        evolve(resource, plain=True)
        if not resource.tags.get("disk") and claim_of(resource) == claim
        else resource
        for resource in resources
    )
