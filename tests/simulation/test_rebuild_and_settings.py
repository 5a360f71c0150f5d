"""A rebuild says what has happened to the applied settings, and never shrinks the cluster."""

import pytest

from etcdmesos.cluster.state.events import ApplyConfigAsked, RolloutAsked
from etcdmesos.cluster.state.settings import RunMode
from etcdmesos.cluster.status.entry import HistoryKind
from etcdmesos.cluster.status.history import history_of
from etcdmesos.simulation.facts import Stepped
from etcdmesos.simulation.faults.machines import EverybodyEnds
from etcdmesos.simulation.faults.records import RecordLost
from etcdmesos.simulation.schedule import settle
from tests.simulation.scenarios.applied_settings import (
    apply_settings,
    finding_text,
    restart_with_flags,
    running_cluster,
)
from tests.simulation.scenarios.quorum_risks import phase, run_until, saved_record


def grow_to_five(world):
    """Apply a larger size and another setting, and return what `config export` would save."""
    apply_settings(world, cluster_size=5, member_timeout=90.0)
    run_until(world, lambda: len(member_names(world)) == 5 and phase(world) == "healthy")
    return saved_record(world).config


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
    """Start a scheduler with -rebuild-record, and return its warning once it is healthy."""
    warnings = collect_rebuild_warnings(world)
    world.restart_schedulers(run_mode=RunMode.REBUILD)
    run_until(world, lambda: warnings and phase(world) == "healthy")
    [warning] = warnings
    assert (warning.kind, warning.warning) == (HistoryKind.RECORD, True)
    return warning.text


def assert_export_can_be_applied(world, exported):
    """Take the runbook's remaining steps: apply the exported file, and run a rollout."""
    world.operator.send(ApplyConfigAsked, settings=exported)
    world.run(1.0)
    assert saved_record(world).config == exported
    assert world.scheduler.model.settings.config.member_timeout == 90.0
    world.operator.send(RolloutAsked, action="start")
    world.run(1.0)
    run_until(world, lambda: saved_record(world).rollout is None and phase(world) == "healthy")
    assert finding_text(world) == ""


@pytest.mark.parametrize("has_quorum", [True, False])
def test_reports_the_lost_settings_and_accepts_the_exported_file(has_quorum):
    """The operator applies a size of 5 and a -member-timeout of 90 s, and exports those
    settings."""
    world = running_cluster()
    exported, members = grow_to_five(world), member_names(world)
    if not has_quorum:
        world.inject(EverybodyEnds(pick=0, seconds=0.0))
    world.records.restore(None)  # deletes the record

    warning = rebuild_record(world)
    assert "cluster size of 5; any applied settings were lost" in warning
    assert "config apply with the file from config export" in warning
    assert world.scheduler.model.settings.config.member_timeout != 90.0
    assert_export_can_be_applied(world, exported)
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
    restart_with_flags(world, run_mode=RunMode.RUN, cluster_size=3, cluster_size_given=True)
    world.run(120.0)
    assert member_names(world) == members
    assert finding_text(world).startswith("-cluster-size=3 is not in effect")
    assert later_warnings == []


def test_reports_that_an_outdated_record_has_left_its_settings():
    """The record is rolled back to before the cluster grew to five.

    The rebuild keeps that record's applied settings, but corrects their size.
    """
    world = running_cluster()
    apply_settings(world, cluster_size=3, member_timeout=70.0)
    outdated = world.records.history[-1]
    exported, members = grow_to_five(world), member_names(world)
    world.records.restore(outdated)

    assert "cluster size of 5; the applied settings come from the record" in rebuild_record(world)
    assert saved_record(world).config.cluster_size == 5
    assert_export_can_be_applied(world, exported)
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
