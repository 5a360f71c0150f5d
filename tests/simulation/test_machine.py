"""Any faults in any order, chosen and shrunk by hypothesis, on the same world as the schedules.

A failure prints a short program: it can be pasted into a file and run.
`pytest --hypothesis-profile=explore tests/simulation/test_machine.py` looks much longer.
"""

from __future__ import annotations

from hypothesis import settings
from hypothesis import strategies as st
from hypothesis.stateful import RuleBasedStateMachine, initialize, invariant, precondition, rule

from etcdmesos.simulation.faults import Fault, registered
from etcdmesos.simulation.options import Options
from etcdmesos.simulation.schedule import settle
from etcdmesos.simulation.world import World


def faults() -> st.SearchStrategy[Fault]:
    """Return a strategy for any fault.  It shrinks towards the first target and a short time."""
    kinds = st.sampled_from(list(registered().values()))
    return st.builds(
        lambda kind, pick, seconds: kind(pick=pick, seconds=seconds),
        kinds,
        st.integers(0, 1 << 12),
        st.sampled_from([1.0, 5.0, 30.0, 120.0]),
    )


class AnyFaults(RuleBasedStateMachine):
    """A world that hypothesis drives.  Oracles raise as soon as an invariant is broken."""

    world: World
    settle_after = 3
    """The world may settle only after more than this many faults.

    Settling can take long, so it is repeated only after a new fault.
    """

    @initialize(
        seed=st.integers(0, 1 << 16),
        size=st.sampled_from([1, 3, 3, 5]),
        spare=st.integers(0, 2),
        single=st.booleans(),
        elected=st.booleans(),
        version=st.sampled_from(["3.4.23", "3.5.30"]),
        ahead=st.sampled_from([0.0, 1.0, 5.0]),
    )
    def begin(
        self,
        seed: int,
        size: int,
        spare: int,
        single: bool,
        elected: bool,
        version: str,
        ahead: float,
    ) -> None:
        """Start a new cluster, and run it for `ahead` seconds."""
        self.world = World(
            Options(
                seed=seed,
                cluster_size=size,
                agents=size + spare,
                single_instance=single,
                elected=elected,
                etcd_version=version,
            )
        )
        self.world.start()
        self.world.run(ahead)

    @rule(fault=faults())
    def break_something(self, fault: Fault) -> None:
        """Inject the fault, if it is possible now."""
        self.world.inject(fault)

    @rule(seconds=st.sampled_from([0.01, 0.3, 2.0, 10.0]))
    def wait(self, seconds: float) -> None:
        """Advance the virtual time."""
        self.world.run(seconds)

    @precondition(lambda self: sum(self.world.faults_injected.values()) > self.settle_after)
    @rule()
    def settle(self) -> None:
        """Heal all faults, and check the final state."""
        settle(self.world)
        self.settle_after = sum(self.world.faults_injected.values())

    @invariant()
    def it_is_possible(self) -> None:
        """Check that the simulation is in a state that could exist in reality."""
        if hasattr(self, "world"):
            self.world.check()


TestAnyFaults = AnyFaults.TestCase
# Each example is a whole world.
TestAnyFaults.settings = settings(max_examples=settings().max_examples // 2)
