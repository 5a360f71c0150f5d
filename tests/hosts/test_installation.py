"""The production page gives a working cluster, behind firewalls that follow the manual."""

import pytest

from tests.hosts.layout import ZONES, Role
from tests.hosts.ledger import call_etcd, encode
from tests.hosts.procedure import follow
from tests.hosts.shell import CommandFailed, wait_for


def test_the_production_page_installs_a_cluster_in_three_zones(cluster, bed):
    """The fixture has run the page's commands.  These are the results that the page promises."""
    assert cluster.member_zones() == list(ZONES)
    member = min(cluster.serving_members())
    for machine in (*bed.with_role(Role.SCHEDULER), bed["laptop"]):
        status = cluster.ctl("status", on=machine)
        assert all(words in status for words in ("healthy", "TLS on", "Standby:")), status
        assert member in cluster.ctl(f"logs {member}", on=machine)
    for command in ("clusters", "changes -prefix=/ledger/ -since=1m", "report"):
        cluster.ctl(command, on=bed["node2"])


def test_the_machines_have_only_what_their_role_needs(bed):
    for machine in bed.machines:
        assert machine.run("hostname").strip() == machine.name
        assert machine.run("ip route show default; ip -6 route show default") == ""
        assert "AWS_EC2_METADATA_DISABLED=true" in machine.run("systemctl show-environment")
    for machine in (*bed.with_role(Role.AGENT), bed["laptop"]):
        assert machine.run("compgen -c python || true; getent passwd etcd-mesos || true") == ""


def test_the_bed_notices_a_broken_command_in_the_middle_of_a_step(bed):
    with pytest.raises(CommandFailed, match="status 2"):
        follow(bed, "guide/operating.md#look-at-a-cluster", {"-since=2h": "-after=2h"})


def test_the_bed_notices_an_abort_of_mesos_after_a_power_cut_and_a_replacement(
    shared_bed, cluster, bed
):
    busy = cluster.serving_members().values()
    rebooted, replaced, *_ = (one for one in bed.with_role(Role.AGENT) if one not in busy)
    boot_id = "/var/lib/mesos/agents/0/work/meta/boot_id"
    for agent in (rebooted, replaced):
        # An agent aborts if it cannot save this file.
        agent.run(f"mv {boot_id} saved; mkdir {boot_id}; systemctl restart mesos-agent")
        wait_for(lambda a=agent: "status=6/ABRT" in a.journal(), "the agent aborts")
    rebooted.run(f"rmdir {boot_id}; mv saved {boot_id}")
    bed.power_off([rebooted])
    bed.power_on([rebooted])
    bed.replace([replaced])

    with pytest.raises(AssertionError, match=f"(?s)aborted on {replaced}: F.* on {rebooted}: F"):
        shared_bed.discard()


def test_the_bed_notices_a_dropped_packet_and_a_missing_write(cluster, bed):
    with pytest.raises(CommandFailed, match="status 28"):  # curl has timed out
        bed["laptop"].run("curl -sS --max-time 1 node1:12300")
    assert bed.take_dropped() == ["laptop -> node1:12300/tcp"]

    key = min(cluster.ledger.acknowledged())
    call_etcd(bed["app1"], "kv/deleterange", {"key": encode(key)})
    assert cluster.ledger.missing() == [key]
    call_etcd(bed["app1"], "kv/put", {"key": encode(key), "value": encode(key)})
