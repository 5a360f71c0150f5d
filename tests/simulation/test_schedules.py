"""Tests of random fault schedules.

The real code passes them, the same seed gives the same trace, and an impossible world is rejected.
"""

import os
import random
import subprocess
import sys
from collections.abc import Callable
from functools import cache
from typing import Any

import pytest
from attrs import evolve

from etcdmesos.cluster.state.model import Model
from etcdmesos.cluster.state.record import Record
from etcdmesos.simulation import schedule
from etcdmesos.simulation.faults import Fault, masters, registered
from etcdmesos.simulation.invariants import ImpossibleWorld
from etcdmesos.simulation.options import Options, real_cores
from etcdmesos.simulation.schedule import Outcome, Report, settle
from etcdmesos.simulation.swarm import draw
from etcdmesos.simulation.world import World
from etcdmesos.statemachine.step import Event, Step

SEEDS = range(12)
QUICK_SEEDS = SEEDS[:4]
COVERING_SEEDS = (8430549, 8440962, 8441058, 264)
"""Seeds that run the oracles that SEEDS miss.  If they no longer do, more seeds are tried."""
MAX_SEEDS = 300
NEW_SEEDS = 50
"""The slow tier draws this many seeds, because the code was fixed until the usual ones held."""


@pytest.fixture(scope="module")
def outcome_of() -> Callable[[int], Outcome]:
    """Return a function that runs a seed's world, only once for all tests."""
    return cache(lambda seed: schedule.run(draw(seed, registered())))


@pytest.mark.parametrize(
    "seed",
    [seed if seed in QUICK_SEEDS else pytest.param(seed, marks=pytest.mark.ci) for seed in SEEDS],
)
def test_random_fault_sequences_break_no_invariant(
    seed: int, outcome_of: Callable[[int], Outcome]
) -> None:
    assert outcome_of(seed).violation == ""


@pytest.mark.slow
@pytest.mark.parametrize("_run", range(NEW_SEEDS))
def test_a_new_seed_breaks_no_invariant(_run, outcome_of):
    seed = random.SystemRandom().randrange(1000, 9_000_000)
    print(f"replay: etcd-mesos-sim -seed={seed}")
    assert outcome_of(seed).violation == ""


@pytest.mark.ci
@pytest.mark.timeout(1200)
def test_every_oracle_runs_in_at_least_one_random_simulation(
    outcome_of: Callable[[int], Outcome],
) -> None:
    """`report.checks` counts how often each oracle (invariant check) has run.

    Seeds are added until every count is positive.
    """
    report = Report()
    for seed in (*SEEDS, *COVERING_SEEDS, *range(MAX_SEEDS)):
        report.add(outcome_of(seed))
        if all(report.checks.values()):
            break
    assert [name for name, count in report.checks.items() if not count] == []
    assert "not checked" not in report.text(1.0)


@pytest.mark.ci
def test_the_trace_does_not_depend_on_pythons_hash_seed() -> None:
    def trace(hash_seed: str) -> bytes:
        command = [sys.executable, "-m", "etcdmesos.cli.sim", "-seed=0"]
        environment = dict(os.environ, PYTHONHASHSEED=hash_seed)
        result = subprocess.run(command, env=environment, capture_output=True, check=True)
        return result.stdout

    assert trace("1") == trace("2")


@pytest.mark.ci
def test_tracing_does_not_change_the_outcome(outcome_of: Callable[[int], Outcome]) -> None:
    """`outcome_of` runs the same seed without a trace."""
    assert schedule.run(draw(6, registered()), write=lambda _: None) == outcome_of(6)


@pytest.mark.ci
@pytest.mark.parametrize("seed", range(3))
def test_the_step_function_is_deterministic(seed: int) -> None:
    cores = real_cores()

    def step(model: Model, event: Event, now: float) -> Step[Model, Record]:
        result = cores.step(model, event, now)
        assert cores.step(model, event, now) == result
        return result

    assert schedule.run(draw(seed, registered()), evolve(cores, step=step)).violation == ""


def test_random_seeds_vary_the_cluster_size_etcd_version_and_faults() -> None:
    drawn = [draw(seed, registered()) for seed in range(200)]
    assert {options.cluster_size for options in drawn} == {1, 3, 5, 7}
    assert {options.etcd_version for options in drawn} == {"3.4.23", "3.5.30"}
    assert {options.elected for options in drawn} == {True, False}
    assert {name for options in drawn for name in options.faults} == set(registered())
    for options in drawn:
        assert not options.single_instance or options.agents >= options.cluster_size


@pytest.mark.slow
@pytest.mark.parametrize("kind", registered().values(), ids=lambda kind: kind.name)
def test_every_kind_of_fault_can_be_injected_and_the_cluster_recovers_from_it(
    kind: type[Fault],
) -> None:
    """Each fault is injected alone into a healthy cluster of three.

    The cluster gets the volumes, external members, change log or proxy that the fault's group
    needs.
    """
    size = 4096.0 if kind.group in ("volumes", "dead_ends", "deaf") else 0.0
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
    settle(world)  # raises unless the world reaches a valid final state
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


@pytest.mark.ci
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
    # The cluster became healthy once, and never left that phase.
    assert outcome.phases["healthy"] == 1
    assert outcome.writes > 0
