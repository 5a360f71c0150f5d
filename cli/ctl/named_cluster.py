"""Keeps every command to the cluster that its flags, variables and -config file name."""

from collections.abc import Mapping

from etcdmesos.cli.settings import FlagValues, Setting
from etcdmesos.client.status import Document
from etcdmesos.errors import BadUsage

from .definition import GUARDS


class WrongCluster(BadUsage):
    """The scheduler manages another cluster than the one that the operator named."""


def required_names(values: FlagValues) -> dict[str, Setting]:
    """Return the settings that a scheduler must match, by the field of its /stats."""
    settings = {**values.from_file}
    if values.on_command_line("admin") and not values.on_command_line("config"):
        settings = {}  # ETCD_MESOS_CONFIG is only a default
    if not _names_a_source(values):
        settings |= {name: s for name, s in values.settings.items() if not s.file}
    return {flag.key: settings[flag.name] for flag in GUARDS if flag.name in settings}


def _names_a_source(values: FlagValues) -> bool:
    """Return whether the names select the backups at -backup-url from which keys are restored."""
    if "source" not in values or "://" in values["source"]:
        return False
    return bool((values["prefix"] or values["key"]) and values.on_command_line("backup-url"))


def require_names_in_file(settings: Mapping[str, Setting], path: str, **names: str) -> None:
    """Raise WrongCluster if a guard among `settings` differs from the `names` in a file."""
    for flag in GUARDS:
        guard, actual = settings.get(flag.name), names.get(flag.key)
        if guard and actual and guard.text not in ("", actual):
            raise WrongCluster(f"{guard.origin()} is {guard.text}, but {path} is for {actual}")


def require_names(names: Mapping[str, Setting], stats: Document) -> None:
    """Raise WrongCluster unless a scheduler's `stats` have the `required_names`."""
    for field, setting in names.items():
        actual = stats.get(field)
        if actual and setting.text not in ("", actual):
            raise WrongCluster(
                f"{setting.origin()} is {setting.text}, but the scheduler manages "
                f"{field.removesuffix('_name')} {actual}: use the -config or -admin of "
                f"{setting.text}"
            )
