"""Where a scheduler keeps its record and its own files, unless flags say so."""

import hashlib
import os
from pathlib import Path

from attrs import evolve

from etcdmesos.config.master import MasterConfig, master_hosts, zookeeper_url
from etcdmesos.config.scheduler import SchedulerConfig

SERVICE_STATE = "/var/lib/etcd-mesos"


def with_default_places(config: SchedulerConfig) -> SchedulerConfig:
    """Return `config` with its state folder and the URL of its record.  This creates nothing."""
    folder = config.state_dir or _state_folder(config)
    record = config.zk_framework_persist or default_record_url(config, folder)
    return evolve(config, state_dir=folder, zk_framework_persist=record)


def default_record_url(config: MasterConfig, state_dir: str = "") -> str:
    """Return a znode beside that of the Mesos masters, with their login, or else a local folder.

    Each cluster has its own znode, because only the creator of a znode can add children to it.  Its
    name includes the masters', because several Mesoses may share a ZooKeeper.
    """
    if (master := zookeeper_url("master", config.master)) is None:
        return Path(state_dir or _state_folder(config), "record").absolute().as_uri()
    login = f"{master.user}:{master.password}@" if master.user else ""
    parent, _, name = master.path.rpartition("/")
    return f"zk://{login}{','.join(master.hosts)}{parent}/etcd-{name}-{config.cluster_name}"


def _state_folder(config: MasterConfig) -> str:
    """Return this cluster's folder on this machine.  Each Mesos has its own.

    An existing one comes first, so that a command in a shell finds that of the service.
    """
    url = zookeeper_url("master", config.master)
    mesos = ",".join(sorted(master_hosts(config.master))).removeprefix("https://").lower()
    digest = hashlib.sha256(f"{mesos}{url.path if url else ''}".encode()).hexdigest()
    name = f"{config.framework}-{digest[:8]}"
    of_user = (os.environ.get("XDG_STATE_HOME", ""), os.path.expanduser("~/.local/state"))
    parents = (
        os.environ.get("STATE_DIRECTORY", "").partition(":")[0],  # systemd's list has colons
        *(os.path.join(parent, "etcd-mesos") for parent in of_user),
        *(SERVICE_STATE, f"{SERVICE_STATE}/{config.cluster_name}"),
    )
    folders = [f"{parent}/{name}" for parent in parents if os.path.isabs(parent)]
    return min(folders, key=lambda path: (not os.path.isdir(path), not _can_create(Path(path))))


def _can_create(folder: Path) -> bool:
    return os.access(next(filter(os.path.exists, folder.parents)), os.W_OK)
