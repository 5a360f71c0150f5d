"""The status advises what loses no writes first, and says what its other advice can lose.

Each test prints its world's trace, which pytest shows after a failure, or with `-s`.
"""

import re
from itertools import combinations

import pytest

from etcdmesos.cluster.requests.reseed import dry_run_of_reseed
from etcdmesos.cluster.requests.restore import dry_run_of_restore
from etcdmesos.cluster.state.events import PauseAsked
from etcdmesos.cluster.state.settings import ReseedPolicy
from etcdmesos.cluster.status import report, v1
from etcdmesos.simulation.faults import registered
from etcdmesos.simulation.faults.dead_ends import GC_DELAY_SECONDS, AgentsGetNewIds
from etcdmesos.simulation.faults.majorities import MajorityCutOff, hosts_with_executors
from etcdmesos.simulation.faults.records import RecordLost
from etcdmesos.simulation.schedule import healthy
from etcdmesos.simulation.sweep.record_cases import Setup
from etcdmesos.simulation.world import World
from tests.simulation.scenarios.dead_ends import (
    VOLUMES,
    assert_ends_healthy,
    assert_recovers,
    cluster_with_writes,
    status_text,
    wait_until,
)
from tests.simulation.scenarios.quorum_risks import saved_record

BACKUPS = {"backup_interval": 1800.0}
PROVEN = {"reseed_policy": ReseedPolicy.PROVEN}


def status(world):
    return v1.status(world.scheduler.model, world.scheduler.now)


def last_copies_finding(world):
    findings = report.current_findings(world.scheduler.model, world.scheduler.now)
    return " ".join(finding.text for finding in findings if finding.kind.value == "last_copies")


def cut_off_a_majority(**options):
    """Return a world in which two of three members serve the client, unseen by the scheduler."""
    world, _ = cluster_with_writes(static_clients=True, **options)
    assert world.inject(MajorityCutOff(pick=0, seconds=300.0))
    wait_until(world, lambda: "no quorum" in status_text(world))
    acknowledged = world.workload.acknowledged
    wait_until(world, lambda: world.workload.acknowledged > acknowledged)
    return world


@pytest.mark.parametrize("options", [PROVEN, {"auto_reseed": False}], ids=["proven", "manual"])
def test_the_status_asks_to_reconnect_a_majority_that_takes_writes(options):
    world = cut_off_a_majority(**options)
    shown = status(world)
    lines = dry_run_of_reseed(world.scheduler.model, world.scheduler.now)["lines"]
    remedy = r"first start or reconnect agent-\d, agent-\d: a reseed .* would lose .* revision \d+"
    assert (shown["verdict"]["state"], shown["verdict"]["writable"]) == ("down", None)
    assert shown["verdict"]["text"] == "Clients may be unable to write."
    assert "may still be serving" in shown["why"]
    assert re.fullmatch(remedy, shown["next"]["text"])
    assert re.search(f"{remedy}.*etcd-mesos-ctl reseed", shown["why"])
    assert any(re.fullmatch(f"warning: {remedy}", line) for line in lines)
    everything = " ".join([shown["verdict"]["text"], shown["why"], *lines])
    assert not re.search("cannot write|writes have (stopped|been unavail)|is lost", everything)


@pytest.mark.parametrize("options", [PROVEN, {"auto_reseed": False}], ids=["proven", "manual"])
def test_an_operator_does_not_reseed_just_as_the_majority_is_reconnected(options):
    """The operator reads the status when the network is repaired, before Mesos has noticed."""
    world = cut_off_a_majority(**options)
    writes = set(world.ledger.acknowledged)
    assert_ends_healthy(world, writes)
    assert not saved_record(world).reseeds


def test_the_status_says_that_clients_cannot_write_if_the_majority_is_dead():
    world, _ = cluster_with_writes(keeps_sandboxes=False, auto_reseed=False)
    for executor in list(world.executors.running)[:2]:
        executor.kill()
    wait_until(world, lambda: "waiting for you to run etcd-mesos-ctl reseed" in status_text(world))
    assert status(world)["verdict"]["writable"] is False
    assert "reconnect" not in status_text(world)


def test_the_advice_to_restore_after_a_lost_record_says_where_to_look_for_newer_data():
    """The power cut also gives the agents new IDs, so the scheduler cannot know the machines."""
    world, _ = cluster_with_writes(served_note=False, **BACKUPS)
    assert world.inject(registered()["RecordLostInPowerCut"](pick=15, seconds=5.0))
    world.run(600.0)  # The master waits for the agents' old IDs.
    wait_until(world, lambda: "-restore-from=latest" in status_text(world))
    warning = "the agents' disks may have newer data .* data/etcd-N in their sandboxes"
    assert re.search(warning, status_text(world))
    dry_run = dry_run_of_restore(world.scheduler.model, now=world.scheduler.now)
    assert re.search(warning, " ".join(dry_run["lines"]))


def test_the_advice_to_start_empty_names_the_machines_that_mesos_remembers():
    world, _ = cluster_with_writes(agents=5)
    hosts = ", ".join(sorted(hosts_with_executors(world)))
    world.scheduler.kill(downtime=5.0)
    world.records.restore(None)
    for executor in list(world.executors.running):
        executor.kill()
    wait_until(world, lambda: "-start-empty" in status_text(world))
    assert f"the agents' disks, at least on {hosts}, may have newer data" in status_text(world)


@pytest.mark.parametrize("backups_lost", [True, False])
def test_a_failed_restore_leads_back_to_a_disk_that_was_mounted_after_the_rebuild(backups_lost):
    """The rebuild finds no data, so the operator runs a restore, which fails."""
    world, writes = cluster_with_writes(
        cluster_size=1, backups_lost=backups_lost, **VOLUMES, **BACKUPS
    )
    (host,) = hosts_with_executors(world)
    assert world.inject(registered()["DisksMountedLate"](pick=2, seconds=3000.0))
    wait_until(world, lambda: "was not found" in status_text(world))
    assert f"the agents' disks, at least on {host}, may have newer data" in status_text(world)
    assert world.inject(RecordLost())
    wait_until(world, lambda: "run etcd-mesos-ctl restore" in status_text(world))
    world.operator.restore("20200101T000000Z-0a0b0c0d-g1-e1")
    wait_until(world, lambda: "was abandoned" in status_text(world))
    assert f"the agents' disks, at least on {host}, may have newer data" in status_text(world)
    world.heal()
    wait_until(world, lambda: healthy(world), 600.0)
    assert_ends_healthy(world, writes)
    assert not saved_record(world).restores


def leaderless_members(world):
    for one, other in combinations(hosts_with_executors(world), 2):
        world.network.partition((one,), (other,))


def frozen_members(world):
    for etcd in world.etcd.processes:
        etcd.pause()


@pytest.mark.parametrize("disks", [{}, VOLUMES], ids=["sandboxes", "volumes"])
@pytest.mark.parametrize("lose_quorum", [leaderless_members, frozen_members])
def test_stopping_the_old_executors_saves_members_whose_agents_have_new_ids(lose_quorum, disks):
    """Without a quorum the members cannot be replaced, and no new task can take their data."""
    world, _ = cluster_with_writes(**disks)
    lose_quorum(world)
    world.run(5.0)
    writes = set(world.ledger.acknowledged)
    assert world.inject(AgentsGetNewIds(pick=0, seconds=0.0))
    wait_until(world, lambda: last_copies_finding(world).count(" on agent-") == 3, 40.0)
    for _ in range(40):  # The finding stays while restarts are tried.
        world.run(1.0)
        assert "stop the old executors" in last_copies_finding(world)
    assert ("will delete" in last_copies_finding(world)) == (not disks)
    if lose_quorum is leaderless_members:
        assert "declare-dead" not in status_text(world)  # it would be refused
    world.operator.intervene_when_asked()
    wait_until(world, lambda: not last_copies_finding(world), 250.0)
    world.network.heal_all()
    world.run(GC_DELAY_SECONDS)
    assert_recovers(world, writes)
    assert not saved_record(world).recoveries  # no reseed or restore


def test_a_paused_scheduler_warns_that_the_sandboxes_of_dead_members_will_be_deleted():
    world, _ = cluster_with_writes()
    world.operator.send(PauseAsked)
    wait_until(world, lambda: status_text(world).startswith("paused"))
    assert not last_copies_finding(world)
    for executor in list(world.executors.running):
        executor.kill()
    wait_until(world, lambda: last_copies_finding(world).count(" on agent-") == 3, 10.0)
    assert "copy the members' data now" in last_copies_finding(world)


def test_the_verdict_is_not_healthy_while_an_outdated_record_has_a_quorum():
    setup = Setup("record-reseed-off", "alone", "volumes", "no-backups")
    world = World(setup.options(), write=print, oracles=False)
    recovered = setup.recover(world)
    world.mesos.power_off(recovered.seed_host)
    for agent in set(world.mesos.agents) - {recovered.seed_host}:
        world.mesos.power_on(agent)
    world.mesos.fail_over(down=1.0)
    world.records.restore(recovered.versions["before"])
    world.run(30.0)
    world.mesos.power_on(recovered.seed_host)
    world.run(30.0)
    verdict = status(world)["verdict"]
    assert verdict["label"] == "at risk"
    assert verdict["text"].endswith("but the record is outdated.")
