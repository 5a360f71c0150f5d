"""The quota that follows from the flags for a member's disk, and the checks of those flags."""

from collections.abc import Sequence
from typing import NamedTuple

from etcdmesos import units
from etcdmesos.errors import BadUsage
from etcdmesos.etcd.disk_budget import MEBIBYTE, NEW_LOG_BYTES, PROGRAMS_BYTES, DiskBudget
from etcdmesos.etcd.members import ETCD_DEFAULT_QUOTA

_MIN_SANDBOX_BYTES = PROGRAMS_BYTES + NEW_LOG_BYTES + 6 * MEBIBYTE
_MIN_VOLUME_BYTES = NEW_LOG_BYTES + 30 * MEBIBYTE
"""An empty member, and a small database."""
_SMALL_QUOTA_BYTES = 20 * MEBIBYTE
"""The default quota is not lowered below this to make room for a reseed."""


class Quota(NamedTuple):
    """etcd's quota on a disk."""

    disk: DiskBudget
    size: int
    earlier_default: int = 0
    """See `Settings.earlier_quota_bytes`."""

    def warnings(self) -> list[str]:
        """Warn if a reseed may not fit on the disk.  It is no error: agents may not limit it."""
        if self.size <= self.disk.largest_database:
            return []
        warning = (
            f"a reseed of a full database ({self.size / MEBIBYTE:.0f} MiB) may not fit on a "
            f"member's disk: set {self.disk.flag_to_fit(self.size)} or more"
        )
        return [warning]


def quota(sandbox: float, volume: float, chosen: str | None, options: Sequence[str] = ()) -> Quota:
    """Return the quota for a sandbox and a volume (0 for none) with these sizes in MiB.

    `chosen` is the value of quota-backend-bytes, and `options` are etcd's other options.  Raises
    BadUsage.
    """
    # If the data is on a volume, the sandbox holds only the programs.
    min_sandbox_bytes = PROGRAMS_BYTES if volume else _MIN_SANDBOX_BYTES
    _require_disk_size("-sandbox-disk-limit", sandbox, min_sandbox_bytes)
    if volume:
        _require_disk_size("-volume-size", volume, _MIN_VOLUME_BYTES)
    disk = DiskBudget.of(sandbox, volume, options)
    if chosen is not None:
        # Allow a quarter of the disk at most, because a reseed needs space for copies of the data.
        return Quota(disk, _parse_quota(chosen, disk.size // 4, disk.flag))
    # By default, leave room for a reseed, but never exceed the default of earlier releases.
    old_release_default = _earlier_default(disk)
    # On a tiny disk, room for a reseed would leave none for the database, hence the minimum.
    size = max(disk.largest_database, _SMALL_QUOTA_BYTES)
    return Quota(disk, min(old_release_default, size), earlier_default=old_release_default)


def _earlier_default(disk: DiskBudget) -> int:
    """Return the default etcd quota of earlier releases, which caps the current default.

    The numbers must stay as released: a quarter of the disk, or a third of what an empty member
    leaves free.  An empty member takes more of a sandbox, which also holds the programs.
    """
    empty_member_bytes = (128 if disk.is_volume else 200) * MEBIBYTE
    return min(ETCD_DEFAULT_QUOTA, disk.size // 4, (disk.size - empty_member_bytes) // 3)


def _require_disk_size(flag: str, mebibytes: float, needed_bytes: int) -> None:
    """Raise BadUsage if the disk size in `flag` is less than `needed_bytes` bytes."""
    if mebibytes < (least := needed_bytes // MEBIBYTE):
        raise BadUsage(
            f"{flag}={mebibytes:g}MB is too small for an empty member: set at least {least}MB"
        )


def _parse_quota(value: str, max_bytes: int, flag: str) -> int:
    """Parse etcd's quota, up to `max_bytes` bytes.  `flag` sets the disk size that limits it."""
    try:
        chosen = units.size(value, "b")
    except ValueError:
        chosen = 0
    if not 0 < chosen <= max_bytes or chosen != int(chosen):
        raise BadUsage(
            f"-etcd-option=quota-backend-bytes={value}: must be 1 to {max_bytes} bytes "
            "(a size such as 512MB also works).  "
            f"The limit is a quarter of {flag}, because a reseed needs space "
            "for copies of the data"
        )
    return int(chosen)
