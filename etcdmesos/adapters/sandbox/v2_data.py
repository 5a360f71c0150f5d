"""Finds what a member's data still holds of the v2 API, which newer versions of etcd reject."""

from __future__ import annotations

import re
from pathlib import Path

from etcdmesos.adapters.etcd_files.protobuf import Message, varint
from etcdmesos.adapters.sandbox import wal

_NUMBER = rb"[\x80-\xff]{0,9}[\x00-\x7f]"


_OF_V2 = re.compile(
    rb"\x08\x02(?:\x10N)?\x1aN"  # an entry: type, CRC, length
    rb"\x08\x00\x10N\x18(N)\x22N"  # a request: type, term, index, length
    rb"(?:\x08N)?\x12".replace(b"N", _NUMBER)
)
"""The head of a record whose request is one of v2: after its id comes field 2, its method, which no
request of v3 has."""


_REFUSED_BY_3_6 = re.compile(
    _OF_V2.pattern
    + rb"(?!\x03PUT\x1a[\x00-\x7f]/0/(?:version|members/[0-9a-f]{1,16}/attributes)\x22)"
)
"""The same, except for a PUT of the cluster's version or of a member's attributes."""


_V2_KEY_IN_SNAPSHOT = re.compile(rb'"Path":"/[12]/')
"""A raft snapshot contains the v2 store as JSON.  Keys are below /1, users and roles below /2."""


def old_entry(data_directory: Path) -> int:
    """The index of a request of v2 that comes after the log's last snapshot; 0 when none does.

    etcd 3.7 goes on from that snapshot, and ends at such a request.  Up to 3.5 etcd wrote them, for
    members' names and the cluster's version.  It may run meanwhile.  Raises UnreadableLog.
    """
    return _since_snapshot(data_directory, _OF_V2)


def refused_entry(data_directory: Path) -> int:
    """Like `old_entry`, for the requests at which etcd 3.6 panics.  `GET /health` may write one."""
    return _since_snapshot(data_directory, _REFUSED_BY_3_6)


def has_v2_keys(data_directory: Path) -> bool:
    """Whether etcd 3.6 would reject the data: the last raft snapshot has v2 keys, or the log after
    it reads or writes any.  etcd may run meanwhile.  Raises UnreadableLog."""
    # The log comes first: a snapshot that is taken meanwhile has what the log had.
    if refused_entry(data_directory):
        return True
    newest = max((data_directory / "member" / "snap").glob("*.snap"), default=None)
    if newest is None:
        return False
    with wal.opened(newest) as snapshot:
        return _V2_KEY_IN_SNAPSHOT.search(snapshot) is not None


def _since_snapshot(data_directory: Path, pattern: re.Pattern[bytes]) -> int:
    """The index of the last matching entry after the log's last snapshot; 0 if there is none."""
    snapshot = found = 0
    for file in reversed(wal.files_of(data_directory)):
        with wal.opened(file) as log:
            for kind, at in wal.frames(log):
                if kind == wal.SNAPSHOT:
                    snapshot = max(snapshot, Message(wal.record_at(log, at).data).number(1))
                elif kind == wal.ENTRY and (request := pattern.match(log, at)):
                    found = max(found, varint(request[1], 0)[0])
            first = int(file.stem.partition("-")[2], 16)  # the index of the first entry in it
        if first <= snapshot:
            break  # what is in older ones comes before it
    return found if found > snapshot else 0
