"""The simulation finds every planted bug, through an oracle of the invariant that it breaks.

Each bug has either a scenario in `SCENARIOS` or a seed in `recorded_seeds.json`.
"""

from collections.abc import Callable, Iterable, Mapping
from typing import Any

import pytest
from attrs import evolve

from etcdmesos.cluster.queries import health, quorum
from etcdmesos.simulation import oracles, schedule
from etcdmesos.simulation.invariants import Violation
from etcdmesos.simulation.options import Cores, real_cores
from etcdmesos.simulation.schedule import settle
from etcdmesos.simulation.world import World
from tests.simulation.planted import PlantedBug, registered
from tests.simulation.planted.registry import with_patched_module
from tests.simulation.recorded_seeds import COMMAND, options_for_recorded_seed, read_seeds
from tests.simulation.scenarios import (
    change_log_cases,
    corruption,
    data_losses,
    deaf_agents,
    large_clusters,
    proxy_discovery,
    simple_failures,
    slow_members,
)
from tests.simulation.scenarios.address_changes import the_newest_copies_are_readdressed
from tests.simulation.scenarios.disk_outages import all_disks_are_full, etcds_crash_in_turn
from tests.simulation.scenarios.forgotten_volumes import the_neighbours_disk_is_offered_first
from tests.simulation.scenarios.last_copies import (
    a_reseed_needs_the_operator,
    mesos_deletes_the_sandboxes_of_former_agents,
    only_former_members_are_left,
)
from tests.simulation.scenarios.lost_records import (
    a_minority_returns_beside_a_newer_backup,
    the_operator_waits_for_advice,
)
from tests.simulation.scenarios.migrations import (
    a_cluster_is_adopted,
    the_last_external_member_is_down,
)
from tests.simulation.scenarios.misleading_reports import (
    a_machine_vanishes,
    a_member_with_a_certificate_is_lost,
    a_namesake_is_hidden,
    a_schedule_is_posted_again,
    authentication_is_enabled_with_tls,
    maintenance_without_an_inverse_offer,
)
from tests.simulation.scenarios.quorum_risks import (
    a_member_dies_before_the_rollout,
    a_removal_is_in_progress,
    a_restart_would_cost_the_quorum,
    a_rollout_is_undone,
    a_rollout_was_undone,
    a_successor_lacks_the_applied_option,
    a_voter_is_added_by_hand,
    etcd_denies_all_probes,
    one_survivor_lags,
)
from tests.simulation.scenarios.rare_timings import (
    a_joiner_loses_its_agent,
    a_takeover_is_contested,
    a_voter_dies_while_a_member_is_added,
    an_abandoned_bootstrap_returns,
    machines_are_lost_during_the_first_launch,
    members_find_each_other_late,
    mesos_fails_over_while_a_member_is_added,
    the_majority_is_back_in_time,
    the_master_is_gone_for_a_moment,
    the_newest_backup_is_damaged,
    the_seeds_disk_is_full,
    two_members_die,
    zookeeper_is_down_during_a_takeover,
)
from tests.simulation.scenarios.returning_data import (
    disks_are_mounted_late,
    members_declared_dead_return_after_a_restore,
    volumes_return_after_the_record_is_lost,
    volumes_return_during_a_restore,
)
from tests.simulation.scenarios.returning_members import a_partition_heals
from tests.simulation.scenarios.rollbacks import a_busy_cluster_is_rolled_back

SCENARIOS: Mapping[str, Callable[[Cores], World]] = {
    "a_failed_update_is_not_repeated": a_joiner_loses_its_agent,
    "a_refusal_is_silence": etcd_denies_all_probes,
    "adds_before_the_dead_are_removed": two_members_die,
    "adds_beside_a_learner": two_members_die,
    "an_unanswered_launch_is_waited_for": machines_are_lost_during_the_first_launch,
    "asks_as_nobody_how_members_are": authentication_is_enabled_with_tls,
    "asks_once_to_end": an_abandoned_bootstrap_returns,
    "believes_a_peer_that_replays_its_log": etcds_crash_in_turn,
    "certifies_the_healthy_alone": a_member_with_a_certificate_is_lost,
    "clears_away_what_was_set_aside": the_seeds_disk_is_full,
    "discards_a_seed_that_serves": data_losses.the_master_is_away_while_a_seed_serves,
    "knows_machines_only_by_address": the_newest_copies_are_readdressed,
    "prefers_its_own_file": a_successor_lacks_the_applied_option,
    "restarts_with_untested_options": a_member_dies_before_the_rollout,
    "takes_the_first_free_disk": the_neighbours_disk_is_offered_first,
    "leftovers_keep_serving": a_partition_heals,
    "bootstraps_again_when_all_are_dead": data_losses.a_successor_finds_all_members_dead,
    "bootstraps_beside_its_backups": data_losses.the_site_is_lost,
    "bootstraps_without_reading_the_target": data_losses.the_site_is_lost,
    "uses_its_restore_flag_again": data_losses.a_restored_site_is_lost,
    "takes_a_bare_mount_point_for_empty": data_losses.the_scheduler_boots_without_its_target,
    "forgets_what_it_waited_for": data_losses.a_successor_lacks_the_flag,
    "forgets_where_the_data_is": data_losses.the_power_fails_after_a_rebuild,
    "rebuilds_only_with_a_quorum": the_operator_waits_for_advice,
    "bootstraps_beside_its_volumes": the_operator_waits_for_advice,
    "forgets_the_backups_with_the_record": a_minority_returns_beside_a_newer_backup,
    "keeps_empty_volumes": data_losses.empty_volumes_fill_the_agents,
    "overlooks_a_newer_backup": data_losses.the_survivor_is_older_than_the_backup,
    "cuts_the_log_at_the_commit_index": data_losses.the_last_write_is_above_the_commit_index,
    "trusts_the_tail": data_losses.a_deposed_leader_survives,
    "reseeds_members_that_hang": data_losses.all_members_hang,
    "a_reseed_request_accepts_every_loss": data_losses.the_operator_reseeds_beside_a_newer_backup,
    "lost_writes_expire": data_losses.lost_writes_are_ignored_for_two_days,
    "hides_its_losses": data_losses.the_survivor_lacks_writes,
    "trusts_an_old_record": data_losses.an_old_record_returns,
    "adds_beside_a_disagreement": corruption.a_follower_dies_beside_a_damaged_leader,
    "backs_up_without_comparing": corruption.a_value_is_corrupted_before_a_backup,
    "compares_only_hashes": corruption.an_idle_member_loses_a_write,
    "disarms_at_once": corruption.the_alarm_names_an_intact_member,
    "discards_corrupt_data": corruption.a_value_is_corrupted,
    "forgets_the_marks_without_a_quorum": corruption.only_the_corrupt_member_survives,
    "never_confirms_a_difference": corruption.a_value_is_corrupted,
    "trusts_the_first_hash": corruption.a_value_is_corrupted,
    "trusts_the_log_of_a_corrupt_leader": corruption.a_corrupt_leader_is_followed,
    "trusts_the_name_in_the_alarm": corruption.the_alarm_names_an_intact_member,
    "deletes_the_log_with_a_newer_backup": change_log_cases.backups_follow_each_other,
    "every_log_is_too_long": change_log_cases.nothing_goes_wrong,
    "goes_on_after_a_gap": change_log_cases.the_history_is_compacted_meanwhile,
    "renumbers_what_it_reads": change_log_cases.the_leader_moves,
    "reopens_before_the_mark_is_gone": change_log_cases.the_target_is_away_at_a_reopening,
    "reseeds_without_the_log": change_log_cases.the_survivor_lags,
    "restores_the_snapshot_alone": change_log_cases.all_data_is_lost,
    "rounds_moments_down": change_log_cases.data_is_fetched_for_every_second,
    "rounds_moments_up": change_log_cases.data_is_fetched_for_every_second,
    "stores_empty_segments_all_the_time": change_log_cases.nothing_goes_wrong,
    "checks_only_the_cluster_name": proxy_discovery.schedulers_swap_addresses,
    "believes_a_scheduler_without_a_record": proxy_discovery.a_proxy_starts_without_a_record,
    "follows_only_the_scheduler": proxy_discovery.the_cluster_is_replaced_behind_a_firewall,
    "an_answer_is_service": slow_members.a_followers_disk_hangs,
    "restarts_beside_a_stuck_member": slow_members.a_followers_disk_hangs,
    "blames_the_leader_for_a_slow_scheduler": slow_members.the_scheduler_is_starved,
    "replaces_every_slow_disk": slow_members.all_disks_are_slow,
    "disconnects_instead_of_draining": large_clusters.a_large_database_is_compared,
    "moves_the_leader_for_every_comparison": large_clusters.a_large_database_is_compared,
    "replaces_a_member_that_hashes": large_clusters.a_large_database_is_compared,
    "acts_after_suspension": simple_failures.a_member_dies_while_zookeeper_is_away,
    "kicks_the_other_off": simple_failures.a_replaced_scheduler_wakes_up,
    "counts_the_quorum_from_the_target_size": simple_failures.a_third_dies_before_two_are_replaced,
    "takes_the_volume_that_is_there": simple_failures.the_volume_of_a_removed_member_returns,
    "never_gives_a_learner_up": simple_failures.a_learner_dies,
    "accepts_twice": simple_failures.the_master_rejects_a_launch,
    "the_clock_survives_a_reconnection": simple_failures.the_master_fails_over_while_a_reseed_waits,
    "the_clock_survives_progress": simple_failures.the_majority_is_briefly_cut_off_twice,
    "the_clock_runs_while_nobody_is_in_reach": simple_failures.all_machines_return_in_turn,
    "constraints_are_for_gangs": simple_failures.a_member_with_constraints_is_replaced,
    "takes_the_last_backup_for_a_new_one": a_busy_cluster_is_rolled_back,
    "backs_up_whoever_came_last": simple_failures.a_backup_is_requested_beside_a_learner,
    "acts_while_recovering": simple_failures.a_successor_waits_for_a_silent_agent,
    "drops_updates_without_an_agent": a_joiner_loses_its_agent,
    "forgets_the_change_in_flight": a_removal_is_in_progress,
    "forgets_voters_added_by_hand": a_voter_is_added_by_hand,
    "forgets_voters_outside": the_last_external_member_is_down,
    "gives_the_next_one_what_was_given_up": a_rollout_was_undone,
    "gives_up_on_a_full_disk": all_disks_are_full,
    "gives_up_a_quorum": members_find_each_other_late,
    "holds_though_a_survivor_knows_a_leader": the_majority_is_back_in_time,
    "keeps_offers_of_an_old_subscription": mesos_fails_over_while_a_member_is_added,
    "launches_by_the_flags_on_the_way_back": a_rollout_is_undone,
    "leaves_only_when_asked": maintenance_without_an_inverse_offer,
    "looks_only_once": disks_are_mounted_late,
    "releases_the_declared_dead": members_declared_dead_return_after_a_restore,
    "overlooks_the_volumes_of_a_lost_record": volumes_return_after_the_record_is_lost,
    "cannot_cancel_a_restore": volumes_return_during_a_restore,
    "never_loads_again": zookeeper_is_down_during_a_takeover,
    "never_subscribes_again": the_master_is_gone_for_a_moment,
    "only_a_refusal_is_silence": a_machine_vanishes,
    "drops_former_members_while_down": only_former_members_are_left,
    "overlooks_new_agent_ids": mesos_deletes_the_sandboxes_of_former_agents,
    "refuses_the_advised_reseed": a_reseed_needs_the_operator,
    "removes_beside_the_unstarted": a_voter_dies_while_a_member_is_added,
    "restarts_whoever_is_to": a_restart_would_cost_the_quorum,
    "restores_again_and_again": the_newest_backup_is_damaged,
    "takes_an_undone_rollout_for_a_stopped_one": a_rollout_is_undone,
    "takes_an_unknown_epoch_for_its_own": a_takeover_is_contested,
    "takes_the_first_survivor": one_survivor_lags,
    "takes_the_last_outsider_unasked": a_cluster_is_adopted,
    "takes_the_one_before_unasked": the_newest_backup_is_damaged,
    "takes_the_undo_before_the_stop": a_busy_cluster_is_rolled_back,
    "waits_for_no_agent_to_settle": deaf_agents.a_release_arrives_after_the_agent_was_unreachable,
    "waits_for_no_result": deaf_agents.a_release_arrives_late,
    "waits_for_the_unreachable": machines_are_lost_during_the_first_launch,
    "what_is_rescinded_is_called_off": a_schedule_is_posted_again,
    "what_is_shown_is_all_there_is": a_namesake_is_hidden,
}
"""The scenario that exposes each bug that random schedules seldom find."""
SETTLE_SECONDS = 300.0
"""The time allowed after the last fault: five times what the real code needs in any scenario."""


def test_at_least_25_bugs_are_planted_and_each_has_a_description() -> None:
    assert len(registered()) >= 25
    for bug in registered().values():
        assert bug.description.endswith((".", ")", ").")), f"{bug.name} has no story"


def test_patching_a_function_also_patches_the_modules_that_import_it() -> None:
    """`health` imports `has_quorum` from `quorum`, and one of three is no quorum.

    A patch of `quorum` affects both modules, and a patch of `health` only that one.  Both apply
    only during a step.
    """

    def answers(*_: object) -> tuple[bool, bool]:
        return quorum.has_quorum(1, 3), health.has_quorum(1, 3)

    cores = evolve(real_cores(), step=answers)
    everywhere = with_patched_module(cores, quorum, has_quorum=lambda *_: True)
    one_caller = with_patched_module(cores, health, has_quorum=lambda *_: True)
    assert everywhere.step(None, None, 0.0) == (True, True)
    assert one_caller.step(None, None, 0.0) == (False, True)
    assert answers() == (False, False)


SLOW = {
    "certifies_the_healthy_alone",
    "counts_the_quorum_from_the_target_size",
    "forgets_the_change_in_flight",
    "forgets_voters_added_by_hand",
    "heals_after_a_good_backup",
    "ignores_ghosts",
    "leaves_data_where_it_is",
    "never_gives_a_learner_up",
    "never_restarts",
    "reconciles_once",
    "stays_after_a_kill",
}
"""Bugs that take a second or more to find, and whose oracles also find another bug.

`make sim-planted` runs them.
"""


def _bug_parameters(names: Iterable[str]) -> list[Any]:
    return [
        pytest.param(registered()[name], id=name, marks=pytest.mark.long if name in SLOW else ())
        for name in names
    ]


@pytest.mark.parametrize("bug", _bug_parameters(SCENARIOS))
def test_an_expected_oracle_catches_each_bug_in_its_scenario(bug: PlantedBug) -> None:
    """The scenario runs a controller that has the bug.

    `bug.oracles` names the invariant checks that may catch it.
    """
    with pytest.raises(Violation) as caught:
        settle(SCENARIOS[bug.name](bug.cores()), SETTLE_SECONDS)
    assert caught.value.oracle in bug.oracles, str(caught.value)


@pytest.mark.parametrize("bug", _bug_parameters(sorted(registered().keys() - SCENARIOS.keys())))
def test_an_expected_oracle_catches_each_bug_with_its_recorded_seed(bug: PlantedBug) -> None:
    """Each bug without a scenario has a seed whose random faults expose it.

    `bug.oracles` names the invariant checks that may catch it.
    """
    advice = f"run `{COMMAND} {bug.name}`"
    seed = read_seeds().get(bug.name)
    if seed is None:
        pytest.fail(f"no seed is recorded: {advice}", pytrace=False)
    oracle = schedule.run(options_for_recorded_seed(seed), bug.cores()).oracle
    if oracle not in bug.oracles:
        pytest.fail(
            f"seed {seed} is stale ({oracle or 'no oracle'} failed): {advice}", pytrace=False
        )


@pytest.mark.parametrize(
    ("promise", "bug"),
    [
        ("acknowledged_writes_are_kept", "takes_the_first_survivor"),
        ("losses_are_shown", "hides_its_losses"),
        ("one_cluster_serves", "leftovers_keep_serving"),
        ("a_write_succeeds", "refuses_the_advised_reseed"),
        ("others_are_unharmed", "checks_only_the_cluster_name"),
    ],
)
def test_each_promise_catches_a_bug_without_any_other_oracle(promise, bug, monkeypatch):
    only_promise = [oracle for oracle in oracles.registered() if oracle.name == promise]
    monkeypatch.setattr("etcdmesos.simulation.world.registered", lambda: only_promise)
    settle(SCENARIOS[bug](real_cores()), SETTLE_SECONDS)
    with pytest.raises(Violation) as caught:
        settle(SCENARIOS[bug](registered()[bug].cores()), SETTLE_SECONDS)
    assert caught.value.oracle == promise


def test_random_seeds_that_expose_deliberate_bugs_pass_on_the_correct_code() -> None:
    for seed in sorted(set(read_seeds().values()))[:5]:
        assert schedule.run(options_for_recorded_seed(seed)).violation == ""
