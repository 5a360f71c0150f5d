"""The cluster and the real proxies of fleet.py."""

import json
import re
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager
from functools import partial
from pathlib import Path

import fleet_meter
import stand
from disruption_clusters import SIZE
from disruption_deployment import ADMIN, DeployedCluster
from fleet_meter import Server, Usage
from kazoo.client import KazooClient

from etcdmesos.adapters.certificates.identity import identity_from_files
from etcdmesos.adapters.http.client import Limits, RequestFailed, request
from tests.chaos.hosts import machines
from tests.support.real_zookeeper import ZooKeeperServers

FIRST_PROXY_PORT = 3000
PROBE_SECONDS = 5


class Fleet:
    """A cluster with one proxy for writers, and any number of further proxies."""

    def __init__(self, cluster: DeployedCluster, folder: Path, master: Server, zk: Server) -> None:
        self.cluster = cluster
        self.proxy_ports: list[int] = []
        self._folder = folder
        self._others = {"master": [master], "ZooKeeper": [zk]}
        self._members: list[Server] = []

    def start_proxies(self, total: int) -> None:
        """Start proxies, a few at a time, until there are `total`."""
        ports = range(FIRST_PROXY_PORT + len(self.proxy_ports), FIRST_PROXY_PORT + total)
        for port in ports:
            self.cluster.start(
                "proxy",
                f"-listen-client-urls=http://127.0.0.1:{port}",
                f"-listen-metrics-urls=http://127.0.0.1:{port + 10_000}",
                f"-data-dir={self._folder}/proxy-{port}",
            )
            if port % 4 == 0 or port == ports[-1]:
                stand.wait_until(partial(stand.accepts_write, "127.0.0.1", port), "a proxy", 0.2)
        self.proxy_ports += ports

    def usage(self, seconds: float, during: Callable[[], None] = lambda: None) -> Usage:
        """Measure all servers for this long."""
        self._members = self._members or [
            Server(self.cluster.pid(member), member.host, member.port)
            for member in self.cluster.members()
        ]
        scheduler = self.cluster.scheduler
        host, port = ADMIN.split(":")
        running = [Server(scheduler.pid, host, int(port))] if scheduler.poll() is None else []
        servers = {"scheduler": running, "members": self._members, **self._others}
        return fleet_meter.measure(servers, seconds, during)

    def scheduler_mebibytes(self) -> float:
        status = Path(f"/proc/{self.cluster.scheduler.pid}/status").read_text()
        return int(re.findall(r"RssAnon:\s*(\d+)", status)[0]) / 1024

    @contextmanager
    def without_scheduler(self) -> Iterator[None]:
        self.cluster.scheduler.terminate()
        self.cluster.scheduler.wait()
        yield
        self.cluster.scheduler = self.cluster.start("scheduler")
        self.cluster.settle()

    def request_livez(self) -> bool:
        """Return whether a supervisor's health check passes."""
        identity = identity_from_files(self.cluster.tls.files["ca_file"], "", "")
        url, limits = f"https://{ADMIN}/livez", Limits(total=PROBE_SECONDS)
        try:
            with request("GET", url, limits=limits, tls_identity=identity) as response:
                return response.status == 200
        except RequestFailed:
            return False


@contextmanager
def running_fleet(etcd: Path, folder: Path, programs: Path) -> Iterator[Fleet]:
    """Start Mesos, ZooKeeper and a cluster, and enter the block once its first drill is over."""
    with (
        machines(folder, SIZE, apart=True, small_disks=False) as mesos,
        closing(ZooKeeperServers(1, folder / "zookeeper", tick_ms=2000)) as servers,
    ):
        servers.start()
        [server] = servers.servers
        assert server.process is not None
        host, port = mesos.master.split(":")
        _publish_master(server.address, host, int(port))
        cluster = DeployedCluster(etcd, folder, servers.url("/mesos"), None, folder, programs)
        cluster.settle()
        cluster.wait_for_first_drill()
        assert mesos.mesos.master.process is not None
        master = Server(mesos.mesos.master.process.pid, host, int(port))
        yield Fleet(cluster, folder, master, Server(server.process.pid, "127.0.0.1", server.port))


def _publish_master(zookeeper_address: str, host: str, port: int) -> None:
    """Create the znode with which a leading master announces itself."""
    client = KazooClient(zookeeper_address)
    client.start()
    info = json.dumps({"address": {"ip": host, "port": port}}).encode()
    client.create("/mesos/json.info_0000000001", info, makepath=True)
    client.stop()
    client.close()
