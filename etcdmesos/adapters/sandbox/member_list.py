"""Reads etcd's member list from a data directory, while etcd runs or while it is down.

Before 3.6, the list is that of the v2 store in the newest raft snapshot, with the log after it
applied.  The database's bucket "members" is not reliable then: a restore by 3.4.23 leaves the
former cluster's members there, and 3.5.16 never updates an entry.

The whole log counts, because the last acknowledged change is often above the stored commit index.
"""

import json
import re
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from typing import Any

from etcdmesos.adapters.etcd_files.protobuf import Message, StreamFailed
from etcdmesos.adapters.sandbox import wal
from etcdmesos.adapters.sandbox.revision import UnreadableDatabase, read_bucket
from etcdmesos.etcd import buckets
from etcdmesos.etcd.members import ListedMember

Members = dict[int, dict[str, Any]]
"""The fields of etcd's JSON for each member, by member ID."""

_V2_ATTRIBUTES_PATH = re.compile(rb"/0/members/([0-9a-f]+)/attributes")
_V3_SET_ATTRIBUTES = 1301
"""The field of InternalRaftRequest in which a 3.6 member publishes its name, also to 3.5 peers."""


def read_members(data: Path) -> tuple[ListedMember, ...]:
    """Return the member list, sorted by ID.  Raises UnreadableDatabase and UnreadableLog."""
    try:
        if buckets.STORAGE_VERSION in read_bucket(data, buckets.META):
            bucket = read_bucket(data, buckets.MEMBERS)
            members = {int(key, 16): json.loads(value) for key, value in bucket.items()}
        else:
            members = _replay_log(data)
        return tuple(
            ListedMember(
                id=f"{member_id:016x}",
                name=fields.get("name", ""),
                peer_urls=tuple(fields["peerURLs"]),
                client_urls=tuple(fields.get("clientURLs", ())),
                learner=bool(fields.get("isLearner")),
            )
            for member_id, fields in sorted(members.items())
        )
    except (AttributeError, KeyError, TypeError, ValueError, StreamFailed) as error:
        raise UnreadableDatabase(f"the member list is damaged: {error!r}") from error


def _replay_log(data: Path) -> Members:
    """Return the members of the newest raft snapshot, after applying the log to them."""
    # The Snapshot fields are the v2 store (1), and metadata (2) with an index (2) and a term (3).
    snapshot = _newest_snapshot(data)
    metadata = Message(snapshot.get_bytes(2))
    store = json.loads(snapshot.get_bytes(1) or "{}").get("Root", {})
    removed = {int(key, 16) for key in _children(store, "0", "removed_members")}
    members: Members = {}
    for key, folder in _children(store, "0", "members").items():
        for attributes in _children(folder).values():
            members.setdefault(int(key, 16), {}).update(json.loads(attributes["Value"]))
    changes = []
    published: Members = {}
    for entry in _entries_after(data, term=metadata.get_int(3), index=metadata.get_int(2)):
        if entry.kind == wal.MEMBERSHIP_CHANGE:
            changes.append(entry)
        elif older := _published_attributes(Message(entry.data)):
            published = older | published
    for change in reversed(changes):
        _apply_change(change, members, removed)
    for member_id, name in _initial_names(data):
        members.get(member_id, {}).setdefault("name", name)
    return {key: fields | published.get(key, {}) for key, fields in members.items()}


def _initial_names(data: Path) -> Iterator[tuple[int, str]]:
    """Yield the ID and name of each member that the log's first entries add.

    Until a restored member has started, its name is only there.
    """
    # The log may end in a torn write.  `read_log_end` reports real damage.
    with suppress(wal.UnreadableLog), wal.map_file(wal.log_files(data)[0]) as log:
        for offset in (offset for kind, offset in wal.frames(log) if kind == wal.ENTRY):
            entry = wal.parse_entry(wal.record_at(log, offset))
            if entry.kind != wal.MEMBERSHIP_CHANGE:
                return
            _, member_id, fields = _parse_change(entry)
            yield member_id, fields.get("name", "")


def _newest_snapshot(data: Path) -> Message:
    """Return the newest intact raft snapshot, or an empty one."""
    for path in sorted(data.glob("member/snap/*.snap"), reverse=True):
        with suppress(OSError, StreamFailed):
            file = Message(path.read_bytes())
            crc, snapshot = file.get_int(1), file.get_bytes(2)
            if snapshot and crc == wal.crc32c(0, snapshot):
                return Message(snapshot)
    return Message(b"")


def _children(node: dict[str, Any], *path: str) -> dict[str, Any]:
    """Return the nodes in the v2 folder at `path` below `node`.  A missing folder is empty."""
    children = node.get("Children") or {}
    return _children(children.get(path[0], {}), *path[1:]) if path else children


def _entries_after(data: Path, *, term: int, index: int) -> Iterator[wal.Entry]:
    """Yield the entries after a snapshot, newest first.  Raises UnreadableLog at a gap."""
    end = wal.read_log_end(data)
    if end.last_term < term:
        return  # a snapshot from the leader is about to replace this log
    missing = end.last_index - index
    for entry in wal.entries_backwards(data, last=end.last_index, after=index):
        missing -= 1
        yield entry
    if missing > 0:
        raise wal.UnreadableLog("the write-ahead log does not reach back to an intact snapshot")


def _published_attributes(request: Message) -> Members:
    """Return the name and client URLs that a member publishes in this request, if any."""
    # The fields of a v2 request are method (2), path (3) and value (4).
    if request.get_bytes(2) == b"PUT":
        path = _V2_ATTRIBUTES_PATH.fullmatch(request.get_bytes(3))
        return {int(path[1], 16): json.loads(request.get_bytes(4))} if path else {}
    if not (encoded := request.get_bytes(_V3_SET_ATTRIBUTES)):
        return {}
    # Its fields are the member ID (1), and attributes (2) with a name (1) and client URLs (2).
    member = Message(encoded)
    attributes = Message(member.get_bytes(2))
    urls = [url.decode() for url in attributes.get_repeated(2)]
    return {member.get_int(1): {"name": attributes.get_bytes(1).decode(), "clientURLs": urls}}


def _parse_change(entry: wal.Entry) -> tuple[int, int, dict[str, Any]]:
    """Return a membership change's type, member ID and JSON (fields 2 to 4 of ConfChange)."""
    change = Message(entry.data)
    return change.get_int(2), change.get_int(3), json.loads(change.get_bytes(4) or "{}")


def _apply_change(change: wal.Entry, members: Members, removed: set[int]) -> None:
    """Apply a membership change if it is valid.  The log also has those that etcd rejected."""
    kind, member_id, fields = _parse_change(change)
    urls_in_use = {url for key in members if key != member_id for url in members[key]["peerURLs"]}
    if member_id in removed or urls_in_use.intersection(fields.get("peerURLs") or ()):
        return
    if member_id not in members:
        has_learner = any(other.get("isLearner") for other in members.values())
        may_join = kind == wal.ADD_VOTER or (kind == wal.ADD_LEARNER and not has_learner)
        if may_join and not fields.get("isPromote"):
            members[member_id] = fields
    elif kind == wal.REMOVE_MEMBER:
        del members[member_id]
        removed.add(member_id)
    elif kind == wal.UPDATE_MEMBER:
        members[member_id]["peerURLs"] = fields["peerURLs"]
    elif fields.get("isPromote"):
        members[member_id]["isLearner"] = False
