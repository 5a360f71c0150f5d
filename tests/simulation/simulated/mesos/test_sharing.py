"""Many clusters bootstrap on one Mesos, whose allocator offers whole agents."""

from hypothesis import given
from hypothesis import strategies as st

from tests.simulation.simulated.mesos.sharing import SharedMesos

PLACEMENT_SECONDS = 120.0
"""Seconds of virtual time within which all clusters must launch their members."""
MAX_HOLD_SECONDS = 1.0
"""The longest time for which a scheduler may hold an unused offer."""


@given(
    seed=st.integers(0, 10**6),
    sizes=st.lists(st.sampled_from([1, 3, 3, 5]), min_size=1, max_size=12),
    agents=st.integers(5, 9),
    together=st.booleans(),
)
def test_all_clusters_are_placed_if_there_is_room_for_all(
    seed: int, sizes: list[int], agents: int, together: bool
) -> None:
    # One scheduler for each of `sizes` starts within `start_spread` seconds.  Every agent has room
    # for one member of every cluster.
    world = SharedMesos(seed, sizes, agents, start_spread=0.0 if together else 2.0)
    assert world.run_until_placed(PLACEMENT_SECONDS), world.why()
    assert world.longest_offer_hold < MAX_HOLD_SECONDS


@given(seed=st.integers(0, 10**6), oversized=st.integers(1, 6))
def test_clusters_that_do_not_fit_do_not_block_one_that_fits(seed: int, oversized: int) -> None:
    """The clusters that lack an agent keep asking for offers for ever."""
    # The clusters of four do not fit on three agents.
    world = SharedMesos(seed, [4] * oversized, agents=3, start_spread=0.5)
    world.run(30.0)
    late = world.start(3)  # a cluster of three
    assert world.run_until_placed(PLACEMENT_SECONDS, [late]), world.why()
    assert world.longest_offer_hold < MAX_HOLD_SECONDS
