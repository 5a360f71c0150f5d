"""Derives the systemd units in a cluster's folder from the settings of its daemons."""

from __future__ import annotations

import os
import re
import shutil
from collections.abc import Iterator
from pathlib import Path
from typing import Literal, Self

from attrs import frozen

from etcdmesos.adapters.stores.file import directory_of
from etcdmesos.config.programs import program_folder
from etcdmesos.config.scheduler import SchedulerConfig
from etcdmesos.config.target import target_url
from etcdmesos.deployment import systemd
from etcdmesos.deployment.account import Account
from etcdmesos.deployment.config_text import FlagTexts
from etcdmesos.errors import BadUsage
from etcdmesos.statemachine.file_sync import sync, sync_if_possible


@frozen
class Service:
    """One daemon of a cluster."""

    daemon: Literal["scheduler", "proxy"]
    folder: Path
    cluster: str
    settings: FlagTexts
    writable_folders: tuple[Path, ...]
    """The folders that the settings make the daemon write to."""

    @classmethod
    def of_scheduler(cls, folder: Path, config: SchedulerConfig, settings: FlagTexts) -> Self:
        """Return the scheduler's service, with the folders that its settings make it write to."""
        written = (*_url_folders(config), *_flag_folders(settings))
        return cls("scheduler", folder, config.cluster_name, settings, written)

    @classmethod
    def of_proxy(cls, folder: Path, cluster: str, settings: FlagTexts) -> Self:
        """Return the proxy's service, with the folders that its settings make it write to."""
        return cls("proxy", folder, cluster, settings, tuple(_flag_folders(settings)))

    @property
    def program(self) -> Path:
        return program_folder() / f"etcd-mesos-{self.daemon}"

    @property
    def config_path(self) -> Path:
        return self.folder / f"{self.daemon}.yaml"

    @property
    def unit_path(self) -> Path:
        return self.folder / f"etcd-mesos-{self.daemon}-{self.cluster}.service"

    @property
    def command(self) -> tuple[str, str]:
        return str(self.program), f"-config={self.config_path}"

    def unit_text(self, user: str) -> str:
        """Return the unit that runs the daemon as `user`."""
        command = systemd.command_line(*self.command)
        # systemd does not follow links when it looks for a folder's mounts.
        written = [Path(os.path.realpath(folder)) for folder in self.writable_folders]
        if self.daemon == "proxy":
            return systemd.proxy_unit(command, cluster=self.cluster, user=user, written=written)
        return systemd.scheduler_unit(
            command, cluster=self.cluster, user=user, configured=self.settings, written=written
        )

    def update_unit(self) -> Literal["created", "updated", "unchanged"]:
        """Write the unit, and keep a different previous one as UNIT.old.  Raises BadUsage."""
        try:
            previous = self.unit_path.read_text(errors="replace") if self.unit_path.exists() else ""
            # Keep the user that the existing unit runs as.
            users = re.findall(r"^User=(\S+)", previous, re.MULTILINE)
            text = self.unit_text(users[-1] if users else Account.for_services().name)
            if text == previous:
                return "unchanged"
            if previous:
                old = Path(f"{self.unit_path}.old")
                shutil.copy(self.unit_path, old)
                sync(old)
            draft = Path(f"{self.unit_path}.new")
            draft.write_text(text)
            draft.chmod(0o644)
            sync(draft)
            draft.replace(self.unit_path)
            sync_if_possible(self.unit_path.parent)
        except OSError as error:
            raise BadUsage(f"cannot write {self.unit_path}: {error.strerror}") from None
        return "updated" if previous else "created"


def _url_folders(config: SchedulerConfig) -> Iterator[Path]:
    """Yield the local folders for backups and for the record, if their URLs are file: URLs."""
    if (target := target_url(config)) and target.scheme == "file":
        yield Path(target.path, config.cluster_name)
    if config.zk_framework_persist.startswith("file:"):
        yield directory_of(config.zk_framework_persist) / config.framework


def _flag_folders(settings: FlagTexts) -> Iterator[Path]:
    """Yield the folders that flags such as -log_dir and -scratch-dir name."""
    for flag, value in settings.items():
        if value and flag.endswith(("-dir", "_dir")):
            yield Path(str(value))
