"""Chooses the raft index at which a reseeded or restored cluster starts.

etcd's default ("simple") auth token ends in the raft index of the login.  A member waits until it
has applied that index, and only then checks the token.  `snapshot restore` starts the index at 1,
so requests with a token of an earlier cluster would hang, and the client would never log in again.
A seed therefore starts above the index of every earlier cluster, and refuses old tokens at once.
"""

from collections.abc import Iterable

_ENTRIES_PER_SECOND = 1_000_000
"""No etcd commits this fast, so a cluster's index never overtakes the clock."""
MIN_SEED_INDEX = 10**15
"""This is the clock's index in 2001.  Only a cluster whose index was raised ever reaches it."""
_MAX_CLOCK_INDEX = 2**52
"""This is the clock's index in 2112."""
_MAX_INDEX = 2**53
"""Metrics and JavaScript cannot represent a higher index exactly."""


def seed_index(unix_time: float, known_indexes: Iterable[int]) -> int:
    """Return the raft index at which a cluster that is restored at `unix_time` starts.

    It must exceed the index of every earlier cluster, or requests with old auth tokens would hang.
    An index derived from the clock exceeds those of unknown clusters, as after a restore of an old
    backup.  `known_indexes`, from earlier clusters' data, guard against a wrong clock.
    """
    by_clock = min(int(unix_time * _ENTRIES_PER_SECOND), _MAX_CLOCK_INDEX)
    # The margin is small on purpose.  With a large one, quick recoveries would push the index ahead
    # of the clock, and the next restore of an old backup would start too low.
    by_data = (index + _ENTRIES_PER_SECOND for index in known_indexes)
    undamaged = (index for index in by_data if index < _MAX_INDEX)
    lowest = max(MIN_SEED_INDEX, by_clock, *undamaged)
    return lowest + -lowest % _ENTRIES_PER_SECOND  # rounded up for `highest_possible_start`


def highest_possible_start(index: int) -> int:
    """Return the highest raft index at which a cluster that is now at `index` can have started."""
    # A new cluster starts at 0.  A restored one starts at an index that `seed_index` derives from
    # the clock: a whole number of seconds times _ENTRIES_PER_SECOND.
    if index < MIN_SEED_INDEX:
        return 0
    return index - index % _ENTRIES_PER_SECOND
