"""This module chooses the disk of an agent on which a member's volume is created."""

from collections.abc import Iterable

from attrs import evolve

from etcdmesos.cluster.state.settings import Settings, VolumeSettings, VolumeType
from etcdmesos.mesos.resources import Resource, claim_of, disk_root, disk_type, volume_id


def volume_capacity(resources: Iterable[Resource], settings: Settings) -> int:
    """Return how many members' volumes fit on the disks in `resources`."""
    volume_settings = settings.volumes
    assert volume_settings is not None
    disks = [disk for disk in resources if _can_hold_volume(disk, volume_settings)]
    if volume_settings.type is VolumeType.MOUNT:
        return len(disks)
    if volume_settings.type is VolumeType.PATH:
        return sum(int(disk.amount // volume_settings.size) for disk in disks)
    # The root disk must hold each member's sandbox as well as its volume.
    return sum(int(disk.amount // (volume_settings.size + settings.disk)) for disk in disks)


def take_volume_disk(
    resources: tuple[Resource, ...], settings: Settings
) -> tuple[Resource | None, tuple[Resource, ...]]:
    """Split `resources` into the disk for a single volume, and the remaining resources.

    The disk is None if volumes are not used.  Raises ValueError if no disk is large enough.
    """
    volume_settings = settings.volumes
    if volume_settings is None:
        return None, resources
    # The root disk must hold the member's sandbox as well as its volume.
    sandbox_size = settings.disk if volume_settings.type is VolumeType.ROOT else 0.0
    for index, disk in enumerate(resources):
        if (
            _can_hold_volume(disk, volume_settings)
            and disk.amount >= volume_settings.size + sandbox_size
        ):
            # Mesos cannot split a MOUNT disk, so the volume takes all of it.
            size = disk.amount if volume_settings.type is VolumeType.MOUNT else volume_settings.size
            rest = evolve(disk, amount=round(disk.amount - size, 3))
            remainder = (rest,) if rest.amount else ()
            remaining_resources = (*resources[:index], *remainder, *resources[index + 1 :])
            return evolve(disk, amount=size), remaining_resources
    raise ValueError(f"no {volume_settings.type.value} disk has {volume_settings.size:g} MiB")


def without_other_disks(resources: tuple[Resource, ...], own_root: str) -> tuple[Resource, ...]:
    """Return `resources` without the PATH and MOUNT disks, except the one at `own_root`.

    Earlier versions did not save that folder.  A single PATH disk is then kept, because a volume
    there has a folder of its own.  A MOUNT disk could be another framework's.
    """
    path_roots = {disk_root(r) for r in resources if disk_type(r) == VolumeType.PATH.value}
    if not own_root and len(path_roots) == 1:
        (own_root,) = path_roots
    return tuple(resource for resource in resources if disk_root(resource) in ("", own_root))


def _can_hold_volume(disk: Resource, volume_settings: VolumeSettings) -> bool:
    """Return whether a volume can be created on `disk`, and no member has reserved it."""
    # `tags` has the other fields of Mesos' Resource message.  A claim is a member's reservation.
    if disk.name != "disk" or "revocable" in disk.tags or claim_of(disk) is not None:
        return False
    return (
        not volume_id(disk)
        and disk_type(disk) == volume_settings.type.value
        and disk.amount >= volume_settings.size
    )
