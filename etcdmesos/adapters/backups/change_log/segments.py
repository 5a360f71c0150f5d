"""The change log's files at a target: each backup has a folder with the segments that follow it."""

import contextlib
import re
from collections.abc import Sequence

from etcdmesos.adapters.backups import age
from etcdmesos.adapters.backups.target import (
    SHORT_LIMITS,
    NotThere,
    Target,
    TargetFailed,
    read_each,
)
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

READ_SECONDS = 10 * SHORT_LIMITS.total
SUSPECT = ".suspect"
"""A file with a segment's name and this suffix takes that segment out of use."""
_HASH_FILE_NAME = re.compile(r"(\d{1,19})-(\d{1,19})-(\d{1,10})\.hash")


class ChangeLog:
    """Reads and writes segments, from one thread at a time.  Every call may raise TargetFailed."""

    def __init__(self, target: Target, keys: age.PrivateKeys = age.NO_KEYS) -> None:
        """`target` is the cluster's backup folder.  `keys` decrypt the segments that are read."""
        self._target = target
        self._keys = keys

    def folders(self) -> set[str]:
        """Return the names of the backups that have a log folder, including deleted backups."""
        return {backup_name_of_file(folder, LOG_SUFFIX) for folder in self._target.folders()} - {""}

    def listings(self, folders: Sequence[str]) -> list[tuple[Extent, ...]]:
        """List the log segments in each of these backups' folders, as `extents` does for one."""
        # Only S3 has this method.  It is not a part of the protocol that other targets implement.
        if list_together := getattr(self._target, "files_in_folders", None):
            listings = list_together([backup + LOG_SUFFIX for backup in folders])
            return [_trusted_extents(files) for files in listings]
        return read_each(folders, self.extents)

    def extents(self, backup: str) -> tuple[Extent, ...]:
        """List a backup's log segments, oldest first, except those marked as possibly corrupt."""
        return _trusted_extents(self._target.below(backup + LOG_SUFFIX).files())

    def with_later_folders(self, backups: Sequence[str]) -> list[str]:
        """Return `backups`, plus the same cluster's log folders that are newer than `backups[0]`.

        The same cluster means the same framework ID (origin) and generation.  A folder has the name
        of its backup, which may have been deleted.
        """
        if not backups:
            return []
        first = backups[0]
        later = {
            folder
            for folder in self.folders()
            if (origin_in(folder), generation_in(folder))
            == (origin_in(first), generation_in(first))
            and backup_name_order(folder) > backup_name_order(first)
        }
        return [*backups, *sorted(later.difference(backups), key=backup_name_order)]

    def mark_suspect(self, backup: str, suspect: SuspectLog) -> None:
        """Mark a backup's log segments in the range `suspect` as possibly corrupt.

        The oldest is marked first, so that no restore gets past them.
        """
        folder = self._target.below(backup + LOG_SUFFIX)
        for extent in self.extents(backup):
            if suspect.covers(suspect.cluster_id, extent):
                folder.write(extent.file_name + SUSPECT, b"\n")

    def write(self, backup: str, segment: Segment, recipients: Sequence[str] = ()) -> None:
        """Store `segment`, encrypted for `recipients` if there are any, and verify it."""
        content = encode(segment)
        if recipients:
            _size, blocks = age.encrypt([content], len(content), recipients)
            content = b"".join(blocks)
        self._write_verified(backup, segment.extent, content)

    def copy(self, extent: Extent, source: str, to: str) -> None:
        """Copy a segment from one backup's folder to another's, without decrypting it."""
        self._write_verified(to, extent, self._read_raw(source, extent))

    def read(self, folder: str, cluster_id: str, extent: Extent) -> Segment:
        """Download, decrypt and decode a segment.  Raises BadSegment, NoKey and TargetFailed."""
        name = segment_path(folder, extent)
        try:
            stored = self._read_raw(folder, extent)
            content = b"".join(age.decrypt_if_encrypted(iter([stored]), self._keys, name))
        except NotThere:
            raise BadSegment("is missing") from None
        except age.DecryptionFailed as error:
            raise BadSegment(str(error)) from None
        return decode(content, cluster_id, extent)

    def write_hash(self, backup: str, agreed: DataHash) -> None:
        """Save the data hash that a majority of the members reported after `backup` was taken.

        The values are encoded in the name of a file in the backup's log folder.
        """
        file = f"{agreed.revision}-{agreed.compact_revision}-{agreed.value}.hash"
        self._target.below(backup + LOG_SUFFIX).write(file, b"\n")

    def newest_hash(self, backup: str, revision: int) -> DataHash | None:
        """Return the newest stored hash that a snapshot of `revision` can be compared with.

        etcd can hash its compacted revision only while that is also its newest.
        """
        files = self._target.below(backup + LOG_SUFFIX).files()
        matches = filter(None, map(_HASH_FILE_NAME.fullmatch, files))
        usable = (
            DataHash(revision=hashed, compact_revision=compacted, value=value)
            for hashed, compacted, value in (map(int, match.groups()) for match in matches)
            if hashed == revision or compacted < hashed < revision
        )
        return max(usable, default=None)

    def delete(self, backup: str) -> None:
        """Remove all segments of that backup."""
        self._target.delete_folder(backup + LOG_SUFFIX)

    def _write_verified(self, backup: str, extent: Extent, content: bytes) -> None:
        """Write a segment and read it back.  Delete it if it differs, or restores would use it."""
        folder = self._target.below(backup + LOG_SUFFIX)
        folder.write(extent.file_name, content)
        if self._read_raw(backup, extent) != content:
            with contextlib.suppress(TargetFailed):
                folder.delete(extent.file_name)
            raise TargetFailed(f"{segment_path(backup, extent)} was damaged during the upload")

    def _read_raw(self, backup: str, extent: Extent) -> bytes:
        """Download a segment without decrypting it.  Stop once it exceeds MAX_SEGMENT_BYTES."""
        content = bytearray()
        folder = self._target.below(backup + LOG_SUFFIX)
        with folder.read(extent.file_name, seconds=READ_SECONDS) as blocks:
            for block in blocks:
                content += block
                if len(content) > MAX_SEGMENT_BYTES:
                    break
        return bytes(content)


def _trusted_extents(listing: Sequence[str]) -> tuple[Extent, ...]:
    """Parse segments' file names, oldest first, skipping those marked as possibly corrupt."""
    files = set(listing)
    trusted = (file for file in files if file + SUSPECT not in files)
    return tuple(sorted(filter(None, map(Extent.from_file_name, trusted)), key=extent_order))
