"""Copies a stopped member's data so that `--force-new-cluster` applies its whole log.

etcd would cut the log at the stored commit index.  But it saves that index late, so the entries
above it may have been acknowledged.  The copy's log therefore ends in a hard state that commits all
of them.  No client was told that such an entry had failed, so applying it is always allowed.
"""

from __future__ import annotations

import json
import os
from collections.abc import Callable, Iterator
from pathlib import Path

from etcdmesos.adapters.etcd_files.protobuf import Message, encoded
from etcdmesos.adapters.sandbox import wal
from etcdmesos.adapters.sandbox.files import copy_file, size_of
from etcdmesos.etcd.disk_budget import disk_needed_to_run
from etcdmesos.executor.model import LogEnd

_REQUEST, _MEMBERSHIP_CHANGE = 0, 1
"""Types of entries."""
_ADD, _REMOVE = 0, 1
"""Types of membership changes."""


def bytes_to_run(data: Path, *, link: bool) -> int:
    """The disk space that etcd needs on a copy of `data`.  Raises OSError."""
    log = 0 if link else size_of(data / wal.FOLDER)
    return disk_needed_to_run(sum(file.stat().st_size for file in _state_files(data))) + log


def _state_files(data: Path) -> list[Path]:
    """The database and raft's snapshots, without etcd's temporary files."""
    patterns = ("db", "*.snap", "*.snap.db")
    return [file for pattern in patterns for file in (data / "member/snap").glob(pattern)]


def copy_committed(data: Path, target: Path, go_on: Callable[[], None], *, link: bool) -> None:
    """Copy `data` to `target`.  `go_on` is called now and then, and ends it by raising.

    With `link`, the completed files of the log are linked instead.  etcd never writes to those, but
    it locks them, which needs write permission.  Raises UnreadableLog, StreamFailed and OSError.
    """
    last_file, last = next(wal.backwards(data), (None, None))
    if last_file is None or last is None:
        raise wal.UnreadableLog("the write-ahead log is empty")
    completed = [file for file in wal.files_of(data) if file < last_file]
    target.mkdir(mode=0o700)
    for file in (*_state_files(data), *completed, last_file):
        new = target / file.relative_to(data)
        new.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
        if link and file in completed:
            new.symlink_to(file.resolve())
        else:
            copy_file(file, new, go_on)
    log, crc = target / last_file.relative_to(data), last.crc
    os.truncate(log, last.end)
    with open(log, "ab") as appended:
        for kind, record in _closing_records(data, wal.read_log_end(data)):
            frame, crc = wal.framed(kind, record, crc)
            appended.write(frame)
            go_on()


def _closing_records(data: Path, end: LogEnd) -> Iterator[tuple[int, bytes]]:
    """Records that leave the member a voter, as etcd would not serve otherwise, and commit all."""
    member, term = int(end.member_id, 16), max(end.term, end.last_term)
    entries = _without_removal(data, end)
    # etcd rejects a change that is not needed.  A restore discards the membership anyway.
    for offset, promote in enumerate((False, True), 1):
        details = {"id": member, "peerURLs": ["http://copy.invalid:1"], "isPromote": promote}
        change = encoded({2: _ADD, 3: member, 4: json.dumps(details).encode()})
        entries.append(wal.Entry(_MEMBERSHIP_CHANGE, term, end.last_index + offset, change))
    for entry in entries:
        yield wal.ENTRY, encoded({1: entry.kind, 2: entry.term, 3: entry.position, 4: entry.data})
    yield wal.STATE, encoded({1: term, 3: entries[-1].position})


def _without_removal(data: Path, end: LogEnd) -> list[wal.Entry]:
    """If the tail removes this member: an empty entry in that place, and all entries after it.
    Appending an entry replaces the log from its index on."""
    removals = [e.position for e in _tail(data, end) if _removes(e, int(end.member_id, 16))]
    if not removals:
        return []
    return [
        entry._replace(kind=_REQUEST, data=b"") if entry.position in removals else entry
        for entry in _tail(data, end)
        if entry.position >= min(removals)
    ][::-1]


def _removes(entry: wal.Entry, member: int) -> bool:
    if entry.kind != _MEMBERSHIP_CHANGE:
        return False
    change = Message(entry.data)
    return (change.number(2), change.number(3)) == (_REMOVE, member)


def _tail(data: Path, end: LogEnd) -> Iterator[wal.Entry]:
    """The entries above the commit index, newest first, without those that were overwritten."""
    wanted = end.last_index
    for _, record in wal.backwards(data):
        if wanted <= end.commit_index:
            return
        if record.kind == wal.ENTRY and (entry := wal.entry_in(record)).position == wanted:
            yield entry
            wanted -= 1
