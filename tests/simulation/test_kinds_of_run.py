"""What a random run requires, what it reports, and how a failure is shrunk."""

import pytest
from attrs import evolve

from etcdmesos.cluster.state.events import ReseedAsked
from etcdmesos.simulation import schedule
from etcdmesos.simulation.faults import registered
from etcdmesos.simulation.faults.disasters import DISASTERS
from etcdmesos.simulation.options import Options, real_cores
from etcdmesos.simulation.outcome import Report
from etcdmesos.simulation.schedule import Script
from etcdmesos.simulation.shrink import as_test, shrink
from etcdmesos.simulation.swarm import draw
from etcdmesos.statemachine.step import TimerFired
from tests.simulation import planted

pytestmark = pytest.mark.ci


def script(*faults, end=60.0):
    """Return a script of (time, name, pick) whose faults last one second."""
    return Script(
        [(at, registered()[name](pick=pick, seconds=1.0)) for at, name, pick in faults], end
    )


def test_every_disaster_is_a_known_fault():
    assert DISASTERS.keys() <= registered().keys()


@pytest.mark.parametrize("one_disaster", [True, False])
def test_a_run_can_be_limited_to_one_disaster(one_disaster):
    faults = {"MajorityWithoutEtcd": 9.0, "UpdateRepeated": 1.0}
    outcome = schedule.run(Options(faults=faults, fault_seconds=1.0, one_disaster=one_disaster))
    assert outcome.violation == ""
    assert outcome.disasters == outcome.faults["MajorityWithoutEtcd"]
    assert (outcome.disasters == 1) is one_disaster


def test_half_of_the_seeds_have_one_disaster_and_many_of_those_have_default_timeouts():
    drawn = [options for seed in range(200) if (options := draw(seed)).faults]
    assert all(options.one_disaster is (options.seed % 2 == 0) for options in drawn)
    limited = [options for options in drawn if options.one_disaster]
    assert all(options.operator for options in limited)
    real = [o for o in limited if (o.probe_interval, o.reseed_timeout) == (2, 240) and o.zones]
    assert len(real) > len(limited) / 4


def test_a_run_that_passes_reports_the_writes_that_it_lost():
    outcome = schedule.run(Options(seed=7), script=script((40.0, "EverybodyEnds", 0)))
    assert outcome.violation == ""
    assert outcome.missing_writes == {"faults destroyed every copy": outcome.writes}
    assert outcome.not_recovered == "no usable copy exists"
    assert not outcome.tested_nothing
    report = Report()
    report.add(outcome)
    report.add(schedule.run(Options(seed=8), script=script(end=5.0)))
    summary = report.text(1.0).splitlines()
    lost = f"{outcome.writes} writes in 1 run: faults destroyed every copy (seed 7)"
    assert f"missing     {lost}" in summary
    assert "not back    1 run: no usable copy exists (seed 7)" in summary
    assert "untested    1 run: under 10 writes (seed 8)" in summary


@pytest.mark.parametrize("disasters", [1, 2])
def test_a_cluster_may_stay_down_only_after_more_than_one_disaster(disasters):
    """The scheduler has a bug: it ignores the request for the reseed that it advises."""
    faults = [(20.0, "MajorityWithoutEtcd", 0), (60.0, "MajorityKilled", 0)][-disasters:]
    cores = real_cores()

    def ignores_the_operator(model, event, now):
        return cores.step(model, TimerFired() if isinstance(event, ReseedAsked) else event, now)

    stuck = evolve(cores, step=ignores_the_operator)
    outcome = schedule.run(
        Options(probe_interval=20.0, auto_reseed=False), stuck, script=script(*faults, end=70.0)
    )
    if disasters == 1:
        assert outcome.oracle == "it_ends_well"
    else:
        assert (outcome.violation, outcome.not_recovered) == ("", "more than one disaster")
        assert outcome.missing_writes == {"no cluster serves, but a copy is left": outcome.writes}


def test_the_script_of_a_run_repeats_it_exactly():
    original, repeated = [], []
    outcome = schedule.run(draw(3), write=original.append)
    schedule.run(draw(3), write=repeated.append, script=outcome.script)
    assert repeated == [line for line in original if " skipped " not in line]


def test_a_failure_is_shrunk_to_a_test_with_only_the_faults_that_matter(monkeypatch):
    bug = planted.registered()["a_quorum_is_healthy"].cores()
    faults = script(
        (10.0, "OffersRescinded", 0), (20.0, "ExecutorKilled", 0), (30.0, "UpdateRepeated", 0)
    )
    failure = schedule.run(Options(seed=5), bug, script=faults)
    shrunk = shrink(failure, bug)
    assert shrunk.oracle == failure.oracle != ""
    assert [fault.name for _, fault in shrunk.script.faults] == ["ExecutorKilled"]

    pasted = {}
    exec(as_test(shrunk), pasted)  # noqa: S102
    test = pasted[f"test_{failure.oracle}"]
    test()
    monkeypatch.setattr("etcdmesos.simulation.world.real_cores", lambda: bug)
    with pytest.raises(AssertionError):
        test()
