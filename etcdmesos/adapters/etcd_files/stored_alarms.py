"""Finds the alarms in a snapshot."""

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
"""The start of the alarm bucket, which is small enough to be inline.  Its entry count follows."""
_NOT_EMPTY = re.compile(re.escape(_INLINE_LEAF) + rb"[^\0]")


def read_alarms(reader: Reader) -> tuple[Alarm, ...]:
    """Return the alarms that are stored in the database.  Raises NotReadable and OSError."""
    try:
        stored = [Message(name) for name, _ in reader.entries(buckets.ALARMS)]
    except StreamFailed:
        raise bbolt.damaged_file_error("an alarm cannot be read") from None
    return tuple(
        Alarm(f"{alarm.get_int(_MEMBER_ID):016x}", _KINDS.get(alarm.get_int(_KIND), ""))
        for alarm in stored
    )


def scan_for_alarms(blocks: Iterable[bytes], on_alarm: Callable[[], None]) -> Iterator[bytes]:
    """Yield a snapshot's `blocks` unchanged, and call `on_alarm` if they may contain an alarm.

    This byte search needs no file, but it also finds a disarmed alarm on a free page.
    """
    tail = b""  # kept because a match may span two blocks
    # `_NOT_EMPTY` matches the alarm bucket's header, `_INLINE_LEAF`, and a nonzero entry count.
    overlap = len(_INLINE_LEAF)
    for block in blocks:
        if _NOT_EMPTY.search(tail + block[:overlap]) or _NOT_EMPTY.search(block):
            on_alarm()
        tail = (tail + block[-overlap:])[-overlap:]
        yield block
