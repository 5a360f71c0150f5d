"""Streaming a real etcd's snapshots to every kind of target, including targets that fail."""

import base64
import hashlib
import os
import queue
import signal
import subprocess
import threading
from collections.abc import Iterator
from compression import zstd
from pathlib import Path

import pytest
from attrs import evolve

from etcdmesos.adapters.backups.compressed import Undecodable, decompress_if_compressed
from etcdmesos.adapters.backups.target import Target
from etcdmesos.adapters.backups.upload import BackupUpload, send
from etcdmesos.adapters.etcd.gateway import Gateway
from etcdmesos.adapters.etcd.user import EtcdUser
from etcdmesos.adapters.etcd_files.snapshot_hash import SnapshotHash
from etcdmesos.adapters.http.client import Limits
from etcdmesos.etcd.members import Alarm
from etcdmesos.executor.commands import SendBackup, StopBackup
from etcdmesos.executor.events import BackupMoved, BackupSent, CommandFailed
from etcdmesos.protocol.orders import Kept, Means, UploadTarget
from etcdmesos.statemachine.step import Event
from tests.adapters.backups.peers import TOKEN, UPLOAD_TOKEN, FileServer, file_server
from tests.adapters.backups.places import PLACES, access, snapshot_like, target_of
from tests.adapters.etcd.peers import post
from tests.support.free_ports import free_port
from tests.support.real_etcd import VERSIONS, EtcdCluster, binary, enable_users, etcd_cluster

NAME = "20261122T204500Z-0a0b0c0d-g1-e4"
FILE = NAME + ".db"
VALUES = 8
TIMEOUT = 60.0


def read_back(target) -> SnapshotHash:
    content = SnapshotHash()
    with target.read(FILE, seconds=TIMEOUT) as blocks:
        for block in decompress_if_compressed(blocks, 1 << 30):
            content.update(block)
    assert content.is_intact
    return content


@pytest.fixture(scope="module", params=VERSIONS)
def etcd(
    request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory
) -> Iterator[EtcdCluster]:
    """Yield a one-member cluster with a few MiB of data."""
    with etcd_cluster(request.param, 1, tmp_path_factory.mktemp("etcd") / "e") as cluster:
        value = base64.b64encode(os.urandom(512 * 1024)).decode()
        for n in range(VALUES):
            key = base64.b64encode(b"key-%d" % n).decode()
            post(cluster.members[0].client_url, "/v3/kv/put", {"key": key, "value": value})
        yield cluster


class Uploader:
    """An executor's upload adapter and the events that it emits."""

    def __init__(self, sandbox: Path) -> None:
        self.sandbox = sandbox
        self.events: queue.SimpleQueue[Event] = queue.SimpleQueue()
        self.port = BackupUpload(self.events.put, sandbox=sandbox)

    def send(
        self, etcd: EtcdCluster, upload: UploadTarget, name: str = NAME, **limits: float
    ) -> None:
        command = SendBackup(
            name=name,
            client_url=etcd.members[0].client_url,
            way=upload,
            seconds=limits.get("seconds", TIMEOUT),
            idle_seconds=limits.get("idle_seconds", TIMEOUT),
        )
        self.port.submit(command)

    def next_result(self) -> Event:
        """Wait for the next event that is not a progress report, and return it."""
        while True:
            event = self.events.get(timeout=TIMEOUT)
            if not isinstance(event, BackupMoved):
                return event

    def assert_failed(self) -> str:
        """Assert that the upload fails with one line that has no secret, and return that line."""
        event = self.next_result()
        assert isinstance(event, CommandFailed), event
        assert "\n" not in event.reason
        assert "planted" not in event.reason
        return event.reason


@pytest.fixture
def uploader(tmp_path: Path) -> Iterator[Uploader]:
    uploader = Uploader(tmp_path)
    yield uploader
    uploader.port.close()


@pytest.fixture
def server(tmp_path: Path) -> Iterator[FileServer]:
    with file_server(tmp_path / "server") as server:
        yield server


def prepare_upload(server: FileServer) -> tuple[Target, UploadTarget]:
    """Return a target on `server`, and a prepared upload of FILE to it."""
    target = target_of(access(f"{server.url}/planted-path", TOKEN, UPLOAD_TOKEN))
    return target, target.prepare_upload(FILE, size=1, seconds=60.0)


# Successful uploads


@pytest.mark.real
@pytest.mark.parametrize("kind", sorted(PLACES))
def test_etcds_own_tool_accepts_the_uploaded_snapshot(
    kind: str, etcd: EtcdCluster, uploader: Uploader, tmp_path: Path
) -> None:
    """The snapshot has the last revision, and the reported size and hash.

    The fixture has put VALUES values of 512 KiB into a new etcd, which starts at revision 1.
    """
    with PLACES[kind](tmp_path / "place") as place:
        target = target_of(place)
        upload = target.prepare_upload(FILE, size=VALUES << 19, seconds=60.0)
        uploader.send(etcd, upload)
        sent = uploader.next_result()
        assert isinstance(sent, BackupSent), sent
        assert sent.revision == VALUES + 1
        target.finish(FILE, upload, sent.tags)
        content = read_back(target)
        assert (content.size, content.sha256) == (sent.size, sent.sha256)
        with target.read(FILE, seconds=TIMEOUT) as blocks:
            (tmp_path / "snapshot.db").write_bytes(zstd.decompress(b"".join(blocks)))
    tool = "etcdctl" if etcd.version.startswith("3.4") else "etcdutl"
    output = subprocess.check_output(
        [binary(etcd.version, tool), "snapshot", "status", tmp_path / "snapshot.db"],
        text=True,
        env={"ETCDCTL_API": "3"},
    )
    assert f", {VALUES + 1}, " in output


@pytest.mark.real
@pytest.mark.parametrize("version", VERSIONS)
def test_a_lagging_member_catches_up_before_its_snapshot(
    version: str, uploader: Uploader, server: FileServer, tmp_path: Path
) -> None:
    """The follower is frozen during VALUES puts, but its snapshot must have the last revision.

    This works with authentication, and under a CORRUPT alarm, when etcd refuses every read.
    """
    with etcd_cluster(version, 3, tmp_path / "e") as cluster:
        leader = cluster.leading()
        follower = next(member for member in cluster.members if member is not leader)
        enable_users(version, leader.client_url, "root:secret")
        root = Gateway(leader.client_url, TIMEOUT, user=EtcdUser(lambda: ("root", "secret")))
        token, _ = Gateway(follower.client_url, TIMEOUT).authenticate("root", "secret")
        command = SendBackup(
            name=NAME,
            client_url=follower.client_url,
            way=prepare_upload(server)[1],
            seconds=TIMEOUT,
            idle_seconds=TIMEOUT,
            user_token=token,
        )

        def sent_revision() -> int:
            sent = uploader.next_result()
            assert isinstance(sent, BackupSent), sent
            return sent.revision

        follower.signal(signal.SIGSTOP)
        for _ in range(VALUES):
            root.call("/v3/kv/put", {"key": "AAAA", "value": "A" * 2**20})
        uploader.port.submit(command)
        follower.signal(signal.SIGCONT)
        assert sent_revision() == VALUES + 1

        root.raise_alarm(Alarm(member_id=leader.member_id(), kind="CORRUPT"))
        uploader.port.submit(command)
        assert sent_revision() == VALUES + 1


@pytest.mark.real
def test_parts_have_the_size_that_the_upload_target_specifies(
    etcd: EtcdCluster, uploader: Uploader, server: FileServer
) -> None:
    """Only the necessary parts are used.

    Their number varies, because etcd's file also has free pages.
    """
    _, upload = prepare_upload(server)
    parts = tuple(f"{upload.parts[0]}.{n:02}.db" for n in range(64))
    uploader.send(etcd, evolve(upload, parts=parts, part_bytes=1 << 20))
    sent = uploader.next_result()
    assert isinstance(sent, BackupSent), sent
    sizes = [size for name, size in sorted(server.stored().items()) if name.startswith(NAME)]
    parts = sorted(path for path in server.folder.iterdir() if NAME in path.name)
    assert len(zstd.decompress(b"".join(map(Path.read_bytes, parts)))) == sent.size
    assert set(sizes[:-1]) == {1 << 20}
    assert len(sizes) == len(sent.tags) == -(-sum(sizes) // (1 << 20))


# Failed uploads


@pytest.mark.real
@pytest.mark.parametrize(
    ("fault", "amount", "reason"),
    [
        ("refuse", 403, "rejected the upload with 403"),
        ("refuse", 503, "rejected the upload with 503"),
        ("cut_after", 1 << 20, "cut"),
        ("full_after", 1 << 20, "rejected the upload with 507"),
        ("stall_after", 1 << 20, "no data was transferred for 3 s"),
    ],
)
def test_an_upload_fails_on_a_storage_fault_and_succeeds_once_the_storage_recovers(
    etcd: EtcdCluster, uploader: Uploader, server: FileServer, fault: str, amount: int, reason: str
) -> None:
    """`amount` is the HTTP status for "refuse", and otherwise the bytes before the fault."""
    target, upload = prepare_upload(server)
    setattr(server.faults, fault, amount)
    uploader.send(etcd, upload, idle_seconds=3.0 if fault == "stall_after" else TIMEOUT)
    message = uploader.assert_failed()
    assert reason in message
    assert FILE not in server.stored()
    target.abandon(FILE, upload)
    # These values turn the fault off.
    setattr(server.faults, fault, 0 if fault == "refuse" else -1)
    _, upload = prepare_upload(server)
    uploader.send(etcd, upload)
    assert isinstance(uploader.next_result(), BackupSent)
    read_back(target)


def test_the_response_to_a_large_upload_may_exceed_the_idle_timeout(server: FileServer) -> None:
    """Some servers first copy the whole file to another disk or store.

    The idle timeout grows with the size, so 80 MiB may wait 2 s despite a limit of 1 s.
    """
    _, upload = prepare_upload(server)
    server.faults.response_delay = 2.0
    size = 80 * 1024 * 1024
    blocks = iter([bytes(1024 * 1024)] * (size // (1024 * 1024)))
    send(blocks, size, upload, Limits(idle=1.0, total=TIMEOUT))
    assert FILE in server.stored()


@pytest.mark.real
def test_reading_back_detects_a_silently_truncated_upload(
    etcd: EtcdCluster, uploader: Uploader, server: FileServer
) -> None:
    target, upload = prepare_upload(server)
    server.faults.truncate_to = 1 << 20
    uploader.send(etcd, upload)
    assert isinstance(uploader.next_result(), BackupSent)
    with pytest.raises(Undecodable, match="damaged"):
        read_back(target)


@pytest.mark.real
def test_a_stalled_upload_blocks_a_second_upload_and_can_be_stopped(
    etcd: EtcdCluster, uploader: Uploader, server: FileServer
) -> None:
    _, upload = prepare_upload(server)
    server.faults.stall_after = 1 << 20
    uploader.send(etcd, upload, idle_seconds=TIMEOUT)
    assert isinstance(uploader.events.get(timeout=TIMEOUT), BackupMoved)
    uploader.send(etcd, upload, name="another")
    assert "an earlier backup" in uploader.assert_failed()
    uploader.port.submit(StopBackup(name=NAME))
    # Skip the result of StopBackup.  The stopped upload then reports its failure.
    uploader.next_result()
    assert uploader.assert_failed()
    assert FILE not in server.stored()


@pytest.mark.real
def test_a_snapshot_too_large_for_the_target_is_not_sent(
    etcd: EtcdCluster, uploader: Uploader, server: FileServer
) -> None:
    """The upload has a single part, so the target accepts only 1,000 bytes."""
    _, upload = prepare_upload(server)
    uploader.send(etcd, evolve(upload, part_bytes=1000))
    assert "more than the target accepts" in uploader.assert_failed()
    assert not [request for request in server.requests if FILE in request]


@pytest.mark.real
def test_upload_to_a_missing_folder_fails_and_names_the_folder(
    etcd: EtcdCluster, uploader: Uploader
) -> None:
    upload = UploadTarget(means=Means.FILE, parts=("/proc/nobody/x.db",), part_bytes=1 << 40)
    uploader.send(etcd, upload)
    assert "writing to /proc/nobody: no such file or directory" in uploader.assert_failed()


@pytest.mark.real
def test_upload_to_a_closed_port_fails_with_connection_refused(
    etcd: EtcdCluster, uploader: Uploader
) -> None:
    url = f"http://127.0.0.1:{free_port()}/planted?planted"
    uploader.send(etcd, UploadTarget(means=Means.PUT, parts=(url,), part_bytes=1 << 40))
    assert "connection refused" in uploader.assert_failed()


# A snapshot that is saved in the sandbox


def save_in_sandbox(uploader: Uploader, content: bytes) -> Kept:
    """Save `content` as a snapshot in the sandbox, and return its description."""
    folder = uploader.sandbox / "reseed" / "2"
    folder.mkdir(parents=True)
    (folder / "snapshot.db").write_bytes(content)
    digest = hashlib.sha256(content).hexdigest()
    return Kept(path="reseed/2/snapshot.db", sha256=digest, revision=7, term=3)


def send_saved(uploader: Uploader, upload: UploadTarget, kept: Kept) -> None:
    closed_url = f"http://127.0.0.1:{free_port()}"
    uploader.port.submit(
        SendBackup(
            name=NAME,
            client_url=closed_url,
            way=upload,
            seconds=TIMEOUT,
            idle_seconds=5.0,
            kept=kept,
        )
    )


def test_a_snapshot_saved_in_the_sandbox_is_uploaded_without_a_running_etcd(
    uploader: Uploader, server: FileServer
) -> None:
    """`save_in_sandbox` describes the file as revision 7, term 3.  etcd's URL is a closed port."""
    target, upload = prepare_upload(server)
    kept = save_in_sandbox(uploader, snapshot_like(1_000_000))
    send_saved(uploader, upload, kept)
    sent = uploader.next_result()
    assert isinstance(sent, BackupSent), sent
    assert (sent.size, sent.sha256, sent.revision, sent.term) == (1_000_000, kept.sha256, 7, 3)
    content = read_back(target)
    assert (content.size, content.sha256) == (sent.size, sent.sha256)


def test_the_upload_of_a_saved_snapshot_is_aborted_if_the_file_has_changed(
    uploader: Uploader, server: FileServer
) -> None:
    _, upload = prepare_upload(server)
    kept = save_in_sandbox(uploader, snapshot_like(1_000_000))
    (uploader.sandbox / kept.path).write_bytes(snapshot_like(1_000_000)[:-1] + b"!")
    send_saved(uploader, upload, kept)
    assert "its SHA-256 is now" in uploader.assert_failed()
    assert FILE not in server.stored()


def test_the_upload_of_a_saved_snapshot_fails_if_the_file_is_missing(
    uploader: Uploader, server: FileServer
) -> None:
    _, upload = prepare_upload(server)
    kept = save_in_sandbox(uploader, snapshot_like(1000))
    (uploader.sandbox / kept.path).unlink()
    send_saved(uploader, upload, kept)
    assert "snapshot.db cannot be read: No such file or directory" in uploader.assert_failed()


@pytest.mark.real
def test_upload_waits_for_a_busy_member(
    etcd: EtcdCluster, uploader: Uploader, server: FileServer
) -> None:
    """The member's status may take as long as any other part of the transfer."""
    member = etcd.members[0]
    member.signal(signal.SIGSTOP)
    pause = threading.Timer(3.0, member.signal, [signal.SIGCONT])
    pause.start()
    uploader.send(etcd, prepare_upload(server)[1])
    pause.join()
    sent = uploader.next_result()
    assert isinstance(sent, BackupSent), sent


def test_nothing_is_uploaded_if_etcd_refuses_the_connection(
    uploader: Uploader, server: FileServer
) -> None:
    _, upload = prepare_upload(server)
    uploader.port.submit(
        SendBackup(
            name=NAME,
            client_url=f"http://127.0.0.1:{free_port()}",
            way=upload,
            seconds=5.0,
            idle_seconds=1.0,
        )
    )
    assert uploader.assert_failed() == "connection refused"
    assert not [request for request in server.requests if FILE in request]
