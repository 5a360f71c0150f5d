"""What every backup target can do, and the errors that it raises."""

from __future__ import annotations

import os
import re
import threading
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import Future, ThreadPoolExecutor, wait
from contextlib import AbstractContextManager
from functools import partial
from typing import Protocol, TypeVar

from etcdmesos.adapters.http.client import Limits
from etcdmesos.errors import EtcdMesosError
from etcdmesos.protocol.orders import UploadTarget

T = TypeVar("T")

SHORT = Limits(idle=10.0, total=30.0)
"""For everything that carries no snapshot."""
IDLE_SECONDS = 30.0
"""How long nothing of a snapshot may come when it is read back."""
ANY_SIZE = 1 << 62
_DELETERS = 8
_READERS = 16
_READ_IN_TURN = 4


class TargetFailed(EtcdMesosError):
    """The target refused, or did not answer.  One line; holds nothing that lets somebody in."""


class TargetBusy(TargetFailed):
    """A failure that may be temporary, so the request is worth retrying."""


class NotThere(TargetFailed):
    """It has no such file."""


class Withheld(TargetFailed):
    """It has the file, and does not give it to us: it is another user's, say, or was archived."""


class Target(Protocol):
    """Files of one cluster, by name.  Every call is bounded in time and raises TargetFailed.

    A snapshot that was not sent to its end may or may not be there; that is why it counts only
    once its manifest is.  `files`, `folders`, `read` and `below` may be called from several threads
    at once, the other methods from one at a time.  One more thread may delete other files.
    """

    def prepare_upload(self, file: str, *, size: int, seconds: float) -> UploadTarget:
        """How somebody without credentials sends `file`, of about `size` bytes, within `seconds`.

        `size` is a guess; the way takes a good deal more.
        """
        ...

    def finish(self, file: str, way: UploadTarget, tags: tuple[str, ...]) -> None:
        """Everything was sent; `tags` is what the target answered to each part."""
        ...

    def abandon(self, file: str, way: UploadTarget) -> None:
        """Nobody will send anything more; nothing of it is to be left."""
        ...

    def files(self) -> tuple[str, ...]:
        """The names of all files, in no order, without subfolders and their files."""
        ...

    def folders(self) -> tuple[str, ...]:
        """The names of the subfolders, in no order.  Some may be empty.  Over HTTP, those that
        earlier versions created are missing."""
        ...

    def read(self, file: str, *, seconds: float) -> AbstractContextManager[Iterator[bytes]]:
        """The file's blocks.  Raises NotThere if it is missing.  The iterator raises TargetFailed
        when it is cut short."""
        ...

    def write(self, file: str, content: bytes) -> None:
        """Write or replace a file of any size.  It is listed only once it is complete."""
        ...

    def delete(self, file: str) -> None:
        """Remove a file; there being none is no failure."""
        ...

    def below(self, folder: str) -> Target:
        """A subfolder, without any I/O.  It has no files until `write` creates it."""
        ...

    def delete_folder(self, folder: str) -> None:
        """Remove a subfolder with all its files.  A missing one is no failure."""
        ...


def subfolder(name: str) -> str:
    """`name`, checked so that deleting it cannot delete anything else.  Raises ValueError."""
    if not re.fullmatch(r"\w[\w.-]*", name):
        raise ValueError(f"not the name of a subfolder: {name!r}")
    return name


def temporary_name(file: str) -> str:
    """The name of `file` while it is written.  Each writer gets a different one."""
    return f".{file}.{os.urandom(4).hex()}.tmp"


def is_temporary(name: str) -> bool:
    return name.startswith(".") and name.endswith(".tmp")


def delete_each(files: Sequence[str], delete: Callable[[str], None]) -> None:
    """Call `delete` for every file, from several threads.  Raises what `delete` raises."""

    def delete_share(first: int) -> None:
        for file in files[first::_DELETERS]:
            delete(file)

    shares = [on_a_thread(partial(delete_share, n)) for n in range(min(_DELETERS, len(files)))]
    wait(shares)
    for share in shares:
        share.result()


def on_a_thread(do: Callable[[], T]) -> Future[T]:
    """What `do` returns or raises, some day."""
    outcome = Future[T]()

    def run() -> None:
        try:
            outcome.set_result(do())
        except Exception as error:
            outcome.set_exception(error)

    threading.Thread(target=run, name="backups-folder", daemon=True).start()
    return outcome


def read_each(names: Sequence[str], read: Callable[[str], T]) -> list[T]:
    """The results of `read`, in order.  More than a few are read by several threads."""
    if len(names) <= _READ_IN_TURN:
        return [read(name) for name in names]
    with ThreadPoolExecutor(_READERS, "backup-readers") as readers:
        return list(readers.map(read, names))
