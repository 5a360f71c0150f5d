"""Damaged data can be restored, and data that Mesos has forgotten is found.

Each test prints its world's trace, which pytest shows after a failure, or with `-s`.
"""

import re

import pytest
from attrs import evolve

from etcdmesos.backups.source import Source
from etcdmesos.cluster.reason import Code
from etcdmesos.cluster.state.availability import State
from etcdmesos.cluster.state.events import ForgetAsked, UninstallAsked
from etcdmesos.simulation.facts import ClusterAnnounced
from etcdmesos.simulation.faults import dead_ends as faults
from etcdmesos.simulation.faults.addresses import AddressesChanged
from etcdmesos.simulation.faults.machines import VolumeDestroyed
from etcdmesos.simulation.faults.majorities import hosts_with_executors
from etcdmesos.simulation.faults.outages import OUTAGE_SECONDS
from etcdmesos.simulation.faults.records import RecordLost
from etcdmesos.simulation.schedule import healthy, settle, uninstall
from etcdmesos.simulation.simulated.etcd.data_directory import DataDirectory
from tests.simulation.scenarios.dead_ends import (
    VOLUMES,
    assert_ends_healthy,
    assert_recovers,
    cluster_with_writes,
    served_keys,
    status_text,
    wait_until,
)
from tests.simulation.scenarios.lost_records import request_rebuild
from tests.simulation.scenarios.quorum_risks import saved_record

BACKUPS = {"backup_interval": 1800.0, "change_log_interval": 2.0}
ALL, ALL_BUT_ONE = 0, 1
"""These are values of a fault's `pick`."""

all_or_all_but_one = pytest.mark.parametrize("pick", [ALL, ALL_BUT_ONE], ids=["all", "all_but_one"])


def damaged_directories(world):
    contents = (data for host in world.hosts.all() for data in host.disk.all_contents().values())
    return {data for data in contents if isinstance(data, DataDirectory) and data.damaged}


def etcds_without_agent(world):
    """Return the running etcds whose agents have got a new ID, so that Mesos has lost them."""
    return [
        executor.etcd
        for executor in world.executors.running
        if executor.etcd is not None
        and executor.container.agent_id != world.mesos.agent_id(executor.container.host.name)
    ]


@pytest.mark.parametrize("disks", [{}, VOLUMES], ids=["sandboxes", "volumes"])
def test_former_members_become_the_cluster_when_the_reseeded_member_dies(disks):
    """Two of three machines lose power, and the survivor's machine is destroyed after its reseed.

    The two return 20 s later, and their data must serve the earlier writes again.
    """
    world, _ = cluster_with_writes(reseed_policy="timeout", **disks)
    writes = set(world.ledger.acknowledged)
    assert world.inject(faults.ReseededMemberDies(seconds=20.0))
    wait_until(world, lambda: not world.executors.running)
    assert_recovers(world, writes)


def former_members_return_from_a_partition():
    """Heal a partition after the reseeded member has died.  Return the world and its writes.

    The agents delete a sandbox as soon as its task has ended.
    """
    world, writes = cluster_with_writes(keeps_sandboxes=False, reseed_policy="timeout")
    survivor, *former = world.executors.running
    cut_off = tuple(executor.container.host.name for executor in former)
    others = tuple(name for name in world.network.endpoints if name not in cut_off)
    world.network.partition(cut_off, others)
    world.when(ClusterAnnounced, 1, survivor.kill)
    wait_until(world, lambda: not survivor.running)
    world.network.heal_all()
    wait_until(world, lambda: saved_record(world).members[0].is_recalled)
    return world, writes


def test_former_members_keep_their_tasks_until_they_are_reseeded():
    """Two members are cut off, and return after the reseeded third member has died.

    Agents delete a sandbox when its task ends, so ending those tasks early would lose the writes.
    """
    assert_recovers(*former_members_return_from_a_partition())


def test_an_abandoned_reseed_does_not_restart_the_cluster_of_former_members():
    """Two former members return after the reseeded member has died, and a reseed from their data
    begins.  When that reseed is abandoned, their old cluster must stay stopped."""
    world, writes = former_members_return_from_a_partition()
    artifacts = world.settings.artifacts
    world.clock.run_while(lambda: not saved_record(world).reseed, world.clock.now + 60.0)
    assert saved_record(world).reseed
    # A scheduler without the snapshot restore tool cannot finish the reseed.
    world.restart_schedulers(artifacts=evolve(artifacts, restorer=None))
    world.run(20.0)
    assert not saved_record(world).reseed
    assert not world.etcd.processes
    world.restart_schedulers(artifacts=artifacts)
    assert_recovers(world, writes)


@pytest.mark.parametrize("noticed", [True, False])
def test_an_uninstall_names_the_members_whose_agents_have_new_ids(noticed):
    """Executors keep running when their agents get new IDs, but Mesos cannot kill them.

    `noticed` says whether the status reports the new IDs before the uninstall.
    """
    world, _ = cluster_with_writes()
    assert world.inject(faults.AgentsGetNewIds(pick=ALL, seconds=0.0))
    wait_until(world, lambda: not noticed or "new ID" in status_text(world))
    world.operator.send(UninstallAsked, cluster=world.settings.cluster_name, without_backup=True)
    world.run(120.0)
    assert etcds_without_agent(world)
    assert "etcd-3-1 may still run" in status_text(world)
    uninstall(world)  # The operator follows the advice.
    assert not etcds_without_agent(world)


def test_the_advice_after_a_failed_restore_includes_the_change_log():
    """All members lose their data, and the operator asks for a backup that does not exist.

    The advised command must have `-at=end`, which replays the change log after the backup.
    """
    world, writes = cluster_with_writes(keeps_sandboxes=False, **BACKUPS)
    for executor in list(world.executors.running):
        executor.kill()
    world.run(30.0)
    # Another epoch in the name makes it unknown.
    world.operator.restore(world.operator.restorable_backups()[-1].name.replace("-e1", "-e9"))
    wait_until(world, lambda: Code.RESTORE_GIVEN_UP in world.operator.reason_codes())
    assert "-at=end" in status_text(world)
    assert_ends_healthy(world, writes)


def test_the_advice_for_a_damaged_change_log_restores_the_writes_before_the_damage():
    """All members lose their data, and the second newest segment of the change log is damaged."""
    world, _ = cluster_with_writes(keeps_sandboxes=False, restore_automatic=True, **BACKUPS)
    world.run(20.0)
    world.storage.segments.damage(world.storage.segments.intact()[-2], gone=False)
    world.restart_schedulers()  # the scheduler also has the newest revisions in memory
    for executor in list(world.executors.running):
        executor.kill()
    wait_until(world, lambda: Code.RESTORE_GIVEN_UP in world.operator.reason_codes())
    advised_revision = re.search(r"-at=(\d+)", status_text(world))[1]
    settle(world)
    assert healthy(world)
    assert saved_record(world).restores[-1].revision == int(advised_revision)


@pytest.mark.parametrize("over_living", [False, True])
def test_the_operator_may_prefer_a_backup_to_the_last_learner(over_living):
    """One member dies, and the other two die as soon as its replacement starts as a learner.

    The status then offers a reseed from the learner or a restore.
    """
    world, writes = cluster_with_writes(agents=4, keeps_sandboxes=False, **BACKUPS)
    first, *others = world.executors.running
    first.kill()
    world.clock.run_while(lambda: len(world.etcd.processes) < 3, world.clock.now + 60.0)
    for executor in others:
        executor.kill()
    wait_until(world, lambda: Code.LEARNERS_NEED_CONSENT in world.operator.reason_codes())
    world.operator.restore(over_living=over_living)
    assert_recovers(world, writes)


@pytest.mark.parametrize(
    "options",
    [{"cluster_size": 1, "agents": 1}, {}, VOLUMES],
    ids=["one_member", "sandboxes", "volumes"],
)
@pytest.mark.parametrize("policy", ["auto", "manual"])
def test_a_backup_is_restored_when_all_databases_are_damaged(policy, options):
    """After a power cut, every etcd panics at its start.  A restore brings the writes back."""
    world, writes = cluster_with_writes(restore_automatic=policy == "auto", **BACKUPS, **options)
    assert world.inject(faults.DatabasesDamaged(pick=ALL))
    damaged = damaged_directories(world)
    if policy == "manual":
        world.run(90.0)
        world.operator.restore()
    assert_recovers(world, writes)
    assert damaged <= damaged_directories(world)  # the damaged data is kept


def test_the_only_intact_database_becomes_the_cluster():
    """Two of three databases are damaged.

    An automatic restore is allowed, but would lose the writes since the backup.  `assert_recovers`
    requires every acknowledged write.
    """
    world, _ = cluster_with_writes(backup_interval=1800.0, restore_automatic=True)
    assert world.inject(faults.DatabasesDamaged(pick=ALL_BUT_ONE))
    assert_recovers(world)


@pytest.mark.parametrize("size", [1, 3])
def test_etcd_does_not_start_empty_after_its_data_is_moved_aside(size):
    """All databases are damaged, and the operator moves the directories away while etcd
    crash-loops."""
    world, writes = cluster_with_writes(cluster_size=size, agents=size, **BACKUPS)
    assert world.inject(faults.DataMovedAside(pick=ALL))
    world.run(90.0)
    assert served_keys(world) is None  # no cluster serves
    world.operator.restore()
    assert_recovers(world, writes)


@pytest.mark.parametrize(
    ("pick", "disks"), [(0, {}), (5, {}), (0, VOLUMES)], ids=["all", "one", "volumes"]
)
def test_members_of_agents_with_new_ids_are_replaced_before_mesos_deletes_their_data(pick, disks):
    """Agents restart with new IDs: all of them with `pick` 0, and one with 5.

    Their etcds keep running unknown to Mesos, which deletes their sandboxes after GC_DELAY_SECONDS.
    """
    world, _ = cluster_with_writes(agents=4, **disks)
    assert world.inject(faults.AgentsGetNewIds(pick=pick, seconds=0.0))
    assert etcds_without_agent(world)
    wait_until(world, lambda: world.scheduler.model.availability.state is State.AT_RISK, 30.0)

    def all_replaced():
        assert sum(etcd.ready for etcd in world.etcd.processes) >= 3
        return not etcds_without_agent(world)

    wait_until(world, all_replaced, faults.GC_DELAY_SECONDS - 1.0)
    assert_recovers(world)
    assert not saved_record(world).recoveries  # no reseed or restore


@all_or_all_but_one
def test_the_cluster_recovers_when_another_framework_takes_its_ports(pick):
    """After a power cut, another framework holds the ports of all members, or of all but one.

    `assert_recovers` requires every acknowledged write while the ports are still taken.
    """
    world, _ = cluster_with_writes()
    assert world.inject(faults.PortsTakenAfterPowerCut(pick=pick))
    assert_recovers(world)


@pytest.mark.parametrize(
    ("options", "seconds"), [({"auto_reseed": False}, 400.0), ({"reseed_timeout": 240.0}, 70.0)]
)
def test_members_restart_with_their_data_when_their_ports_are_free_again(options, seconds):
    """After a power cut, another framework holds all members' ports for `seconds`.

    No reseed starts in that time, because reseeds are manual or their timeout is longer.
    """
    world, _ = cluster_with_writes(**options)
    assert world.inject(faults.PortsTakenAfterPowerCut(pick=ALL, seconds=2.0))
    world.run(seconds)
    assert "port 31000 is unavailable" in status_text(world)
    world.mesos.free_taken_ports()
    assert_recovers(world)
    assert not saved_record(world).recoveries


@all_or_all_but_one
def test_the_advice_for_taken_ports_loses_nothing_while_reseeds_are_manual(pick):
    """After a power cut, another framework holds the ports of all members, or of all but one."""
    world, writes = cluster_with_writes(auto_reseed=False, **BACKUPS)
    assert world.inject(faults.PortsTakenAfterPowerCut(pick=pick))
    world.run(60.0)
    assert_ends_healthy(world, writes)  # the simulated operator follows the status's advice
    assert not saved_record(world).recoveries  # no reseed or restore


def test_members_on_other_ports_are_reseeded_after_the_record_is_lost():
    """Another framework takes all three members' ports, so their tasks restart on other ports.

    Then the scheduler's record is deleted.  Every acknowledged write must be served again.
    """
    world, _ = cluster_with_writes()
    assert world.inject(faults.PortsTakenAfterPowerCut(pick=ALL))
    wait_until(world, lambda: status_text(world).count("address changed") == 3)
    assert world.inject(RecordLost())
    assert_recovers(world)


@all_or_all_but_one
def test_members_restart_on_volumes_that_their_agents_have_forgotten(pick):
    """The agents of all members, or of all but one, reboot without their `meta` folders.

    Mesos forgets the volumes, but their folders stay, so no reseed or restore is needed.
    """
    world, _ = cluster_with_writes(**VOLUMES)
    assert world.inject(faults.VolumesForgotten(pick=pick))
    assert_recovers(world)
    assert not saved_record(world).recoveries


def test_the_advice_for_a_removed_framework_leads_back_to_its_volumes():
    """Mesos removes the framework and kills its tasks, but keeps its volumes.

    The simulated operator follows the status's advice, which must bring back every acknowledged
    write.
    """
    world, _ = cluster_with_writes(static_clients=True, **VOLUMES, **BACKUPS)
    assert world.inject(faults.FrameworkRemoved(seconds=20.0))
    wait_until(world, lambda: not world.executors.running)
    assert_ends_healthy(world, set(world.ledger.acknowledged))


def test_the_volumes_of_a_removed_framework_win_over_an_older_backup():
    """Mesos removes the framework, but keeps its volumes.

    The operator deletes the record and asks for the latest backup, which lacks some writes.  No
    acknowledged write may be lost.
    """
    world, _ = cluster_with_writes(static_clients=True, **VOLUMES, **BACKUPS)
    assert world.inject(faults.FrameworkRemoved(seconds=20.0))
    wait_until(world, lambda: Code.FRAMEWORK_REMOVED in world.operator.reason_codes())
    world.scheduler.post(ForgetAsked(number=1, cluster=world.settings.cluster_name))
    wait_until(world, lambda: world.ledger.saved_record is None)
    # The next scheduler has -restore-from=latest.
    world.restart_schedulers(restore=evolve(world.settings.restore, source=Source()))
    world.run(60.0)
    assert_ends_healthy(world, set(world.ledger.acknowledged))


def test_the_status_advises_to_reactivate_drained_agents_after_a_reboot():
    world, _ = cluster_with_writes(**BACKUPS)
    assert world.inject(faults.DrainedAgentsReboot(pick=ALL))
    wait_until(world, lambda: "reactivate" in status_text(world).lower())
    wait_until(world, lambda: not any(map(world.mesos.is_draining, world.mesos.agents)))
    for agent in world.mesos.agents:
        world.mesos.reactivate_agent(agent)
    assert_recovers(world)
    assert not saved_record(world).recoveries


def test_reactivating_agents_is_advised_before_a_manual_reseed():
    """The agents of two of three members are drained and rebooted, and stay deactivated.

    Reactivating them loses no data, so the status must name that step before the reseed.
    """
    world, writes = cluster_with_writes(auto_reseed=False)
    assert world.inject(faults.DrainedAgentsReboot(pick=ALL_BUT_ONE))
    wait_until(world, lambda: "ctl reseed" in status_text(world))
    assert "REACTIVATE_AGENT" in status_text(world).partition("ctl reseed")[0]
    assert_ends_healthy(world, writes)
    assert not saved_record(world).recoveries


def test_a_lost_cluster_names_the_deactivated_agents_of_its_former_members():
    """Two of three agents are drained and stay deactivated, so the third member is reseeded.

    Then its volume is destroyed, and only the deactivated agents have the data.
    """
    world, writes = cluster_with_writes(reseed_policy="timeout", **VOLUMES)
    assert world.inject(faults.DrainedAgentsReboot(pick=ALL_BUT_ONE))
    wait_until(world, lambda: saved_record(world).reseeds)
    assert world.inject(VolumeDestroyed())
    wait_until(world, lambda: Code.FORMER_AGENTS_DEACTIVATED in world.operator.reason_codes())
    assert_ends_healthy(world, writes)


def test_no_empty_cluster_starts_after_a_lost_record_while_the_target_is_unreadable():
    """The record and all disks are lost, and the backup target rejects requests for
    OUTAGE_SECONDS."""
    world, writes = cluster_with_writes(**BACKUPS)
    assert world.inject(faults.RecordLostWithoutTarget())
    world.run(OUTAGE_SECONDS)
    assert served_keys(world) is None, status_text(world)  # no cluster serves
    assert_ends_healthy(world, writes)


def test_a_rebuild_after_a_power_cut_restarts_the_majority_whose_tasks_have_failed():
    """All machines lose power, the master fails over, and the record is lost.

    One of three agents is marked as gone.  The other two return, and every acknowledged write must
    be served again.
    """
    world, _ = cluster_with_writes(reseed_policy="timeout", **VOLUMES)
    assert world.inject(faults.RecordLostWithAgentGone())
    request_rebuild(world)
    assert_recovers(world)


def test_a_gone_agent_delays_a_rebuild_only_for_the_masters_reregister_timeout():
    """A new master keeps listing an agent that never reregistered, even after it is marked as gone.

    The rebuild of the lost record waits for such agents, but not for ever.
    """
    world, _ = cluster_with_writes(agents=4, probe_interval=10.0, write_pause=10.0)
    (spare,) = set(world.mesos.agents) - set(hosts_with_executors(world))
    world.mesos.power_off(spare)
    world.mesos.fail_over(down=1.0)
    world.run(5.0)
    world.mesos.mark_agent_gone(spare)
    assert world.inject(RecordLost())
    wait_until(world, lambda: healthy(world), world.mesos.options.reregister_timeout + 150.0)
    assert_recovers(world)


@pytest.mark.parametrize("policy", ["auto", "manual"])
@pytest.mark.parametrize("source", ["unreachable", "damaged"])
def test_a_restore_stops_no_task_until_it_has_read_its_source(policy, source):
    """All three databases are damaged, and the backup is damaged or unreachable too.

    The restore fails, and must leave the three executors running.
    """
    world, writes = cluster_with_writes(restore_automatic=policy == "auto", **BACKUPS)
    assert world.inject(faults.DatabasesDamaged(pick=ALL))
    if source == "damaged":
        world.storage.damage_snapshot(world.operator.restorable_backups()[-1].name, gone=False)
    else:
        world.storage.refusing = True
    wait_until(world, lambda: world.scheduler.model.phase == "lost")
    executors = list(world.executors.running)
    assert len(executors) == 3
    if policy == "manual":
        world.operator.restore()
    failure = "was abandoned" if source == "damaged" else "the previous attempt failed"
    wait_until(world, lambda: failure in status_text(world))
    assert list(world.executors.running) == executors
    if source == "unreachable":
        world.storage.heal()
        assert_recovers(world, writes)


def test_a_rebuild_sends_the_operator_to_the_disks_of_forgotten_volumes():
    """All agents forget their volumes, and the record is lost too.

    Only the operator can find the data, so no cluster may start.
    """
    world, _ = cluster_with_writes(**VOLUMES)
    world.counts_disasters = True
    assert world.inject(faults.VolumesForgotten(pick=ALL))
    assert world.inject(RecordLost())
    wait_until(world, lambda: "look for the data on the agents' disks" in status_text(world))
    settle(world, 300.0)
    assert served_keys(world) is None  # no cluster serves


def test_members_of_agents_with_new_ids_are_replaced_after_their_restarts_have_failed():
    """All etcds freeze for 20 s while their agents get new IDs, so the scheduler tries to restart
    them.  It must still replace them before Mesos deletes the old sandboxes after
    GC_DELAY_SECONDS."""
    world, _ = cluster_with_writes(agents=4, reseed_timeout=240.0)
    for etcd in world.etcd.processes:
        etcd.pause()
        world.undo_after(20.0, etcd.resume)
    assert world.inject(faults.AgentsGetNewIds(pick=ALL, seconds=0.0))
    wait_until(world, lambda: all(len(m.tasks) > 1 for m in saved_record(world).members), 20.0)
    wait_until(world, lambda: not etcds_without_agent(world), faults.GC_DELAY_SECONDS - 21.0)
    assert_recovers(world)


def test_a_new_scheduler_uses_the_data_at_a_new_address_instead_of_a_backup():
    """The only member's machine reboots with a new address while the scheduler is down.

    Its volume is intact, so the automatic restore must not start.
    """
    options = {"cluster_size": 1, "restore_automatic": True, "reseed_timeout": 10.0}
    world, writes = cluster_with_writes(**options, **VOLUMES, **BACKUPS)
    # An even `pick` keeps the agent's ID.
    assert world.inject(AddressesChanged(pick=52222, seconds=3.0))
    world.scheduler.kill(downtime=8.0)
    assert_recovers(world, writes)
    assert not saved_record(world).restores
