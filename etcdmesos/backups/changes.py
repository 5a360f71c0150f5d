"""The data types of the change log, and the file format of its segments.

A segment holds consecutive revisions of one cluster.  Its file has a line of JSON, then the
revisions, then the SHA-256 of both.  The file name gives the revisions and times that the segment
covers, so a listing is enough to plan a restore.
"""

import hashlib
import json
import re
import struct
from collections.abc import Iterable, Iterator, Mapping, Sequence
from operator import attrgetter
from typing import NamedTuple, overload

from attrs import fields_dict, frozen

from etcdmesos.errors import EtcdMesosError
from etcdmesos.etcd.users import Users as Users
from etcdmesos.units import YEAR_10000


class Change(NamedTuple):
    """One put or delete."""

    deleted: bool
    entry: bytes
    """The KeyValue message as etcd stores it.  For a delete, it has only the key."""


class Revision(NamedTuple):
    """All changes of one transaction, in their order."""

    number: int
    at: float
    """The Unix time at which the revision reached the scheduler."""
    changes: tuple[Change, ...]
    leases: tuple[tuple[int, int], ...] = ()
    """The ID (unsigned) of each lease that its puts use, and its TTL in seconds; 0 if unknown."""

    @property
    def size(self) -> int:
        """Estimate how many bytes of memory the revision takes."""
        # Allow 200 bytes for the revision's Python objects, and 100 for those of each change.
        return 200 + sum(100 + len(change.entry) for change in self.changes)

    def with_ttls(self, ttls: Mapping[int, int]) -> Revision:
        """Return a copy whose unknown TTLs are filled in from `ttls` (seconds by lease ID)."""
        leases = tuple((lease, ttl or ttls.get(lease, 0)) for lease, ttl in self.leases)
        return self._replace(leases=leases)


class Ttl(NamedTuple):
    """The TTL of a lease that a revision uses."""

    revision: int
    lease: int
    seconds: int


def ttls_by_revision(ttls: Iterable[Ttl]) -> dict[int, dict[int, int]]:
    """Group the TTLs as {revision: {lease ID: seconds}}."""
    grouped: dict[int, dict[int, int]] = {}
    for revision, lease, seconds in ttls:
        grouped.setdefault(revision, {})[lease] = seconds
    return grouped


class ClockStep(NamedTuple):
    """A jump of the scheduler's system clock, which the log's timestamps do not follow.

    From the log's time `since`, the system clock was ahead of the log's time by `seconds`.
    """

    since: float
    seconds: float


SEGMENT_SUFFIX = ".seg"
"""The suffix of a segment's file."""
MAX_SEGMENT_BYTES = 512 * 1024 * 1024
"""No valid segment is larger than this, so a larger file is not read into memory."""
_SEGMENT_NAME = re.compile(r"(\d{1,19})-(\d{1,19})-(\d{1,15})-(\d{1,15})(-resumed)?(-closed)?\.seg")


@frozen(kw_only=True, order=True)
class Extent:
    """The revisions and times that a segment covers: those above `after`, up to `last`.

    At `since` the cluster had revision `after` or a newer one, and at `until` it had `last`.
    """

    after: int
    last: int
    since: float
    until: float
    """`since` and `until` are Unix times, precise to the millisecond."""
    closed: bool = False
    """Whether the cluster was closed at `last`, so that it accepts no later writes."""
    resumed: bool = False
    """Whether the preceding revisions were never stored.  Such a gap is not a lost segment."""

    @property
    def file_name(self) -> str:
        """Return the name of the segment's file."""
        times = f"{round(self.since * 1000)}-{round(self.until * 1000)}"
        flags = "-resumed" * self.resumed + "-closed" * self.closed
        return f"{self.after}-{self.last}-{times}{flags}{SEGMENT_SUFFIX}"

    @classmethod
    def from_file_name(cls, file: str) -> Extent | None:
        """Parse a segment's file name.  Return None if `file` is not a valid one."""
        match = _SEGMENT_NAME.fullmatch(file)
        if match is None:
            return None
        *numbers, resumed_flag, closed_flag = match.groups()
        after, last, since_ms, until_ms = map(int, numbers)
        extent = cls(
            after=after,
            last=last,
            since=since_ms / 1000,
            until=until_ms / 1000,
            resumed=bool(resumed_flag),
            closed=bool(closed_flag),
        )
        plausible = after <= last and extent.since <= extent.until < YEAR_10000
        return extent if plausible and extent.file_name == file else None


extent_order = attrgetter(*fields_dict(Extent))
"""A key that sorts extents many times faster than comparing them."""


@frozen(kw_only=True)
class Segment:
    """The revisions above `extent.after`, up to `extent.last`, without a gap."""

    cluster_id: str
    extent: Extent
    revisions: Sequence[Revision] = ()
    users: tuple[tuple[float, Users], ...] = ()
    """Each state of etcd's users, with the Unix time at which it began, oldest first."""
    unwatched: tuple[tuple[float, float], ...] = ()
    """The periods (start, end) in which no member answered, if revisions arrived afterwards.  Those
    revisions may have been written at any time in the period."""
    late_ttls: tuple[Ttl, ...] = ()
    """TTLs for revisions that earlier segments have stored without them."""
    awaits_ttls: int = 0
    """The oldest revision for which a later segment may have a TTL; 0 if there is none."""
    clock_step: ClockStep | None = None
    """The jump of the system clock that was in effect when the segment was made, if any."""


class RevisionCompacted(EtcdMesosError):
    """A member cannot send the next revision, as it has compacted it."""


class BadSegment(EtcdMesosError):
    """A file is not the segment that its name says.

    The message continues a sentence that begins with the file's name, such as "is damaged: ...".
    """


FORMAT = 1
_REVISION_HEADER = struct.Struct(">dII")
"""A revision begins with its time, its number of changes, and its number of leases."""
_CHANGE_HEADER = struct.Struct(">?I")
"""A change begins with whether it is a delete, and the length of its entry."""
_LEASE = struct.Struct(">QQ")
"""A lease is stored as its ID and its TTL in seconds."""
_HASH_BYTES = hashlib.sha256().digest_size


def encode(segment: Segment) -> bytes:
    """Return the content of the segment's file."""
    header = {
        "format": FORMAT,
        "cluster_id": segment.cluster_id,
        "file": segment.extent.file_name,
        "users": [[at, *users] for at, users in segment.users],
        "unwatched": segment.unwatched,
    }
    optional = {
        "late_ttls": segment.late_ttls,
        "awaits_ttls": segment.awaits_ttls,
        "clock_step": segment.clock_step,
    }
    header |= {name: value for name, value in optional.items() if value}
    parts = [json.dumps(header).encode(), b"\n"]
    for _, at, changes, leases in segment.revisions:
        parts.append(_REVISION_HEADER.pack(at, len(changes), len(leases)))
        for deleted, entry in changes:
            parts += _CHANGE_HEADER.pack(deleted, len(entry)), entry
        for lease in leases:
            parts.append(_LEASE.pack(*lease))
    content = b"".join(parts)
    return content + hashlib.sha256(content).digest()


def decode(data: bytes, cluster_id: str, extent: Extent) -> Segment:
    """Parse a segment's file.  Its revisions are decoded only when they are used.

    Raises BadSegment if `data` is damaged, has a newer format, or is not the segment of this
    cluster and extent.
    """
    if hashlib.sha256(memoryview(data)[:-_HASH_BYTES]).digest() != data[-_HASH_BYTES:]:
        raise BadSegment("is damaged: its checksum does not match")
    try:
        start = data.index(b"\n") + 1
        header = json.loads(data[:start])
        if header["format"] != FORMAT:
            raise BadSegment("was written by a newer version")
        if (header["cluster_id"], header["file"]) != (cluster_id, extent.file_name):
            raise BadSegment("is damaged: it holds another segment")
        offsets = _revision_offsets(data, start, extent.last - extent.after)
        clock_step = header.get("clock_step")
        return Segment(
            cluster_id=cluster_id,
            extent=extent,
            revisions=_LazyRevisions(data, range(extent.after + 1, extent.last + 1), offsets),
            users=tuple(
                (float(at), Users(int(revision), None if enabled is None else bool(enabled)))
                for at, revision, enabled in header["users"]
            ),
            unwatched=tuple(
                (float(since), float(until)) for since, until in header.get("unwatched", ())
            ),
            late_ttls=tuple(Ttl(*map(int, ttl)) for ttl in header.get("late_ttls", ())),
            awaits_ttls=int(header.get("awaits_ttls", 0)),
            clock_step=ClockStep(*map(float, clock_step)) if clock_step else None,
        )
    except ValueError, KeyError, TypeError, OverflowError, RecursionError, struct.error:
        raise BadSegment("is damaged: it cannot be read") from None


def _revision_offsets(data: bytes, offset: int, count: int) -> list[int]:
    """Return the offset in `data` of each of the `count` revisions that begin at `offset`.

    Raises ValueError or struct.error if the revisions do not end exactly at the checksum.
    """
    offsets = []
    for _ in range(count):
        offsets.append(offset)
        _, change_count, lease_count = _REVISION_HEADER.unpack_from(data, offset)
        offset += _REVISION_HEADER.size
        while change_count:
            _, entry_length = _CHANGE_HEADER.unpack_from(data, offset)
            offset += _CHANGE_HEADER.size + entry_length
            change_count -= 1
        offset += lease_count * _LEASE.size
    if offset != len(data) - _HASH_BYTES:
        raise ValueError("its length is wrong")
    return offsets


class _LazyRevisions(Sequence[Revision]):
    """A segment's revisions, which are decoded only when they are used.

    As a tuple they would take more memory, and keep the garbage collector busy for an eighth of a
    restore.
    """

    def __init__(self, data: bytes, numbers: range, offsets: list[int]) -> None:
        """`data` is the segment's file.  The revision `numbers[i]` begins at `offsets[i]`."""
        self._data = data
        self._numbers = numbers
        self._offsets = offsets

    def __len__(self) -> int:
        return len(self._numbers)

    def __eq__(self, other: object) -> bool:
        return isinstance(other, Sequence) and tuple(self) == tuple(other)

    def __repr__(self) -> str:
        return repr(tuple(self))

    @overload
    def __getitem__(self, index: int) -> Revision: ...
    @overload
    def __getitem__(self, index: slice) -> _LazyRevisions: ...
    def __getitem__(self, index: int | slice) -> Revision | _LazyRevisions:
        if isinstance(index, slice):
            return _LazyRevisions(self._data, self._numbers[index], self._offsets[index])
        position = range(len(self))[index]
        return next(iter(self[position : position + 1]))

    def __iter__(self) -> Iterator[Revision]:
        """Decode the revisions one at a time.  A restore runs this loop for every change."""
        data = self._data
        new_tuple = tuple.__new__  # a NamedTuple's own constructor is much slower
        unpack_revision = _REVISION_HEADER.unpack_from
        unpack_change = _CHANGE_HEADER.unpack_from
        revision_size = _REVISION_HEADER.size
        change_size = _CHANGE_HEADER.size
        for number, offset in zip(self._numbers, self._offsets, strict=True):
            time, change_count, lease_count = unpack_revision(data, offset)
            offset += revision_size
            changes = []
            while change_count:
                deleted, length = unpack_change(data, offset)
                start = offset + change_size
                offset = start + length
                changes.append(new_tuple(Change, (deleted, data[start:offset])))
                change_count -= 1
            leases: tuple[tuple[int, int], ...] = ()
            if lease_count:
                leases = tuple(
                    _LEASE.iter_unpack(data[offset : offset + lease_count * _LEASE.size])
                )
            yield new_tuple(Revision, (number, time, tuple(changes), leases))
