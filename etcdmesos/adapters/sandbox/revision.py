"""The revision of a member's database, read from its file while etcd runs or while it is down."""

from __future__ import annotations

from pathlib import Path

from etcdmesos.adapters.etcd.bbolt_reader import Reader, last_transaction
from etcdmesos.adapters.etcd.facts import facts_in
from etcdmesos.errors import EtcdMesosError
from etcdmesos.etcd.bbolt import NotReadable

_ATTEMPTS = 5


class UnreadableDatabase(EtcdMesosError):
    """The database is missing or damaged, or it changed during every attempt to read it."""


def read_revision(data_directory: Path) -> int:
    """The revision of the last committed transaction.  The write-ahead log may have newer writes.

    Raises UnreadableDatabase.
    """
    try:
        with open(data_directory / "member/snap/db", "rb") as file:
            for _ in range(_ATTEMPTS):
                reader = Reader(file.fileno())
                revision = facts_in(reader).revision
                # bbolt reuses the pages of a transaction only after it has committed another.
                if last_transaction(file.fileno()) == reader.meta:
                    return revision
    except (OSError, NotReadable) as error:
        raise UnreadableDatabase(f"the database cannot be read: {error}") from error
    raise UnreadableDatabase("the database changed while it was read")
