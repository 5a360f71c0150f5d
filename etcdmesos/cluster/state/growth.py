"""How fast a member's data grows, measured by its probes.

The measure is the part of the database that is in use.  The file itself grows in steps, and only
after etcd has reused its free pages.
"""

from typing import NamedTuple, Self

from attrs import evolve, frozen

SAMPLE_INTERVAL_SECONDS = 10.0
MIN_PERIOD_SECONDS = 30.0
MAX_PERIOD_SECONDS = 600.0
"""Growth is measured over a period between these two limits."""


class Sample(NamedTuple):
    """The bytes in use at one time."""

    at: float
    in_use: int


@frozen
class Growth:
    """The recent samples of one member, oldest first."""

    samples: tuple[Sample, ...] = ()

    def with_sample(self, in_use: int, now: float) -> Self:
        """Return the samples after a probe found `in_use` bytes, unless the last is too recent."""
        if self.samples and now < self.samples[-1].at + SAMPLE_INTERVAL_SECONDS:
            return self
        recent = (sample for sample in self.samples if now - sample.at <= MAX_PERIOD_SECONDS)
        return evolve(self, samples=(*recent, Sample(now, in_use)))

    @property
    def rate(self) -> float | None:
        """Return the growth in bytes per second (at least 0), or None without enough samples.

        It is measured from the lowest sample, so that a compaction or a defragmentation does not
        hide the growth that follows it.
        """
        earlier = [
            sample
            for sample in self.samples
            if self.samples[-1].at - sample.at >= MIN_PERIOD_SECONDS
        ]
        if not earlier:
            return None
        lowest = min(reversed(earlier), key=lambda sample: sample.in_use)
        last = self.samples[-1]
        return max(0.0, (last.in_use - lowest.in_use) / (last.at - lowest.at))
