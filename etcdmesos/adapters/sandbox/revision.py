"""These functions read a member's database file, while etcd runs or while it is down."""

from collections.abc import Callable
from pathlib import Path

from etcdmesos.adapters.etcd_files.bbolt_reader import Reader, read_newest_meta
from etcdmesos.adapters.etcd_files.facts import read_facts
from etcdmesos.errors import EtcdMesosError
from etcdmesos.etcd import buckets
from etcdmesos.etcd.bbolt import NotReadable

_ATTEMPTS = 5


class UnreadableDatabase(EtcdMesosError):
    """The database is missing or damaged, or it changed during every attempt to read it."""


def read_revision(data_directory: Path) -> int:
    """Return the revision of the last committed transaction.  Raises UnreadableDatabase.

    The write-ahead log may have newer writes.
    """
    return _read(data_directory, lambda reader: read_facts(reader).revision)


def read_applied_index(data_directory: Path) -> int:
    """Return the raft index of the last applied entry, or 0.  Raises UnreadableDatabase."""
    meta = read_bucket(data_directory, buckets.META)
    return int.from_bytes(meta.get(buckets.CONSISTENT_INDEX, b""), "big")


def read_bucket(data_directory: Path, bucket: bytes) -> dict[bytes, bytes]:
    """Return the entries of a small bucket.  Raises UnreadableDatabase."""
    return _read(data_directory, lambda reader: dict(reader.entries(bucket)))


def _read[T](data_directory: Path, extract: Callable[[Reader], T]) -> T:
    """Apply `extract` to the database, and retry if etcd commits a transaction meanwhile."""
    try:
        with open(data_directory / "member/snap/db", "rb") as file:
            for _ in range(_ATTEMPTS):
                reader = Reader(file.fileno())
                result = extract(reader)
                # bbolt reuses the pages of a transaction only after it has committed another.
                if read_newest_meta(file.fileno()) == reader.meta:
                    return result
    except (OSError, NotReadable) as error:
        raise UnreadableDatabase(f"the database cannot be read: {error}") from error
    raise UnreadableDatabase("the database changed while it was read")
