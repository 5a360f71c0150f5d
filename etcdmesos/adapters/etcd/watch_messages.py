"""Encodes and decodes the messages of a watch on all keys.

The executables contain only the pure Python protobuf library, which takes several times as long.  A
put's entry is passed on as the bytes that etcd has sent.
"""

from __future__ import annotations

from etcdmesos.adapters.etcd.http import GatewayError, Outcome
from etcdmesos.adapters.etcd_files.protobuf import Message, encode_message
from etcdmesos.backups.changes import Change, RevisionCompacted

OTHER_CLUSTER = "another cluster answers at this address"

DecodedRevision = tuple[int, list[Change], set[int]]
"""A revision's number, its changes, and the unsigned IDs of its leases."""

# Fields of etcd's messages (rpc.proto, kv.proto).
_CREATE, _KEY, _RANGE_END, _START_REVISION = 1, 1, 2, 3
_HEADER, _CLUSTER_ID, _CANCELED, _COMPACT_REVISION, _CANCEL_REASON, _EVENTS = 1, 1, 4, 5, 6, 11
_IS_DELETE, _ENTRY, _MOD_REVISION, _LEASE = 1, 2, 3, 6


def watch_request(revision: int) -> bytes:
    """Encode a WatchRequest for all keys, starting at `revision`."""
    return encode_message(
        {_CREATE: encode_message({_KEY: b"\0", _RANGE_END: b"\0", _START_REVISION: revision})}
    )


class WatchDecoder:
    """Decodes the WatchResponses of one cluster."""

    def __init__(self, cluster_id: str) -> None:
        self._header_start = encode_message({_CLUSTER_ID: int(cluster_id, 16)})
        """The bytes with which the header of each response from this cluster must start.

        etcd writes fields in the order of their numbers, and the cluster ID comes first.
        """

    def revisions(self, message: bytes) -> list[DecodedRevision]:
        """Decode a WatchResponse, and group its events by revision.

        Raises RevisionCompacted, GatewayError and StreamFailed.
        """
        response = Message(message)
        self._check_response(response)
        revisions: list[DecodedRevision] = []  # each is (number, changes, lease IDs)
        for event in map(Message, response.get_repeated(_EVENTS)):
            raw_entry = event.get_bytes(_ENTRY)
            entry = Message(raw_entry)
            number = entry.get_int(_MOD_REVISION)
            if not revisions or revisions[-1][0] != number:
                revisions.append((number, [], set()))
            _, changes, leases = revisions[-1]
            if event.get_int(_IS_DELETE):
                changes.append(Change(True, encode_message({_KEY: entry.get_bytes(_KEY)})))
            else:
                changes.append(Change(False, raw_entry))
                if lease := entry.get_int(_LEASE):
                    leases.add(lease)
        return revisions

    def _check_response(self, response: Message) -> None:
        """Raise if a WatchResponse is from another cluster, or says that the watch has ended."""
        # An encoded header begins with the cluster ID.
        if not response.get_bytes(_HEADER).startswith(self._header_start):
            raise GatewayError(Outcome.REFUSED, OTHER_CLUSTER)
        if compacted := response.get_int(_COMPACT_REVISION):
            raise RevisionCompacted(f"the member has compacted its history to revision {compacted}")
        if response.get_int(_CANCELED):
            reason = (
                response.get_bytes(_CANCEL_REASON).decode(errors="replace").rpartition("desc = ")[2]
            )
            raise GatewayError(Outcome.REFUSED, reason or "the member cancelled the watch")
