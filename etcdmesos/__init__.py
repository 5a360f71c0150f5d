"""etcd-mesos: runs an etcd cluster on Mesos and keeps it alive.

    from etcdmesos import Client, Scheduler, discover

docs/library/names.md lists the public names.  Each is imported when it is first used, so a program
pays only for what it needs.  The project's own code imports them from their modules.
"""

from etcdmesos import version
lazy from etcdmesos.client.admin import Client, ClientConfig
lazy from etcdmesos.client.key_restore import plan_key_restore
lazy from etcdmesos.client.keys import KeysConfig
lazy from etcdmesos.client.lost_writes import plan_lost_writes
lazy from etcdmesos.client.operation import Operation
lazy from etcdmesos.client.status import Status
lazy from etcdmesos.cluster_controller import ClusterController
lazy from etcdmesos.daemons.executor import Executor, ExecutorConfig
lazy from etcdmesos.daemons.proxy import Proxy, ProxyConfig
lazy from etcdmesos.daemons.scheduler import Scheduler, SchedulerConfig
lazy from etcdmesos.discovery import (
    Cluster,
    Credentials,
    Discovery,
    NotFound,
    connect,
    discover,
    watch,
)
lazy from etcdmesos.errors import BadUsage, EtcdMesosError

__all__ = [
    "BadUsage",
    "Client",
    "ClientConfig",
    "Cluster",
    "ClusterController",
    "Credentials",
    "Discovery",
    "EtcdMesosError",
    "Executor",
    "ExecutorConfig",
    "KeysConfig",
    "NotFound",
    "Operation",
    "Proxy",
    "ProxyConfig",
    "Scheduler",
    "SchedulerConfig",
    "Status",
    "connect",
    "discover",
    "plan_key_restore",
    "plan_lost_writes",
    "watch",
]

__version__ = version.VERSION
