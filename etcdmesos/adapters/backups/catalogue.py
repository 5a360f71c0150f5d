"""Reads the list of a cluster's backups with few requests, however long it is.

The listing decides what exists.  The newest manifests of each framework are always read from the
target.  Older ones come from memory, else from the index, else from the target.
"""

import calendar
import contextlib
import time
from collections import Counter
from collections.abc import Collection, Iterator, Mapping, Sequence
from typing import NamedTuple

from attrs import define, field

from etcdmesos.adapters.backups.target import (
    SHORT_LIMITS,
    NotThere,
    Target,
    TargetFailed,
    Withheld,
    read_each,
)
from etcdmesos.backups import drill as drills
from etcdmesos.backups import index, uninstalled
from etcdmesos.backups.drill import DRILL_SUFFIX, Drill
from etcdmesos.backups.manifest import (
    MANIFEST_SUFFIX,
    SNAPSHOT_SUFFIX,
    BadManifest,
    Catalogue,
    Manifest,
    backup_name_of_file,
    backup_name_order,
    decode,
    newest_first,
    origin_in,
)
from etcdmesos.loggers import get_logger

log = get_logger(__name__)

TIMESTAMP_FORMAT = "%Y%m%dT%H%M%SZ"
UNCACHED_MANIFESTS = 2
"""The number of each framework's newest manifests that are never taken from a cache."""
MAX_UNINDEXED_FILES = 4
"""The index is rewritten when it lacks more files than this."""
_MAX_MANIFEST_BYTES = 64 * 1024

Unreadable = BadManifest | NotThere | Withheld


class _File(NamedTuple):
    content: bytes
    decoded: Manifest | Drill


class Recheck(NamedTuple):
    """Read only these backups' files again, instead of all newest and all unreadable ones."""

    manifests: Collection[str]
    snapshots: Collection[str]
    """The backups whose snapshots are opened, but not read, to see whether they are available."""


@define
class CatalogueCache:
    """The manifests and drill results that this process has read from one folder.

    Threads may share it: the mappings are only ever replaced, and a lost update costs only
    requests.
    """

    files: Mapping[str, _File] = field(factory=dict)
    unreadable: Mapping[str, Unreadable] = field(factory=dict)
    indexed: frozenset[str] = frozenset()
    """The files that the index is known to have."""


class CatalogueReader:
    """Lists one cluster's backups.  Use an instance from one thread at a time."""

    def __init__(self, target: Target, cluster: str, cache: CatalogueCache) -> None:
        self._target = target
        self._cluster = cluster
        self._cache = cache
        self.listed_files: frozenset[str] = frozenset()
        """The files of the last listing."""

    def read(self, now: float, recheck: Recheck | None = None) -> Catalogue:
        """List the target, and return the catalogue of backups.  Raises TargetFailed.

        A backup is complete with both its snapshot and its manifest, unfinished without a manifest,
        and otherwise broken.  A denial of access (Withheld) is raised if no manifest is readable,
        as the credentials are then at fault.  `recheck` limits which cached files are read again.
        """
        self.listed_files = listed = frozenset(self._target.files())
        with_manifest = _backups_with(MANIFEST_SUFFIX, listed)
        with_snapshot = _backups_with(SNAPSHOT_SUFFIX, listed)
        files, unreadable = self._load(with_manifest, recheck)  # manifests and drill results
        unreadable |= self._unreadable_snapshots(recheck)
        # Treat an unreadable snapshot as missing, so that its backup counts as broken.
        with_bad_snapshot = _backups_with(SNAPSHOT_SUFFIX, unreadable) & with_manifest
        with_snapshot -= with_bad_snapshot
        # The listing of an HTTP target may name deleted files.
        deleted = [file for file, error in unreadable.items() if isinstance(error, NotThere)]
        with_manifest -= _backups_with(MANIFEST_SUFFIX, deleted)
        decoded = [file.decoded for file in files.values()]
        manifests = [document for document in decoded if isinstance(document, Manifest)]
        access_errors = [error for error in unreadable.values() if isinstance(error, Withheld)]
        if access_errors and not manifests:
            raise Withheld(str(access_errors[0]))
        self._update_cache(files, unreadable)
        complete = {
            manifest.name: manifest for manifest in manifests if manifest.name in with_snapshot
        }
        return Catalogue(
            backups=newest_first(complete.values()),
            drills={d.backup: d for d in decoded if isinstance(d, Drill) and d.backup in complete},
            unfinished=tuple(
                (name, taken_at(name)) for name in sorted(with_snapshot - with_manifest)
            ),
            broken=tuple(sorted(with_manifest - complete.keys())),
            uninstalled=uninstalled.uninstalled_origins(listed),
            read_at=now,
        )

    def save_index(self) -> None:
        """Rewrite the index, a file that caches older manifests and drill results, if it is stale.

        It is stale if it lacks more than a few files, or has one that is unreadable now.
        """
        cache = self._cache
        files = self._files_to_index()
        indexed = cache.indexed if index.INDEX in self.listed_files else frozenset()
        lacks_many_files = len(files.keys() - indexed) > MAX_UNINDEXED_FILES
        has_unreadable_file = not indexed.isdisjoint(cache.unreadable)
        if lacks_many_files or has_unreadable_file:
            try:
                self._target.write(index.INDEX, index.encode(files))
                cache.indexed = frozenset(files)
            except TargetFailed as error:
                log.info("the index of backups was not written", extra={"reason": str(error)})

    def _files_to_index(self) -> dict[str, bytes]:
        """Return the cached manifests and faultless drill results of all but the newest backups."""
        backups = _sorted_newest_first(_backups_with(MANIFEST_SUFFIX, self.listed_files))
        newest = set(self._metadata_files(_newest_per_framework(backups)))
        files = {}
        for name, (content, decoded) in self._cache.files.items():
            if name in newest:
                continue
            if isinstance(decoded, Manifest) or decoded.passed_with_intact_log:
                files[name] = content
        return files

    def _load(
        self, backups: Collection[str], recheck: Recheck | None
    ) -> tuple[dict[str, _File], dict[str, Unreadable]]:
        """Return these backups' manifests and drill results, and the errors of unreadable ones.

        Each file comes from memory, else from the index, else from the backup target.
        """
        in_order = _sorted_newest_first(backups)
        wanted = list(self._metadata_files(in_order))
        known: dict[str, _File | Unreadable] = {**self._cache.files, **self._cache.unreadable}
        to_reread = self._files_to_reread(in_order, recheck)
        uncached = [file for file in wanted if file not in known and file not in to_reread]
        known |= self._from_index(uncached)
        to_download = [file for file in wanted if file in to_reread or file not in known]
        known |= self._from_target(to_download)
        results = [(file, known[file]) for file in wanted]
        return (
            {file: result for file, result in results if isinstance(result, _File)},
            {file: result for file, result in results if not isinstance(result, _File)},
        )

    def _files_to_reread(self, in_order: Sequence[str], recheck: Recheck | None) -> set[str]:
        """Return the files that must come from the backup target, even if they are cached.

        A normal read never trusts the cache for the newest backups.  A `recheck` is a partial read,
        which names its own backups instead.  `in_order` names all backups, newest first.
        """
        to_reread = self._files_to_retry(recheck)
        if recheck is None:
            to_reread.update(self._metadata_files(_newest_per_framework(in_order)))
        else:
            to_reread.update(name + MANIFEST_SUFFIX for name in recheck.manifests)
        return to_reread

    def _files_to_retry(self, recheck: Recheck | None) -> set[str]:
        """Return the unreadable files to retry: all, or the newest few in a partial recheck."""
        files = sorted(self._cache.unreadable)
        return set(files if recheck is None else files[-UNCACHED_MANIFESTS:])

    def _unreadable_snapshots(self, recheck: Recheck | None) -> dict[str, Unreadable]:
        """Return the errors of unavailable snapshots, by file name.

        Those in `recheck`, and those due for a retry, are opened.  Other errors are cached.
        """
        cached_errors = self._cache.unreadable
        to_open = self._files_to_retry(recheck)
        if recheck:
            to_open.update(name + SNAPSHOT_SUFFIX for name in recheck.snapshots)
        candidates = self.listed_files & {*cached_errors, *to_open}
        errors = {}
        for name in sorted(_backups_with(SNAPSHOT_SUFFIX, candidates)):
            file = name + SNAPSHOT_SUFFIX
            error = self._open_error(file) if file in to_open else cached_errors[file]
            if error:
                errors[file] = error
        return errors

    def _open_error(self, file: str) -> Unreadable | None:
        """Return why `file` cannot be opened, or None if it can."""
        try:
            self._read_up_to(file, 0)
        except (NotThere, Withheld) as error:
            return error
        return None

    def _update_cache(
        self, files: Mapping[str, _File], unreadable: Mapping[str, Unreadable]
    ) -> None:
        """Replace the cache's content, and warn of unreadable manifests if there is a change."""
        ignored = [
            error
            for file, error in unreadable.items()
            if file.endswith(MANIFEST_SUFFIX) and not isinstance(error, NotThere)
        ]
        if ignored and unreadable.keys() != self._cache.unreadable.keys():
            # Log a single line, because a store may have archived all backups older than a month.
            log.warning(
                "backups are ignored", extra={"count": len(ignored), "reason": str(ignored[0])}
            )
        self._cache.files, self._cache.unreadable = files, unreadable

    def _metadata_files(self, backups: Sequence[str]) -> Iterator[str]:
        """Return the names of these backups' manifests and drill results in the last listing."""
        files = (name + suffix for name in backups for suffix in (MANIFEST_SUFFIX, DRILL_SUFFIX))
        return (file for file in files if file in self.listed_files)

    def _from_index(self, files: Sequence[str]) -> dict[str, _File]:
        """Return the valid copies of `files` in the index, a file that caches many manifests."""
        # For a single file, reading the index would save no request.
        if len(files) < 2 or index.INDEX not in self.listed_files:
            return {}
        copies, decoded = {}, {}
        with contextlib.suppress(TargetFailed):
            copies = index.decode(self._read_up_to(index.INDEX, index.MAX_INDEX_BYTES))
        self._cache.indexed = frozenset(copies)
        for file in copies.keys() & files:
            with contextlib.suppress(BadManifest):
                decoded[file] = self._decode(file, copies[file])
        return decoded

    def _from_target(self, files: Sequence[str]) -> dict[str, _File | Unreadable]:
        """Download `files`, and return the decoded content or the error of each, by name."""
        return dict(zip(files, read_each(files, self._fetch), strict=True))

    def _fetch(self, file: str) -> _File | Unreadable:
        """Download and decode a manifest or drill result, or return why it is unreadable."""
        try:
            return self._decode(file, self._read_up_to(file, _MAX_MANIFEST_BYTES))
        except (BadManifest, NotThere, Withheld) as error:
            return error

    def _decode(self, file: str, content: bytes) -> _File:
        """Decode a manifest or a drill result, depending on the suffix.  Raises BadManifest."""
        if name := backup_name_of_file(file, MANIFEST_SUFFIX):
            if len(content) > _MAX_MANIFEST_BYTES:
                raise BadManifest(f"the manifest of {name} is too long")
            return _File(content, decode(content, self._cluster, name))
        if (drill := drills.decode(content, backup_name_of_file(file, DRILL_SUFFIX))) is None:
            raise BadManifest(f"{file} cannot be read")
        return _File(content, drill)

    def _read_up_to(self, file: str, limit: int) -> bytes:
        """Return the content of `file`, but stop reading once it exceeds `limit` bytes."""
        content = bytearray()
        with self._target.read(file, seconds=SHORT_LIMITS.total) as blocks:
            for block in blocks:
                content += block
                if len(content) > limit:
                    break
        return bytes(content)


def _backups_with(suffix: str, files: Collection[str]) -> set[str]:
    """Return the names of the backups that have a file with `suffix` among `files`."""
    return {backup_name_of_file(file, suffix) for file in files if file.endswith(suffix)} - {""}


def _sorted_newest_first(backups: Collection[str]) -> list[str]:
    """Sort backups by their names alone, newest first."""
    return sorted(backups, key=lambda name: (backup_name_order(name), name), reverse=True)


def _newest_per_framework(in_order: Sequence[str]) -> list[str]:
    """Return each framework's first UNCACHED_MANIFESTS backups from a list sorted newest first."""
    seen = Counter[str]()
    newest = []
    for name in in_order:
        seen[origin := origin_in(name)] += 1
        if seen[origin] <= UNCACHED_MANIFESTS:
            newest.append(name)
    return newest


def taken_at(name: str) -> float:
    """Return the Unix time in a backup's name, or 0 if it has none."""
    with contextlib.suppress(ValueError):
        return float(calendar.timegm(time.strptime(name.partition("-")[0], TIMESTAMP_FORMAT)))
    return 0.0
