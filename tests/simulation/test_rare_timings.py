"""The real code handles faults whose timing random schedules seldom produce."""

from collections.abc import Callable

import pytest

from etcdmesos.simulation.schedule import settle
from etcdmesos.simulation.world import World
from tests.simulation.scenarios import migrations, misleading_reports, rare_timings
from tests.simulation.scenarios.quorum_risks import phase, saved_record

FIRST, SECOND = 1, 2
"""The generations of the original cluster and of a cluster that has replaced it."""

EXPECTED_GENERATION_AND_SIZE = {
    rare_timings.two_members_die: (FIRST, 5),
    rare_timings.a_voter_dies_while_a_member_is_added: (FIRST, 5),
    rare_timings.a_joiner_loses_its_agent: (FIRST, 5),
    rare_timings.mesos_fails_over_while_a_member_is_added: (FIRST, 5),
    rare_timings.members_find_each_other_late: (FIRST, 3),
    rare_timings.machines_are_lost_during_the_first_launch: (SECOND, 3),
    rare_timings.an_abandoned_bootstrap_returns: (SECOND, 3),
    rare_timings.quorum_is_lost_before_any_probe: (SECOND, 3),
    rare_timings.the_majority_is_back_in_time: (FIRST, 3),
    rare_timings.a_takeover_is_contested: (FIRST, 3),
    rare_timings.zookeeper_is_down_during_a_takeover: (FIRST, 3),
    rare_timings.the_master_is_gone_for_a_moment: (FIRST, 3),
    misleading_reports.a_schedule_is_posted_again: (FIRST, 5),
    misleading_reports.maintenance_without_an_inverse_offer: (FIRST, 5),
    misleading_reports.a_namesake_is_hidden: (FIRST, 3),
    misleading_reports.a_machine_vanishes: (FIRST, 5),
    misleading_reports.authentication_is_enabled_with_tls: (FIRST, 3),
    misleading_reports.a_member_with_a_certificate_is_lost: (FIRST, 3),
    migrations.a_cluster_is_adopted: (FIRST, 3),
    migrations.the_last_external_member_is_down: (FIRST, 3),
    migrations.a_majority_is_lost_beside_an_external_member: (SECOND, 5),
}


@pytest.mark.parametrize(
    "scenario", EXPECTED_GENERATION_AND_SIZE, ids=lambda scenario: scenario.__name__
)
def test_cluster_becomes_healthy_again_after_each_badly_timed_fault(
    scenario: Callable[[], World],
) -> None:
    """The table has each scenario's final generation and number of members.

    The generation is 1 for the original cluster, and 2 if a reseed or a second bootstrap has
    replaced it.
    """
    world = scenario()
    settle(world)
    assert phase(world) == "healthy"
    assert (
        saved_record(world).generation,
        len(saved_record(world).members),
    ) == EXPECTED_GENERATION_AND_SIZE[scenario]


def test_members_of_an_abandoned_bootstrap_are_not_kept():
    world = rare_timings.an_abandoned_bootstrap_returns()
    assert saved_record(world).leftovers == ()


def test_a_reseed_from_a_survivor_with_a_full_disk_completes_once_space_is_freed() -> None:
    """etcd-1 and etcd-2 die.

    The disk of etcd-3 is full for 20 s while it restores its snapshot.
    """
    world = rare_timings.the_seeds_disk_is_full()
    settle(world)
    assert [reseed.member for reseed in saved_record(world).reseeds] == ["etcd-3"]
    assert phase(world) == "healthy"


def test_no_older_backup_is_restored_automatically_if_the_newest_is_damaged() -> None:
    """All members are lost with -restore-policy=auto, and the newest backup is unusable."""
    world = rare_timings.the_newest_backup_is_damaged()
    assert phase(world) == "lost"
    assert saved_record(world).restores == ()
    settle(world)  # the simulated operator now requests a restore
    assert [restore.by_operator for restore in saved_record(world).restores] == [True]


def test_a_cluster_migrated_out_of_mesos_keeps_serving_without_mesos_tasks() -> None:
    """The operator replaces all three members with external ones.

    The scheduler then uninstalls.
    """
    world = migrations.a_cluster_is_moved_out()
    settle(world)
    assert phase(world) == "uninstalling"
    assert world.mesos.executors() == ()
    assert len([etcd for etcd in world.etcd.processes if etcd.ready]) == 3
