"""When a disk counts as slow, from the totals that etcd reports."""

import pytest

from etcdmesos.cluster.state.disk import Disk
from etcdmesos.etcd.members import Fsyncs


def disk_after(*milliseconds: float | None) -> Disk:
    """Return a disk after a million fast fsyncs, then ten of each duration (None: no fsync)."""
    count, seconds = 1_000_000, 1000.0
    disk = Disk().with_reading(Fsyncs(count=count, seconds=seconds), 0.0)
    for latency in milliseconds:
        if latency is not None:
            count, seconds = count + 10, seconds + latency / 100
        disk = disk.with_reading(Fsyncs(count=count, seconds=seconds), disk.next_read_at)
    return disk


@pytest.mark.parametrize(
    ("milliseconds", "slow"),
    [
        ([110] * 4, True),
        ([110] * 3, False),
        ([90] * 20, False),
        ([2, 2, 60_000, 2, 2, 2], False),
        ([2, 500, 500, 500] * 3, False),
        ([30_000, None, None] * 6, True),
        ([None] * 20, False),
        ([110] * 6 + [70] * 20, True),
        ([110] * 6 + [2, 2, 110] * 5, True),
        ([110] * 6 + [2] * 3, False),
    ],
)
def test_a_disk_counts_as_slow_or_recovered_only_after_a_lasting_latency_change(
    milliseconds: list[float | None], slow: bool
) -> None:
    """Each value is the fsync latency in one interval, and None is an interval without fsyncs.

    A disk becomes slow after four intervals in a row of 100 ms or more, and recovers after three in
    a row below 50 ms.
    """
    assert disk_after(*milliseconds).slow is slow


def test_the_latency_comes_from_the_most_recent_readings() -> None:
    """The inputs are the latencies of successive intervals in ms.  The result is in seconds."""
    assert disk_after().latency is None
    assert disk_after(*[900] * 9, *[200] * 6).latency == pytest.approx(0.2)


def test_a_restart_of_etcd_does_not_distort_the_latency() -> None:
    """A restart resets etcd's totals to zero, after six intervals with a latency of 200 ms.

    The first reading after it is skipped, and the next adds five fsyncs in 1 s, which is 200 ms
    again.
    """
    disk = disk_after(*[200] * 6).with_reading(Fsyncs(count=5, seconds=1.0), 100.0)
    assert disk.slow
    assert disk.with_reading(Fsyncs(count=10, seconds=2.0), 110.0).latency == pytest.approx(0.2)
