"""Tests of the library's `discover`, `connect` and `watch`, with real etcd and ZooKeeper."""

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


class MasterElection:
    """The election znodes of Mesos masters in a real ZooKeeper."""

    def __init__(self) -> None:
        servers = real_zookeeper.shared_servers(1)
        self.path = f"/mesos-{uuid.uuid4().hex}"
        self.url = servers.url(self.path)
        self._session = ZooKeeperSession(ZooKeeperUrl.parse(self.url))

    def add_candidate(self, address: str) -> str:
        """Register a master as a candidate, and return its znode."""
        host, port = address.split(":")
        info = json.dumps({"address": {"ip": host, "port": int(port)}}).encode()
        self._session.send_request(lambda client: client.exists_async("/"), wait_seconds=60.0)
        self._session.make_path(self.path)
        znode = f"{self.path}/json.info_"
        created = self._session.send_request(
            lambda client: client.create_async(znode, info, ephemeral=True, sequence=True)
        )
        return str(created)

    def remove_candidate(self, znode: str) -> None:
        self._session.send_request(lambda client: client.delete_async(znode))

    def close(self) -> None:
        self._session.close()


@pytest.fixture
def masters() -> Iterator[MasterElection]:
    election = MasterElection()
    yield election
    election.close()


def test_discover_finds_all_voters_and_the_client_survives_losing_one(
    servers: list[Server], etcd: EtcdCluster
) -> None:
    """The stub master lists only one of the three members, whose member list has the others."""
    cluster = discovery.discover(master(servers, etcd).address, "c")
    assert sorted(cluster.client_urls) == sorted(m.client_url for m in etcd.members)
    assert sorted(voter.name for voter in cluster.voters) == ["m0", "m1", "m2"]
    with discovery.connect(cluster) as client:
        client.put("key", "value")
        first = next(m for m in etcd.members if m.client_url == cluster.client_urls[0])
        first.kill()
        until(lambda: _can_read(client), "another member answers")
        # Restart the member, because other tests share this cluster.
        first.start(",".join(f"{m.name}={m.peer_url}" for m in etcd.members), options=etcd.options)
        until(first.leader, "the first member serves again")


@pytest.mark.parametrize("version", VERSIONS)
def test_discovery_needs_no_login_and_the_client_works_with_a_password(
    version: str, servers: list[Server], tmp_path: Path
) -> None:
    with etcd_cluster(version, 1, tmp_path / "etcd") as auth_cluster:
        enable_users(version, auth_cluster.members[0].client_url, "root:secret")
        cluster = discovery.discover(master(servers, auth_cluster).address, "c")
        assert cluster.has_users
        with discovery.connect(cluster, user="root", password="secret") as client:
            events, cancel = client.watch("key")
            client.put("key", "value")
            assert next(events).value == b"value"
            cancel()
            assert client.get("key")[0] == b"value"


def test_the_client_accepts_responses_above_the_default_grpc_limit(
    servers: list[Server], etcd: EtcdCluster
) -> None:
    """gRPC's default limit is 4 MiB, and this response has 5.  etcd's own clients accept it too."""
    with discovery.connect(discovery.discover(master(servers, etcd).address, "c")) as client:
        for number in range(5):
            client.put(f"many/{number}", "x" * MEBIBYTE)
        assert sum(len(value) for value, _ in client.get_prefix("many/")) == 5 * MEBIBYTE


def _can_read(client: object) -> bool:
    try:
        value, _ = client.get("key")  # type: ignore[attr-defined]
    except Exception:
        return False
    assert value == b"value"
    return True


def test_discovery_through_zookeeper_follows_a_master_failover(
    servers: list[Server], masters: MasterElection, etcd: EtcdCluster
) -> None:
    """`masters` registers the stub masters in a real ZooKeeper, where the first candidate leads.

    `asked` lists the requests that a master has received.
    """
    first, second = master(servers, etcd), master(servers, etcd)
    leading = masters.add_candidate(first.address)
    masters.add_candidate(second.address)
    with discovery.Discovery(masters.url, "c") as finder:
        assert finder.cluster().cluster_id == id_of(etcd)
        assert first.asked
        assert not second.asked
        masters.remove_candidate(leading)
        until(lambda: _lookup_reaches(finder, second), "the other master is asked")


def test_mesos_and_zookeeper_are_each_reached_with_their_own_tls_files(
    servers: list[Server], masters: MasterElection, etcd: EtcdCluster, tmp_path: Path
) -> None:
    """Each `tls_front` is a TLS proxy with its own CA, which requires a client certificate.

    `_tls_arguments` names its files, as in `mesos_ca_file` and `zk_key_file`.
    """
    plain = real_zookeeper.shared_servers(1).servers[0].address
    (tmp_path / "zk").mkdir()
    with (
        tls_front(master(servers, etcd).address, tmp_path) as mesos,
        tls_front(plain, tmp_path / "zk") as zookeeper,
    ):
        masters.add_candidate(mesos.address)
        mesos_tls, zookeeper_tls = _tls_arguments("mesos", mesos), _tls_arguments("zk", zookeeper)
        tls_url = masters.url.replace(plain, zookeeper.address)
        cluster = discovery.discover(tls_url, "c", **mesos_tls, **zookeeper_tls)
        assert cluster == discovery.discover(mesos.address, "c", **mesos_tls)
        assert cluster.cluster_id == id_of(etcd)
        with pytest.raises(discovery.NotFound, match=r"certificate.*set mesos_ca_file"):
            discovery.discover(f"https://{mesos.address}", "c", wait_seconds=0)
    with pytest.raises(BadUsage, match="the CA certificate is also required"):
        discovery.Discovery("127.0.0.1:1", mesos_cert_file="own.crt")


@pytest.mark.parametrize("version", VERSIONS)
def test_a_user_certificate_works_without_a_password(
    servers: list[Server], tmp_path: Path, monkeypatch: pytest.MonkeyPatch, version: str
) -> None:
    """Discovery works both before and after authentication is enabled.

    With -as-user, the certificate's common name is root, which etcd accepts as a login.
    """
    monkeypatch.chdir(tmp_path)
    ctl.run(["ca", "init"], {})
    ctl.run(["client-cert", "m", f"-serves=127.0.0.1,{members_name('etcd-c')}"], {})
    ctl.run(["client-cert", "root", "-as-user"], {})
    tls_options = ("--cert-file=m.crt", "--key-file=m.key", "--trusted-ca-file=ca.crt")
    files = {"ca_file": "ca.crt", "cert_file": "root.crt", "key_file": "root.key"}
    with etcd_cluster(version, 0, tmp_path / "etcd") as cluster:
        member = EtcdProcess(version, "m", tmp_path)
        cluster.members.append(member)
        member.client_url = member.client_url.replace("http:", "https:")
        member.start(f"m={member.peer_url}", options=(*tls_options, "--client-cert-auth=true"))
        address = master(servers, cluster).address
        before = discovery.discover(address, "c", **files)
        tls = ("--cacert=ca.crt", "--cert=root.crt", "--key=root.key")
        enable_users(version, member.client_url, "root:secret", *tls)
        after = discovery.discover(address, "c", **files)
        assert (after.voters, after.has_users) == (before.voters, True)
        with discovery.connect(after, **files) as client:
            client.put("key", "value")
        _assert_discovery_works_with_high_latency(servers, cluster, files)
        _assert_proxy_checks_log_no_errors(address, member)


def _assert_discovery_works_with_high_latency(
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


def _assert_proxy_checks_log_no_errors(master_address: str, member: EtcdProcess) -> None:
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


def _tls_arguments(system: str, front: TlsFront) -> dict[str, str]:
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
    cluster = discovery.discover(master(servers).address, "c", admin_urls=url)
    assert cluster.cluster_id == id_of(etcd)


def test_an_empty_admin_urls_string_means_no_urls(servers: list[Server]) -> None:
    """The empty string may come from an unset environment variable."""
    with pytest.raises(discovery.NotFound) as missing:
        discovery.discover(master(servers).address, "c", wait_seconds=0.1, admin_urls="")
    assert "URL" not in str(missing.value)


def _lookup_reaches(finder: discovery.Discovery, master: Server) -> bool:
    finder.cluster()
    return bool(master.asked)


def test_a_watch_yields_once_per_change_and_stops_when_closed(
    servers: list[Server], etcd: EtcdCluster, tmp_path: Path
) -> None:
    token = "--initial-cluster-token=another"
    seen: list[discovery.Cluster] = []
    with etcd_cluster(VERSIONS[-1], 1, tmp_path / "another", token) as other_etcd:
        admin_server = scheduler(servers, etcd)
        mesos_master = master(servers)
        urls = [f"http://{admin_server.address}"]
        with discovery.Discovery(mesos_master.address, "c", admin_urls=urls) as finder:
            watching = threading.Thread(target=lambda: seen.extend(finder.changes(0.05)))
            watching.start()
            try:
                min_requests = len(admin_server.asked) + 5
                until(
                    lambda: len(seen) == 1 and len(admin_server.asked) > min_requests,
                    "several lookups have yielded one cluster",
                )
                # The scheduler now announces another cluster.
                admin_server.bodies["/stats"] = scheduler(servers, other_etcd).bodies["/stats"]
                until(lambda: len(seen) == 2, "the watch yields the new cluster")
            finally:
                finder.close()
                watching.join(60.0)
            assert not watching.is_alive()
        assert [cluster.cluster_id for cluster in seen] == [id_of(etcd), id_of(other_etcd)]
        assert seen[1].client_urls == (url_of(other_etcd),)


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
    unresolvable = discovery.Cluster(
        cluster_id="1",
        voters=(
            discovery.Voter(
                id="1", name="m", peer_urls=(), client_urls=("http://no-such-host.invalid:1",)
            ),
        ),
    )
    with pytest.raises(EtcdMesosError, match=r"no-such-host\.invalid"):
        discovery.connect(unresolvable)


def test_a_rejected_argument_leaks_no_zookeeper_session(tmp_path: Path) -> None:
    """The caller could not close it, and ZooKeeper allows only 60 connections per host."""
    before = threading.enumerate()
    with pytest.raises(BadUsage, match=r"none\.pem"):
        discovery.discover(
            f"zk://127.0.0.1:{free_port()}/mesos", "mycluster", ca_file=str(tmp_path / "none.pem")
        )
    assert threading.enumerate() == before
