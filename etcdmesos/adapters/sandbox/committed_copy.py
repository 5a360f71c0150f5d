"""Copies a stopped member's data so that `--force-new-cluster` applies its whole log.

etcd would cut the log at the stored commit index.  But it saves that index late, so the entries
above it may have been acknowledged.  The copy's log therefore ends in a hard state that commits all
of them.  No client was told that such an entry had failed, so applying it is always allowed.
"""

import json
import os
from collections.abc import Callable, Iterator
from pathlib import Path

from etcdmesos.adapters.etcd_files.protobuf import Message, encode_message
from etcdmesos.adapters.sandbox import wal
from etcdmesos.adapters.sandbox.files import copy_file, disk_usage
from etcdmesos.etcd.disk_budget import disk_needed_to_run
from etcdmesos.executor.model import LogEnd


def bytes_needed_for_copy(data: Path, *, link: bool) -> int:
    """Return the disk space that etcd needs to run on a copy of `data`.  Raises OSError.

    With `link`, the write-ahead log is linked instead of copied, and does not count.
    """
    wal_bytes = 0 if link else disk_usage(data / wal.FOLDER)
    return disk_needed_to_run(sum(file.stat().st_size for file in _state_files(data))) + wal_bytes


def _state_files(data: Path) -> list[Path]:
    """Return the database and the raft snapshots, without etcd's temporary files."""
    patterns = ("db", "*.snap", "*.snap.db")
    return [file for pattern in patterns for file in (data / "member/snap").glob(pattern)]


def copy_committed(
    data: Path, target: Path, raise_if_cancelled: Callable[[], None], *, link: bool
) -> None:
    """Copy the data directory to `target`, and mark every entry of the copy's log committed.

    With `link`, the completed files of the log are linked instead.  etcd never writes to those, but
    it locks them, which needs write permission.  Raises UnreadableLog, StreamFailed and OSError.
    """
    last_file, last_record = next(wal.read_backwards(data), (None, None))
    if last_file is None or last_record is None:
        raise wal.UnreadableLog("the write-ahead log is empty")
    completed = [file for file in wal.log_files(data) if file < last_file]
    target.mkdir(mode=0o700)
    for file in (*_state_files(data), *completed, last_file):
        destination = target / file.relative_to(data)
        destination.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
        if link and file in completed:
            destination.symlink_to(file.resolve())
        else:
            copy_file(file, destination, raise_if_cancelled)
    log = target / last_file.relative_to(data)
    crc = last_record.crc
    os.truncate(log, last_record.end)
    with open(log, "ab") as appended:
        for kind, record in _records_to_append(data, wal.read_log_end(data)):
            frame, crc = wal.encode_frame(kind, record, crc)
            appended.write(frame)
            raise_if_cancelled()


def _records_to_append(data: Path, end: LogEnd) -> Iterator[tuple[int, bytes]]:
    """Yield WAL records that make the member a voter, so that it can serve, and commit the log."""
    member_id = int(end.member_id, 16)
    term = max(end.term, end.last_term)
    entries = _entries_undoing_removal(data, end)
    # Add the member, then promote it.  etcd rejects a change that is not needed, and a restore
    # discards the membership anyway.
    for offset, promote in enumerate((False, True), 1):
        details = {"id": member_id, "peerURLs": ["http://copy.invalid:1"], "isPromote": promote}
        # The ConfChange fields are type (2), node id (3) and context (4).
        change = encode_message({2: wal.ADD_VOTER, 3: member_id, 4: json.dumps(details).encode()})
        entries.append(wal.Entry(wal.MEMBERSHIP_CHANGE, term, end.last_index + offset, change))
    for entry in entries:
        yield (
            wal.ENTRY,
            encode_message({1: entry.kind, 2: entry.term, 3: entry.raft_index, 4: entry.data}),
        )
    # The HardState fields are term (1) and commit index (3).
    yield wal.STATE, encode_message({1: term, 3: entries[-1].raft_index})


def _entries_undoing_removal(data: Path, end: LogEnd) -> list[wal.Entry]:
    """Return raft entries that overwrite an uncommitted removal of this member with a no-op.

    Appending an entry truncates the log at its index, so all later entries are repeated.  The
    result is oldest first, and empty if there is no such removal.
    """
    removals = [
        e.raft_index
        for e in _uncommitted_entries(data, end)
        if _removes_member(e, int(end.member_id, 16))
    ]
    if not removals:
        return []
    newest_first = []
    for entry in _uncommitted_entries(data, end):
        if entry.raft_index in removals:
            newest_first.append(entry._replace(kind=wal.REQUEST, data=b""))  # a no-op
        elif entry.raft_index > min(removals):
            newest_first.append(entry)
    return newest_first[::-1]


def _removes_member(entry: wal.Entry, member_id: int) -> bool:
    if entry.kind != wal.MEMBERSHIP_CHANGE:
        return False
    change = Message(entry.data)
    # The ConfChange fields are type (2) and node id (3).
    return (change.get_int(2), change.get_int(3)) == (wal.REMOVE_MEMBER, member_id)


def _uncommitted_entries(data: Path, end: LogEnd) -> Iterator[wal.Entry]:
    """Yield the entries above the commit index, newest first.  Skip overwritten entries."""
    return wal.entries_backwards(data, last=end.last_index, after=end.commit_index)
