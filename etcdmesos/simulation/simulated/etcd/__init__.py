"""Simulated etcd: raft, and every behaviour of etcd that could mislead a controller.

`world.EtcdWorld` starts processes, and `world.EtcdClient` sends them requests.  `data_directory`
models their files and the offline tools (snapshot files, restore).  The contract tests compare the
simulation with two versions of the real etcd.
"""

from etcdmesos.simulation.simulated.etcd.data_directory import (
    DataDirectory,
    OfflineFailure,
    Snapshot,
    restore,
)
from etcdmesos.simulation.simulated.etcd.options import EtcdOptions, Version
from etcdmesos.simulation.simulated.etcd.process import EtcdProcess
from etcdmesos.simulation.simulated.etcd.runtime import Role, Timing
from etcdmesos.simulation.simulated.etcd.world import Alarm, EtcdClient, EtcdWorld

__all__ = [
    "Alarm",
    "DataDirectory",
    "EtcdClient",
    "EtcdOptions",
    "EtcdProcess",
    "EtcdWorld",
    "OfflineFailure",
    "Role",
    "Snapshot",
    "Timing",
    "Version",
    "restore",
]
