"""A backup goes from a target through the scheduler into a sandbox, completely or not at all.

`backups/test_targets.py` checks this for every kind of target.
"""

import hashlib
from collections.abc import Iterator
from pathlib import Path

import pytest

from etcdmesos.adapters.backups.repository import BackupRepository
from etcdmesos.adapters.backups.targets.target_url import opener
from etcdmesos.adapters.etcd_files.snapshot_hash import SnapshotHash
from etcdmesos.adapters.restore.checking import check_restore_source
from etcdmesos.adapters.sandbox.downloads import download_snapshot
from etcdmesos.adapters.sandbox.files import SandboxError
from etcdmesos.backups.manifest import origin_of
from etcdmesos.backups.source import Source
from etcdmesos.cluster.state.commands import CheckBackup, UnpublishSnapshot
from etcdmesos.cluster.state.events import BackupChecked, BackupDamaged
from etcdmesos.statemachine.step import CommandFailed
from tests.adapters.backups.peers import TOKEN, UPLOAD_TOKEN, FileServer, file_server
from tests.adapters.backups.places import CLUSTER, access, snapshot_like, target_of
from tests.adapters.restore.restore_harness import (
    ORIGIN,
    BackupCreator,
    PortDriver,
    download,
    fetch_command,
    scheduler,
)
from tests.support.power_cut import durable_writes

CONTENT = snapshot_like(3_000_000)


@pytest.fixture
def server(tmp_path: Path) -> Iterator[FileServer]:
    with file_server(tmp_path / "server") as server:
        yield server


@pytest.fixture
def restore_port(server: FileServer) -> Iterator[PortDriver]:
    place = access(f"{server.url}/etcd", TOKEN, UPLOAD_TOKEN)
    with scheduler(opener(place, CLUSTER)) as driver:
        yield driver


def backups_at(server: FileServer) -> BackupCreator:
    return BackupCreator(target_of(access(f"{server.url}/etcd", TOKEN, UPLOAD_TOKEN)))


@pytest.mark.usefixtures("quick_retries")
def test_a_transient_read_failure_does_not_mark_the_backup_damaged(
    server: FileServer, restore_port: PortDriver
) -> None:
    """A cut download gives CommandFailed, which may be retried, and not BackupDamaged."""
    manifest = backups_at(server).add(CONTENT)
    server.faults.cut_reading_after = 1_000_000
    event = restore_port.check_backup()
    assert isinstance(event, CommandFailed)
    # The storage's credentials contain this word.
    assert "planted" not in event.reason
    server.faults.heal()
    assert restore_port.assert_restorable().name == manifest.name


def test_the_timeout_for_verifying_a_backup_grows_with_its_size(
    server: FileServer, restore_port: PortDriver
) -> None:
    """With a base timeout of 0 s, the check has only the time allowed for the backup's size."""
    manifest = backups_at(server).add(CONTENT)
    event = restore_port.execute(CheckBackup(source=Source(), origin="", refused=(), seconds=0.0))
    assert isinstance(event, BackupChecked)
    assert event.point.name == manifest.name


def test_the_check_before_a_restore_reports_that_no_matching_backup_exists(
    server: FileServer, restore_port: PortDriver
) -> None:
    """The target has no backup at all, none of that name, or none of this framework."""
    for source, origin, reason in (
        (Source(), "", "there is no backup"),
        (Source(name="20261122T204500Z-0a0b0c0d-g1-e4"), "", "no backup 20261122T204500Z"),
    ):
        event = restore_port.check_backup(source, origin=origin)
        assert isinstance(event, BackupDamaged)
        assert event.name == ""
        assert reason in event.reason
    foreign = backups_at(server).add(CONTENT, origin=origin_of("another"))
    event = restore_port.check_backup(origin=ORIGIN)
    assert isinstance(event, BackupDamaged)
    assert foreign.name in event.reason


def test_a_manifest_without_its_snapshot_is_a_damaged_backup(
    server: FileServer, restore_port: PortDriver
) -> None:
    """The previous backup is used only on request.

    A file that was deleted on the server may still be in the index.
    """
    backups = backups_at(server)
    older = backups.add(CONTENT)
    newest = backups.add(CONTENT)
    (file,) = server.folder.glob(f"*{newest.name}.db")
    file.unlink()
    # In the first round the index still lists the file, and in the second it does not.
    for _ in range(2):
        event = restore_port.check_backup()
        assert isinstance(event, BackupDamaged)
        assert event.name == newest.name
        backups.target.delete(f"{newest.name}.db")
    # Ask for the latest backup again, but skip the damaged one.
    assert restore_port.assert_restorable(None, newest.name).name == older.name


def test_backups_copied_from_another_cluster_are_rejected(server: FileServer) -> None:
    """Such backups must be restored by the original cluster's URL.

    The manifest names the cluster "demo", but the repository is that of "staging".
    """
    backups = backups_at(server)
    backups.add(CONTENT)
    command = CheckBackup(source=Source(), origin="", refused=(), seconds=60.0)
    event = check_restore_source(command, BackupRepository(backups.target, "staging", lambda: 0.0))
    assert isinstance(event, BackupDamaged)
    assert "from another cluster" in event.reason


def test_a_download_url_is_invalid_once_expired_or_replaced(
    server: FileServer, restore_port: PortDriver, tmp_path: Path
) -> None:
    """Publishing again invalidates the first URL.

    A URL with a changed character fails too.  `seconds` is the lifetime of a URL.
    """
    backups_at(server).add(CONTENT)
    point = restore_port.assert_restorable()
    first = restore_port.publish(point)
    second = restore_port.publish(point)
    for url in (first.url, second.url[:-1] + ("a" if second.url[-1] != "a" else "b")):
        with pytest.raises(SandboxError, match="404"):
            download(fetch_command(first, url=url), tmp_path)
    (sandbox := tmp_path / "another sandbox").mkdir()
    with durable_writes(sandbox):
        assert download(fetch_command(second), sandbox).size == len(CONTENT)
    with pytest.raises(SandboxError, match="404"):
        download(fetch_command(restore_port.publish(point, seconds=0.0)), tmp_path)


def checked_and_forgotten(restore_port: PortDriver):
    """Return a checked restore point that must be read from the target, as after a failover."""
    point = restore_port.assert_restorable()
    restore_port.execute(UnpublishSnapshot())
    return point


def test_a_checked_backup_is_not_downloaded_again(
    server: FileServer, restore_port: PortDriver, tmp_path: Path
) -> None:
    backups_at(server).add(CONTENT)
    point = restore_port.assert_restorable()
    server.faults.refuse_download = 500
    assert download(fetch_command(restore_port.publish(point)), tmp_path).size == len(CONTENT)


@pytest.mark.usefixtures("quick_retries")
def test_a_backups_download_url_returns_404_once_it_is_fully_downloaded_or_revoked(
    server: FileServer, restore_port: PortDriver, tmp_path: Path
) -> None:
    """An interrupted download may be retried."""
    backups_at(server).add(CONTENT)
    published = restore_port.publish(checked_and_forgotten(restore_port))
    server.faults.cut_reading_after = 1_000_000
    with pytest.raises(SandboxError, match="ends after"):
        download(fetch_command(published), tmp_path)
    server.faults.heal()
    assert download(fetch_command(published), tmp_path).size == len(CONTENT)
    with pytest.raises(SandboxError, match="404"):
        download(fetch_command(published), tmp_path)
    revoked = restore_port.publish(restore_port.assert_restorable())
    restore_port.execute(UnpublishSnapshot())
    with pytest.raises(SandboxError, match="404"):
        download(fetch_command(revoked), tmp_path)


@pytest.mark.parametrize(
    ("changes", "reason"),
    [
        ({"size": len(CONTENT) - 1}, "is longer than the expected"),
        ({"size": len(CONTENT) + 1}, "ends after"),
        ({"sha256": "0" * 64}, "is damaged: its SHA-256"),
    ],
)
def test_a_download_with_a_wrong_size_or_hash_leaves_no_file(
    server: FileServer,
    restore_port: PortDriver,
    tmp_path: Path,
    changes: dict[str, object],
    reason: str,
) -> None:
    """`changes` alters what the executor expects.  It downloads into the folder reseed/2."""
    backups_at(server).add(CONTENT)
    published = restore_port.publish(restore_port.assert_restorable())
    with pytest.raises(SandboxError, match=reason) as caught:
        download(fetch_command(published, **changes), tmp_path)
    assert published.url not in str(caught.value)
    assert list((tmp_path / "reseed" / "2").iterdir()) == []


@pytest.mark.usefixtures("quick_retries")
def test_a_backup_download_fails_if_it_is_cut_off_or_stalls_and_a_retry_succeeds(
    server: FileServer, restore_port: PortDriver, tmp_path: Path
) -> None:
    backups_at(server).add(CONTENT)
    point = checked_and_forgotten(restore_port)
    server.faults.cut_reading_after = 1_000_000
    with pytest.raises(SandboxError, match="ends after"):
        download(fetch_command(restore_port.publish(point)), tmp_path)
    server.faults.heal()
    # `heal` has set the event that ends stalls, so clear it for the next one.
    server.faults.free.clear()
    server.faults.stall_reading = True
    with pytest.raises(SandboxError, match="no answer"):
        download(fetch_command(restore_port.publish(point)), tmp_path)
    server.faults.heal()
    assert download(fetch_command(restore_port.publish(point)), tmp_path).size == len(CONTENT)


def test_a_backup_storage_error_reaches_the_executor_without_secrets(
    server: FileServer, restore_port: PortDriver, tmp_path: Path
) -> None:
    """The scheduler relays the download with credentials that contain the word "planted".

    The snapshot is deleted after its check, so the storage answers 404, and the relay 502.
    """
    backups = backups_at(server)
    manifest = backups.add(CONTENT)
    point = checked_and_forgotten(restore_port)
    backups.target.delete(f"{manifest.name}.db")
    with pytest.raises(SandboxError, match=r"answered 502: reading .*refused with 404") as caught:
        download(fetch_command(restore_port.publish(point)), tmp_path)
    assert "planted" not in str(caught.value)


def test_a_cancelled_fetch_leaves_no_file(
    server: FileServer, restore_port: PortDriver, tmp_path: Path
) -> None:
    """The download calls its last argument to check for cancellation.  It writes to reseed/2."""
    backups_at(server).add(CONTENT)
    published = restore_port.publish(restore_port.assert_restorable())

    def raise_cancelled() -> None:
        raise SandboxError("cancelled")

    with pytest.raises(SandboxError, match="cancelled"):
        download_snapshot(fetch_command(published), tmp_path, raise_cancelled)
    assert list((tmp_path / "reseed" / "2").iterdir()) == []


def test_the_integrity_hash_detects_damage_at_any_block_size() -> None:
    for block_size in (1, 7, 31, 32, 33, 1000, 5000):
        content = snapshot_like(4096)
        for damaged in (False, True):
            digest = SnapshotHash()
            if damaged:
                content = content[:10] + b"!" + content[11:]
            for at in range(0, len(content), block_size):
                digest.update(content[at : at + block_size])
            assert digest.is_intact is not damaged
            assert (digest.size, digest.sha256) == (4096, hashlib.sha256(content).hexdigest())
