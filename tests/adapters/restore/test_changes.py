"""The change log is read from memory or the target, relayed, and applied to a snapshot."""

import threading
from pathlib import Path

import pytest

from etcdmesos.adapters.backups.target import Target, TargetFailed
from etcdmesos.adapters.etcd_files.database import Database
from etcdmesos.adapters.etcd_files.rewrite import read_snapshot_facts, rewrite
from etcdmesos.adapters.sandbox.files import SandboxError
from etcdmesos.backups.change_stream import decode_stream, encode_stream
from etcdmesos.backups.changes import BadSegment
from etcdmesos.cluster.state.commands import FindChanges, FindStoredChanges
from tests.adapters.etcd_files.snapshots import SNAPSHOT_REVISION, put_revision
from tests.adapters.etcd_files.snapshots import snapshot as snapshot
from tests.adapters.restore.changes_harness import (
    CLUSTER_ID,
    log_segment,
    run_changes_port,
    store_backup_with_log,
)
from tests.support.waiting import LIMIT

pytestmark = pytest.mark.real


def logged_keys(path: Path) -> set[int]:
    with Database(path) as database:
        return {int(entry.key.removeprefix(b"log/")) for entry in database.newest(b"log/")}


def test_changes_buffered_in_memory_can_be_replayed_while_the_backup_target_hangs(
    snapshot, tmp_path
) -> None:
    """The scheduler holds revisions 21 to 90 in memory, each of which puts the key log/N.

    The snapshot is compacted at 20.  With the size limit `largest=1`, the result is compacted at
    90.
    """
    released, before = threading.Event(), snapshot.read_bytes()

    def open_hanging_target() -> Target:
        released.wait(LIMIT)
        raise TargetFailed("timed out")

    with run_changes_port(open_hanging_target, log_segment(20, 90, size=100_000)) as driver:
        # This command hangs on the target until `released` is set.
        driver.port.submit(FindStoredChanges(cluster_id=CLUSTER_ID, after=SNAPSHOT_REVISION))
        changes = driver.execute(FindChanges(cluster_id=CLUSTER_ID, after=SNAPSHOT_REVISION)).found
        assert (changes.last, changes.end, changes.stored) == (90, 90, False)
        whole = driver.extend_snapshot(snapshot, 90, tmp_path / "whole")
        small = driver.extend_snapshot(snapshot, 90, tmp_path / "small", largest=1)
        released.set()
        assert driver.events.get(timeout=LIMIT).reason == "timed out"
    assert logged_keys(whole) == logged_keys(small) == set(range(SNAPSHOT_REVISION + 1, 91))
    assert (read_snapshot_facts(whole).compacted, read_snapshot_facts(small).compacted) == (20, 90)
    assert snapshot.read_bytes() == before


@pytest.mark.parametrize(
    ("agrees_until", "log_end", "expected_revision"),
    [(70, 60, 70), (70, 80, 80), (55, 60, 60), (SNAPSHOT_REVISION, 80, 80)],
)
def test_a_snapshots_newest_writes_are_kept_unless_the_change_log_contradicts_them(
    snapshot, tmp_path, agrees_until, log_end, expected_revision
) -> None:
    """The snapshot "tail" ends at revision 70, but agrees with the log only up to `agrees_until`.

    The log puts the key log/N at revision N, up to `log_end`.  The snapshot's contradicting writes
    are log/1000+N, and none of them may remain.
    """
    replaced = (put_revision(n, b"log/%d" % (1000 + n), 1) for n in range(agrees_until + 1, 71))
    rewrite(
        snapshot,
        tmp_path / "tail",
        [*log_segment(SNAPSHOT_REVISION, agrees_until).revisions, *replaced],
    )
    with run_changes_port(
        store_backup_with_log(tmp_path / "target"), log_segment(20, log_end)
    ) as driver:
        extended = driver.extend_snapshot(tmp_path / "tail", log_end, tmp_path, expected_revision)
    assert logged_keys(extended) == set(range(SNAPSHOT_REVISION + 1, expected_revision + 1))


def test_change_log_entries_that_are_not_in_memory_are_read_from_the_backup_storage(
    snapshot, tmp_path
) -> None:
    """The storage has revisions 31 to 70, memory has 66 to 90, and the snapshot ends at 41.

    FindChanges looks only in memory.  `last` is how far the log continues the snapshot without a
    gap, and `end` is its newest revision.  Another cluster's ID finds nothing.
    """
    opener = store_backup_with_log(tmp_path / "target", log_segment(30, 50), log_segment(50, 70))
    with run_changes_port(opener, log_segment(65, 90)) as driver:
        changes = driver.execute(FindChanges(cluster_id=CLUSTER_ID, after=SNAPSHOT_REVISION)).found
        assert (changes.last, changes.end) == (SNAPSHOT_REVISION, 90)
        changes = driver.execute(
            FindStoredChanges(cluster_id=CLUSTER_ID, after=SNAPSHOT_REVISION)
        ).found
        assert (changes.last, changes.end, changes.damage) == (90, 90, "")
        assert logged_keys(driver.extend_snapshot(snapshot, 90, tmp_path)) == set(
            range(SNAPSHOT_REVISION + 1, 91)
        )
        assert driver.execute(FindChanges(cluster_id="other", after=70)).found.end == 70
        assert (
            driver.execute(FindStoredChanges(cluster_id="other", after=SNAPSHOT_REVISION)).found.end
            == SNAPSHOT_REVISION
        )


def test_the_change_log_can_be_replayed_only_up_to_its_first_damaged_file(
    snapshot, tmp_path
) -> None:
    """The log has files for revisions 31-50, 51-70 and 71-80, and the second is truncated.

    `last` is how far it can be replayed, and `end` is its newest revision.
    """
    opener = store_backup_with_log(
        tmp_path / "target", log_segment(30, 50), log_segment(50, 70), log_segment(70, 80)
    )
    [file] = (tmp_path / "target").rglob("50-70-*")
    file.write_bytes(file.read_bytes()[:-1])
    with run_changes_port(opener, None) as driver:
        changes = driver.execute(
            FindStoredChanges(cluster_id=CLUSTER_ID, after=SNAPSHOT_REVISION)
        ).found
        assert (changes.last, changes.end) == (50, 80)
        assert f"{file.name} is damaged" in changes.damage
        with pytest.raises(SandboxError, match=file.name):
            driver.extend_snapshot(snapshot, 80, tmp_path)
        # The failed attempt leaves nothing in its output folder.
        assert list((tmp_path / "reseed/2").iterdir()) == []
        assert logged_keys(driver.extend_snapshot(snapshot, 50, tmp_path)) == set(
            range(SNAPSHOT_REVISION + 1, 51)
        )


def test_a_change_log_stream_is_rejected_if_truncated_corrupt_or_from_another_cluster() -> None:
    revisions = log_segment(1, 30, size=100_000).revisions
    sent = b"".join(encode_stream("c1", revisions))
    blocks = (sent[at : at + 7001] for at in range(0, len(sent), 7001))
    assert tuple(decode_stream("c1", blocks)) == revisions
    # Overwrite one byte at several offsets, near the start of the stream and deep in its data.
    changed = [sent[:at] + b"\xff" + sent[at + 1 :] for at in (0, 15, 16, 23, 5000)]
    for cluster_id, data in [
        ("c2", sent),
        ("c1", sent[:-1]),
        *(("c1", damaged) for damaged in changed),
    ]:
        with pytest.raises(BadSegment):
            list(decode_stream(cluster_id, [data]))
