"""Stores the executor's record in a small file in its sandbox.  Only one process ever writes it."""

import errno
import json
from contextlib import suppress
from pathlib import Path

from etcdmesos.errors import RecordUnreadable, StoreUnavailable
from etcdmesos.executor.model import ExecutorRecord
from etcdmesos.statemachine.file_sync import replacing, sync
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
    try:
        with replacing(path) as temporary:
            temporary.write_bytes(data)
    except OSError as error:
        disk_full = error.errno in (errno.ENOSPC, errno.EDQUOT)
        if not disk_full or len(data) > _SECTOR_BYTES or not path.exists():
            raise
        # Pad with spaces, so that nothing of the old content remains.
        with open(path, "r+b") as file:
            file.write(data.ljust(path.stat().st_size))
        sync(path)
