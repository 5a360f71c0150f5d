"""Where the scheduler can be reached, as it finds out by itself."""

from __future__ import annotations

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
"""Our address towards each host; Debian's /etc/hosts has the machine's own name at a loopback
address."""


class Routed(socket.socket):
    """One that knows only these hosts, and sends nothing."""

    def connect(self, address: Any) -> None:
        if address[0] not in ROUTES:
            raise socket.gaierror(socket.EAI_NONAME, "Name or service not known")
        self.host = address[0]

    def getsockname(self) -> tuple[str, int]:
        return ROUTES[self.host], 0


def test_its_address_is_one_that_others_reach(monkeypatch: pytest.MonkeyPatch) -> None:
    """Without a master it looks towards ZooKeeper, whose first server may be this very machine, or
    gone from DNS."""
    monkeypatch.setattr(socket, "socket", Routed)
    assert address_towards_any(["node1:2181", "gone:2181", "node2:2181"]) == "10.0.0.5"
    assert address_towards_any(["gone:2181", "node3:2181"]) == "10.0.0.5"
    assert address_towards_any(["gone:2181", "node1:2181"]) == "127.0.0.1"
    with pytest.raises(Unavailable, match="-master=gone:2181: Name or service not known"):
        address_towards_any(["gone:2181"])
    for malformed in ("10.0.0.256", "node 1", "node1:80"):
        with pytest.raises(BadUsage):
            address_towards_any([f"{malformed}:2181"])


def test_it_may_have_ipv6_alone() -> None:
    assert address_towards_any(["[::1]:2181"]) == "::1"


@pytest.mark.parametrize(
    ("given", "reached", "ends"),
    [("", "10.9.0.5", True), ("", "10.0.0.5", False), ("10.9.0.5", "10.9.0.5", False)],
)
def test_it_starts_again_if_the_first_master_is_on_another_network(
    given: str, reached: str, ends: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    """After a power cut it may be up before any master, and know ZooKeeper alone.  Who gave an
    address meant it."""
    session = ZooKeeperSession(ZooKeeperUrl.parse("zk://127.0.0.1:1/mesos"))
    session.close()
    monkeypatch.setattr(socket, "socket", Routed)
    detector, posted = ZooKeeperMaster(session, "/mesos"), list[object]()
    monkeypatch.setitem(ROUTES, "earlier", reached)
    config = SchedulerConfig(master="earlier:5050", address=given)
    addresses = choose_addresses(config, FixedMaster(config.master))
    check = AddressCheck(addresses, detector, lambda: posted.append("stop"))
    detector._set_leader("node2:5050")
    assert posted == ["stop"] * ends
    assert ("10.0.0.5" in check.error) == ends


@pytest.mark.parametrize(
    ("given", "told"), [("0.0.0.0", "127.0.0.1"), ("::", "127.0.0.1"), ("[::1]", "::1")]
)
def test_who_listens_on_all_addresses_tells_others_one(given: str, told: str) -> None:
    """And IPv4 is among them."""
    config = SchedulerConfig(master="127.0.0.1:5050", address=given)
    addresses = choose_addresses(config, FixedMaster(config.master))
    assert addresses.advertised == told
    with listen(addresses.listen, 0) as door:
        socket.create_connection((told, door.getsockname()[1])).close()


def test_a_name_is_listened_on_where_agents_look_for_it(monkeypatch: pytest.MonkeyPatch) -> None:
    """They have IPv4, though its address of IPv6 comes first."""
    found = [
        (socket.AF_INET6, socket.SOCK_STREAM, 6, "", ("::1", 0, 0, 0)),
        (socket.AF_INET, socket.SOCK_STREAM, 6, "", ("127.0.0.1", 0)),
    ]
    monkeypatch.setattr(socket, "getaddrinfo", lambda *_, **__: found)
    with listen("localhost", 0) as door:
        assert door.getsockname()[0] == "127.0.0.1"


def test_a_name_server_that_is_late_is_waited_for(monkeypatch: pytest.MonkeyPatch) -> None:
    """Status 1, so that the supervisor tries again, and not 2."""

    def late(*_: object, **__: object) -> None:
        raise socket.gaierror(socket.EAI_AGAIN, "Temporary failure in name resolution")

    monkeypatch.setattr(socket, "getaddrinfo", late)
    with pytest.raises(Unavailable, match="no name server answers yet"):
        listen("node1", 0)
