"""These functions read a member's database file, while etcd runs or while it is down."""

from __future__ import annotations

import json
from collections.abc import Callable
from pathlib import Path
from typing import TypeVar

from etcdmesos.adapters.etcd_files.bbolt_reader import Reader, read_newest_meta
from etcdmesos.adapters.etcd_files.facts import read_facts
from etcdmesos.errors import EtcdMesosError
from etcdmesos.etcd import buckets
from etcdmesos.etcd.bbolt import NotReadable
from etcdmesos.etcd.members import ListedMember

_ATTEMPTS = 5
T = TypeVar("T")


class UnreadableDatabase(EtcdMesosError):
    """The database is missing or damaged, or it changed during every attempt to read it."""


def read_revision(data_directory: Path) -> int:
    """Return the revision of the last committed transaction.  Raises UnreadableDatabase.

    The write-ahead log may have newer writes.
    """
    return _read(data_directory, lambda reader: read_facts(reader).revision)


def read_members(data_directory: Path) -> tuple[ListedMember, ...]:
    """Return the member list of the last committed transaction.  Raises UnreadableDatabase."""
    entries = _read(data_directory, lambda reader: list(reader.entries(buckets.MEMBERS)))
    try:
        return tuple(
            ListedMember(
                id=f"{fields['id']:016x}",
                name=fields.get("name", ""),
                peer_urls=tuple(fields["peerURLs"]),
                client_urls=tuple(fields.get("clientURLs", ())),
                learner=bool(fields.get("isLearner")),
            )
            for fields in (json.loads(value) for _, value in entries)
        )
    except (KeyError, TypeError, ValueError) as error:
        raise UnreadableDatabase(f"the member list is damaged: {error!r}") from error


def _read(data_directory: Path, extract: Callable[[Reader], T]) -> T:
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
