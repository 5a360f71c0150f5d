"""Stores the executor's record in a small file in its sandbox.  Only one process ever writes it."""

from __future__ import annotations

import errno
import json
import os
from contextlib import suppress
from pathlib import Path

from etcdmesos.errors import RecordUnreadable, StoreUnavailable
from etcdmesos.executor.model import ExecutorRecord
from etcdmesos.statemachine.file_sync import sync
from etcdmesos.statemachine.plain_values import from_json_data, to_json_data

FILE = "executor.json"


HELD_FILE = "HELD"
"""A one-line note for operators, which exists while the member is held."""


_SECTOR_BYTES = 512


class SandboxRecord:
    """A RecordStore for the executor's record.  It has a single writer, so saves never conflict."""

    def __init__(self, sandbox: Path) -> None:
        self._file = sandbox / FILE

    def load(self) -> ExecutorRecord | None:
        """Return the saved record, or None.  Raises StoreUnavailable and RecordUnreadable."""
        try:
            data = self._file.read_bytes()
        except FileNotFoundError:
            return None
        except OSError as error:
            raise StoreUnavailable(f"{FILE}: {error.strerror}") from error
        try:
            # A record from an older version lacks some fields, which get their defaults.
            record: ExecutorRecord = from_json_data(ExecutorRecord, json.loads(data))
        except (ValueError, TypeError) as error:
            raise RecordUnreadable(f"{FILE} is damaged: {error!r}") from error
        return record

    def save(self, record: ExecutorRecord, /) -> None:
        """Replace the record atomically and durably.  Raises StoreUnavailable."""
        # While a reseed keeps etcd stopped (held), this file tells operators why.
        held_file = self._file.with_name(HELD_FILE)
        try:
            if record.held is not None:
                with suppress(OSError):  # this file is only informational
                    _replace_file(held_file, f"{record.held}\n".encode())
            _replace_file(self._file, json.dumps(to_json_data(record)).encode())
            if record.held is None:
                held_file.unlink(missing_ok=True)
            sync(self._file.parent)
        except OSError as error:
            raise StoreUnavailable(f"{FILE} cannot be written: {error.strerror}") from error

    def close(self) -> None:
        """Do nothing, because the store keeps no file open."""


def _replace_file(path: Path, data: bytes) -> None:
    """Replace a small file atomically.  The caller must sync the folder.

    On a full disk the file is overwritten in place, which needs no new block.  That is atomic as
    well, because a disk writes a sector completely or not at all.
    """
    temporary = path.with_name(path.name + ".new")
    try:
        _write_durably(temporary, "wb", data)
        temporary.replace(path)
    except OSError as error:
        with suppress(OSError):
            temporary.unlink()
        disk_full = error.errno in (errno.ENOSPC, errno.EDQUOT)
        if not disk_full or len(data) > _SECTOR_BYTES or not path.exists():
            raise
        # Pad with spaces, so that nothing of the old content remains.
        _write_durably(path, "r+b", data.ljust(path.stat().st_size))


def _write_durably(path: Path, mode: str, data: bytes) -> None:
    with open(path, mode) as file:
        file.write(data)
        file.flush()
        os.fsync(file.fileno())
