"""Derives the systemd units in a cluster's folder from the settings of its daemons."""

import os
import re
import shutil
from collections.abc import Iterator
from pathlib import Path
from typing import Literal, Self

from attrs import frozen

from etcdmesos.adapters.http.listen_socket import listen_ip_address
from etcdmesos.adapters.os_errors import require_writable
from etcdmesos.adapters.stores.file import directory_of
from etcdmesos.config.programs import program_folder
from etcdmesos.config.proxy import listen_address
from etcdmesos.config.scheduler import SchedulerConfig
from etcdmesos.config.target import target_url
from etcdmesos.deployment import systemd
from etcdmesos.deployment.account import Account
from etcdmesos.deployment.config_text import FlagTexts
from etcdmesos.errors import BadUsage
from etcdmesos.etcd.members import bracket_ipv6
from etcdmesos.statemachine.file_sync import replacing, sync, sync_if_possible

Change = Literal["created", "updated", "removed", "unchanged"]


@frozen
class Service:
    """One daemon of a cluster."""

    daemon: Literal["scheduler", "proxy"]
    folder: Path
    cluster: str
    settings: FlagTexts
    writable_folders: tuple[Path, ...]
    """The folders that the settings make the daemon write to."""
    socket_address: str = ""
    """The IP:PORT on which systemd listens for the daemon, or "" if it has no socket unit."""

    @classmethod
    def of_scheduler(cls, folder: Path, config: SchedulerConfig, settings: FlagTexts) -> Self:
        """Return the scheduler's service, with the folders that its settings make it write to."""
        written = (*_url_folders(config), *_flag_folders(settings))
        return cls("scheduler", folder, config.cluster_name, settings, written)

    @classmethod
    def of_proxy(cls, folder: Path, cluster: str, settings: FlagTexts) -> Self:
        """Return the proxy's service, with its folders and its socket.  Raises BadUsage."""
        written = tuple(_flag_folders(settings))
        return cls("proxy", folder, cluster, settings, written, _socket_address(settings))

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
    def socket_path(self) -> Path:
        return self.unit_path.with_suffix(".socket")

    @property
    def command(self) -> tuple[str, str]:
        return str(self.program), f"-config={self.config_path}"

    def units(self, user: str) -> dict[Path, str]:
        """Return the text of each unit that is needed to run the daemon as `user`."""
        units = {self.unit_path: self._service_text(user)}
        if self.socket_address:
            units[self.socket_path] = systemd.socket_unit(self.cluster, self.socket_address)
        return units

    def _service_text(self, user: str) -> str:
        command = systemd.command_line(*self.command)
        # systemd does not follow links when it looks for a folder's mounts.
        written = [Path(os.path.realpath(folder)) for folder in self.writable_folders]
        if self.daemon == "proxy":
            socket = self.socket_path.name if self.socket_address else ""
            return systemd.proxy_unit(
                command, cluster=self.cluster, user=user, written=written, socket=socket
            )
        return systemd.scheduler_unit(
            command, cluster=self.cluster, user=user, configured=self.settings, written=written
        )

    def update_units(self, *, dry_run: bool = False) -> dict[Path, Change]:
        """Write the units, and remove a socket unit that is no longer needed.  Raises BadUsage."""
        try:
            # Keep the user that the existing unit runs as.
            users = re.findall(r"^User=(\S+)", _read_unit(self.unit_path), re.MULTILINE)
            units = self.units(users[-1] if users else Account.for_services().name)
            if self.socket_path.exists():
                units.setdefault(self.socket_path, "")
            return {path: _replace_unit(path, units[path], dry_run=dry_run) for path in units}
        except OSError as error:
            path = error.filename or self.unit_path
            raise BadUsage(f"cannot write {path}: {error.strerror}") from None


def _read_unit(path: Path) -> str:
    return path.read_text(errors="replace") if path.exists() else ""


def _replace_unit(path: Path, text: str, *, dry_run: bool) -> Change:
    """Write a unit, or remove it if `text` is empty.  Keep a different previous one as UNIT.old."""
    previous = _read_unit(path)
    if text == previous:
        return "unchanged"
    change: Change = ("updated" if text else "removed") if previous else "created"
    if dry_run:
        require_writable(path.parent)
        return change
    if previous:
        old = Path(f"{path}.old")
        shutil.copy(path, old)
        sync(old)
    if text:
        with replacing(path) as draft:
            draft.write_text(text)
            draft.chmod(0o644)
    else:
        path.unlink()
    sync_if_possible(path.parent)
    return change


def _socket_address(settings: FlagTexts) -> str:
    """Return the IP:PORT for a proxy's socket unit, or "" if it cannot have one.  Raises BadUsage.

    Only the tcp front can use systemd's socket, and systemd does not resolve host names.
    """
    if settings.get("front", "tcp") != "tcp":
        return ""
    host, port = listen_address("listen-client-urls", str(settings["listen-client-urls"]))
    ip = listen_ip_address(host)
    return f"{bracket_ipv6(ip)}:{port}" if ip else ""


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
