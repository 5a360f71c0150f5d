"""The library's client survives member failures and token expiry, against real etcd."""

import signal
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import grpc
import pytest

from etcdmesos import discovery
from etcdmesos.adapters.etcd.client import cluster_client
from etcdmesos.adapters.etcd.gateway import Gateway
from etcdmesos.adapters.etcd.grpc_gateway import GrpcGateway
from etcdmesos.adapters.etcd.http import Deadline, send_request
from etcdmesos.adapters.etcd.user import EtcdUser
from tests.support.real_etcd import (
    REQUEST_TIMEOUT,
    VERSIONS,
    EtcdCluster,
    EtcdProcess,
    enable_users,
    etcd_cluster,
    etcdctl,
)
from tests.support.waiting import until

pytestmark = pytest.mark.real

ROOT = "root:secret"
TOKEN_TTL_SECONDS = 2
"""The seconds after which an unused token expires.  etcd's default is 300."""


@pytest.fixture(scope="module")
def etcd(tmp_path_factory: pytest.TempPathFactory) -> Iterator[EtcdCluster]:
    """Yield a cluster of three members whose tokens expire quickly."""
    option = f"--auth-token-ttl={TOKEN_TTL_SECONDS}"
    with etcd_cluster(VERSIONS[-1], 3, tmp_path_factory.mktemp("etcd"), option) as cluster:
        enable_users(cluster.version, endpoints(cluster), ROOT)
        yield cluster


def endpoints(cluster: EtcdCluster) -> str:
    return ",".join(member.client_url for member in cluster.members)


def connect(cluster: EtcdCluster, user: str = ROOT) -> Any:
    return cluster_client(endpoints(cluster).split(","), REQUEST_TIMEOUT, *user.split(":"))


def wait_for_token_expiry() -> None:
    """Wait until unused tokens have expired."""
    time.sleep(2 * TOKEN_TTL_SECONDS + 1)  # etcd expires tokens silently, once a second


def test_a_client_keeps_working_after_its_auth_token_expires(etcd: EtcdCluster) -> None:
    """This covers requests, leases, and a new watch next to one that used the old token.

    The `etcd` fixture has authentication enabled, and its tokens expire after 2 s without use.
    """
    with connect(etcd) as client:
        lease = client.lease(60)
        wait_for_token_expiry()
        assert lease.refresh()[0].TTL == 60
        events, _ = client.watch("first")
        client.put("first", "1")
        assert next(events).value == b"1"
        wait_for_token_expiry()
        events, _ = client.watch("second")
        client.put("second", "2")
        assert next(events).value == b"2"


def test_acquire_waits_until_the_lock_is_released_or_it_times_out(etcd: EtcdCluster) -> None:
    with connect(etcd) as client, connect(etcd) as other_client, ThreadPoolExecutor(1) as thread:
        held_lock, other_lock = client.lock("lock"), other_client.lock("lock")
        assert held_lock.acquire()
        assert not other_lock.acquire(timeout=0.5)
        acquisition = thread.submit(other_lock.acquire, timeout=None)
        time.sleep(0.5)
        assert not acquisition.done()
        assert held_lock.release()
        assert acquisition.result(REQUEST_TIMEOUT)
        assert (held_lock.is_acquired(), other_lock.is_acquired()) == (False, True)
        assert other_lock.refresh()[0].TTL == 60  # the default TTL of a lock


def test_a_with_block_waits_for_the_lock_beyond_the_default_timeout(etcd: EtcdCluster) -> None:
    """`acquire` gives up after 10 s by default, but two clients must never both enter."""

    def enter_lock() -> bool:
        with connect(etcd) as other_client, other_client.lock("room") as lock:
            return bool(lock.is_acquired())

    with connect(etcd) as client, ThreadPoolExecutor(1) as thread:
        with client.lock("room"):
            acquisition = thread.submit(enter_lock)
            with pytest.raises(TimeoutError):
                acquisition.result(12.0)
        assert acquisition.result(REQUEST_TIMEOUT)


def test_a_client_fails_over_to_a_member_where_its_token_has_expired(etcd: EtcdCluster) -> None:
    """Requests keep a token alive only on the member that receives them.

    The loop writes through the first member until the token has expired on the other two.
    """
    with connect(etcd) as client:
        deadline = time.monotonic() + 2 * TOKEN_TTL_SECONDS + 1
        while time.monotonic() < deadline:
            client.put("key", "before")
        first = etcd.members[0]
        first.kill()
        until(lambda: put_succeeds(client), "another member accepts the write")
        # Restart the member, because other tests share this cluster.
        first.start(",".join(f"{m.name}={m.peer_url}" for m in etcd.members), options=etcd.options)
        until(first.leader, "the first member serves again")


def test_a_client_fails_over_from_an_unresponsive_member(etcd: EtcdCluster) -> None:
    """A machine that loses power closes no connections.

    The failover takes about 20 s, where gRPC alone would wait for over a minute.
    """
    with connect(etcd) as client:
        client.put("key", "before")
        first, stopped = etcd.members[0], time.monotonic()
        first.signal(signal.SIGSTOP)
        try:
            until(lambda: put_succeeds(client), "another member accepts the write")
            assert time.monotonic() - stopped < 45
        finally:
            first.signal(signal.SIGCONT)


@pytest.mark.parametrize("version", VERSIONS)
def test_a_client_fails_over_from_a_member_without_quorum(version: str, tmp_path: Path) -> None:
    """A member without quorum answers pings, but serves no requests, renewals or watches.

    The second URL belongs to another cluster here, which the client cannot tell.
    """
    with (
        etcd_cluster(version, 2, tmp_path / "a") as losing_quorum,
        etcd_cluster(version, 1, tmp_path) as healthy,
    ):
        urls = [losing_quorum.members[0].client_url, healthy.members[0].client_url]
        with (
            cluster_client(urls, REQUEST_TIMEOUT) as client,
            cluster_client(urls, REQUEST_TIMEOUT) as lease_client,
        ):
            events, _ = client.watch("key")
            client.put("key", "before")
            lease_client.get("key")
            losing_quorum.members[1].kill()  # one of two members is no quorum
            with pytest.raises(discovery.etcd3.exceptions.ConnectionFailedError):
                list(events)
            client.put("key", "after")
            events, _ = client.watch("key", start_revision=1)
            # The history has no "before", so the client has moved to the second URL.
            assert next(events).value == b"after"
            lease = client.lease(60)
            [renewed] = lease_client.refresh_lease(lease.id)
            assert renewed.TTL == 60


def test_a_write_waits_for_a_leader(tmp_path: Path) -> None:
    """During an election no member has a leader, and etcd holds the write until there is one."""
    with etcd_cluster(VERSIONS[-1], 2, tmp_path) as cluster:
        with cluster_client(endpoints(cluster).split(","), REQUEST_TIMEOUT) as client:
            client.put("key", "before")
            first, second = cluster.members
            second.kill()
            until(lambda: not first.status().leader, "there is no leader")
            second.start(",".join(f"{m.name}={m.peer_url}" for m in cluster.members))
            client.put("key", "after")


def test_a_watching_client_does_not_spin_while_all_members_are_down(tmp_path: Path) -> None:
    """The client could otherwise retry hundreds of times a second."""
    with etcd_cluster(VERSIONS[-1], 1, tmp_path) as cluster:
        with cluster_client([cluster.members[0].client_url], REQUEST_TIMEOUT) as client:
            events, _ = client.watch("key")
            cluster.members[0].kill()
            with pytest.raises(discovery.etcd3.exceptions.ConnectionFailedError):
                list(events)
            began = time.process_time()
            time.sleep(2)
            assert time.process_time() - began < 0.05
        until(lambda: not _watch_thread_exists(), "the watch thread exits with the client")


def _watch_thread_exists() -> bool:
    return any(thread.name.startswith("etcd3_watch") for thread in threading.enumerate())


def put_succeeds(client: Any) -> bool:
    """Return whether a put succeeds.  It may fail if it went to a member that just died."""
    try:
        client.put("key", "after")
    except discovery.etcd3.Etcd3Exception:
        return False
    return True


def test_list_members_works_over_ipv6(tmp_path: Path) -> None:
    """An external member may have no IPv4 address."""
    with etcd_cluster(VERSIONS[-1], 0, tmp_path) as cluster:
        member = EtcdProcess(VERSIONS[-1], "m", tmp_path)
        cluster.members.append(member)
        member.client_url = member.client_url.replace("127.0.0.1", "[::1]")
        member.start(f"m={member.peer_url}")
        until(member.leader, "it serves")
        listed = GrpcGateway(member.client_url, REQUEST_TIMEOUT).list_members()
        assert [entry.name for entry in listed.members] == ["m"]


def test_a_watch_without_permission_raises(etcd: EtcdCluster) -> None:
    """Otherwise it would look like a watch on a key that never changes."""
    etcdctl(etcd.version, endpoints(etcd), "user", "add", "app:pw", user=ROOT)
    with connect(etcd, "app:pw") as client, pytest.raises(Exception, match="permission denied"):
        client.watch("key")


def set_password(cluster: EtcdCluster, old: str, new: str) -> None:
    url = cluster.members[0].client_url
    root = EtcdUser(lambda: ("root", old))
    change = {"name": "root", "password": new}
    Gateway(url, REQUEST_TIMEOUT, root).call("/v3/auth/user/changepw", change)


def _login_count(cluster: EtcdCluster) -> int:
    """Return the first member's count of logins, each of which costs a slow hash."""
    metrics = send_request(
        cluster.members[0].client_url, "/metrics", Deadline.from_now(REQUEST_TIMEOUT)
    ).body.decode()
    return sum(
        int(line.split()[-1])
        for line in metrics.splitlines()
        if line.startswith("grpc_server_started_total") and '"Authenticate"' in line
    )


def _put_is_authorized(client: Any, value: str) -> bool:
    try:
        client.put("key", value)
    except grpc.RpcError:
        return False
    return True


@pytest.mark.parametrize("version", VERSIONS)
def test_a_client_survives_changes_of_authentication_and_password(
    version: str, tmp_path: Path
) -> None:
    """An outdated password fails with etcd's error, but does not cost a slow hash each time.

    `connect` creates a client for the user root, whose password stays "secret" throughout.
    """
    with etcd_cluster(version, 1, tmp_path / "etcd") as cluster, connect(cluster) as client:
        client.put("key", "without users")
        enable_users(version, endpoints(cluster), ROOT)
        client.put("key", "with users")
        set_password(cluster, "secret", "other")
        logins_before = _login_count(cluster)
        for _ in range(10):
            with pytest.raises(Exception, match="authentication failed"):
                client.put("key", "old password")
        assert _login_count(cluster) - logins_before < 5
        set_password(cluster, "other", "secret")
        until(lambda: _put_is_authorized(client, "right again"), "the password is accepted again")
        etcdctl(version, endpoints(cluster), "auth", "disable", user=ROOT)
        assert client.get("key")[0] == b"right again"
