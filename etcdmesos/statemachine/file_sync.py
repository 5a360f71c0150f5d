"""Makes files and folders survive a power cut.  All functions raise OSError.

Sync a file before renaming it, or it may be empty under its new name.  A new, changed or deleted
name is durable only once its folder has been synced.
"""

import errno
import os
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import BinaryIO


def sync(path: Path) -> None:
    """Write a file's content, or a folder's list of names, to the disk."""
    descriptor = os.open(path, os.O_RDONLY)
    try:
        os.fsync(descriptor)
    finally:
        os.close(descriptor)


def sync_if_possible(folder: Path) -> None:
    """Sync a folder, unless it is write-only or its file system, such as SMB, cannot do that."""
    try:
        sync(folder)
    except OSError as error:
        if error.errno not in (errno.EACCES, errno.EPERM, errno.EINVAL):
            raise


def sync_tree(folder: Path) -> None:
    """Sync a folder and everything in it."""
    for root, _, names in os.walk(folder):
        for name in names:
            sync(Path(root, name))
        sync_if_possible(Path(root))


def make_folder(folder: Path, mode: int = 0o777) -> None:
    """Durably create `folder` and its parents with `mode`, if they are missing."""
    if not folder.is_dir():
        make_folder(folder.parent, mode)
        folder.mkdir(mode=mode, exist_ok=True)
        sync_if_possible(folder.parent)


@contextmanager
def creating(path: Path, mode: int) -> Iterator[BinaryIO]:
    """Yield a new file that has `mode` from its creation, and then sync it and its folder.

    An existing file is never replaced.  After an error, no partial file remains.
    """
    descriptor = os.open(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL, mode)
    try:
        with open(descriptor, "wb") as file:
            yield file
            file.flush()
            os.fsync(descriptor)
        sync_if_possible(path.parent)
    except BaseException:
        with suppress(OSError):
            path.unlink()
        raise


@contextmanager
def replacing(path: Path, *, suffix: str = ".new", durable: bool = True) -> Iterator[Path]:
    """Yield a temporary path to write, and then atomically replace `path` with that file.

    After an error, no partial file remains.  The caller must sync the folder.
    """
    temporary = path.with_name(path.name + suffix)
    try:
        yield temporary
        if durable:
            sync(temporary)
        temporary.replace(path)
    except BaseException:
        with suppress(OSError):
            temporary.unlink()
        raise
