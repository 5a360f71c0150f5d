"""The record in this process' memory, for a scheduler without `-zk-framework-persist`; and the
history, which lies beside the record in files or in ZooKeeper.

Several stores may share one MemoryPlace, each a session of its own, as several schedulers share a
znode.  What is kept is the encoded record: nothing passes here that a real store would refuse.
"""

from __future__ import annotations

import contextlib
import os
import threading
from collections.abc import Callable
from pathlib import Path
from typing import Any, Protocol

from attrs import define, field
from kazoo.client import KazooClient
from kazoo.exceptions import KazooException, NodeExistsError, NoNodeError

from etcdmesos.adapters.zookeeper.client import (
    AnswerLost,
    NotConnected,
    ZooKeeperSession,
    words,
)
from etcdmesos.cluster.state.codec import decode, encode
from etcdmesos.cluster.state.record import Record
from etcdmesos.errors import SaveConflict, StoreUnavailable


@define
class MemoryPlace:
    """What sessions share: the stored bytes and how often they were written."""

    data: bytes | None = None
    version: int = 0
    aside: list[bytes] = field(factory=list)
    """What was put aside, oldest first."""
    lock: threading.Lock = field(factory=threading.Lock, repr=False)


class MemoryStore:
    """A RecordStore on `place`, by default on one that nobody else knows."""

    def __init__(self, place: MemoryPlace | None = None) -> None:
        self._place = MemoryPlace() if place is None else place
        # A session that has loaded nothing takes the place for empty, as the other stores do.
        self._seen = 0
        self._found: int | None = None
        """What it may archive: the last version that it read or wrote, even an unreadable one."""
        self._closed = False

    def load(self) -> Record | None:
        """The stored record, None if there never was one.  Raises RecordUnreadable."""
        self._refuse_if_closed()
        with self._place.lock:
            data, version = self._place.data, self._place.version
        self._found = version
        record = None if data is None else decode(data)
        self._seen = version
        return record

    def save(self, record: Record, /) -> None:
        """Keep `record` in place of what this session last saw.  Raises SaveConflict."""
        self._refuse_if_closed()
        data = encode(record)
        with self._place.lock:
            self._require(self._seen)
            self._place.data = data
            self._place.version += 1
            self._seen = self._found = self._place.version

    def delete(self) -> None:
        """Forget the record this session last saw.  Raises SaveConflict."""
        self._refuse_if_closed()
        with self._place.lock:
            self._require(self._seen)
            self._empty()

    def put_aside(self) -> str:
        """Keep what is stored as another entry of `aside`; returns its name."""
        self._refuse_if_closed()
        with self._place.lock:
            if self._place.data is None:
                raise StoreUnavailable("there is no record to archive")
            if self._found is not None:
                self._require(self._found)
            self._place.aside.append(self._place.data)
            self._empty()
            return f"aside {len(self._place.aside)}"

    def _require(self, version: int) -> None:
        if self._place.version != version:
            raise SaveConflict("the record was changed by another process: it has to be read again")

    def _empty(self) -> None:
        self._place.data = None
        self._place.version += 1
        self._seen = self._place.version

    def close(self) -> None:
        """End the session; the place keeps what it holds."""
        self._closed = True

    def _refuse_if_closed(self) -> None:
        if self._closed:
            raise StoreUnavailable("the record store is closed")


# Where the history is kept, beside the record: pieces of text, each with a name.
#
# DIR/<framework name>/history/<piece>      as files
# /path/<framework name>/history/<piece>    as znodes
#
# Nothing depends on it: a piece that is lost or half written costs some lines of the past.


class HistoryStore(Protocol):
    """Every method raises StoreUnavailable, and may take some seconds."""

    def names(self) -> list[str]:
        """Of all pieces, sorted."""
        ...

    def read(self, name: str) -> bytes:
        """A piece; empty if it is gone."""
        ...

    def write(self, name: str, data: bytes) -> None:
        """Make a piece, or replace all of it."""
        ...

    def remove(self, name: str) -> None:
        """Take a piece away, if it is there."""
        ...

    def dissolve(self) -> None:
        """Take away all pieces, and what they were in."""
        ...


class FileHistory:
    """As files; the folder is made with the first one."""

    def __init__(self, directory: Path, framework_name: str, folder: str = "history") -> None:
        """The arguments are as in FileStore."""
        self._folder = directory / framework_name / folder

    def names(self) -> list[str]:
        try:
            return sorted(path.name for path in self._folder.iterdir() if path.suffix != ".new")
        except FileNotFoundError:
            return []
        except OSError as error:
            raise _no_file(self._folder, error) from error

    def read(self, name: str) -> bytes:
        try:
            return (self._folder / name).read_bytes()
        except FileNotFoundError:
            return b""
        except OSError as error:
            raise _no_file(self._folder / name, error) from error

    def write(self, name: str, data: bytes) -> None:
        path = self._folder / name
        new = path.with_suffix(".new")
        try:
            self._folder.mkdir(mode=0o700, exist_ok=True)
            with open(os.open(new, os.O_WRONLY | os.O_CREAT | os.O_TRUNC, 0o600), "wb") as file:
                file.write(data)
                file.flush()
                os.fsync(file.fileno())
            new.rename(path)
        except OSError as error:
            raise _no_file(path, error) from error

    def remove(self, name: str) -> None:
        try:
            (self._folder / name).unlink(missing_ok=True)
        except OSError as error:
            raise _no_file(self._folder / name, error) from error

    def dissolve(self) -> None:
        for name in self.names():
            self.remove(name)
        with contextlib.suppress(OSError):
            self._folder.rmdir()


def _no_file(path: Path, error: OSError) -> StoreUnavailable:
    return StoreUnavailable(f"{path}: {error.strerror or error}")


class ZooKeeperHistory:
    """As znodes, with the access control of the record."""

    def __init__(
        self, session: ZooKeeperSession, path: str, framework_name: str, folder: str = "history"
    ) -> None:
        """The arguments are as in ZooKeeperStore."""
        self._session = session
        self._folder = f"{path}/{framework_name}/{folder}"

    def names(self) -> list[str]:
        found = self._ask(lambda client: client.get_children_async(self._folder))
        return sorted(found or [])

    def read(self, name: str) -> bytes:
        found = self._ask(lambda client: client.get_async(f"{self._folder}/{name}"))
        return b"" if found is None else bytes(found[0])

    def write(self, name: str, data: bytes) -> None:
        znode = f"{self._folder}/{name}"
        if self._ask(lambda client: client.set_async(znode, data)) is None:
            self._ask(lambda client: client.create_async(znode, data, makepath=True))

    def remove(self, name: str) -> None:
        self._ask(lambda client: client.delete_async(f"{self._folder}/{name}"))

    def dissolve(self) -> None:
        for name in self.names():
            self.remove(name)
        self._ask(lambda client: client.delete_async(self._folder))

    def _ask(self, request: Callable[[KazooClient], Any]) -> Any:
        """The answer; None if there is no such znode, or there is one already."""
        try:
            return self._session.ask(request)
        except (NoNodeError, NodeExistsError):
            return None
        except (AnswerLost, NotConnected, KazooException) as error:
            raise StoreUnavailable(f"{self._folder}: {words(error)}") from error
