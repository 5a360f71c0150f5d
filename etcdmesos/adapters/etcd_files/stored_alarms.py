"""Finds the alarms in a snapshot."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Iterator

from etcdmesos.adapters.etcd_files.bbolt_reader import Reader
from etcdmesos.adapters.etcd_files.protobuf import Message, StreamFailed
from etcdmesos.etcd import bbolt, buckets
from etcdmesos.etcd.members import Alarm

_MEMBER_ID, _KIND = 1, 2
"""The fields of etcd's AlarmMember."""
_KINDS = {1: "NOSPACE", 2: "CORRUPT"}
_INLINE_LEAF = (
    buckets.ALARMS + bbolt.BUCKET.pack(0, 0) + bbolt.PAGE.pack(0, bbolt.IS_LEAF, 0, 0)[:10]
)
"""How etcd stores so small a bucket.  The number of its entries follows."""
_NOT_EMPTY = re.compile(re.escape(_INLINE_LEAF) + rb"[^\0]")


def alarms_in(reader: Reader) -> tuple[Alarm, ...]:
    """Raises NotReadable and OSError."""
    try:
        stored = [Message(name) for name, _ in reader.entries(buckets.ALARMS)]
    except StreamFailed:
        raise bbolt.damaged_file_error("an alarm cannot be read") from None
    return tuple(
        Alarm(f"{alarm.number(_MEMBER_ID):016x}", _KINDS.get(alarm.number(_KIND), ""))
        for alarm in stored
    )


def noticing_alarms(blocks: Iterable[bytes], notice: Callable[[], None]) -> Iterator[bytes]:
    """Pass on a snapshot from etcd, and call `notice` if it may have an alarm.  This needs no file,
    but also finds a disarmed alarm on a free page."""
    end, size = b"", len(_INLINE_LEAF)
    for block in blocks:
        if _NOT_EMPTY.search(end + block[:size]) or _NOT_EMPTY.search(block):
            notice()
        end = (end + block[-size:])[-size:]
        yield block
