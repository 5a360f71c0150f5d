"""Cuts of the network that end before a member is replaced."""

from tests.hosts.layout import Role
from tests.hosts.shell import wait_for


def test_the_zone_with_the_active_scheduler_and_etcds_leader_is_cut_off(cluster, bed):
    former = cluster.active_scheduler()
    cluster.move_etcd_leader(former.zone)
    cluster_id = cluster.status()["cluster_id"]

    bed.isolate(bed.in_zone(former.zone))
    apps = [app for app in bed.with_role(Role.PROXY) if app.zone != former.zone]
    cluster.ledger.wait_for_writes(apps)
    wait_for(lambda: cluster.active_scheduler() is not former, "the standby takes over")
    wait_for(lambda: cluster.status()["verdict"]["writable"], "the status says that writes work")
    assert "Clients can write" in cluster.ctl("status")

    bed.heal()
    cluster.wait_until_healthy()
    assert cluster.status()["cluster_id"] == cluster_id


def test_etcds_leader_can_receive_but_not_send(cluster, bed):
    former = wait_for(cluster.etcd_leader, "etcd has a leader")
    members = cluster.serving_members()
    runs = cluster.scheduler_runs()

    bed.cut([former], bed.others([former]))
    cluster.ledger.wait_for_writes()
    wait_for(lambda: cluster.etcd_leader() not in (former, None), "another member leads")
    wait_for(lambda: former not in cluster.serving_members().values(), "the scheduler notices")

    bed.heal()
    cluster.wait_until_healthy()
    assert cluster.serving_members() == members
    assert cluster.scheduler_runs() == runs
