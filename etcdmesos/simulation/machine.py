"""A hypothesis state machine that breaks a simulated cluster, and requires it to recover.

This is the only module of the simulation that needs hypothesis.  All arguments of the rules are
plain values, so the steps that hypothesis prints for a failure run as they are.
"""

import sys
from collections.abc import Callable, Mapping, Sequence
from typing import Any, ClassVar

from attrs import evolve
from hypothesis import currently_in_test_context, event
from hypothesis import strategies as st
from hypothesis.stateful import RuleBasedStateMachine, initialize, precondition, rule

from etcdmesos.simulation import schedule, swarm
from etcdmesos.simulation.engine.virtual_world import FAULT_DURATIONS, PICK_RANGE
from etcdmesos.simulation.facts import Stored
from etcdmesos.simulation.faults import registered
from etcdmesos.simulation.judging import ImpossibleWorld
from etcdmesos.simulation.observers.recovery_watch import Recovery, RecoveryWatch
from etcdmesos.simulation.options import Cores, Options
from etcdmesos.simulation.world import World

__all__ = ["ClusterMachine"]

FaultSpec = tuple[str, int, float]
"""The name of a fault, its `pick` and its `seconds`."""

CHOICES: dict[str, Sequence[Any]] = {
    "cluster_size": (3, 3, 3, 1, 5),
    "spare_agents": (1, 0, 2),
    "single_instance": (True, True, False),
    "etcd_version": swarm.ETCD_VERSIONS[::-1],
    "elected": (False, True, True),
    "backup_interval": (300.0, 60.0, 60.0, 0.0),  # without backups, many faults end the cluster
    "change_log_interval": (0.0, 10.0),
    "restore_automatic": (True, False),
    "restore_answered": (True,),
    "auto_reseed": (True, True, False),
    "reseed_policy": ("timeout", "proven", "proven", "proven"),
    "reseed_timeout": (10.0, 40.0),
    "ping_timeout": (2.0, 15.0),
    "keeps_sandboxes": (False, False, True),
    "volume_size": (0.0, 1024.0, 1024.0, 1024.0),
    "tls": (False, False, True),
    "etcd_user": (False, True),
    "proxy": (False, False, True),
    "compare_interval": (0.0, 60.0),
    "probe_interval": (5.0, 5.0, 2.0),
    "probe_jitter": (0.0, swarm.PROBE_JITTER),
    "early": (False, False, False, False, True),
    "seed": range(256),
}

CAUSES: Mapping[Recovery, Sequence[str]] = {
    "replacement": ("ExecutorKilled", "HostReplaced", "DataDestroyed"),
    "failover": ("SchedulerKilled", "SchedulerReplaced", "SchedulerVanishes"),
    "reseed": ("MajorityKilled", "MajorityLosesPower", "HitAtOrder"),
    "restore": ("EverybodyKilled", "OperatorSetsBack", "HitDuringRestore"),
    "rebuild": ("RecordLost", "RecordRolledBack", "RecordLostInPowerCut"),
}
"""The faults that usually lead to each recovery.  Among all faults, they would be rare."""

WRITE_SECONDS = 5.0
"""The time in which a healthy cluster gets some writes, and a new one its first backup."""
RECOVERY_SECONDS = 40.0
"""The time in which most recoveries finish."""


@st.composite
def _options(draw: st.DrawFn) -> dict[str, Any]:
    """Draw a value for each of the machine's choices, and omit those that equal its first value."""
    choices = draw(st.runner()).choices
    drawn = {name: draw(st.sampled_from(values)) for name, values in choices.items()}
    return {name: value for name, value in drawn.items() if value != choices[name][0]}


@st.composite
def _faults(draw: st.DrawFn, names: Callable[[ClusterMachine], Sequence[str]]) -> FaultSpec:
    """Draw one of the named faults that is possible now."""
    machine = draw(st.runner())
    pick = draw(st.integers(0, PICK_RANGE - 1))
    seconds = draw(st.sampled_from(FAULT_DURATIONS))
    # Filter the whole list, so that a choice keeps its meaning while earlier steps shrink.
    faults = st.sampled_from([(name, pick, seconds) for name in names(machine)])
    return draw(faults.filter(lambda fault: machine._is_possible(*fault)))


class ClusterMachine(RuleBasedStateMachine):
    """Starts a cluster, injects one fault in each step, and checks at the end that it recovers.

    The world's oracles raise Violation as soon as an invariant is broken.  A subclass can change
    the class attributes, and add rules and invariants that use `world`.
    """

    choices: ClassVar[dict[str, Sequence[Any]]] = CHOICES
    """The values to draw for each argument of `Options`.  Failures shrink towards the first value,
    and a repeated value is more likely.  `spare_agents` sets `agents` from the cluster size."""
    recoveries: ClassVar[Sequence[Recovery]] = tuple(CAUSES)
    """The recoveries that `cause_recovery` aims at."""
    cores: ClassVar[Cores | None] = None
    """The code under test, by default the real one."""

    world: World
    reached: set[Recovery]
    """The recoveries that have happened in `world`."""

    def __init__(self, write: Callable[[str], object] | None = None) -> None:
        """`write` receives the trace."""
        super().__init__()
        self._write = write
        self._callers_exception = sys.exception()

    @initialize(options=_options())
    def start(self, options: Mapping[str, Any]) -> None:
        """Start a cluster.  An option that is not given has the first value of its `choices`."""
        simplest = {name: values[0] for name, values in self.choices.items()}
        self.world = World(_world_options(**{**simplest, **options}), self.cores, self._write)
        self.world.counts_disasters = True
        watch = RecoveryWatch(self.world.ledger)
        self.world.listeners.append(watch.see)
        self.reached = watch.reached
        self.world.start()
        if not self.world.options.early:
            schedule.wait_for_startup(self.world)
            self.world.run(WRITE_SECONDS)

    @precondition(lambda self: any(self._is_possible(name) for name in self._causes()))
    @rule(fault=_faults(lambda self: self._causes()), saves=st.none() | st.integers(1, 24))
    def cause_recovery(self, fault: FaultSpec, saves: int | None) -> None:
        """Inject a fault that needs a recovery, and wait for that for up to RECOVERY_SECONDS.

        Stop early after `saves` saves of the record, so that the next fault hits the recovery.
        """
        interrupted: list[bool] = []
        if saves is not None:
            self.world.when(Stored, saves, lambda: interrupted.append(True))
        self.inject(fault, wait=0.0)
        clock = self.world.clock
        deadline = clock.now + RECOVERY_SECONDS
        # The scheduler notices the fault, it repairs the cluster, and clients write again.
        clock.run_while(lambda: not interrupted and schedule.healthy(self.world), deadline)
        clock.run_while(lambda: not interrupted and not schedule.healthy(self.world), deadline)
        clock.run_while(lambda: not interrupted, clock.now + WRITE_SECONDS)
        self.world.check()

    @rule(
        fault=_faults(lambda _: sorted(registered())),
        wait=st.sampled_from((RECOVERY_SECONDS, 10.0, 2.0, 0.3, 0.01)),
    )
    def inject(self, fault: FaultSpec, wait: float) -> None:
        """Inject any fault, and run for `wait` seconds.

        Raises ImpossibleWorld if the fault is not possible, so that outdated pasted steps fail.
        """
        name, pick, seconds = fault
        if not self.world.inject(registered()[name](pick=pick, seconds=seconds)):
            raise ImpossibleWorld(f"{name} is not possible now")
        self.world.run(wait)
        self.world.check()

    def check_recovery(self) -> None:
        """Stop all faults, and require a valid final state.  Extend this to require more."""
        schedule.settle(self.world)

    def teardown(self) -> None:
        """End the example with `check_recovery`."""
        # hypothesis also calls this after a step has failed, and when it abandons an example.
        if sys.exception() is not self._callers_exception:
            return
        self.check_recovery()
        if currently_in_test_context():
            for recovery in self.reached:
                event(f"reached a {recovery}")

    def _causes(self) -> list[str]:
        return [name for recovery in self.recoveries for name in CAUSES[recovery]]

    def _is_possible(self, name: str, pick: int = 0, seconds: float = 0.0) -> bool:
        fault = registered()[name](pick=pick, seconds=seconds)
        return swarm.allows(self.world.options, fault.group) and fault.available(self.world)


def _world_options(spare_agents: int = 1, **arguments: Any) -> Options:
    options = Options(**arguments)
    if "agents" in arguments:
        return options
    return evolve(options, agents=options.settings().cluster_size + spare_agents)
