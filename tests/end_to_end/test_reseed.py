"""After the loss of a majority, the best survivor seeds a new cluster.

Acknowledged writes may be missing only as the reseed's report says.  In every test, a client writes
until the quorum is lost, and remembers what was acknowledged.
"""

import time
from contextlib import suppress
from pathlib import Path

import pytest

from tests.end_to_end.clusters import running_cluster
from tests.end_to_end.commands import ctl
from tests.end_to_end.json_api import call, keys, put
from tests.end_to_end.reseeds import (
    QUICK_RESEED,
    RESEED_TIMEOUT,
    SHORT_AGENT_TIMEOUT,
    assert_reseed_guarantees,
    highest_acknowledged_revision,
    reseed_stage,
    suspended,
    wait_for_reseed,
)
from tests.end_to_end.schedulers import listed_voters, poll_without_pause
from tests.end_to_end.stand import get, is_running, processes_below, until
from tests.end_to_end.writer import lost_revisions
from tests.support.waiting import LIMIT

BY_TIMEOUT = (QUICK_RESEED, "-reseed-policy=timeout")


@pytest.mark.parametrize("version", ["3.4.23", pytest.param("3.5.30", marks=pytest.mark.long)])
def test_losing_two_of_three_members_reseeds_from_the_survivor(
    tmp_path: Path, version: str
) -> None:
    """The deaths prove the quorum loss, so the reseed starts at once.

    The cluster gets a new ID, the history has the reseed, and the survivor's old data is kept
    aside.
    """
    with running_cluster(tmp_path, QUICK_RESEED, version=version) as cluster:
        before = cluster.stats()
        assert "quorum is not lost" in ctl(
            f"-admin={cluster.scheduler.admin}", "reseed", "-dry-run=true", status=1
        )
        with cluster.writing():
            cluster.destroy("etcd-1", "etcd-2")
        report = wait_for_reseed(cluster)
        # `proven` means that no second cluster can be serving.
        assert (report["member"], report["proven"], report["by_operator"]) == (
            "etcd-3",
            True,
            False,
        )
        assert report["bump"] >= 10**9
        # Only writes after the survivor's revision may be missing.
        assert_reseed_guarantees(cluster, report)
        after = cluster.stats()
        assert after["cluster_id"] != before["cluster_id"]
        assert after["cluster_reseeds"] == 1
        assert f"aside/etcd-3-{report['generation']}" in after["kept"]["etcd-3"]
        assert "reseeded from etcd-3" in cluster.ctl("events")
        assert get(cluster.scheduler.admin, "/healthz")[0] == 200


@pytest.mark.long
@pytest.mark.parametrize("version", ["3.4.23", "3.5.30"])
def test_losing_four_of_five_members_reseeds_and_regrows_to_five(
    tmp_path: Path, version: str
) -> None:
    """The cluster keeps the survivor's data, and the writes that arrive while it regrows."""
    with running_cluster(tmp_path, QUICK_RESEED, size=5, version=version) as cluster:
        gone = ["etcd-1", "etcd-2", "etcd-4", "etcd-5"]
        with cluster.writing():
            cluster.destroy(*gone)
            report = wait_for_reseed(cluster)
            assert (report["member"], report["proven"]) == ("etcd-3", True)
            stats = cluster.wait_until_healthy()
        assert_reseed_guarantees(cluster, report)
        assert stats["cluster_reseeds"] == 1
        assert len(stats["members"]) == 5
        assert not set(gone) & set(cluster.members())
        assert listed_voters(cluster.stand, cluster.scheduler) == sorted(cluster.members())


@pytest.mark.long
def test_a_reseed_works_from_a_survivor_that_was_restarted_without_quorum(tmp_path: Path) -> None:
    """An etcd that restarts without a quorum serves no client, so it gives no live snapshot.

    The reseed uses a copy of its data instead.  Only writes after its revision may be missing.
    """
    with running_cluster(tmp_path, QUICK_RESEED) as cluster:
        scheduler_pid = cluster.scheduler.daemon.process.pid
        with cluster.writing(), suspended(scheduler_pid):
            cluster.destroy("etcd-1", "etcd-2")
            etcd_pid = cluster.etcd_pid("etcd-3")
            cluster.kill_etcds("etcd-3")
            until(lambda: cluster.has_restarted("etcd-3", etcd_pid), "etcd-3 restarts in place")
        report = wait_for_reseed(cluster)
        assert report["member"] == "etcd-3"
        assert_reseed_guarantees(cluster, report)


@pytest.mark.long
def test_a_reseed_works_from_a_survivor_whose_database_is_full(tmp_path: Path) -> None:
    """The survivor has raised NOSPACE, so it rejects writes but still gives a snapshot.

    The new cluster inherits the alarm, which the operator must disarm.
    """
    with running_cluster(
        tmp_path, QUICK_RESEED, "-etcd-option=quota-backend-bytes=2000000"
    ) as cluster:
        with cluster.writing():
            fill_database(cluster.urls["etcd-3"])
        until(
            lambda: any(f["name"] == "nospace" for f in cluster.stats()["findings"]),
            "NOSPACE is reported",
        )
        cluster.destroy("etcd-1", "etcd-2")
        report = wait_for_reseed(cluster)
        url = cluster.members()["etcd-3"]["clientURL"]
        with pytest.raises(OSError, match="space exceeded"):
            put(url, "more", "than there is")
        until(
            lambda: "NOSPACE" in get(cluster.scheduler.admin, "/healthz")[1],
            "/healthz names the alarm",
        )
        clear_nospace(url)
        assert_reseed_guarantees(cluster, report)


def fill_database(client_url: str) -> None:
    """Write until etcd rejects a write."""
    with suppress(ConnectionError):
        for _ in range(100):
            put(client_url, "big", "x" * 100_000)
        raise AssertionError("etcd rejected no write")


def clear_nospace(client_url: str) -> None:
    """Defragment and disarm all alarms.  The revision bump has already compacted the history."""
    call(client_url, "/v3/maintenance/defragment", {})
    for alarm in call(client_url, "/v3/maintenance/alarm", {}).get("alarms", ()):
        call(client_url, "/v3/maintenance/alarm", {"action": "DEACTIVATE", **alarm})


@pytest.mark.long
def test_a_reseed_uses_a_survivor_with_older_data_only_if_the_operator_names_it(
    tmp_path: Path,
) -> None:
    """etcd-4 and etcd-5 survive.

    etcd-4 has the newest data, but a file blocks its reseed folder.  The scheduler uses etcd-5 only
    on request, and reports that writes are missing.
    """
    with running_cluster(tmp_path, QUICK_RESEED, size=5) as cluster:
        (cluster.sandbox("etcd-4") / "reseed").write_text("where a folder has to be")
        with cluster.writing("etcd-1", "etcd-2", "etcd-3", "etcd-4") as writer:
            # The others keep a quorum without etcd-5, which is suspended until it is held.
            with suspended(cluster.etcd_pid("etcd-5")):
                min_revision = highest_acknowledged_revision(cluster) + 20
                until(
                    lambda: cluster.stats()["highest_revision"] > min_revision, "etcd-5 is behind"
                )
                cluster.destroy("etcd-1", "etcd-2", "etcd-3")
                writer.stop()
                until(
                    lambda: "etcd-4 has revision" in cluster.stats()["why"],
                    "the reseed from etcd-5 is blocked",
                )
        assert cluster.stats()["cluster_reseeds"] == 0
        cluster.ctl("reseed", "-member=etcd-5", "-yes")
        report = wait_for_reseed(cluster)
        assert report["member"] == "etcd-5"
        assert "etcd-4 could not be copied" in cluster.ctl("events")
        missing_revisions = assert_reseed_guarantees(cluster, report)
        assert missing_revisions
        assert report["highest_revision"] > report["revision"]
        until(lambda: "etcd-4" not in cluster.members(), "etcd-4 is no longer a member")


def test_a_reseed_is_cancelled_if_the_unreachable_majority_reconnects_in_time(
    tmp_path: Path,
) -> None:
    """Three of five members are cut off, so the scheduler starts to hold (stop) the two survivors.

    The three return before etcd-4 has confirmed its hold.  The holds are released, and the same
    members serve the same cluster again.
    """
    with running_cluster(tmp_path, *BY_TIMEOUT, size=5, mesos=SHORT_AGENT_TIMEOUT) as cluster:
        before, lost = cluster.members(), ["etcd-1", "etcd-2", "etcd-3"]
        agents = [before[name]["hostname"] for name in lost]
        majority_pids = [cluster.etcd_pid(name) for name in lost]
        held_pid = cluster.etcd_pid("etcd-5")
        with cluster.writing() as writer:
            # While its executor is suspended, etcd-4 cannot confirm the hold.
            with suspended(cluster.etcd_pid("etcd-4"), cluster.executor_pid("etcd-4")):
                with suspended(*majority_pids):
                    for agent in agents:
                        cluster.stand.inject("agent/lose", agent=agent)
                    until(lambda: not is_running(held_pid), "etcd-5 is held", 0.01)
                    writer.stop()
                    assert reseed_stage(cluster) == "holding"
                for agent in agents:
                    cluster.stand.inject("agent/return", agent=agent)
                poll_without_pause(
                    lambda: reseed_stage(cluster) in ("releasing", ""), "the hold is released"
                )
        cluster.wait_until_healthy()
        assert cluster.stats()["cluster_reseeds"] == 0
        kept = [(m["name"], m["id"], m["task"]) for m in cluster.members().values()]
        assert kept == [(m["name"], m["id"], m["task"]) for m in before.values()]
        assert lost_revisions(cluster.writers, cluster.urls["etcd-5"]) == []


@pytest.mark.long
def test_an_unreachable_majority_that_returns_after_a_reseed_is_stopped(tmp_path: Path) -> None:
    """The reseed starts after the timeout, once Mesos has marked the agents unreachable.

    No later write to the old members reaches the new cluster.
    """
    with running_cluster(tmp_path, *BY_TIMEOUT, mesos=SHORT_AGENT_TIMEOUT) as cluster:
        hosts = {name: cluster.members()[name]["hostname"] for name in ("etcd-1", "etcd-2")}
        etcd_pids = [cluster.etcd_pid(name) for name in hosts]
        with cluster.writing() as writer:
            with suspended(*etcd_pids, *(cluster.executor_pid(name) for name in hosts)):
                began = time.monotonic()
                # One host is cut off, and the other is suspended.
                cluster.stand.inject("agent/lose", agent=hosts["etcd-1"])
                cluster.stand.inject("agent/pause", agent=hosts["etcd-2"])
                writer.stop()
                report = wait_for_reseed(cluster)
                assert time.monotonic() - began >= RESEED_TIMEOUT
                # The scheduler could not prove that the old majority had stopped.
                assert not report["proven"]
                assert "A second cluster may have served" in report["text"]
            with cluster.writing(*hosts, name="old") as old_cluster_writer:
                for agent in hosts.values():
                    cluster.stand.inject("agent/return", agent=agent)
                until(lambda: not any(map(is_running, etcd_pids)), "the old members are stopped")
        assert not set(hosts) & set(cluster.members())
        cluster.writers.remove(old_cluster_writer)
        assert_reseed_guarantees(cluster, report)
        url = cluster.members()["etcd-3"]["clientURL"]
        assert keys(url, old_cluster_writer.prefix) == {}


def test_a_cluster_is_lost_only_when_all_its_data_is_gone(tmp_path: Path) -> None:
    """Killed etcds restart in place, and killed executors restart in new tasks with their data.

    Only the loss of all disks makes the cluster `lost`, and no empty cluster is bootstrapped.
    """
    with running_cluster(tmp_path, f"-reseed-timeout={LIMIT:g}") as cluster:
        before = cluster.stats()
        with cluster.writing():
            cluster.kill_etcds("etcd-1", "etcd-2", "etcd-3")
            # The outage may end before the next poll, so look for it in the events.
            until(
                lambda: "healthy -> degraded" in cluster.ctl("events"),
                "the outage is in the events",
            )
            cluster.wait_until_healthy()
            cluster.kill_executors("etcd-1", "etcd-2", "etcd-3")
            # etcd-3-2 is the second task of etcd-3.
            until(
                lambda: "etcd-3-2 on agent" in cluster.ctl("events"),
                "all members are launched again",
            )
            cluster.wait_until_healthy()
        after = cluster.stats()
        assert (after["cluster_id"], after["cluster_reseeds"]) == (before["cluster_id"], 0)
        assert lost_revisions(cluster.writers, after["members"][0]["clientURL"]) == []
        cluster.destroy(*cluster.members())
        until(lambda: cluster.stats()["phase"] == "lost", "the cluster is lost")
        # Give the scheduler time to bootstrap an empty cluster by mistake.
        time.sleep(2.0)
        assert cluster.stats()["phase"] == "lost"
        assert sorted(cluster.members_with_reason("data_gone")) == sorted(cluster.members())
        assert cluster.stats()["generation"] == before["generation"]
        assert not [line for line in processes_below(tmp_path) if "--name=etcd-" in line]
