"""Commands that read or write many keys need few connections and round trips, and little memory."""

import select
import socket
import socketserver
import threading
import tracemalloc
from base64 import b64encode
from contextlib import closing, contextmanager, suppress
from itertools import islice
from pathlib import Path

import pytest

from etcdmesos.adapters.certificates.identity import identity_from_files
from etcdmesos.adapters.etcd.gateway import Gateway
from etcdmesos.adapters.etcd.keys import KeyClient
from etcdmesos.adapters.etcd.user import EtcdUser
from etcdmesos.client.admin import Client, ClientConfig
from etcdmesos.client.key_restore import plan_key_restore
from etcdmesos.client.keys import KeysConfig
from etcdmesos.client.lost_writes import plan_lost_writes
from tests.adapters.locator.servers import Server
from tests.support.real_etcd import REQUEST_TIMEOUT, VERSIONS, enable_users, etcd_cluster, etcdctl
from tests.support.tls_front import tls_front

pytestmark = pytest.mark.real

MIB = 1024 * 1024
KEYS = [b"/orders/%06d" % n for n in range(6400)]


class Link(socketserver.ThreadingTCPServer):
    """A relay to etcd that counts connections and round trips.

    It holds back requests until the client has stopped sending, and then passes on those of all
    connections.  That is one round trip.  A busy machine can split one, so the limits have room.
    """

    request_queue_size = 64
    QUIET_SECONDS = 0.05

    def __init__(self, url):
        super().__init__(("127.0.0.1", 0), None)
        self.url = f"http://127.0.0.1:{self.server_address[1]}"
        self.etcd = url.removeprefix("http://").split(":")
        self.connections = []
        self.round_trips = 0
        self.cut_after = b""
        """The next request that contains this reaches etcd, but its response is lost."""
        self._blocks = 0
        self._released = threading.Condition()

    def finish_request(self, client, _address):
        self.connections.append(client)
        loses_response = False
        with suppress(OSError), socket.create_connection(self.etcd) as etcd:
            while True:
                from_client = client in select.select([client, etcd], [], [])[0]
                block = (client if from_client else etcd).recv(MIB)
                if not block or (loses_response and not from_client):
                    return
                if from_client:
                    self._wait_until_quiet()
                    while select.select([client], [], [], 0)[0] and (more := client.recv(MIB)):
                        block += more
                    if self.cut_after and self.cut_after in block:
                        self.cut_after, loses_response = b"", True
                (etcd if from_client else client).sendall(block)

    def _wait_until_quiet(self):
        with self._released:
            self._blocks += 1
            own = self._blocks
            trip = self.round_trips
            while not self._released.wait_for(lambda: self.round_trips > trip, self.QUIET_SECONDS):
                if own == self._blocks:
                    self.round_trips += 1
                    self._released.notify_all()

    def close_connections(self):
        for connection in self.connections:
            with suppress(OSError):
                connection.shutdown(socket.SHUT_RDWR)


class Site:
    """An etcd with a user, and a snapshot of KEYS that serves as a backup and a former member."""

    def __init__(self, version, url, folder):
        self.url = url
        self.snapshot = folder / "monday.db"
        self.user = EtcdUser(lambda: ("root", "secret"))
        self.etcd = Gateway(url, REQUEST_TIMEOUT, self.user)
        self.credentials = folder / "user"
        self.credentials.touch(0o600)
        self.credentials.write_text("root:secret")
        put(self.etcd, KEYS, b"old")
        etcdctl(version, url, "snapshot", "save", str(self.snapshot))
        enable_users(version, url, "root:secret")

    @contextmanager
    def plan(self, command, *urls, **selection):
        """Yield the plan of `command`, for which a scheduler lists members at `urls`."""
        leftover = {"member": "old", "revision": 9, "base_revision": 1}
        status = {
            "role": "leader",
            "why": "",
            "members": [{"name": url, "client_url": url, "serving": True} for url in urls],
            "leftovers": [{**leftover, "backup": f"file://{self.snapshot}"}],
        }
        config = KeysConfig(etcd_credentials_file=str(self.credentials))
        with closing(Server({"/stats": status, "/v1/status": status})) as scheduler:
            client = Client(ClientConfig(admin=scheduler.address))
            with (
                plan_key_restore(client, f"file://{self.snapshot}", prefix="/", config=config)
                if command == "restore"
                else plan_lost_writes(client, overwrite=True, config=config, **selection)
            ) as plan:
                yield plan


def put(etcd, keys, value):
    keys = iter(keys)
    while batch := list(islice(keys, 128 if len(value) < 1000 else 1)):
        puts = [
            {"key": b64encode(key).decode(), "value": b64encode(value).decode()} for key in batch
        ]
        etcd.call("/v3/kv/txn", {"success": [{"request_put": each} for each in puts]})


@pytest.fixture(scope="module", params=VERSIONS)
def site(request, tmp_path_factory):
    folder = tmp_path_factory.mktemp("site")
    with etcd_cluster(request.param, 1, folder / "etcd") as cluster:
        yield Site(request.param, cluster.members[0].client_url, folder)


@pytest.fixture
def link(site):
    """Change all keys since the snapshot, and yield a link to etcd."""
    put(site.etcd, KEYS, b"new")
    with Link(site.url) as link:
        thread = threading.Thread(target=link.serve_forever, args=(0.02,))
        thread.start()
        yield link
        link.shutdown()
        link.close_connections()
        thread.join()


@pytest.mark.parametrize("command", ["restore", "lost-writes"])
def test_a_dry_run_needs_few_connections_and_round_trips(site, link, command):
    """One page at a time would take 200 round trips."""
    with site.plan(command, link.url) as plan:
        assert plan.dry_run().overwritten.count == len(KEYS)
    assert len(link.connections) <= 3
    assert link.round_trips <= 15


@pytest.mark.parametrize("command", ["restore", "lost-writes"])
def test_transactions_share_connections_and_round_trips(site, link, command):
    options = {"without_backup": True} if command == "restore" else {}
    """One transaction at a time would add 64 round trips."""
    with site.plan(command, link.url) as plan:
        assert plan.apply(**options).overwritten.count == len(KEYS)
        assert len(link.connections) <= 18
        assert link.round_trips <= 40
        assert not plan.dry_run().overwritten


def test_chosen_lost_writes_share_round_trips(site, link):
    chosen = KEYS[::32]
    with site.plan("lost-writes", link.url, keys=[*chosen, b"/missing"]) as plan:
        assert [write.key for write in plan.writes()] == chosen
    assert link.round_trips <= 10


def test_the_ttls_of_leases_share_round_trips(site, link):
    leases = [int(site.etcd.call("/v3/lease/grant", {"TTL": 900 + n})["ID"]) for n in range(96)]
    with closing(KeyClient([Gateway(link.url, REQUEST_TIMEOUT, site.user)])) as keys:
        assert list(keys.granted_ttls([*leases, 1])) == [*range(900, 996), 0]
    assert link.round_trips <= 20


def test_connections_are_kept_with_tls(site, link, tmp_path):
    with tls_front(link.url.removeprefix("http://"), tmp_path) as front:
        identity = identity_from_files(front.ca_file, front.cert_file, front.key_file)
        member = Gateway(f"https://{front.address}", REQUEST_TIMEOUT, site.user, identity)
        with closing(KeyClient([member])) as keys:
            assert [entry.key for entry in keys.read_prefix(b"/")] == KEYS
    assert len(link.connections) <= 2


def test_connections_that_the_member_has_closed_fail_no_command(site, link):
    with site.plan("restore", link.url) as plan:
        result = plan.apply(without_backup=True, on_progress=lambda *_: link.close_connections())
    assert result.overwritten.count == len(KEYS)


@pytest.mark.parametrize("request_part", [b"serializable", b"request_put"])
def test_a_lost_response_loses_no_key_and_writes_none_twice(site, link, request_part):
    def versions():
        everything = {"key": "AA==", "range_end": "AA==", "keys_only": True}
        return [
            int(entry["version"]) for entry in site.etcd.call("/v3/kv/range", everything)["kvs"]
        ]

    before = versions()
    link.cut_after, link.QUIET_SECONDS = request_part, 0.001
    with site.plan("restore", link.url) as plan:
        assert plan.apply(without_backup=True).overwritten.count == len(KEYS)
    assert not link.cut_after
    assert versions() == [version + 1 for version in before]


def test_large_values_after_small_ones_take_little_memory_here_and_in_etcd(tmp_path):
    """3000 tiny values are followed by 600 of 256 KiB.

    The member's peak is measured without the database file, which it maps into memory.
    """

    def resident_bytes(field):
        status = Path(f"/proc/{member.process.pid}/status").read_text()
        return 1024 * int(status.partition(f"{field}:")[2].split()[0])

    with etcd_cluster(VERSIONS[-1], 1, tmp_path / "etcd") as cluster:
        member = cluster.members[0]
        etcd = Gateway(member.client_url, REQUEST_TIMEOUT)
        put(etcd, KEYS[:3000], b"v")
        put(etcd, KEYS[3000:3600], bytes(MIB // 4))
        before = resident_bytes("RssAnon")
        Path(f"/proc/{member.process.pid}/clear_refs").write_text("5")  # resets VmHWM
        tracemalloc.start()
        try:
            with closing(KeyClient([etcd])) as keys:
                assert [entry.key for entry in keys.read_prefix(b"/")] == KEYS[:3600]
            own_peak = tracemalloc.get_traced_memory()[1]
        finally:
            tracemalloc.stop()
        members_peak = resident_bytes("VmHWM") - resident_bytes("RssFile")
    assert own_peak < 64 * MIB
    # Go collects garbage only when its heap has doubled.
    assert members_peak < 2 * before + 200 * MIB
