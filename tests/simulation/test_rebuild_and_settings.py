"""A rebuild says where the settings come from, and never shrinks the cluster."""

import pytest

from etcdmesos.cluster.state.events import AcknowledgeAsked, ResizeAsked
from etcdmesos.cluster.status.entry import HistoryKind
from etcdmesos.cluster.status.history import history_of
from etcdmesos.cluster.status.why import why
from etcdmesos.simulation.facts import Stepped, WriteAcknowledged
from etcdmesos.simulation.faults.machines import EverybodyEnds
from etcdmesos.simulation.faults.records import RecordLost, RecordLostInPowerCut
from etcdmesos.simulation.faults.recoveries import TargetOutOfReach
from etcdmesos.simulation.options import Options
from etcdmesos.simulation.schedule import settle
from etcdmesos.simulation.world import World
from tests.simulation.scenarios.applied_settings import (
    apply_settings,
    finding_text,
    restart_with_flags,
    running_cluster,
)
from tests.simulation.scenarios.lost_records import (
    cluster_on_volumes,
    request_rebuild,
    reseed_without_two_members,
)
from tests.simulation.scenarios.quorum_risks import phase, run_until, saved_record


def grow_to_five(world):
    """Apply a larger size and another setting."""
    apply_settings(world, cluster_size=5, member_timeout=90.0)
    run_until(world, lambda: len(member_names(world)) == 5 and phase(world) == "healthy")


def member_names(world):
    return [member.name for member in saved_record(world).members]


def collect_rebuild_warnings(world):
    """Return a list to which each later history entry about a finished rebuild is added."""
    entries = []

    def collect(fact):
        if isinstance(fact, Stepped):
            history = history_of(fact.event, fact.before, fact.step, world.scheduler.now)
            entries.extend(entry for entry in history if "rebuilt the record" in entry.text)

    world.listeners.append(collect)
    return entries


def rebuild_record(world):
    """Run `rebuild`, and return its warning once it is healthy."""
    warnings = collect_rebuild_warnings(world)
    request_rebuild(world)
    run_until(world, lambda: warnings and phase(world) == "healthy")
    [warning] = warnings
    assert (warning.kind, warning.warning) == (HistoryKind.RECORD, True)
    return warning.text


@pytest.mark.parametrize("has_quorum", [True, False])
@pytest.mark.parametrize("backup_interval", [0.0, 3600.0])
def test_the_settings_come_from_a_backup_or_are_reported_as_lost(has_quorum, backup_interval):
    """The operator applies a size of 5 and a -member-timeout of 90 s."""
    world = running_cluster(backup_interval=backup_interval)
    grow_to_five(world)
    world.run(90.0)
    members = member_names(world)
    if not has_quorum:
        world.inject(EverybodyEnds(pick=0, seconds=0.0))
    world.records.restore(None)  # deletes the record

    warning = rebuild_record(world)
    assert ("size of 5; no backup had the cluster's settings" in warning) == (not backup_interval)
    assert (saved_record(world).config.member_timeout == 90.0) == bool(backup_interval)
    assert member_names(world) == members


def test_the_smaller_size_in_the_file_does_not_shrink_the_cluster_after_a_rebuild():
    """The cluster grows to five through applied settings, which are then lost with the record.

    The rebuilt record keeps five members, although the next scheduler's flags say three.
    """
    world = running_cluster()
    grow_to_five(world)
    members = member_names(world)
    world.records.restore(None)  # deletes the record
    rebuild_record(world)

    later_warnings = collect_rebuild_warnings(world)
    restart_with_flags(world, cluster_size=3)
    world.run(120.0)
    assert member_names(world) == members
    assert "config set cluster-size=3" in finding_text(world)
    assert later_warnings == []


def test_reports_that_an_outdated_record_has_left_its_settings():
    """The record is rolled back to before the cluster grew to five.

    The rebuild keeps that record's applied settings, but corrects their size.
    """
    world = running_cluster()
    apply_settings(world, cluster_size=3, member_timeout=70.0)
    outdated = world.records.history[-1]
    grow_to_five(world)
    members = member_names(world)
    world.records.restore(outdated)

    assert "cluster size of 5; no backup had" in rebuild_record(world)
    assert saved_record(world).config.member_timeout == 70.0
    assert member_names(world) == members


def test_the_simulated_operator_returns_to_the_size_that_it_wants():
    """The world's initial size is three.

    After a rebuild has found five members, the simulated operator resizes the cluster back to
    three.
    """
    world = running_cluster()
    grow_to_five(world)
    world.inject(RecordLost(pick=0, seconds=0.0))
    settle(world)
    run_until(world, lambda: len(member_names(world)) == 3)


def test_a_rebuild_repeats_the_warning_of_a_reseed_that_was_lost_with_the_record():
    world = cluster_on_volumes(agents=6)
    world.records.restore(None)
    rebuild_record(world)
    assert finding_text(world, "data_loss") == ""

    reseed_without_two_members(world)
    world.records.restore(None)
    rebuild_record(world)
    assert "or an earlier reseed or restore, may have lost" in finding_text(world, "data_loss")
    world.operator.send(AcknowledgeAsked)
    world.run(1.0)
    assert finding_text(world, "data_loss") == ""


def test_a_restore_flag_is_not_used_again_when_its_cluster_has_left_no_backup():
    """The record is lost in a power cut, just after the restore and its first writes."""
    world = World(
        Options(seed=1, restore_from=True, backup_interval=1800.0, keeps_sandboxes=True, agents=3)
    )
    world.start()
    run_until(world, lambda: world.ledger.saved_record and saved_record(world).restore)
    world.when(
        WriteAcknowledged, 1, lambda: world.inject(RecordLostInPowerCut(pick=3, seconds=1.0))
    )
    run_until(world, lambda: "not using -restore-from" in why_now(world))
    settle(world)
    assert not saved_record(world).restores


def why_now(world):
    model = world.scheduler.model
    return why(model, world.scheduler.now) if model else ""


def test_a_record_that_lacks_only_a_change_of_settings_is_outdated_too():
    """Otherwise the earlier, shorter retention would delete backups."""
    world = running_cluster(backup_interval=3600.0)
    outdated = world.records.history[-1]
    apply_settings(world, backup_keep="30d")
    world.run(40.0)
    world.records.restore(outdated)
    run_until(world, lambda: "does not list the settings of" in why_now(world))
    rebuild_record(world)
    assert saved_record(world).config.backup_keep == "30d"


def edit_settings(world):
    world.operator.set_config(member_timeout=70.0)
    world.operator.send(ResizeAsked, size=4)
    world.run(1.0)


def cluster_that_lost_its_long_retention():
    world = running_cluster(backup_interval=3600.0)
    apply_settings(world, backup_keep="30d")
    world.run(40.0)
    world.records.restore(None)
    return world


def test_an_edit_before_the_rebuild_does_not_make_the_files_retention_final():
    world = cluster_that_lost_its_long_retention()
    world.run(20.0)
    edit_settings(world)
    assert world.scheduler.model.record.config is None
    rebuild_record(world)
    assert saved_record(world).config.backup_keep == "30d"


def test_single_settings_change_only_once_the_backups_have_given_the_others():
    world = cluster_that_lost_its_long_retention()
    world.inject(TargetOutOfReach(pick=0, seconds=50.0))
    assert "no backup had" in rebuild_record(world)
    edit_settings(world)
    assert saved_record(world).settings_changes == 0
    run_until(world, lambda: saved_record(world).config.backup_keep == "30d")
    edit_settings(world)
    record = saved_record(world)
    assert (record.config.member_timeout, record.target_size) == (70.0, 4)
