"""The library's client, whatever becomes of the member that it speaks to and of its token, with
real etcds."""

from __future__ import annotations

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
from etcdmesos.adapters.certificates.identity import Identity
from etcdmesos.adapters.etcd.client import cluster_client, list_members
from etcdmesos.adapters.etcd.gateway import Gateway
from etcdmesos.adapters.etcd.http import Deadline, send_request
from etcdmesos.adapters.etcd.user import EtcdUser
from tests.support.real_etcd import (
    PATIENCE,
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
FORGOTTEN_AFTER = 2
"""Seconds without use, in place of 300."""


@pytest.fixture(scope="module")
def etcd(tmp_path_factory: pytest.TempPathFactory) -> Iterator[EtcdCluster]:
    """Three members that soon forget a token."""
    option = f"--auth-token-ttl={FORGOTTEN_AFTER}"
    with etcd_cluster(VERSIONS[-1], 3, tmp_path_factory.mktemp("etcd"), option) as cluster:
        enable_users(cluster.version, urls(cluster), ROOT)
        yield cluster


def urls(cluster: EtcdCluster) -> str:
    return ",".join(member.client_url for member in cluster.members)


def client(cluster: EtcdCluster, user: str = ROOT) -> Any:
    return cluster_client(urls(cluster).split(","), PATIENCE, *user.split(":"))


def forgotten() -> None:
    time.sleep(2 * FORGOTTEN_AFTER + 1)  # etcd looks once a second, and tells nobody


def test_a_client_outlives_its_token(etcd: EtcdCluster) -> None:
    """Requests, leases, and watches beside one that was begun with the old one."""
    with client(etcd) as ours:
        lease = ours.lease(60)
        forgotten()
        assert lease.refresh()[0].TTL == 60
        events, _ = ours.watch("first")
        ours.put("first", "1")
        assert next(events).value == b"1"
        forgotten()
        events, _ = ours.watch("second")
        ours.put("second", "2")
        assert next(events).value == b"2"


def test_a_lock_is_waited_for(etcd: EtcdCluster) -> None:
    """Until who holds it lets it go, or for as long as one likes; no lease is left of that."""
    with client(etcd) as ours, client(etcd) as theirs, ThreadPoolExecutor(1) as thread:
        held, wanted = ours.lock("lock"), theirs.lock("lock")
        assert held.acquire()
        assert not wanted.acquire(timeout=0.5)
        waits = thread.submit(wanted.acquire, timeout=None)
        time.sleep(0.5)
        assert not waits.done()
        assert held.release()
        assert waits.result(PATIENCE)
        assert (held.is_acquired(), wanted.is_acquired()) == (False, True)
        assert wanted.refresh()[0].TTL == 60


def test_two_are_never_inside(etcd: EtcdCluster) -> None:
    """Not even after the 10 s for which `acquire` waits by default."""

    def enter() -> bool:
        with client(etcd) as theirs, theirs.lock("room") as wanted:
            return bool(wanted.is_acquired())

    with client(etcd) as ours, ThreadPoolExecutor(1) as thread:
        with ours.lock("room"):
            waits = thread.submit(enter)
            with pytest.raises(TimeoutError):
                waits.result(12.0)
        assert waits.result(PATIENCE)


def test_a_busy_client_goes_over_to_another_member(etcd: EtcdCluster) -> None:
    """Its token was in use there alone where it was; the others have forgotten it."""
    with client(etcd) as ours:
        until_then = time.monotonic() + 2 * FORGOTTEN_AFTER + 1
        while time.monotonic() < until_then:
            ours.put("key", "before")
        first = etcd.members[0]
        first.kill()
        until(lambda: written(ours), "another member takes it")
        first.start(",".join(f"{m.name}={m.peer_url}" for m in etcd.members), options=etcd.options)
        until(first.leader, "it is back")


def test_a_member_that_answers_nothing_any_more_is_left(etcd: EtcdCluster) -> None:
    """No connection is closed when a machine loses its power.  It takes some 15 s; gRPC would wait
    for over a minute."""
    with client(etcd) as ours:
        ours.put("key", "before")
        first, stopped = etcd.members[0], time.monotonic()
        first.signal(signal.SIGSTOP)
        try:
            until(lambda: written(ours), "another member takes it")
            assert time.monotonic() - stopped < 45
        finally:
            first.signal(signal.SIGCONT)


@pytest.mark.parametrize("version", VERSIONS)
def test_a_member_that_is_cut_off_from_the_others_is_left(version: str, tmp_path: Path) -> None:
    """It answers pings, but no requests, renews no lease, and its watches would be silent for as
    long.  (The other one is of another cluster here, which a client does not see.)"""
    with etcd_cluster(version, 2, tmp_path / "a") as apart, etcd_cluster(version, 1, tmp_path) as b:
        urls = [apart.members[0].client_url, b.members[0].client_url]
        with cluster_client(urls, PATIENCE) as ours, cluster_client(urls, PATIENCE) as renewing:
            events, _ = ours.watch("key")
            ours.put("key", "before")
            renewing.get("key")
            apart.members[1].kill()
            with pytest.raises(discovery.etcd3.exceptions.ConnectionFailedError):
                list(events)
            ours.put("key", "after")
            events, _ = ours.watch("key", start_revision=1)
            assert next(events).value == b"after"
            lease = ours.lease(60)
            [renewed] = renewing.refresh_lease(lease.id)
            assert renewed.TTL == 60


def test_a_write_waits_for_a_leader(tmp_path: Path) -> None:
    """Where no member knows one, as during an election, etcd keeps it until there is one."""
    with etcd_cluster(VERSIONS[-1], 2, tmp_path) as cluster:
        with cluster_client(urls(cluster).split(","), PATIENCE) as ours:
            ours.put("key", "before")
            first, second = cluster.members
            second.kill()
            until(lambda: not first.status().leader, "there is no leader")
            second.start(",".join(f"{m.name}={m.peer_url}" for m in cluster.members))
            ours.put("key", "after")


def test_a_client_that_watches_does_nothing_while_no_member_answers(tmp_path: Path) -> None:
    """It would ask hundreds of times a second."""
    with etcd_cluster(VERSIONS[-1], 1, tmp_path) as cluster:
        with cluster_client([cluster.members[0].client_url], PATIENCE) as ours:
            events, _ = ours.watch("key")
            cluster.members[0].kill()
            with pytest.raises(discovery.etcd3.exceptions.ConnectionFailedError):
                list(events)
            began = time.process_time()
            time.sleep(2)
            assert time.process_time() - began < 0.05
        until(lambda: not _watching(), "its thread ends with it")


def _watching() -> bool:
    return any(one.name.startswith("etcd3_watch") for one in threading.enumerate())


def written(ours: Any) -> bool:
    """A member that is just gone may have had the request: then python-etcd3 says so."""
    try:
        ours.put("key", "after")
    except discovery.etcd3.Etcd3Exception:
        return False
    return True


def test_a_member_that_has_no_ipv4_address_lists_the_others(tmp_path: Path) -> None:
    """As one from outside may have none."""
    with etcd_cluster(VERSIONS[-1], 0, tmp_path) as cluster:
        member = EtcdProcess(VERSIONS[-1], "m", tmp_path)
        cluster.members.append(member)
        member.client_url = member.client_url.replace("127.0.0.1", "[::1]")
        member.start(f"m={member.peer_url}")
        until(member.leader, "it serves")
        listed = list_members(member.client_url, PATIENCE, lambda: Identity(authorities=b""))
        assert [one.name for one in listed.members] == ["m"]


def test_who_may_not_watch_is_told(etcd: EtcdCluster) -> None:
    """It would look like a key that nobody changes."""
    etcdctl(etcd.version, urls(etcd), "user", "add", "app:pw", user=ROOT)
    with client(etcd, "app:pw") as theirs, pytest.raises(Exception, match="permission denied"):
        theirs.watch("key")


def set_password(cluster: EtcdCluster, old: str, new: str) -> None:
    url = cluster.members[0].client_url
    root = EtcdUser(lambda: ("root", old))
    change = {"name": "root", "password": new}
    Gateway(url, PATIENCE, root).call("/v3/auth/user/changepw", change)


def _logins(cluster: EtcdCluster) -> int:
    """How many times etcd had to compute a slow hash."""
    said = send_request(
        cluster.members[0].client_url, "/metrics", Deadline.from_now(PATIENCE)
    ).body.decode()
    return sum(
        int(line.split()[-1])
        for line in said.splitlines()
        if line.startswith("grpc_server_started_total") and '"Authenticate"' in line
    )


def _takes(ours: Any, value: str) -> bool:
    try:
        ours.put("key", value)
    except grpc.RpcError:
        return False
    return True


@pytest.mark.parametrize("version", VERSIONS)
def test_users_passwords_and_clients_change(version: str, tmp_path: Path) -> None:
    """One that gave its user before there were any goes on; a changed password is refused in
    etcd's words, without costing it a slow hash each time, and one that is right again taken."""
    with etcd_cluster(version, 1, tmp_path / "etcd") as cluster, client(cluster) as ours:
        ours.put("key", "without users")
        enable_users(version, urls(cluster), ROOT)
        ours.put("key", "with users")
        set_password(cluster, "secret", "other")
        asked = _logins(cluster)
        for _ in range(10):
            with pytest.raises(Exception, match="authentication failed"):
                ours.put("key", "old password")
        assert _logins(cluster) - asked < 5
        set_password(cluster, "other", "secret")
        until(lambda: _takes(ours, "right again"), "it is taken")
        etcdctl(version, urls(cluster), "auth", "disable", user=ROOT)
        assert ours.get("key")[0] == b"right again"
