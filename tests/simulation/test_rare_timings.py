"""The real code handles faults whose timing random schedules seldom produce."""

from __future__ import annotations

from collections.abc import Callable

import pytest

from etcdmesos.simulation.schedule import settle
from etcdmesos.simulation.world import World
from tests.simulation.scenarios import migrations, misleading_reports, rare_timings
from tests.simulation.scenarios.quorum_risks import phase, saved_record

FIRST, SECOND = 1, 2
"""The generations of the original cluster and of a cluster that has replaced it."""

HEALED = {
    rare_timings.two_are_dead: (FIRST, 5),
    rare_timings.another_dies_when_one_is_added: (FIRST, 5),
    rare_timings.a_joiner_loses_its_agent: (FIRST, 5),
    rare_timings.mesos_fails_over_while_one_is_added: (FIRST, 5),
    rare_timings.members_find_each_other_late: (FIRST, 3),
    rare_timings.machines_are_lost_with_what_was_launched: (SECOND, 3),
    rare_timings.what_was_given_up_comes_back: (SECOND, 3),
    rare_timings.a_quorum_is_lost_that_nobody_saw: (SECOND, 3),
    rare_timings.the_majority_is_back_in_time: (FIRST, 3),
    rare_timings.a_takeover_is_contested: (FIRST, 3),
    rare_timings.the_record_is_out_of_reach: (FIRST, 3),
    rare_timings.the_master_is_gone_for_a_moment: (FIRST, 3),
    misleading_reports.a_schedule_is_posted_again: (FIRST, 5),
    misleading_reports.nobody_asks_to_leave_a_machine: (FIRST, 5),
    misleading_reports.a_namesake_is_hidden: (FIRST, 3),
    misleading_reports.a_machine_vanishes: (FIRST, 5),
    misleading_reports.users_meet_certificates: (FIRST, 3),
    misleading_reports.a_member_with_a_certificate_is_lost: (FIRST, 3),
    migrations.a_cluster_is_taken_in: (FIRST, 3),
    migrations.the_last_one_outside_is_away: (FIRST, 3),
    migrations.a_majority_is_lost_beside_one_outside: (SECOND, 5),
}


@pytest.mark.parametrize("story", HEALED, ids=lambda story: story.__name__)
def test_cluster_becomes_healthy_again_after_each_badly_timed_fault(
    story: Callable[[], World],
) -> None:
    world = story()
    settle(world)
    assert phase(world) == "healthy"
    assert (saved_record(world).generation, len(saved_record(world).members)) == HEALED[story]


def test_a_reseed_from_a_survivor_with_a_full_disk_completes_once_space_is_freed() -> None:
    world = rare_timings.a_seed_finds_no_room()
    settle(world)
    assert [one.member for one in saved_record(world).reseeds] == ["etcd-3"]
    assert phase(world) == "healthy"


def test_no_older_backup_is_restored_automatically_if_the_newest_is_damaged() -> None:
    world = rare_timings.the_newest_backup_is_damaged()
    assert phase(world) == "lost"
    assert saved_record(world).restores == ()
    settle(world)
    assert [restore.by_operator for restore in saved_record(world).restores] == [True]


def test_a_cluster_migrated_out_of_mesos_keeps_serving_without_mesos_tasks() -> None:
    world = migrations.a_cluster_is_moved_out()
    settle(world)
    assert phase(world) == "uninstalling"
    assert world.mesos.executors() == ()
    assert len([one for one in world.etcd.processes if one.ready]) == 3
