"""A power cut of all zones, after which the scheduler's record is gone."""

import shlex

from tests.hosts import infrastructure
from tests.hosts.installation import FOLDER, SCHEDULER_UNIT
from tests.hosts.layout import ZONES, Role
from tests.hosts.manual import code_blocks, substitute
from tests.hosts.shell import report, wait_for

RUNBOOK = "guide/runbooks.md#the-record-is-lost"


def test_the_runbook_rebuilds_the_record_after_a_power_cut(cluster, bed):
    cluster_id = cluster.status()["cluster_id"]
    nodes = bed.with_role(Role.SCHEDULER)
    delete_record, rebuild, *_ = code_blocks(RUNBOOK)

    bed.power_off(bed.in_zone(*ZONES))
    bed.power_on([machine for machine in bed.in_zone(*ZONES) if machine not in nodes])
    login = nodes[0].path(f"{FOLDER}/zk-authentication").read_text().strip()
    commands = substitute(delete_record, "etcd-mesos:PASSWORD", login)
    infrastructure.wait_for_zookeeper(bed).run("zkCli.sh", stdin=commands)
    infrastructure.wait_for_mesos(bed)
    bed.power_on(nodes)
    wait_for(lambda: "-rebuild-record" in cluster.status()["why"], "the status asks for a rebuild")
    assert cluster.status()["members"] == []

    for node in nodes:
        node.run(f"systemctl stop {SCHEDULER_UNIT}")
    report("starting a scheduler with -rebuild-record")
    # A transient unit stands for the runbook's second terminal.
    terminal = "systemd-run --unit=rebuild --uid=root --same-dir"
    nodes[0].run(f"{terminal} bash --login -c {shlex.quote(rebuild)}")
    log = "journalctl --unit=rebuild --output=cat"
    wait_for(lambda: "rebuilt the record" in nodes[0].run(log), "the record is rebuilt")
    nodes[0].run("systemctl stop rebuild")
    for node in nodes:
        node.run(f"systemctl start {SCHEDULER_UNIT}")

    cluster.wait_until_healthy()
    assert cluster.status()["cluster_id"] == cluster_id
    cluster.ctl("backup now -wait")
