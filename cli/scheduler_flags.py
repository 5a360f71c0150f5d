"""Arranges and reads the scheduler's flags, which SchedulerConfig declares."""

from collections.abc import Mapping, Sequence

from etcdmesos import flags as f
from etcdmesos.cli import value_warnings
from etcdmesos.config.master import password_warnings
from etcdmesos.config.scheduler import SchedulerConfig
lazy from etcdmesos.cli import config_file

from .flags import CONFIG, GLOG, LEGACY_DRIVER_FLAGS
from .flags import parse as parse_flags
from .logs import LOG_DIR, LOG_FORMAT
from .settings import FlagValues, Setting

PROGRAM = "etcd-mesos-scheduler"
_DESCRIPTION = """\
Runs one etcd cluster on Mesos.  Most clusters need only these flags:
  -master        the address of the Mesos master
  -cluster-name  the name of the cluster
  -cluster-size  the number of members
  -backup-url    where to store backups

For production, run etcd-mesos-ctl init.  It writes a file for -config that also
sets up TLS and encrypted backups.  All flags are listed below."""

_ADOPT_DRY_RUN = f.Flag(
    "adopt-dry-run", f.boolean, False, "print what -adopt would do without changing anything; if "
    "there are blockers, list them and exit with status 1",
)  # fmt: skip
_GROUPS: dict[str, Sequence[str | f.Flag]] = {
    "Cluster": [CONFIG, "cluster-name", "cluster-size", "framework-name"],
    "Mesos": ["master", "mesos-authentication-principal", "mesos-role",
              "mesos-offer-refuse-seconds", "framework-weburi"],
    "The record (the scheduler's stored state)": ["zk-framework-persist", "zk-authentication-file"],
    "Member placement and resources": ["single-instance-per-slave"],
    "etcd": ["etcd-option", "etcd-credentials-file", "auto-compaction-retention"],
    "TLS for members and clients": ["ca-cert-file"],
    "Failure detection and recovery": ["member-timeout"],
    "Backups": ["backup-url", "backup-interval", "backup-private-key-file"],
    "Restoring": ["scratch-dir", "restore-credentials-file", "restore-policy", "start-empty"],
    "Adopting a running cluster": ["adopt", _ADOPT_DRY_RUN, "adopt-accept"],
    "Addresses, ports and logs": ["address", LOG_DIR, LOG_FORMAT],
    "Programs that agents fetch": ["artifact-dir"],
}  # fmt: skip
"""Each name also stands for the settings that are declared after it."""
FLAGS = (*f.arrange(f.flags_of(SchedulerConfig), _GROUPS), *GLOG, *LEGACY_DRIVER_FLAGS)


def parse(arguments: Sequence[str], environment: Mapping[str, str]) -> FlagValues:
    """Return the flags' values by key.  Raises BadUsage."""
    return parse_flags(
        PROGRAM,
        _DESCRIPTION,
        FLAGS,
        arguments,
        environment,
        read_file=lambda path, _: read_config_file(path),
    )


def read_config_file(path: str) -> dict[str, Setting]:
    """Return the settings in a scheduler's file by their names.  Raises BadUsage."""
    return config_file.read(FLAGS, path)


def warnings(config: SchedulerConfig, values: FlagValues | None = None) -> list[str]:
    """Return warnings about flags that look mistaken or expose a password.

    Without `values`, only passwords in the URLs of `config` are reported.
    """
    values = values or FlagValues({}, {})
    lines = [
        *value_warnings.about_values(FLAGS, values),
        *value_warnings.about_retention(values),
        *value_warnings.about_file(values),
    ]
    for flag, url in (
        ("master", config.master),
        ("zk-framework-persist", config.zk_framework_persist),
    ):
        if flag not in values.from_file:
            lines += password_warnings(flag, url)
    return lines
