"""The change log's files at a target: each backup has a folder with the segments that follow it."""

from __future__ import annotations

import contextlib
import re
from collections.abc import Sequence

from etcdmesos.adapters.backups import age
from etcdmesos.adapters.backups.target import SHORT, NotThere, Target, TargetFailed, read_each
from etcdmesos.backups.changes import (
    MAX_SEGMENT_BYTES,
    BadSegment,
    Extent,
    Segment,
    decode,
    encode,
    extent_order,
)
from etcdmesos.backups.log import segment_path
from etcdmesos.backups.manifest import (
    LOG_SUFFIX,
    backup_name_of_file,
    backup_name_order,
    generation_in,
    origin_in,
)
from etcdmesos.backups.suspect import SuspectLog
from etcdmesos.etcd.hashes import DataHash

READ_SECONDS = 10 * SHORT.total
SUSPECT = ".suspect"
"""A file with a segment's name and this suffix takes that segment out of use."""
_HASH = re.compile(r"(\d{1,19})-(\d{1,19})-(\d{1,10})\.hash")


class ChangeLog:
    """May be used from one thread at a time.  Every call may raise TargetFailed."""

    def __init__(self, target: Target, keys: age.PrivateKeys = age.NO_KEYS) -> None:
        """`target` is the cluster's folder.  Only `read` needs `keys`."""
        self._target = target
        self._keys = keys

    def folders(self) -> set[str]:
        """The backups that have a folder, even if they are gone."""
        return {backup_name_of_file(folder, LOG_SUFFIX) for folder in self._target.folders()} - {""}

    def listings(self, folders: Sequence[str]) -> list[tuple[Extent, ...]]:
        """The `extents` of each of these backups."""
        # Only S3 has this method.  It is not a part of the protocol that other targets implement.
        if list_together := getattr(self._target, "files_in_folders", None):
            listings = list_together([backup + LOG_SUFFIX for backup in folders])
            return [_trusted_extents(files) for files in listings]
        return read_each(folders, self.extents)

    def extents(self, backup: str) -> tuple[Extent, ...]:
        """The segments in that backup's folder, oldest first, except those marked as suspect."""
        return _trusted_extents(self._target.below(backup + LOG_SUFFIX).files())

    def with_later(self, backups: Sequence[str]) -> list[str]:
        """These backups of one timeline, and its later folders, whose backups may be gone."""
        later = {
            folder
            for first in backups[:1]
            for folder in self.folders()
            if (origin_in(folder), generation_in(folder))
            == (origin_in(first), generation_in(first))
            and backup_name_order(folder) > backup_name_order(first)
        }
        return [*backups, *sorted(later.difference(backups), key=backup_name_order)]

    def mark(self, backup: str, suspect: SuspectLog) -> None:
        """Mark the oldest segment first, so that no restore gets past it."""
        folder = self._target.below(backup + LOG_SUFFIX)
        for extent in self.extents(backup):
            if suspect.covers(suspect.cluster_id, extent):
                folder.write(extent.file + SUSPECT, b"\n")

    def write(self, backup: str, segment: Segment, recipients: Sequence[str] = ()) -> None:
        """Store `segment`, encrypted for `recipients` if there are any, and verify it."""
        content = encode(segment)
        if recipients:
            content = b"".join(age.encrypt([content], len(content), recipients)[1])
        self._put(backup, segment.extent, content)

    def copy(self, extent: Extent, source: str, to: str) -> None:
        """Copy a segment from one backup's folder to another's, without decrypting it."""
        self._put(to, extent, self._content(source, extent))

    def read(self, folder: str, cluster_id: str, extent: Extent) -> Segment:
        """Raises BadSegment and NoKey, too."""
        name = segment_path(folder, extent)
        try:
            stored = self._content(folder, extent)
            content = b"".join(age.plaintext(iter([stored]), self._keys, name))
        except NotThere:
            raise BadSegment("is missing") from None
        except age.NotDecrypted as error:
            raise BadSegment(str(error)) from None
        return decode(content, cluster_id, extent)

    def write_hash(self, backup: str, agreed: DataHash) -> None:
        """Store a hash that a majority reported after that backup.  The file's name says it all."""
        file = f"{agreed.revision}-{agreed.compact_revision}-{agreed.value}.hash"
        self._target.below(backup + LOG_SUFFIX).write(file, b"\n")

    def newest_hash(self, backup: str, revision: int) -> DataHash | None:
        """The newest stored hash that a snapshot of `revision` can be compared with.  etcd hashes
        its compacted revision only while that is also its newest."""
        names = filter(None, map(_HASH.fullmatch, self._target.below(backup + LOG_SUFFIX).files()))
        usable = (
            DataHash(revision=hashed, compact_revision=compacted, value=value)
            for hashed, compacted, value in (map(int, name.groups()) for name in names)
            if hashed == revision or compacted < hashed < revision
        )
        return max(usable, default=None)

    def delete(self, backup: str) -> None:
        """Remove all segments of that backup."""
        self._target.delete_folder(backup + LOG_SUFFIX)

    def _put(self, backup: str, extent: Extent, content: bytes) -> None:
        """A segment counts as soon as it is listed, so one that is not verified is deleted."""
        folder = self._target.below(backup + LOG_SUFFIX)
        folder.write(extent.file, content)
        if self._content(backup, extent) != content:
            with contextlib.suppress(TargetFailed):
                folder.delete(extent.file)
            raise TargetFailed(f"{segment_path(backup, extent)} was damaged during the upload")

    def _content(self, backup: str, extent: Extent) -> bytes:
        content = bytearray()
        with self._target.below(backup + LOG_SUFFIX).read(
            extent.file, seconds=READ_SECONDS
        ) as blocks:
            for block in blocks:
                content += block
                if len(content) > MAX_SEGMENT_BYTES:
                    break
        return bytes(content)


def _trusted_extents(listing: Sequence[str]) -> tuple[Extent, ...]:
    files = set(listing)
    trusted = (file for file in files if file + SUSPECT not in files)
    return tuple(sorted(filter(None, map(Extent.from_file_name, trusted)), key=extent_order))
