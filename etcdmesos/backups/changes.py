"""The change log's values, and the format of its segments.

A segment holds consecutive revisions of one cluster.  Its file is a line of JSON, the revisions,
and the SHA-256 of all before it.  Its name says which revisions and times it covers, so a listing
is enough to plan a restore.
"""

from __future__ import annotations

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
    """The KeyValue message as etcd stores it; for a delete it has the key alone."""


class Revision(NamedTuple):
    """All changes of one transaction, in their order."""

    number: int
    at: float
    """When it reached the scheduler, in Unix time."""
    changes: tuple[Change, ...]
    leases: tuple[tuple[int, int], ...] = ()
    """The ID (unsigned) of each lease that its puts use, and its TTL in seconds; 0 if unknown."""

    @property
    def size(self) -> int:
        """About how many bytes of memory it takes."""
        return 200 + sum(100 + len(change.entry) for change in self.changes)

    def with_ttls(self, ttls: Mapping[int, int]) -> Revision:
        """With these TTLs, by lease, in place of unknown ones."""
        leases = tuple((lease, ttl or ttls.get(lease, 0)) for lease, ttl in self.leases)
        return self._replace(leases=leases)


class Ttl(NamedTuple):
    """The TTL of a lease that a revision uses."""

    revision: int
    lease: int
    seconds: int


def by_revision(ttls: Iterable[Ttl]) -> dict[int, dict[int, int]]:
    """The seconds by revision and lease."""
    found: dict[int, dict[int, int]] = {}
    for revision, lease, seconds in ttls:
        found.setdefault(revision, {})[lease] = seconds
    return found


class ClockStep(NamedTuple):
    """From `since` in the log's time, the system clock was ahead of that by `seconds`."""

    since: float
    seconds: float


SEGMENT = ".seg"
LARGEST_BYTES = 512 * 1024 * 1024
"""No segment is larger, so a larger one is not read into memory."""
_NAME = re.compile(r"(\d{1,19})-(\d{1,19})-(\d{1,15})-(\d{1,15})(-resumed)?(-closed)?\.seg")


@frozen(kw_only=True, order=True)
class Extent:
    """What a segment covers.  At `since` the cluster had revision `after` or a newer one, and at
    `until` it had `last`."""

    after: int
    last: int
    since: float
    until: float
    """Unix times, to the millisecond."""
    closed: bool = False
    """The cluster was stopped for good at `last`."""
    resumed: bool = False
    """The revisions just before it were never stored, so no segment is missing there."""

    @property
    def file(self) -> str:
        times = f"{round(self.since * 1000)}-{round(self.until * 1000)}"
        marks = "-resumed" * self.resumed + "-closed" * self.closed
        return f"{self.after}-{self.last}-{times}{marks}{SEGMENT}"

    @classmethod
    def of_file(cls, file: str) -> Extent | None:
        """None if that is not the name of a segment."""
        match = _NAME.fullmatch(file)
        if match is None:
            return None
        after, last, since, until = map(int, match.groups()[:4])
        found = cls(
            after=after,
            last=last,
            since=since / 1000,
            until=until / 1000,
            resumed=bool(match[5]),
            closed=bool(match[6]),
        )
        plausible = after <= last and found.since <= found.until < YEAR_10000
        return found if plausible and found.file == file else None


extent_order = attrgetter(*fields_dict(Extent))
"""A key that sorts extents many times faster than comparing them."""


@frozen(kw_only=True)
class Segment:
    """The revisions above `extent.after`, up to `extent.last`, without a gap."""

    cluster_id: str
    extent: Extent
    revisions: Sequence[Revision] = ()
    users: tuple[tuple[float, Users], ...] = ()
    """Since when the users have been in which state, oldest first."""
    unwatched: tuple[tuple[float, float], ...] = ()
    """From when to when no member answered, if revisions arrived afterwards.  Those may have been
    written at any time in between."""
    late_ttls: tuple[Ttl, ...] = ()
    """For revisions of earlier segments."""
    awaits_ttls: int = 0
    """The oldest revision for which a later segment may have a TTL; 0 if there is none."""
    clock_step: ClockStep | None = None
    """The step that lasted when the segment was made."""


class Missed(EtcdMesosError):
    """A member cannot send the next revision, as it has compacted it."""


class BadSegment(EtcdMesosError):
    """The file is not the segment that its name says; the rest of a sentence about it."""


FORMAT = 1
_REVISION = struct.Struct(">dII")
"""Time, number of changes, number of leases."""
_CHANGE = struct.Struct(">?I")
"""Whether it is a delete, length of the entry."""
_LEASE = struct.Struct(">QQ")
_HASH_BYTES = hashlib.sha256().digest_size


def encode(segment: Segment) -> bytes:
    """`segment` as it is stored."""
    header = {
        "format": FORMAT,
        "cluster_id": segment.cluster_id,
        "file": segment.extent.file,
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
        parts.append(_REVISION.pack(at, len(changes), len(leases)))
        for deleted, entry in changes:
            parts += _CHANGE.pack(deleted, len(entry)), entry
        for lease in leases:
            parts.append(_LEASE.pack(*lease))
    content = b"".join(parts)
    return content + hashlib.sha256(content).digest()


def decode(data: bytes, cluster_id: str, extent: Extent) -> Segment:
    """The segment in `data`, which must be of that cluster and extent.  Raises BadSegment."""
    if hashlib.sha256(memoryview(data)[:-_HASH_BYTES]).digest() != data[-_HASH_BYTES:]:
        raise BadSegment("is damaged: its checksum does not match")
    try:
        start = data.index(b"\n") + 1
        header = json.loads(data[:start])
        if header["format"] != FORMAT:
            raise BadSegment("was written by a newer version")
        if (header["cluster_id"], header["file"]) != (cluster_id, extent.file):
            raise BadSegment("is damaged: it holds another segment")
        offsets = _offsets(data, start, extent.last - extent.after)
        step = header.get("clock_step")
        return Segment(
            cluster_id=cluster_id,
            extent=extent,
            revisions=_Stored(data, range(extent.after + 1, extent.last + 1), offsets),
            users=tuple(
                (float(at), Users(int(revision), None if enabled is None else bool(enabled)))
                for at, revision, enabled in header["users"]
            ),
            unwatched=tuple((float(a), float(b)) for a, b in header.get("unwatched", ())),
            late_ttls=tuple(Ttl(*map(int, ttl)) for ttl in header.get("late_ttls", ())),
            awaits_ttls=int(header.get("awaits_ttls", 0)),
            clock_step=ClockStep(*map(float, step)) if step else None,
        )
    except (ValueError, KeyError, TypeError, OverflowError, RecursionError, struct.error):
        raise BadSegment("is damaged: it cannot be read") from None


def _offsets(data: bytes, at: int, count: int) -> list[int]:
    """Where each revision begins.  Raises ValueError and struct.error."""
    offsets = []
    for _ in range(count):
        offsets.append(at)
        _, changes, leases = _REVISION.unpack_from(data, at)
        at += _REVISION.size
        while changes:
            at += _CHANGE.size + _CHANGE.unpack_from(data, at)[1]
            changes -= 1
        at += leases * _LEASE.size
    if at != len(data) - _HASH_BYTES:
        raise ValueError("its length is wrong")
    return offsets


class _Stored(Sequence[Revision]):
    """Revisions that are decoded when they are used.  As a tuple they would take more memory, and
    keep the garbage collector busy for an eighth of a restore."""

    def __init__(self, data: bytes, numbers: range, offsets: list[int]) -> None:
        self._data, self._numbers, self._offsets = data, numbers, offsets

    def __len__(self) -> int:
        return len(self._numbers)

    def __eq__(self, other: object) -> bool:
        return isinstance(other, Sequence) and tuple(self) == tuple(other)

    def __repr__(self) -> str:
        return repr(tuple(self))

    @overload
    def __getitem__(self, index: int) -> Revision: ...
    @overload
    def __getitem__(self, index: slice) -> _Stored: ...
    def __getitem__(self, index: int | slice) -> Revision | _Stored:
        if isinstance(index, slice):
            return _Stored(self._data, self._numbers[index], self._offsets[index])
        position = range(len(self))[index]
        return next(iter(self[position : position + 1]))

    def __iter__(self) -> Iterator[Revision]:
        data, new = self._data, tuple.__new__  # a NamedTuple's own constructor is much slower
        revision_at, change_at = _REVISION.unpack_from, _CHANGE.unpack_from
        revision_size, change_size = _REVISION.size, _CHANGE.size
        for number, at in zip(self._numbers, self._offsets, strict=True):
            time, change_count, lease_count = revision_at(data, at)
            at += revision_size
            changes = []
            while change_count:
                deleted, length = change_at(data, at)
                start = at + change_size
                at = start + length
                changes.append(new(Change, (deleted, data[start:at])))
                change_count -= 1
            leases: tuple[tuple[int, int], ...] = ()
            if lease_count:
                leases = tuple(_LEASE.iter_unpack(data[at : at + lease_count * _LEASE.size]))
            yield new(Revision, (number, time, tuple(changes), leases))
