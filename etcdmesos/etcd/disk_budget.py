"""How a member's disk is divided between programs, the write-ahead log, the database and a reseed.

The default quota, the checks at start-up, the finding and the executor all use these figures.  All
sizes are in bytes.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Self

from attrs import evolve, frozen

MEBIBYTE = 1024 * 1024
PROGRAMS = 96 * MEBIBYTE
"""In the sandbox: etcd, etcdutl, and the executor with its Python."""
LOG_FILE = 64_000_000
NEW_LOG = 2 * LOG_FILE
"""etcd allocates the current file of its log and the next one in advance."""
LOG_FILES = 5
"""How many files etcd keeps by default, even if a raft snapshot has replaced them."""
RECENT_SHARE = 1 / 8
"""Of the disk, for the entries since the last raft snapshot."""
_KEPT_SHARE = 3 / 8
"""etcd keeps fewer than LOG_FILES if they would take more of the disk than this."""
MARGIN = 16 * MEBIBYTE
"""What the executor leaves free when it writes a copy."""
_SPARE = 48 * MEBIBYTE
"""For log messages, and for files that exceed their nominal size."""
_COPIES = 3
"""The member's database, its newest snapshot, and what the present step of a reseed writes: a copy
that applies the log's tail, an extended snapshot, a backup, or the seed.  Older snapshots go."""


def to_run(database: int) -> int:
    """What a copy or a seed needs to run on a database of this size."""
    return database + NEW_LOG


@frozen(kw_only=True)
class DiskBudget:
    """The disk that a member's data is on."""

    size: int
    is_volume: bool = False
    max_wals: int = 0
    """etcd's option of that name, if the operator has set it."""

    @classmethod
    def of(cls, sandbox: float, volume: float, options: Iterable[str] = ()) -> Self:
        """For a sandbox and a volume (0 for none) of so many MiB, and these options of etcd."""
        values = dict(option.lstrip("-").partition("=")[::2] for option in options)
        files = values.get("max-wals", "")
        return cls(
            size=int((volume or sandbox) * MEBIBYTE),
            is_volume=bool(volume),
            max_wals=int(files) if files.isdecimal() else 0,
        )

    @property
    def flag(self) -> str:
        """The scheduler's flag that sets the size."""
        return "-volume-size" if self.is_volume else "-sandbox-disk-limit"

    @property
    def log_files(self) -> int:
        """How many files of its log etcd keeps, beside the one that it allocates in advance."""
        return self.max_wals or max(1, min(LOG_FILES, int(self._kept_log) // LOG_FILE - 1))

    @property
    def _kept_log(self) -> float:
        if self.max_wals:
            return (self.max_wals + 1) * LOG_FILE
        return min((LOG_FILES + 1) * LOG_FILE, self.size * _KEPT_SHARE)

    @property
    def largest_database(self) -> int:
        """The largest that can be reseeded once the log is full; negative if none can."""
        log = max(self._kept_log, self.size * RECENT_SHARE + NEW_LOG)
        used = (0 if self.is_volume else PROGRAMS) + log + NEW_LOG + MARGIN + _SPARE
        return int(self.size - used) // _COPIES // MEBIBYTE * MEBIBYTE

    def enlarged_for(self, database: int) -> str:
        """The flag with a size at which that database can be reseeded."""
        disk = self
        while (missing := database - disk.largest_database) > 0:
            disk = evolve(disk, size=(disk.size + missing) // MEBIBYTE * MEBIBYTE + MEBIBYTE)
        return f"{self.flag}={disk.size // MEBIBYTE}MB"
