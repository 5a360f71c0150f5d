"""Encrypted backups from an executor's upload to its download, at every kind of target."""

from __future__ import annotations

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
from tests.adapters.backups.peers import TOKEN, UPLOAD_TOKEN, file_server
from tests.adapters.backups.places import CLUSTER, LIMITS, PLACES, access, snapshot_like, target_of
from tests.adapters.backups.test_targets import NOW, ORIGIN, content, manifest
from tests.adapters.restore.restore_harness import Backups, Scheduler, fetch_command, fetched
from tests.support.age_keys import Key

pytestmark = pytest.mark.real

KEY, SECOND, WRONG = Key.new(), Key.new(), Key.new()
SNAPSHOT = snapshot_like(700_000)
PLAINTEXT = SNAPSHOT[:16]


@frozen
class Stand:
    """A scheduler's backup and restore ports.  Change `private` to change its private keys."""

    backing_up: Scheduler
    restoring: Scheduler
    private: list[str]
    port: int

    def prepare(self, size: int = len(SNAPSHOT), seconds: float = 60.0) -> UploadPrepared:
        asked = PrepareUpload(
            origin=ORIGIN,
            generation=1,
            epoch=1,
            size=size,
            seconds=seconds,
            public_keys=(KEY.public, SECOND.public),
        )
        prepared = self.backing_up.asks(asked)
        assert isinstance(prepared, UploadPrepared), prepared
        return prepared

    def verify(self, prepared: UploadPrepared, sent: bytes = SNAPSHOT) -> Event:
        made = manifest(prepared.name, sent, revision=9)
        return self.backing_up.asks(
            VerifyBackup(manifest=made, way=prepared.way, tags=("",), seconds=60.0)
        )

    def back_up(self, sent: bytes = SNAPSHOT) -> Manifest:
        prepared = self.prepare(len(sent))
        send(prepared, sent)
        verified = self.verify(prepared, sent)
        assert isinstance(verified, BackupVerified), verified
        return verified.manifest

    def abandon(self, prepared: UploadPrepared) -> None:
        asked = AbandonBackup(name=prepared.name, way=prepared.way)
        assert self.backing_up.asks(asked) == CommandDone(command=asked)

    def restore(self, sandbox: Path) -> bytes:
        lent = self.restoring.publish(self.restoring.sound())
        return (sandbox / fetched(fetch_command(lent), sandbox).path).read_bytes()


@contextlib.contextmanager
def stand(target: Target, patience: ClientTimeouts = API_TIMEOUTS) -> Iterator[Stand]:
    """Run both ports for `target`, with the HTTP server that executors connect to."""
    relay, intake, identity = Relay(), Intake(), self_signed_identity()
    app = Starlette(routes=[relay.route, intake.route])
    server = HttpServer(
        app, "127.0.0.1", 0, timeouts=patience, optional_tls=identity.server_context()
    )
    server.start()
    said, private = queue.SimpleQueue[Event](), list[str]()
    place = {"opener": lambda: target, "cluster": CLUSTER}
    common = {
        "address": f"http://127.0.0.1:{server.port}",
        "certificate": identity.certificate,
    }
    keys = age.PrivateKeys(read=lambda: private)
    tools = Tools(etcd=Path("/nonexistent"), restorer=None)
    backups = ForwardingBackupPort(said.put, intake=intake, **place, **common)
    snapshots = Snapshots(tools=tools, keys=keys, **place)
    restores = RestorePort(said.put, relay=relay, snapshots=snapshots, **common)
    with contextlib.closing(server), contextlib.closing(backups), contextlib.closing(restores):
        yield Stand(Scheduler(backups, said), Scheduler(restores, said), private, server.port)


def send(prepared: UploadPrepared, sent: bytes = SNAPSHOT) -> None:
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
    with PLACES[kind](tmp_path) as place, stand(target := target_of(place)) as here:
        made = here.back_up()
        stored = content(target, f"{made.name}.db")
        assert stored.startswith(age.MAGIC)
        assert PLAINTEXT not in stored
        written = json.loads(content(target, f"{made.name}.json"))
        assert (written["format"], written["size"]) == (2, len(SNAPSHOT))
        assert written["encryption"] == {
            "recipients": [KEY.public, SECOND.public],
            "size": len(stored),
            "sha256": hashlib.sha256(stored).hexdigest(),
        }
        for key in (KEY, SECOND):
            here.private[:] = [WRONG.private, key.private]
            assert here.restore(tmp_path) == SNAPSHOT


def test_a_large_backup_goes_to_s3_in_parts(tmp_path: Path) -> None:
    sent = snapshot_like(s3.SMALLEST_PARTS - 1)  # one part, and two when it is encrypted
    with PLACES["s3"](tmp_path) as place, stand(target_of(place)) as here:
        here.back_up(sent)
        here.private.append(KEY.private)
        assert here.restore(tmp_path) == sent


def test_a_missing_or_wrong_key_fails_without_marking_the_backup_damaged(
    folder: Target, tmp_path: Path
) -> None:
    """-older skips damaged backups."""
    with stand(folder) as here:
        made = here.back_up()
        for private in ([], [WRONG.private]):
            here.private[:] = private
            failed = here.restoring.checks()
            assert isinstance(failed, CommandFailed)
            assert failed.reason.startswith(f"{made.name} is encrypted and needs a private key for")
            assert KEY.public in failed.reason
    with pytest.raises(age.NoKey):
        BackupRepository(folder, CLUSTER, lambda: NOW).fetch(made, tmp_path / "x.db", seconds=60.0)
    assert not list(tmp_path.glob("*x.db*"))


def test_an_unencrypted_backup_still_restores(folder: Target, tmp_path: Path) -> None:
    made = Backups(folder).add(SNAPSHOT)
    assert json.loads(content(folder, f"{made.name}.json"))["format"] == 1
    with stand(folder) as here:
        assert here.restore(tmp_path) == SNAPSHOT


@pytest.mark.parametrize("at", [3, 40, 300_000])
def test_a_changed_byte_marks_the_backup_damaged(folder: Target, tmp_path: Path, at: int) -> None:
    with stand(folder) as here:
        made = here.back_up()
        stored = bytearray(content(folder, f"{made.name}.db"))
        stored[at] ^= 1
        (tmp_path / CLUSTER / f"{made.name}.db").write_bytes(stored)
        here.private.append(KEY.private)
        found = here.restoring.checks()
        assert isinstance(found, BackupDamaged)
        assert (found.name, found.reason) == (made.name, "is damaged: it cannot be decrypted")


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
    sent = snapshot_like(20_000_000)  # more than the sockets hold
    with file_server(tmp_path) as server:
        target = target_of(access(f"{server.url}/etcd", TOKEN, UPLOAD_TOKEN))
        setattr(server.faults, fault, value)
        with stand(target) as here:
            prepared = here.prepare(len(sent))
            send(prepared, sent)
            failed = here.verify(prepared, sent)
            assert isinstance(failed, CommandFailed)
            assert reason.format(server=server.url.removeprefix("http://")) in failed.reason
            assert BackupRepository(target, CLUSTER, lambda: NOW).catalogue().backups == ()


def test_a_snapshot_changed_in_transit_fails_verification(folder: Target) -> None:
    """After encryption, the change could only be detected with the private key."""
    with stand(folder) as here:
        prepared = here.prepare()
        send(prepared, snapshot_like(len(SNAPSHOT) - 1))
        assert "damaged on its way to the scheduler" in here.verify(prepared).reason
        here.abandon(prepared)
        assert folder.files() == ()


def test_an_interrupted_upload_leaves_no_file_in_the_backup_storage(folder: Target) -> None:
    with stand(folder) as here:
        prepared = here.prepare()
        with pytest.raises(upload.UploadFailed):
            upload.send(iter([SNAPSHOT]), 2 * len(SNAPSHOT), prepared.way, LIMITS)
        assert "the connection to the executor was lost" in here.verify(prepared).reason
        assert folder.files() == ()


def test_an_upload_url_is_rejected_once_replaced_used_or_expired(folder: Target) -> None:
    small = snapshot_like(100)
    with stand(folder) as here:
        replaced, used = here.prepare(), here.prepare()
        with pytest.raises(upload.UploadFailed, match="404"):
            send(replaced, small)
        send(used, small)
        with pytest.raises(upload.UploadFailed, match="404"):
            send(used, small)
        with pytest.raises(upload.UploadFailed, match="404"):
            send(here.prepare(seconds=0.0), small)


def test_an_upload_may_take_longer_than_other_requests(folder: Target) -> None:
    with stand(folder, ClientTimeouts(request=1.0, stall=60.0)) as here:

        def slowly() -> Iterator[bytes]:
            yield SNAPSHOT[:1000]
            with socket.create_connection(("127.0.0.1", here.port)) as silent:
                assert silent.recv(1) == b""  # this newer connection has already timed out
            yield SNAPSHOT[1000:]

        prepared = here.prepare()
        upload.send(slowly(), len(SNAPSHOT), prepared.way, LIMITS)
        assert isinstance(here.verify(prepared), BackupVerified)


@contextlib.contextmanager
def recorded(port: int) -> Iterator[tuple[int, bytearray]]:
    """Forward one connection to `port`.  Yield the listening port and all bytes that pass."""
    seen = bytearray()

    def copy(source: socket.socket, to: socket.socket) -> None:
        with contextlib.suppress(OSError):
            while data := source.recv(65536):
                seen.extend(data)
                to.sendall(data)
            to.shutdown(socket.SHUT_WR)

    def forward() -> None:
        with door.accept()[0] as client, socket.create_connection(("127.0.0.1", port)) as server:
            back = threading.Thread(target=copy, args=(server, client))
            back.start()
            copy(client, server)
            back.join()

    with socket.create_server(("127.0.0.1", 0)) as door:
        forwarding = threading.Thread(target=forward, daemon=True)
        forwarding.start()
        yield door.getsockname()[1], seen
        forwarding.join()


def test_no_plaintext_passes_between_executor_and_scheduler(folder: Target, tmp_path: Path) -> None:
    with stand(folder) as here:
        prepared = here.prepare()
        with recorded(here.port) as (port, up):
            send(with_url(prepared, prepared.way.parts[0].replace(f":{here.port}/", f":{port}/")))
        assert isinstance(here.verify(prepared), BackupVerified)
        here.private.append(KEY.private)
        lent = here.restoring.publish(here.restoring.sound())
        with recorded(here.port) as (port, down):
            fetched(
                fetch_command(lent, url=lent.url.replace(f":{here.port}/", f":{port}/")), tmp_path
            )
    for seen in (up, down):
        assert len(seen) > len(SNAPSHOT)
        assert PLAINTEXT not in seen


def test_an_upload_fails_if_the_tls_certificate_differs_from_the_one_pinned_in_its_url(
    folder: Target,
) -> None:
    with stand(folder) as here:
        prepared = here.prepare()
        url = pin_certificate(
            prepared.way.parts[0].partition("#")[0], self_signed_identity().certificate
        )
        with pytest.raises(RequestFailed, match="certificate is not trusted"):
            send(with_url(prepared, url))
