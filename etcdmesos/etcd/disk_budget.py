"""How a member's disk is divided between programs, the write-ahead log, the database and a reseed.

The default quota, the checks at start-up, the finding and the executor all use these figures.  All
sizes are in bytes.
"""

from collections.abc import Iterable
from typing import Self

from attrs import evolve, frozen

MEBIBYTE = 1024 * 1024
PROGRAMS_BYTES = 96 * MEBIBYTE
"""The space that etcd, etcdutl, and the executor with its Python take in the sandbox."""
LOG_FILE_BYTES = 64_000_000
NEW_LOG_BYTES = 2 * LOG_FILE_BYTES
"""etcd allocates the current file of its log and the next one in advance."""
DEFAULT_KEPT_LOG_FILES = 5
"""How many files etcd keeps by default, even if a raft snapshot has replaced them."""
RECENT_LOG_SHARE = 1 / 8
"""The share of the disk for the log entries since the last raft snapshot."""
_MAX_KEPT_LOG_SHARE = 3 / 8
"""etcd keeps fewer than DEFAULT_KEPT_LOG_FILES if they would take more of the disk than this."""
MARGIN_BYTES = 16 * MEBIBYTE
"""The executor leaves this much space free when it writes a copy."""
_SPARE_BYTES = 48 * MEBIBYTE
"""This space is for log messages, and for files that exceed their nominal size."""
_DATABASE_COPIES = 3
"""A reseed needs space for the member's database, its newest snapshot, and the file that the
current step writes: a copy that applies the log's tail, an extended snapshot, a backup, or the
seed.  Older snapshots are deleted."""


def disk_needed_to_run(database: int) -> int:
    """Return the disk space that etcd needs to start on a database of `database` bytes."""
    return database + NEW_LOG_BYTES


@frozen(kw_only=True)
class DiskBudget:
    """The disk that a member's data is on."""

    size: int
    is_volume: bool = False
    max_wals: int = 0
    """The value of etcd's --max-wals option, or 0 if the operator has not set it."""

    @classmethod
    def of(cls, sandbox: float, volume: float, options: Iterable[str] = ()) -> Self:
        """Return the budget of the volume, or of the sandbox if `volume` is 0.

        Both sizes are in MiB.  `options` are etcd's command-line options.
        """
        split_options = (option.lstrip("-").partition("=") for option in options)
        option_values = {name: value for name, _, value in split_options}
        max_wals = option_values.get("max-wals", "")
        return cls(
            size=int((volume or sandbox) * MEBIBYTE),
            is_volume=bool(volume),
            max_wals=int(max_wals) if max_wals.isdecimal() else 0,
        )

    @property
    def flag(self) -> str:
        """Return the scheduler's flag that sets the size of this disk."""
        return "-volume-size" if self.is_volume else "-sandbox-disk-limit"

    @property
    def kept_log_files(self) -> int:
        """Return how many log files etcd keeps, besides the one that it allocates in advance."""
        if self.max_wals:
            return self.max_wals
        files_that_fit = int(self._kept_log_bytes) // LOG_FILE_BYTES
        return max(1, min(DEFAULT_KEPT_LOG_FILES, files_that_fit - 1))

    @property
    def _kept_log_bytes(self) -> float:
        """Return the space for the log files that etcd keeps, and the one allocated in advance."""
        if self.max_wals:
            return (self.max_wals + 1) * LOG_FILE_BYTES
        return min((DEFAULT_KEPT_LOG_FILES + 1) * LOG_FILE_BYTES, self.size * _MAX_KEPT_LOG_SHARE)

    @property
    def largest_database(self) -> int:
        """Return the largest database size that leaves room for a reseed and a full raft log.

        The result is negative if the disk is too small for any database.
        """
        program_bytes = 0 if self.is_volume else PROGRAMS_BYTES  # programs are in the sandbox
        log_bytes = max(self._kept_log_bytes, self.size * RECENT_LOG_SHARE + NEW_LOG_BYTES)
        seed_log_bytes = NEW_LOG_BYTES  # the reseeded etcd allocates a log of its own
        overhead = program_bytes + log_bytes + seed_log_bytes + MARGIN_BYTES + _SPARE_BYTES
        bytes_per_copy = int(self.size - overhead) // _DATABASE_COPIES
        return bytes_per_copy // MEBIBYTE * MEBIBYTE  # rounded down to whole MiB

    def flag_to_fit(self, database: int) -> str:
        """Return `FLAG=SIZE` for a disk on which a database of `database` bytes can be reseeded."""
        disk = self
        # Only a part of any added space goes to the database, so grow the disk until it fits.
        while (missing := database - disk.largest_database) > 0:
            disk = evolve(disk, size=(disk.size + missing) // MEBIBYTE * MEBIBYTE + MEBIBYTE)
        return f"{self.flag}={disk.size // MEBIBYTE}MB"
