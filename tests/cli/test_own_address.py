"""How the scheduler chooses the addresses that it listens on and advertises."""

import socket
from typing import Any

import pytest

from etcdmesos.adapters.http.listen_socket import listen
from etcdmesos.adapters.http.own_address import address_towards_any
from etcdmesos.adapters.mesos.master_detection import FixedMaster, ZooKeeperMaster
from etcdmesos.adapters.zookeeper.client import ZooKeeperSession, ZooKeeperUrl
from etcdmesos.config.addresses import choose_addresses
from etcdmesos.daemons.scheduler import SchedulerConfig
from etcdmesos.daemons.scheduler.address_check import AddressCheck
from etcdmesos.errors import BadUsage, Unavailable

ROUTES = {"node1": "127.0.0.1", "node2": "10.0.0.5", "node3": "10.0.0.5"}
"""The local address of the route to each host.

Debian's /etc/hosts maps the machine's own name to a loopback address.
"""


class FakeRoutedSocket(socket.socket):
    """A socket that resolves only the hosts in ROUTES, and sends nothing."""

    def connect(self, address: Any) -> None:
        if address[0] not in ROUTES:
            raise socket.gaierror(socket.EAI_NONAME, "Name or service not known")
        self.host = address[0]

    def getsockname(self) -> tuple[str, int]:
        return ROUTES[self.host], 0


def test_an_address_that_is_not_loopback_is_preferred(monkeypatch: pytest.MonkeyPatch) -> None:
    """Without a master, the route to ZooKeeper decides.

    Its first server may be this machine, or may be missing from DNS.  The fake socket reaches node1
    from 127.0.0.1, reaches node2 and node3 from 10.0.0.5, and cannot resolve "gone".
    """
    monkeypatch.setattr(socket, "socket", FakeRoutedSocket)
    assert address_towards_any(["node1:2181", "gone:2181", "node2:2181"]) == "10.0.0.5"
    assert address_towards_any(["gone:2181", "node3:2181"]) == "10.0.0.5"
    assert address_towards_any(["gone:2181", "node1:2181"]) == "127.0.0.1"
    with pytest.raises(Unavailable, match="-master=gone:2181: Name or service not known"):
        address_towards_any(["gone:2181"])
    for malformed in ("10.0.0.256", "node 1", "node1:80"):
        with pytest.raises(BadUsage):
            address_towards_any([f"{malformed}:2181"])


def test_the_local_address_chosen_to_reach_an_ipv6_peer_is_ipv6() -> None:
    assert address_towards_any(["[::1]:2181"]) == "::1"


@pytest.mark.parametrize(
    ("address_flag", "guessed_address", "stops"),
    [("", "10.9.0.5", True), ("", "10.0.0.5", False), ("10.9.0.5", "10.9.0.5", False)],
)
def test_the_scheduler_stops_if_its_autodetected_address_turns_out_wrong(
    address_flag: str, guessed_address: str, stops: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    """After a power cut, it may start before any master and guess its address from ZooKeeper.

    A restart corrects the guess.  An explicit -address is never questioned.
    """
    session = ZooKeeperSession(ZooKeeperUrl.parse("zk://127.0.0.1:1/mesos"))
    session.close()
    monkeypatch.setattr(socket, "socket", FakeRoutedSocket)
    detector, posted = ZooKeeperMaster(session, "/mesos"), list[object]()
    monkeypatch.setitem(ROUTES, "earlier", guessed_address)
    config = SchedulerConfig(master="earlier:5050", address=address_flag)
    addresses = choose_addresses(config, FixedMaster(config.master))
    check = AddressCheck(addresses, detector, lambda: posted.append("stop"))
    # The real master appears, and the route to it starts at 10.0.0.5.
    detector._set_leader("node2:5050")
    assert posted == ["stop"] * stops
    assert ("10.0.0.5" in check.error) == stops


@pytest.mark.parametrize(
    ("address_flag", "advertised"),
    [("0.0.0.0", "127.0.0.1"), ("::", "127.0.0.1"), ("[::1]", "::1")],
)
def test_the_advertised_address_is_specific_and_accepts_connections(
    address_flag: str, advertised: str
) -> None:
    """Listening on `::` includes IPv4."""
    config = SchedulerConfig(master="127.0.0.1:5050", address=address_flag)
    addresses = choose_addresses(config, FixedMaster(config.master))
    assert addresses.advertised == advertised
    with listen(addresses.listen, 0) as listener:
        socket.create_connection((advertised, listener.getsockname()[1])).close()


def test_listening_on_a_host_name_prefers_its_ipv4_address(monkeypatch: pytest.MonkeyPatch) -> None:
    """Agents use IPv4, even if the name resolves to an IPv6 address first."""
    results = [
        (socket.AF_INET6, socket.SOCK_STREAM, 6, "", ("::1", 0, 0, 0)),
        (socket.AF_INET, socket.SOCK_STREAM, 6, "", ("127.0.0.1", 0)),
    ]
    monkeypatch.setattr(socket, "getaddrinfo", lambda *_, **__: results)
    with listen("localhost", 0) as listener:
        assert listener.getsockname()[0] == "127.0.0.1"


def test_a_temporary_dns_failure_is_a_retryable_error(monkeypatch: pytest.MonkeyPatch) -> None:
    """The exit status is 1 instead of 2, so the supervisor retries."""

    def fail_temporarily(*_: object, **__: object) -> None:
        raise socket.gaierror(socket.EAI_AGAIN, "Temporary failure in name resolution")

    monkeypatch.setattr(socket, "getaddrinfo", fail_temporarily)
    with pytest.raises(Unavailable, match="no name server answers yet"):
        listen("node1", 0)
