"""Checks whether the files at the target are enough for a restore.

Backups, segments and reseeds never wait for this.
"""

import time
from collections.abc import Callable, Collection, Sequence
from functools import cache
from itertools import chain, islice

from attrs import evolve

from etcdmesos.adapters.backups import age
from etcdmesos.adapters.backups.catalogue import CatalogueCache, CatalogueReader, Recheck
from etcdmesos.adapters.backups.change_log.segments import ChangeLog
from etcdmesos.adapters.backups.target import SHORT_LIMITS, NotThere, Target, Withheld
from etcdmesos.backups.changes import BadSegment, Extent, Segment
from etcdmesos.backups.history import merge_extents
from etcdmesos.backups.log import segment_path
from etcdmesos.backups.manifest import SNAPSHOT_SUFFIX, Catalogue, NoKey
from etcdmesos.backups.plan import Plan, Request, plan_restore
from etcdmesos.backups.repository import RepositoryView
from etcdmesos.backups.restorable import Fault, encryption_fault, log_fault, round_robin
from etcdmesos.backups.source import DamagedBackup, NoSuchBackup
from etcdmesos.cluster.state.commands import CheckRestorable, ListLogs
from etcdmesos.cluster.state.events import LogsListed, RestorableChecked
from etcdmesos.errors import BadUsage
from etcdmesos.statemachine.ports import Post
from etcdmesos.statemachine.step import Command, Event
from etcdmesos.statemachine.threads import OrderedWorker, Port

SEGMENTS_OPENED_PER_CHECK = 16
"""The number of segments to open in each folder, if its listing may name deleted files."""


class _SegmentListings:
    """A view of the change log for one check.  It lists each folder once, and reads no segment."""

    def __init__(self, log: ChangeLog, unusable: Collection[str]) -> None:
        """`unusable` has the paths of the segments that are known to be missing or damaged."""
        self.listed_extents = cache(log.extents)
        self._unusable = unusable

    def usable_extents(self, folder: str) -> Sequence[Extent]:
        """Return the folder's segments, except those known to be missing or damaged."""
        listed = self.listed_extents(folder)
        if not self._unusable:
            return listed
        return [extent for extent in listed if segment_path(folder, extent) not in self._unusable]

    def contiguous_ranges(self, folders: Collection[str]) -> dict[str, tuple[Extent, ...]]:
        """Return the usable segments of each folder, merged into contiguous ranges."""
        return {folder: merge_extents(self.usable_extents(folder)) for folder in folders}

    def folders(self) -> Collection[str]:
        """Return no folders, to avoid a listing: the check needs only those of known backups."""
        return ()

    def listings(self, folders: Sequence[str]) -> list[Sequence[Extent]]:
        """Return the usable change log segments of each of `folders`, in the same order."""
        return [self.usable_extents(folder) for folder in folders]

    def is_absent(self, _folder: str) -> bool:
        """Return False: `log_fault` compares the folder with what this scheduler has stored."""
        return False

    def read(self, *_: object) -> Segment:
        """Raise BadSegment, so that planning a restore for the check downloads no segment."""
        raise BadSegment("was not read")


class Checker:
    """Checks that a cluster's backups are restorable.  Use it from one thread at a time."""

    def __init__(
        self,
        target: Target,
        cluster: str,
        cache: CatalogueCache,
        wall_clock: Callable[[], float] = time.time,  # noqa: TID251
        *,
        keys: age.PrivateKeys = age.NO_KEYS,
        lists_deleted: bool = False,
    ) -> None:
        """`keys` decrypt sample segments.  Set `lists_deleted` if listings may be out of date."""
        self._reader = CatalogueReader(target, cluster, cache)
        self._log = ChangeLog(target, keys, lambda: self._reader.listed_files or target.files())
        self._wall_clock = wall_clock
        self._keys = keys
        self._lists_deleted = lists_deleted
        self._unusable_paths: set[str] = set()
        """The paths of segments that are listed, but missing or damaged."""
        # Counts the checks, so that each samples other segments.
        self._round = 0

    def carry_out(self, command: Command) -> Event:
        """Execute ListLogs or CheckRestorable, and return the result.  Raises TargetFailed."""
        listings = _SegmentListings(self._log, self._unusable_paths)
        if isinstance(command, ListLogs):
            return LogsListed(logs=listings.contiguous_ranges(command.backups))
        assert isinstance(command, CheckRestorable)
        newest = (command.newest,) if command.newest else ()
        backups = (*newest, *command.older)
        # Some targets still list deleted files (`_lists_deleted`).  There, only opening a file
        # proves that it exists, so the older snapshots and some segments are opened too.
        recheck = Recheck(manifests=backups, snapshots=backups if self._lists_deleted else newest)
        catalogue = self._reader.read(self._wall_clock(), recheck)
        folders = backups if command.with_log else ()
        if self._lists_deleted:
            for folder in folders:
                self._open_sample_segments(folder, listings)
        fault = self._find_fault(command, catalogue, listings)
        self._round += 1  # makes the next check sample other segments
        return RestorableChecked(
            catalogue=catalogue, logs=listings.contiguous_ranges(folders), fault=fault
        )

    def _open_sample_segments(self, folder: str, listings: _SegmentListings) -> None:
        """Open some segments to see that they exist, because listings may name deleted files."""
        extents = listings.listed_extents(folder)
        for extent in round_robin(extents, self._round, SEGMENTS_OPENED_PER_CHECK):
            self._read_segment_start(folder, extent)

    def _find_fault(
        self, command: CheckRestorable, catalogue: Catalogue, listings: _SegmentListings
    ) -> Fault | None:
        """Plan a restore, and return the first problem with its backup, log or keys, or None.

        `command` says what to expect of the framework `origin`: the name of its `newest` backup,
        the range of segments `stored` after that one, and the `public_keys` that encrypt both.
        """
        # Failed restore drills are handled elsewhere.
        catalogue = evolve(catalogue, drills={})
        try:
            plan = plan_restore(RepositoryView(catalogue, listings), Request(origin=command.origin))
        except (NoSuchBackup, DamagedBackup) as error:
            return Fault(str(error))
        backup = plan.base
        own_keys = self._own_public_keys()  # those whose private keys this scheduler has
        expected_segments = command.stored if backup.name == command.newest else None
        key_problem = encryption_fault(backup, command.public_keys, own_keys)
        can_decrypt = bool(own_keys) and not key_problem
        segment_problem = self._check_sample_segments(
            plan,
            listings,
            expected_segments,
            encrypted=bool(command.public_keys),
            has_key=can_decrypt,
        )
        log_problem = log_fault(plan, listings.usable_extents(backup.name), expected_segments)
        return log_problem or key_problem or segment_problem

    def _own_public_keys(self) -> list[str] | None:
        """Return the public keys for this scheduler's private keys.

        Returns None if it has no private keys, and [] if they are unreadable or invalid.
        """
        try:
            return [age.public_key_of(private) for private in self._keys.read()] or None
        except BadUsage:
            return []

    def _check_sample_segments(
        self,
        plan: Plan,
        listings: _SegmentListings,
        stored: Extent | None,
        *,
        encrypted: bool,
        has_key: bool,
    ) -> Fault | None:
        """Read the last segment and one other, and return a fault in their encryption, or None.

        Unreadable segments are marked unusable.  `stored` is the range known to be uploaded; later
        segments are skipped, because they may still be uploading.
        """
        folder = plan.base.name
        fault = None
        listed = [
            e for e in listings.listed_extents(folder) if stored is None or e.until <= stored.until
        ]
        for extent in dict.fromkeys([*listed[-1:], *round_robin(listed, self._round, 1)]):
            path = segment_path(folder, extent)
            self._unusable_paths.discard(path)
            try:
                self._log.read(folder, plan.base.cluster_id, extent)
                if encrypted and self._read_segment_start(folder, extent) != age.MAGIC:
                    fault = Fault(f"{path} is not encrypted")
            except BadSegment, Withheld:
                self._unusable_paths.add(path)
            except NoKey:
                # This is expected only if the log is encrypted and this scheduler lacks the key.
                if has_key or not encrypted:
                    fault = Fault(f"{path} is encrypted for other keys")
        return fault

    def _read_segment_start(self, folder: str, extent: Extent) -> bytes:
        """Return a segment's first bytes.

        If it is unavailable, mark it unusable and return b"".
        """
        try:
            with self._log.places.read(folder, extent.file_name, SHORT_LIMITS.total) as blocks:
                return bytes(islice(chain.from_iterable(blocks), len(age.MAGIC)))
        except NotThere, Withheld:
            self._unusable_paths.add(segment_path(folder, extent))
            return b""


def try_reading(target: Target, catalogue: Catalogue, framework: str) -> None:
    """Open the newest backup and list its log, as a restore would.  Raises EtcdMesosError."""
    view = RepositoryView(catalogue, ChangeLog(target))
    timeline = next((line for line in view.timelines if line.owner == framework), None)
    if timeline is not None and timeline.backups:
        newest = timeline.backups[0]
        with target.read(newest.name + SNAPSHOT_SUFFIX, seconds=SHORT_LIMITS.total):
            view.log(timeline).require_folder_of(newest)


class CheckPort(Port):
    """A CommandPort that only reads the target, on a thread of its own."""

    carries_out = (ListLogs, CheckRestorable)
    harmless = carries_out
    knows_secrets = True
    close_seconds = 0.0

    def __init__(self, post: Post[Event], opener: Callable[[], Checker]) -> None:
        """`opener` creates the Checker for the first command, and may raise TargetFailed."""
        super().__init__(post, OrderedWorker("backup-checks"))
        self._opener = opener
        self._checker: Checker | None = None

    def _carry_out(self, command: Command) -> Event:
        self._checker = self._checker or self._opener()
        return self._checker.carry_out(command)
