"""The messages of a watch on all keys.

They are decoded here because the executables carry protobuf in pure Python, which takes several
times as long.  A put's entry is passed on as the bytes that etcd has sent.
"""

from __future__ import annotations

from etcdmesos.adapters.etcd.http import GatewayError, Outcome
from etcdmesos.adapters.etcd_files.protobuf import Message, encoded
from etcdmesos.backups.changes import Change, RevisionCompacted

OTHER_CLUSTER = "another cluster answers at this address"

Received = tuple[int, list[Change], set[int]]
"""A revision's number, its changes, and the unsigned IDs of its leases."""

# Fields of etcd's messages (rpc.proto, kv.proto).
_CREATE, _KEY, _RANGE_END, _START_REVISION = 1, 1, 2, 3
_HEADER, _CLUSTER_ID, _CANCELED, _COMPACT_REVISION, _CANCEL_REASON, _EVENTS = 1, 1, 4, 5, 6, 11
_IS_DELETE, _ENTRY, _MOD_REVISION, _LEASE = 1, 2, 3, 6


def request_from(revision: int) -> bytes:
    """The request for all changes from that revision on."""
    return encoded({_CREATE: encoded({_KEY: b"\0", _RANGE_END: b"\0", _START_REVISION: revision})})


class Answers:
    """Decodes the answers of one cluster."""

    def __init__(self, cluster_id: str) -> None:
        self._header_start = encoded({_CLUSTER_ID: int(cluster_id, 16)})
        """etcd writes fields in the order of their numbers."""

    def revisions(self, message: bytes) -> list[Received]:
        """Raises RevisionCompacted, GatewayError and StreamFailed."""
        answer = Message(message)
        if not answer.text(_HEADER).startswith(self._header_start):
            raise GatewayError(Outcome.REFUSED, OTHER_CLUSTER)
        if compacted := answer.number(_COMPACT_REVISION):
            raise RevisionCompacted(f"the member has compacted its history to revision {compacted}")
        if answer.number(_CANCELED):
            reason = answer.text(_CANCEL_REASON).decode(errors="replace").rpartition("desc = ")[2]
            raise GatewayError(Outcome.REFUSED, reason or "the member cancelled the watch")
        found: list[Received] = []
        for event in map(Message, answer.texts(_EVENTS)):
            stored = event.text(_ENTRY)
            entry = Message(stored)
            number = entry.number(_MOD_REVISION)
            if not found or found[-1][0] != number:
                found.append((number, [], set()))
            _, changes, leases = found[-1]
            if event.number(_IS_DELETE):
                changes.append(Change(True, encoded({_KEY: entry.text(_KEY)})))
            else:
                changes.append(Change(False, stored))
                if lease := entry.number(_LEASE):
                    leases.add(lease)
        return found
