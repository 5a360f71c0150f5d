"""Registers Mesos masters in a real ZooKeeper, and runs a detector on them."""

import json
import queue
import uuid

from etcdmesos.adapters.mesos.master_detection import ZooKeeperMaster
from etcdmesos.adapters.zookeeper.client import ZooKeeperSession, ZooKeeperUrl
from tests.support import real_zookeeper


def master_info(port: int) -> bytes:
    """Return a MasterInfo as Mesos 1.11 writes it."""
    return json.dumps(
        {
            "address": {"hostname": "master.example", "ip": "127.0.0.1", "port": port},
            "capabilities": [{"type": "AGENT_UPDATE"}],
            "hostname": "master.example",
            "id": "0c5d0a40-ce4b-4c2a-8cd9-b6d0c1b6bd3e",
            "ip": 16777343,
            "pid": f"master@127.0.0.1:{port}",
            "port": port,
            "version": "1.11.0",
        }
    ).encode()


class DetectedMasters:
    """The masters' session, and a detector on a connection that the test can cut."""

    def __init__(self) -> None:
        servers = real_zookeeper.shared_servers(1)
        self.path = f"/mesos-{uuid.uuid4().hex}"
        self.session = ZooKeeperSession(ZooKeeperUrl.parse(servers.url(self.path)))
        self.line = real_zookeeper.Line(servers.addresses)
        url = ZooKeeperUrl.parse(self.line.url(self.path))
        self.detector_session = ZooKeeperSession(url, timeout_seconds=4.0)
        self.detector = ZooKeeperMaster(self.detector_session, self.path)
        self.changes: queue.SimpleQueue[str] = queue.SimpleQueue()
        self.detector.on_change(self.changes.put)
        self.detector.start()

    def add_candidate(self, data: bytes, name: str = "json.info_") -> str:
        """Register a master as a candidate, and return its znode."""
        self.session.send_request(lambda client: client.exists_async("/"), wait_seconds=60.0)
        self.session.make_path(self.path)
        znode = self.session.send_request(
            lambda client: client.create_async(
                f"{self.path}/{name}", data, ephemeral=True, sequence=True
            )
        )
        assert isinstance(znode, str)
        return znode

    def remove_candidate(self, znode: str) -> None:
        self.session.send_request(lambda client: client.delete_async(znode))

    def close(self) -> None:
        self.line.mend()
        self.detector.close()
        self.detector_session.close()
        self.session.close()
        self.line.close()
