"""Searches a member's data for writes, and for the v2 API, which newer versions of etcd reject."""

import re
from pathlib import Path

from etcdmesos.adapters.etcd_files.protobuf import Message, decode_varint
from etcdmesos.adapters.sandbox import wal

_VARINT = rb"[\x80-\xff]{0,9}[\x00-\x7f]"


_REQUEST = (
    rb"\x08\x02(?:\x10N)?\x1aN"  # an entry: type, CRC, length
    rb"\x08\x00\x10N\x18(N)\x22N"  # a request: type, term, index, length
    rb"(?:\x08N)?"  # its id
).replace(b"N", _VARINT)


_V3_WRITE = re.compile(_REQUEST + rb"[\x22\x2a\x32]")
"""Matches the start of a WAL record with a put, a delete or a transaction: fields 4 to 6."""


_V2_REQUEST = re.compile(_REQUEST + rb"\x12")
"""Matches the start of a WAL record with a v2 request.

Its id is followed by field 2, the method, which no v3 request has.
"""


_REFUSED_BY_3_6 = re.compile(
    _V2_REQUEST.pattern
    + rb"(?!\x03PUT\x1a[\x00-\x7f]/0/(?:version|members/[0-9a-f]{1,16}/attributes)\x22)"
)
"""Matches any v2 request except a PUT of the cluster's version or of a member's attributes."""


_V2_KEY_IN_SNAPSHOT = re.compile(rb'"Path":"/[12]/')
"""A raft snapshot contains the v2 store as JSON.  Keys are below /1, users and roles below /2."""


def last_v3_write(data_directory: Path) -> int:
    """Return the index of the last write after the log's snapshot, or 0.  Raises UnreadableLog."""
    return _last_match_since_snapshot(data_directory, _V3_WRITE)


def last_v2_entry(data_directory: Path) -> int:
    """Return the index of the last v2 request after the log's last snapshot, or 0.

    etcd 3.7 replays the log from that snapshot, and exits at such a request.  etcd 3.5 and older
    write them for member names and the cluster version.  Safe while etcd runs.  Raises
    UnreadableLog.
    """
    return _last_match_since_snapshot(data_directory, _V2_REQUEST)


def last_entry_rejected_by_3_6(data_directory: Path) -> int:
    """Return the index of the last v2 request that would make etcd 3.6 panic on replay, or 0.

    `GET /health` may write such a request.  Raises UnreadableLog.
    """
    return _last_match_since_snapshot(data_directory, _REFUSED_BY_3_6)


def has_v2_keys(data_directory: Path) -> bool:
    """Return whether the last raft snapshot has v2 keys, or the log after it accesses any.

    etcd 3.6 rejects such data.  Safe while etcd runs.  Raises UnreadableLog.
    """
    # Read the log first.  If etcd takes a snapshot meanwhile, the keys are then found there.
    if last_entry_rejected_by_3_6(data_directory):
        return True
    newest = max((data_directory / "member" / "snap").glob("*.snap"), default=None)
    if newest is None:
        return False
    with wal.map_file(newest) as snapshot:
        return _V2_KEY_IN_SNAPSHOT.search(snapshot) is not None


def _last_match_since_snapshot(data_directory: Path, pattern: re.Pattern[bytes]) -> int:
    """Return the index of the last matching entry after the log's last snapshot, or 0."""
    snapshot_index = match_index = 0
    files = wal.log_files(data_directory)
    for file in reversed(files):
        with wal.map_file(file) as log:
            for offset in wal.record_offsets(log, is_newest=file == files[-1]):
                kind = wal.kind_at(log, offset)
                if kind == wal.SNAPSHOT:
                    # Field 1 of a snapshot record is its raft index.
                    snapshot_index = max(
                        snapshot_index, Message(wal.record_at(log, offset).data).get_int(1)
                    )
                elif kind == wal.ENTRY and (request := pattern.match(log, offset)):
                    # The pattern's first group captures the raft index.
                    entry_index, _ = decode_varint(request[1], 0)
                    match_index = max(match_index, entry_index)
            first_index = int(file.stem.partition("-")[2], 16)  # the name is <sequence>-<index>
        if first_index <= snapshot_index:
            break  # older files end before the snapshot
    return match_index if match_index > snapshot_index else 0
