"""An agent that has a member's reservation gets other --resources."""

import json
import re

from tests.hosts import infrastructure
from tests.hosts.layout import ZONES
from tests.hosts.procedure import following
from tests.hosts.shell import wait_for

OLD_PORTS, NEW_PORTS = "[31000-32000]", "[31500-32000]"
REFUSAL = "Incompatible agent resources"
WORK_DIR = {"/var/lib/mesos": "/var/lib/mesos/agents/0/work"}
PLACE = "the agent's machine"


def test_an_agents_resources_change_after_it_has_refused_to_start(shared_bed, cluster, bed):
    first, second, _ = sorted(cluster.serving_members().values(), key=str)
    places = {PLACE: [first]}
    link = "guide/operating.md#if-the-agent-refuses-to-start"
    with following(bed, link, WORK_DIR, places) as remedies:
        change_ports_too_early(first)
        set_ports(first, OLD_PORTS)
        remedies.run_up_to("rm -r")
        wait_for(lambda: registered_ports(bed, first) == OLD_PORTS, "the agent is back")
        cluster.wait_until_healthy()
        assert first in cluster.serving_members().values()

        change_ports_as_the_page_says(cluster, first)
        assert cluster.member_zones() == list(ZONES)

        change_ports_too_early(second)
        name = next(name for name, agent in cluster.serving_members().items() if agent is second)
        cluster.ctl(f"replace {name} -wait")
        places[PLACE] = [second]
    wait_for(lambda: registered_ports(bed, second) == NEW_PORTS, "the agent has the new ports")
    cluster.wait_until_healthy()
    assert cluster.ledger.missing() == []
    shared_bed.discard()


def change_ports_as_the_page_says(cluster, agent):
    bed = cluster.bed
    names = {"node7": agent.name, "10.0.0.7": agent.host.address, **WORK_DIR}
    link = "guide/operating.md#change-an-agents-resources"
    with following(bed, link, names, {PLACE: [agent]}) as steps:
        assert reservations(agent)
        steps.run_up_to("machine/down")
        assert not reservations(agent)
        steps.run_up_to("machine/up")
        set_ports(agent, NEW_PORTS)
    wait_for(lambda: registered_ports(bed, agent) == NEW_PORTS, "the agent has the new ports")
    cluster.wait_until_healthy()


def change_ports_too_early(agent):
    set_ports(agent, NEW_PORTS)
    agent.run("systemctl restart mesos-agent")
    wait_for(lambda: REFUSAL in agent.journal(), "the agent refuses to start")


def set_ports(agent, ports):
    unit = agent.path("/etc/systemd/system/mesos-agent.service")
    unit.write_text(re.sub(r"ports:\[.*\]", f"ports:{ports}", unit.read_text()))
    agent.run("systemctl daemon-reload")


def reservations(agent) -> dict:
    state = agent.run(f"{infrastructure.CURL} {agent.host.address}:5051/state")
    return json.loads(state)["reserved_resources_full"]


def registered_ports(bed, agent) -> str:
    """Return the ports of the agent according to the master, or "" if it is not connected."""
    master = infrastructure.wait_for_mesos(bed)
    listed = json.loads(master.run(f"{infrastructure.CURL} {master.host.address}:5050/slaves"))
    active = (one for one in listed["slaves"] if one["active"] and one["hostname"] == agent.name)
    return "".join(one["resources"]["ports"] for one in active)
