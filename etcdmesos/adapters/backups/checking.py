"""Finds out what the target really has.  Backups, segments and reseeds never wait for this."""

from __future__ import annotations

import time
from collections.abc import Callable, Collection, Sequence
from functools import cache
from itertools import chain, islice

from attrs import evolve

from etcdmesos.adapters.backups import age
from etcdmesos.adapters.backups.catalogue import CatalogueCache, CatalogueReader, Recheck
from etcdmesos.adapters.backups.change_log.segments import ChangeLog
from etcdmesos.adapters.backups.target import SHORT, NotThere, Target, Withheld
from etcdmesos.backups.changes import BadSegment, Extent, Segment
from etcdmesos.backups.history import merge_extents
from etcdmesos.backups.log import segment_path
from etcdmesos.backups.manifest import LOG_SUFFIX, Catalogue, NoKey
from etcdmesos.backups.plan import Plan, Request, plan_restore
from etcdmesos.backups.repository import RepositoryView
from etcdmesos.backups.restorable import Fault, key_fault, log_fault, round_robin
from etcdmesos.backups.source import DamagedBackup, NoSuchBackup
from etcdmesos.cluster.state.commands import CheckRestorable, ListLogs
from etcdmesos.cluster.state.events import LogsListed, RestorableChecked
from etcdmesos.errors import BadUsage
from etcdmesos.statemachine.ports import Post
from etcdmesos.statemachine.step import Command, Event
from etcdmesos.statemachine.threads import OrderedWorker, Port

OPENED = 16
"""So many segments of a folder are opened in a check, if its listing may name deleted files."""


class _Names:
    """Segments, for one check.  It lists each folder once, and reads nothing."""

    def __init__(self, log: ChangeLog, unusable: Collection[str]) -> None:
        self.listed = cache(log.extents)
        self._unusable = unusable

    def usable(self, folder: str) -> Sequence[Extent]:
        listed, unusable = self.listed(folder), self._unusable
        return (
            [e for e in listed if segment_path(folder, e) not in unusable] if unusable else listed
        )

    def runs(self, folders: Collection[str]) -> dict[str, tuple[Extent, ...]]:
        return {folder: merge_extents(self.usable(folder)) for folder in folders}

    def folders(self) -> Collection[str]:
        return ()

    def listings(self, folders: Sequence[str]) -> list[Sequence[Extent]]:
        return [self.usable(folder) for folder in folders]

    def read(self, *_: object) -> Segment:
        raise BadSegment("was not read")


class Checker:
    """May be used from one thread at a time."""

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
        """`lists_deleted` is true if the target's listings may name deleted files."""
        self._target = target
        self._reader = CatalogueReader(target, cluster, cache)
        self._log = ChangeLog(target, keys)
        self._wall_clock = wall_clock
        self._keys = keys
        self._lists_deleted = lists_deleted
        self._unusable: set[str] = set()
        """The paths of segments that are listed, but missing or damaged."""
        self._round = 0

    def carry_out(self, command: Command) -> Event:
        """Raises TargetFailed."""
        names = _Names(self._log, self._unusable)
        if isinstance(command, ListLogs):
            return LogsListed(logs=names.runs(command.backups))
        assert isinstance(command, CheckRestorable)
        newest = (command.newest,) if command.newest else ()
        backups = (*newest, *command.older)
        recheck = Recheck(manifests=backups, snapshots=backups if self._lists_deleted else newest)
        catalogue = self._reader.read(self._wall_clock(), recheck)
        folders = backups if command.with_log else ()
        for folder in folders if self._lists_deleted else ():
            for extent in round_robin(names.listed(folder), self._round, OPENED):
                self._open(folder, extent)
        fault = self._fault(command, catalogue, names)
        self._round += 1
        return RestorableChecked(catalogue=catalogue, logs=names.runs(folders), fault=fault)

    def _fault(self, command: CheckRestorable, catalogue: Catalogue, names: _Names) -> Fault | None:
        catalogue = evolve(catalogue, drills={})  # a failed drill has its own finding and backup
        try:
            plan = plan_restore(RepositoryView(catalogue, names), Request(origin=command.origin))
        except (NoSuchBackup, DamagedBackup) as refusal:
            return Fault(str(refusal))
        base, own_keys = plan.base, self._own_keys()
        stored = command.stored if base.name == command.newest else None
        of_keys = key_fault(base, command.public_keys, own_keys)
        of_segments = self._read_some(
            plan,
            names,
            stored,
            encrypted=bool(command.public_keys),
            has_key=bool(own_keys) and not of_keys,
        )
        of_log = log_fault(plan, names.usable(base.name), stored)
        return of_log or of_keys or of_segments

    def _own_keys(self) -> list[str] | None:
        """The public keys for this scheduler's private ones; None if it is not given any."""
        try:
            return [age.public_key_of(private) for private in self._keys.read()] or None
        except BadUsage:
            return []

    def _read_some(
        self, plan: Plan, names: _Names, stored: Extent | None, *, encrypted: bool, has_key: bool
    ) -> Fault | None:
        """Read the last segment and another one, and note whether they are usable.  Those after
        `stored` may still be uploading."""
        folder, fault = plan.base.name, None
        listed = [e for e in names.listed(folder) if stored is None or e.until <= stored.until]
        for extent in dict.fromkeys([*listed[-1:], *round_robin(listed, self._round, 1)]):
            path = segment_path(folder, extent)
            self._unusable.discard(path)
            try:
                self._log.read(folder, plan.base.cluster_id, extent)
                if encrypted and self._open(folder, extent) != age.MAGIC:
                    fault = Fault(f"{path} is not encrypted")
            except (BadSegment, Withheld):
                self._unusable.add(path)
            except NoKey:
                if has_key or not encrypted:
                    fault = Fault(f"{path} is encrypted for other keys")
        return fault

    def _open(self, folder: str, extent: Extent) -> bytes:
        """The segment's first bytes.  Notes if it is missing."""
        below = self._target.below(folder + LOG_SUFFIX)
        try:
            with below.read(extent.file, seconds=SHORT.total) as blocks:
                return bytes(islice(chain.from_iterable(blocks), len(age.MAGIC)))
        except (NotThere, Withheld):
            self._unusable.add(segment_path(folder, extent))
            return b""


class CheckPort(Port):
    """A CommandPort that only reads the target, on a thread of its own."""

    carries_out = (ListLogs, CheckRestorable)
    harmless = carries_out
    knows_secrets = True
    close_seconds = 0.0

    def __init__(self, post: Post[Event], opener: Callable[[], Checker]) -> None:
        """`opener` may raise TargetFailed."""
        super().__init__(post, OrderedWorker("backup-checks"))
        self._opener = opener
        self._checker: Checker | None = None

    def _carry_out(self, command: Command) -> Event:
        self._checker = self._checker or self._opener()
        return self._checker.carry_out(command)
