"""The loss of a whole zone, with every leader in it."""

import re
import time

from tests.hosts import infrastructure
from tests.hosts.cluster import SIZE
from tests.hosts.layout import ZONES
from tests.hosts.shell import report, wait_for

REPAIR_SECONDS = 180
"""With default settings, three members must serve again within this time."""


def test_the_zone_with_all_leaders_is_lost_and_returns(cluster, bed):
    assert cluster.member_zones() == list(ZONES)
    zone = cluster.active_scheduler().zone
    infrastructure.elect_master(bed, zone)
    cluster.wait_until_healthy()
    cluster.move_etcd_leader(zone)
    leaders = (
        cluster.active_scheduler(),
        infrastructure.wait_for_mesos(bed),
        cluster.etcd_leader(),
    )
    assert {leader.zone for leader in leaders} == {zone}

    lost_at = time.monotonic()
    bed.power_off(bed.in_zone(zone))
    cluster.ledger.wait_for_writes()
    wait_for(cluster.active_scheduler, "the standby takes over")
    report(f"the standby is active after {time.monotonic() - lost_at:.0f} s")
    # The new master knows nothing about the lost member's task.  That must not stop backups.
    cluster.ctl("backup now -wait", timeout=REPAIR_SECONDS)
    report(f"a backup is complete after {time.monotonic() - lost_at:.0f} s")
    remaining = REPAIR_SECONDS - (time.monotonic() - lost_at)
    wait_for(lambda: len(cluster.serving_members()) == SIZE, "three members serve", remaining)
    report(f"FIGURE: three members serve {time.monotonic() - lost_at:.0f} s after the zone's loss")
    cluster.wait_until_healthy()
    assert cluster.ledger.missing() == []
    assert not cluster.finding("zone_majority"), (
        "no better spread is possible while the zone is off"
    )

    bed.power_on(bed.in_zone(zone))
    cluster.wait_until_healthy()
    text = wait_for(
        lambda: cluster.finding("zone_majority"), "a finding says that one zone has a majority"
    )
    report(text)
    assert "zone_majority" in cluster.ctl("status")
    assert "ZONE" in cluster.ctl("status -v")
    cluster.ctl(re.search(r"etcd-mesos-ctl (replace [\w-]+)", text)[1] + " -wait")
    cluster.wait_until_healthy()
    assert cluster.member_zones() == list(ZONES)
    assert not cluster.finding("zone_majority")
