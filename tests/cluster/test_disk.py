"""When a disk counts as slow, from the totals that etcd reports."""

from __future__ import annotations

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
    assert disk_after(*milliseconds).slow is slow


def test_the_latency_comes_from_the_most_recent_readings() -> None:
    assert disk_after().latency is None
    assert disk_after(*[900] * 9, *[200] * 6).latency == pytest.approx(0.2)


def test_a_restart_of_etcd_does_not_distort_the_latency() -> None:
    """A restart resets etcd's totals to zero."""
    disk = disk_after(*[200] * 6).with_reading(Fsyncs(count=5, seconds=1.0), 100.0)
    assert disk.slow
    assert disk.with_reading(Fsyncs(count=10, seconds=2.0), 110.0).latency == pytest.approx(0.2)
