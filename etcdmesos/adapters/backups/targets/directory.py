"""file:// — a folder that the scheduler and the agents all see at the same path."""

from __future__ import annotations

import contextlib
import copy
import errno
import os
import shutil
from collections.abc import Iterator
from concurrent.futures import Future
from pathlib import Path

from etcdmesos.adapters.backups.target import (
    ANY_SIZE,
    NotThere,
    Target,
    TargetFailed,
    Withheld,
    is_temporary,
    on_a_thread,
    subfolder,
    temporary_name,
)
from etcdmesos.adapters.http.client import BLOCK_BYTES
from etcdmesos.protocol.orders import Means, UploadTarget

LISTING_SECONDS = 30.0
"""How long a folder may take to be listed."""


class DirectoryTarget:
    """A Target."""

    def __init__(self, folder: Path, members_user: str = "") -> None:
        """A folder that is made here is given to `members_user`, as far as that is possible."""
        self._folder = folder
        self._members_user = members_user
        self._top = folder
        """The cluster's folder, also in a subfolder."""
        self._listings: dict[Path, Future[dict[str, bool]]] = {}
        """Those that timed out, by folder.  Shared with subfolders."""

    def prepare_upload(self, file: str, *, size: int, seconds: float) -> UploadTarget:
        with _failures():
            self._make_folder()
            left = os.statvfs(self._folder)
        room = left.f_bavail * left.f_frsize
        if room < size:
            raise TargetFailed(f"the target has {room} bytes free, but {size} are needed")
        return UploadTarget(
            means=Means.FILE, parts=(str(self._folder / file),), part_bytes=ANY_SIZE
        )

    def finish(self, file: str, upload: UploadTarget, etags: tuple[str, ...]) -> None:
        if not (self._folder / file).is_file():
            raise TargetFailed(
                "the snapshot is missing: do agents and this scheduler share this folder?"
            )

    def abandon(self, file: str, upload: UploadTarget) -> None:
        self.delete(file)

    def files(self) -> tuple[str, ...]:
        """Also what an executor has only begun: it may have been killed."""
        entries = self._entries().items()
        names = {name for name, is_folder in entries if not (is_folder or is_temporary(name))}
        begun = {n[1:].removesuffix(".partial") for n in names if n.endswith(".db.partial")}
        return tuple(sorted(names | begun))

    def folders(self) -> tuple[str, ...]:
        return tuple(name for name, is_folder in self._entries().items() if is_folder)

    def _entries(self) -> dict[str, bool]:
        """For each name, whether it is a folder."""
        # The kernel waits for ever for a server (NFS) that is gone, and whoever asks it with it.
        listing = self._listings.pop(self._folder, None)
        if listing is None or listing.done():
            listing = on_a_thread(self._scan)
        try:
            return listing.result(LISTING_SECONDS)
        except TimeoutError:
            self._listings[self._folder] = listing
            raise TargetFailed(
                f"{self._folder} did not answer within {LISTING_SECONDS:g} s: check its file server"
            ) from None

    def _scan(self) -> dict[str, bool]:
        with _failures():
            try:
                return {entry.name: entry.is_dir() for entry in os.scandir(self._folder)}
            except FileNotFoundError:
                return {}

    @contextlib.contextmanager
    def read(self, file: str, *, seconds: float) -> Iterator[Iterator[bytes]]:
        with _failures(missing=NotThere):
            stream = open(self._folder / file, "rb")  # noqa: SIM115
        with stream:
            yield self._blocks(stream.fileno())

    def _blocks(self, descriptor: int) -> Iterator[bytes]:
        with _failures():
            while block := os.read(descriptor, BLOCK_BYTES):
                yield block

    def write(self, file: str, content: bytes) -> None:
        temporary = self._folder / temporary_name(file)
        with _failures():
            self._make_folder()
            try:
                with temporary.open("xb") as stream:
                    stream.write(content)
                    stream.flush()
                    os.fsync(stream.fileno())
                temporary.replace(self._folder / file)
            except OSError:
                temporary.unlink(missing_ok=True)
                raise
            _make_durable(self._folder)

    def delete(self, file: str) -> None:
        with _failures():
            for left in (*self._folder.glob(f".{file}.*"), self._folder / file):
                left.unlink(missing_ok=True)

    def below(self, folder: str) -> Target:
        below = copy.copy(self)
        below._folder = self._folder / subfolder(folder)
        return below

    def delete_folder(self, folder: str) -> None:
        path = self._folder / subfolder(folder)
        with _failures():
            while path.exists():
                with contextlib.suppress(FileNotFoundError):  # another scheduler deletes it, too
                    shutil.rmtree(path)

    def _make_folder(self) -> None:
        """For nobody but who writes there, unless it was there: a snapshot holds everything that is
        in etcd.  Who may give folders away may write to those of others, too."""
        missing = [one for one in (self._folder, *self._folder.parents) if not one.exists()]
        for folder in reversed(missing):
            folder.mkdir(mode=0o700 if folder.is_relative_to(self._top) else 0o755, exist_ok=True)
            if self._members_user and os.geteuid() == 0:
                with contextlib.suppress(OSError, LookupError):  # members say whom they run as
                    shutil.chown(folder, self._members_user)
            if self._top in folder.parents:
                _make_durable(folder.parent)


def nearest_existing(path: Path) -> Path:
    """Return `path` if it exists, or else its nearest parent that exists."""
    return next(filter(os.path.lexists, (path, *path.absolute().parents)))


def _make_durable(folder: Path) -> None:
    descriptor = os.open(folder, os.O_RDONLY)
    try:
        os.fsync(descriptor)
    except OSError as error:
        if error.errno != errno.EINVAL:  # what SMB and others say to it, who do so by themselves
            raise
    finally:
        os.close(descriptor)


@contextlib.contextmanager
def _failures(missing: type[TargetFailed] = TargetFailed) -> Iterator[None]:
    try:
        yield
    except OSError as error:
        what = os.strerror(error.errno).lower() if error.errno else type(error).__name__
        where = f": {error.filename}" if error.filename else ""
        if isinstance(error, FileNotFoundError):
            raise missing(f"{what}{where}") from error
        withheld = isinstance(error, (PermissionError, IsADirectoryError))
        raise (Withheld if withheld else TargetFailed)(f"{what}{where}") from error
