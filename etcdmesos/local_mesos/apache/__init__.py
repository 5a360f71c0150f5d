"""Apache Mesos itself, on this machine: for tests, and for what a newcomer tries.

All of Mesos 1.11.0 is in one library (`make mesos` fetches it), and any number of masters and
agents run out of it, each a process with an address and a folder of its own.  Not in it: masters
that contend in ZooKeeper, TLS and Docker.  Images need another launcher than the one here.

    mesos = ApacheMesos(Path(".cache/mesos"), work_dir, "127.0.0.1:5050")
    mesos.add_agent("127.0.0.11:5051", {"attributes": "rack:r1"})
    mesos.start()
"""

from etcdmesos.local_mesos.apache.control import running
from etcdmesos.local_mesos.apache.daemons import ApacheMesos

__all__ = ["ApacheMesos", "running"]
