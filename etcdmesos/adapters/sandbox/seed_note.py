"""These functions write and read the note in a seed's data directory."""

import json
from contextlib import suppress
from pathlib import Path

from etcdmesos.adapters.sandbox.files import write_atomically
from etcdmesos.adapters.sandbox.revision import UnreadableDatabase, read_revision
from etcdmesos.adapters.sandbox.v2_data import last_v3_write
from etcdmesos.adapters.sandbox.wal import UnreadableLog, read_ids
from etcdmesos.protocol.seed_note import ReplacedData, SeedNote
from etcdmesos.statemachine.plain_values import from_json_data, to_json_data

FILE = "member/seed.json"
"""etcd warns about unknown files at the top of its data directory, but not in `member`."""


def write_seed_note(seed: Path, old_data: Path, generation: int, lost_cluster_id: str) -> None:
    """Note in `seed` that it replaces `old_data`, and the lost cluster if there is one."""
    replaced = {lost_cluster_id: ReplacedData()} if lost_cluster_id else {}
    if earlier := _read_note(old_data):
        replaced |= earlier.replaced
    with suppress(UnreadableLog, UnreadableDatabase):
        member_id, cluster_id = read_ids(old_data)
        replaced[cluster_id] = ReplacedData(member_id=member_id)
        replaced[cluster_id] = ReplacedData(member_id=member_id, revision=read_revision(old_data))
    note = SeedNote(generation=generation, revision=read_revision(seed), replaced=replaced)
    write_atomically(seed / FILE, [json.dumps(to_json_data(note)).encode()])


def note_of_written_seed(data: Path) -> SeedNote | None:
    """Return the note in `data`, if that is a readable seed to which clients have written."""
    note = _read_note(data)
    with suppress(UnreadableLog, UnreadableDatabase):
        # etcd acknowledges a write once it is in the log, and commits its database later.
        if note and (read_revision(data) > note.revision or last_v3_write(data)):
            return note
    return None


def _read_note(data: Path) -> SeedNote | None:
    try:
        note: SeedNote = from_json_data(SeedNote, json.loads((data / FILE).read_bytes()))
    except FileNotFoundError, ValueError:
        return None
    return note
