"""BackupPort runs the core's commands against a target that may fail."""

import hashlib
import queue
from collections.abc import Iterator
from pathlib import Path

import pytest
from attrs import evolve

from etcdmesos.adapters.backups.backup_port import BackupPort
from etcdmesos.adapters.backups.change_log.segments import ChangeLog
from etcdmesos.adapters.backups.target import Target, TargetFailed
from etcdmesos.backups.changes import Extent, Segment
from etcdmesos.backups.manifest import Catalogue, Manifest, origin_of
from etcdmesos.backups.suspect import SuspectLog
from etcdmesos.cluster.state.commands import (
    AbandonBackup,
    DeleteBackup,
    MarkSuspectLog,
    PrepareUpload,
    ReadCatalogue,
    VerifyBackup,
)
from etcdmesos.cluster.state.events import (
    BackupVerified,
    CatalogueRead,
    CommandDone,
    CommandFailed,
    UploadPrepared,
)
from etcdmesos.statemachine.step import Command, Event
from tests.adapters.backups.peers import TOKEN, UPLOAD_TOKEN, FileServer, file_server
from tests.adapters.backups.places import CLUSTER, access, send, snapshot_like, target_of

ORIGIN = origin_of("framework")
SNAPSHOT = snapshot_like(300_000)
PREPARE = PrepareUpload(origin=ORIGIN, generation=1, epoch=2, size=len(SNAPSHOT), seconds=60.0)


class BackupPortDriver:
    """Submits commands to a BackupPort and collects its events."""

    def __init__(self, server: FileServer) -> None:
        self.place = access(f"{server.url}/etcd", TOKEN, UPLOAD_TOKEN)
        self.unreachable = False
        self._events: queue.SimpleQueue[Event] = queue.SimpleQueue()
        self.now = 1_795_000_000.0
        self.port = BackupPort(self._events.put, self._open, CLUSTER, lambda: self.now)

    def _open(self) -> Target:
        if self.unreachable:
            raise TargetFailed("no credentials")
        return target_of(self.place)

    def execute(self, command: Command) -> Event:
        self.port.submit(command)
        return self.next_event()

    def next_event(self) -> Event:
        return self._events.get(timeout=30.0)

    def assert_fails(self, command: Command) -> str:
        """Assert that `command` fails without showing a secret, and return the reason."""
        event = self.execute(command)
        assert isinstance(event, CommandFailed), event
        assert "planted" not in event.reason
        return event.reason

    def prepare_upload(self) -> UploadPrepared:
        event = self.execute(PREPARE)
        assert isinstance(event, UploadPrepared), event
        return event

    def catalogue(self) -> Catalogue:
        event = self.execute(ReadCatalogue())
        assert isinstance(event, CatalogueRead), event
        return event.catalogue

    def back_up(self) -> Manifest:
        """Upload and commit a backup, and return its manifest."""
        prepared = self.prepare_upload()
        verified = self.execute(verify_command(prepared, send(prepared.way, SNAPSHOT)))
        assert isinstance(verified, BackupVerified), verified
        self.now += 60.0
        return verified.manifest


def verify_command(prepared: UploadPrepared, tags: tuple[str, ...]) -> VerifyBackup:
    """Return the command that verifies and commits this upload of SNAPSHOT."""
    manifest = Manifest(
        name=prepared.name,
        cluster=CLUSTER,
        cluster_id="",
        generation=1,
        member="etcd-1",
        taken_at=prepared.taken_at,
        revision=1,
        term=1,
        etcd_version="3.5.30",
        size=len(SNAPSHOT),
        sha256=hashlib.sha256(SNAPSHOT).hexdigest(),
        tool="test",
    )
    return VerifyBackup(manifest=manifest, way=prepared.way, tags=tags, seconds=30.0)


@pytest.fixture
def server(tmp_path: Path) -> Iterator[FileServer]:
    with file_server(tmp_path) as server:
        yield server


@pytest.fixture
def scheduler(server: FileServer) -> Iterator[BackupPortDriver]:
    driver = BackupPortDriver(server)
    yield driver
    driver.port.close()


def test_a_verified_backup_is_listed_until_it_is_deleted(scheduler: BackupPortDriver) -> None:
    assert scheduler.catalogue().backups == ()
    first, second = scheduler.back_up(), scheduler.back_up()
    assert scheduler.catalogue().backups == (second, first)
    assert isinstance(scheduler.execute(DeleteBackup(name=first.name)), CommandDone)
    assert scheduler.catalogue().backups == (second,)


def test_a_deletion_that_hangs_delays_no_backup(
    scheduler: BackupPortDriver, server: FileServer
) -> None:
    first = scheduler.back_up()
    server.faults.stall_deleting = True
    scheduler.port.submit(DeleteBackup(name=first.name))
    second = scheduler.back_up()
    server.faults.heal()
    assert isinstance(scheduler.next_event(), CommandDone)
    assert scheduler.catalogue().backups == (second,)


def test_a_truncated_backup_fails_verification_and_the_next_backup_succeeds(
    scheduler: BackupPortDriver, server: FileServer
) -> None:
    good = scheduler.back_up()
    server.faults.truncate_to = 1000
    prepared = scheduler.prepare_upload()
    tags = send(prepared.way, SNAPSHOT)
    assert "damaged" in scheduler.assert_fails(verify_command(prepared, tags))
    assert scheduler.catalogue().backups == (good,)
    scheduler.execute(AbandonBackup(name=prepared.name, way=prepared.way))
    assert not list(server.folder.glob(f"*{prepared.name}.db"))
    server.faults.truncate_to = -1
    scheduler.now += 60.0
    assert scheduler.catalogue().backups == (good,)
    newer = scheduler.back_up()
    assert scheduler.catalogue().backups == (newer, good)


def test_change_log_files_marked_as_suspect_are_not_listed(scheduler):
    """The mark covers the cluster's log after revision 4, so it hides the file at revision 5.

    It does so although the file is in the folder of another backup than the one that it names.
    """
    first = scheduler.back_up()
    scheduler.now += 60
    damaged = scheduler.prepare_upload()
    log = ChangeLog(target_of(scheduler.place))
    extent = Extent(after=5, last=5, since=1.0, until=2.0)
    log.write(damaged.name, Segment(cluster_id=first.cluster_id, extent=extent))
    assert log.extents(damaged.name) == (extent,)
    suspect = SuspectLog(cluster_id=first.cluster_id, after=4, since=0.0)
    scheduler.execute(MarkSuspectLog(suspect=suspect, backups=(first.name,)))
    assert log.extents(damaged.name) == ()


def test_verification_fails_if_nothing_was_uploaded(scheduler: BackupPortDriver) -> None:
    prepared = scheduler.prepare_upload()
    assert "404" in scheduler.assert_fails(verify_command(prepared, ("tag",)))
    assert scheduler.catalogue().backups == ()


def test_cancelling_a_backup_that_is_already_complete_does_not_delete_it(
    scheduler: BackupPortDriver,
) -> None:
    """The commit may succeed after the core has stopped waiting for it."""
    prepared = scheduler.prepare_upload()
    verified = scheduler.execute(verify_command(prepared, send(prepared.way, SNAPSHOT)))
    assert isinstance(verified, BackupVerified)
    scheduler.execute(AbandonBackup(name=prepared.name, way=prepared.way))
    assert scheduler.catalogue().backups == (verified.manifest,)


def test_a_backup_succeeds_after_an_earlier_failure_to_open_the_backup_storage(
    scheduler: BackupPortDriver,
) -> None:
    """While `unreachable` is set, opening the target raises TargetFailed("no credentials")."""
    scheduler.unreachable = True
    assert scheduler.assert_fails(PREPARE) == "no credentials"
    scheduler.unreachable = False
    assert scheduler.back_up().cluster == CLUSTER


def test_backup_operations_fail_with_401_if_the_storage_credentials_are_wrong(
    scheduler: BackupPortDriver,
) -> None:
    """`assert_fails` also checks that the error does not contain the secret."""
    scheduler.place = evolve(scheduler.place, secrets=("Bearer planted-wrong",))
    for command in (ReadCatalogue(), PREPARE, DeleteBackup(name="x")):
        assert "refused with 401" in scheduler.assert_fails(command)


def test_the_backup_adapter_rejects_commands_after_it_is_closed(
    scheduler: BackupPortDriver,
) -> None:
    scheduler.port.close()
    assert scheduler.assert_fails(PREPARE) == "the scheduler is closing"
