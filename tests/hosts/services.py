"""Configures a new machine as its owner would, before etcd-mesos is installed."""

import json
from pathlib import Path

from tests.hosts.folders import DOWNLOADS, MEDIA
from tests.hosts.layout import HOSTS, MASTER_URL, STORE_PORT, Host, Role, hosts_with
from tests.hosts.shell import write_file
from tests.support import real_swift

LAYERS = {
    Role.ZOOKEEPER: ("zookeeper", "base"),
    Role.MASTER: ("mesos", "base"),
    Role.AGENT: ("mesos", "base"),
    Role.SCHEDULER: ("python", "base"),
    Role.PROXY: ("python", "base"),
    Role.STORE: ("python", "base"),
    Role.OPERATOR: ("base",),
    Role.PROMETHEUS: ("prometheus", "base"),
}
"""The images on each role's disk, from the top down."""

NO_METADATA_LOOKUP = "AWS_EC2_METADATA_DISABLED=true"
"""Without this variable, botocore asks a cloud's metadata address if it has no credentials."""
_MESOSD = "/opt/mesos/bin/mesosd /opt/mesos/lib/libmesos.so"
_SWIFT_FOLDER = "/srv/swift"
_SWIFT_PORTS = {"object": 6200, "container": 6201, "account": 6202, "proxy": STORE_PORT}


def read_only_mounts(role: Role) -> dict[str, Path]:
    """Return the folders of the real machine that a role sees, by their mount point."""
    if role in (Role.MASTER, Role.AGENT):
        return {"/opt/mesos/lib": DOWNLOADS / "mesos"}
    if role is Role.STORE:
        return {"/opt/swift": DOWNLOADS / "swift"}
    return {"/media": MEDIA}


def configure(host: Host, root: Path) -> None:
    """Write the host's name, environment and services to its disk."""
    write_file(root / "etc/hostname", f"{host.name}\n")
    # As on any Debian, a machine's own name resolves to 127.0.1.1.
    others = "".join(f"{other.address} {other.name}\n" for other in HOSTS if other != host)
    write_file(root / "etc/hosts", f"127.0.0.1 localhost\n127.0.1.1 {host.name}\n{others}")
    write_file(root / "etc/environment", f"{NO_METADATA_LOOKUP}\n")
    defaults = f"[Manager]\nDefaultEnvironment={NO_METADATA_LOOKUP}\n"
    write_file(root / "etc/systemd/system.conf.d/bed.conf", defaults)
    match host.role:
        case Role.ZOOKEEPER:
            _configure_zookeeper(host, root)
        case Role.MASTER:
            command = f"{_MESOSD} master {MASTER_URL} 2"
            add_service(root, "mesos-master", command, *_mesos_settings(host, 5050))
        case Role.AGENT:
            _configure_agent(host, root)
        case Role.STORE:
            _configure_store(root)


def add_service(root: Path, name: str, command: str, *settings: str) -> None:
    """Add a unit that starts at boot, and restarts whenever it exits."""
    lines = ["[Unit]", "StartLimitIntervalSec=0", "[Service]", "Restart=always", "RestartSec=2"]
    units = root / "etc/systemd/system"
    write_file(
        units / f"{name}.service", "\n".join([*lines, f"ExecStart={command}", *settings, ""])
    )
    (units / f"multi-user.target.wants/{name}.service").symlink_to(f"../{name}.service")


def _environment(**variables: object) -> list[str]:
    return [f"Environment='{name}={value}'" for name, value in variables.items()]


def _configure_zookeeper(host: Host, root: Path) -> None:
    servers = hosts_with(Role.ZOOKEEPER)
    settings = [
        *("tickTime=2000", "initLimit=10", "syncLimit=5", "dataDir=/var/lib/zookeeper"),
        *("clientPort=2181", "admin.enableServer=false"),
        *(f"server.{n}={server.address}:2888:3888" for n, server in enumerate(servers, 1)),
    ]
    write_file(root / "etc/zoo.cfg", "\n".join(settings))
    write_file(root / "var/lib/zookeeper/myid", str(servers.index(host) + 1))
    main_class = "org.apache.zookeeper.server.quorum.QuorumPeerMain"
    add_service(root, "zookeeper", f"/usr/local/bin/zkjava {main_class} /etc/zoo.cfg")


def _mesos_settings(host: Host, port: int) -> list[str]:
    domain = {"fault_domain": {"region": {"name": "bed"}, "zone": {"name": host.zone}}}
    return _environment(
        LD_LIBRARY_PATH="/opt/mesos/lib",
        LIBPROCESS_IP=host.address,
        LIBPROCESS_PORT=port,
        MESOS_HOSTNAME=host.name,
        MESOS_WORK_DIR="/var/lib/mesos",
        MESOS_DOMAIN=json.dumps(domain),
    )


def _configure_agent(host: Host, root: Path) -> None:
    flags = _environment(
        MESOS_LAUNCHER_DIR="/opt/mesos/bin",
        MESOS_LAUNCHER="posix",
        MESOS_CONTAINERIZERS="mesos",
        MESOS_ISOLATION="posix/cpu,posix/mem,filesystem/posix",
        MESOS_SYSTEMD_ENABLE_SUPPORT="false",
        MESOS_RESOURCES="cpus:2;mem:4096;disk:12288;ports:[31000-32000]",
    )
    # The library puts the agent's runtime folder into its work folder.  A reboot must clear it, as
    # it does for mesos-agent.  Otherwise the agent waits for any process with a former executor's
    # PID, and reports the task as running.
    runtime = root / "var/lib/mesos/agents/0/run"
    runtime.parent.mkdir(parents=True)
    runtime.symlink_to("/run/mesos")
    # Executors outlive a restart of their agent.
    unit = ("KillMode=process", "RuntimeDirectory=mesos", "RuntimeDirectoryPreserve=yes")
    settings = [*_mesos_settings(host, 5051), *flags, *unit]
    add_service(root, "mesos-agent", f"{_MESOSD} agent {MASTER_URL}", *settings)


def _configure_store(root: Path) -> None:
    """Add the four servers of OpenStack Swift.  Each of the three stores builds its own ring."""
    folder = root / _SWIFT_FOLDER.lstrip("/")
    (folder / "store/d1").mkdir(parents=True)
    write_file(folder / "swift.conf", real_swift.HASH_CONFIG)
    values = {"folder": _SWIFT_FOLDER, "user": "root", "host": "0.0.0.0"}
    swift = "/usr/local/bin/python3.15 /opt/swift/bin/swift"
    for kind, port in _SWIFT_PORTS.items():
        template = real_swift.PROXY_CONFIG if kind == "proxy" else real_swift.STORE_CONFIG
        config = template.format(port=port, kind=kind, secret=real_swift.SECRET, **values)
        write_file(folder / f"{kind}.conf", config)
        settings = _environment(PYTHONPATH="/opt/swift/lib/python3.15/site-packages")
        if kind != "proxy":
            builder = f"{swift}-ring-builder {_SWIFT_FOLDER}/{kind}.builder"
            steps = ("create 4 1 1", f"add r1z1-127.0.0.1:{port}/d1 1", "rebalance")
            # With "-", systemd ignores the builder's warning about a single device.
            settings += [f"ExecStartPre=-{builder} {step}" for step in steps]
        command = f"{swift}-{kind}-server {_SWIFT_FOLDER}/{kind}.conf"
        add_service(root, f"swift-{kind}", command, *settings)
