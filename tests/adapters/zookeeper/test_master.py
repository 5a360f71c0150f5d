"""Tests of detecting the leading Mesos master from znodes in Mesos' format."""

from collections.abc import Iterator

import pytest

from etcdmesos.adapters.mesos.master_detection import ZooKeeperMaster, parse_master_info
from etcdmesos.adapters.zookeeper.client import ZooKeeperSession, ZooKeeperUrl
from etcdmesos.errors import BadUsage
from tests.adapters.zookeeper.masters import DetectedMasters, master_info
from tests.support import real_zookeeper
from tests.support.waiting import until

pytestmark = pytest.mark.real


@pytest.fixture
def masters() -> Iterator[DetectedMasters]:
    masters = DetectedMasters()
    yield masters
    masters.close()


def test_the_master_whose_znode_has_the_lowest_sequence_number_is_the_leader(
    masters: DetectedMasters,
) -> None:
    """Each change is reported.  Znodes of log replicas and of older formats are ignored."""
    masters.add_candidate(b"", name="log_replicas")
    masters.add_candidate(b"\x0a\x01", name="info_")
    first = masters.add_candidate(master_info(5050))
    assert masters.detector.wait(60.0) == "127.0.0.1:5050"
    second = masters.add_candidate(master_info(5060))
    masters.add_candidate(master_info(5070))
    masters.remove_candidate(first)
    assert [masters.changes.get(timeout=60.0) for _ in range(2)] == [
        "127.0.0.1:5050",
        "127.0.0.1:5060",
    ]
    masters.remove_candidate(second)
    assert masters.changes.get(timeout=60.0) == "127.0.0.1:5070"
    assert masters.detector.leader_address() == "127.0.0.1:5070"


def test_the_detector_says_why_it_knows_no_leader(masters: DetectedMasters) -> None:
    """The path is missing at first, then has a znode without an address, and then is empty."""
    until(lambda: "there is nothing at" in masters.detector.no_leader_reason())
    assert masters.detector.leader_address() is None
    znode = masters.add_candidate(b"{}")
    until(lambda: "cannot be read" in masters.detector.no_leader_reason())
    masters.remove_candidate(znode)
    until(lambda: "none is registered at" in masters.detector.no_leader_reason())
    assert masters.detector.leader_address() is None


def test_the_last_known_leading_master_is_kept_while_zookeeper_is_unreachable(
    masters: DetectedMasters,
) -> None:
    """A master needs no ZooKeeper to serve.  The detector sees a change when ZooKeeper returns."""
    first = masters.add_candidate(master_info(5050))
    assert masters.detector.wait(60.0) == "127.0.0.1:5050"
    masters.add_candidate(master_info(5060))
    masters.line.cut()
    until(lambda: not masters.detector_session.connected)
    masters.remove_candidate(first)
    assert masters.detector.leader_address() == "127.0.0.1:5050"
    masters.line.mend()
    until(lambda: masters.detector.leader_address() == "127.0.0.1:5060")


def test_the_master_detector_reports_that_zookeeper_is_unreachable() -> None:
    with real_zookeeper.line(real_zookeeper.shared_servers(1)) as line:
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
    data = b'{"address": {"hostname": "h", "ip": "10.0.0.1", "port": 5050}}'
    assert (parse_master_info(data), parse_master_info(data, secure=True)) == (
        "10.0.0.1:5050",
        "https://h:5050",
    )
