"""Stores the history beside the record, as named pieces of text.

    DIR/<framework name>/history/<piece>      as files
    /path/<framework name>/history/<piece>    as znodes

No decision depends on the history: a lost or half-written piece only costs some past events.
"""

import contextlib
from collections.abc import Callable
from pathlib import Path
from typing import Any, Protocol

from kazoo.client import KazooClient
from kazoo.exceptions import KazooException, NodeExistsError, NoNodeError

from etcdmesos.adapters.zookeeper.client import (
    AnswerLost,
    NotConnected,
    ZooKeeperSession,
    describe_zk_error,
)
from etcdmesos.errors import StoreUnavailable
from etcdmesos.statemachine.file_sync import make_folder, replacing, sync


class HistoryStore(Protocol):
    """A folder of named pieces of data.  Each method may block, and raises StoreUnavailable."""

    def names(self) -> list[str]:
        """Return the sorted names of all pieces (files or znodes) in this store."""
        ...

    def read(self, name: str) -> bytes:
        """Return the data stored under `name`, or b"" if there is none."""
        ...

    def write(self, name: str, data: bytes) -> None:
        """Store `data` under `name`, replacing any earlier data."""
        ...

    def remove(self, name: str) -> None:
        """Delete the data stored under `name`, if there is any."""
        ...

    def delete_all(self) -> None:
        """Delete everything in this store, and its folder."""
        ...


def names_with_suffix(store: HistoryStore, suffix: str) -> frozenset[str]:
    """Return the names in `store` that end with `suffix`, without that suffix."""
    return frozenset(name.removesuffix(suffix) for name in store.names() if name.endswith(suffix))


class FileHistory:
    """A HistoryStore with one file per piece.  The first write creates the folder."""

    def __init__(
        self, directory: Path, framework_name: str, folder: str = "history", parents: bool = False
    ) -> None:
        self._folder, self._creates_parents = directory / framework_name / folder, parents

    def names(self) -> list[str]:
        """Return the sorted names of the stored files, without unfinished writes (.new)."""
        try:
            return sorted(path.name for path in self._folder.iterdir() if path.suffix != ".new")
        except FileNotFoundError:
            return []
        except OSError as error:
            raise _file_error(self._folder, error) from error

    def read(self, name: str) -> bytes:
        try:
            return (self._folder / name).read_bytes()
        except FileNotFoundError:
            return b""
        except OSError as error:
            raise _file_error(self._folder / name, error) from error

    def write(self, name: str, data: bytes) -> None:
        path = self._folder / name
        try:
            if self._creates_parents:
                make_folder(self._folder.parent, 0o700)
            if not self._folder.is_dir():
                self._folder.mkdir(mode=0o700, exist_ok=True)
                sync(self._folder.parent)
            with replacing(path) as temporary:
                temporary.touch(0o600)
                temporary.write_bytes(data)
            sync(self._folder)
        except OSError as error:
            raise _file_error(path, error) from error

    def remove(self, name: str) -> None:
        try:
            (self._folder / name).unlink()
            sync(self._folder)
        except FileNotFoundError:
            return
        except OSError as error:
            raise _file_error(self._folder / name, error) from error

    def delete_all(self) -> None:
        """Delete all of this store's files, and their folder."""
        for name in self.names():
            self.remove(name)
        with contextlib.suppress(OSError):
            self._folder.rmdir()


def _file_error(path: Path, error: OSError) -> StoreUnavailable:
    return StoreUnavailable(f"{path}: {error.strerror or error}")


class ZooKeeperHistory:
    """A HistoryStore with one znode per piece, and the same ACL as the record."""

    def __init__(
        self, session: ZooKeeperSession, path: str, framework_name: str, folder: str = "history"
    ) -> None:
        self._session = session
        self._folder = f"{path}/{framework_name}/{folder}"

    def names(self) -> list[str]:
        children = self._request_or_none(lambda client: client.get_children_async(self._folder))
        return sorted(children or [])

    def read(self, name: str) -> bytes:
        data_and_stat = self._request_or_none(
            lambda client: client.get_async(f"{self._folder}/{name}")
        )
        return b"" if data_and_stat is None else bytes(data_and_stat[0])

    def write(self, name: str, data: bytes) -> None:
        """Write `data` to the znode `name`, and create that znode if it is missing."""
        znode = f"{self._folder}/{name}"
        if self._request_or_none(lambda client: client.set_async(znode, data)) is None:
            self._request_or_none(lambda client: client.create_async(znode, data, makepath=True))

    def remove(self, name: str) -> None:
        self._request_or_none(lambda client: client.delete_async(f"{self._folder}/{name}"))

    def delete_all(self) -> None:
        """Delete all of this store's znodes, and their parent."""
        for name in self.names():
            self.remove(name)
        self._request_or_none(lambda client: client.delete_async(self._folder))

    def _request_or_none(self, request: Callable[[KazooClient], Any]) -> Any:
        """Return the request's result, or None if its znode is missing or already exists."""
        try:
            return self._session.send_request(request)
        except NoNodeError, NodeExistsError:
            return None
        except (AnswerLost, NotConnected, KazooException) as error:
            raise StoreUnavailable(f"{self._folder}: {describe_zk_error(error)}") from error
