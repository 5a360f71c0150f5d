"""Encrypted backups from an executor's upload to its download, at every kind of target."""

import contextlib
import hashlib
import json
import queue
import socket
import threading
from collections.abc import Iterator
from pathlib import Path

import pytest
from attrs import evolve, frozen
from starlette.applications import Starlette

from etcdmesos.adapters.backups import age, upload
from etcdmesos.adapters.backups.forwarding import ForwardingBackupPort
from etcdmesos.adapters.backups.repository import BackupRepository
from etcdmesos.adapters.backups.target import Target
from etcdmesos.adapters.backups.targets import s3
from etcdmesos.adapters.backups.targets.directory import DirectoryTarget
from etcdmesos.adapters.certificates.authority import self_signed_identity
from etcdmesos.adapters.http.artifacts import Relay
from etcdmesos.adapters.http.client import RequestFailed
from etcdmesos.adapters.http.connection import ClientTimeouts
from etcdmesos.adapters.http.intake import Intake
from etcdmesos.adapters.http.pinned import pin_certificate
from etcdmesos.adapters.http.server import API_TIMEOUTS, HttpServer
from etcdmesos.adapters.restore.port import RestorePort, Tools
from etcdmesos.adapters.restore.snapshots import Snapshots
from etcdmesos.backups.manifest import Manifest
from etcdmesos.cluster.state.commands import AbandonBackup, PrepareUpload, VerifyBackup
from etcdmesos.cluster.state.events import BackupDamaged, BackupVerified, UploadPrepared
from etcdmesos.statemachine.step import CommandDone, CommandFailed, Event
from tests.adapters.backups.manifests import NOW, ORIGIN, manifest_for
from tests.adapters.backups.peers import TOKEN, UPLOAD_TOKEN, file_server
from tests.adapters.backups.places import (
    CLUSTER,
    LIMITS,
    PLACES,
    access,
    read_file,
    snapshot_like,
    target_of,
)
from tests.adapters.restore.restore_harness import (
    BackupCreator,
    PortDriver,
    download,
    fetch_command,
)
from tests.support.age_keys import Key

pytestmark = pytest.mark.real

KEY, SECOND_KEY, WRONG_KEY = Key.new(), Key.new(), Key.new()
SNAPSHOT = snapshot_like(700_000)
PLAINTEXT = SNAPSHOT[:16]


@frozen
class EncryptingScheduler:
    """A scheduler's backup and restore ports.  A test may change `private_keys`."""

    backup_port: PortDriver
    restore_port: PortDriver
    private_keys: list[str]
    port: int

    def prepare(self, size: int = len(SNAPSHOT), seconds: float = 60.0) -> UploadPrepared:
        command = PrepareUpload(
            origin=ORIGIN,
            generation=1,
            epoch=1,
            size=size,
            seconds=seconds,
            public_keys=(KEY.public, SECOND_KEY.public),
        )
        prepared = self.backup_port.execute(command)
        assert isinstance(prepared, UploadPrepared), prepared
        return prepared

    def verify(self, prepared: UploadPrepared, sent: bytes = SNAPSHOT) -> Event:
        manifest = manifest_for(prepared.name, sent, revision=9)
        return self.backup_port.execute(
            VerifyBackup(manifest=manifest, way=prepared.way, tags=("",), seconds=60.0)
        )

    def back_up(self, sent: bytes = SNAPSHOT) -> Manifest:
        prepared = self.prepare(len(sent))
        upload_snapshot(prepared, sent)
        verified = self.verify(prepared, sent)
        assert isinstance(verified, BackupVerified), verified
        return verified.manifest

    def abandon(self, prepared: UploadPrepared) -> None:
        command = AbandonBackup(name=prepared.name, way=prepared.way)
        assert self.backup_port.execute(command) == CommandDone(command=command)

    def restore(self, sandbox: Path) -> bytes:
        """Download the latest backup into `sandbox` as an executor does, and return its bytes."""
        published = self.restore_port.publish(self.restore_port.assert_restorable())
        return (sandbox / download(fetch_command(published), sandbox).path).read_bytes()


@contextlib.contextmanager
def encrypting_scheduler(
    target: Target, timeouts: ClientTimeouts = API_TIMEOUTS
) -> Iterator[EncryptingScheduler]:
    """Run both ports for `target`, with the HTTP server that executors connect to."""
    relay, intake, identity = Relay(), Intake(), self_signed_identity()
    app = Starlette(routes=[relay.route, intake.route])
    server = HttpServer(
        app, "127.0.0.1", 0, timeouts=timeouts, optional_tls=identity.server_context()
    )
    server.start()
    events, private_keys = queue.SimpleQueue[Event](), list[str]()
    target_options = {"opener": lambda: target, "cluster": CLUSTER}
    common = {
        "address": f"http://127.0.0.1:{server.port}",
        "certificate": identity.certificate,
    }
    keys = age.PrivateKeys(read=lambda: private_keys)
    tools = Tools(etcd=Path("/nonexistent"), restorer=None)
    backups = ForwardingBackupPort(events.put, intake=intake, **target_options, **common)
    snapshots = Snapshots(tools=tools, keys=keys, **target_options)
    restores = RestorePort(events.put, relay=relay, snapshots=snapshots, **common)
    with contextlib.closing(server), contextlib.closing(backups), contextlib.closing(restores):
        yield EncryptingScheduler(
            PortDriver(backups, events), PortDriver(restores, events), private_keys, server.port
        )


def upload_snapshot(prepared: UploadPrepared, sent: bytes = SNAPSHOT) -> None:
    upload.send(iter([sent]), len(sent), prepared.way, LIMITS)


def with_url(prepared: UploadPrepared, url: str) -> UploadPrepared:
    return evolve(prepared, way=evolve(prepared.way, parts=(url,)))


@pytest.fixture
def folder(tmp_path: Path) -> Target:
    return DirectoryTarget(tmp_path / CLUSTER)


@pytest.mark.parametrize("kind", sorted(PLACES))
def test_a_backup_encrypted_for_two_public_keys_is_restored_with_either_private_key(
    kind, tmp_path
) -> None:
    """`back_up` uploads SNAPSHOT through the scheduler, which encrypts it for KEY and SECOND_KEY.

    PLAINTEXT is the start of SNAPSHOT.  Format 2 marks the manifest of an encrypted backup.
    """
    with (
        PLACES[kind](tmp_path) as place,
        encrypting_scheduler(target := target_of(place)) as scheduler,
    ):
        manifest = scheduler.back_up()
        stored = read_file(target, f"{manifest.name}.db")
        assert stored.startswith(age.MAGIC)
        assert PLAINTEXT not in stored
        written = json.loads(read_file(target, f"{manifest.name}.json"))
        assert (written["format"], written["size"]) == (2, len(SNAPSHOT))
        assert written["encryption"] == {
            "recipients": [KEY.public, SECOND_KEY.public],
            "size": len(stored),
            "sha256": hashlib.sha256(stored).hexdigest(),
        }
        for key in (KEY, SECOND_KEY):
            scheduler.private_keys[:] = [WRONG_KEY.private, key.private]
            assert scheduler.restore(tmp_path) == SNAPSHOT


def test_a_large_backup_goes_to_s3_in_parts(tmp_path: Path) -> None:
    sent = snapshot_like(s3.SMALLEST_PARTS - 1)  # one part, and two when it is encrypted
    with PLACES["s3"](tmp_path) as place, encrypting_scheduler(target_of(place)) as scheduler:
        scheduler.back_up(sent)
        scheduler.private_keys.append(KEY.private)
        assert scheduler.restore(tmp_path) == sent


def test_a_missing_or_wrong_key_fails_without_marking_the_backup_damaged(
    folder: Target, tmp_path: Path
) -> None:
    """A backup that was marked as damaged would be skipped by -older."""
    with encrypting_scheduler(folder) as scheduler:
        manifest = scheduler.back_up()
        for private_keys in ([], [WRONG_KEY.private]):
            scheduler.private_keys[:] = private_keys
            failed = scheduler.restore_port.check_backup()
            assert isinstance(failed, CommandFailed)
            assert failed.reason.startswith(
                f"{manifest.name} is encrypted and needs a private key for"
            )
            assert KEY.public in failed.reason
    with pytest.raises(age.NoKey):
        BackupRepository(folder, CLUSTER, lambda: NOW).fetch(
            manifest, tmp_path / "x.db", seconds=60.0
        )
    assert not list(tmp_path.glob("*x.db*"))


def test_an_unencrypted_backup_still_restores(folder: Target, tmp_path: Path) -> None:
    """BackupCreator stores a plain backup (manifest format 1).

    The scheduler has no private key.
    """
    manifest = BackupCreator(folder).add(SNAPSHOT)
    assert json.loads(read_file(folder, f"{manifest.name}.json"))["format"] == 1
    with encrypting_scheduler(folder) as scheduler:
        assert scheduler.restore(tmp_path) == SNAPSHOT


@pytest.mark.parametrize("at", [3, 40, 300_000])
def test_a_changed_byte_marks_the_backup_damaged(folder: Target, tmp_path: Path, at: int) -> None:
    """The offsets are in the age file's first line, in its list of recipients, and in its data."""
    with encrypting_scheduler(folder) as scheduler:
        manifest = scheduler.back_up()
        stored = bytearray(read_file(folder, f"{manifest.name}.db"))
        stored[at] ^= 1
        (tmp_path / CLUSTER / f"{manifest.name}.db").write_bytes(stored)
        scheduler.private_keys.append(KEY.private)
        event = scheduler.restore_port.check_backup()
        assert isinstance(event, BackupDamaged)
        assert (event.name, event.reason) == (manifest.name, "is damaged: it cannot be decrypted")


@pytest.mark.parametrize(
    ("fault", "value", "reason"),
    [
        ("refuse", 507, "at {server}: the target rejected the upload with 507"),
        ("truncate_to", 1000, "1000 bytes"),
    ],
)
def test_a_backup_that_the_storage_rejects_or_truncates_fails_and_is_not_listed(
    fault, value, reason, tmp_path
):
    """The executor uploads to the scheduler, which encrypts the data and forwards it to storage.

    So a fault of the storage shows only when the backup is verified.
    """
    sent = snapshot_like(20_000_000)  # more than the sockets hold
    with file_server(tmp_path) as server:
        target = target_of(access(f"{server.url}/etcd", TOKEN, UPLOAD_TOKEN))
        setattr(server.faults, fault, value)
        with encrypting_scheduler(target) as scheduler:
            prepared = scheduler.prepare(len(sent))
            upload_snapshot(prepared, sent)
            failed = scheduler.verify(prepared, sent)
            assert isinstance(failed, CommandFailed)
            assert reason.format(server=server.url.removeprefix("http://")) in failed.reason
            assert BackupRepository(target, CLUSTER, lambda: NOW).catalogue().backups == ()


def test_a_snapshot_changed_in_transit_fails_verification(folder: Target) -> None:
    """After encryption, the change could only be detected with the private key.

    `verify` expects SNAPSHOT, but other bytes were uploaded.
    """
    with encrypting_scheduler(folder) as scheduler:
        prepared = scheduler.prepare()
        upload_snapshot(prepared, snapshot_like(len(SNAPSHOT) - 1))
        assert "damaged on its way to the scheduler" in scheduler.verify(prepared).reason
        scheduler.abandon(prepared)
        assert folder.files() == ()


def test_an_interrupted_upload_leaves_no_file_in_the_backup_storage(folder: Target) -> None:
    """The upload announces twice as many bytes as it has, so it breaks off halfway."""
    with encrypting_scheduler(folder) as scheduler:
        prepared = scheduler.prepare()
        with pytest.raises(upload.UploadFailed):
            upload.send(iter([SNAPSHOT]), 2 * len(SNAPSHOT), prepared.way, LIMITS)
        assert "the connection to the executor was lost" in scheduler.verify(prepared).reason
        assert folder.files() == ()


def test_an_upload_url_is_rejected_once_replaced_used_or_expired(folder: Target) -> None:
    """Preparing an upload invalidates the previous URL.  `seconds` is the lifetime of a URL."""
    small = snapshot_like(100)
    with encrypting_scheduler(folder) as scheduler:
        replaced, used = scheduler.prepare(), scheduler.prepare()
        with pytest.raises(upload.UploadFailed, match="404"):
            upload_snapshot(replaced, small)
        upload_snapshot(used, small)
        with pytest.raises(upload.UploadFailed, match="404"):
            upload_snapshot(used, small)
        with pytest.raises(upload.UploadFailed, match="404"):
            upload_snapshot(scheduler.prepare(seconds=0.0), small)


def test_an_upload_may_take_longer_than_other_requests(folder: Target) -> None:
    """Other requests time out after 1 s.

    The upload pauses until an idle connection has timed out.
    """
    with encrypting_scheduler(folder, ClientTimeouts(request=1.0, stall=60.0)) as scheduler:

        def slow_blocks() -> Iterator[bytes]:
            yield SNAPSHOT[:1000]
            with socket.create_connection(("127.0.0.1", scheduler.port)) as silent:
                assert silent.recv(1) == b""  # this newer connection has already timed out
            yield SNAPSHOT[1000:]

        prepared = scheduler.prepare()
        upload.send(slow_blocks(), len(SNAPSHOT), prepared.way, LIMITS)
        assert isinstance(scheduler.verify(prepared), BackupVerified)


@contextlib.contextmanager
def record_traffic(port: int) -> Iterator[tuple[int, bytearray]]:
    """Forward one connection to `port`.  Yield the listening port and all bytes that pass."""
    traffic = bytearray()

    def copy(source: socket.socket, destination: socket.socket) -> None:
        with contextlib.suppress(OSError):
            while data := source.recv(65536):
                traffic.extend(data)
                destination.sendall(data)
            destination.shutdown(socket.SHUT_WR)

    def forward() -> None:
        with (
            listener.accept()[0] as client,
            socket.create_connection(("127.0.0.1", port)) as server,
        ):
            back = threading.Thread(target=copy, args=(server, client))
            back.start()
            copy(client, server)
            back.join()

    with socket.create_server(("127.0.0.1", 0)) as listener:
        forwarding = threading.Thread(target=forward, daemon=True)
        forwarding.start()
        yield listener.getsockname()[1], traffic
        forwarding.join()


def test_no_plaintext_passes_between_executor_and_scheduler(folder: Target, tmp_path: Path) -> None:
    """The upload and the download of SNAPSHOT go through a TCP relay that records every byte.

    PLAINTEXT is a pattern that repeats throughout SNAPSHOT.
    """
    with encrypting_scheduler(folder) as scheduler:
        prepared = scheduler.prepare()
        with record_traffic(scheduler.port) as (port, uploaded):
            upload_snapshot(
                with_url(
                    prepared, prepared.way.parts[0].replace(f":{scheduler.port}/", f":{port}/")
                )
            )
        assert isinstance(scheduler.verify(prepared), BackupVerified)
        scheduler.private_keys.append(KEY.private)
        published = scheduler.restore_port.publish(scheduler.restore_port.assert_restorable())
        with record_traffic(scheduler.port) as (port, downloaded):
            download(
                fetch_command(
                    published, url=published.url.replace(f":{scheduler.port}/", f":{port}/")
                ),
                tmp_path,
            )
    for traffic in (uploaded, downloaded):
        assert len(traffic) > len(SNAPSHOT)
        assert PLAINTEXT not in traffic


def test_an_upload_fails_if_the_tls_certificate_differs_from_the_one_pinned_in_its_url(
    folder: Target,
) -> None:
    with encrypting_scheduler(folder) as scheduler:
        prepared = scheduler.prepare()
        url = pin_certificate(
            prepared.way.parts[0].partition("#")[0], self_signed_identity().certificate
        )
        with pytest.raises(RequestFailed, match="certificate is not trusted"):
            upload_snapshot(with_url(prepared, url))
