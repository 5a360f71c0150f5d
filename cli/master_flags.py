"""The flags that identify a cluster and its Mesos master, shared by several programs."""

from __future__ import annotations

from etcdmesos.cli import flags as f
from etcdmesos.config.master import MasterConfig

_flag = f.FlagsOf(MasterConfig)

MASTER = _flag(
    "master",
    f.address,
    "the Mesos master: host:port, https://host:port, or zk://host:port,host:port/mesos",
)
CLUSTER_NAME = _flag("cluster-name", f.text, "name of the cluster")
FRAMEWORK_NAME = _flag(
    "framework-name", f.text, "the framework's name in Mesos", unset="etcd-<cluster-name>"
)
ZK_AUTHENTICATION_FILE = _flag(
    "zk-authentication-file",
    f.text,
    "file with user:password for ZooKeeper's digest authentication",
)
PRINCIPAL = _flag(
    "mesos-authentication-principal", f.text, "principal for authenticating with Mesos"
)
SECRET_FILE = _flag("mesos-authentication-secret-file", f.text, "file with the principal's secret")
