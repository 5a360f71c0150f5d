"""The file:// target: a folder that the scheduler and all agents see at the same path."""

import contextlib
import copy
import os
import shutil
from collections.abc import Iterator
from concurrent.futures import Future
from pathlib import Path

from etcdmesos.adapters.background import run_in_thread
from etcdmesos.adapters.backups.target import (
    FORMER_LOGS_SUFFIX,
    NotThere,
    Target,
    TargetFailed,
    Withheld,
    is_temporary,
    temporary_name,
    validated_subfolder,
)
from etcdmesos.adapters.http.client import BLOCK_BYTES
from etcdmesos.adapters.os_errors import exists, os_error_text
from etcdmesos.protocol.orders import ANY_SIZE, Means, UploadTarget
from etcdmesos.statemachine.file_sync import sync_if_possible

LISTING_SECONDS = 30.0
"""How long a folder may take to be listed."""


class DirectoryTarget:
    """A Target that stores files in a local or shared folder."""

    def __init__(self, folder: Path, members_user: str = "") -> None:
        """Folders that this target creates are owned by `members_user`, if possible."""
        self._folder = folder
        self._members_user = members_user
        self._cluster_folder = folder
        """The cluster's folder, even if this target is a subfolder."""
        self._stalled_listings: dict[Path, Future[dict[str, bool]]] = {}
        """The listings that timed out, by folder.  Subfolders share this dictionary."""

    def prepare_upload(self, file: str, *, size: int, seconds: float) -> UploadTarget:
        """Check that `size` bytes are free, and return the path that the executor writes to."""
        with _translate_os_errors():
            self._make_folder()
            stats = os.statvfs(self._folder)
        free_bytes = stats.f_bavail * stats.f_frsize
        if free_bytes < size:
            raise TargetFailed(f"the target has {free_bytes} bytes free, but {size} are needed")
        return UploadTarget(
            means=Means.FILE, parts=(str(self._folder / file),), part_bytes=ANY_SIZE
        )

    def finish(self, file: str, upload: UploadTarget, etags: tuple[str, ...]) -> None:
        """Check that the snapshot which an executor has written is visible to this scheduler."""
        if not (self._folder / file).is_file():
            raise TargetFailed(
                "the snapshot is missing: do agents and this scheduler share this folder?"
            )

    def abandon(self, file: str, upload: UploadTarget) -> None:
        self.delete(file)

    def files(self) -> tuple[str, ...]:
        """Return the file names, including those of snapshots that are only partly written.

        An upload of "X.db" is written to ".X.db.partial".  It is listed as "X.db" too, so that the
        catalogue sees an unfinished backup, which can then be deleted.
        """
        entries = self._entries().items()
        names = {name for name, is_folder in entries if not (is_folder or is_temporary(name))}
        unfinished = {n[1:].removesuffix(".partial") for n in names if n.endswith(".db.partial")}
        return tuple(sorted(names | unfinished))

    def folders(self) -> tuple[str, ...]:
        return tuple(name for name, is_folder in self._entries().items() if is_folder)

    def _entries(self) -> dict[str, bool]:
        """List the folder with a timeout, and return for each name whether it is a subfolder."""
        # If an NFS server is gone, the system call blocks forever.  So scan on another thread, and
        # wait for a stalled scan again instead of starting more threads.
        listing = self._stalled_listings.pop(self._folder, None)
        if listing is None or listing.done():
            listing = run_in_thread(self._scan, "backups-folder")
        try:
            return listing.result(LISTING_SECONDS)
        except TimeoutError:
            self._stalled_listings[self._folder] = listing
            raise TargetFailed(
                f"{self._folder} did not answer within {LISTING_SECONDS:g} s: check its file server"
            ) from None

    def _scan(self) -> dict[str, bool]:
        """Return for each name in the folder whether it is a subfolder; {} if it is missing."""
        with _translate_os_errors():
            try:
                return {entry.name: entry.is_dir() for entry in os.scandir(self._folder)}
            except FileNotFoundError:
                return {}

    @contextlib.contextmanager
    def read(self, file: str, *, seconds: float) -> Iterator[Iterator[bytes]]:
        with _translate_os_errors(missing=NotThere):
            stream = open(self._folder / file, "rb")  # noqa: SIM115
        with stream:
            yield self._blocks(stream.fileno())

    def _blocks(self, descriptor: int) -> Iterator[bytes]:
        with _translate_os_errors():
            while block := os.read(descriptor, BLOCK_BYTES):
                yield block

    def write(self, file: str, content: bytes) -> None:
        temporary = self._folder / temporary_name(file)
        with _translate_os_errors():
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
            sync_if_possible(self._folder)

    def delete(self, file: str) -> None:
        """Delete `file`, and any temporary or partial copies of it."""
        with _translate_os_errors():
            for path in (*self._folder.glob(f".{file}.*"), self._folder / file):
                path.unlink(missing_ok=True)

    def below(self, folder: str) -> Target:
        """Return the target for the subfolder `folder`."""
        child = copy.copy(self)
        child._folder = self._folder / validated_subfolder(folder)
        return child

    def other_log_places(self) -> list[Target]:
        """Return where a copy of a bucket may have the change log."""
        beside = copy.copy(self)
        beside._folder = Path(f"{self._folder}{FORMER_LOGS_SUFFIX}")
        return [beside]

    def delete_folder(self, folder: str) -> None:
        path = self._folder / validated_subfolder(folder)
        with _translate_os_errors():
            while exists(path):
                with contextlib.suppress(FileNotFoundError):  # another scheduler deletes it, too
                    shutil.rmtree(path)

    def _make_folder(self) -> None:
        """Create the folder and its parents if they are missing.

        The cluster's folder and its subfolders are private, because a snapshot has all of etcd's
        data.  The superuser makes the members' user the owner, and can still write there.
        """
        missing = [path for path in (self._folder, *self._folder.parents) if not path.exists()]
        for folder in reversed(missing):
            is_private = folder.is_relative_to(self._cluster_folder)
            folder.mkdir(mode=0o700 if is_private else 0o755, exist_ok=True)
            if self._members_user and os.geteuid() == 0:
                # If this fails, the member's upload reports which user lacks permission.
                with contextlib.suppress(OSError, LookupError):
                    shutil.chown(folder, self._members_user)
            sync_if_possible(folder.parent)


def nearest_existing(path: Path) -> Path:
    """Return `path` if it exists, or else its nearest parent that exists."""
    return next(filter(os.path.lexists, (path, *path.absolute().parents)))


@contextlib.contextmanager
def _translate_os_errors(missing: type[TargetFailed] = TargetFailed) -> Iterator[None]:
    """Turn an OSError into `missing`, Withheld or TargetFailed, depending on its cause."""
    try:
        yield
    except OSError as error:
        reason = os_error_text(error)
        path_suffix = f": {error.filename}" if error.filename else ""
        if isinstance(error, FileNotFoundError):
            raise missing(f"{reason}{path_suffix}") from error
        # Withheld means that the file exists but cannot be read.
        withheld = isinstance(error, (PermissionError, IsADirectoryError))
        raise (Withheld if withheld else TargetFailed)(f"{reason}{path_suffix}") from error
