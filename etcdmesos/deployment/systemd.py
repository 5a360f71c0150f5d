"""The systemd units that `etcd-mesos-ctl init` writes and that the Debian package installs.

The package's build runs this file without any dependencies, so it uses only the standard library.
"""

from __future__ import annotations

import json
import re
from collections.abc import Mapping, Sequence

SERVICE_USER = "etcd-mesos"

_UNIT = """\
[Unit]
Description={description}
Wants=network-online.target
After=network-online.target
# Never stop restarting this service.
StartLimitIntervalSec=0

[Service]
User={user}
UMask=0077
CacheDirectory=etcd-mesos
# systemd before 240 does not pass the cache directory to the program.
Environment=XDG_CACHE_HOME=/var/cache
{directives}ExecStart={command}
Restart=on-failure
RestartPreventExitStatus=2
RestartSec=5

[Install]
WantedBy=multi-user.target
"""


def scheduler_unit(
    command: str,
    *,
    cluster: str = "",
    user: str = SERVICE_USER,
    directives: Sequence[str] = (),
    configured: Mapping[str, object] = {},
) -> str:
    """Return a scheduler's unit.  It sets no flag that would override one in `configured`."""
    folder = f"etcd-mesos/{cluster}".rstrip("/")
    defaults = {
        "log_dir": f"/var/log/{folder}",
        "log-format": "logfmt",
        "artifact-dir": f"/var/lib/{folder}",
    }
    flags = [f"-{name}={value}" for name, value in defaults.items() if name not in configured]
    folders = (f"LogsDirectory={folder}", f"StateDirectory={folder}")
    return _unit("Scheduler", cluster, user, " ".join([command, *flags]), (*folders, *directives))


def proxy_unit(
    command: str, *, cluster: str = "", user: str = SERVICE_USER, directives: Sequence[str] = ()
) -> str:
    """Return a proxy's unit."""
    return _unit("Local proxy", cluster, user, command, directives)


def _unit(daemon: str, cluster: str, user: str, command: str, directives: Sequence[str]) -> str:
    subject = f"the etcd cluster {cluster}" if cluster else "an etcd cluster"
    return _UNIT.format(
        description=f"{daemon} of {subject} on Mesos",
        user=user,
        directives="".join(f"{line}\n" for line in directives),
        command=command,
    )


def command_line(program: str, *arguments: str) -> str:
    """Return a value for ExecStart= in which systemd expands and splits nothing."""
    words = (program, *(argument.replace("$", "$$") for argument in arguments))
    return " ".join(
        word if re.fullmatch(r"[\w/.=-]+", word) else json.dumps(word, ensure_ascii=False)
        for word in words
    ).replace("%", "%%")


def debian_units() -> dict[str, str]:
    """Return the units of the Debian package by file name.  Variables configure them."""
    scheduler, shared = "/usr/bin/etcd-mesos-scheduler", "EnvironmentFile=/etc/default/etcd-mesos"
    per_cluster = (
        "# Use any free ports, unless the files below set them.",
        "Environment=ETCD_MESOS_ADMIN_PORT=0 ETCD_MESOS_ARTIFACT_PORT=0",
        shared,
        "EnvironmentFile=/etc/etcd-mesos/%i.env",
    )
    return {
        "etcd-mesos-proxy.service": proxy_unit("/usr/bin/etcd-mesos-proxy", directives=[shared]),
        "etcd-mesos-scheduler.service": scheduler_unit(scheduler, directives=[shared]),
        "etcd-mesos-scheduler@.service": scheduler_unit(
            f"{scheduler} -cluster-name=%i", cluster="%i", directives=per_cluster
        ),
    }
