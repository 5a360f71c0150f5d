"""Tests of the library's `discover`, `connect` and `watch`, with real etcd and ZooKeeper."""

from __future__ import annotations

import json
import queue
import threading
import time
import uuid
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest

from etcdmesos import discovery
from etcdmesos.adapters.certificates.identity import identity_from_files
from etcdmesos.adapters.proxy.member_checks import MemberChecks
from etcdmesos.adapters.zookeeper.client import ZooKeeperSession, ZooKeeperUrl
from etcdmesos.certificates.contents import members_name
from etcdmesos.cli import ctl
from etcdmesos.errors import BadUsage, EtcdMesosError
from etcdmesos.proxy.model import CheckMember
from etcdmesos.proxy.routing import Condition, Endpoint
from tests.adapters.etcd.peers import peer, relaying
from tests.adapters.locator.servers import Server, id_of, master, scheduler, url_of
from tests.support import real_zookeeper
from tests.support.free_ports import free_port
from tests.support.real_etcd import (
    VERSIONS,
    EtcdCluster,
    EtcdProcess,
    enable_users,
    etcd_cluster,
    etcdctl,
)
from tests.support.tls_front import TlsFront, tls_front
from tests.support.waiting import LIMIT, until

pytestmark = pytest.mark.real

MEBIBYTE = 1024 * 1024


@pytest.fixture(scope="module")
def etcd(tmp_path_factory: pytest.TempPathFactory) -> Iterator[EtcdCluster]:
    with etcd_cluster(VERSIONS[-1], 3, tmp_path_factory.mktemp("etcd")) as cluster:
        yield cluster


class Masters:
    """The election znodes of Mesos masters in a real ZooKeeper."""

    def __init__(self) -> None:
        servers = real_zookeeper.shared(1)
        self.path = f"/mesos-{uuid.uuid4().hex}"
        self.url = servers.url(self.path)
        self._session = ZooKeeperSession(ZooKeeperUrl.parse(self.url))

    def enter(self, address: str) -> str:
        """Register a master as a candidate, and return its znode."""
        host, port = address.split(":")
        info = json.dumps({"address": {"ip": host, "port": int(port)}}).encode()
        self._session.send_request(lambda client: client.exists_async("/"), wait_seconds=60.0)
        self._session.make_path(self.path)
        znode = f"{self.path}/json.info_"
        made = self._session.send_request(
            lambda client: client.create_async(znode, info, ephemeral=True, sequence=True)
        )
        return str(made)

    def leave(self, znode: str) -> None:
        self._session.send_request(lambda client: client.delete_async(znode))

    def close(self) -> None:
        self._session.close()


@pytest.fixture
def masters() -> Iterator[Masters]:
    made = Masters()
    yield made
    made.close()


def test_discover_finds_all_voters_and_the_client_survives_losing_one(
    servers: list[Server], etcd: EtcdCluster
) -> None:
    """The master lists only one member."""
    found = discovery.discover(master(servers, etcd).address, "c")
    assert sorted(found.client_urls) == sorted(m.client_url for m in etcd.members)
    assert sorted(voter.name for voter in found.voters) == ["m0", "m1", "m2"]
    with discovery.connect(found) as client:
        client.put("key", "value")
        first = next(m for m in etcd.members if m.client_url == found.client_urls[0])
        first.kill()
        until(lambda: _reads(client), "another member answers")
        first.start(",".join(f"{m.name}={m.peer_url}" for m in etcd.members), options=etcd.options)
        until(first.leader, "it is back")


@pytest.mark.parametrize("version", VERSIONS)
def test_discovery_needs_no_login_and_the_client_works_with_a_password(
    version: str, servers: list[Server], tmp_path: Path
) -> None:
    with etcd_cluster(version, 1, tmp_path / "etcd") as guarded:
        enable_users(version, guarded.members[0].client_url, "root:secret")
        found = discovery.discover(master(servers, guarded).address, "c")
        assert found.has_users
        with discovery.connect(found, user="root", password="secret") as client:
            events, cancel = client.watch("key")
            client.put("key", "value")
            assert next(events).value == b"value"
            cancel()
            assert client.get("key")[0] == b"value"


def test_the_client_accepts_responses_above_the_default_grpc_limit(
    servers: list[Server], etcd: EtcdCluster
) -> None:
    """etcd's own clients accept them too."""
    with discovery.connect(discovery.discover(master(servers, etcd).address, "c")) as client:
        for number in range(5):
            client.put(f"many/{number}", "x" * MEBIBYTE)
        assert sum(len(value) for value, _ in client.get_prefix("many/")) == 5 * MEBIBYTE


def _reads(client: object) -> bool:
    try:
        value, _ = client.get("key")  # type: ignore[attr-defined]
    except Exception:
        return False
    assert value == b"value"
    return True


def test_discovery_through_zookeeper_follows_a_master_failover(
    servers: list[Server], masters: Masters, etcd: EtcdCluster
) -> None:
    first, second = master(servers, etcd), master(servers, etcd)
    leading = masters.enter(first.address)
    masters.enter(second.address)
    with discovery.Discovery(masters.url, "c") as found:
        assert found.cluster().cluster_id == id_of(etcd)
        assert first.asked
        assert not second.asked
        masters.leave(leading)
        until(lambda: _asked_again(found, second), "the other master is asked")


def test_mesos_and_zookeeper_are_each_reached_with_their_own_tls_files(
    servers: list[Server], masters: Masters, etcd: EtcdCluster, tmp_path: Path
) -> None:
    plain = real_zookeeper.shared(1).servers[0].address
    (tmp_path / "zk").mkdir()
    with (
        tls_front(master(servers, etcd).address, tmp_path) as mesos,
        tls_front(plain, tmp_path / "zk") as zookeeper,
    ):
        masters.enter(mesos.address)
        by_mesos, by_zookeeper = _files("mesos", mesos), _files("zk", zookeeper)
        secure = masters.url.replace(plain, zookeeper.address)
        found = discovery.discover(secure, "c", **by_mesos, **by_zookeeper)
        assert found == discovery.discover(mesos.address, "c", **by_mesos)
        assert found.cluster_id == id_of(etcd)
        with pytest.raises(discovery.NotFound, match=r"certificate.*set mesos_ca_file"):
            discovery.discover(f"https://{mesos.address}", "c", wait_seconds=0)
    with pytest.raises(BadUsage, match="the CA certificate is also required"):
        discovery.Discovery("127.0.0.1:1", mesos_cert_file="own.crt")


@pytest.mark.parametrize("version", VERSIONS)
def test_a_user_certificate_works_without_a_password(
    servers: list[Server], tmp_path: Path, monkeypatch: pytest.MonkeyPatch, version: str
) -> None:
    """Discovery works both before and after authentication is enabled."""
    monkeypatch.chdir(tmp_path)
    ctl.run(["ca", "init"], {})
    ctl.run(["client-cert", "m", f"-serves=127.0.0.1,{members_name('etcd-c')}"], {})
    ctl.run(["client-cert", "root", "-as-user"], {})
    secure = ("--cert-file=m.crt", "--key-file=m.key", "--trusted-ca-file=ca.crt")
    files = {"ca_file": "ca.crt", "cert_file": "root.crt", "key_file": "root.key"}
    with etcd_cluster(version, 0, tmp_path / "etcd") as cluster:
        member = EtcdProcess(version, "m", tmp_path)
        cluster.members.append(member)
        member.client_url = member.client_url.replace("http:", "https:")
        member.start(f"m={member.peer_url}", options=(*secure, "--client-cert-auth=true"))
        address = master(servers, cluster).address
        before = discovery.discover(address, "c", **files)
        tls = ("--cacert=ca.crt", "--cert=root.crt", "--key=root.key")
        enable_users(version, member.client_url, "root:secret", *tls)
        found = discovery.discover(address, "c", **files)
        assert (found.voters, found.has_users) == (before.voters, True)
        with discovery.connect(found, **files) as client:
            client.put("key", "value")
        _check_discovery_from_afar(servers, cluster, files)
        _check_what_a_proxy_makes_a_member_log(address, member)


def _check_discovery_from_afar(
    servers: list[Server], cluster: EtcdCluster, files: dict[str, str]
) -> None:
    """The member is found although each connection takes 0.4 s, or two round trips of 200 ms."""
    [member] = cluster.members
    direct_url = member.client_url

    def relay_late(connection) -> None:
        time.sleep(0.4)
        relaying(direct_url)(connection)

    with peer(relay_late) as url:
        member.client_url = url.replace("http:", "https:")
        address = master(servers, cluster).address
        member.client_url = direct_url
        assert discovery.discover(address, "c", **files).has_users


def _check_what_a_proxy_makes_a_member_log(master_address: str, member: EtcdProcess) -> None:
    """Lookups and checks without a user log no errors, and still notice the loss of the quorum."""
    files = {"ca_file": "ca.crt", "cert_file": "m.crt", "key_file": "m.key"}
    identity = identity_from_files(*files.values())
    [voter] = discovery.discover(master_address, "c", **files).voters
    results = queue.Queue()
    with closing(MemberChecks(results.put, identity)) as checks:

        def serves() -> bool:
            checks.submit(CheckMember(endpoint=Endpoint(member_id=voter.id, url=member.client_url)))
            return results.get(timeout=LIMIT).condition is Condition.SERVING

        def serves_without_errors() -> bool:
            start = len(member.log())
            assert discovery.discover(master_address, "c", **files).has_users
            return serves() and '"level":"error"' not in member.log()[start:]

        until(serves_without_errors, "a lookup and a check log no error")
        root = ("--cacert=ca.crt", "--cert=root.crt", "--key=root.key")
        add = ("member", "add", "absent", f"--peer-urls=http://127.0.0.1:{free_port()}")
        etcdctl(member.version, member.client_url, *root, *add, "--write-out=json")
        assert not serves()
        with pytest.raises(discovery.NotFound):
            discovery.discover(master_address, "c", wait_seconds=0, **files)


def _files(system: str, front: TlsFront) -> dict[str, str]:
    return {
        f"{system}_ca_file": front.ca_file,
        f"{system}_cert_file": front.cert_file,
        f"{system}_key_file": front.key_file,
    }


def test_discover_accepts_a_single_string_as_admin_urls(
    servers: list[Server], etcd: EtcdCluster
) -> None:
    """The characters of a string must not be treated as a list of hosts."""
    url = f"http://{scheduler(servers, etcd).address}"
    found = discovery.discover(master(servers).address, "c", admin_urls=url)
    assert found.cluster_id == id_of(etcd)


def test_an_empty_admin_urls_string_means_no_urls(servers: list[Server]) -> None:
    """It may come from an unset environment variable."""
    with pytest.raises(discovery.NotFound) as missing:
        discovery.discover(master(servers).address, "c", wait_seconds=0.1, admin_urls="")
    assert "URL" not in str(missing.value)


def _asked_again(found: discovery.Discovery, master: Server) -> bool:
    found.cluster()
    return bool(master.asked)


def test_a_watch_yields_once_per_change_and_stops_when_closed(
    servers: list[Server], etcd: EtcdCluster, tmp_path: Path
) -> None:
    token = "--initial-cluster-token=another"
    seen: list[discovery.Cluster] = []
    with etcd_cluster(VERSIONS[-1], 1, tmp_path / "another", token) as another:
        word = scheduler(servers, etcd)
        at = master(servers)
        urls = [f"http://{word.address}"]
        with discovery.Discovery(at.address, "c", admin_urls=urls) as found:
            watching = threading.Thread(target=lambda: seen.extend(found.changes(0.05)))
            watching.start()
            try:
                asked = len(word.asked) + 5
                until(lambda: len(seen) == 1 and len(word.asked) > asked, "looked often")
                word.bodies["/stats"] = scheduler(servers, another).bodies["/stats"]
                until(lambda: len(seen) == 2, "the change is told")
            finally:
                found.close()
                watching.join(60.0)
            assert not watching.is_alive()
        assert [one.cluster_id for one in seen] == [id_of(etcd), id_of(another)]
        assert seen[1].client_urls == (url_of(another),)


def test_a_watch_first_yields_the_current_cluster(servers: list[Server], etcd: EtcdCluster) -> None:
    changes = discovery.watch(master(servers, etcd).address, "c")
    assert next(changes).cluster_id == id_of(etcd)
    changes.close()


def test_discover_times_out_and_says_what_is_missing(servers: list[Server]) -> None:
    with pytest.raises(discovery.NotFound, match="has no running member yet"):
        discovery.discover(master(servers).address, "c", wait_seconds=0.1)


def test_a_malformed_master_url_is_rejected_at_once() -> None:
    for master_ in ("ftp://h:5050", "zk://h", "h:x"):
        with pytest.raises(BadUsage):
            discovery.Discovery(master_)


def test_connect_fails_if_no_host_name_resolves() -> None:
    nowhere = discovery.Cluster(
        cluster_id="1",
        voters=(
            discovery.Voter(
                id="1", name="m", peer_urls=(), client_urls=("http://no-such-host.invalid:1",)
            ),
        ),
    )
    with pytest.raises(EtcdMesosError, match=r"no-such-host\.invalid"):
        discovery.connect(nowhere)


def test_a_rejected_argument_leaks_no_zookeeper_session(tmp_path: Path) -> None:
    """The caller could not close it, and ZooKeeper allows only 60 connections per host."""
    before = threading.enumerate()
    with pytest.raises(BadUsage, match=r"none\.pem"):
        discovery.discover(
            f"zk://127.0.0.1:{free_port()}/mesos", "mycluster", ca_file=str(tmp_path / "none.pem")
        )
    assert threading.enumerate() == before
