"""File helpers for the sandbox: crash-safe writes and moves, copies, and checks for disk space."""

import hashlib
import os
import shutil
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import BinaryIO

from etcdmesos.errors import EtcdMesosError
from etcdmesos.statemachine.file_sync import make_folder, replacing, sync

SPARE_BYTES = 64 * 1024 * 1024
"""The space that must stay free after a write, because other processes use the disk too."""
_BLOCK_BYTES = 8 * 1024 * 1024
_STREAM_BLOCK_BYTES = 256 * 1024
"""A smaller block size for uploads, so that the receiver never waits long for the next block."""


class SandboxError(EtcdMesosError):
    """A file operation or download in the sandbox failed.  The one-line message says why."""


def incoming_snapshot_bytes(data_directory: Path) -> int:
    """Return the size of the temporary files in which etcd receives a leader's snapshots."""
    try:
        return sum(path.stat().st_size for path in data_directory.glob("member/snap/tmp*"))
    except OSError:
        return 0  # a transfer has just ended


def free_bytes(folder: Path) -> int:
    """Return the bytes available on the disk of `folder`.  Raises OSError."""
    disk = os.statvfs(folder)
    return disk.f_bavail * disk.f_frsize


def is_full(folder: Path) -> bool:
    """Return whether the disk is known to lack the space or an inode for another WAL file."""
    try:
        disk = os.statvfs(folder)
    except OSError:
        return False
    if disk.f_bavail * disk.f_frsize < SPARE_BYTES:
        return True
    has_inode_limit = disk.f_files > 0
    return has_inode_limit and not disk.f_favail


def require_free_space(folder: Path, size: int) -> None:
    """Raise SandboxError unless the disk of `folder` has `size` plus SPARE_BYTES free."""
    if (free := free_bytes(folder)) < size + SPARE_BYTES:
        raise SandboxError(
            f"the disk has {free >> 20} MiB free, but {size + SPARE_BYTES >> 20} MiB are needed"
        )


def write_atomically(
    path: Path, chunks: Iterable[bytes], mode: int = 0o600, *, durable: bool = True
) -> None:
    """Write `chunks` to a temporary file, and rename it to `path`.  Raises SandboxError.

    If the iterator raises, for example on a wrong checksum, no partial file remains.
    """
    try:
        make_folder(path.parent)
        with replacing(path, durable=durable) as temporary:
            temporary.touch(mode)
            with open(temporary, "wb") as file:
                file.writelines(chunks)
        sync(path.parent)
    except OSError as error:
        raise SandboxError(f"{path.name} cannot be written: {error.strerror}") from error


def sha256_of(path: Path) -> str:
    """Return the file's SHA-256 in hex.  Raises SandboxError."""
    hasher = hashlib.sha256()
    try:
        with open(path, "rb") as file:
            while block := file.read(_BLOCK_BYTES):
                hasher.update(block)
    except OSError as error:
        raise SandboxError(f"{path.name} cannot be read: {error.strerror}") from error
    return hasher.hexdigest()


@contextmanager
def stream_verified(path: Path, sha256: str) -> Iterator[tuple[Iterator[bytes], int]]:
    """Open a file, and yield an iterator over its blocks together with its size.

    The iterator withholds the last block unless the file matches `sha256`.  Both this function and
    the iterator raise SandboxError.
    """
    try:
        with open(path, "rb") as file:
            yield _verified_blocks(file, path.name, sha256), os.fstat(file.fileno()).st_size
    except OSError as error:
        raise SandboxError(f"{path.name} cannot be read: {error.strerror}") from error


def _verified_blocks(file: BinaryIO, name: str, sha256: str) -> Iterator[bytes]:
    """Yield the file's blocks, and check its SHA-256 before yielding the last one."""
    hasher = hashlib.sha256()
    block = file.read(_STREAM_BLOCK_BYTES)
    while block:
        hasher.update(block)
        next_block = file.read(_STREAM_BLOCK_BYTES)
        if not next_block and hasher.hexdigest() != sha256:
            raise SandboxError(f"{name} is damaged: its SHA-256 is now {hasher.hexdigest()}")
        yield block
        block = next_block


def move(old: Path, new: Path) -> None:
    """Rename `old` to `new`, and sync both folders.  Raises OSError."""
    make_folder(new.parent)
    old.rename(new)
    for folder in {old.parent, new.parent}:
        sync(folder)


def remove(path: Path) -> None:
    """Remove a file or folder if it exists, and its parent if that is then empty.

    Raises OSError.
    """
    if path.is_dir():
        shutil.rmtree(path)
    else:
        path.unlink(missing_ok=True)
    with suppress(OSError):
        path.parent.rmdir()


def disk_usage(folder: Path) -> int:
    """Return the disk space that the files under `folder` use, as `du` and agents count it."""
    size = 0
    for root, _, names in os.walk(folder):
        for name in names:
            with suppress(FileNotFoundError):  # etcd may delete a file during the walk
                size += os.lstat(os.path.join(root, name)).st_blocks * 512
    return size


def copy(source: Path, target: Path, raise_if_cancelled: Callable[[], None]) -> None:
    """Copy a folder, sharing blocks if the file system supports that.  Raises OSError."""

    def copy_with_mode(old: str, new: str) -> None:
        copy_file(Path(old), Path(new), raise_if_cancelled)
        shutil.copymode(old, new)

    shutil.copytree(source, target, copy_function=copy_with_mode)


def copy_file(old: Path, new: Path, raise_if_cancelled: Callable[[], None]) -> None:
    """Copy a file's content, and check for cancellation at each block.  Raises OSError."""
    new.touch(mode=0o600)
    with open(old, "rb") as source, open(new, "wb") as target:
        _copy_blocks(source.fileno(), target.fileno(), raise_if_cancelled)


def _copy_blocks(source_fd: int, target_fd: int, raise_if_cancelled: Callable[[], None]) -> None:
    """Copy a whole file, checking for cancellation at each block."""
    try:
        while os.copy_file_range(source_fd, target_fd, _BLOCK_BYTES):
            raise_if_cancelled()
    except AttributeError, OSError:
        # Start over with a plain copy.  copy_file_range fails between some file systems, and is
        # missing if Python was built with an old C library.
        os.lseek(source_fd, 0, os.SEEK_SET)
        os.lseek(target_fd, 0, os.SEEK_SET)
        while block := os.read(source_fd, _BLOCK_BYTES):
            raise_if_cancelled()
            while block:
                block = block[os.write(target_fd, block) :]
