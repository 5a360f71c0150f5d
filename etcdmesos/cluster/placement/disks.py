"""TODO."""

from __future__ import annotations

from collections.abc import Iterable

from attrs import evolve

from etcdmesos.cluster.state.settings import Settings, VolumeSettings, VolumeType
from etcdmesos.mesos.resources import Resource, claim_of


def disks_for(resources: Iterable[Resource], settings: Settings) -> int:
    """For how many members there is a disk, and room for their sandboxes."""
    wanted = settings.volumes
    assert wanted is not None
    disks = [disk for disk in resources if _fits(disk, wanted)]
    if wanted.type is VolumeType.MOUNT:
        return len(disks)
    if wanted.type is VolumeType.PATH:
        return sum(int(disk.amount // wanted.size) for disk in disks)
    # Volume and sandbox are on the same disk.
    return sum(int(disk.amount // (wanted.size + settings.disk)) for disk in disks)


def cut_disk(
    resources: tuple[Resource, ...], settings: Settings
) -> tuple[Resource | None, tuple[Resource, ...]]:
    """(the disk for one volume, what is left of `resources`); (None, all) if no volume is wanted.

    Raises ValueError if no disk has room.
    """
    wanted = settings.volumes
    if wanted is None:
        return None, resources
    beside = settings.disk if wanted.type is VolumeType.ROOT else 0.0
    for index, disk in enumerate(resources):
        if _fits(disk, wanted) and disk.amount >= wanted.size + beside:
            size = disk.amount if wanted.type is VolumeType.MOUNT else wanted.size
            rest = evolve(disk, amount=round(disk.amount - size, 3))
            left = (rest,) if rest.amount else ()
            return evolve(disk, amount=size), (*resources[:index], *left, *resources[index + 1 :])
    raise ValueError(f"no {wanted.type.value} disk has {wanted.size:g} MiB")


def _fits(disk: Resource, wanted: VolumeSettings) -> bool:
    """Whether a volume can be created on `disk`, and no member has reserved it."""
    if disk.name != "disk" or "revocable" in disk.tags or claim_of(disk) is not None:
        return False
    if "provider_id" in disk.tags:
        return False  # managed by a CSI plugin: Mesos creates volumes there in another way
    about = disk.tags.get("disk", {})
    kind = str(about.get("source", {}).get("type", VolumeType.ROOT.value)).lower()
    return "persistence" not in about and kind == wanted.type.value and disk.amount >= wanted.size
