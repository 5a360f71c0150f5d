"""The load measurements for the dashboard's graphs, derived from members' /metrics."""

import json
from pathlib import Path

import pytest
from attrs import evolve
from hypothesis import given
from hypothesis import strategies as st

from etcdmesos.adapters.admin.measuring import (
    LEVELS,
    STORED_NAME,
    LoadMonitor,
    Measurement,
    Reading,
    Series,
    cluster_load,
    load_between,
)
from etcdmesos.adapters.etcd.gateway import Gateway
from etcdmesos.adapters.stores.history import FileHistory
from etcdmesos.cluster.controller import Controller
from tests.cluster import make
from tests.support.real_etcd import VERSIONS, etcd_cluster, etcdctl

pytestmark = pytest.mark.real

BUCKETS = 'etcd_disk_backend_commit_duration_seconds_bucket{le="%s"} %d\n'


def reading(at: float, puts: int = 0, deletes: int = 0, commits: tuple[int, ...] = (0,) * 4):
    """Return a member's metrics at time `at`.  `commits` has the cumulative histogram buckets."""
    text = f"etcd_mvcc_put_total {puts}\netcd_mvcc_delete_total {deletes}\n"
    text += "etcd_mvcc_db_total_size_in_bytes 2.048e+04\n"
    bounds = ("0.001", "0.002", "0.004", "+Inf")
    text += "".join(BUCKETS % bucket for bucket in zip(bounds, commits, strict=True))
    return Reading.parse(text, at)


def test_two_readings_give_the_write_rate_and_commit_latency():
    """In 10 s there are 95 puts, 5 deletes and 100 commits, of which 99 took at most 2 ms.

    `reading` takes the time, the puts, the deletes, and the cumulative commit counts for 1, 2, 4 ms
    and +Inf.  Its database always has 20,480 bytes.  The latency is the 99th percentile.
    """
    before = reading(10.0, 5, 5, (100, 100, 100, 100))
    load = load_between(before, reading(20.0, 100, 10, (150, 199, 200, 200)))
    assert load == Measurement(writes_per_second=10.0, commit_seconds=0.002, db_bytes=20480)


def test_no_load_is_computed_for_an_interval_in_which_the_member_restarted():
    """`reading` takes a time and etcd's put counter, which a restart resets.

    Two readings at the same time give no load either, but an idle member gives a rate of 0.
    """
    assert load_between(reading(10.0, 100), reading(20.0, 3)) is None
    assert load_between(reading(10.0, 100), reading(10.0, 100)) is None
    idle = load_between(reading(10.0, 100), reading(20.0, 100))
    assert idle is not None
    assert (idle.writes_per_second, idle.commit_seconds) == (0.0, None)


@pytest.mark.parametrize("text", ["", "404 page not found", "etcd_mvcc_put_total NaN\n"])
def test_parsing_rejects_text_that_is_not_etcd_metrics(text):
    with pytest.raises(ValueError, match="etcd"):
        Reading.parse(text, 0.0)


def test_a_member_that_is_catching_up_does_not_inflate_the_clusters_write_rate():
    """Such a member applies an hour's writes within seconds."""
    usual = Measurement(writes_per_second=10.0, commit_seconds=None, db_bytes=5)
    catching_up = Measurement(writes_per_second=9000.0, commit_seconds=0.5, db_bytes=4)
    expected = Measurement(writes_per_second=10.0, commit_seconds=0.5, db_bytes=5)
    assert cluster_load([catching_up, usual, usual]) == expected
    assert cluster_load([]) is None


@given(st.lists(st.floats(0, 1e5), min_size=1))
def test_a_graphs_time_series_has_a_bounded_length_and_marks_missing_samples(times):
    """Even if the clock jumps, the series stays below twice its nominal length."""
    # The series has 5 intervals of 10 s each.
    series = Series(10, 5)
    for at in times:
        series.add(at, Measurement(writes_per_second=1.0, commit_seconds=None, db_bytes=7))
    exported = series.to_json()
    names = ("writes_per_second", "commit_seconds", "db_bytes")
    assert len({len(exported[name]) for name in names}) == 1
    assert len(exported["db_bytes"]) < 2 * 5
    assert exported["db_bytes"][0] == exported["db_bytes"][-1] == 7
    assert set(exported["writes_per_second"]) <= {1.0, None}


@pytest.mark.parametrize("version", VERSIONS)
def test_measurements_of_a_real_etcd_survive_a_scheduler_restart(version, tmp_path: Path):
    """A rate needs two readings, so the first `measure` adds nothing.

    Then 20 puts in 10 s give 2 per second.  The unreachable member causes no error.  The JSON has
    one series per resolution in LEVELS, finest first.
    """
    with etcd_cluster(version, 1, tmp_path / "etcd") as cluster:
        url = cluster.members[0].client_url
        port = int(url.rpartition(":")[2])
        reachable = evolve(make.member(1, "a"), host="127.0.0.1", client_port=port)
        unreachable = evolve(make.member(2, "b"), host="127.0.0.1", client_port=1)
        start = Controller().start(make.settings(), 0.0)
        model = evolve(start, record=evolve(start.record, members=(reachable, unreachable)))
        now, store = [1000.0], FileHistory(tmp_path, "")
        monitor = LoadMonitor(lambda: (model, now[0]), store)
        monitor.load()
        monitor.measure()
        assert monitor.to_json()["measurements"][0]["db_bytes"] == []
        for number in range(20):
            etcdctl(version, url, "put", f"key {number}", "x")
        now[0] += 10.0
        monitor.measure()
        finest, *others = monitor.to_json()["measurements"]
        assert finest["writes_per_second"] == [2.0]
        assert 0 < finest["commit_seconds"][0] < 10
        assert finest["db_bytes"][0] == Gateway(url, 60.0).status().db_size
        assert [level["every_seconds"] for level in others] == [every for every, _ in LEVELS[1:]]
        monitor.save()
    restarted = LoadMonitor(lambda: (model, now[0]), store)
    restarted.load()
    assert restarted.to_json() == monitor.to_json()


@pytest.mark.parametrize(
    "stored", [b"", b"{", b"[]", b'{"measurements": [{"since": "x"}]}', b"\xff"]
)
def test_damaged_stored_measurements_are_replaced(stored, tmp_path: Path):
    """Loading ignores the damaged file, and saving writes one series per resolution in LEVELS."""
    store = FileHistory(tmp_path, "")
    store.write(STORED_NAME, stored)
    monitor = LoadMonitor(lambda: (Controller().start(make.settings(), 0.0), 0.0), store)
    monitor.load()
    monitor.save()
    assert len(json.loads(store.read(STORED_NAME))["measurements"]) == len(LEVELS)
