"""Builds the scheduler's ports for backups, the change log and restores."""

from collections.abc import Iterator
from functools import partial
from pathlib import Path

from etcdmesos.adapters.backups.catalogue import CatalogueCache
from etcdmesos.adapters.backups.change_log.following import ChangeRecorder
from etcdmesos.adapters.backups.change_log.following_port import ChangeLogPort, watch_starter
from etcdmesos.adapters.backups.checking import Checker, CheckPort
from etcdmesos.adapters.backups.drill import DrillPort
from etcdmesos.adapters.backups.forwarding import ForwardingBackupPort
from etcdmesos.adapters.backups.targets.target_url import opener
from etcdmesos.adapters.restore.changes import ChangesPort
from etcdmesos.adapters.restore.port import RestorePort, Tools
from etcdmesos.adapters.restore.snapshots import Snapshots
from etcdmesos.config.programs import ProgramSet
from etcdmesos.config.scheduler_setup import SchedulerSetup
from etcdmesos.config.target import source_access
from etcdmesos.daemons.scheduler.artifact_port import ArtifactPort
from etcdmesos.statemachine.ports import CommandPort, Post
from etcdmesos.statemachine.step import Command, Event


class BackupServices:
    """What these ports share: the cached catalogue, and the newest changes in memory."""

    def __init__(self, setup: SchedulerSetup, programs: ProgramSet) -> None:
        self._config = config = setup.config
        self._backups = backups = setup.backups
        self._cache = CatalogueCache()
        self._tools = Tools(
            etcd=programs.etcd,
            restorer=programs.restorer,
            version=programs.etcd_version,
            folder=Path(config.scratch_dir) if config.scratch_dir else None,
        )
        self._change_recorder = None
        if backups.open_target is not None:
            self._change_recorder = ChangeRecorder(
                watch_starter(**setup.etcd_access), backups.open_target
            )

    def snapshots(self) -> Snapshots:
        """Return a provider of snapshots for restores, from the backup target or another URL."""
        return Snapshots(
            tools=self._tools,
            opener=self._backups.open_target,
            cluster=self._config.cluster_name,
            open_url=lambda folder: opener(*source_access(self._config, folder))(),
            cache=self._cache,
            keys=self._backups.private_keys,
            recent=self._change_recorder.recent if self._change_recorder else lambda: None,
        )

    def ports(self, post: Post[Event], server: ArtifactPort) -> Iterator[CommandPort[Command]]:
        """Build the command handlers (ports) for backups, the change log and restores.

        A cluster without a backup target needs only the last.
        """
        cluster, cache, target = self._config.cluster_name, self._cache, self._backups.open_target
        keys = self._backups.private_keys
        if target is not None and self._change_recorder is not None:
            yield ForwardingBackupPort(
                post,
                target,
                cluster,
                cache=cache,
                intake=server.intake,
                address=server.url,
                certificate=server.certificate,
            )
            # A drill restores a backup into a scratch etcd.  A check only reads the target.
            yield DrillPort(post, target, cluster, self._tools, keys, cache=cache)
            # An HTTP target's listing may still name deleted files.
            over_http = self._config.backup_url.lower().startswith(("http:", "https:"))
            checker = partial(Checker, keys=keys, lists_deleted=over_http)
            yield CheckPort(post, lambda: checker(target(), cluster, cache))
            # The first port records the change log, and the second reads it for a reseed.
            yield ChangeLogPort(post, self._change_recorder)
            yield ChangesPort(
                post,
                relay=server.relay,
                address=server.url,
                opener=target,
                cluster=cluster,
                recent=self._change_recorder.recent,
                cache=cache,
                keys=keys,
                certificate=server.certificate,
            )
        yield RestorePort(
            post,
            relay=server.relay,
            address=server.url,
            snapshots=self.snapshots(),
            certificate=server.certificate,
        )
