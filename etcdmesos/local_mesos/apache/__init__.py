"""Runs Apache Mesos itself on this machine, for tests and for trying the project out.

One library contains all of Mesos 1.11.0, and `make mesos` fetches it.  Each master and agent is a
process that loads it, with its own address and folder.  This package sets up neither an election
in ZooKeeper, nor TLS, nor Docker.  Container images would need a different launcher.

    mesos = ApacheMesos(Path(".cache/mesos"), work_dir, "127.0.0.1:5050")
    mesos.add_agent("127.0.0.11:5051", {"attributes": "rack:r1"})
    mesos.start()
"""

from etcdmesos.local_mesos.apache.control import running
from etcdmesos.local_mesos.apache.daemons import ApacheMesos

__all__ = ["ApacheMesos", "running"]
