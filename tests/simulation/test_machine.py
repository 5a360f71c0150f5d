"""The cluster recovers from faults that hypothesis chooses, and a failure shrinks to a few steps.

`--hypothesis-show-statistics` shows how many examples reached each recovery.
`HYPOTHESIS_PROFILE=fresh` draws new examples, and `explore` draws longer ones for a night.
"""

from typing import ClassVar

import pytest
from hypothesis import Phase, seed, settings
from hypothesis.stateful import invariant, run_state_machine_as_test

from etcdmesos.config.scheduler import SchedulerConfig
from etcdmesos.simulation import faults, schedule, swarm
from etcdmesos.simulation.judging import ImpossibleWorld, Violation
from etcdmesos.simulation.machine import ClusterMachine
from tests.simulation import planted

RECOVERIES = ("replacement", "failover", "reseed", "restore", "rebuild")
# Each example is a whole world, and each step is a fault.  By default, there are 60 with 4 faults.
EXAMPLES = min(settings().max_examples, 4000)
FAULTS = settings().stateful_step_count // 10
pytestmark = pytest.mark.timeout(15 * EXAMPLES)


def search(machine, examples, **changes):
    limits = settings(max_examples=examples, stateful_step_count=1 + FAULTS, **changes)
    run_state_machine_as_test(machine, settings=limits)


@pytest.mark.parametrize("recovery", RECOVERIES)
@pytest.mark.parametrize(
    ("others", "examples"),
    [
        pytest.param(RECOVERIES, EXAMPLES // 3, id="mixed"),
        pytest.param((), EXAMPLES, id="focused", marks=pytest.mark.ci),
    ],
)
@pytest.mark.hypothesis  # `make test-slow` repeats it with new examples
def test_the_cluster_recovers_and_the_examples_reach_each_recovery(recovery, others, examples):
    """hypothesis always tries the simplest example, which causes the first of `recoveries`."""
    reached = set()

    # The machine injects random faults, and raises if an invariant breaks.  It prefers faults that
    # cause these kinds of recovery, and collects the kinds that happened in `reached`.
    class Aimed(ClusterMachine):
        recoveries = (recovery, *others)

        def check_recovery(self):
            super().check_recovery()
            reached.update(self.reached)

    Aimed.__name__ = "ClusterMachine"  # the printed steps need no subclass
    if settings().derandomize:
        seed(str(Aimed.recoveries))(Aimed)  # otherwise all cases would draw the same options
    search(Aimed, examples // len(RECOVERIES))
    assert recovery in reached


@pytest.mark.parametrize(
    ("options", "fault", "expected"),
    [
        ({}, "EtcdKilled", set()),
        ({}, "ClusterResized", set()),
        ({}, "ExecutorKilled", {"replacement"}),
        ({"volume_size": 1024.0}, "ExecutorKilled", set()),
        ({"elected": True}, "SchedulerKilled", {"failover"}),
        ({"elected": True}, "StandbyKilled", set()),
        ({}, "MajorityKilled", {"reseed"}),
        ({"change_log_interval": 10.0}, "MajorityKilled", {"reseed"}),
        ({}, "EverybodyEnds", {"restore"}),
        ({"backup_interval": 0.0}, "EverybodyEnds", set()),
        ({}, "RecordLost", {"rebuild"}),
        ({"backup_interval": 0.0}, "RecordLostInPowerCut", set()),
    ],
)
@pytest.mark.ci
def test_only_a_recovery_that_happened_counts(options, fault, expected):
    """`reached` has the kinds of recovery that the fault has caused in a cluster of three.

    It stays empty if the member only restarts, the fault needs no recovery, or no backup or data is
    left.
    """
    state = ClusterMachine()
    state.start(options)
    state.cause_recovery((fault, 0, 1.0), saves=None)  # (name, target, seconds)
    state.teardown()
    assert state.reached == expected


@pytest.mark.ci
def test_the_next_fault_can_hit_a_recovery_in_progress():
    """`cause_recovery` returns early after `saves` saves of the record.

    For some number of saves, the reseed must still be in progress then.
    """

    def phase_after(saves):
        state = ClusterMachine()
        state.start({})
        state.cause_recovery(("MajorityKilled", 0, 1.0), saves)
        return state.world.scheduler.model.phase

    assert "reseeding" in map(phase_after, range(6, 16, 2))


def test_pasted_steps_fail_if_their_fault_is_no_longer_possible():
    """MajorityKilled needs three members, but this cluster has one."""
    state = ClusterMachine()
    state.start({"cluster_size": 1})
    with pytest.raises(ImpossibleWorld, match="MajorityKilled is not possible now"):
        state.inject(("MajorityKilled", 0, 1.0), wait=1.0)


def test_a_failed_invariant_of_a_subclass_is_not_hidden_by_the_final_check():
    """The invariant fails in a cluster of one.

    The teardown must then skip `check_recovery`, whose error would replace the invariant's.
    """

    class Mine(ClusterMachine):
        choices: ClassVar = {"config": [SchedulerConfig(master="mesos:5050", cluster_size=1)]}

        @invariant()
        def has_three_members(self):
            assert len(self.world.etcd.processes) == 3, "too few members"

        def check_recovery(self):
            raise RuntimeError("the example has already failed")

    with pytest.raises(AssertionError, match="too few members"):
        search(Mine, 1, phases=[Phase.generate])


def test_the_machine_allows_every_fault_that_a_seed_enables():
    """`swarm.draw` turns a seed into a world's options and faults.

    ClusterMachine filters faults with `swarm.allows`, which must accept each fault that was drawn
    for those options.
    """
    for options in map(swarm.draw, range(50)):
        for name in options.faults:
            assert swarm.allows(options, faults.registered()[name].group), (options.seed, name)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("name", "recovery"),
    [
        ("reseeds_unasked", "reseed"),
        ("does_not_raise_revisions", "restore"),
        ("never_revives", "replacement"),  # only the final check finds this one
    ],
)
def test_a_planted_bug_shrinks_to_steps_that_can_be_pasted(name, recovery, monkeypatch):
    """hypothesis finds the planted bug, and shrinks the failure to one or two faults.

    The printed steps must fail in the same way when they are run as a program, and pass without the
    bug.
    """
    # hypothesis stops shrinking after five minutes, which a busy machine may need.
    monkeypatch.setattr("hypothesis.internal.conjecture.engine.MAX_SHRINKING_SECONDS", 3600)
    bug = planted.registered()[name]
    drawn = ("auto_reseed", "elected", "volume_size")  # each further option prolongs shrinking

    class Buggy(ClusterMachine):
        cores = bug.cores()
        recoveries = (recovery,)
        choices: ClassVar = {
            option: values if option in drawn else values[:1]
            for option, values in ClusterMachine.choices.items()
        }

        def check_recovery(self):
            schedule.settle(self.world, within=200.0)  # a stuck cluster uses all of this time

    with pytest.raises(Violation) as raised:
        search(Buggy, 200, phases=[Phase.generate, Phase.shrink], derandomize=True, database=None)
    steps = [note for note in raised.value.__notes__ if note.startswith("state")]
    program = "\n".join(steps)
    print(program)
    _create, _start, *fault_steps, _teardown = steps
    assert 1 <= len(fault_steps) <= 2

    with pytest.raises(Violation) as replayed:
        exec(program, {"Buggy": Buggy})  # noqa: S102
    assert str(replayed.value) == str(raised.value)
    assert replayed.value.oracle in bug.oracles
    assert ("teardown" in [entry.name for entry in replayed.traceback]) == (name == "never_revives")
    Buggy.cores = None  # the real code
    exec(program, {"Buggy": Buggy})  # noqa: S102
