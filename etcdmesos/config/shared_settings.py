"""The settings that should be the same on all schedulers of a cluster, as they are published."""

from attrs import asdict

from etcdmesos.backups.source import redact_source
from etcdmesos.cluster.state.settings import Settings
from etcdmesos.config.scheduler import SchedulerConfig
from etcdmesos.config.secrets import masked

_PER_MACHINE_SUFFIXES = ("address", "_port", "_dir", "_bin", "_weburi", "master", "_persist")
"""How the names of fields end that may differ between machines."""


def shared_settings(config: SchedulerConfig, settings: Settings) -> dict[str, str]:
    """Return the settings that all of a cluster's schedulers should agree on, by flag name.

    They are published, so a file's path is replaced with "(set)".
    """
    values = {
        name: "(set)" if value and name.endswith("_file") else value
        for name, value in asdict(config, recurse=False).items()
        if not name.endswith(_PER_MACHINE_SUFFIXES)
    }
    values["restore_from"] = redact_source(config.restore_from)
    values["adopt"] = tuple(map(masked, config.adopt))
    values["mesos_user"] = settings.task_user
    values["etcd_bin"] = f"(etcd {settings.artifacts.etcd_version})"
    if settings.tls is not None:
        values["ca_cert_file"] = f"(CA {' '.join(settings.tls.authorities)})"
    if (backups := settings.backups) is not None:
        values["backup_url"], values["backup_keep"] = backups.target, backups.keep
        values["backup_public_key"] = settings.public_keys
    return {name.replace("_", "-"): _text(value) for name, value in values.items()}


def _text(value: object) -> str:
    """Format a setting as it would be written in a flag."""
    match value:
        case None:
            return ""
        case bool():
            return str(value).lower()
        case float():
            return str(value).removesuffix(".0")
        case tuple() | list():
            return ",".join(sorted(value))
        case _:
            return str(value)
