"""Alarms and guessed TTLs in the snapshot that a member gets, also from the next scheduler."""

from pathlib import Path

import pytest

from etcdmesos.adapters.backups.targets.directory import DirectoryTarget
from etcdmesos.adapters.etcd_files.stored_alarms import scan_for_alarms
from etcdmesos.backups.changes import Extent, Segment
from etcdmesos.backups.moment import Moment
from etcdmesos.backups.source import Source
from tests.adapters.backups.places import CLUSTER
from tests.adapters.etcd.recorded_etcd import running
from tests.adapters.etcd_files.snapshots import put_revision
from tests.adapters.restore.restore_harness import (
    BackupCreator,
    download,
    fetch_command,
    restore_tools,
    scheduler,
)
from tests.support.real_etcd import VERSIONS

pytestmark = pytest.mark.real

ACTIVATE, NOSPACE, CORRUPT = 1, 1, 2


def has_alarm(content: bytes) -> bool:
    """Return whether a scan finds an alarm.  The scan must pass the bytes through unchanged."""
    notices: list[bool] = []
    blocks = (content[at : at + 7] for at in range(0, len(content), 7))
    assert b"".join(scan_for_alarms(blocks, lambda: notices.append(True))) == content
    return bool(notices)


@pytest.mark.parametrize(("version", "alarm"), [(VERSIONS[0], NOSPACE), (VERSIONS[-1], CORRUPT)])
def test_a_restored_cluster_has_no_alarm(version: str, alarm: int, tmp_path: Path) -> None:
    """The backup has an alarm, which would make the restored etcd refuse the final put.

    One scheduler checks each kind of source, and the next one publishes the same snapshot.  The
    dictionaries are protobuf fields by number.
    """
    with running(version, tmp_path / "source") as etcd:
        etcd.call("KV/Put", {1: b"order", 2: b"paid"})
        assert not has_alarm(etcd.save(tmp_path / "sound.db").read_bytes())
        etcd.call("Maintenance/Alarm", {1: ACTIVATE, 3: alarm})
        file = etcd.save(tmp_path / "alarm.db")
    assert has_alarm(file.read_bytes())
    backups = BackupCreator(DirectoryTarget(tmp_path / CLUSTER))
    backup = backups.add(file.read_bytes(), revision=2)
    # The change log adds revision 3, a put on lease 255 (ff) whose TTL is unknown.
    extent = Extent(after=2, last=3, since=backup.taken_at, until=backup.taken_at + 1)
    segment = Segment(cluster_id="", extent=extent, revisions=[put_revision(3, lease=255)])
    backups.repository.log.write(backup.name, segment)
    sources = [
        Source(),
        Source(at=Moment(revision=2)),
        Source(name=backup.name),
        Source(name=backup.name, without_leased=True),
        Source(path=str(file)),
    ]
    for number, source in enumerate(sources):
        with scheduler(lambda: backups.target, restore_tools(version)) as first:
            point = first.assert_restorable(source)
        assert ("CORRUPT alarm" in point.caveat) == (alarm == CORRUPT)
        # Only the default source, the latest backup, replays that revision.
        assert ("guessed: 00000000000000ff (60 s)" in point.caveat) == (source == Source())
        sandbox = tmp_path / str(number)
        with scheduler(lambda: backups.target, restore_tools(version)) as second:
            published = second.publish(point)
            assert (published.point.sha256, published.point.caveat) == (point.sha256, point.caveat)
            snapshot = sandbox / download(fetch_command(published), sandbox).path
        with running(version, sandbox / "etcd", snapshot) as etcd:
            etcd.call("KV/Put", {1: b"order", 2: b"sent"})
            assert etcd.revision() == point.revision + 1
