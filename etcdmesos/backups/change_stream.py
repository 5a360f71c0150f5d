"""How the scheduler sends revisions of the change log to an executor.

The stream is a series of segments, each with its own hash.  Before each stand the revisions that it
covers and its length.  Neither side holds more than one segment in memory.
"""

from __future__ import annotations

import struct
from collections.abc import Iterable, Iterator

from etcdmesos.backups.changes import (
    LARGEST_BYTES,
    BadSegment,
    Extent,
    Revision,
    Segment,
    decode,
    encode,
)

_HEAD = struct.Struct(">QQQ")
"""The revision before the segment, its last revision, and its length in bytes."""
_PART_BYTES = 1024 * 1024
"""A segment ends with the revision that takes it above this."""


def encode_stream(cluster_id: str, revisions: Iterable[Revision]) -> Iterator[bytes]:
    """The blocks to send for these consecutive revisions."""
    part: list[Revision] = []
    size = 0
    for revision in revisions:
        part.append(revision)
        size += revision.size
        if size >= _PART_BYTES:
            yield _encoded(cluster_id, part)
            part, size = [], 0
    if part:
        yield _encoded(cluster_id, part)


def _encoded(cluster_id: str, part: list[Revision]) -> bytes:
    extent = _extent(part[0].number - 1, part[-1].number)
    data = encode(Segment(cluster_id=cluster_id, extent=extent, revisions=tuple(part)))
    return _HEAD.pack(extent.after, extent.last, len(data)) + data


def _extent(after: int, last: int) -> Extent:
    return Extent(after=after, last=last, since=0.0, until=0.0)


def decode_stream(cluster_id: str, blocks: Iterable[bytes]) -> Iterator[Revision]:
    """The revisions in these blocks, which must be of that cluster.  Raises BadSegment."""
    pending = bytearray()
    for block in blocks:
        pending += block
        while len(pending) >= _HEAD.size:
            after, last, length = _HEAD.unpack_from(pending)
            if length > LARGEST_BYTES:
                raise BadSegment("is damaged: its length is wrong")
            if len(pending) < (end := _HEAD.size + length):
                break
            segment = decode(bytes(pending[_HEAD.size : end]), cluster_id, _extent(after, last))
            del pending[:end]
            yield from segment.revisions
    if pending:
        raise BadSegment("ends in the middle of a segment")
