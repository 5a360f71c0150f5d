"""Gives every client that has several addresses a first one whose machine is off, or is slow.

A machine that is off may cost about 2 s, once.  One that is slow must still be served.
"""

import json
import queue
import random
import threading
import time
import uuid
from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing
from functools import partial
from pathlib import Path

import pytest

from etcdmesos import discovery
from etcdmesos.adapters.etcd import grpc_call
from etcdmesos.adapters.etcd.gateway import Gateway
from etcdmesos.adapters.etcd.keys import KeyClient
from etcdmesos.adapters.mesos.master_detection import FixedMaster, ZooKeeperMaster
from etcdmesos.adapters.mesos.master_reading import MasterReader
from etcdmesos.adapters.zookeeper.client import ZooKeeperSession, ZooKeeperUrl
from etcdmesos.adapters.zookeeper.election import Contender, Election
from etcdmesos.client.connection import Connection, Token
from etcdmesos.client.zookeeper import ZooKeeperSchedulers
from etcdmesos.cluster.state.events import LeadershipGained, LeadershipLost
from etcdmesos.locator.choice import Cluster, Voter
from etcdmesos.mesos.master_state import StateParser
from tests.adapters.backups.peers import WebHdfsHandler, file_server
from tests.adapters.backups.places import USER, access, target_of
from tests.adapters.locator import servers as stubs
from tests.adapters.zookeeper.masters import master_info
from tests.locator.make import stats
from tests.support import real_etcd, real_zookeeper
from tests.support.free_ports import free_port
from tests.support.machines import Machine
from tests.support.name_servers import name_servers
from tests.support.waiting import LIMIT, until

pytestmark = pytest.mark.real

FIRST_USE_SECONDS = 7.0
"""A client that waits for its whole timeout needs 10 s or more."""
LATER_USES = 5
LATER_USES_SECONDS = 5.0
"""A client that forgets the silent machine needs 10 s or more for them."""
SLOW_SECONDS = 2.5

Use = Callable[[], object]


class Site(ExitStack):
    """The servers of one test.  `fault` says what is wrong with each client's first address."""

    def __init__(
        self, fault: str, etcd: real_etcd.EtcdCluster, folder: Path, monkeypatch: pytest.MonkeyPatch
    ) -> None:
        super().__init__()
        self.fault, self.etcd, self.folder, self.monkeypatch = fault, etcd, folder, monkeypatch
        self.member = stubs.url_of(etcd).removeprefix("http://")
        self.path = f"/{uuid.uuid4().hex}"
        self.stubs: list[stubs.Server] = []
        self.callback(lambda: [stub.close() for stub in self.stubs])
        # A session then tries its servers in the order of the URL.
        monkeypatch.setattr(random, "sample", lambda items, _count: list(items))

    def machine(self, server: str = "", **place: object) -> Machine:
        return self.enter_context(Machine(server, **{"port": free_port(), **place}))

    def addresses(self, server: str) -> tuple[str, str]:
        """Return a silent address and a good one, or a slow address and one that refuses."""
        if self.fault == "off":
            return self.machine().address, server
        slow = self.machine(server)
        slow.delay = SLOW_SECONDS
        return slow.address, f"127.0.0.1:{free_port()}"

    def name(self, server: str) -> str:
        """Return NAME:PORT for `server`, where NAME has two addresses as in `addresses`."""
        first = self.machine("" if self.fault == "off" else server, host="127.0.0.2")
        if self.fault == "off":
            self.machine(server, port=first.port)
        elif self.fault == "slow":
            first.delay = SLOW_SECONDS
        else:
            first.switch_off()
            self.later(SLOW_SECONDS, first.switch_on)
        self.enter_context(name_servers(self.monkeypatch, both=["127.0.0.2", "127.0.0.1"]))
        return f"both:{first.port}"

    def later(self, seconds: float, action: Callable[[], object]) -> None:
        timer = threading.Timer(seconds, action)
        timer.start()
        self.callback(timer.join)

    def stub(self, bodies: dict[str, object]) -> stubs.Server:
        self.stubs.append(stubs.Server(bodies))
        return self.stubs[-1]

    def scheduler(self, **fields: object) -> stubs.Server:
        return self.stub({"/stats": stats(**fields), "/v1/status": {}})

    def standby(self, leader: str) -> stubs.Server:
        return self.scheduler(role="standby", phase="recovering", holder=f"n, admin {leader}")

    def master(self) -> str:
        return stubs.master(self.stubs, self.etcd).address

    def session(self, *servers: str) -> ZooKeeperSession:
        url = ZooKeeperUrl.parse(f"zk://{','.join(servers or [zookeeper()])}{self.path}")
        return self.enter_context(closing(ZooKeeperSession(url)))

    def register(self, folder: str, prefix: str, data: bytes) -> Callable[[], object]:
        """Add a candidate to an election in ZooKeeper, and return a function that removes it."""
        session, path = self.session(), f"{self.path}{folder}"
        until(lambda: session.connected)
        session.make_path(path)
        znode = session.send_request(
            lambda client: client.create_async(f"{path}/{prefix}", data, sequence=True)
        )
        return partial(session.send_request, lambda client: client.delete_async(znode))

    def register_scheduler(self, address: str) -> None:
        self.register("/election", "x-", json.dumps({"admin": address}).encode())

    def register_master(self, address: str) -> Callable[[], object]:
        return self.register("", "json.info_", master_info(int(address.rpartition(":")[2])))

    def registered_schedulers(self, *servers: str) -> ZooKeeperSchedulers:
        url = f"zk://{','.join(servers)}{self.path}"
        return self.enter_context(closing(ZooKeeperSchedulers(url)))


def zookeeper() -> str:
    return real_zookeeper.shared_servers(1).servers[0].address


def status_from(schedulers) -> Use:
    return partial(Connection(schedulers).get, "status")


def summary_from(detector) -> Use:
    return lambda: MasterReader(detector).read([stubs.SUMMARY], StateParser("etcd-c"))


# The clients.  Each function prepares the servers, and returns one use of the client.


def zookeeper_servers(site: Site) -> Use:
    site.register_scheduler(site.scheduler().address)
    first, second = site.addresses(zookeeper())
    return status_from(site.registered_schedulers(first, second, second))


def zookeeper_name(site: Site) -> Use:
    site.register_scheduler(site.scheduler().address)
    return status_from(site.registered_schedulers(site.name(zookeeper())))


def zookeeper_server_in_use(site: Site) -> Use:
    site.register_scheduler(site.scheduler().address)
    first = site.machine(zookeeper())
    use = status_from(site.registered_schedulers(first.address, zookeeper()))
    use()
    first.switch_off()
    return use


def schedulers(site: Site) -> Use:
    return status_from(",".join(site.addresses(site.scheduler().address)))


def scheduler_name(site: Site) -> Use:
    return status_from(site.name(site.scheduler().address))


def schedulers_in_zookeeper(site: Site) -> Use:
    """The leader is off, and still registered.  The standby names it, too."""
    leader = site.machine().address
    site.register_scheduler(leader)
    site.register_scheduler(site.standby(leader).address)
    return status_from(site.registered_schedulers(zookeeper()))


def leader_after_standby(site: Site) -> Use:
    leader = site.machine().address
    return status_from(f"{site.standby(leader).address},{leader}")


def operation_during_takeover(site: Site) -> Use:
    leader = site.machine().address
    standby = site.standby(leader)

    def accept(peer) -> None:
        peer.answer("202 Accepted", b'{"text": "accepted"}')

    standby.on_call = accept
    site.later(3.0, lambda: standby.bodies.update({"/stats": stats()}))
    return partial(Connection(f"{leader},{standby.address}", Token("t")).post, "backup", {})


def master_name(site: Site) -> Use:
    return summary_from(FixedMaster(site.name(site.master())))


def redirect_to_master(site: Site) -> Use:
    """The masters elect a slow leader, or replace a silent one after a moment without any."""
    master = site.master()
    leader, _ = site.addresses(master)
    silent = site.fault == "off"
    leaders = iter([leader, ""] if silent else [])
    follower = site.stub({})

    def redirect(peer) -> None:
        if current := next(leaders, master if silent else leader):
            peer.answer("307 Temporary Redirect", b"", f"Location: //{current}{stubs.SUMMARY}")
        else:
            peer.answer("503 Service Unavailable", b"No leader elected")

    follower.on_get = redirect
    return summary_from(FixedMaster(follower.address))


def master_in_zookeeper(site: Site) -> Use:
    expire = site.register_master(site.machine().address)
    site.register_master(site.master())
    detector = site.enter_context(closing(ZooKeeperMaster(site.session(), site.path)))
    detector.start()
    assert detector.wait(LIMIT)
    site.later(1.0, expire)
    return summary_from(detector)


def lookup_through_zookeeper(site: Site) -> Use:
    site.register_master(site.master())
    url = f"zk://{','.join(site.addresses(zookeeper()))}{site.path}"
    return site.enter_context(discovery.Discovery(url, "c")).cluster


def lookup_at_schedulers(site: Site) -> Use:
    """A proxy has the same finder.  The pause lets the next attempt at each scheduler fall due."""
    urls = site.addresses(stubs.scheduler(site.stubs, site.etcd).address)
    finder = site.enter_context(discovery.Discovery(site.master(), "c", admin_urls=urls))
    pauses: list[float] = []
    finder._finder._clock = lambda: time.monotonic() + sum(pauses)
    finder._finder.start_from(None)  # passes the clock to the finder's parts
    finder.cluster()

    def look_up_later() -> None:
        pauses.append(60)
        finder.cluster()

    return look_up_later


def lookup_at_members(site: Site) -> Use:
    members = [{"clientURL": f"http://{address}"} for address in site.addresses(site.member)]
    urls = [stubs.scheduler(site.stubs, site.etcd, members=members).address]
    return site.enter_context(discovery.Discovery(site.master(), "c", admin_urls=urls)).cluster


def library_client(site: Site) -> Use:
    voters = tuple(
        Voter(id=address, name=address, peer_urls=(), client_urls=(f"http://{address}",))
        for address in site.addresses(site.member)
    )
    client = discovery.connect(Cluster(cluster_id="1", voters=voters))
    return partial(site.enter_context(closing(client)).get, "key")


def key_client(site: Site) -> Use:
    """Key restores, lost writes and the preview of a restore use this client."""
    members = [Gateway(f"http://{address}", 10) for address in site.addresses(site.member)]
    keys = site.enter_context(closing(KeyClient(members)))
    return lambda: list(keys.read_prefix(b""))


def member_name(site: Site) -> Use:
    """Snapshots and the change log use this client."""
    url, method = f"http://{site.name(site.member)}", "/etcdserverpb.Maintenance/Status"
    return lambda: list(grpc_call.call_grpc(url, method, b"", idle_seconds=15, seconds=30))


def listing_from(*namenodes: str) -> Use:
    """Like a daemon, open a new target for each use."""
    return lambda: target_of(access(f"hdfs://{USER}@{','.join(namenodes)}/etcd")).files()


def namenode(site: Site) -> str:
    server = site.enter_context(file_server(site.folder / "hdfs", WebHdfsHandler))
    return server.url.removeprefix("http://")


def namenodes(site: Site) -> Use:
    return listing_from(*site.addresses(namenode(site)))


def namenode_in_use(site: Site) -> Use:
    active = namenode(site)
    first = site.machine(active)
    use = listing_from(first.address, active)
    use()
    first.switch_off()
    return use


CLIENTS = {
    zookeeper_servers: ("off", "slow"),
    zookeeper_name: ("off",),
    zookeeper_server_in_use: ("off",),
    schedulers: ("off", "slow"),
    scheduler_name: ("off", "slow", "late"),
    schedulers_in_zookeeper: ("off",),
    leader_after_standby: ("off",),
    operation_during_takeover: ("off",),
    master_name: ("off", "slow", "late"),
    redirect_to_master: ("off", "slow"),
    master_in_zookeeper: ("off",),
    lookup_through_zookeeper: ("off",),
    lookup_at_schedulers: ("off",),
    lookup_at_members: ("off",),
    library_client: ("off", "slow"),
    key_client: ("off", "slow"),
    member_name: ("off", "slow"),
    namenodes: ("off", "slow"),
    namenode_in_use: ("off",),
}
"""The faults of each client's first address.  With "late", only the first SYNs are lost."""


@pytest.fixture(scope="module")
def etcd(tmp_path_factory: pytest.TempPathFactory) -> Iterator[real_etcd.EtcdCluster]:
    folder = tmp_path_factory.mktemp("etcd")
    with real_etcd.etcd_cluster(real_etcd.make_run_version(), 1, folder) as cluster:
        yield cluster


@pytest.mark.parametrize(
    ("client", "fault"), [(client, fault) for client in CLIENTS for fault in CLIENTS[client]]
)
def test_a_silent_address_costs_a_moment_once_and_a_slow_one_is_served(
    client, fault, etcd, tmp_path, monkeypatch
):
    with Site(fault, etcd, tmp_path, monkeypatch) as site:
        use = client(site)
        began = time.monotonic()
        use()
        if fault == "off":
            first_use_ended = time.monotonic()
            assert first_use_ended - began < FIRST_USE_SECONDS
            for _ in range(LATER_USES):
                use()
            assert time.monotonic() - first_use_ended < LATER_USES_SECONDS


@pytest.mark.parametrize("fault", [Machine.switch_off, Machine.freeze])
def test_the_active_scheduler_outlives_its_zookeeper_server(fault, etcd, tmp_path, monkeypatch):
    """The session has the default timeout, and requests keep kazoo from sending its own pings."""
    with Site("off", etcd, tmp_path, monkeypatch) as site:
        first, second = site.machine(zookeeper()), site.machine(zookeeper())
        session, events = site.session(first.address, second.address), queue.SimpleQueue()
        contender = Contender(host="here", pid=1, admin="here:23400")
        election = Election(session=session, path=site.path, contender=contender, post=events.put)
        site.enter_context(closing(election)).start()
        assert events.get(timeout=LIMIT) == LeadershipGained()
        session_id = session.session_id
        fault(first)
        while (event := events.get(timeout=LIMIT)) != LeadershipGained():
            assert not isinstance(event, LeadershipLost)
        assert session.session_id == session_id
