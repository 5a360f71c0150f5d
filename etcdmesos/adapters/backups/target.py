"""What every backup target can do, and the errors that it raises."""

import os
import re
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor, wait
from contextlib import AbstractContextManager
from functools import partial
from typing import Protocol

from etcdmesos.adapters.background import run_in_thread
from etcdmesos.adapters.http.client import Limits
from etcdmesos.errors import EtcdMesosError
from etcdmesos.protocol.orders import UploadTarget

SHORT_LIMITS = Limits(idle=10.0, total=30.0)
"""The timeouts for every request that does not transfer a snapshot."""
IDLE_SECONDS = 30.0
"""The longest allowed pause in the transfer of a snapshot."""
FORMER_LOGS_SUFFIX = ".logs"
"""Earlier versions kept the subfolders of `CLUSTER/` in `CLUSTER.logs/` at an S3 target."""
_DELETE_THREADS = 8
_READ_THREADS = 16
_MAX_SEQUENTIAL_READS = 4


class TargetFailed(EtcdMesosError):
    """The target rejected a request or did not respond.  The message is one line, without
    secrets."""


class TargetBusy(TargetFailed):
    """A failure that may be temporary, so the request is worth retrying."""


class NotThere(TargetFailed):
    """The file does not exist."""


class Withheld(TargetFailed):
    """The file exists but cannot be read, for example because it is archived."""


class Target(Protocol):
    """The storage for one cluster's backups: files by name, and one level of subfolders.

    Every call has a timeout, and raises TargetFailed if it fails.  `files`, `folders`, `read` and
    `below` may be called from several threads at once.  The other methods are called from one
    thread at a time, except that a second thread may delete other files.
    """

    def prepare_upload(self, file: str, *, size: int, seconds: float) -> UploadTarget:
        """Return where an executor without credentials can upload `file` within `seconds`.

        `size` is an estimate in bytes, and the upload must accept at least twice as many.  An
        interrupted upload may leave a partial file, which `files` must then list.
        """
        ...

    def finish(self, file: str, upload: UploadTarget, etags: tuple[str, ...]) -> None:
        """Complete an upload.  `etags` has the ETag response header of each HTTP PUT."""
        ...

    def abandon(self, file: str, upload: UploadTarget) -> None:
        """Cancel an upload, and delete any data that has arrived.  This call may be repeated."""
        ...

    def files(self) -> tuple[str, ...]:
        """Return the names of all files in any order, without subfolders and their files."""
        ...

    def folders(self) -> tuple[str, ...]:
        """Return the names of the subfolders in any order.  Empty ones may be included."""
        ...

    def read(self, file: str, *, seconds: float) -> AbstractContextManager[Iterator[bytes]]:
        """Open `file` to read its blocks within `seconds`.  Raises NotThere if it is missing.

        The iterator raises TargetFailed if the download is interrupted.
        """
        ...

    def write(self, file: str, content: bytes) -> None:
        """Create or replace a file of any size.  `files` lists it only once it is complete."""
        ...

    def delete(self, file: str) -> None:
        """Delete `file` if it exists."""
        ...

    def below(self, folder: str) -> Target:
        """Return the target for a subfolder, without any I/O.  The first `write` creates it."""
        ...

    def delete_folder(self, folder: str) -> None:
        """Delete a subfolder with all its files, if it exists."""
        ...


def validated_subfolder(name: str) -> str:
    """Return `name` if deleting that subfolder cannot delete anything else.  Raises ValueError."""
    if not re.fullmatch(r"\w[\w.-]*", name):
        raise ValueError(f"not the name of a subfolder: {name!r}")
    return name


def temporary_name(file: str) -> str:
    """Return a name for `file` while it is written.  Each writer gets a different one."""
    return f".{file}.{os.urandom(4).hex()}.tmp"


def is_temporary(name: str) -> bool:
    return name.startswith(".") and name.endswith(".tmp")


def delete_each(files: Sequence[str], delete: Callable[[str], None]) -> None:
    """Call `delete` for every file, from several threads.  Raises what `delete` raises."""

    def delete_share(first: int) -> None:
        """Delete one thread's share of the files: every Nth, starting at index `first`."""
        for file in files[first::_DELETE_THREADS]:
            delete(file)

    shares = [
        run_in_thread(partial(delete_share, n), "backups-delete")
        for n in range(min(_DELETE_THREADS, len(files)))
    ]
    wait(shares)
    for share in shares:
        share.result()


def read_each[T](names: Sequence[str], read: Callable[[str], T]) -> list[T]:
    """Return the result of `read` for each name, in order.  Long lists are read in parallel."""
    if len(names) <= _MAX_SEQUENTIAL_READS:
        return [read(name) for name in names]
    with ThreadPoolExecutor(_READ_THREADS, "backup-readers") as readers:
        return list(readers.map(read, names))
