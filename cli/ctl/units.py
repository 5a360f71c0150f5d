"""etcd-mesos-ctl units: updates the systemd units in a folder from `init`."""

from __future__ import annotations

import os
from collections.abc import Iterator, Sequence
from pathlib import Path

from etcdmesos.cli import config_file, proxy_flags, scheduler_flags
from etcdmesos.cli import flags as f
from etcdmesos.cli.settings import FlagValues
from etcdmesos.client.admin import Client
from etcdmesos.config.scheduler import SchedulerConfig
from etcdmesos.deployment.config_text import FlagTexts
from etcdmesos.deployment.services import Service
from etcdmesos.errors import BadUsage

from .output import Line, Output


def units(_client: Client, values: FlagValues, output: Output) -> None:
    """Write the unit of each daemon that has a configuration in the folder."""
    folder = Path(os.path.abspath(values["dir"]))
    services = list(_services(folder))
    if not services:
        raise BadUsage(
            f"cannot find scheduler.yaml or proxy.yaml in {folder}: name a folder from init"
        )
    results = {str(service.unit_path): service.update_unit() for service in services}
    lines = [Line(f"{result:<11}{unit}", no_wrap=True) for unit, result in results.items()]
    if "updated" in results.values():
        lines += [
            Line("If you had edited a unit, copy your changes from UNIT.old with systemctl edit."),
            Line("Run systemctl daemon-reload, and restart the services."),
        ]
    output.show(results, lines)


def _services(folder: Path) -> Iterator[Service]:
    if os.path.exists(path := folder / "scheduler.yaml"):
        values, texts = _read_config(scheduler_flags.FLAGS, path)
        with values.errors_with_location():
            yield Service.of_scheduler(folder, f.to_config(SchedulerConfig, values), texts)
    if os.path.exists(path := folder / "proxy.yaml"):
        values, texts = _read_config(proxy_flags.FLAGS, path)
        yield Service.of_proxy(folder, values["cluster_name"], texts)


def _read_config(flags: Sequence[f.Flag], path: Path) -> tuple[FlagValues, FlagTexts]:
    """Return the settings in the file at `path`, both parsed and as text."""
    settings = config_file.read(flags, str(path))
    texts = {
        name: setting.texts[0] if len(setting.texts) == 1 else setting.texts
        for name, setting in settings.items()
    }
    return f.parse_settings(flags, settings), texts
