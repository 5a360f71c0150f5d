"""Tests of random fault schedules.

The real code passes them, the same seed gives the same trace, and an impossible world is rejected.
"""

from __future__ import annotations

import os
import subprocess
import sys
from typing import Any

import pytest
from attrs import evolve

from etcdmesos.cluster.state.model import Model
from etcdmesos.cluster.state.record import Record
from etcdmesos.simulation import schedule
from etcdmesos.simulation.faults import Fault, masters, registered
from etcdmesos.simulation.invariants import ImpossibleWorld
from etcdmesos.simulation.options import Options, real_cores
from etcdmesos.simulation.schedule import Report, settle
from etcdmesos.simulation.swarm import draw
from etcdmesos.simulation.world import World
from etcdmesos.statemachine.step import Event, Step
from tests.simulation.recorded_seeds import without_comparisons, without_proxy

REGRESSIONS = {
    155: "a bootstrap that had served lost its majority and was bootstrapping for ever",
    278: "the same, with three members",
    10: "a member whose agent left for good only 'did not answer'",
    23: "the same, with one member",
    3243: "a restore forgot how members had ended, and dead ones were called healthy",
    660: "one failed probe had a voter removed that served, after its agent had unregistered",
    6559: "a start that was asked for before the hold was taken for one after it",
    9700323: "a cluster that ended before any probe reached it was never called lost, nor started",
    11000333: "an uninstall left a volume on a host that was back under another agent id",
    11003931: "an oracle took a late report on a reseed for news of the new cluster",
    12000220: "the only member was not restarted, as another was to be added on its machine",
    12003038: "a member that had refused to say how it was, and then ended, was never replaced",
    14000238: "etcd's list was not read again after two members had been asked for it at once",
    15000205: "an uninstall was refused for a member outside that had been declared dead",
    17000170: "resized to one, it kept a member more, as the other one ran outside",
    17000199: "an uninstall declined the offer of a volume before it had read which were left",
    17000269: "the same, and the master had not answered meanwhile",
    17000978: "an oracle wanted a KILL taken back that had been sent",
    17001612: "an oracle did not count members outside among the lost",
    17001849: "an oracle took an executor's restart of etcd for an end",
    17010049: "messages between members outside were lost without their connection",
    17010465: "on the way out one new member after the other left instead of the drained one",
    17010615: "an oracle took the name of a dead leader for a sign of life",
    17011415: "after a failed restore, answers from before it counted as signs of a quorum",
    18000329: "a bootstrap that was given up served once more: healthy, and then degraded for ever",
    18002806: "the same, with seven members",
    18003609: "that a member had served was acknowledged while the record could not be written",
    18003935: "a voter that had lost the others too soon to be seen with them was removed as late",
    18004022: "an oracle wanted the data of a member that had ended since",
    18004358: "the only member, outside, lost its data and founded the same cluster again",
    19000009: "an uninstall did not see a volume, as the scheduler before had declined its offer",
    19002712: "a member that no scheduler since had probed was not restarted on its data",
    19003253: "an uninstall left the volumes of members that a restore was to replace",
    19000662: "members that were held counted as serving, by what they had answered before",
    19001622: "an uninstall that has to be refused was expected to end",
    19003933: "members outside that had all lost their data founded the same cluster again",
    20001470: "an uninstall declined, as it recovered, the offer with a volume that was left",
    20001935: "an oracle did not know a stray of a bootstrap that had been given up",
    20002390: "an oracle gave a vote to a learner that was being removed",
    22009034: "an uninstall left the volume of an agent that had been given up, and came back",
    23002905: "a voter that had yet to be seen was removed as late, just after the quorum was back",
    24001580: "the end of a task was lost with its agent, and nobody asked for it",
    25000293: "an oracle did not see that members outside were lost for good",
    25003594: "the same, of a cluster whose only member was outside",
    9000309: "an oracle took an external member that never joined for a survivor",
    25002237: "a fault hit an agent after all had been healed, and an uninstall left its task",
    25002473: "an empty cluster was begun beside one whose start could not be recorded",
    26001495: "a start that had lost its quorum, partly to agents with new ids, waited for ever",
    27002671: "a member was removed as late in the moment in which its executor saw it serve",
    27004397: "an uninstall forgot the volume of a task that was still being killed",
    27004498: "a member of a first start had no time to start again, and was removed as it served",
    26002402: "an uninstall left the volume of a member whose agent came back meanwhile",
    27012892: "a member to be added kept one that people had removed on the record for ever",
    28000234: "an oracle took an order to set back that was refused for the one in force",
    28000746: "members outside that people removed hid that the others had a quorum",
    30001785: "the last member outside was removed although that order had been taken back",
    30004286: "a member outside was taken for one of the cluster before the last restore",
    30004491: "an oracle did not know whom an earlier scheduler had begun to add",
    30006291: "a start waited for ever for a member whose agent had left before it began",
    31001565: "a scheduler forgot, as it read the record again, which task had a member's data",
    32005235: "the operator started a member outside with a command that was out of date",
    37000403: "a member started again during an election was removed half a second later",
    39010247: "an oracle judged a reseed by what its scheduler heard before the record arrived",
    39013219: "requests for certificates of a whole minute came at once, and each was signed",
    42003873: "two schedulers led, and the first never saw that the other had begun the cluster",
    50001510: "an oracle took a start on its own data for a change by a restore that was given up",
    51002871: "an oracle counted on a member outside that had joined, and then lost its data",
    51003768: "an oracle wanted a learner to have an entry that was committed a moment before",
    52003701: "a removal's answer was lost and another member fell silent: the list was never read",
    54000671: "an oracle minded the --initial-cluster of a member that goes on from its data",
    54004495: "an oracle blamed our scheduler for a last start of another framework's member",
}
"""Seeds that once found a bug, with a description of that bug."""


COVERING_SEEDS = (152, 49, 53, 46, 35, 25, 57, 13)
"""Seeds that together run every oracle, and are tried first.

Seed 152 has the rare case of two clusters that serve at once.
"""
MAX_SEEDS = 300


@pytest.mark.parametrize("seed", range(12))
def test_random_fault_sequences_break_no_invariant(seed: int) -> None:
    assert schedule.run(draw(seed, registered())).violation == ""


@pytest.mark.parametrize("seed", [20, 149, 362, 1211, 1560, 1898])
def test_recorded_fault_sequences_break_no_invariant(seed: int) -> None:
    assert schedule.run(without_proxy(seed)).violation == ""


@pytest.mark.timeout(1200)
def test_every_oracle_runs_in_at_least_one_random_simulation() -> None:
    report = Report()
    for seed in (*COVERING_SEEDS, *range(MAX_SEEDS)):
        report.add(schedule.run(draw(seed, registered())))
        if all(report.checks.values()):
            break
    assert [name for name, count in report.checks.items() if not count] == []
    assert "not checked" not in report.text(1.0)


@pytest.mark.parametrize("seed", REGRESSIONS, ids=str)
def test_random_seeds_that_once_exposed_a_bug_now_break_no_invariant(seed: int) -> None:
    assert schedule.run(without_comparisons(seed)).violation == ""


def test_the_trace_does_not_depend_on_pythons_hash_seed() -> None:
    def trace(hash_seed: str) -> bytes:
        command = [sys.executable, "-m", "etcdmesos.cli.sim", "-seed=5"]
        environment = dict(os.environ, PYTHONHASHSEED=hash_seed)
        done = subprocess.run(command, env=environment, capture_output=True, check=True)
        return done.stdout

    assert trace("1") == trace("2")


def test_tracing_does_not_change_the_outcome() -> None:
    options = draw(6, registered())
    silent = schedule.run(options)
    told = schedule.run(options, write=lambda _: None)
    assert told == silent


@pytest.mark.parametrize("seed", range(3))
def test_the_step_function_is_deterministic(seed: int) -> None:
    cores = real_cores()

    def step(model: Model, event: Event, now: float) -> Step[Model, Record]:
        done = cores.step(model, event, now)
        assert cores.step(model, event, now) == done
        return done

    assert schedule.run(draw(seed, registered()), evolve(cores, step=step)).violation == ""


def test_random_seeds_vary_the_cluster_size_etcd_version_and_faults() -> None:
    drawn = [draw(seed, registered()) for seed in range(200)]
    assert {one.cluster_size for one in drawn} == {1, 3, 5, 7}
    assert {one.etcd_version for one in drawn} == {"3.4.23", "3.5.30"}
    assert {one.elected for one in drawn} == {True, False}
    assert {name for one in drawn for name in one.faults} == set(registered())
    for one in drawn:
        assert not one.single_instance or one.agents >= one.cluster_size


@pytest.mark.parametrize("kind", registered().values(), ids=lambda kind: kind.name)
def test_every_kind_of_fault_can_be_injected_and_the_cluster_recovers_from_it(
    kind: type[Fault],
) -> None:
    """Each fault is injected alone into a healthy cluster of three."""
    size = 4096.0 if kind.group == "volumes" else 0.0
    outsiders = 3 if kind.group in ("outsiders", "flags") else 0
    logged = 10.0 if kind.group == "change_log" else 0.0
    options = Options(seed=1, backup_interval=60.0, volume_size=size, outsiders=outsiders)
    world = World(evolve(options, change_log_interval=logged, proxy=kind.group == "proxy"))
    world.start()
    world.run(10.0 + logged)
    # One fault needs an existing schedule that it can post again.
    masters.schedule_maintenance(world, "of-somebody-else")
    fault = kind(pick=8, seconds=5.0)
    assert fault.available(world)
    world.inject(fault)
    world.check()
    world.run(3.0)
    settle(world)
    assert world.faults_injected == {kind.name: 1}


@pytest.mark.parametrize("kind", registered().values(), ids=lambda kind: kind.name)
def test_the_repr_of_a_fault_evaluates_to_an_equal_fault(kind: type[Fault]) -> None:
    fault = kind(pick=3, seconds=1.5)
    assert eval(repr(fault), {kind.name: kind}) == fault  # noqa: S307


def test_the_simulation_rejects_a_process_that_runs_on_a_host_that_is_down() -> None:
    world = World(Options(seed=1))
    world.start()
    world.run(10.0)
    process = world.etcd.processes[0]
    process.host.up = False
    with pytest.raises(ImpossibleWorld):
        world.check()


@pytest.mark.parametrize(
    "change",
    [{"cluster_size": 1}, {"cluster_size": 5, "agents": 5}, {"etcd_version": "3.4.23"}],
    ids=str,
)
def test_duplicate_mesos_status_updates_leave_the_cluster_healthy_and_lose_no_writes(
    change: dict[str, Any],
) -> None:
    options = evolve(Options(seed=2, faults={"UpdateRepeated": 1.0}), **change)
    outcome = schedule.run(options)
    assert outcome.violation == ""
    assert outcome.phases["healthy"] == 1
    assert outcome.writes > 0
