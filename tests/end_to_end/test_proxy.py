"""Clients that know only the proxy's address keep working when members and masters change."""

import os
import signal
from contextlib import ExitStack
from pathlib import Path
from statistics import median

import pytest

from etcdmesos import discovery
from etcdmesos.adapters.etcd.gateway import Gateway
from tests.adapters.locator.servers import Server, master, scheduler, url_of
from tests.end_to_end.clusters import local_cluster
from tests.end_to_end.commands import ctl
from tests.end_to_end.proxies import Proxy, running_proxy, watching
from tests.end_to_end.schedulers import (
    FAST_PROBES,
    VERSION,
    Stand,
    running_stand,
    wait_until_healthy,
)
from tests.end_to_end.stand import (
    destroy_members,
    processes_below,
    state_after_startup,
    stats,
    until,
)
from tests.end_to_end.writer import KEY_PREFIX, Writer
from tests.local_mesos.embedded.scheduler import RawScheduler as BareScheduler
from tests.support.mesos_dns import srv_records
from tests.support.real_etcd import REQUEST_TIMEOUT, EtcdCluster, etcd_cluster

MAX_PAUSE, TYPICAL_LATENCY = 5.0, 0.25
"""Writes may pause for MAX_PAUSE seconds if a typical request takes at most TYPICAL_LATENCY.

On a slower machine, the limit grows in proportion.
"""


@pytest.mark.parametrize(
    ("version", "front"),
    [
        # This front tracks membership changes by itself.
        ("3.5.30", "grpc-proxy"),
        # These fronts are restarted when the members change.
        pytest.param("3.4.23", "grpc-proxy", marks=pytest.mark.long),
        pytest.param("3.5.30", "gateway", marks=pytest.mark.long),
    ],
)
def test_clients_keep_working_while_all_members_are_replaced(
    tmp_path: Path, version: str, front: str
) -> None:
    """Writes never pause for longer than 5 s (MAX_PAUSE), and watches miss no event.

    On a slow machine, the limit grows with the measured latency.
    """
    flags = (f"-front={front}", f"-data-dir={tmp_path}/proxy")
    with (
        local_cluster(tmp_path, FAST_PROBES, version=version) as cluster,
        running_proxy(cluster.stand.master, version, *flags) as proxy,
        running_proxy(cluster.stand.master, version, "-front=tcp") as tcp_proxy,
    ):
        proxy.put(f"{KEY_PREFIX}first", "first")
        members, latencies = list(cluster.members()), []
        tcp_proxy.put("key", "ready")
        watch_arguments = ("--prefix", KEY_PREFIX, "--rev=1")
        with (
            watching(proxy, tmp_path / "watch", *watch_arguments) as watch_log,
            watching(tcp_proxy, tmp_path / "tcp-watch", *watch_arguments) as tcp_watch_log,
        ):
            until(lambda: b"first" in watch_log.read_bytes(), "the watch has begun")
            with Writer([proxy.url], timeout=1.0, writes_per_connection=1) as writer:
                for name in members:
                    cluster.destroy(name)
                    cluster.wait_until_healthy(without=[name])
                    latencies.append(proxy.put("key", "timed"))
                writer.wait_for(1)
            last = f"{writer.acknowledged[-1].key}\n"
            until(lambda: last in watch_log.read_text(), "the watch has seen the last write")
            until(lambda: last in tcp_watch_log.read_text(), "the other watch has seen it, too")
            watched_keys = set(watch_log.read_text().split()) & set(
                tcp_watch_log.read_text().split()
            )
        assert [write for write in writer.acknowledged if write.key not in watched_keys] == []
        allowed = MAX_PAUSE * max(1.0, median(latencies) / TYPICAL_LATENCY)
        assert writer.longest_pause() < allowed, f"{writer.failures}\n{proxy.output_so_far()}"
        assert not set(members) & cluster.members().keys()
        _assert_srv_records(cluster.stand.master, cluster.scheduler.admin)
        assert proxy.output_so_far().count("-front=tcp is recommended: this front lacks") == 1
        assert proxy.end() == 0
        assert processes_below(tmp_path / "proxy") == []


def _assert_srv_records(master: str, admin: str) -> None:
    """Assert that the name that `etcd --discovery-srv` looks up has only the peer ports.

    With the client ports among them, etcd would form a cluster of twice the size.
    """
    records = srv_records(state_after_startup(master))
    members = stats(admin)["members"]
    peers = {(m["host"], m["rpcPort"]) for m in members}
    clients = {(m["host"], m["clientPort"]) for m in members}
    assert records == {
        "_etcd-server._tcp.etcd-default.mesos": peers,
        "_peer._etcd-server._tcp.etcd-default.mesos": peers,
        "_etcd-server._client.etcd-default.mesos": clients,
        "_client._etcd-server._client.etcd-default.mesos": clients,
    }


def _create_completed_framework(stand: Stand) -> None:
    """Register and tear down a framework that has the same name as the cluster's."""
    with BareScheduler(stand.master, name="etcd-mycluster") as framework:
        framework.call("TEARDOWN")
    until(lambda: stand.framework_ids("completed_frameworks"), "the framework is completed")


def test_each_proxy_stays_with_its_own_cluster_on_a_shared_master(tmp_path: Path) -> None:
    """Proxies start before the clusters exist, after a master failover, and with no scheduler.

    A completed framework with the same name must not mislead them.  Each cluster's key `who` holds
    its name.
    """
    version = "3.5.30"
    with running_stand(tmp_path) as stand:
        _create_completed_framework(stand)
        with (
            running_proxy(stand.master, version, "-cluster-name=mycluster") as my_proxy,
            running_proxy(stand.master, version, "-cluster-name=other") as other_proxy,
        ):
            my_proxy.daemon.wait_for_part("has no framework etcd-mycluster")
            first = stand.start_scheduler("-cluster-size=1")
            second = stand.start_scheduler(
                "-cluster-size=1", "-cluster-name=other", artifact_port=0
            )
            for name, proxy, daemon in (
                ("mycluster", my_proxy, first),
                ("other", other_proxy, second),
            ):
                wait_until_healthy(daemon)
                proxy.put("who", name)
            listed = ctl(f"-master={stand.master}", "clusters")
            assert [line.split()[:2] for line in listed.splitlines()[1:]] == [
                ["mycluster", "healthy"],
                ["other", "healthy"],
            ]
            assert (my_proxy.value("who"), other_proxy.value("who")) == ("mycluster", "other")

            stand.inject("master/failover")
            my_proxy.put("after", "failover")
            until(lambda: len(stand.framework_ids()) == 2, "both schedulers are back")
            with running_proxy(stand.master, version, "-cluster-name=mycluster") as late_proxy:
                late_proxy.put("after", "that")
                assert my_proxy.value("after") == "that"

            first.kill()
            second.kill()
            with running_proxy(
                stand.master, version, "-cluster-name=mycluster"
            ) as proxy_without_scheduler:
                assert proxy_without_scheduler.value("who") == "mycluster"
            other = discovery.discover(stand.master, "other")
            with discovery.connect(other) as client:
                assert client.get("who")[0] == b"other"
            assert (my_proxy.value("who"), other_proxy.value("who")) == ("mycluster", "other")
            assert [my_proxy.end(signal.SIGINT), other_proxy.end(signal.SIGTERM)] == [0, 0]


def test_clients_find_their_keys_through_the_proxy_after_a_reseed(tmp_path: Path) -> None:
    """Two of three members are destroyed, and both kinds of proxy follow the new cluster.

    The test does not check that the proxy waits, because the reseed may be too quick.
    """
    with (
        local_cluster(tmp_path, "-agents=3", FAST_PROBES) as cluster,
        running_proxy(cluster.stand.master, VERSION, "-front=grpc-proxy") as proxy,
        running_proxy(cluster.stand.master, VERSION) as tcp_proxy,
    ):
        admin = cluster.scheduler.admin
        proxy.put("key", "kept")
        assert tcp_proxy.value("key") == "kept"
        before = stats(admin)["cluster_id"]
        destroy_members(tmp_path, "etcd-1", "etcd-2")
        until(lambda: stats(admin)["cluster_id"] != before, "another cluster is announced")
        proxy.daemon.wait_for_part(f"cluster={stats(admin)['cluster_id']} ")
        until(lambda: proxy.value("key") == "kept", "the new cluster is served")
        proxy.put("key", "after")
        assert tcp_proxy.value("key") == "after"


def as_discovered(etcd: EtcdCluster) -> discovery.Cluster:
    """Describe a plain etcd cluster as discovery would."""
    return discovery.Cluster.of(Gateway(url_of(etcd), REQUEST_TIMEOUT).list_members())


def test_the_proxy_switches_to_a_reseeded_cluster_once_the_scheduler_reports_its_id(
    tmp_path: Path,
) -> None:
    """A fake master lists two healthy clusters, and a fake scheduler announces one of them.

    Once it announces the new cluster, no client reaches the old one, even if the scheduler then
    stops serving /stats.  The front is the etcd process to which the proxy's clients connect.
    """
    version, servers = "3.5.30", list[Server]()
    token = "--initial-cluster-token=generation-2"
    with (
        etcd_cluster(version, 1, tmp_path / "old") as old,
        etcd_cluster(version, 1, tmp_path / "new", token) as new,
        ExitStack() as cleanup,
    ):
        for cluster, value in ((old, "old"), (new, "new")):
            with discovery.connect(as_discovered(cluster)) as client:
                client.put("who", value)
        fake_scheduler = scheduler(servers, old)
        fake_master = master(servers, old, new)
        for server in servers:
            cleanup.callback(server.close)
        with running_proxy(
            fake_master.address,
            version,
            "-cluster-name=c",
            "-front=grpc-proxy",
            f"-admin-urls=http://{fake_scheduler.address}",
            f"-data-dir={tmp_path}/proxy",
        ) as proxy:
            until(lambda: proxy.value("who") == "old", "the old cluster is served")
            fake_scheduler.bodies["/stats"] = scheduler(servers, new).bodies["/stats"]
            cleanup.callback(servers[-1].close)
            until(lambda: proxy.value("who") == "new", "the new cluster is served")
            for _ in range(20):
                assert proxy.value("who") == "new"
            fake_scheduler.bodies.clear()
            proxy.daemon.wait_for_part("the cluster was replaced")
            assert proxy.value("who") == "new"
            _assert_front_is_restarted(proxy)
            _assert_front_dies_with_proxy(proxy, tmp_path / "proxy")
        assert "/state" not in fake_master.asked


def _assert_front_is_restarted(proxy: Proxy) -> None:
    """Kill the front, and wait until a new front serves."""
    pid = int(proxy.daemon.wait_for_part("front started").rpartition("pid=")[2])
    os.kill(pid, signal.SIGKILL)
    proxy.daemon.wait_for_part("the front exited with status -9")
    until(lambda: proxy.value("who") == "new", "another front serves")


def _assert_front_dies_with_proxy(proxy: Proxy, folder: Path) -> None:
    """Send SIGKILL to the proxy, and wait until its front has exited too."""
    assert processes_below(folder)
    proxy.end(signal.SIGKILL)
    until(lambda: processes_below(folder) == [], "the front dies, too")
