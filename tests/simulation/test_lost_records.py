"""`rebuild` brings a cluster back from its disks when no quorum runs."""

from typing import Any

import pytest

from etcdmesos.cluster.lost_record.building import SKIPPED_GENERATIONS
from etcdmesos.cluster.queries.quorum import voters
from etcdmesos.cluster.queries.revisions import REVISION_BUMP
from etcdmesos.cluster.state.events import ReplaceAsked, UninstallAsked
from etcdmesos.cluster.status.report import stats
from etcdmesos.cluster.status.why import why
from etcdmesos.simulation.faults.masters import MasterFailsOver
from etcdmesos.simulation.faults.records import RecordRolledBack
from etcdmesos.simulation.faults.returning_data import mount_data_disk
from etcdmesos.simulation.schedule import settle, uninstall
from etcdmesos.simulation.simulated.advice_follower import LAST_RESORT_SECONDS
from etcdmesos.simulation.world import World
from tests.simulation.scenarios.lost_records import (
    RESEED_TIMEOUT,
    a_minority_returns_beside_a_newer_backup,
    an_old_majority_returns_first,
    cluster_on_volumes,
    lose_power_and_record,
    member_hosts,
    only_the_volumes_are_left,
    request_rebuild,
    reseed_without_two_members,
    the_operator_waits_for_advice,
)
from tests.simulation.scenarios.quorum_risks import (
    executors_by_member,
    phase,
    run_until,
    saved_record,
)


def status_text(world: World) -> str:
    return why(world.scheduler.model, world.scheduler.now)


def assert_restarted_with_every_write(world: World) -> None:
    settle(world, 300.0)
    assert phase(world) == "healthy", status_text(world)
    assert not saved_record(world).recoveries
    assert world.observer.copies.serving_cluster()[1] >= world.ledger.acknowledged.keys()


@pytest.mark.parametrize(
    "options",
    [
        {},
        {"cluster_size": 1, "static_reservations": ("cpus mem disk ports",)},
        {"cluster_size": 5, "tls": True, "static_reservations": ("disk", "cpus mem", "")},
    ],
)
def test_rebuilding_lost_scheduler_state_restarts_the_members_from_their_volumes(
    options: dict[str, Any],
) -> None:
    """A power cut kills the master and all tasks, and the record is lost.

    The agents return with new IDs, so only the volumes show that the cluster existed.
    """
    world = only_the_volumes_are_left(**options)
    request_rebuild(world)
    assert_restarted_with_every_write(world)
    # The members are the original ones: etcd-1, etcd-2 and so on.
    assert [m.number for m in saved_record(world).members] == [
        *range(1, world.options.cluster_size + 1)
    ]
    uninstall(world)


def test_a_record_is_rebuilt_while_the_largest_cluster_has_an_eighth_member():
    """A replacement briefly gives a cluster of seven an eighth voter.

    Just then, all machines reboot and the record is lost.
    """
    world = cluster_on_volumes(cluster_size=7, agents=8)
    world.operator.send(ReplaceAsked, member="etcd-1")
    world.clock.run_while(lambda: len(voters(saved_record(world))) < 8, world.clock.now + 60.0)
    hosts = member_hosts(world)
    assert len(hosts) == 8
    lose_power_and_record(world, hosts, hosts)
    request_rebuild(world)
    assert_restarted_with_every_write(world)
    assert world.settings.cluster_size == len(saved_record(world).members) == 7


def test_stats_list_member_volumes_after_the_scheduler_loses_its_state() -> None:
    """After a power cut and the loss of the record, only three volumes are left.

    The stats list them both before and during the rebuild.
    """

    def listed_volumes() -> list[tuple[str, str]]:
        rows = stats(world.scheduler.model, world.scheduler.now)["volumes"]
        return sorted((row["member"], row["state"]) for row in rows)

    kept = [("etcd-1", "kept"), ("etcd-2", "kept"), ("etcd-3", "kept")]
    world = only_the_volumes_are_left()
    world.restart_schedulers()
    run_until(world, lambda: world.scheduler.model and len(listed_volumes()) == len(kept))
    assert listed_volumes() == kept
    request_rebuild(world)
    run_until(world, lambda: world.scheduler.model and world.scheduler.model.record.leftovers)
    assert listed_volumes() == kept


@pytest.mark.parametrize("volume_size", [0.0, 512.0])
@pytest.mark.parametrize("running", [0, 1])
def test_rebuilding_scheduler_state_restarts_members_whose_tasks_mesos_still_lists(
    volume_size: float, running: int
) -> None:
    """The record is lost while all members' machines reboot, except for `running` of them.

    The master keeps running.  With a `volume_size` of 0, the data is in sandboxes.
    """
    world = cluster_on_volumes(volume_size=volume_size)
    hosts = member_hosts(world)[running:]
    lose_power_and_record(world, hosts, hosts)
    request_rebuild(world)
    assert_restarted_with_every_write(world)


def test_members_restart_from_their_volumes_after_the_scheduler_loses_its_state() -> None:
    """The record is lost in a power cut.

    Only after 620 s does the operator follow the status's advice to run `rebuild`.
    """
    assert_restarted_with_every_write(the_operator_waits_for_advice())


def test_next_scheduler_finishes_rebuilding_lost_state_without_another_command() -> None:
    """All three machines lose power, the record is lost, and only two machines return.

    The simulated operator starts the rebuild, which waits for etcd-3.
    """
    world = cluster_on_volumes()
    hosts = member_hosts(world)
    lose_power_and_record(world, hosts, hosts[:2])
    world.run(30.0)
    assert "to read the data of etcd-3" in status_text(world)
    world.restart_schedulers()
    run_until(world, lambda: bool(world.observer.copies.serving_cluster()[0]))  # a cluster serves
    assert_restarted_with_every_write(world)


@pytest.mark.parametrize("restart", [True, False])
def test_a_rebuild_retries_unreadable_data_less_and_less_often(restart: bool) -> None:
    """Every launch that should read the only member's data fails.

    With the backoff, the second ten minutes see at most 12 attempts.  A new scheduler retries
    sooner.
    """
    world = cluster_on_volumes(cluster_size=1, agents=1)
    [host] = member_hosts(world)
    world.mesos.fail_next_launch(host, 1000)  # the next 1000 launches fail
    lose_power_and_record(world, [host], [host])
    request_rebuild(world)
    world.run(600.0)
    world.mesos.fail_next_launch(host, 1000)
    world.run(600.0)
    assert "to read the data of etcd-1" in status_text(world)
    assert 0 < 1000 - world.mesos.disks[host].launches_to_fail <= 12
    world.mesos.fail_next_launch(host, 0)  # launches work again
    if restart:
        world.restart_schedulers()
    world.run(60.0 if restart else 360.0)
    assert saved_record(world).members
    assert_restarted_with_every_write(world)


def test_scheduler_state_recovery_does_not_wait_for_an_obsolete_task() -> None:
    """During a rebuild, the machine `late` returns without its disk, and then goes down again.

    A new master reports nothing about its ended task, but the rebuild must finish with the other
    two members.
    """
    world = cluster_on_volumes(reseed_policy="proven")
    *_, late = hosts = member_hosts(world)
    lose_power_and_record(world, hosts, hosts[:2])
    world.hosts[late].disk.unmount()
    world.mesos.power_on(late)
    request_rebuild(world)
    run_until(world, lambda: any(copy.member.data_gone for copy in saved_record(world).leftovers))
    world.run(2.0)  # the agent would repeat an unacknowledged update
    world.mesos.power_off(late)
    world.mesos.fail_over()
    run_until(world, lambda: bool(saved_record(world).members))
    world.run(70.0)
    mount_data_disk(world, late)
    world.mesos.power_on(late)
    for executor in tuple(world.executors.running):
        executor.kill()
    assert_restarted_with_every_write(world)


def test_scheduler_state_recovery_waits_for_all_members() -> None:
    """All three machines lose power, the record is lost, and only two machines return.

    No timeout ends the wait for etcd-3.  Only the operator does.
    """
    world = cluster_on_volumes(reseed_policy="proven")
    hosts = member_hosts(world)
    lose_power_and_record(world, hosts, hosts[:2])
    world.run(3 * RESEED_TIMEOUT)
    assert "the data of etcd-3 cannot be read" in status_text(world)
    assert not executors_by_member(world)
    world.operator.intervene_when_asked()
    world.run(LAST_RESORT_SECONDS * 2)
    run_until(world, lambda: bool(world.observer.copies.serving_cluster()[0]))  # a cluster serves


def rebuild_with_weaker_flags(**settings: Any) -> World:
    """Start a rebuild in which only the backups have `settings`, and etcd-3 stays off."""
    world = cluster_on_volumes(backup_interval=1800.0)
    hosts = member_hosts(world)
    world.operator.set_config(**settings)
    world.run(40.0)
    lose_power_and_record(world, hosts, hosts[:2])
    world.run(2 * RESEED_TIMEOUT)
    return world


def test_scheduler_state_recovery_uses_the_reseed_policy_stored_in_backups() -> None:
    """The flags say -reseed-policy=timeout, but the backups say `proven`.  So the rebuild waits
    until the operator gives etcd-3 up, which leaves the policy as it is."""
    world = rebuild_with_weaker_flags(reseed_policy="proven")
    assert "etcd-mesos-ctl rebuild -without=etcd-3" in status_text(world)
    assert not saved_record(world).members
    world.operator.rebuild("etcd-3")
    run_until(world, lambda: bool(world.observer.copies.serving_cluster()[0]))
    assert saved_record(world).config.reseed_policy == "proven"


def test_scheduler_state_recovery_uses_the_reseed_timeout_stored_in_backups() -> None:
    """The flags have a -reseed-timeout of 40 s, but the backups have 300 s.  The helper returns
    after 80 s, when the rebuild must still be waiting."""
    world = rebuild_with_weaker_flags(reseed_timeout=300.0)
    assert not saved_record(world).members
    world.run(280.0)
    assert saved_record(world).members


def test_the_settings_are_recovered_once_backups_become_readable() -> None:
    """The record is lost, and only the unreadable backups have -auto-reseed=false."""
    world = cluster_on_volumes(backup_interval=1800.0)
    hosts = member_hosts(world)
    world.operator.set_config(auto_reseed=False)
    world.run(40.0)
    world.storage.bare = True  # the backup target is unmounted, and looks empty
    lose_power_and_record(world, hosts, hosts)
    world.run(30.0)
    run_until(world, lambda: phase(world) == "healthy")
    assert saved_record(world).config.auto_reseed
    world.storage.bare = False
    run_until(world, lambda: not saved_record(world).config.auto_reseed)


@pytest.mark.parametrize("volume_size", [0.0, 512.0])
def test_operator_can_restore_a_backup_if_scheduler_state_and_all_member_data_are_lost(
    volume_size: float,
) -> None:
    world = cluster_on_volumes(agents=6, backup_interval=1800.0, volume_size=volume_size)
    lose_power_and_record(world, member_hosts(world), [])  # no machine returns
    world.run(3 * RESEED_TIMEOUT)
    assert "run etcd-mesos-ctl restore latest" in status_text(world)
    world.operator.restore()
    world.run(90.0)
    assert phase(world) == "healthy", status_text(world)
    assert saved_record(world).restores


@pytest.mark.parametrize("agents", [3, 5])
def test_scheduler_state_recovery_keeps_the_volumes_of_former_members(
    agents: int,
) -> None:
    """A reseed has replaced etcd-2 and etcd-3.

    The record is then lost, and their volumes return before the current members'.  The reseeded
    member is alone with three agents, and has new peers with five.
    """
    world = an_old_majority_returns_first(agents=agents)
    assert_restarted_with_every_write(world)
    # A leftover is a former member's kept data.  It has a revision once that data was read.
    assert [copy.name for copy in saved_record(world).leftovers if copy.revision] == [
        "etcd-2",
        "etcd-3",
    ]


def test_scheduler_state_recovery_does_not_start_members_from_outdated_volumes() -> None:
    """A reseed replaces two members.

    Then the record is lost, and only their machines return.  The backups show that a later cluster
    exists, so the rebuild waits for its member.
    """
    world = cluster_on_volumes(backup_interval=1800.0)
    former = reseed_without_two_members(world)
    lose_power_and_record(world, member_hosts(world), former)
    world.run(3 * RESEED_TIMEOUT)
    assert "is from a later cluster" in status_text(world)
    assert_restarted_with_every_write(world)


def test_scheduler_state_recovery_prefers_a_newer_backup_to_older_member_data() -> None:
    """The record is lost, and only a member that is older than the last backup returns."""
    world = a_minority_returns_beside_a_newer_backup()
    assert saved_record(world).reseeds[0].backup  # the reseed has used the backup's data
    settle(world, 300.0)


def test_a_removed_members_volume_is_destroyed_despite_stale_scheduler_state() -> None:
    """etcd-4 replaces etcd-1 while its machine is off.

    Then all machines lose power, and the record is rolled back to the version `old`, which still
    lists etcd-1.
    """
    world = cluster_on_volumes(agents=4)
    old, removed = len(world.records.history) - 1, member_hosts(world)[0]
    world.mesos.power_off(removed)
    run_until(
        world, lambda: bool(saved_record(world).member("etcd-4")) and phase(world) == "healthy"
    )
    for host in member_hosts(world):
        world.mesos.power_off(host)
    world.inject(RecordRolledBack(pick=old, seconds=0.0))
    assert_restarted_with_every_write(world)
    world.run(60.0)
    assert not any("/volumes/" in path for path in world.hosts[removed].disk.paths)


def test_volumes_that_reappear_after_scheduler_state_loss_are_inspected() -> None:
    """A reseed replaces two members whose machines are off.

    The record is then rebuilt under a new master, which does not know them.  When they return,
    their data must be found.
    """
    world = cluster_on_volumes()
    former = reseed_without_two_members(world)
    world.mesos.kill_master()
    lose_power_and_record(world, [], [])  # only the record is lost
    world.mesos.start_master()
    # One member serves, and no agent is free for more.
    run_until(world, lambda: phase(world) == "degraded")
    assert not saved_record(world).leftovers
    for host in former:
        world.mesos.power_on(host)
    run_until(
        world, lambda: sum(bool(copy.revision) for copy in saved_record(world).leftovers) == 2
    )


def test_data_on_returning_agents_survives_a_scheduler_state_rollback() -> None:
    """The record is rolled back to its first version with members, from before the cluster served.

    The agents were marked as gone, but return with new IDs and their volumes.
    """
    world = cluster_on_volumes()
    launched = next(n for n, old in enumerate(world.records.history) if b"etcd-1" in old.znode.data)
    machines = member_hosts(world)
    for host in machines:
        world.mesos.power_off(host)
        world.mesos.mark_agent_gone(host)
    world.inject(RecordRolledBack(pick=launched, seconds=0.0))
    for host in machines:
        world.mesos.power_on(host, new_id=True)
    assert_restarted_with_every_write(world)


def test_data_in_sandboxes_survives_a_scheduler_state_rollback() -> None:
    """All tasks die, and the record is rolled back to its first version with members.

    That version says that the cluster never served, but no empty cluster may replace the data.
    """
    world = cluster_on_volumes(volume_size=0.0)
    launched = next(n for n, old in enumerate(world.records.history) if b"etcd-1" in old.znode.data)
    world.mesos.kill_master()  # so that the failures are reported after the rollback
    for executor in tuple(world.executors.running):
        executor.kill()
    world.run(2.0)
    world.inject(RecordRolledBack(pick=launched, seconds=0.0))
    world.mesos.start_master()
    assert_restarted_with_every_write(world)


def test_data_on_volumes_survives_a_scheduler_state_rollback() -> None:
    """The record is rolled back to its first version with members, and then all tasks die.

    That version says that the cluster never served, but no empty cluster may replace the data.
    """
    world = cluster_on_volumes()
    launched = next(n for n, old in enumerate(world.records.history) if b"etcd-1" in old.znode.data)
    world.inject(RecordRolledBack(pick=launched, seconds=0.0))
    for executor in tuple(world.executors.running):
        executor.kill()
    assert_restarted_with_every_write(world)


@pytest.mark.parametrize("volume_size", [0.0, 512.0])
def test_data_of_restarted_members_survives_a_scheduler_state_rollback(
    volume_size: float,
) -> None:
    """All members restart, and then the record is rolled back to its first version with members.

    Mesos reports the first tasks in that version as unknown, as if they had never been launched.
    """
    world = cluster_on_volumes(volume_size=volume_size)
    launched = next(n for n, old in enumerate(world.records.history) if b"etcd-1" in old.znode.data)
    for executor in tuple(world.executors.running):
        executor.kill()
    world.run(30.0)
    world.inject(RecordRolledBack(pick=launched, seconds=0.0))
    for executor in tuple(world.executors.running):
        executor.kill()
    world.run(5.0)
    assert_restarted_with_every_write(world)


def cluster_whose_tasks_exited(
    *, new_master: bool, reboot: bool, new_id: bool = False, **options: Any
) -> World:
    """Return a paused cluster whose executors were all killed.

    A new master lists no earlier task, and a rebooted agent shows no earlier sandbox.
    """
    world = cluster_on_volumes(**options)
    hosts = member_hosts(world)
    world.operator.pause(600)
    world.run(5.0)
    for executor in tuple(world.executors.running):
        executor.kill()
    world.run(10.0)
    if reboot:
        for host in hosts:
            world.mesos.power_off(host)
            world.mesos.power_on(host, new_id=new_id)
    if new_master:
        world.inject(MasterFailsOver(pick=0, seconds=1.0))
    world.run(60.0)
    return world


def roll_back_to(world: World, step: bytes) -> None:
    """Roll the record back to the first save that contains `step`."""
    first = next(n for n, old in enumerate(world.records.history) if step in old.znode.data)
    world.inject(RecordRolledBack(pick=first, seconds=0.0))
    world.run(5.0)


@pytest.mark.parametrize(
    ("volume_size", "step", "new_master", "reboot"),
    [
        pytest.param(512.0, b"launching", True, True, id="volume"),
        pytest.param(0.0, b"joining", True, True, id="saved start"),
        pytest.param(0.0, b"launching", True, False, id="listed sandbox"),
        pytest.param(0.0, b"launching", False, True, id="completed task"),
    ],
)
def test_data_of_exited_tasks_survives_a_scheduler_state_rollback(
    volume_size: float, step: bytes, new_master: bool, reboot: bool
) -> None:
    """All tasks exit, and the record is rolled back to the first version with a member in `step`.

    A new master lists no old task, and a rebooted agent no old sandbox.  Each case's ID names the
    only evidence left that the members were launched.
    """
    world = cluster_whose_tasks_exited(
        volume_size=volume_size, new_master=new_master, reboot=reboot
    )
    roll_back_to(world, step)
    assert_restarted_with_every_write(world)


def test_a_rebuild_finds_the_sandboxes_of_unacknowledged_exits_after_a_reboot() -> None:
    world = cluster_whose_tasks_exited(volume_size=0.0, new_master=True, reboot=True)
    world.records.restore(None)  # deletes the record
    request_rebuild(world)
    assert_restarted_with_every_write(world)


def test_scheduler_state_recovery_fails_if_no_member_data_is_found() -> None:
    """All tasks have exited, and there are no volumes.

    After a master failover, and with new IDs for the agents, Mesos shows neither the old tasks nor
    their sandboxes.
    """
    world = cluster_whose_tasks_exited(volume_size=0.0, new_master=True, reboot=True, new_id=True)
    world.records.restore(None)  # deletes the record
    request_rebuild(world)
    world.run(700.0)  # the new master waits ten minutes for the former IDs
    assert "the record cannot be rebuilt" in status_text(world)
    assert not executors_by_member(world)


def test_a_rebuild_does_not_take_unacknowledged_exits_for_running_tasks() -> None:
    """All three machines lose power while the master is down, the record is lost, and two return.

    Their agents report the old tasks with unacknowledged exits, so those members need a restart.
    """
    world = cluster_on_volumes()
    hosts = member_hosts(world)
    world.mesos.kill_master()
    lose_power_and_record(world, hosts, hosts[:2])
    world.mesos.start_master()
    request_rebuild(world)
    world.run(3 * RESEED_TIMEOUT)
    assert world.observer.copies.serving_cluster()[0], status_text(world)  # a cluster serves


def test_a_rebuild_advises_no_restore_while_a_new_master_waits_for_agents() -> None:
    """The first agent registers without its data disk, and the other two have their data."""
    world = cluster_on_volumes(backup_interval=1800.0)
    hosts = member_hosts(world)
    world.mesos.kill_master()
    lose_power_and_record(world, hosts, [])
    world.hosts[hosts[0]].disk.unmount()
    world.mesos.power_on(hosts[0])
    world.mesos.start_master()
    request_rebuild(world)
    run_until(world, lambda: any(copy.member.data_gone for copy in saved_record(world).leftovers))
    assert "waiting for 2 agents to register" in status_text(world)
    assert "-restore-from" not in status_text(world)
    for host in hosts[1:]:
        world.mesos.power_on(host)
    world.run(3 * RESEED_TIMEOUT)
    assert world.observer.copies.serving_cluster()[1] >= world.ledger.acknowledged.keys()


def test_a_second_rebuild_skips_the_generations_of_the_first() -> None:
    """A new master lists only the restarted member's task, whose label has the first generation.

    If a generation were used twice, two reseeded clusters could get the same cluster ID.
    """
    world = cluster_on_volumes(cluster_size=1)
    hosts = member_hosts(world)
    generations = []
    for _ in range(2):
        world.mesos.fail_over()
        world.run(30.0)
        lose_power_and_record(world, hosts, hosts)
        request_rebuild(world)
        world.run(3 * RESEED_TIMEOUT)
        assert phase(world) == "healthy", status_text(world)
        generations.append(saved_record(world).generation)
    assert generations[1] >= generations[0] + SKIPPED_GENERATIONS


def test_a_restore_after_a_rebuild_repeats_no_revision_of_a_lost_reseed() -> None:
    """The reseeded cluster takes no backup, and is lost together with the record."""
    world = cluster_on_volumes(agents=6, backup_interval=1800.0)
    world.storage.bare = True  # the backup target rejects uploads
    reseed_without_two_members(world)
    lost_revision = max(world.ledger.data.write_by_revision)
    assert lost_revision > REVISION_BUMP
    lose_power_and_record(world, member_hosts(world), [])
    world.storage.bare = False
    world.run(3 * RESEED_TIMEOUT)
    world.operator.restore()
    run_until(world, lambda: bool(saved_record(world).restores))
    restored = saved_record(world).restores[-1]
    assert restored.revision + restored.bump > lost_revision


def test_a_rebuild_without_data_or_backups_advises_an_uninstall() -> None:
    """The record is lost, no member's machine returns, and the cluster took no backups."""
    world = cluster_on_volumes()
    lose_power_and_record(world, member_hosts(world), [])
    world.run(3 * RESEED_TIMEOUT)
    assert "run etcd-mesos-ctl uninstall" in status_text(world)
    world.operator.send(UninstallAsked, cluster=world.settings.cluster_name)
    world.run(120.0)
    assert "mark them gone" in status_text(world)
    world.operator.give_up_lost_agents()
    run_until(world, lambda: world.scheduler.model and world.scheduler.model.framework_uninstalled)


@pytest.mark.parametrize("volume_size", [0.0, 512.0])
def test_the_members_of_a_removed_framework_restart_with_their_data(volume_size: float) -> None:
    world = cluster_on_volumes(volume_size=volume_size)
    removed = saved_record(world).framework_id
    world.mesos.remove_framework(removed)
    world.run(60.0)
    assert "etcd-mesos-ctl rebuild" in status_text(world)
    world.operator.rebuild()
    world.run(60.0)
    assert phase(world) == "healthy", status_text(world)
    # The new framework's record can be rebuilt, too.
    lose_power_and_record(world, hosts := member_hosts(world), hosts)
    world.run(30.0)
    assert_restarted_with_every_write(world)
    assert saved_record(world).first_framework_id == removed
    uninstall(world)


def test_a_lost_site_does_not_start_empty_while_its_backup_target_fails() -> None:
    """The framework and the record are gone, and the backup target rejects requests.

    Once the target answers, the old cluster's backups must block an empty bootstrap.
    """
    world = cluster_on_volumes(volume_size=0.0, backup_interval=1800.0, served_note=False)
    world.mesos.remove_framework(saved_record(world).framework_id)
    world.run(5.0)
    world.storage.refusing = True
    world.records.restore(None)  # deletes the record
    world.restart_schedulers()
    world.run(120.0)
    assert "for the backup target before starting a new cluster (" in status_text(world)
    world.storage.refusing = False
    run_until(world, lambda: bool(saved_record(world).unended_backups))  # the backups that block it
