"""The change log's folders at the simulated target, and what they really hold."""

from __future__ import annotations

import json
from collections.abc import Iterable

from attrs import define, field, frozen

from etcdmesos.adapters.backups.change_log.segments import SUSPECT
from etcdmesos.backups.changes import BadSegment, Change, Extent, Revision, Segment, decode

__all__ = ["Filed", "Segments", "keys_in", "revision_of"]


def revision_of(number: int, key: str) -> Revision:
    """A simulated write: one put, whose entry is its key."""
    return Revision(number, 0.0, (Change(deleted=False, entry=key.encode()),))


def keys_in(revisions: Iterable[Revision]) -> dict[int, str]:
    """By revision, the key that it wrote."""
    return {one.number: one.changes[0].entry.decode() for one in revisions}


@frozen
class Filed:
    """A segment that arrived complete."""

    folder: str
    file: str
    segment: Segment


@define(eq=False)
class Segments:
    """All subfolders of one cluster's folder."""

    files: dict[str, dict[str, bytes]] = field(factory=dict)
    """By folder and name."""
    _filed: dict[tuple[str, str], Filed] = field(factory=dict)
    """Those that the product has stored and neither deleted nor marked as suspect."""
    _spoiled: set[tuple[str, str]] = field(factory=set)

    def put(self, folder: str, file: str, content: bytes) -> Filed | None:
        """Store a file; None unless it is a complete segment."""
        self.remove(folder, file)
        self.files.setdefault(folder, {})[file] = content
        self._filed.pop((folder, file.removesuffix(SUSPECT)), None)
        segment = _decoded(file, content)
        if segment is None:
            return None
        filed = self._filed[folder, file] = Filed(folder, file, segment)
        return filed

    def remove(self, folder: str, file: str) -> None:
        """Delete a file, if it is there."""
        self.files.get(folder, {}).pop(file, None)
        self._filed.pop((folder, file), None)
        self._spoiled.discard((folder, file))

    def remove_folder(self, folder: str) -> None:
        """Delete a folder with all its files."""
        self.files.pop(folder, None)
        self._filed = {at: one for at, one in self._filed.items() if one.folder != folder}

    def spoil(self, filed: Filed, *, gone: bool) -> None:
        """A fault deletes a segment, or changes a byte of it."""
        self._spoiled.add((filed.folder, filed.file))
        content = self.files[filed.folder].pop(filed.file)
        if not gone:
            self.files[filed.folder][filed.file] = content[:-1] + bytes([content[-1] ^ 1])

    def stored(self) -> list[Filed]:
        """Those that would be there if no fault had damaged any, in the order of their arrival."""
        return list(self._filed.values())

    def sound(self) -> list[Filed]:
        """Those that are there and undamaged, in the order of their arrival."""
        return [one for at, one in self._filed.items() if at not in self._spoiled]


def _decoded(file: str, content: bytes) -> Segment | None:
    extent = Extent.from_file_name(file)
    try:
        cluster_id = json.loads(content.partition(b"\n")[0])["cluster_id"]
        return decode(content, cluster_id, extent) if extent is not None else None
    except (BadSegment, ValueError):
        return None
