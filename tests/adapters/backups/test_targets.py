"""The backup repository on every kind of target, and how each target reports failures."""

import json
from collections.abc import Iterator
from pathlib import Path

import pytest

from etcdmesos.adapters.backups.repository import BackupRepository
from etcdmesos.adapters.backups.target import Target, TargetFailed
from etcdmesos.adapters.backups.targets import s3
from etcdmesos.adapters.backups.targets.directory import DirectoryTarget
from etcdmesos.adapters.backups.targets.target_url import Access, opener
from etcdmesos.adapters.backups.targets.trial_write import try_writing
from etcdmesos.backups.manifest import Manifest
from etcdmesos.backups.source import Source
from etcdmesos.cluster.state.events import BackupDamaged
from tests.adapters.backups.manifests import NOW, ORIGIN, manifest_for
from tests.adapters.backups.peers import TOKEN, file_server
from tests.adapters.backups.places import (
    CLUSTER,
    PLACES,
    access,
    read_file,
    send,
    snapshot_like,
    target_of,
)
from tests.adapters.etcd.peers import answering, peer
from tests.adapters.restore.restore_harness import BackupCreator, download, fetch_command, scheduler
from tests.support.free_ports import free_port
from tests.support.real_swift import BUCKET, KEY

pytestmark = pytest.mark.real


@pytest.fixture(scope="module", params=sorted(PLACES))
def place(
    request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory
) -> Iterator[Access]:
    with PLACES[request.param](tmp_path_factory.mktemp(request.param)) as access:
        yield access


@pytest.fixture
def target(place: Access) -> Target:
    target = target_of(place)
    for file in target.files():
        target.delete(file)
    return target


def back_up(target: Target, repository: BackupRepository, sent: bytes) -> Manifest:
    """Upload and commit `sent` as a backup, and return its manifest."""
    name = repository.new_name(ORIGIN, 1, 1)
    file = name + ".db"
    upload = target.prepare_upload(file, size=len(sent), seconds=60.0)
    target.finish(file, upload, send(upload, sent))
    manifest = manifest_for(name, sent)
    repository.verify_and_commit(manifest, seconds=60.0)
    return manifest


def test_a_snapshot_uploaded_after_its_backup_was_cancelled_is_listed_as_unfinished(
    target: Target,
) -> None:
    """An executor that the scheduler could not reach may still upload."""
    repository = BackupRepository(target, CLUSTER, lambda: NOW)
    name = repository.new_name(ORIGIN, 1, 1)
    upload = target.prepare_upload(name + ".db", size=1000, seconds=60.0)
    target.abandon(name + ".db", upload)
    send(upload, snapshot_like(1000))
    assert [name for name, _ in repository.catalogue().unfinished] == [name]
    repository.delete(name)
    assert target.files() == ()


def test_a_verified_backup_is_listed_in_the_catalogue(target: Target) -> None:
    repository = BackupRepository(target, CLUSTER, lambda: NOW)
    manifest = back_up(target, repository, snapshot_like(100_000))
    for reader in (repository, BackupRepository(target, CLUSTER, lambda: NOW)):
        catalogue = reader.catalogue()
        assert catalogue.backups == (manifest,)
        assert catalogue.unfinished == ()


def test_a_snapshot_without_a_manifest_is_listed_as_unfinished(target: Target) -> None:
    repository = BackupRepository(target, CLUSTER, lambda: NOW)
    name = repository.new_name(ORIGIN, 1, 1)
    send(target.prepare_upload(name + ".db", size=1000, seconds=60.0), snapshot_like(1000))
    catalogue = repository.catalogue()
    assert catalogue.backups == ()
    assert [name for name, _ in catalogue.unfinished] == [name]
    assert catalogue.unfinished[0][1] == NOW


@pytest.mark.parametrize("damage", ["truncated", "changed", "another"])
def test_a_backup_fails_verification_if_the_stored_snapshot_differs_from_the_sent_one(
    target: Target, damage: str
) -> None:
    repository = BackupRepository(target, CLUSTER, lambda: NOW)
    sent = snapshot_like(100_000)
    stored = {
        "truncated": sent[:-1000],
        "changed": sent[:500] + b"!" + sent[501:],
        "another": snapshot_like(100_001),
    }[damage]
    name = repository.new_name(ORIGIN, 1, 1)
    upload = target.prepare_upload(name + ".db", size=len(sent), seconds=60.0)
    target.finish(name + ".db", upload, send(upload, stored))
    with pytest.raises(TargetFailed, match="damaged"):
        repository.verify_and_commit(manifest_for(name, sent), seconds=60.0)
    assert repository.catalogue().backups == ()


def test_deleting_a_backup_removes_its_files_and_no_others(target: Target) -> None:
    repository = BackupRepository(target, CLUSTER, lambda: NOW)
    manifest = back_up(target, repository, snapshot_like(1000))
    target.write("operators-own.txt", b"mine")
    repository.delete(manifest.name)
    assert repository.catalogue().backups == ()
    assert target.files() == ("operators-own.txt",)


def test_a_backup_with_an_invalid_manifest_is_not_listed_as_complete_or_unfinished(
    target: Target,
) -> None:
    repository = BackupRepository(target, CLUSTER, lambda: NOW)
    name = repository.new_name(ORIGIN, 1, 1)
    target.write(name + ".db", snapshot_like(100))
    target.write(name + ".json", b"{")
    catalogue = repository.catalogue()
    assert catalogue.backups == ()
    assert catalogue.unfinished == ()


def test_clusters_that_share_backup_storage_do_not_see_each_others_files(
    place: Access, target: Target
) -> None:
    other = opener(place, CLUSTER + "-2")()
    back_up(target, BackupRepository(target, CLUSTER, lambda: NOW), snapshot_like(100))
    assert other.files() == ()


# S3 only


@pytest.mark.parametrize("place", ["s3"], indirect=True)
def test_large_snapshots_are_uploaded_to_s3_in_parts(
    target: Target, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Parts have 5 MiB.

    URLs are prepared for twice the 11 MiB, which makes 5, and 3 are used.  The file is listed only
    after `finish`.
    """
    monkeypatch.setattr(s3, "ONE_PART_BYTES", 1)
    monkeypatch.setattr(s3, "SMALLEST_PARTS", 5 * 1024 * 1024)
    sent = snapshot_like(11 * 1024 * 1024)
    abandoned = target.prepare_upload("x.db", size=len(sent), seconds=60.0)
    assert len(abandoned.parts) == 5
    upload = target.prepare_upload("y.db", size=len(sent), seconds=60.0)
    tags = send(upload, sent)
    assert len(tags) == 3
    assert target.files() == ()
    target.finish("y.db", upload, tags)
    assert read_file(target, "y.db") == sent


# Refusals


def write_error(place: Access) -> str:
    """Return the one-line error with which a write to `place` fails."""
    target = target_of(place)
    with pytest.raises(TargetFailed) as caught:
        target.write("x.json", b"content")
    message = str(caught.value)
    assert "\n" not in message
    return message


def test_wrong_credentials_are_refused_and_not_shown_in_the_error(place: Access) -> None:
    """A file:// target has no credentials, so it gets a folder that cannot be created instead."""
    host = place.url.host
    url, *secrets = {
        "s3": (str(place.url), f"{KEY}:planted-wrong"),
        "hdfs": (f"hdfs://planted-wrong@{host}/etcd",),
        "http": (str(place.url), "Bearer planted-wrong"),
        "file": ("file:///proc/planted",),
    }[place.url.scheme]
    wrong = access(url, *secrets, endpoint=place.s3_endpoint)
    message = write_error(wrong)
    assert "planted-wrong" not in message
    assert place.url.scheme != "http" or "-backup-credentials-file" in message


def test_a_server_that_is_down_is_reported_as_connection_refused() -> None:
    port = free_port()
    for wrong in (
        access(f"s3://{BUCKET}", f"{KEY}:x", endpoint=f"http://127.0.0.1:{port}"),
        access(f"hdfs://a@127.0.0.1:{port}/etcd"),
        access(f"http://127.0.0.1:{port}/etcd", TOKEN),
    ):
        assert "connection refused" in write_error(wrong)


def test_a_redirect_is_reported_with_only_its_scheme_and_host() -> None:
    """For example, http:// redirects to https://.  The rest of the URL may contain a secret."""
    moved = b"HTTP/1.1 301 \r\nLocation: https://store.test:8443/x?token=planted\r\n\r\n"
    with peer(answering(moved)) as url, pytest.raises(TargetFailed) as failed:
        target_of(access(f"{url}/x")).files()
    assert str(failed.value).endswith(
        "refused with 301 (this address redirects to https://store.test:8443)"
    )


def test_a_login_page_is_not_mistaken_for_empty_backup_storage() -> None:
    """Such a page comes with status 200 for every request."""
    page = b"<html><body>Please log in</body></html>"
    response = b"HTTP/1.1 200 OK\r\nContent-Length: %d\r\n\r\n%s" % (len(page), page)
    with peer(answering(response)) as url:
        for place in (
            access("s3://bucket/x", "key:planted", endpoint=url),
            access(f"hdfs://{url.removeprefix('http://')}/x"),
            access(f"{url}/x"),
        ):
            with pytest.raises(
                TargetFailed, match=r"S3 response: got <html>|not a valid WebHDFS|parsed"
            ):
                target_of(place).files()


def test_the_error_for_http_409_advises_creating_the_clusters_backup_folder() -> None:
    """WebDAV responds with 409 to a PUT into a missing folder."""
    with peer(answering(b"HTTP/1.1 409 Conflict\r\nContent-Length: 4\r\n\r\nhtml")) as url:
        assert "create the cluster's folder first" in write_error(access(f"{url}/x"))


def test_an_unparsable_index_is_an_error_and_is_not_overwritten(tmp_path: Path) -> None:
    """HTTP cannot list a folder, so the target keeps an index and a copy of it.

    Both are damaged.
    """
    with PLACES["http"](tmp_path) as place:
        target = target_of(place)
        target.write("a.json", b"one")
        index, copy = sorted(tmp_path.glob("*index.json*"))
        index.write_bytes(b"[")
        copy.write_bytes(b"[")
        with pytest.raises(TargetFailed, match="index"):
            target.files()
        with pytest.raises(TargetFailed, match="index"):
            target.write("b.json", b"two")
        assert index.read_bytes() == b"["


def test_a_forbidden_manifest_does_not_hide_other_backups(tmp_path: Path) -> None:
    """The backup was copied there by another user, or archived by a lifecycle rule.

    If no manifest is readable, the credentials are wrong, so the listing fails instead of being
    empty.
    """
    with file_server(tmp_path) as server:
        target = target_of(access(f"{server.url}/etcd", TOKEN))
        repository = BackupRepository(target, CLUSTER, wall_clock=lambda: NOW)
        old = back_up(target, repository, snapshot_like(2000))
        repository.catalogue()  # so that the next backup has another name
        new = back_up(target, repository, snapshot_like(3000))
        server.faults.refuse_download = 403
        server.faults.suffix = f"{old.name}.json"
        catalogue = BackupRepository(target, CLUSTER, wall_clock=lambda: NOW).catalogue()
        assert ([listed.name for listed in catalogue.backups], catalogue.broken) == (
            [new.name],
            (old.name,),
        )
        assert catalogue.unfinished == ()
        # Every manifest's name ends like this, so the server now refuses all of them.
        server.faults.suffix = "-e1.json"
        with pytest.raises(TargetFailed, match="403"):
            BackupRepository(target, CLUSTER, wall_clock=lambda: NOW).catalogue()


def test_backups_that_are_ignored_are_logged_in_one_line(target: Target, caplog) -> None:
    """A lifecycle rule may archive every backup after a month, and they are listed every hour."""
    repository = BackupRepository(target, CLUSTER, wall_clock=lambda: NOW)
    for _ in range(3):
        manifest = back_up(target, repository, snapshot_like(2000))
        # The clock stands still, so only a listing makes the next backup get another name.
        repository.catalogue()
        target.write(f"{manifest.name}.json", b"{")
    caplog.clear()
    assert len(BackupRepository(target, CLUSTER, wall_clock=lambda: NOW).catalogue().broken) == 3
    assert [record.count for record in caplog.records] == [3]


@pytest.mark.parametrize("damaged_content", [None, b"[", b"<html>"])
def test_a_lost_or_damaged_index_is_rebuilt(tmp_path: Path, damaged_content: bytes | None) -> None:
    """No backup is forgotten after a manual cleanup or a full disk.

    HTTP cannot list a folder, so the target keeps an index, and a copy to rebuild it from.
    """
    with PLACES["http"](tmp_path) as place:
        target_of(place).write("a.json", b"one")
        index = next(tmp_path.glob("*index.json"))
        index.unlink()
        if damaged_content is not None:
            index.write_bytes(damaged_content)
        assert target_of(place).files() == ("a.json",)
        target_of(place).write("b.json", b"two")
        assert json.loads(index.read_bytes()) == {"files": ["a.json", "b.json"]}


def test_a_restore_delivers_the_uploaded_bytes_and_rejects_a_truncated_backup(
    target: Target, place: Access, tmp_path: Path
) -> None:
    """The scheduler relays the backup to an executor that has no credentials."""
    backups = BackupCreator(target)
    older = backups.add(snapshot_like(500_000))
    newest = backups.add(sent := snapshot_like(3_000_000), revision=9)
    with scheduler(opener(place, CLUSTER)) as restore_port:
        assert restore_port.assert_restorable(Source(name=older.name)).sha256 == older.sha256
        point = restore_port.assert_restorable()
        assert (point.name, point.revision, point.size) == (newest.name, 9, len(sent))
        saved = download(fetch_command(restore_port.publish(point)), tmp_path)
        assert (tmp_path / saved.path).read_bytes() == sent
        upload = target.prepare_upload(f"{newest.name}.db", size=len(sent), seconds=60.0)
        target.finish(f"{newest.name}.db", upload, send(upload, sent[:-100]))
        assert restore_port.check_backup() == BackupDamaged(
            source=Source(),
            name=newest.name,
            reason="is damaged: its integrity hash is missing or wrong",
        )
        # Ask for the latest backup again, but skip the damaged one.
        assert restore_port.assert_restorable(None, newest.name).name == older.name


def test_a_backup_name_is_not_reused_after_the_clock_goes_back(tmp_path: Path) -> None:
    """A committed backup would be overwritten."""
    target = DirectoryTarget(tmp_path / "backups")
    manifest = back_up(target, BackupRepository(target, CLUSTER, lambda: NOW), snapshot_like(1000))
    restarted = BackupRepository(target, CLUSTER, lambda: NOW)
    restarted.catalogue()
    assert restarted.new_name(ORIGIN, 1, 1) > manifest.name


def test_a_fetched_snapshot_is_readable_only_by_its_owner(tmp_path: Path) -> None:
    """A snapshot holds all of etcd's data.  A killed fetch's partial file does not interfere."""
    target = DirectoryTarget(tmp_path / "backups")
    repository = BackupRepository(target, CLUSTER, lambda: NOW)
    manifest = back_up(target, repository, snapshot_like(1000))
    file = tmp_path / "fetched.db"
    (tmp_path / ".fetched.db.partial").touch(0o644)
    repository.fetch(manifest, file, seconds=60.0)
    assert file.stat().st_mode & 0o777 == 0o600


def test_a_partially_written_backup_file_is_listed_as_unfinished_and_can_be_deleted(
    tmp_path: Path,
) -> None:
    """In a power cut the scheduler dies too, and never abandons the upload."""
    target = DirectoryTarget(tmp_path)
    repository = BackupRepository(target, CLUSTER, lambda: NOW)
    name = repository.new_name(ORIGIN, 1, 1)
    (tmp_path / f".{name}.db.partial").touch()
    assert [name for name, _ in repository.catalogue().unfinished] == [name]
    repository.delete(name)
    assert not list(tmp_path.iterdir())


def test_a_new_backup_folder_is_private_and_an_existing_one_keeps_its_mode(tmp_path: Path) -> None:
    """A snapshot holds all of etcd's data."""
    new, old = tmp_path / "new", tmp_path / "old"
    old.mkdir(mode=0o755)
    for folder in (new, old):
        DirectoryTarget(folder).write("x.json", b"{}")
    assert (new.stat().st_mode & 0o777, old.stat().st_mode & 0o777) == (0o700, 0o755)


def test_an_indexed_but_missing_manifest_does_not_hide_other_backups(tmp_path: Path) -> None:
    """A scheduler died between changing the file and the index, or an operator deleted the file."""
    with PLACES["http"](tmp_path) as place:
        target = target_of(place)
        repository = BackupRepository(target, CLUSTER, wall_clock=lambda: NOW)
        old = back_up(target, repository, snapshot_like(2000))
        repository.catalogue()  # so that the next backup has another name
        new = back_up(target, repository, snapshot_like(3000))
        (lost,) = tmp_path.glob(f"*{old.name}.json")
        lost.unlink()
        catalogue = BackupRepository(target, CLUSTER, wall_clock=lambda: NOW).catalogue()
        assert [listed.name for listed in catalogue.backups] == [new.name]
        assert [name for name, _ in catalogue.unfinished] == [old.name]


@pytest.mark.parametrize("kind", sorted(PLACES))
def test_checking_write_access_leaves_nothing_in_the_backup_storage(
    kind: str, tmp_path: Path
) -> None:
    with PLACES[kind](tmp_path) as place:
        try_writing(place, "demo")
        assert target_of(place).files() == ()
    assert list(tmp_path.iterdir()) == []
