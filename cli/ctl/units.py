"""etcd-mesos-ctl units: updates the systemd units in a folder from `init`."""

import os
import shlex
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path

from etcdmesos import flags as f
from etcdmesos.cli import config_file, proxy_flags, scheduler_flags
from etcdmesos.cli.flags import parse_settings
from etcdmesos.cli.settings import FlagValues
from etcdmesos.client.admin import Client
from etcdmesos.config.scheduler import SchedulerConfig
from etcdmesos.deployment.config_text import FlagTexts
from etcdmesos.deployment.services import Change, Service
from etcdmesos.errors import BadUsage

from .named_cluster import require_names_in_file
from .output import Line, Output


def units(_client: Client, values: FlagValues, output: Output) -> None:
    """Write the units of each daemon that has a configuration in the folder."""
    folder = Path(os.path.abspath(values["dir"]))
    services = list(_services(folder))
    if not services:
        raise BadUsage(
            f"cannot find scheduler.yaml or proxy.yaml in {folder}: name a folder from init"
        )
    changes: dict[Path, Change] = {}
    require_names_in_file(values.settings, str(folder), cluster_name=services[0].cluster)
    for service in services:
        changes |= service.update_units(dry_run=values["dry_run"])
    lines = [Line(f"{change:<11}{unit}", no_wrap=True) for unit, change in changes.items()]
    if "updated" in changes.values():
        lines.append(
            Line("If you had edited a unit, copy your changes from UNIT.old with systemctl edit.")
        )
    for service in services:
        lines += _advice(service, changes)
    if values["dry_run"]:
        lines[len(changes) :] = [Line("This is a dry run: no unit was written.")]
    changed = set(changes.values()) != {"unchanged"}
    output.show({"changed": changed} | {str(unit): changes[unit] for unit in changes}, lines)


def _advice(service: Service, changes: Mapping[Path, Change]) -> Iterator[Line]:
    """Yield the lines that tell the operator how to switch `service` to its new units."""
    if service.daemon == "proxy" and not service.socket_address:
        yield Line(
            "A restart of the proxy refuses connections.  For a socket unit, proxy.yaml needs "
            "the tcp front, and an IP address or a known host name in listen-client-urls."
        )
    unit, socket = changes[service.unit_path], changes.get(service.socket_path, "unchanged")
    if unit == socket == "unchanged":
        return
    yield Line(f"If the {service.daemon} runs on this machine, run:")
    for arguments in _systemctl_calls(service, unit, socket):
        yield Line(f"  systemctl {shlex.join(arguments)}", no_wrap=True)


def _systemctl_calls(service: Service, unit: Change, socket: Change) -> Iterator[tuple[str, ...]]:
    """Yield the arguments of each call.  The daemon keeps serving until the last one."""
    yield ("daemon-reload",)
    if socket in ("updated", "removed"):
        yield "stop", service.socket_path.name
    if socket == "removed":
        yield "disable", service.socket_path.name
    if service.socket_address:
        yield "link", str(service.socket_path)
    if unit == "created":
        yield "enable", str(service.unit_path)
    yield "restart", service.unit_path.name


def _services(folder: Path) -> Iterator[Service]:
    if os.path.exists(path := folder / "scheduler.yaml"):
        values, texts = _read_config(scheduler_flags.FLAGS, path)
        with values.errors_with_location():
            yield Service.of_scheduler(folder, f.to_config(SchedulerConfig, values), texts)
    if os.path.exists(path := folder / "proxy.yaml"):
        values, texts = _read_config(proxy_flags.FLAGS, path)
        parsed = {"front": values["front"], "listen-client-urls": values["listen_client_urls"]}
        with values.errors_with_location():
            yield Service.of_proxy(folder, values["cluster_name"], {**texts, **parsed})


def _read_config(flags: Sequence[f.Flag], path: Path) -> tuple[FlagValues, FlagTexts]:
    """Return the settings in the file at `path`, both parsed and as text."""
    settings = config_file.read(flags, str(path))
    texts = {
        name: setting.texts[0] if len(setting.texts) == 1 else setting.texts
        for name, setting in settings.items()
    }
    return parse_settings(flags, settings), texts
