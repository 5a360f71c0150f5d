"""Carries out the core's commands that list, store and delete backups.

They run one after the other, on a thread of their own.  Deletions have another thread, so that no
backup waits for them.  The target is opened when it is first needed, and again after a failure.
"""

import contextlib
import time
from collections.abc import Callable

from etcdmesos.adapters.backups.catalogue import CatalogueCache, taken_at
from etcdmesos.adapters.backups.repository import BackupRepository
from etcdmesos.adapters.backups.target import Target, TargetFailed
from etcdmesos.backups.manifest import (
    MANIFEST_SUFFIX,
    SNAPSHOT_SUFFIX,
)
from etcdmesos.cluster.state import commands as c
from etcdmesos.cluster.state.events import BackupVerified, CatalogueRead, UploadPrepared
from etcdmesos.statemachine.ports import Post
from etcdmesos.statemachine.step import Command, CommandDone, Event
from etcdmesos.statemachine.threads import OrderedWorker, Port, WorkerClosed


class BackupPort(Port):
    """A CommandPort for the commands that read or change the backup target."""

    carries_out = (
        c.ReadCatalogue,
        c.PrepareUpload,
        c.VerifyBackup,
        c.AbandonBackup,
        c.DeleteBackup,
        c.SaveDrill,
        c.SaveHash,
        c.MarkSuspectLog,
        c.MarkUninstalled,
    )
    harmless = (c.ReadCatalogue,)
    expected = (TargetFailed,)
    knows_secrets = True

    def __init__(
        self,
        post: Post[Event],
        opener: Callable[[], Target],
        cluster: str,
        wall_clock: Callable[[], float] = time.time,  # noqa: TID251
        cache: CatalogueCache | None = None,
    ) -> None:
        """`post` delivers the results.  `opener` opens the backup folder of `cluster`."""
        super().__init__(
            post, OrderedWorker("backups"), {c.DeleteBackup: OrderedWorker("retention")}
        )
        self._opener = opener
        self._cluster = cluster
        self._wall_clock = wall_clock
        self._cache = cache
        self._opened: tuple[Target, BackupRepository] | None = None

    def _carry_out(self, command: Command) -> Event:
        """Execute `command`.  After a listing, update the index file that caches the manifests."""
        target, repository = self._open_target()
        event = carry_out(command, target, repository)
        if isinstance(event, CatalogueRead):
            with contextlib.suppress(WorkerClosed):
                # Save the index after this event is posted, because a reseed may be waiting for it.
                self._worker.do(repository.save_index)
        return event

    def _open_target(self) -> tuple[Target, BackupRepository]:
        """Return the backup target and its repository, opening them on first use."""
        if self._opened is None:
            target = self._opener()
            self._opened = (
                target,
                BackupRepository(target, self._cluster, self._wall_clock, cache=self._cache),
            )
        return self._opened


def carry_out(command: Command, target: Target, repository: BackupRepository) -> Event:
    """Execute `command` at the target, and return the resulting event.  Raises TargetFailed."""
    match command:
        case c.ReadCatalogue():
            return CatalogueRead(catalogue=repository.catalogue())
        case c.PrepareUpload():
            name = repository.new_name(command.origin, command.generation, command.epoch)
            upload_target = target.prepare_upload(
                name + SNAPSHOT_SUFFIX, size=command.size, seconds=command.seconds
            )
            return UploadPrepared(name=name, taken_at=taken_at(name), way=upload_target)
        case c.VerifyBackup(manifest=manifest, way=upload_target, tags=part_etags):
            target.finish(manifest.name + SNAPSHOT_SUFFIX, upload_target, part_etags)
            manifest = repository.verify_and_commit(manifest, seconds=command.seconds)
            return BackupVerified(manifest=manifest)
        case c.SaveDrill(drill=drill):
            repository.save_drill(drill)
            return CommandDone(command=command)
        case c.MarkUninstalled(origin=origin):
            repository.mark_uninstalled(origin)
            return CommandDone(command=command)
        case c.SaveHash(agreed=majority_hash):
            repository.log.write_hash(command.backup, majority_hash)
            return CommandDone(command=command)
        case c.MarkSuspectLog():
            for backup in repository.log.with_later_folders(command.backups):
                repository.log.mark_suspect(backup, command.suspect)
            return CommandDone(command=command)
        case c.AbandonBackup(name=name, way=upload_target):
            # The verification may have succeeded after the scheduler stopped waiting for it.  A
            # backup with a manifest is complete, so keep it.
            if name + MANIFEST_SUFFIX not in target.files():
                target.abandon(name + SNAPSHOT_SUFFIX, upload_target)
                repository.log.delete(name)
            return CommandDone(command=command)
        case _:
            assert isinstance(command, c.DeleteBackup)
            repository.delete(command.name)
            return CommandDone(command=command)
