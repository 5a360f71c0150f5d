"""Stores the history beside the record, as named pieces of text.

    DIR/<framework name>/history/<piece>      as files
    /path/<framework name>/history/<piece>    as znodes

No decision depends on the history: a lost or half-written piece only costs some past events.
"""

from __future__ import annotations

import contextlib
import os
from collections.abc import Callable
from pathlib import Path
from typing import Any, Protocol

from kazoo.client import KazooClient
from kazoo.exceptions import KazooException, NodeExistsError, NoNodeError

from etcdmesos.adapters.zookeeper.client import AnswerLost, NotConnected, ZooKeeperSession, words
from etcdmesos.errors import StoreUnavailable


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
