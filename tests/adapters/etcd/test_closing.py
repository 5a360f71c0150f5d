"""The closing alarm on real etcd."""

from pathlib import Path

import pytest

from etcdmesos.adapters.etcd.closing import allow_writes, stop_writes
from etcdmesos.adapters.etcd.gateway import Gateway, GatewayError
from etcdmesos.cluster.queries.closing_alarm import closing_alarm
from tests.support.real_etcd import (
    REQUEST_TIMEOUT,
    VERSIONS,
    EtcdCluster,
    EtcdProcess,
    etcd_cluster,
)
from tests.support.waiting import until

pytestmark = [pytest.mark.real, pytest.mark.parametrize("version", VERSIONS)]

KEY = {"key": "a2V5"}


def restart(cluster: EtcdCluster, member: EtcdProcess) -> Gateway:
    """Restart `member`, and return its gateway once it has applied all committed entries."""
    member.kill()
    initial = ",".join(f"{peer.name}={peer.peer_url}" for peer in cluster.members)
    member.start(initial, options=cluster.options)
    gateway = Gateway(member.client_url, REQUEST_TIMEOUT)
    until(lambda: gateway.call("/v3/kv/range", KEY), "the member serves", ignoring=(GatewayError,))
    return gateway


def test_a_member_that_was_down_when_the_cluster_became_read_only_rejects_all_writes(
    version: str, tmp_path: Path
) -> None:
    """`stop_writes` raises a CORRUPT alarm with a made-up member ID, so etcd rejects all writes.

    The stopped member learns of the alarm from the raft log when it restarts.
    """
    with etcd_cluster(version, 3, tmp_path) as cluster:
        leader = cluster.leading()
        stopped = next(member for member in cluster.members if member is not leader)
        gateway = Gateway(leader.client_url, REQUEST_TIMEOUT)
        stopped.kill()
        lease = gateway.call("/v3/lease/grant", {"TTL": 600})["ID"]
        last_revision = gateway.call("/v3/kv/put", {**KEY, "lease": lease})["header"]["revision"]
        alarm = closing_alarm(gateway.status().cluster_id)
        assert stop_writes(gateway, alarm).revision == int(last_revision)

        restarted = restart(cluster, stopped)
        for path, request in (
            ("/v3/kv/put", KEY),
            ("/v3/kv/deleterange", KEY),
            ("/v3/kv/txn", {"success": [{"request_delete_range": KEY}]}),
            ("/v3/lease/revoke", {"ID": lease}),
        ):
            with pytest.raises(GatewayError, match="corrupt cluster"):
                restarted.call(path, request)
        # Raising the alarm again changes nothing, and returns the member's status.
        health = stop_writes(restarted, alarm)
        assert (health.revision, health.alarms) == (int(last_revision), (alarm,))


def test_writes_rejected_while_the_cluster_was_read_only_are_not_applied_on_restart(
    version: str, tmp_path: Path
) -> None:
    """After a raft snapshot, a restart no longer replays the entry that raised the alarm.

    etcd 3.4 would then replay the rejected writes and accept them.  `allow_writes` prevents that by
    adding and deleting a role, which makes etcd save its applied index.
    """
    with etcd_cluster(version, 1, tmp_path, "--snapshot-count=10") as cluster:
        (member,) = cluster.members
        gateway = Gateway(member.client_url, REQUEST_TIMEOUT)
        alarm = closing_alarm(gateway.status().cluster_id)
        revision = stop_writes(gateway, alarm).revision
        for _ in range(22):  # enough entries for two raft snapshots
            with pytest.raises(GatewayError, match="corrupt cluster"):
                gateway.call("/v3/kv/put", KEY)
        allow_writes(gateway, alarm)
        gateway.defragment()  # commits the database, as etcd does every 100 ms

        gateway = restart(cluster, member)
        assert gateway.status().revision == revision
        assert not gateway.call("/v3/auth/role/list", {}).get("roles")  # no role is left behind
        gateway.call("/v3/kv/put", KEY)
