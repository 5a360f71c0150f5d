"""Checks the hash at the end of a snapshot while the snapshot streams by.

etcd ends a snapshot with the SHA-256 of everything before it, so any reader can detect a file that
was truncated or changed.  This module does no I/O.
"""

import hashlib

HASH_BYTES = hashlib.sha256().digest_size
"""The size of the SHA-256 at the end of a snapshot."""


class SnapshotHash:
    """Computes a snapshot's size and hash from its blocks, and verifies its trailing hash."""

    def __init__(self) -> None:
        self.size = 0
        """The number of bytes so far."""
        self._body_hash = hashlib.sha256()
        self._tail = b""

    def update(self, block: bytes) -> None:
        """Add the snapshot's next block."""
        self.size += len(block)
        # Keep the last HASH_BYTES out of the body's hash, because they may be the trailing hash.
        # `_tail` holds them back.  First hash the part of it that `block` pushes out.
        self._body_hash.update(self._tail[: max(0, len(self._tail) + len(block) - HASH_BYTES)])
        if len(block) >= HASH_BYTES:
            self._body_hash.update(memoryview(block)[:-HASH_BYTES])
            self._tail = block[-HASH_BYTES:]
        else:
            self._tail = (self._tail + block)[-HASH_BYTES:]

    @property
    def is_intact(self) -> bool:
        """Whether the bytes so far end with the hash of everything before it."""
        return self.size > HASH_BYTES and self._tail == self._body_hash.digest()

    @property
    def sha256(self) -> str:
        """The hex SHA-256 of all bytes so far, including the trailing hash."""
        whole = self._body_hash.copy()
        whole.update(self._tail)
        return whole.hexdigest()
