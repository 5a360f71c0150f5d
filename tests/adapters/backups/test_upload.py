"""Streaming a real etcd's snapshots to every kind of target, including targets that fail."""

from __future__ import annotations

import base64
import hashlib
import os
import queue
import signal
import subprocess
import threading
from collections.abc import Iterator
from pathlib import Path

import pytest
from attrs import evolve

from etcdmesos.adapters.backups.repository import BackupRepository
from etcdmesos.adapters.backups.target import Target, TargetFailed
from etcdmesos.adapters.backups.upload import BackupUpload, send
from etcdmesos.adapters.etcd.gateway import Gateway
from etcdmesos.adapters.etcd.user import EtcdUser
from etcdmesos.adapters.http.client import Limits
from etcdmesos.etcd.members import Alarm
from etcdmesos.executor.commands import SendBackup, StopBackup
from etcdmesos.executor.events import BackupMoved, BackupSent, CommandFailed
from etcdmesos.protocol.orders import Kept, Means, UploadTarget
from etcdmesos.statemachine.step import Event
from tests.adapters.backups.peers import TOKEN, UPLOAD_TOKEN, FileServer, file_server
from tests.adapters.backups.places import CLUSTER, PLACES, access, snapshot_like, target_of
from tests.adapters.etcd.peers import post
from tests.support.free_ports import free_port
from tests.support.real_etcd import VERSIONS, EtcdCluster, binary, enable_users, etcd_cluster

NAME = "20261122T204500Z-0a0b0c0d-g1-e4"
FILE = NAME + ".db"
VALUES = 8
WITHIN = 60.0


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


class Executor:
    """An executor's upload adapter and the events that it emits."""

    def __init__(self, sandbox: Path) -> None:
        self.sandbox = sandbox
        self.said: queue.SimpleQueue[Event] = queue.SimpleQueue()
        self.port = BackupUpload(self.said.put, sandbox=sandbox)

    def send(self, etcd: EtcdCluster, way: UploadTarget, name: str = NAME, **limits: float) -> None:
        command = SendBackup(
            name=name,
            client_url=etcd.members[0].client_url,
            way=way,
            seconds=limits.get("seconds", WITHIN),
            idle_seconds=limits.get("idle_seconds", WITHIN),
        )
        self.port.submit(command)

    def end(self) -> Event:
        """Wait for the next event that is not a progress report, and return it."""
        while True:
            event = self.said.get(timeout=WITHIN)
            if not isinstance(event, BackupMoved):
                return event

    def failure(self) -> str:
        event = self.end()
        assert isinstance(event, CommandFailed), event
        assert "\n" not in event.reason
        assert "planted" not in event.reason
        return event.reason


@pytest.fixture
def executor(tmp_path: Path) -> Iterator[Executor]:
    made = Executor(tmp_path)
    yield made
    made.port.close()


@pytest.fixture
def server(tmp_path: Path) -> Iterator[FileServer]:
    with file_server(tmp_path / "server") as server:
        yield server


def way_of(server: FileServer) -> tuple[Target, UploadTarget]:
    """Return a target on `server`, and a prepared upload of FILE to it."""
    target = target_of(access(f"{server.url}/planted-path", TOKEN, UPLOAD_TOKEN))
    return target, target.prepare_upload(FILE, size=1, seconds=60.0)


# Successful uploads


@pytest.mark.real
@pytest.mark.parametrize("kind", sorted(PLACES))
def test_etcds_own_tool_accepts_the_uploaded_snapshot(
    kind: str, etcd: EtcdCluster, executor: Executor, tmp_path: Path
) -> None:
    """The snapshot has the last revision, and the reported size and hash."""
    with PLACES[kind](tmp_path / "place") as place:
        target = target_of(place)
        way = target.prepare_upload(FILE, size=VALUES << 19, seconds=60.0)
        executor.send(etcd, way)
        sent = executor.end()
        assert isinstance(sent, BackupSent), sent
        assert sent.revision == VALUES + 1
        target.finish(FILE, way, sent.tags)
        content = BackupRepository(target, CLUSTER, lambda: 0.0).read_back(NAME, seconds=WITHIN)
        assert (content.size, content.sha256) == (sent.size, sent.sha256)
        with target.read(FILE, seconds=WITHIN) as blocks:
            (tmp_path / "snapshot.db").write_bytes(b"".join(blocks))
    tool = "etcdctl" if etcd.version.startswith("3.4") else "etcdutl"
    said = subprocess.check_output(
        [binary(etcd.version, tool), "snapshot", "status", tmp_path / "snapshot.db"],
        text=True,
        env={"ETCDCTL_API": "3"},
    )
    assert f", {VALUES + 1}, " in said


@pytest.mark.real
@pytest.mark.parametrize("version", VERSIONS)
def test_a_lagging_member_catches_up_before_its_snapshot(
    version: str, executor: Executor, server: FileServer, tmp_path: Path
) -> None:
    """The cluster has users, and later an alarm under which etcd refuses every read."""
    with etcd_cluster(version, 3, tmp_path / "e") as cluster:
        leader = cluster.leading()
        follower = next(member for member in cluster.members if member is not leader)
        enable_users(version, leader.client_url, "root:secret")
        root = Gateway(leader.client_url, WITHIN, user=EtcdUser(lambda: ("root", "secret")))
        token, _ = Gateway(follower.client_url, WITHIN).authenticate("root", "secret")
        command = SendBackup(
            name=NAME,
            client_url=follower.client_url,
            way=way_of(server)[1],
            seconds=WITHIN,
            idle_seconds=WITHIN,
            user_token=token,
        )

        def sent_revision() -> int:
            sent = executor.end()
            assert isinstance(sent, BackupSent), sent
            return sent.revision

        follower.signal(signal.SIGSTOP)
        for _ in range(VALUES):
            root.call("/v3/kv/put", {"key": "AAAA", "value": "A" * 2**20})
        executor.port.submit(command)
        follower.signal(signal.SIGCONT)
        assert sent_revision() == VALUES + 1

        root.raise_alarm(Alarm(member_id=leader.member_id(), kind="CORRUPT"))
        executor.port.submit(command)
        assert sent_revision() == VALUES + 1


@pytest.mark.real
def test_parts_have_the_size_that_the_upload_target_specifies(
    etcd: EtcdCluster, executor: Executor, server: FileServer
) -> None:
    """Only the necessary parts are used.

    Their number varies, because etcd's file also has free pages.
    """
    _, one = way_of(server)
    parts = tuple(f"{one.parts[0]}.{n:02}.db" for n in range(64))
    executor.send(etcd, evolve(one, parts=parts, part_bytes=1 << 20))
    sent = executor.end()
    assert isinstance(sent, BackupSent), sent
    sizes = [size for name, size in sorted(server.stored().items()) if name.startswith(NAME)]
    assert sum(sizes) == sent.size
    assert set(sizes[:-1]) == {1 << 20}
    assert len(sizes) == len(sent.tags) == -(-sent.size // (1 << 20))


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
    etcd: EtcdCluster, executor: Executor, server: FileServer, fault: str, amount: int, reason: str
) -> None:
    target, way = way_of(server)
    setattr(server.faults, fault, amount)
    executor.send(etcd, way, idle_seconds=3.0 if fault == "stall_after" else WITHIN)
    said = executor.failure()
    assert reason in said
    assert FILE not in server.stored()
    target.abandon(FILE, way)
    setattr(server.faults, fault, 0 if fault == "refuse" else -1)
    _, way = way_of(server)
    executor.send(etcd, way)
    assert isinstance(executor.end(), BackupSent)
    BackupRepository(target, CLUSTER, lambda: 0.0).read_back(NAME, seconds=WITHIN)


def test_the_response_to_a_large_upload_may_exceed_the_idle_timeout(server: FileServer) -> None:
    """Some servers first copy the whole file to another disk or store."""
    _, way = way_of(server)
    server.faults.late = 2.0
    size = 80 * 1024 * 1024
    blocks = iter([bytes(1024 * 1024)] * (size // (1024 * 1024)))
    send(blocks, size, way, Limits(idle=1.0, total=WITHIN))
    assert FILE in server.stored()


@pytest.mark.real
def test_reading_back_detects_a_silently_truncated_upload(
    etcd: EtcdCluster, executor: Executor, server: FileServer
) -> None:
    target, way = way_of(server)
    server.faults.truncate_to = 1 << 20
    executor.send(etcd, way)
    assert isinstance(executor.end(), BackupSent)
    with pytest.raises(TargetFailed, match="damaged"):
        BackupRepository(target, CLUSTER, lambda: 0.0).read_back(NAME, seconds=WITHIN)


@pytest.mark.real
def test_a_stalled_upload_blocks_a_second_upload_and_can_be_stopped(
    etcd: EtcdCluster, executor: Executor, server: FileServer
) -> None:
    _, way = way_of(server)
    server.faults.stall_after = 1 << 20
    executor.send(etcd, way, idle_seconds=WITHIN)
    assert isinstance(executor.said.get(timeout=WITHIN), BackupMoved)
    executor.send(etcd, way, name="another")
    assert "an earlier backup" in executor.failure()
    executor.port.submit(StopBackup(name=NAME))
    executor.end()
    assert executor.failure()
    assert FILE not in server.stored()


@pytest.mark.real
def test_a_snapshot_too_large_for_the_target_is_not_sent(
    etcd: EtcdCluster, executor: Executor, server: FileServer
) -> None:
    _, way = way_of(server)
    executor.send(etcd, evolve(way, part_bytes=1000))
    assert "more than the target accepts" in executor.failure()
    assert not [request for request in server.requests if FILE in request]


@pytest.mark.real
def test_upload_to_a_missing_folder_fails_and_names_the_folder(
    etcd: EtcdCluster, executor: Executor
) -> None:
    way = UploadTarget(means=Means.FILE, parts=("/proc/nobody/x.db",), part_bytes=1 << 40)
    executor.send(etcd, way)
    assert "writing to /proc/nobody: no such file or directory" in executor.failure()


@pytest.mark.real
def test_upload_to_a_closed_port_fails_with_connection_refused(
    etcd: EtcdCluster, executor: Executor
) -> None:
    url = f"http://127.0.0.1:{free_port()}/planted?planted"
    executor.send(etcd, UploadTarget(means=Means.PUT, parts=(url,), part_bytes=1 << 40))
    assert "connection refused" in executor.failure()


# A snapshot that was kept


def keep(executor: Executor, content: bytes) -> Kept:
    """Save `content` as a snapshot in the sandbox, and return its description."""
    folder = executor.sandbox / "reseed" / "2"
    folder.mkdir(parents=True)
    (folder / "snapshot.db").write_bytes(content)
    digest = hashlib.sha256(content).hexdigest()
    return Kept(path="reseed/2/snapshot.db", sha256=digest, revision=7, term=3)


def send_kept(executor: Executor, way: UploadTarget, kept: Kept) -> None:
    nobody = f"http://127.0.0.1:{free_port()}"
    executor.port.submit(
        SendBackup(
            name=NAME, client_url=nobody, way=way, seconds=WITHIN, idle_seconds=5.0, kept=kept
        )
    )


def test_a_snapshot_saved_in_the_sandbox_is_uploaded_without_a_running_etcd(
    executor: Executor, server: FileServer
) -> None:
    target, way = way_of(server)
    kept = keep(executor, snapshot_like(1_000_000))
    send_kept(executor, way, kept)
    sent = executor.end()
    assert isinstance(sent, BackupSent), sent
    assert (sent.size, sent.sha256, sent.revision, sent.term) == (1_000_000, kept.sha256, 7, 3)
    content = BackupRepository(target, CLUSTER, lambda: 0.0).read_back(NAME, seconds=WITHIN)
    assert (content.size, content.sha256) == (sent.size, sent.sha256)


def test_the_upload_of_a_saved_snapshot_is_aborted_if_the_file_has_changed(
    executor: Executor, server: FileServer
) -> None:
    _, way = way_of(server)
    kept = keep(executor, snapshot_like(1_000_000))
    (executor.sandbox / kept.path).write_bytes(snapshot_like(1_000_000)[:-1] + b"!")
    send_kept(executor, way, kept)
    assert "its SHA-256 is now" in executor.failure()
    assert FILE not in server.stored()


def test_the_upload_of_a_saved_snapshot_fails_if_the_file_is_missing(
    executor: Executor, server: FileServer
) -> None:
    _, way = way_of(server)
    kept = keep(executor, snapshot_like(1000))
    (executor.sandbox / kept.path).unlink()
    send_kept(executor, way, kept)
    assert "snapshot.db cannot be read: No such file or directory" in executor.failure()


@pytest.mark.real
def test_upload_waits_for_a_busy_member(
    etcd: EtcdCluster, executor: Executor, server: FileServer
) -> None:
    """Its status may take as long as any other part of the transfer."""
    member = etcd.members[0]
    member.signal(signal.SIGSTOP)
    pause = threading.Timer(3.0, member.signal, [signal.SIGCONT])
    pause.start()
    executor.send(etcd, way_of(server)[1])
    pause.join()
    sent = executor.end()
    assert isinstance(sent, BackupSent), sent


def test_nothing_is_uploaded_if_etcd_refuses_the_connection(
    executor: Executor, server: FileServer
) -> None:
    _, way = way_of(server)
    executor.port.submit(
        SendBackup(
            name=NAME,
            client_url=f"http://127.0.0.1:{free_port()}",
            way=way,
            seconds=5.0,
            idle_seconds=1.0,
        )
    )
    assert executor.failure() == "connection refused"
    assert not [request for request in server.requests if FILE in request]
