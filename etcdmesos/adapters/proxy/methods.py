"""Tells etcd's requests apart, as far as the tcp front treats them differently.

A request that is not recognized is of the kind OTHER.  It may write, so its connection stays open
for it, and the proxy never fails it.  That includes Unlock, Proclaim and Resign, whose timeouts
etcd reports with another code than that of a write.
"""

from __future__ import annotations

import enum
import re
from collections.abc import Iterator

from etcdmesos.adapters.etcd_files.protobuf import decode_varint


class Kind(enum.Enum):
    """What a request waits for."""

    WRITE = enum.auto()
    """etcd responds as soon as it has applied one log entry."""
    TRANSACTION = enum.auto()
    """This is either a write or a read, which may take long."""
    READ = enum.auto()
    RENEWALS = enum.auto()
    """This stream stays open, and etcd responds to each message at once."""
    WATCH = enum.auto()
    LOCK = enum.auto()
    """This request writes a key and waits for its turn.  Cancelling it deletes that key."""
    OTHER = enum.auto()


READ_ONLY = (Kind.READ, Kind.RENEWALS, Kind.WATCH)
"""These requests change no key, so they can be ended at any time."""
OPEN_ENDED = (Kind.WATCH, Kind.LOCK)
"""These requests wait for other clients."""

_METHODS = (
    (b"/etcdserverpb.KV/Range", b"kv/range", Kind.READ),
    (b"/etcdserverpb.KV/Put", b"kv/put", Kind.WRITE),
    (b"/etcdserverpb.KV/DeleteRange", b"kv/deleterange", Kind.WRITE),
    (b"/etcdserverpb.KV/Txn", b"kv/txn", Kind.TRANSACTION),
    (b"/etcdserverpb.Lease/LeaseGrant", b"lease/grant", Kind.WRITE),
    (b"/etcdserverpb.Lease/LeaseRevoke", b"lease/revoke", Kind.WRITE),
    (b"/etcdserverpb.Lease/LeaseRevoke", b"kv/lease/revoke", Kind.WRITE),
    (b"/etcdserverpb.Lease/LeaseKeepAlive", b"lease/keepalive", Kind.RENEWALS),
    (b"/etcdserverpb.Watch/Watch", b"watch", Kind.WATCH),
    (b"/v3lockpb.Lock/Lock", b"lock/lock", Kind.LOCK),
    (b"/v3electionpb.Election/Campaign", b"election/campaign", Kind.LOCK),
    (b"/v3electionpb.Election/Observe", b"election/observe", Kind.WATCH),
)
GRPC_KINDS = {path: kind for path, _, kind in _METHODS}
_JSON_KINDS = {path: kind for _, path, kind in _METHODS}

_JSON_PATH = re.compile(rb"[A-Z]+ /v3(?:beta)?/([a-z/]+)[ ?]")
_JSON_WRITE = re.compile(rb'"request_?(?:put|delete_?range)"\s*:\s*\{', re.IGNORECASE)

_GRPC_PREFIX_BYTES = 5
_FIELD_START = re.compile(rb"([\x0a\x12\x1a])([\x80-\xff]{0,4}[\x00-\x7f])")
"""The tag and the length of a TxnRequest's `compare`, `success` or `failure`."""
_COMPARE_TAG = b"\x0a"
_WRITE_TAGS = (b"\x12", b"\x1a")
"""The tags of a RequestOp's `request_put` and `request_delete_range`."""


def json_kind(request: bytes) -> Kind:
    """Return the kind of the HTTP/1 request that begins with these bytes.

    A transaction that is seen to write is of the kind WRITE.
    """
    path = _JSON_PATH.match(request)
    kind = _JSON_KINDS.get(path[1], Kind.OTHER) if path else Kind.OTHER
    return Kind.WRITE if kind is Kind.TRANSACTION and _JSON_WRITE.search(request) else kind


def transaction_writes(message: bytes) -> bool:
    """Return whether the start of a transaction's gRPC message shows a put or a delete."""
    is_uncompressed = message.startswith(b"\0")
    return is_uncompressed and any(tag in _WRITE_TAGS for tag in _operation_tags(message))


def _operation_tags(message: bytes) -> Iterator[bytes]:
    """Yield the first byte of each operation.  A protobuf library would need the whole message."""
    position = _GRPC_PREFIX_BYTES
    while field := _FIELD_START.match(message, position):
        length, _ = decode_varint(field[2], 0)
        if length and field[1] != _COMPARE_TAG:
            yield message[field.end() : field.end() + 1]
        position = field.end() + length
