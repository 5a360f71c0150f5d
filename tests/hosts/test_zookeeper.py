"""ZooKeeper servers that are off, and therefore silent."""

import time

from tests.hosts import infrastructure
from tests.hosts.layout import Role
from tests.hosts.shell import report

COMMANDS = ("status", "endpoints", "members", "events", "backup list")
"""On a scheduler's machine, each of them asks ZooKeeper, and starts at a random server."""
OUTAGE_SECONDS = 25
"""It is more than two session timeouts, so a scheduler that loses its session has exited."""


def test_each_zookeeper_server_is_switched_off_in_turn(cluster, bed):
    runs = cluster.scheduler_runs()
    active = cluster.active_scheduler()
    for server in bed.with_role(Role.ZOOKEEPER):
        report(f"ZooKeeper's leader is {infrastructure.wait_for_zookeeper(bed)}")
        bed.power_off([server])
        # One of the servers is the leader.  The first command must then outlast the election.
        deadline = time.monotonic() + OUTAGE_SECONDS
        while time.monotonic() < deadline:
            for node in bed.with_role(Role.SCHEDULER):
                for command in COMMANDS:
                    cluster.ctl(command, on=node)
        cluster.ctl("backup now -wait", on=active)
        cluster.ledger.wait_for_writes()
        assert cluster.scheduler_runs() == runs, "a scheduler has exited"
        bed.power_on([server])
    infrastructure.wait_for_zookeeper(bed)
    assert cluster.scheduler_runs() == runs, "a scheduler has exited"
    assert cluster.active_scheduler() is active
