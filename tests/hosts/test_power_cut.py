"""A power cut of all zones, after which the scheduler's record is gone."""

from tests.hosts import infrastructure, lost_record
from tests.hosts.layout import ZONES, Role
from tests.hosts.procedure import follow
from tests.hosts.shell import wait_for


def test_the_runbook_rebuilds_the_record_after_a_power_cut(cluster, bed):
    follow(bed, "guide/operating.md#change-settings")
    settings = cluster.ctl("config export")
    # A backup gets the settings a few seconds after each change.
    wait_for(lambda: "for new settings" in cluster.ctl("backup list"), "a backup has settings")
    cluster.ctl("backup now -wait")
    cluster_id = cluster.status()["cluster_id"]
    nodes = bed.with_role(Role.SCHEDULER)

    bed.power_off(bed.in_zone(*ZONES))
    bed.power_on([machine for machine in bed.in_zone(*ZONES) if machine not in nodes])
    lost_record.lose_record(bed)
    infrastructure.wait_for_mesos(bed)
    bed.power_on(nodes)
    wait_for(lambda: "ctl rebuild" in cluster.status()["why"], "the status asks for a rebuild")
    assert cluster.status()["members"] == []

    lost_record.rebuild_record(bed)

    cluster.wait_until_healthy()
    assert cluster.status()["cluster_id"] == cluster_id
    assert cluster.ctl("config export") == settings
    cluster.ctl("backup now -wait")
