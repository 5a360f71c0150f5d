"""Stores the record in a file, for a single machine: `-zk-framework-persist=file:///DIR`.

    DIR/<framework name>/            mode 0700
        record.json                  mode 0600: {"record": {...}, "version": 7}
        record.json.new              a write in progress; a leftover is ignored
        record.lock                  held during each write
        scheduler.lock               held by the active scheduler until it exits

A save is atomic: it writes a temporary file, syncs it, renames it, and syncs the folder.
Compare-and-set compares the whole content, so it also detects a manual edit or a restored copy.
The locks are flocks, which the kernel releases when the process exits.  Their files are never
deleted, because a new file with the same name would be a separate lock.

Do not use this store on a network file system.  Use ZooKeeper instead.
"""

import contextlib
import fcntl
import itertools
import json
import os
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from urllib.parse import unquote, urlsplit

from etcdmesos.adapters.os_errors import exists, os_error_text
from etcdmesos.cluster.state.codec import decode, encode
from etcdmesos.cluster.state.record import Record
from etcdmesos.errors import (
    BadUsage,
    RecordUnreadable,
    SaveConflict,
    SaveUnknown,
    StoreUnavailable,
)
from etcdmesos.statemachine.file_sync import make_folder, replacing, sync

_WRITE_LOCK_SECONDS = 5.0
_RECORD_BYTES_MAX = 16 * 1024 * 1024


def directory_of(url: str) -> Path:
    """Return the directory that a `file:///DIR` URL names.  Raises BadUsage."""
    parts = urlsplit(url)
    path = unquote(parts.path)
    if parts.scheme != "file" or parts.netloc not in ("", "localhost") or parts.query:
        raise BadUsage(f"not a file URL (file:///path): {url!r}")
    if not path.startswith("/") or "\0" in path:
        raise BadUsage(f"not an absolute path (file:///path): {url!r}")
    return Path(path)


class FileStore:
    """A RecordStore in `directory`/`framework_name`.  Raises BadUsage if that cannot be created.

    Several sessions may open the same record.  Only `take_scheduler_lock()` keeps a second
    scheduler out.
    """

    def __init__(self, directory: Path, framework_name: str) -> None:
        if not framework_name or "/" in framework_name or framework_name in (".", ".."):
            raise BadUsage(f"not a valid name for a folder: {framework_name!r}")
        self._folder = directory / framework_name
        self._file = self._folder / "record.json"
        self._last_valid: bytes | None = None
        """The content that `save` and `delete` expect: the last record loaded or saved."""
        self._last_seen: bytes | None = None
        """The content that `put_aside` expects.  This may also be an unreadable record."""
        self._scheduler_lock_fd: int | None = None
        self._closed = False
        try:
            make_folder(self._folder, 0o700)
            # The folder may already exist with another mode, and mkdir applies the umask.
            self._folder.chmod(0o700)
        except OSError as error:
            raise BadUsage(
                f"cannot store the record in {self._folder}: {os_error_text(error)}"
            ) from error

    def take_scheduler_lock(self) -> None:
        """Take the file lock that keeps a second scheduler out, until `close()` or process exit.

        Calling this again is harmless.  Raises BadUsage with the pid of a scheduler that has it.
        """
        if self._scheduler_lock_fd is not None:
            return
        path = self._folder / "scheduler.lock"
        descriptor = _open_lock_file(path)
        try:
            fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
            os.ftruncate(descriptor, 0)
            os.pwrite(descriptor, b"%d\n" % os.getpid(), 0)
        except BlockingIOError as error:
            holder = os.pread(descriptor, 20, 0).decode(errors="replace").strip()
            os.close(descriptor)
            raise BadUsage(
                f"a scheduler of this cluster is already running: process {holder or '?'} "
                f"holds {path}"
            ) from error
        except OSError as error:
            os.close(descriptor)
            raise StoreUnavailable(f"cannot lock {path}: {os_error_text(error)}") from error
        self._scheduler_lock_fd = descriptor

    def load(self) -> Record | None:
        """Return the saved record, or None.  Raises StoreUnavailable and RecordUnreadable."""
        self._raise_if_closed()
        data = self._read()
        if data is not None:
            self._last_seen = data
        record = None if data is None else self._decode(data)
        self._last_valid = data
        return record

    def save(self, record: Record, /) -> None:
        """Durably replace the record, unless it has changed since this session loaded or saved it.

        Raises SaveConflict, StoreUnavailable (the old record remains), or SaveUnknown if only the
        final sync of the folder failed.
        """
        self._raise_if_closed()
        with self._write_lock():
            self._require_content(self._last_valid)
            if self._last_valid is None:
                # Starting at 1 could repeat the bytes of a deleted record that a session has seen.
                version = time.time_ns() // 1000
            else:
                version = json.loads(self._last_valid)["version"]
            data = b'{"record": %b, "version": %d}\n' % (encode(record), version + 1)
            self._replace(data)
            self._last_valid = self._last_seen = data

    def delete(self) -> None:
        """Delete the record if it is unchanged, and keep the lock files.  Raises as `save` does."""
        self._raise_if_closed()
        with self._write_lock():
            self._require_content(self._last_valid)
            self._remove_durably(lambda: self._file.unlink(missing_ok=True))

    def put_aside(self) -> str:
        """Archive the record as the next free record-<n>.json, and return that path."""
        self._raise_if_closed()
        with self._write_lock():
            # Do not archive a record that has changed since this store last saw it.
            if self._last_seen is not None and self._read() is not None:
                self._require_content(self._last_seen)
            candidates = (self._folder / f"record-{n}.json" for n in itertools.count(1))
            archive = next(path for path in candidates if not exists(path))
            self._remove_durably(lambda: self._file.rename(archive))
        return str(archive)

    def close(self) -> None:
        """End the session, and release the scheduler lock."""
        self._closed = True
        if self._scheduler_lock_fd is not None:
            os.close(self._scheduler_lock_fd)
            self._scheduler_lock_fd = None

    def _require_content(self, expected: bytes | None) -> None:
        """Raise SaveConflict unless the record's file holds `expected`, or is absent for None."""
        if self._read() != expected:
            raise SaveConflict(
                f"{self._file} was changed by another process: it has to be read again"
            )

    def _read(self) -> bytes | None:
        try:
            with open(self._file, "rb") as file:
                data = file.read(_RECORD_BYTES_MAX + 1)
        except FileNotFoundError:
            # A deleted or unmounted folder must not be mistaken for a missing record.
            if self._folder.is_dir():
                return None
            raise StoreUnavailable(f"{self._folder} is gone") from None
        except OSError as error:
            raise StoreUnavailable(f"cannot read {self._file}: {os_error_text(error)}") from error
        return data

    def _decode(self, data: bytes) -> Record:
        """Parse the file's JSON, which has exactly a record and a version, or raise an error."""
        if len(data) > _RECORD_BYTES_MAX:
            raise RecordUnreadable(f"{self._file} is too large for a record")
        try:
            stored = json.loads(data)
            version, record = stored["version"], stored["record"]
            if type(version) is not int or len(stored) != 2:
                raise ValueError("not in this scheduler's format")
        except (ValueError, TypeError, KeyError, RecursionError) as error:
            raise RecordUnreadable(f"{self._file} is damaged: {error!r}") from error
        try:
            return decode(json.dumps(record).encode())
        except RecordUnreadable as error:
            raise type(error)(f"{self._file}: {error}") from error

    def _replace(self, data: bytes) -> None:
        """Replace the record's file with `data`, atomically and durably."""
        flags = os.O_WRONLY | os.O_CREAT | os.O_TRUNC | os.O_CLOEXEC | os.O_NOFOLLOW
        try:
            with replacing(self._file) as new, open(os.open(new, flags, 0o600), "wb") as file:
                os.fchmod(file.fileno(), 0o600)
                file.write(data)
        except OSError as error:
            raise StoreUnavailable(f"cannot write {self._file}: {os_error_text(error)}") from error
        try:
            sync(self._folder)
        except OSError as error:
            raise SaveUnknown(
                f"{self._file} was replaced, but the change may not be durable: "
                f"{os_error_text(error)}"
            ) from error

    def _remove_durably(self, remove: Callable[[], object]) -> None:
        """Call `remove`, which deletes or renames the record's file, and then sync the folder."""
        try:
            remove()
        except OSError as error:
            raise StoreUnavailable(f"cannot move {self._file}: {os_error_text(error)}") from error
        self._last_valid = None
        try:
            sync(self._folder)
        except OSError as error:
            raise SaveUnknown(
                f"{self._file} was removed, but the change may not be durable: "
                f"{os_error_text(error)}"
            ) from error

    @contextlib.contextmanager
    def _write_lock(self) -> Iterator[None]:
        path = self._folder / "record.lock"
        descriptor = _open_lock_file(path)
        try:
            _wait_for_lock(descriptor, path)
            yield
        finally:
            os.close(descriptor)

    def _raise_if_closed(self) -> None:
        if self._closed:
            raise StoreUnavailable(f"the record store on {self._folder} is closed")


def _wait_for_lock(descriptor: int, path: Path) -> None:
    deadline = time.monotonic() + _WRITE_LOCK_SECONDS
    while True:
        try:
            fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError as error:
            if time.monotonic() > deadline:
                raise StoreUnavailable(f"{path} is still locked by another process") from error
            # Poll, because a blocking flock has no timeout.
            time.sleep(0.01)
        except OSError as error:
            raise StoreUnavailable(f"cannot lock {path}: {os_error_text(error)}") from error
        else:
            return


def _open_lock_file(path: Path) -> int:
    try:
        return os.open(path, os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, 0o600)
    except OSError as error:
        raise StoreUnavailable(f"cannot open {path}: {os_error_text(error)}") from error
