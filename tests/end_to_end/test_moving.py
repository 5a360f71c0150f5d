"""A running external cluster is adopted and moved out again, while its clients keep writing."""

from __future__ import annotations

import signal
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from tests.end_to_end.movers import Mover, moving
from tests.end_to_end.stand import until
from tests.end_to_end.writer import Writer, lost_revisions
from tests.support import real_mesos

PAUSE = 10.0
"""The longest allowed gap between writes, in seconds.

An election takes up to three on a busy machine, whereas a move by snapshot would exceed this limit
even on an idle machine.
"""
ELSEWHERE, ELSEWHERE_AGAIN = ("a", "b", "c"), ("x", "y", "z")

each_cluster = pytest.mark.parametrize(
    ("version", "secure"),
    [
        pytest.param("3.4.23", False, id="plain"),
        pytest.param("3.5.30", True, id="tls-and-users", marks=pytest.mark.long),
    ],
)


@contextmanager
def coming_in(
    folder: Path, version: str, *, secure: bool
) -> Iterator[tuple[Mover, Writer, set[str]]]:
    """Start adopting an external cluster under load.  Yield the mover, writer and cluster IDs."""
    with moving(folder, version, secure=secure) as (elsewhere, adopting):
        urls = elsewhere.begin(*ELSEWHERE)
        ids = elsewhere.cluster_ids(urls)
        mover = adopting(urls)
        with Writer(
            lambda: urls, elsewhere.user, elsewhere.tls_identity(), rate=100, threads=4
        ) as client:
            mover.cluster.restart_scheduler()
            yield mover, client, ids


@pytest.mark.timeout(900)
@each_cluster
def test_a_cluster_is_adopted_and_moved_out_without_losing_a_write(
    tmp_path: Path, version: str, secure: bool
) -> None:
    """Members are replaced one by one, the last only after `move-in`.

    The cluster ID is kept, and the status names the external members that may be stopped.
    """
    with coming_in(tmp_path, version, secure=secure) as (mover, client, ids):
        for left in (2, 1):
            until(lambda: 0 < mover.divided()[0] <= left, f"{left} are left outside")  # noqa: B023
        said = mover.cluster.healthy()["outside"]
        gone = {one["name"] for one in said["may_be_stopped"]}
        assert gone == set(ELSEWHERE) - set(said["members"])
        client.urls = mover.client_urls
        mover.cluster.ctl("move-in", "-wait")
        mover.cluster.healthy()
        assert [name[:5] for name in mover.cluster.members()] == ["etcd-"] * 3
        assert mover.elsewhere.cluster_ids(mover.client_urls()) == ids
        for outside, name in enumerate(ELSEWHERE_AGAIN, 1):
            mover.start_outside(name)
            until(lambda: mover.divided() == (outside, 3 - outside), f"one left for {name}")  # noqa: B023
        assert_it_has_left(mover, client, ids)


@pytest.mark.long
@pytest.mark.timeout(1800)
@real_mesos.needed
@each_cluster
def test_adoption_and_move_out_complete_despite_scheduler_kills(
    tmp_path: Path, version: str, secure: bool
) -> None:
    with coming_in(tmp_path, version, secure=secure) as (mover, client, ids):
        mover.killed_until(outside=1)
        client.urls = mover.client_urls
        mover.cluster.ctl("move-in")
        mover.killed_until(outside=0)
        for outside, name in enumerate(ELSEWHERE_AGAIN, 1):
            mover.start_outside(name)
            mover.killed_until(outside)
        assert_it_has_left(mover, client, ids)


def assert_it_has_left(mover: Mover, client: Writer, ids: set[str]) -> None:
    """Assert that only external members remain and have every write, and uninstall."""
    urls = mover.client_urls()
    client.urls = lambda: urls
    assert mover.elsewhere.running(*ELSEWHERE_AGAIN) == list(ELSEWHERE_AGAIN)
    until(lambda: mover.cluster.stand.frameworks() == [], "the framework has ended")
    mover.cluster.scheduler.daemon.end(signal.SIGTERM)
    mover.cluster.restart_scheduler("-uninstall=mycluster")
    assert mover.cluster.scheduler.ended() == 0
    assert not mover.cluster.stand.file.exists()
    client.stop()
    assert client.longest_pause() < PAUSE
    assert lost_revisions([client], *urls) == []
    assert mover.elsewhere.cluster_ids(urls) == ids
