"""How a member's disk is divided between programs, the write-ahead log and the database."""

from __future__ import annotations

from etcdmesos import units
from etcdmesos.errors import BadUsage
from etcdmesos.etcd.members import ETCD_DEFAULT_QUOTA

MEBIBYTE = 1024 * 1024
PROGRAMS = 72
"""MiB in the sandbox for etcd, etcdutl, and the executor with its Python."""
WRITE_AHEAD_LOG = 128
"""MiB beside the data: etcd allocates the current log file and the next one in advance."""
SPARE = 24
"""MiB that each disk needs beyond these, for a small database or for log messages."""
COPIES = 3
"""During a reseed the disk holds the old database, a snapshot and the new database."""


def quota(sandbox: float, volume: float, given: str | None) -> int:
    """etcd's quota in bytes, for a sandbox and a volume (0 for none) of so many MiB.  `given` is
    the value of the option quota-backend-bytes.  Raises BadUsage if a disk is too small."""
    if volume:
        _check("sandbox-disk-limit", sandbox, PROGRAMS)
        flag, disk, empty = "volume-size", volume, WRITE_AHEAD_LOG
    else:
        flag, disk, empty = "sandbox-disk-limit", sandbox, PROGRAMS + WRITE_AHEAD_LOG
    _check(flag, disk, empty)
    most = int(disk * MEBIBYTE / 4)
    if given is not None:
        return _chosen(given, most, flag)
    return min(ETCD_DEFAULT_QUOTA, most, int((disk - empty) * MEBIBYTE / COPIES))


def _check(flag: str, disk: float, empty: int) -> None:
    if disk < empty + SPARE:
        raise BadUsage(
            f"-{flag}={disk:g}MB is too small: an empty member needs about {empty}MB; set at least "
            f"{empty + SPARE}MB"
        )


def _chosen(value: str, most: int, flag: str) -> int:
    try:
        chosen = units.size(value, "b")
    except ValueError:
        chosen = 0
    if not 0 < chosen <= most or chosen != int(chosen):
        raise BadUsage(
            f"-etcd-option=quota-backend-bytes={value}: must be 1 to {most} bytes (a size such as "
            f"512MB also works).  The limit is a quarter of -{flag}, because a reseed needs space "
            "for copies of the data"
        )
    return int(chosen)
