"""How quickly a member's etcd responds, and what the scheduler has done about slow members."""

import math
import statistics
from collections.abc import Mapping, Sequence
from typing import Self

from attrs import evolve, frozen

SAMPLE_INTERVAL_SECONDS = 2.0
"""A member's response is timed at most once in this interval, however often it is probed."""
LATE_SECONDS = 0.05
"""A faster response is never late."""
SLOWDOWN_FACTOR = 4
"""A member is much slower than another if it takes this many times as long."""
KEPT_SAMPLES = 15
LATE_SAMPLES_TO_BECOME_SLOW = 10
"""Not all samples must be late, because a starved process responds at once while it runs."""
LATE_SAMPLES_TO_STAY_SLOW = 4


@frozen(kw_only=True)
class ResponseTimes:
    """The recent response times of one member."""

    next_sample_at: float = 0.0
    delays: tuple[float, ...] = ()
    """The samples in seconds, oldest first."""
    late: tuple[bool, ...] = ()
    """For each sample, whether the other members responded much faster at that time."""
    slow: bool = False

    def with_delay(self, delay: float, peer_delays: Sequence[float]) -> Self:
        """Add a sample of the member's response time, and decide again whether it is slow.

        A sample is late if it is far above the peers' last samples, `peer_delays`.  Enough late
        samples make the member slow.  A slow scheduler delays all samples, so it makes none late.
        """
        usual = statistics.median_high(peer_delays) if peer_delays else math.inf
        is_late = delay >= max(LATE_SECONDS, SLOWDOWN_FACTOR * usual)
        late = (*self.late, is_late)[-KEPT_SAMPLES:]
        threshold = LATE_SAMPLES_TO_STAY_SLOW if self.slow else LATE_SAMPLES_TO_BECOME_SLOW
        delays = (*self.delays, delay)[-KEPT_SAMPLES:]
        return evolve(self, delays=delays, late=late, slow=sum(late) >= threshold)

    def excused(self) -> Self:
        """Return the same samples, with none counted as late."""
        return evolve(self, late=(False,) * len(self.late), slow=False)

    @property
    def median_late_seconds(self) -> float:
        """Return the median seconds of the responses that were much slower than the peers'."""
        return statistics.median(
            delay for delay, is_late in zip(self.delays, self.late, strict=True) if is_late
        )


@frozen(kw_only=True)
class SlowPeriod:
    """A period in which members are slow or stuck.  The actions in one period are limited."""

    slow_since: Mapping[str, float] = {}
    """Since when each slow or stuck member has been so, by name.  A short silence is included."""
    changed_at: float = 0.0
    """When `slow_since` last changed."""
    transfers: int = 0
    """How often leadership was moved off a slow member.  Retries are not counted."""
    transfer_tried_at: float = -math.inf
    drained: frozenset[str] = frozenset()
    """The names of the members that lose their clients whenever they are slow."""
    drains: int = 0
    drained_at: float = -math.inf
    """How often, and when last, those members were chosen."""
    replaced: frozenset[str] = frozenset()
    """The names of the members that were marked for replacement."""
