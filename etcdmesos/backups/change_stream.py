"""The format in which the scheduler sends revisions of the change log to an executor.

The stream is a series of segments, each with its own hash.  A header before each segment gives its
revisions and its length.  Neither side holds more than one segment in memory.
"""

import struct
from collections.abc import Iterable, Iterator

from etcdmesos.backups.changes import (
    MAX_SEGMENT_BYTES,
    BadSegment,
    Extent,
    Revision,
    Segment,
    decode,
    encode,
)

_HEADER = struct.Struct(">QQQ")
"""The header has the revision before the segment, its last revision, and its length in bytes."""
_SEGMENT_BYTES = 1024 * 1024
"""A segment ends with the revision that makes it reach this size."""


def encode_stream(cluster_id: str, revisions: Iterable[Revision]) -> Iterator[bytes]:
    """Yield the blocks to send for these consecutive revisions, one block per segment."""
    batch: list[Revision] = []
    size = 0
    for revision in revisions:
        batch.append(revision)
        size += revision.size
        if size >= _SEGMENT_BYTES:
            yield _encode_block(cluster_id, batch)
            batch = []
            size = 0
    if batch:
        yield _encode_block(cluster_id, batch)


def _encode_block(cluster_id: str, revisions: list[Revision]) -> bytes:
    """Encode `revisions` as one segment, preceded by its header."""
    extent = _untimed_extent(revisions[0].number - 1, revisions[-1].number)
    data = encode(Segment(cluster_id=cluster_id, extent=extent, revisions=tuple(revisions)))
    return _HEADER.pack(extent.after, extent.last, len(data)) + data


def _untimed_extent(after: int, last: int) -> Extent:
    """Return the revision range above `after` up to `last`, with times of 0: streams need none."""
    return Extent(after=after, last=last, since=0.0, until=0.0)


def decode_stream(cluster_id: str, blocks: Iterable[bytes]) -> Iterator[Revision]:
    """Yield the revisions in `blocks`, which may be split at any byte.

    Raises BadSegment if the stream is damaged, is cut off, or belongs to another cluster.
    """
    pending = bytearray()
    for block in blocks:
        pending += block
        while len(pending) >= _HEADER.size:
            after, last, length = _HEADER.unpack_from(pending)
            if length > MAX_SEGMENT_BYTES:
                raise BadSegment("is damaged: its length is wrong")
            if len(pending) < (end := _HEADER.size + length):
                break
            segment = decode(
                bytes(pending[_HEADER.size : end]), cluster_id, _untimed_extent(after, last)
            )
            del pending[:end]
            yield from segment.revisions
    if pending:
        raise BadSegment("ends in the middle of a segment")
