"""Reseeds during network partitions, in which unreachable members may still be serving."""

import json
import time
from pathlib import Path

import pytest

from tests.end_to_end.clusters import RealCluster, running_cluster
from tests.end_to_end.commands import execute
from tests.end_to_end.networks import PortForwarder, move_to_network, other_network
from tests.end_to_end.reseeds import (
    QUICK_RESEED,
    RESEED_TIMEOUT,
    SHORT_AGENT_TIMEOUT,
    assert_reseed_guarantees,
    etcd_status,
    highest_acknowledged_revision,
    reseed_stage,
    suspended,
    wait_for_reseed,
)
from tests.end_to_end.stand import is_running, until
from tests.end_to_end.writer import Write, Writer, lost_revisions
from tests.support.real_etcd import REQUEST_TIMEOUT, binary, timeouts

pytestmark = pytest.mark.long

PARTITIONED = ("etcd-1", "etcd-2")


def test_only_the_timeout_policy_reseeds_while_the_majority_is_partitioned_away(
    tmp_path: Path,
) -> None:
    """etcd-1 and etcd-2 (PARTITIONED) restart in another network namespace, where they serve.

    The default policy starts no reseed.  The policy `timeout` does, and warns of a second cluster.
    That cluster is stopped when it returns, and the new cluster lacks its writes.
    """
    with (
        other_network() as namespace,
        running_cluster(tmp_path, QUICK_RESEED, mesos=SHORT_AGENT_TIMEOUT) as cluster,
    ):
        hosts = {name: cluster.members()[name]["hostname"] for name in PARTITIONED}
        survivor_pid = cluster.etcd_pid("etcd-3")
        with cluster.writing():
            for name, agent in hosts.items():
                cluster.stand.inject("agent/lose", agent=agent)
                move_to_network(cluster.sandbox(name), namespace)
            cluster.kill_etcds(*PARTITIONED)
            until(
                lambda: "second_cluster_possible" in cluster.scheduler.reasons(),
                "the policy blocks the reseed",
            )
        old_writer = Writer((), name="old")
        cluster.writers.append(old_writer)
        until(lambda: put_to_partitioned(cluster, namespace, old_writer), "the majority serves")

        time.sleep(2 * RESEED_TIMEOUT)
        assert "second_cluster_possible" in cluster.scheduler.reasons()
        assert (reseed_stage(cluster), cluster.stats()["generation"]) == (
            "",
            cluster.first_generation,
        )
        assert cluster.etcd_pid("etcd-3") == survivor_pid

        cluster.restart_scheduler("-reseed-policy=timeout")
        began = time.monotonic()
        until(
            lambda: "second_cluster_possible" in cluster.scheduler.reasons(),
            "the previous policy still applies",
        )
        # A flag changes nothing in an existing cluster.
        cluster.ctl("config", "set", "reseed-policy=timeout")
        report = wait_for_reseed(cluster)
        assert time.monotonic() - began >= RESEED_TIMEOUT
        assert not report["proven"]
        assert "A second cluster may have served" in report["text"]
        assert put_to_partitioned(cluster, namespace, old_writer)
        old_pids = [cluster.etcd_pid(name) for name in PARTITIONED]
        for agent in hosts.values():
            cluster.stand.inject("agent/return", agent=agent)
        until(lambda: not any(map(is_running, old_pids)), "the old members are stopped")
        assert not put_to_partitioned(cluster, namespace, old_writer, seconds=2)
        missing = assert_reseed_guarantees(cluster, report)
        assert {write.revision for write in old_writer.acknowledged} <= set(missing)


def put_to_partitioned(
    cluster: RealCluster,
    namespace: tuple[str, ...],
    old_writer: Writer,
    seconds: float = REQUEST_TIMEOUT,
) -> bool:
    """Write to the partitioned members, and return whether they acknowledged the write."""
    key = f"{old_writer.prefix}{len(old_writer.acknowledged)}"
    etcdctl = str(binary(cluster.version, "etcdctl"))
    endpoints = ",".join(cluster.urls[name] for name in PARTITIONED)
    command = (etcdctl, f"--endpoints={endpoints}", *timeouts(seconds), "put", key, key, "-w=json")
    result = execute(*namespace, *command)
    if result.returncode == 0:
        revision = json.loads(result.stdout)["header"]["revision"]
        old_writer.acknowledged.append(Write(revision, time.time(), key))
    return result.returncode == 0


def test_an_executor_that_does_not_confirm_stopping_etcd_is_shut_down(tmp_path: Path) -> None:
    """Three of five members die.

    etcd-4 lags, and the executor of etcd-5 is frozen.  The scheduler kills that executor, because
    it does not confirm the hold (the command to stop etcd).  etcd-5 has the newest data, so it is
    restarted and becomes the seed.
    """
    with running_cluster(tmp_path, QUICK_RESEED, size=5) as cluster:
        with cluster.writing("etcd-1", "etcd-2", "etcd-3", "etcd-5") as writer:
            frozen_pids = [cluster.executor_pid("etcd-5"), cluster.etcd_pid("etcd-5")]
            with suspended(cluster.etcd_pid("etcd-4")):
                min_revision = highest_acknowledged_revision(cluster) + 20
                until(
                    lambda: cluster.stats()["highest_revision"] > min_revision, "etcd-4 is behind"
                )
                # The other three are a quorum, and could acknowledge writes that etcd-5 never gets.
                writer.stop()
                url, last = cluster.urls["etcd-5"], highest_acknowledged_revision(cluster)
                until(
                    lambda: int(etcd_status(url)["header"]["revision"]) >= last,
                    "etcd-5 has every write",
                )
                with suspended(*frozen_pids):
                    cluster.destroy("etcd-1", "etcd-2", "etcd-3")
                    until(
                        lambda: "etcd-5" in cluster.members_with_reason("waiting_for_hold"),
                        "etcd-5's hold is pending",
                    )
                    until(
                        lambda: not any(map(is_running, frozen_pids)),
                        "etcd-5's processes are killed",
                    )
        # The first attempt is abandoned, because etcd-4 is older.
        until(lambda: "reseed_backoff" in cluster.scheduler.reasons(), "etcd-5 is restarted")
        until(
            lambda: reseed_stage(cluster) or cluster.stats()["cluster_reseeds"], "the next attempt"
        )
        report = wait_for_reseed(cluster)
        assert report["member"] == "etcd-5"
        missing_revisions = assert_reseed_guarantees(cluster, report)
        assert missing_revisions == []
        assert "etcd-4" not in cluster.members()


def test_a_scheduler_cut_off_from_four_of_five_members_does_not_reseed(tmp_path: Path) -> None:
    """The scheduler runs in another network namespace, and reaches only the forwarded addresses.

    It and Mesos lose four members, but the fifth reports a leader.  So no member is stopped, and
    the cluster is healthy again when the partition heals.
    """
    with (
        other_network() as namespace,
        running_cluster(tmp_path, QUICK_RESEED, size=5, mesos=SHORT_AGENT_TIMEOUT) as cluster,
    ):
        forwarder = PortForwarder(namespace)
        before = cluster.members()
        addresses = {name: url.removeprefix("http://") for name, url in cluster.urls.items()}
        pids = cluster.stand.etcd_pids(*before)
        cut_off = list(before)[:4]
        for address in (cluster.stand.master, *addresses.values()):
            forwarder.forward_inward(address)
        cluster.restart_scheduler(prefix=namespace)
        forwarder.forward_outward(cluster.scheduler.admin)
        try:
            cluster.wait_until_healthy()
            for name in cut_off:
                forwarder.stop_forwarding(addresses[name])
            until(
                lambda: "members_may_serve" in cluster.scheduler.reasons(),
                "the scheduler reaches only one member",
            )
            for name in cut_off:
                cluster.stand.inject("agent/lose", agent=before[name]["hostname"])
            until(
                lambda: "etcd-4" in cluster.members_with_reason("member_unreachable"),
                "Mesos cannot reach the four members",
            )
            with cluster.writing():
                time.sleep(2 * RESEED_TIMEOUT)
            stats = cluster.stats()
            # No reseed is in progress, no quorum loss is noted, and the cluster is still the first.
            assert (reseed_stage(cluster), stats["quorum_lost_at"], stats["generation"]) == (
                "",
                "",
                1,
            )
            for name in cut_off:
                cluster.stand.inject("agent/return", agent=before[name]["hostname"])
            # Reconnect Mesos first.  Once the scheduler sees a quorum again, it replaces members
            # that Mesos cannot reach.
            until(
                lambda: "member_unreachable" not in cluster.scheduler.reasons(),
                "Mesos reaches the four members",
            )
            for name in cut_off:
                forwarder.forward_inward(addresses[name])
            cluster.wait_until_healthy()
        finally:
            forwarder.stop_all()
        assert cluster.stand.etcd_pids(*before) == pids
        assert lost_revisions(cluster.writers, cluster.urls["etcd-1"]) == []
