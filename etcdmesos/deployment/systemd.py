"""The systemd units that `etcd-mesos-ctl init` writes and that the Debian package installs.

The package's build runs this file without any dependencies, so it uses only the standard library.
"""

import json
import re
from collections.abc import Iterator, Mapping, Sequence
from pathlib import PurePath

SERVICE_USER = "etcd-mesos"

_UNIT = """\
[Unit]
Description={description}
Wants=network-online.target
After=network-online.target
{dependencies}# Never stop restarting this service.
StartLimitIntervalSec=0

[Service]
Type=notify
User={user}
UMask=0077
CacheDirectory=etcd-mesos
# The bundled Python runs from there.  systemd 257 mounts it noexec if the user "nobody" owns it.
ExecPaths=-/var/cache/etcd-mesos
# systemd before 240 does not pass the cache directory to the program.
Environment=XDG_CACHE_HOME=/var/cache
{directives}ExecStart={command}
ExecReload=/bin/sh -c 'kill -HUP $MAINPID'
# A start that times out is retried, too.  Status 2 means that a setting is invalid.
TimeoutStartSec=90
Restart=on-failure
RestartPreventExitStatus=2
RestartSec={restart_delay}
# systemd before 230 knows StartLimitIntervalSec only under this name.
StartLimitInterval=0
# Keep running if the kernel kills a child process, such as the etcd of a restore drill.
OOMPolicy=continue

{hardening}
[Install]
WantedBy=multi-user.target
"""

# No target may want the socket, because that would keep it needed.
_SOCKET_UNIT = """\
[Unit]
Description=Client port of the local proxy of {subject}
# The port stays open while the proxy restarts.  It closes when the proxy is stopped or has an
# invalid setting, so that clients neither hang nor start the proxy again.
StopWhenUnneeded=yes
StartLimitIntervalSec=0

[Socket]
# To change this, {how_to_change}.
ListenStream={address}
BindIPv6Only=both
# At boot, the address may not exist yet.
FreeBind=yes
"""

# PrivateTmp= is left out, because it would hide the file of `restore file:///tmp/snapshot.db`.
# The filter lists what is denied, because systemd before 239 does not know @system-service.
_HARDENING = """\
NoNewPrivileges=yes
# This grants nothing.  It limits User=root to ports and to the files of the members' user.
CapabilityBoundingSet=CAP_CHOWN CAP_DAC_OVERRIDE CAP_FOWNER CAP_NET_BIND_SERVICE
LockPersonality=yes
PrivateDevices=yes
ProtectClock=yes
ProtectControlGroups=yes
ProtectHostname=yes
ProtectKernelLogs=yes
ProtectKernelModules=yes
ProtectKernelTunables=yes
ProtectProc=invisible
RestrictAddressFamilies=AF_INET AF_INET6 AF_NETLINK AF_UNIX
RestrictNamespaces=yes
RestrictRealtime=yes
RestrictSUIDSGID=yes
SystemCallArchitectures=native
SystemCallErrorNumber=EPERM
SystemCallFilter=~@clock @cpu-emulation @debug @module @mount @obsolete @raw-io @reboot @swap
"""
_READ_ONLY_TREES = {
    "ProtectSystem=full": ("/boot", "/efi", "/etc", "/usr"),
    "ProtectHome=read-only": ("/home", "/root", "/run/user"),
}

WrittenFolders = Sequence[PurePath] | None
"""The folders that a daemon's settings make it write to, or None if the settings are unknown."""


def default_artifact_dir(cluster: str) -> str:
    """Return the -artifact-dir that a scheduler's unit sets unless the config file has one."""
    return f"/var/lib/etcd-mesos/{cluster}".rstrip("/")


def scheduler_unit(
    command: str,
    *,
    cluster: str = "",
    user: str = SERVICE_USER,
    directives: Sequence[str] = (),
    configured: Mapping[str, object] = {},
    written: WrittenFolders = None,
) -> str:
    """Return the text of a scheduler's systemd unit.

    Default flags are added to `command`, except those that the config file (`configured`) sets.
    `written` has the folders that the scheduler writes to, if known.
    """
    folder = f"etcd-mesos/{cluster}".rstrip("/")
    defaults = {
        "log_dir": f"/var/log/{folder}",
        "log-format": "logfmt",
        "artifact-dir": default_artifact_dir(cluster),
    }
    flags = [f"-{name}={value}" for name, value in defaults.items() if name not in configured]
    folders = (f"LogsDirectory={folder}", f"StateDirectory={folder}")
    command = " ".join([command, *flags])
    return _unit("Scheduler", cluster, user, command, (*folders, *directives), written=written)


def proxy_unit(
    command: str,
    *,
    cluster: str = "",
    user: str = SERVICE_USER,
    directives: Sequence[str] = (),
    written: WrittenFolders = None,
    socket: str = "",
) -> str:
    """Return the text of a proxy's systemd unit.

    `written` has the folders that it writes to.  `socket` names its socket unit, if it has one.
    """
    # A scheduler may use all of /var/lib/etcd-mesos for its artifacts.
    folder = f"etcd-mesos-proxy-{cluster}" if cluster else "etcd-mesos-proxy"
    return _unit(
        "Local proxy",
        cluster,
        user,
        command,
        (f"StateDirectory={folder}", *directives),
        written=written,
        # Unlike Requires=, this lets the proxy start on a machine that lacks the socket unit.
        dependencies=[f"Wants={socket}"] if socket else [],
        restart_delay="500ms",  # a lease of 10 s survives a gap of about 6 s
    )


def socket_unit(cluster: str, address: str) -> str:
    """Return the text of the unit that holds a proxy's client port.  `address` is IP:PORT."""
    return _SOCKET_UNIT.format(
        subject=f"the etcd cluster {cluster}",
        address=address,
        how_to_change="edit listen-client-urls in proxy.yaml, and run etcd-mesos-ctl units",
    )


def _debian_socket_unit() -> str:
    """Return the socket unit for the proxy's default address.

    It has to be enabled, because an existing installation may use that port for something else.
    """
    unit = _SOCKET_UNIT.format(
        subject="an etcd cluster",
        address="127.0.0.1:2379",
        how_to_change="run systemctl edit --full, and set ETCD_MESOS_LISTEN_CLIENT_URLS to match",
    )
    return f"{unit}\n[Install]\nWantedBy=etcd-mesos-proxy.service\n"


def _unit(
    daemon: str,
    cluster: str,
    user: str,
    command: str,
    directives: Sequence[str],
    *,
    written: WrittenFolders,
    dependencies: Sequence[str] = (),
    restart_delay: str = "5",
) -> str:
    """Fill in the unit template.  `written` has the folders that the daemon writes to, if known."""
    subject = f"the etcd cluster {cluster}" if cluster else "an etcd cluster"
    mounts = [f"RequiresMountsFor={_quoted(str(path))}" for path in written or ()]
    return _UNIT.format(
        description=f"{daemon} of {subject} on Mesos",
        dependencies="".join(f"{line}\n" for line in (*dependencies, *mounts)),
        restart_delay=restart_delay,
        user=user,
        directives="".join(f"{line}\n" for line in directives),
        command=command,
        hardening=_HARDENING + "".join(f"{line}\n" for line in _read_only_directives(written)),
    )


def _read_only_directives(written: WrittenFolders) -> Iterator[str]:
    """Yield systemd directives that protect the directory trees that the daemon never writes to.

    `written` has the folders that it writes to, or is None if they are unknown.  ReadWritePaths=
    would be narrower, but it cannot name a folder that the daemon creates later.
    """
    if written is None:
        return
    for directive, trees in _READ_ONLY_TREES.items():
        if not any(folder.is_relative_to(tree) for folder in written for tree in trees):
            yield directive


def command_line(program: str, *arguments: str) -> str:
    """Return a value for ExecStart= in which systemd expands and splits nothing."""
    words = (program, *(argument.replace("$", "$$") for argument in arguments))
    return " ".join(map(_quoted, words))


def _quoted(word: str) -> str:
    """Quote `word` for a unit file, and escape `%`, which systemd would expand."""
    text = word if re.fullmatch(r"[\w/.=-]+", word) else json.dumps(word, ensure_ascii=False)
    return text.replace("%", "%%")


def debian_units() -> dict[str, str]:
    """Return the Debian package's units by file name.  Environment files configure them."""
    scheduler, shared = "/usr/bin/etcd-mesos-scheduler", "EnvironmentFile=/etc/default/etcd-mesos"
    per_cluster = (
        "# Use any free ports, unless the files below set them.",
        "Environment=ETCD_MESOS_ADMIN_PORT=0 ETCD_MESOS_ARTIFACT_PORT=0",
        shared,
        "EnvironmentFile=/etc/etcd-mesos/%i.env",
    )
    return {
        "etcd-mesos-proxy.service": proxy_unit("/usr/bin/etcd-mesos-proxy", directives=[shared]),
        "etcd-mesos-proxy.socket": _debian_socket_unit(),
        "etcd-mesos-scheduler.service": scheduler_unit(scheduler, directives=[shared]),
        "etcd-mesos-scheduler@.service": scheduler_unit(
            f"{scheduler} -cluster-name=%i", cluster="%i", directives=per_cluster
        ),
    }
