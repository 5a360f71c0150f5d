"""Stores the record in memory.

Several stores may share one MemoryBackend, as several schedulers share a znode.  The record is
stored encoded, so that an encoding error shows here as it would in a real store.
"""

import threading

from attrs import define, field

from etcdmesos.cluster.state.codec import decode, encode
from etcdmesos.cluster.state.record import Record
from etcdmesos.errors import SaveConflict, StoreUnavailable


@define
class MemoryBackend:
    """The state that MemoryStore sessions share: the encoded record and its version."""

    data: bytes | None = None
    version: int = 0
    archived: list[bytes] = field(factory=list)
    """The archived records, oldest first."""
    lock: threading.Lock = field(factory=threading.Lock, repr=False)


class MemoryStore:
    """A RecordStore in memory.  By default it has a private backend."""

    def __init__(self, backend: MemoryBackend | None = None) -> None:
        self._backend = MemoryBackend() if backend is None else backend
        # As in the other stores, a session that has not loaded yet expects no record.
        self._expected_version = 0
        """The version that `save` and `delete` expect."""
        self._last_seen_version: int | None = None
        """The version that `put_aside` expects: the last read or written, even if unreadable."""
        self._closed = False

    def load(self) -> Record | None:
        """Return the saved record, or None.  Raises RecordUnreadable."""
        self._raise_if_closed()
        with self._backend.lock:
            data, version = self._backend.data, self._backend.version
        self._last_seen_version = version
        record = None if data is None else decode(data)
        self._expected_version = version
        return record

    def save(self, record: Record, /) -> None:
        """Replace the record.  Raises SaveConflict if another session has changed it."""
        self._raise_if_closed()
        data = encode(record)
        with self._backend.lock:
            self._require_version(self._expected_version)
            self._backend.data = data
            self._backend.version += 1
            self._expected_version = self._last_seen_version = self._backend.version

    def delete(self) -> None:
        """Delete the record.  Raises SaveConflict if another session has changed it."""
        self._raise_if_closed()
        with self._backend.lock:
            self._require_version(self._expected_version)
            self._remove_record()

    def put_aside(self) -> str:
        """Move the record to the backend's archive, and return the name of that entry."""
        self._raise_if_closed()
        with self._backend.lock:
            if self._backend.data is None:
                raise StoreUnavailable("there is no record to archive")
            if self._last_seen_version is not None:
                self._require_version(self._last_seen_version)
            self._backend.archived.append(self._backend.data)
            self._remove_record()
            return f"aside {len(self._backend.archived)}"

    def _require_version(self, version: int) -> None:
        if self._backend.version != version:
            raise SaveConflict("the record was changed by another process: it has to be read again")

    def _remove_record(self) -> None:
        """Remove the record from the shared backend.  The caller holds the backend's lock."""
        self._backend.data = None
        self._backend.version += 1
        self._expected_version = self._backend.version

    def close(self) -> None:
        """End the session.  The backend keeps the record."""
        self._closed = True

    def _raise_if_closed(self) -> None:
        if self._closed:
            raise StoreUnavailable("the record store is closed")
