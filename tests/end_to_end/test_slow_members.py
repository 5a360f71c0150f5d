"""A leader's disk or process becomes slow.  The cluster has TLS and users."""

import re
import time
from pathlib import Path

import pytest

from etcdmesos.cluster.membership.slow_members import REPLACE_AFTER_SECONDS
from tests.end_to_end.clusters import local_cluster
from tests.end_to_end.credentials import CHEAP_LOGINS, user_flag
from tests.end_to_end.proxies import running_proxy
from tests.end_to_end.stand import etcd_process, get, until
from tests.end_to_end.writer import Writer, connect_client
from tests.support.gray_failures import slow_disk, slow_disk_blocker, starved
from tests.support.real_etcd import REQUEST_TIMEOUT, VERSIONS


@pytest.mark.long
@pytest.mark.parametrize("version", VERSIONS)
def test_leadership_moves_away_from_a_slow_disk(version: str, tmp_path: Path) -> None:
    """The finding names the member and its latency, and clears when the disk recovers."""
    if blocker := slow_disk_blocker():
        pytest.skip(blocker)
    with local_cluster(
        tmp_path, "-agents=3", "-tls", user_flag(tmp_path), version=version
    ) as cluster:
        cluster.enable_users()
        leader = until(lambda: cluster.stats()["leader"], "there is a leader")

        def slow_disk_findings() -> dict[str, str]:
            findings = cluster.stats()["findings"]
            return {
                finding["member"]: finding["text"]
                for finding in findings
                if finding["name"] == "slow_disk"
            }

        def latency(member: str) -> float:
            series = rf'^etcd_mesos_member_fsync_seconds{{.*member="{member}"}} (\S+)$'
            values = re.findall(series, get(cluster.scheduler.admin, "/metrics")[1], re.MULTILINE)
            return float(values[0]) if values else 0.0

        with slow_disk(etcd_process(tmp_path, leader)):
            until(lambda: latency(leader), "the latency is measured")
            texts = until(slow_disk_findings, "the disk is reported")
            assert list(texts) == [leader]
            assert re.fullmatch(rf"the disk of {leader} on .* takes \d+ ms", texts[leader])
            until(lambda: cluster.stats()["leader"] not in ("", leader), "another member leads")
            assert "because the leader's disk is slow" in cluster.ctl("events")
            until(
                lambda: cluster.stats()["phase"] == "healthy", "all members follow the new leader"
            )
        until(lambda: not slow_disk_findings(), "the finding clears")
        # Only the three initial members were ever launched, so none was replaced.
        assert cluster.stats()["launched_servers"] == 3


def serving_member(client):
    """Write a key, and return the ID of the member that answered."""
    return f"{client.put('key', 'value').header.member_id:016x}"


def client_of_member(url, user, member_id):
    """Return a client that has logged in through the proxy, and is connected to this member."""

    def connect():
        client = connect_client([url], user)
        return client if serving_member(client) == member_id else client.close()

    return until(connect, "the proxy chooses that member")


@pytest.mark.long
@pytest.mark.timeout(3 * REPLACE_AFTER_SECONDS)
def test_clients_move_off_a_cpu_starved_etcd_leader_and_the_scheduler_replaces_it(tmp_path):
    """The leader runs for only a tenth of the time, so it loses its leadership and its clients.

    It is replaced after REPLACE_AFTER_SECONDS.  The client logs in only once, so its token must
    also work on another member.
    """
    flags = "-agents=4", "-tls", user_flag(tmp_path), CHEAP_LOGINS
    with (
        local_cluster(tmp_path, *flags) as cluster,
        running_proxy(
            cluster.stand.master,
            cluster.version,
            f"-cluster-name={cluster.name}",
            "-front=tcp",
            *cluster.tls.client_flags,
        ) as front,
    ):
        cluster.enable_users()
        leader = until(lambda: cluster.stats()["leader"], "there is a leader")
        leader_id = cluster.members()[leader]["id"]
        with (
            client_of_member(front.url, cluster.user, leader_id) as client,
            starved(cluster.etcd_pid(leader)),
        ):
            until(lambda: cluster.stats()["leader"] not in ("", leader), "another member leads")
            due_at = time.monotonic() + REPLACE_AFTER_SECONDS
            until(lambda: serving_member(client) != leader_id, "the client has moved")

            with Writer([front.url], cluster.user, timeout=REQUEST_TIMEOUT) as writer:
                while time.monotonic() < due_at:
                    writer.wait_for(20)
                    assert serving_member(client) != leader_id
                stats = cluster.wait_until_healthy(without=[leader])
            assert (writer.failures, writer.missing(client)) == ([], [])
        # The three initial members and one replacement were launched, without a reseed.
        assert (stats["launched_servers"], stats["generation"]) == (4, cluster.first_generation)
        assert "because the leader is slow" in cluster.ctl("events")
