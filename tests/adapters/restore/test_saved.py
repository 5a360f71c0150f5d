"""Restoring files that an operator saved on the scheduler's host, with both etcd versions."""

import base64
import os
import shutil
import signal
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from etcdmesos.adapters.backups.targets.directory import DirectoryTarget
from etcdmesos.backups.source import Source
from etcdmesos.cluster.state.events import BackupDamaged
from tests.adapters.backups.places import CLUSTER
from tests.adapters.etcd.peers import post
from tests.adapters.restore.restore_harness import (
    BackupCreator,
    PortDriver,
    download,
    fetch_command,
    restore_tools,
    scheduler,
)
from tests.support.real_etcd import (
    ETCDCTL_TIMEOUT_FLAGS,
    VERSIONS,
    EtcdProcess,
    binary,
    etcd_cluster,
)
from tests.support.waiting import LIMIT

pytestmark = pytest.mark.real


@pytest.fixture(params=VERSIONS)
def version(request: pytest.FixtureRequest) -> str:
    return str(request.param)


@pytest.fixture
def member(version: str, tmp_path: Path) -> Iterator[EtcdProcess]:
    """Yield a member that has 12 writes."""
    with etcd_cluster(version, 1, tmp_path / "etcd") as cluster:
        member = cluster.members[0]
        for n in range(12):
            key = base64.b64encode(f"key-{n}".encode()).decode()
            post(member.client_url, "/v3/kv/put", {"key": key, "value": "eA=="})
        yield member


@pytest.fixture
def restore_port(version: str) -> Iterator[PortDriver]:
    with scheduler(None, restore_tools(version)) as driver:
        yield driver


def save_snapshot(member: EtcdProcess, file: Path) -> None:
    tool = binary(member.version, "etcdctl")
    command = [str(tool), f"--endpoints={member.client_url}", *ETCDCTL_TIMEOUT_FLAGS]
    command += ["snapshot", "save", str(file)]
    subprocess.run(command, capture_output=True, timeout=LIMIT, check=True)


def test_a_snapshot_file_or_data_directory_is_restorable_unless_damaged(
    member: EtcdProcess, restore_port: PortDriver, tmp_path: Path
) -> None:
    """Both have the member's 12 writes, so revision 13.

    The saved directory is not modified.  The last helper damages the file and deletes the WAL, and
    asserts that both are then rejected.
    """
    file, data = tmp_path / "saved.db", tmp_path / "saved"
    save_snapshot(member, file)
    member.signal(signal.SIGTERM)
    assert member.process is not None
    member.process.wait(60)
    shutil.copytree(member.folder / "data", data)
    before = contents(data)
    for path in (file, data):
        point = restore_port.assert_restorable(Source(path=str(path)))
        assert (point.name, point.path, point.revision) == (str(path), str(path), 13)
        published = restore_port.publish(point)
        assert published.point == point
        assert download(fetch_command(published), tmp_path / "sandbox").sha256 == point.sha256
    assert contents(data) == before
    assert_rejected_after_damage(restore_port, file, data)


def test_a_source_that_the_schedulers_user_cannot_read_is_refused_with_a_remedy(
    restore_port: PortDriver, tmp_path: Path
) -> None:
    data = tmp_path / "saved"
    data.mkdir(mode=0)
    user = os.geteuid()
    os.seteuid(user or 65534)  # root can read everything
    try:
        result = restore_port.check_backup(Source(path=str(data)))
    finally:
        os.seteuid(user)
        data.rmdir()
    assert isinstance(result, BackupDamaged)
    assert f"let the scheduler's user (UID {user or 65534}) read {data}" in result.reason


def test_a_backup_in_a_local_folder_is_found_by_name_or_as_latest(
    member: EtcdProcess, restore_port: PortDriver, tmp_path: Path
) -> None:
    """The backup's details come from its manifest.  A file named `latest` takes precedence.

    BackupCreator writes the etcd version 3.5.30 into every manifest.
    """
    file, folder = tmp_path / "saved.db", tmp_path / "last week" / CLUSTER
    save_snapshot(member, file)
    backups = BackupCreator(DirectoryTarget(folder))
    older, newer = backups.add(file.read_bytes()), backups.add(file.read_bytes(), revision=9)
    for name, expected in (("latest", newer), (older.name, older), (f"{older.name}.db", older)):
        address = f"file://{tmp_path}/last%20week/{CLUSTER}/{name}"
        point = restore_port.assert_restorable(Source.parse(address, "", "mine"))
        assert (point.path, point.etcd_version) == (f"{folder}/{expected.name}.db", "3.5.30")
        assert (
            download(fetch_command(restore_port.publish(point)), tmp_path / "sandbox").sha256
            == expected.sha256
        )
    (folder / "latest").symlink_to(file)
    assert (
        restore_port.assert_restorable(Source(path=f"{folder}/latest")).path == f"{folder}/latest"
    )
    event = restore_port.check_backup(Source(path=f"{tmp_path}/latest"))
    assert isinstance(event, BackupDamaged)
    assert (event.name, event.reason) == ("", f"{tmp_path}/latest: there is no backup")


def test_damaged_backups_in_a_folder_are_skipped_from_newest_to_oldest(
    member: EtcdProcess, restore_port: PortDriver, tmp_path: Path
) -> None:
    """The newest backup has a damaged snapshot, and the next one a damaged manifest.

    Extra arguments are backups to skip.  `assert_check_fails` returns the damaged one's path, or ""
    if none is left.  If `latest` is itself a file, there is no older backup to try.
    """
    file, folder = tmp_path / "saved.db", tmp_path / CLUSTER
    save_snapshot(member, file)
    backups = BackupCreator(DirectoryTarget(folder))
    oldest, older, newer = (backups.add(file.read_bytes(), revision=n) for n in (7, 8, 9))
    files = [f"{folder}/{backup.name}.db" for backup in (newer, older, oldest)]
    Path(files[0]).write_bytes(b"damaged")
    (folder / f"{older.name}.json").write_text("damaged")
    latest = Source(path=f"{folder}/latest")
    assert latest.is_latest
    assert [assert_check_fails(restore_port, latest, *files[:n]) for n in (0, 1, 3)] == [
        *files[:2],
        "",
    ]
    assert restore_port.assert_restorable(latest, *files[:2]).path == files[2]
    (folder / "latest").write_bytes(b"damaged")
    assert assert_check_fails(restore_port, latest) == latest.path
    assert assert_check_fails(restore_port, latest, latest.path) == ""


def assert_check_fails(restore_port: PortDriver, source: Source, *refused: str) -> str:
    """Assert that the check fails, and return the damaged backup's name, if any."""
    event = restore_port.check_backup(source, *refused)
    assert isinstance(event, BackupDamaged), event
    return event.name


def assert_rejected_after_damage(restore_port: PortDriver, file: Path, data: Path) -> None:
    """Damage the snapshot file and the data directory, and assert that both are rejected."""
    content = bytearray(file.read_bytes())
    half = file.with_name("half.db")
    half.write_bytes(content[: len(content) // 2])
    content[len(content) // 2] ^= 1
    file.write_bytes(content)
    shutil.rmtree(data / "member" / "wal")
    for path, reason in (
        (file, "hash"),
        (half, "is truncated"),
        (data, "has no member/wal"),
        (data / "x", "is neither"),
    ):
        event = restore_port.check_backup(Source(path=str(path)))
        assert isinstance(event, BackupDamaged), event
        assert event.name == str(path)
        assert reason in event.reason


def contents(folder: Path) -> dict[str, bytes]:
    return {str(p.relative_to(folder)): p.read_bytes() for p in folder.rglob("*") if p.is_file()}
