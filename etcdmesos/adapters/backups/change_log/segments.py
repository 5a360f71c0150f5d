"""The change log's files at a target: each backup has a folder with the segments that follow it."""

import contextlib
import re
import tempfile
from collections.abc import Callable, Collection, Iterable, Sequence

from etcdmesos.adapters.backups import age
from etcdmesos.adapters.backups.change_log.places import LogPlaces
from etcdmesos.adapters.backups.compressed import Undecodable, compress
from etcdmesos.adapters.backups.target import SHORT_LIMITS, NotThere, Target, TargetFailed
from etcdmesos.adapters.backups.targets.calls import SLOWEST_BYTES_PER_SECOND
from etcdmesos.adapters.backups.unpacking import unpack
from etcdmesos.adapters.os_errors import os_error_text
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
    backup_name_order,
    generation_in,
    origin_in,
)
from etcdmesos.backups.suspect import SuspectLog
from etcdmesos.etcd.hashes import DataHash

READ_SECONDS = SHORT_LIMITS.total + MAX_SEGMENT_BYTES / SLOWEST_BYTES_PER_SECOND
IN_MEMORY_BYTES = 32 * 1024 * 1024
"""A larger segment goes through a temporary file, so that an oversized one takes no memory."""
BEGUN = "0.begun"
"""The first file of a log.  A folder without any file was lost, and not merely unused."""
SUSPECT = ".suspect"
"""A file with a segment's name and this suffix takes that segment out of use."""
_HASH_FILE_NAME = re.compile(r"(\d{1,19})-(\d{1,19})-(\d{1,10})\.hash")


class ChangeLog:
    """Reads and writes segments, from one thread at a time.  Every call may raise TargetFailed."""

    def __init__(
        self,
        target: Target,
        keys: age.PrivateKeys = age.NO_KEYS,
        list_files: Callable[[], Collection[str]] | None = None,
    ) -> None:
        """`target` is the cluster's backup folder.  `keys` decrypt the segments that are read.

        `list_files` may return a recent listing of `target`, which saves a request.
        """
        self._target = target
        self._keys = keys
        self.places = LogPlaces(target, list_files or (lambda: target.files()))

    def folders(self) -> set[str]:
        """Return the names of the backups that have a log folder, including deleted backups."""
        return self.places.backups()

    def listings(self, folders: Sequence[str]) -> list[tuple[Extent, ...]]:
        """List the log segments in each of these backups' folders, as `extents` does for one."""
        return [_trusted_extents(files) for files in self.places.files(folders)]

    def extents(self, backup: str) -> tuple[Extent, ...]:
        """List a backup's log segments, oldest first, except those marked as possibly corrupt."""
        return self.listings([backup])[0]

    def begin(self, backup: str) -> None:
        """Create the folder of a backup's log."""
        self._target.below(backup + LOG_SUFFIX).write(BEGUN, b"\n")

    def is_absent(self, backup: str) -> bool:
        """Return whether a backup's log has no file at all."""
        return not self.places.files([backup])[0]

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
        """Store `segment`, compressed, and encrypted for any `recipients`.  Then verify it."""
        blocks = compress([encode(segment)])
        if recipients:
            _size, blocks = age.encrypt(blocks, None, recipients)
        self._write_verified(backup, segment.extent, b"".join(blocks))

    def copy(self, extent: Extent, source: str, to: str) -> None:
        """Copy a segment from one backup's folder to another's, without decrypting it."""
        with self.places.read(source, extent.file_name, READ_SECONDS) as blocks:
            content = _joined(blocks)
        self._write_verified(to, extent, content)

    def read(self, folder: str, cluster_id: str, extent: Extent) -> Segment:
        """Download, decrypt and decode a segment.  Raises BadSegment, NoKey and TargetFailed."""
        name = segment_path(folder, extent)
        try:
            with self.places.read(folder, extent.file_name, READ_SECONDS) as stored:
                content = _joined(unpack(stored, self._keys, name, MAX_SEGMENT_BYTES))
        except NotThere:
            raise BadSegment("is missing") from None
        except Undecodable as error:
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
        [files] = self.places.files([backup])
        matches = filter(None, map(_HASH_FILE_NAME.fullmatch, files))
        usable = (
            DataHash(revision=hashed, compact_revision=compacted, value=value)
            for hashed, compacted, value in (map(int, match.groups()) for match in matches)
            if hashed == revision or compacted < hashed < revision
        )
        return max(usable, default=None)

    def delete(self, backup: str) -> None:
        """Remove all segments of that backup."""
        self.places.delete(backup)

    def _write_verified(self, backup: str, extent: Extent, content: bytes) -> None:
        """Write a segment and read it back.  Delete it if it differs, or restores would use it."""
        folder = self._target.below(backup + LOG_SUFFIX)
        folder.write(extent.file_name, content)
        with folder.read(extent.file_name, seconds=READ_SECONDS) as blocks:
            is_intact = _joined(blocks) == content
        if not is_intact:
            with contextlib.suppress(TargetFailed):
                folder.delete(extent.file_name)
            raise TargetFailed(f"{segment_path(backup, extent)} was damaged during the upload")


def _joined(blocks: Iterable[bytes]) -> bytes:
    """Return a file's content, or nothing if it exceeds MAX_SEGMENT_BYTES.  Raises TargetFailed."""
    try:
        with tempfile.SpooledTemporaryFile(IN_MEMORY_BYTES) as file:
            for block in blocks:
                if file.tell() + file.write(block) > MAX_SEGMENT_BYTES:
                    return b""
            file.seek(0)
            return file.read()
    except OSError as error:
        reason = os_error_text(error)
        raise TargetFailed(f"buffering a segment in {tempfile.tempdir}: {reason}") from error


def _trusted_extents(files: Collection[str]) -> tuple[Extent, ...]:
    """Parse segments' file names, oldest first, skipping those marked as possibly corrupt."""
    trusted = (file for file in files if file + SUSPECT not in files)
    return tuple(sorted(filter(None, map(Extent.from_file_name, trusted)), key=extent_order))
