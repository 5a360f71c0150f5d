"""Clients that know only the proxy's address keep working when members and masters change."""

from __future__ import annotations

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
from tests.end_to_end.proxies import Proxy, proxy, watching
from tests.end_to_end.schedulers import PROBES, VERSION, Stand, healthy, stand
from tests.end_to_end.stand import destroy, processes_below, state_after_startup, stats, until
from tests.end_to_end.writer import PREFIX, Writer
from tests.local_mesos.embedded.scheduler import Scheduler as BareScheduler
from tests.support.mesos_dns import srv_records
from tests.support.real_etcd import PATIENCE, EtcdCluster, etcd_cluster

LONGEST, USUAL = 5.0, 0.25
"""Writes may pause for LONGEST seconds if a typical request takes at most USUAL seconds.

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
    """Writes never pause for longer than 5 s, and watches miss no event."""
    flags = (f"-front={front}", f"-data-dir={tmp_path}/proxy")
    with (
        local_cluster(tmp_path, PROBES, version=version) as here,
        proxy(here.stand.master, version, *flags) as through,
        proxy(here.stand.master, version, "-front=tcp") as tcp,
    ):
        through.put(f"{PREFIX}first", "first")
        members, usual = list(here.members()), []
        tcp.put("key", "ready")
        everything = ("--prefix", PREFIX, "--rev=1")
        with (
            watching(through, tmp_path / "watch", *everything) as seen,
            watching(tcp, tmp_path / "tcp-watch", *everything) as seen_by_tcp,
        ):
            until(lambda: b"first" in seen.read_bytes(), "the watch has begun")
            with Writer([through.url], timeout=1.0, writes_per_connection=1) as writer:
                for name in members:
                    here.destroy(name)
                    here.healthy(without=[name])
                    usual.append(through.put("key", "timed"))
                writer.wait_for(1)
            last = f"{writer.acknowledged[-1].key}\n"
            until(lambda: last in seen.read_text(), "the watch has seen the last write")
            until(lambda: last in seen_by_tcp.read_text(), "the other watch has seen it, too")
            shown = set(seen.read_text().split()) & set(seen_by_tcp.read_text().split())
        assert [write for write in writer.acknowledged if write.key not in shown] == []
        allowed = LONGEST * max(1.0, median(usual) / USUAL)
        assert writer.longest_pause() < allowed, f"{writer.failures}\n{through.said()}"
        assert not set(members) & here.members().keys()
        _assert_srv_records(here.stand.master, here.scheduler.admin)
        assert through.said().count("-front=tcp is recommended: this front lacks") == 1
        assert through.end() == 0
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


def _create_completed_framework(here: Stand) -> None:
    """Register and tear down a framework that has the same name as the cluster's."""
    with BareScheduler(here.master, name="etcd-mycluster") as theirs:
        theirs.call("TEARDOWN")
    until(lambda: here.frameworks("completed_frameworks"), "it is completed")


def test_each_proxy_stays_with_its_own_cluster_on_a_shared_master(tmp_path: Path) -> None:
    """This holds before the clusters exist, after a master failover, and without any scheduler."""
    version = "3.5.30"
    with stand(tmp_path) as here:
        _create_completed_framework(here)
        with (
            proxy(here.master, version, "-cluster-name=mycluster") as ours,
            proxy(here.master, version, "-cluster-name=other") as theirs,
        ):
            ours.daemon.wait_for_part("has no framework etcd-mycluster")
            first = here.scheduler("-cluster-size=1")
            second = here.scheduler("-cluster-size=1", "-cluster-name=other", artifact_port=0)
            for name, through, scheduler in (
                ("mycluster", ours, first),
                ("other", theirs, second),
            ):
                healthy(scheduler)
                through.put("who", name)
            listed = ctl(f"-master={here.master}", "clusters")
            assert [line.split()[:2] for line in listed.splitlines()[1:]] == [
                ["mycluster", "healthy"],
                ["other", "healthy"],
            ]
            assert (ours.value("who"), theirs.value("who")) == ("mycluster", "other")

            here.inject("master/failover")
            ours.put("after", "failover")
            until(lambda: len(here.frameworks()) == 2, "both schedulers are back")
            with proxy(here.master, version, "-cluster-name=mycluster") as late:
                late.put("after", "that")
                assert ours.value("after") == "that"

            first.kill()
            second.kill()
            with proxy(here.master, version, "-cluster-name=mycluster") as alone:
                assert alone.value("who") == "mycluster"
            other = discovery.discover(here.master, "other")
            with discovery.connect(other) as client:
                assert client.get("who")[0] == b"other"
            assert (ours.value("who"), theirs.value("who")) == ("mycluster", "other")
            assert [ours.end(signal.SIGINT), theirs.end(signal.SIGTERM)] == [0, 0]


def test_clients_find_their_keys_through_the_proxy_after_a_reseed(tmp_path: Path) -> None:
    """The test does not check that the proxy waits, because the reseed may be too quick."""
    with (
        local_cluster(tmp_path, "-agents=3", PROBES) as here,
        proxy(here.stand.master, VERSION) as through,
        proxy(here.stand.master, VERSION, "-front=tcp") as tcp,
    ):
        admin = here.scheduler.admin
        through.put("key", "kept")
        assert tcp.value("key") == "kept"
        before = stats(admin)["cluster_id"]
        destroy(tmp_path, "etcd-1", "etcd-2")
        until(lambda: stats(admin)["cluster_id"] != before, "another cluster is announced")
        through.daemon.wait_for_part(f"cluster={stats(admin)['cluster_id']} ")
        until(lambda: through.value("key") == "kept", "the new cluster is served")
        through.put("key", "after")
        assert tcp.value("key") == "after"


def found(etcd: EtcdCluster) -> discovery.Cluster:
    return discovery.Cluster.of(Gateway(url_of(etcd), PATIENCE).list_members())


def test_the_proxy_switches_to_a_reseeded_cluster_once_the_scheduler_reports_its_id(
    tmp_path: Path,
) -> None:
    """After the scheduler announces a new cluster ID, no client reaches the old members, although
    they are still healthy."""
    version, servers = "3.5.30", list[Server]()
    token = "--initial-cluster-token=generation-2"
    with (
        etcd_cluster(version, 1, tmp_path / "old") as old,
        etcd_cluster(version, 1, tmp_path / "new", token) as new,
        ExitStack() as closing,
    ):
        for cluster, value in ((old, "old"), (new, "new")):
            with discovery.connect(found(cluster)) as client:
                client.put("who", value)
        word = scheduler(servers, old)
        at = master(servers, old, new)
        for server in servers:
            closing.callback(server.close)
        with proxy(
            at.address,
            version,
            "-cluster-name=c",
            f"-admin-urls=http://{word.address}",
            f"-data-dir={tmp_path}/proxy",
        ) as through:
            until(lambda: through.value("who") == "old", "the old one is served")
            word.bodies["/stats"] = scheduler(servers, new).bodies["/stats"]
            closing.callback(servers[-1].close)
            until(lambda: through.value("who") == "new", "the new one is served")
            for _ in range(20):
                assert through.value("who") == "new"
            word.bodies.clear()
            through.daemon.wait_for_part("the cluster was replaced")
            assert through.value("who") == "new"
            _check_front_is_restarted(through)
            _check_front_dies_with_proxy(through, tmp_path / "proxy")
        assert "/state" not in at.asked


def _check_front_is_restarted(through: Proxy) -> None:
    """Kill the front, and wait until a new front serves."""
    pid = int(through.daemon.wait_for_part("front started").rpartition("pid=")[2])
    os.kill(pid, signal.SIGKILL)
    through.daemon.wait_for_part("the front exited with status -9")
    until(lambda: through.value("who") == "new", "another front serves")


def _check_front_dies_with_proxy(through: Proxy, folder: Path) -> None:
    """Send SIGKILL to the proxy, and wait until its front has exited too."""
    assert processes_below(folder)
    through.end(signal.SIGKILL)
    until(lambda: processes_below(folder) == [], "the front dies, too")
