"""A running external cluster is adopted and moved out again, while its clients keep writing."""

import signal
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from tests.end_to_end.movers import Mover, migration_stand
from tests.end_to_end.stand import until
from tests.end_to_end.writer import Writer, lost_revisions
from tests.support import real_mesos

MAX_PAUSE_SECONDS = 10.0
"""The longest allowed gap between writes, in seconds.

An election takes up to three on a busy machine, whereas a move by snapshot would exceed this limit
even on an idle machine.
"""
ORIGINAL_MEMBERS, FINAL_MEMBERS = ("a", "b", "c"), ("x", "y", "z")

each_cluster = pytest.mark.parametrize(
    ("version", "secure"),
    [
        pytest.param("3.4.23", False, id="plain"),
        pytest.param("3.5.30", True, id="tls-and-users", marks=pytest.mark.long),
    ],
)


@contextmanager
def adoption_in_progress(
    folder: Path, version: str, *, secure: bool
) -> Iterator[tuple[Mover, Writer, set[str]]]:
    """Start adopting an external cluster under load.  Yield the mover, writer and cluster IDs."""
    with migration_stand(folder, version, secure=secure) as (external, prepare_adoption):
        urls = external.bootstrap(*ORIGINAL_MEMBERS)
        cluster_ids = external.cluster_ids(urls)
        mover = prepare_adoption(urls)
        with Writer(
            lambda: urls, external.user, external.tls_identity(), rate=100, threads=4
        ) as writer:
            mover.cluster.restart_scheduler()
            yield mover, writer, cluster_ids


@pytest.mark.timeout(900)
@each_cluster
def test_a_cluster_is_adopted_and_moved_out_without_losing_a_write(
    tmp_path: Path, version: str, secure: bool
) -> None:
    """The external members a, b and c move to Mesos one by one, the last only after `move-in`.

    `move-out` then replaces the members with x, y and z (FINAL_MEMBERS).  The cluster ID is kept,
    and the status names the external members that may be stopped.
    """
    with adoption_in_progress(tmp_path, version, secure=secure) as (mover, writer, cluster_ids):
        # `member_counts` returns the numbers of external members and of members on Mesos.
        for remaining in (2, 1):
            until(
                lambda: 0 < mover.member_counts()[0] <= remaining,  # noqa: B023
                f"{remaining} members are external",
            )
        migration = mover.cluster.wait_until_healthy()["outside"]
        stoppable = {member["name"] for member in migration["may_be_stopped"]}
        assert stoppable == set(ORIGINAL_MEMBERS) - set(migration["members"])
        writer.urls = mover.client_urls
        mover.cluster.ctl("move-in", "-wait")
        mover.cluster.wait_until_healthy()
        assert [name[:5] for name in mover.cluster.members()] == ["etcd-"] * 3
        assert mover.external.cluster_ids(mover.client_urls()) == cluster_ids
        for external_count, name in enumerate(FINAL_MEMBERS, 1):
            mover.move_out_to(name)
            until(
                lambda: mover.member_counts() == (external_count, 3 - external_count),  # noqa: B023
                f"{name} has joined",
            )
        assert_moved_out(mover, writer, cluster_ids)


@pytest.mark.long
@pytest.mark.timeout(1800)
@real_mesos.needed
@each_cluster
def test_adoption_and_move_out_complete_despite_scheduler_kills(
    tmp_path: Path, version: str, secure: bool
) -> None:
    """Three external members move to Mesos, and three new external members then replace them.

    The scheduler is killed at each step, until the given number of members is external.  The
    cluster keeps its ID, and a client loses no write.
    """
    with adoption_in_progress(tmp_path, version, secure=secure) as (mover, writer, cluster_ids):
        mover.kill_schedulers_until(external=1)
        writer.urls = mover.client_urls
        mover.cluster.ctl("move-in")
        mover.kill_schedulers_until(external=0)
        for external_count, name in enumerate(FINAL_MEMBERS, 1):
            mover.move_out_to(name)
            mover.kill_schedulers_until(external_count)
        assert_moved_out(mover, writer, cluster_ids)


def assert_moved_out(mover: Mover, writer: Writer, cluster_ids: set[str]) -> None:
    """Assert that only external members remain and have every write, and forget the cluster."""
    urls = mover.client_urls()
    writer.urls = lambda: urls
    assert mover.external.running_among(*FINAL_MEMBERS) == list(FINAL_MEMBERS)
    until(lambda: mover.cluster.stand.framework_ids() == [], "the framework is removed")
    mover.cluster.scheduler.daemon.end(signal.SIGTERM)
    mover.cluster.restart_scheduler()
    mover.cluster.scheduler.wait_until_active()
    mover.cluster.ctl("forget", "mycluster")
    assert mover.cluster.scheduler.wait_for_exit() == 0
    assert not mover.cluster.stand.record_file.exists()
    writer.stop()
    assert writer.longest_pause() < MAX_PAUSE_SECONDS
    assert lost_revisions([writer], *urls) == []
    assert mover.external.cluster_ids(urls) == cluster_ids
