"""Reads the list of a cluster's backups with few requests, however long it is.

The listing decides what exists.  The newest manifests of each framework are always read from the
target.  Older ones come from memory, else from the index, else from the target.
"""

from __future__ import annotations

import calendar
import contextlib
import time
from collections import Counter
from collections.abc import Collection, Iterator, Mapping, Sequence
from typing import NamedTuple

from attrs import define, field

from etcdmesos.adapters.backups.target import (
    SHORT,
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

STAMP = "%Y%m%dT%H%M%SZ"
NEWEST = 2
"""So many manifests of each framework are never taken from a cache."""
FEW = 4
"""The index may lack so many files."""
_MANIFEST_BYTES = 64 * 1024

Unreadable = BadManifest | NotThere | Withheld


class _File(NamedTuple):
    content: bytes
    decoded: Manifest | Drill


class Recheck(NamedTuple):
    """Read only these backups' files again, instead of all newest and all unreadable ones."""

    manifests: Collection[str]
    snapshots: Collection[str]
    """These are only opened."""


@define
class CatalogueCache:
    """What a process has read in one folder.  Threads may share it: the mappings are only ever
    replaced, and a lost update costs only requests."""

    files: Mapping[str, _File] = field(factory=dict)
    unreadable: Mapping[str, Unreadable] = field(factory=dict)
    indexed: frozenset[str] = frozenset()
    """The files that the index is known to have."""


class CatalogueReader:
    """May be used from one thread at a time."""

    def __init__(self, target: Target, cluster: str, cache: CatalogueCache) -> None:
        self._target = target
        self._cluster = cluster
        self._cache = cache
        self.listed: frozenset[str] = frozenset()
        """The files of the last listing."""

    def read(self, now: float, only: Recheck | None = None) -> Catalogue:
        """Raises TargetFailed.  A single unreadable manifest makes its backup broken.  If the
        target withholds all of them, the credentials are at fault."""
        self.listed = listed = frozenset(self._target.files())
        manifests, snapshots = (
            _backups_with(MANIFEST_SUFFIX, listed),
            _backups_with(SNAPSHOT_SUFFIX, listed),
        )
        files, unreadable = self._load(manifests, only)
        unreadable |= self._unreadable_snapshots(only)
        snapshots -= _backups_with(SNAPSHOT_SUFFIX, unreadable) & manifests
        # The listing of an HTTP target may name deleted files.
        manifests -= {
            backup_name_of_file(f, MANIFEST_SUFFIX)
            for f, e in unreadable.items()
            if isinstance(e, NotThere)
        }
        decoded = [file.decoded for file in files.values()]
        readable = [found for found in decoded if isinstance(found, Manifest)]
        withheld = [error for error in unreadable.values() if isinstance(error, Withheld)]
        if withheld and not readable:
            raise Withheld(str(withheld[0]))
        self._remember(files, unreadable)
        counted = {manifest.name: manifest for manifest in readable if manifest.name in snapshots}
        return Catalogue(
            backups=newest_first(counted.values()),
            drills={d.backup: d for d in decoded if isinstance(d, Drill) and d.backup in counted},
            unfinished=tuple((name, taken_at(name)) for name in sorted(snapshots - manifests)),
            broken=tuple(sorted(manifests - counted.keys())),
            uninstalled=uninstalled.marked_origins(listed),
            read_at=now,
        )

    def save_index(self) -> None:
        """Write the index if it lacks more than a few files, or has one that is unreadable now."""
        cache = self._cache
        newest = set(
            self._files_of(_newest(_in_order(_backups_with(MANIFEST_SUFFIX, self.listed))))
        )
        files = {
            name: content
            for name, (content, decoded) in cache.files.items()
            if name not in newest and (isinstance(decoded, Manifest) or decoded.flawless)
        }
        indexed = cache.indexed if index.INDEX in self.listed else frozenset()
        if len(files.keys() - indexed) > FEW or not indexed.isdisjoint(cache.unreadable):
            try:
                self._target.write(index.INDEX, index.encode(files))
                cache.indexed = frozenset(files)
            except TargetFailed as error:
                log.info("the index of backups was not written", extra={"reason": str(error)})

    def _load(
        self, backups: Collection[str], only: Recheck | None
    ) -> tuple[dict[str, _File], dict[str, Unreadable]]:
        """The manifests and drill results of these backups, and those that cannot be read."""
        in_order = _in_order(backups)
        wanted = list(self._files_of(in_order))
        known: dict[str, _File | Unreadable] = {**self._cache.files, **self._cache.unreadable}
        again = self._retried(only)
        if only is None:
            again.update(self._files_of(_newest(in_order)))
        else:
            again.update(name + MANIFEST_SUFFIX for name in only.manifests)
        known |= self._from_index([file for file in wanted if not (file in known or file in again)])
        known |= self._from_target([file for file in wanted if file in again or file not in known])
        found = [(file, known[file]) for file in wanted]
        return (
            {file: result for file, result in found if isinstance(result, _File)},
            {file: result for file, result in found if not isinstance(result, _File)},
        )

    def _retried(self, only: Recheck | None) -> set[str]:
        """The unreadable files that are tried again."""
        files = sorted(self._cache.unreadable)
        return set(files if only is None else files[-NEWEST:])

    def _unreadable_snapshots(self, only: Recheck | None) -> dict[str, Unreadable]:
        """Those that are listed, but cannot be opened."""
        known = self._cache.unreadable
        again = self._retried(only) | {
            name + SNAPSHOT_SUFFIX for name in (only.snapshots if only else ())
        }
        found = {}
        for name in sorted(_backups_with(SNAPSHOT_SUFFIX, self.listed & {*known, *again})):
            file = name + SNAPSHOT_SUFFIX
            if error := self._open(file) if file in again else known[file]:
                found[file] = error
        return found

    def _open(self, file: str) -> Unreadable | None:
        try:
            self._content(file, 0)
        except (NotThere, Withheld) as error:
            return error
        return None

    def _remember(self, files: Mapping[str, _File], unreadable: Mapping[str, Unreadable]) -> None:
        ignored = [
            error
            for file, error in unreadable.items()
            if file.endswith(MANIFEST_SUFFIX) and not isinstance(error, NotThere)
        ]
        if ignored and unreadable.keys() != self._cache.unreadable.keys():
            # In one line, because a store may have archived all that are older than a month.
            log.warning(
                "backups are ignored", extra={"count": len(ignored), "reason": str(ignored[0])}
            )
        self._cache.files, self._cache.unreadable = files, unreadable

    def _files_of(self, backups: Sequence[str]) -> Iterator[str]:
        files = (name + suffix for name in backups for suffix in (MANIFEST_SUFFIX, DRILL_SUFFIX))
        return (file for file in files if file in self.listed)

    def _from_index(self, files: Sequence[str]) -> dict[str, _File]:
        if len(files) < 2 or index.INDEX not in self.listed:
            return {}
        copies, found = {}, {}
        with contextlib.suppress(TargetFailed):
            copies = index.decode(self._content(index.INDEX, index.MAX_INDEX_BYTES))
        self._cache.indexed = frozenset(copies)
        for file in copies.keys() & files:
            with contextlib.suppress(BadManifest):
                found[file] = self._decode(file, copies[file])
        return found

    def _from_target(self, files: Sequence[str]) -> dict[str, _File | Unreadable]:
        return dict(zip(files, read_each(files, self._fetch), strict=True))

    def _fetch(self, file: str) -> _File | Unreadable:
        try:
            return self._decode(file, self._content(file, _MANIFEST_BYTES))
        except (BadManifest, NotThere, Withheld) as error:
            return error

    def _decode(self, file: str, content: bytes) -> _File:
        """Raises BadManifest."""
        if name := backup_name_of_file(file, MANIFEST_SUFFIX):
            if len(content) > _MANIFEST_BYTES:
                raise BadManifest(f"the manifest of {name} is too long")
            return _File(content, decode(content, self._cluster, name))
        if (drill := drills.decode(content, backup_name_of_file(file, DRILL_SUFFIX))) is None:
            raise BadManifest(f"{file} cannot be read")
        return _File(content, drill)

    def _content(self, file: str, limit: int) -> bytes:
        """Stops reading once it has more than `limit` bytes."""
        content = bytearray()
        with self._target.read(file, seconds=SHORT.total) as blocks:
            for block in blocks:
                content += block
                if len(content) > limit:
                    break
        return bytes(content)


def _backups_with(suffix: str, files: Collection[str]) -> set[str]:
    return {backup_name_of_file(file, suffix) for file in files if file.endswith(suffix)} - {""}


def _in_order(backups: Collection[str]) -> list[str]:
    """Newest first, as far as the names tell."""
    return sorted(backups, key=lambda name: (backup_name_order(name), name), reverse=True)


def _newest(in_order: Sequence[str]) -> list[str]:
    seen, newest = Counter[str](), []
    for name in in_order:
        seen[origin := origin_in(name)] += 1
        if seen[origin] <= NEWEST:
            newest.append(name)
    return newest


def taken_at(name: str) -> float:
    """Unix time that a backup's name says; 0 when it says none."""
    with contextlib.suppress(ValueError):
        return float(calendar.timegm(time.strptime(name.partition("-")[0], STAMP)))
    return 0.0
