"""How fast a member's data grows, measured by its probes.

The measure is the part of the database that is in use.  The file itself grows in steps, and only
after etcd has reused its free pages.
"""

from __future__ import annotations

from typing import NamedTuple, Self

from attrs import evolve, frozen

SAMPLE_EVERY = 10.0
SHORTEST = 30.0
LONGEST = 600.0
"""Seconds.  Growth is measured over a period between these two."""


class Sample(NamedTuple):
    """The bytes in use at one time."""

    at: float
    in_use: int


@frozen
class Growth:
    """The recent samples of one member, oldest first."""

    samples: tuple[Sample, ...] = ()

    def seeing(self, in_use: int, now: float) -> Self:
        """This growth after a probe at `now`."""
        if self.samples and now < self.samples[-1].at + SAMPLE_EVERY:
            return self
        recent = (sample for sample in self.samples if now - sample.at <= LONGEST)
        return evolve(self, samples=(*recent, Sample(now, in_use)))

    @property
    def rate(self) -> float | None:
        """Bytes per second, never negative; None until there are enough samples.

        It is measured from the lowest sample, so that a compaction or a defragmentation does not
        hide the growth that follows it.
        """
        earlier = [one for one in self.samples if self.samples[-1].at - one.at >= SHORTEST]
        if not earlier:
            return None
        lowest, last = min(reversed(earlier), key=lambda one: one.in_use), self.samples[-1]
        return max(0.0, (last.in_use - lowest.in_use) / (last.at - lowest.at))
