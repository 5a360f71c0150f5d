"""Many clusters begin on one Mesos, whose allocator hands out whole agents."""

from __future__ import annotations

from hypothesis import given
from hypothesis import strategies as st

from tests.simulation.simulated.mesos.sharing import Sharing

WITHIN = 120.0
"""Seconds of virtual time in which all have their places."""
MOMENT = 1.0
"""No offer is in hand for longer, unless it is used."""


@given(
    seed=st.integers(0, 10**6),
    sizes=st.lists(st.sampled_from([1, 3, 3, 5]), min_size=1, max_size=12),
    agents=st.integers(5, 9),
    together=st.booleans(),
)
def test_every_gang_finds_its_places(
    seed: int, sizes: list[int], agents: int, together: bool
) -> None:
    """Whatever their sizes, and whenever they begin: where there is room for all, all come up."""
    world = Sharing(seed, sizes, agents, apart=0.0 if together else 2.0)
    assert world.run_until_placed(WITHIN), world.why()
    assert world.held_longest < MOMENT


@given(seed=st.integers(0, 10**6), gangs=st.integers(1, 6))
def test_who_finds_no_room_is_in_nobodys_way(seed: int, gangs: int) -> None:
    """Gangs that lack an agent go on asking for ever; one that does not gets its places."""
    world = Sharing(seed, [4] * gangs, agents=3, apart=0.5)
    world.run(30.0)
    late = world.start(3)
    assert world.run_until_placed(WITHIN, [late]), world.why()
    assert world.held_longest < MOMENT
