"""The change log's folders at the simulated target, and what they really hold."""

import json
from collections.abc import Iterable

from attrs import define, field, frozen

from etcdmesos.adapters.backups.change_log.segments import SUSPECT
from etcdmesos.adapters.backups.compressed import Undecodable, decompress_if_compressed
from etcdmesos.backups.changes import (
    MAX_SEGMENT_BYTES,
    BadSegment,
    Change,
    Extent,
    Revision,
    Segment,
    decode,
)


def put_revision(number: int, key: str) -> Revision:
    """Return the change log revision of a simulated put, whose entry is only its key."""
    return Revision(number, 0.0, (Change(deleted=False, entry=key.encode()),))


def keys_by_revision(revisions: Iterable[Revision]) -> dict[int, str]:
    """Return the key that each revision wrote, by revision number."""
    return {revision.number: revision.changes[0].entry.decode() for revision in revisions}


@frozen
class StoredSegment:
    """A complete segment and its location at the target."""

    folder: str
    file: str
    segment: Segment


@define(eq=False)
class Segments:
    """All subfolders of one cluster's folder."""

    files: dict[str, dict[str, bytes]] = field(factory=dict)
    """The files' contents, by folder and file name."""
    _stored: dict[tuple[str, str], StoredSegment] = field(factory=dict)
    """The segments that a scheduler has stored and neither deleted nor marked as suspect."""
    _damaged: set[tuple[str, str]] = field(factory=set)

    def put(self, folder: str, file: str, content: bytes) -> StoredSegment | None:
        """Store a file.  Return the change log segment in it, or None if it has no complete one."""
        self.remove(folder, file)
        self.files.setdefault(folder, {})[file] = content
        # A file with the SUSPECT suffix marks the segment of the same name as unusable.
        self._stored.pop((folder, file.removesuffix(SUSPECT)), None)
        segment = _try_decode(file, content)
        if segment is None:
            return None
        stored = self._stored[folder, file] = StoredSegment(folder, file, segment)
        return stored

    def remove(self, folder: str, file: str) -> None:
        """Delete a file, if it is there."""
        self.files.get(folder, {}).pop(file, None)
        self._stored.pop((folder, file), None)
        self._damaged.discard((folder, file))

    def remove_folder(self, folder: str) -> None:
        """Delete a folder with all its files."""
        self.files.pop(folder, None)
        self._stored = {
            path: stored for path, stored in self._stored.items() if stored.folder != folder
        }

    def damage(self, stored: StoredSegment, *, gone: bool) -> None:
        """Flip a bit of a segment's file, or delete the file if `gone`."""
        self._damaged.add((stored.folder, stored.file))
        content = self.files[stored.folder].pop(stored.file)
        if not gone:
            self.files[stored.folder][stored.file] = content[:-1] + bytes([content[-1] ^ 1])

    def stored(self) -> list[StoredSegment]:
        """Return the segments in order of arrival, including those that faults have damaged."""
        return list(self._stored.values())

    def intact(self) -> list[StoredSegment]:
        """Return the undamaged segments in order of arrival."""
        return [stored for path, stored in self._stored.items() if path not in self._damaged]


def _try_decode(file: str, content: bytes) -> Segment | None:
    """Decode a change log segment.  Return None if its name or content is invalid."""
    extent = Extent.from_file_name(file)
    try:
        content = b"".join(decompress_if_compressed(iter([content]), MAX_SEGMENT_BYTES))
        cluster_id = json.loads(content.partition(b"\n")[0])["cluster_id"]
        return decode(content, cluster_id, extent) if extent is not None else None
    except BadSegment, Undecodable, ValueError:
        return None
