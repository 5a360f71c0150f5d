"""Tells etcd's requests apart, as far as the tcp front treats them differently.

A request that is not recognized is of the kind OTHER.  It may write, so its connection stays open
for it.
"""

import enum
import re

from etcdmesos.proxy.routing import Hold


class Kind(enum.Enum):
    """What a request waits for."""

    WRITE = enum.auto()
    """This request goes through the raft log.  Every transaction counts as one."""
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
HELD_KINDS = {
    Hold.NOTHING: (),
    Hold.WRITES: (Kind.WRITE, Kind.LOCK),
    Hold.REQUESTS: (Kind.WRITE, Kind.LOCK, Kind.READ, Kind.OTHER),
}

_METHODS = (
    (b"/etcdserverpb.KV/Range", b"kv/range", Kind.READ),
    (b"/etcdserverpb.KV/Put", b"kv/put", Kind.WRITE),
    (b"/etcdserverpb.KV/DeleteRange", b"kv/deleterange", Kind.WRITE),
    (b"/etcdserverpb.KV/Txn", b"kv/txn", Kind.WRITE),
    (b"/etcdserverpb.KV/Compact", b"kv/compaction", Kind.WRITE),
    (b"/etcdserverpb.Auth/Authenticate", b"auth/authenticate", Kind.WRITE),
    (b"/etcdserverpb.Lease/LeaseGrant", b"lease/grant", Kind.WRITE),
    (b"/etcdserverpb.Lease/LeaseRevoke", b"lease/revoke", Kind.WRITE),
    (b"/etcdserverpb.Lease/LeaseRevoke", b"kv/lease/revoke", Kind.WRITE),
    (b"/etcdserverpb.Lease/LeaseKeepAlive", b"lease/keepalive", Kind.RENEWALS),
    (b"/etcdserverpb.Watch/Watch", b"watch", Kind.WATCH),
    (b"/v3lockpb.Lock/Lock", b"lock/lock", Kind.LOCK),
    (b"/v3lockpb.Lock/Unlock", b"lock/unlock", Kind.WRITE),
    (b"/v3electionpb.Election/Campaign", b"election/campaign", Kind.LOCK),
    (b"/v3electionpb.Election/Proclaim", b"election/proclaim", Kind.WRITE),
    (b"/v3electionpb.Election/Resign", b"election/resign", Kind.WRITE),
    (b"/v3electionpb.Election/Observe", b"election/observe", Kind.WATCH),
)
GRPC_KINDS = {path: kind for path, _, kind in _METHODS}
_JSON_KINDS = {path: kind for _, path, kind in _METHODS}

_JSON_PATH = re.compile(rb"[A-Z]+ /v3(?:beta)?/([a-z/]+)[ ?]")


def json_kind(request: bytes) -> Kind:
    """Return the kind of the HTTP/1 request that begins with these bytes."""
    path = _JSON_PATH.match(request)
    return _JSON_KINDS.get(path[1], Kind.OTHER) if path else Kind.OTHER
