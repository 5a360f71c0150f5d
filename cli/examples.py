"""The example that each program's -help starts with."""

from collections.abc import Mapping

EXAMPLES: Mapping[str, str] = {
    "etcd-mesos-scheduler": "-master=zk://zk1:2181/mesos -cluster-name=mycluster "
    "-zk-framework-persist=zk://zk1:2181/etcd-mesos",
    "etcd-mesos-ctl": "-admin=node1:23400 status",
    "etcd-mesos-proxy": "-master=zk://zk1:2181/mesos -cluster-name=mycluster",
    "etcd-mesos-local": "-agents=4 -cluster-size=3",
    "etcd-mesos-sim": "-config=shop/scheduler.yaml -agents=6 -zones=3",
    "etcd-mesos-executor": "-etcd-bin=./etcd",
}
"""The arguments, by program.  Each command of etcd-mesos-ctl also has its own example."""
