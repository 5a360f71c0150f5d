"""Tests of detecting the leading Mesos master from znodes in Mesos' format."""

from __future__ import annotations

import json
import queue
import uuid
from collections.abc import Iterator

import pytest

from etcdmesos.adapters.mesos.master_detection import ZooKeeperMaster, parse_master_info
from etcdmesos.adapters.zookeeper.client import ZooKeeperSession, ZooKeeperUrl
from etcdmesos.errors import BadUsage
from tests.support import real_zookeeper
from tests.support.waiting import until

pytestmark = pytest.mark.real


def info(port: int) -> bytes:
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


class Masters:
    """The masters' session, and a detector on a connection that the test can cut."""

    def __init__(self) -> None:
        servers = real_zookeeper.shared(1)
        self.path = f"/mesos-{uuid.uuid4().hex}"
        self.session = ZooKeeperSession(ZooKeeperUrl.parse(servers.url(self.path)))
        self.line = real_zookeeper.Line(servers.addresses)
        url = ZooKeeperUrl.parse(self.line.url(self.path))
        self.watching = ZooKeeperSession(url, timeout_seconds=4.0)
        self.detector = ZooKeeperMaster(self.watching, self.path)
        self.changes: queue.SimpleQueue[str] = queue.SimpleQueue()
        self.detector.on_change(self.changes.put)
        self.detector.start()

    def enter(self, data: bytes, name: str = "json.info_") -> str:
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

    def leave(self, znode: str) -> None:
        self.session.send_request(lambda client: client.delete_async(znode))

    def close(self) -> None:
        self.line.mend()
        self.detector.close()
        self.watching.close()
        self.session.close()
        self.line.close()


@pytest.fixture
def masters() -> Iterator[Masters]:
    masters = Masters()
    yield masters
    masters.close()


def test_the_master_whose_znode_has_the_lowest_sequence_number_is_the_leader(
    masters: Masters,
) -> None:
    """Each change is reported.  Znodes of log replicas and of older formats are ignored."""
    masters.enter(b"", name="log_replicas")
    masters.enter(b"\x0a\x01", name="info_")
    first = masters.enter(info(5050))
    assert masters.detector.wait(60.0) == "127.0.0.1:5050"
    second = masters.enter(info(5060))
    masters.enter(info(5070))
    masters.leave(first)
    assert [masters.changes.get(timeout=60.0) for _ in range(2)] == [
        "127.0.0.1:5050",
        "127.0.0.1:5060",
    ]
    masters.leave(second)
    assert masters.changes.get(timeout=60.0) == "127.0.0.1:5070"
    assert masters.detector.leader_address() == "127.0.0.1:5070"


def test_the_detector_says_why_it_knows_no_leader(masters: Masters) -> None:
    until(lambda: "there is nothing at" in masters.detector.no_leader_reason())
    assert masters.detector.leader_address() is None
    znode = masters.enter(b"{}")
    until(lambda: "cannot be read" in masters.detector.no_leader_reason())
    masters.leave(znode)
    until(lambda: "none is registered at" in masters.detector.no_leader_reason())
    assert masters.detector.leader_address() is None


def test_the_last_known_leading_master_is_kept_while_zookeeper_is_unreachable(
    masters: Masters,
) -> None:
    """A master needs no ZooKeeper to serve; a change is noticed when it is back."""
    first = masters.enter(info(5050))
    assert masters.detector.wait(60.0) == "127.0.0.1:5050"
    masters.enter(info(5060))
    masters.line.cut()
    until(lambda: not masters.watching.connected)
    masters.leave(first)
    assert masters.detector.leader_address() == "127.0.0.1:5050"
    masters.line.mend()
    until(lambda: masters.detector.leader_address() == "127.0.0.1:5060")


def test_the_master_detector_reports_that_zookeeper_is_unreachable() -> None:
    with real_zookeeper.line(real_zookeeper.shared(1)) as line:
        line.cut()
        url = ZooKeeperUrl.parse(line.url("/mesos"))
        session = ZooKeeperSession(url, timeout_seconds=4.0)
        detector = ZooKeeperMaster(session, "/mesos")
        detector.start()
        until(
            lambda: (
                f"no connection to ZooKeeper at {session.servers}" in detector.no_leader_reason()
            )
        )
        detector.close()
        session.close()


@pytest.mark.parametrize(
    "data", [b"", b"[]", b"{}", b'{"address": {}}', b'{"address": {"hostname": "h h", "port": 1}}']
)
def test_master_info_without_a_valid_address_raises_an_expected_error(data: bytes) -> None:
    with pytest.raises((BadUsage, KeyError, TypeError, ValueError)):
        parse_master_info(data)


def test_the_host_name_is_used_if_there_is_no_ip_address() -> None:
    assert parse_master_info(b'{"address": {"hostname": "h", "port": 5050}}') == "h:5050"


def test_an_https_master_is_addressed_by_host_name_instead_of_ip() -> None:
    """Certificates are issued for host names."""
    said = b'{"address": {"hostname": "h", "ip": "10.0.0.1", "port": 5050}}'
    assert (parse_master_info(said), parse_master_info(said, secure=True)) == (
        "10.0.0.1:5050",
        "https://h:5050",
    )
