"""Streams a snapshot from a running etcd, and verifies the hash at its end.

The executor takes snapshots before a reseed and for backups.  Memory use does not depend on the
size.  The caller stores the bytes and handles an interrupted stream; nothing is retried here.

etcd serves a snapshot even without a quorum or under the NOSPACE alarm, but a 3.4 learner does not.
"""

import hashlib
from collections.abc import Generator, Iterator
from types import TracebackType
from typing import Self

from etcdmesos.adapters.certificates.identity import IdentityProvider
from etcdmesos.adapters.etcd.grpc_call import call_grpc
from etcdmesos.adapters.etcd_files.protobuf import Message, StreamFailed
from etcdmesos.adapters.etcd_files.snapshot_hash import HASH_BYTES
from etcdmesos.errors import EtcdMesosError

METHOD = "/etcdserverpb.Maintenance/Snapshot"
_REMAINING = 2
_BLOB = 3
"""Fields of etcd's SnapshotResponse (rpc.proto)."""


class SnapshotFailed(EtcdMesosError):
    """The snapshot is missing, incomplete or damaged.  The message says why, in one line."""


class LiveSnapshot:
    """One snapshot, to be used in a `with` and iterated over once.

    The iterator yields the trailing hash only after verifying it.  If the iteration ends without an
    error, the snapshot is complete and intact.
    """

    def __init__(
        self,
        client_url: str,
        *,
        idle_seconds: float,
        seconds: float,
        user_token: str = "",
        tls_identity: IdentityProvider | None = None,
    ) -> None:
        """`idle_seconds` limits each silence of etcd, and `seconds` the whole transfer."""
        self.size = 0
        """The size in bytes, including the hash.  It is known inside the `with`."""
        self.sha256 = ""
        """The hex SHA-256 of all bytes, including the hash.  It is known after the iteration."""
        self._messages = call_grpc(
            client_url,
            METHOD,
            b"",
            idle_seconds=idle_seconds,
            seconds=seconds,
            user_token=user_token,
            tls_identity=tls_identity,
        )
        self._blobs = self._read_blobs()
        self._first_blob = b""

    def __enter__(self) -> Self:
        """Request the snapshot, and wait for its first block.

        Raises SnapshotFailed, and BadUsage for an invalid URL.
        """
        try:
            self._first_blob, remaining = next(self._blobs)
        except StopIteration:
            raise SnapshotFailed("etcd sent an empty snapshot") from None
        except SnapshotFailed:
            # After an invalid message, the connection is still open.
            self._messages.close()
            raise
        self.size = len(self._first_blob) + remaining + HASH_BYTES
        return self

    def __exit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        trace: TracebackType | None,
    ) -> None:
        self._blobs.close()
        self._messages.close()

    def __iter__(self) -> Iterator[bytes]:
        """Yield the snapshot's blocks, and verify its size and hash.  Raises SnapshotFailed."""
        computed = hashlib.sha256()
        pending = self._first_blob
        received_bytes = len(pending)
        for blob, _ in self._blobs:
            # Hold back the last bytes, because they may be the trailing hash.
            ready, pending = pending[:-HASH_BYTES], pending[-HASH_BYTES:] + blob
            received_bytes += len(blob)
            if ready:
                computed.update(ready)
                yield ready
        ready, trailing_hash = pending[:-HASH_BYTES], pending[-HASH_BYTES:]
        computed.update(ready)
        if received_bytes != self.size:
            raise SnapshotFailed(f"etcd sent {received_bytes} bytes of {self.size}")
        if trailing_hash != computed.digest():
            raise SnapshotFailed("the snapshot does not match its integrity hash")
        computed.update(trailing_hash)
        self.sha256 = computed.hexdigest()
        yield ready
        yield trailing_hash

    def _read_blobs(self) -> Generator[tuple[bytes, int]]:
        """Yield each message's data, and the number of bytes that remain before the hash."""
        try:
            for message in self._messages:
                yield _blob_and_remaining(message)
        except StreamFailed as error:
            raise SnapshotFailed(f"no snapshot from etcd: {error}") from error


def _blob_and_remaining(message: bytes) -> tuple[bytes, int]:
    """Return the `blob` and `remaining_bytes` of a SnapshotResponse.  Raises StreamFailed."""
    response = Message(message)
    return response.get_bytes(_BLOB), response.get_int(_REMAINING)
