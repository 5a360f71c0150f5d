"""Tests of a reseed's steps in the sandbox, with each version of real etcd."""

import hashlib
import os
import shutil
import signal
import socket
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager, suppress
from functools import partial
from http.server import SimpleHTTPRequestHandler
from pathlib import Path

import pytest
from attrs import evolve

from etcdmesos.adapters.etcd.gateway import Gateway
from etcdmesos.adapters.etcd.http import Deadline, send_request
from etcdmesos.adapters.etcd_files.database import Database
from etcdmesos.adapters.etcd_files.snapshot_hash import SnapshotHash
from etcdmesos.adapters.sandbox import data_copy
from etcdmesos.adapters.sandbox.record import FILE, HELD_FILE, SandboxRecord
from etcdmesos.adapters.sandbox.reseed import Reseed
from etcdmesos.adapters.sandbox.revision import UnreadableDatabase, read_revision
from etcdmesos.adapters.sandbox.wal import UnreadableLog, read_log_end
from etcdmesos.etcd.buckets import LEASES
from etcdmesos.executor import events as ev
from etcdmesos.executor.commands import (
    SEED_HAS_WRITES,
    CancelWork,
    PutBack,
    ReadCopy,
    ReadLog,
    RemoveKept,
    SaveSnapshot,
)
from etcdmesos.executor.model import ExecutorRecord, Held
from etcdmesos.protocol.orders import Tool
from etcdmesos.protocol.seed_note import ReplacedData, SeedNote
from etcdmesos.statemachine.step import CommandFailed
from tests.adapters.etcd.peers import post
from tests.adapters.mesos.executor_events import Posted
from tests.adapters.sandbox.etcd_helpers import file_hashes, put_key
from tests.adapters.sandbox.reseed_commands import (
    ASIDE_DIRECTORY,
    DATA_DIRECTORY,
    PUT_BACK,
    RUN_COPY,
    restore_seed_command,
)
from tests.adapters.sandbox.wal_files import state_record, write_log
from tests.support.power_cut import durable_writes
from tests.support.quiet_server import QuietServer
from tests.support.real_etcd import (
    REQUEST_TIMEOUT,
    VERSIONS,
    EtcdProcess,
    binary,
    enable_users,
    etcd_cluster,
    etcdctl,
    wait_until_idle,
)
from tests.support.waiting import until

pytestmark = pytest.mark.real


def count_keys(url: str) -> int:
    return int(post(url, "/v3/kv/range", {"key": "AA==", "range_end": "AA=="}).get("count", 0))


@pytest.fixture(params=VERSIONS)
def version(request: pytest.FixtureRequest) -> str:
    return str(request.param)


@pytest.fixture
def posted() -> Posted:
    return Posted()


@pytest.fixture
def survivor(version: str, tmp_path: Path) -> Iterator[EtcdProcess]:
    """Yield the only survivor of three members.  It has 40 writes and no leader."""
    with etcd_cluster(version, 3, tmp_path) as cluster:
        member = cluster.members[0]
        for n in range(40):
            put_key(member.client_url, f"key-{n}")
        for other in cluster.members[1:]:
            other.kill()
        until(lambda: not member.status().leader, "the survivor knows no leader")
        yield member


@pytest.fixture
def reseed(version: str, posted: Posted, tmp_path: Path) -> Iterator[Reseed]:
    reseed = Reseed(posted, sandbox=tmp_path, binary=str(binary(version)))
    yield reseed
    reseed.close()


def stop(member: EtcdProcess) -> None:
    member.signal(signal.SIGTERM)
    assert member.process is not None
    member.process.wait(60)


def restore_tool_path(version: str) -> Path:
    return binary(version, "etcdctl" if version.startswith("3.4") else "etcdutl")


@pytest.fixture
def served_tool(version: str) -> Iterator[Tool]:
    """Serve the restore tool of a different etcd version than the member runs."""
    with serve_tool(
        restore_tool_path(next(other for other in VERSIONS if other != version))
    ) as tool:
        yield tool


@contextmanager
def serve_tool(path: Path) -> Iterator[Tool]:
    handler = partial(SimpleHTTPRequestHandler, directory=str(path.parent))
    handler.log_message = lambda *_: None  # type: ignore[attr-defined]
    with QuietServer(("127.0.0.1", 0), handler) as server:
        thread = threading.Thread(target=server.serve_forever)
        thread.start()
        try:
            yield Tool(
                name=path.name,
                url=f"http://127.0.0.1:{server.server_address[1]}/{path.name}",
                sha256=hashlib.sha256(path.read_bytes()).hexdigest(),
            )
        finally:
            server.shutdown()
            thread.join()


def test_reseeding_from_a_survivor_keeps_every_write_and_can_be_undone(
    survivor: EtcdProcess, reseed: Reseed, served_tool: Tool, posted: Posted, tmp_path: Path
) -> None:
    """The snapshot is taken without quorum.  PutBack restores the data byte for byte.

    The survivor m0 has 40 keys, so revision 41.  `durable_writes` asserts that each step's files
    are fsynced, except the members' own folders and other `scratch` paths.
    """
    status = Gateway(survivor.client_url, REQUEST_TIMEOUT).status()
    url, path = survivor.client_url, "reseed/2/snapshot.db"
    with durable_writes(tmp_path, scratch=["m[0-2]"]):
        reseed.submit(
            SaveSnapshot(generation=2, client_url=url, path=path, data_directory=DATA_DIRECTORY)
        )
        saved = posted.next(ev.SnapshotSaved)
    assert saved.snapshot.revision == status.revision == 41
    assert saved.snapshot.applied_index == status.applied_index
    stop(survivor)
    before = file_hashes(tmp_path / DATA_DIRECTORY)
    reseed.submit(ReadLog(data_directory=DATA_DIRECTORY))
    end = posted.next(ev.LogRead).end
    assert end.commit_index == status.commit_index
    assert (end.cluster_id, end.member_id) == (status.cluster_id, status.member_id)
    assert end.term >= status.term
    restore = restore_seed_command(saved, served_tool, survivor)
    with durable_writes(tmp_path, scratch=["m[12]", "*.log", "tools/*"]):
        reseed.submit(restore)
        posted.next(ev.SeedRestored)
    assert file_hashes(tmp_path / ASIDE_DIRECTORY) == before
    survivor.start(f"m0={survivor.peer_url}")
    until(survivor.leader, "the seed serves")
    seed = Gateway(survivor.client_url, REQUEST_TIMEOUT)
    assert seed.status().cluster_id != status.cluster_id
    assert [member.name for member in seed.list_members().members] == ["m0"]
    assert count_keys(survivor.client_url) == 40
    survivor.kill()
    reseed.submit(PUT_BACK)
    posted.next(ev.CommandDone)
    assert file_hashes(tmp_path / DATA_DIRECTORY) == before
    assert (tmp_path / "aside/failed-2/member").is_dir()


@pytest.fixture
def only_member(version: str, tmp_path: Path) -> Iterator[EtcdProcess]:
    """Yield m0, the only member of its cluster.  It has one write, so revision 2."""
    with etcd_cluster(version, 1, tmp_path) as cluster:
        put_key(cluster.members[0].client_url, "before")
        yield cluster.members[0]


StartSeed = Callable[..., None]


@pytest.fixture
def start_seed(
    only_member: EtcdProcess, reseed: Reseed, served_tool: Tool, posted: Posted
) -> StartSeed:
    """Return a function that turns the member into a seed, and runs it with these etcd options."""

    def start(generation: int, *options: str) -> None:
        url, path = only_member.client_url, f"reseed/{generation}/snapshot.db"
        wait_until_idle(url)
        reseed.submit(
            SaveSnapshot(
                generation=generation, client_url=url, path=path, data_directory=DATA_DIRECTORY
            )
        )
        restore = restore_seed_command(posted.next(ev.SnapshotSaved), served_tool, only_member)
        only_member.kill()
        aside, token = f"aside/m0-{generation}", f"demo/f/{generation}"
        reseed.submit(evolve(restore, generation=generation, aside=aside, token=token))
        posted.next(ev.SeedRestored)
        only_member.start(f"m0={only_member.peer_url}", options=options)
        until(only_member.leader, "the seed serves")

    return start


def test_a_write_that_is_only_in_the_seeds_log_prevents_the_undo_until_it_is_given_up(
    only_member: EtcdProcess, start_seed: StartSeed, reseed: Reseed, posted: Posted, tmp_path: Path
) -> None:
    """etcd commits its database only hourly here, and is killed right after the write."""
    start_seed(2, "--backend-batch-interval=1h")
    put_key(only_member.client_url, "acknowledged")
    only_member.kill()
    data = tmp_path / DATA_DIRECTORY
    assert read_revision(data) == 2
    seed, original = file_hashes(data), file_hashes(tmp_path / ASIDE_DIRECTORY)
    reseed.submit(PUT_BACK)
    assert posted.next(CommandFailed).reason == SEED_HAS_WRITES
    assert file_hashes(data) == seed
    reseed.submit(evolve(PUT_BACK, gives_up_writes=True))
    posted.next(ev.CommandDone)
    assert file_hashes(data) == original
    assert file_hashes(tmp_path / PUT_BACK.failed) == seed


def test_the_note_of_a_later_seed_also_names_what_the_earlier_seed_replaced(
    only_member: EtcdProcess, start_seed: StartSeed, reseed: Reseed, posted: Posted
) -> None:
    """A note is reported only once clients have written to its seed.  etcd ignores the file."""

    def reported_note() -> SeedNote | None:
        reseed.submit(ReadCopy(data_directory=DATA_DIRECTORY))
        return posted.next(ev.CopyRead).seed_note

    replaced = {}
    for generation in (2, 3):
        old = only_member.status()
        replaced[old.cluster_id] = ReplacedData(member_id=old.member_id, revision=old.revision)
        until(partial(_has_committed, only_member, old.revision), "the database has the write")
        start_seed(generation)
        assert reported_note() is None
        put_key(only_member.client_url, f"in generation {generation}")
        note = SeedNote(generation=generation, revision=old.revision, replaced=replaced)
        assert reported_note() == note
    assert len(replaced) == 2
    assert "seed.json" not in only_member.log()


def _has_committed(member: EtcdProcess, revision: int) -> bool:
    with suppress(UnreadableDatabase):
        return read_revision(member.folder / "data") == revision
    return False


def test_a_snapshot_includes_leases_that_etcd_has_not_yet_flushed_to_its_database(
    version: str, reseed: Reseed, posted: Posted, tmp_path: Path
) -> None:
    """A lease has no revision that would show its absence, and etcd flushes only hourly here.

    Each round adds one lease.  The second names a missing data directory, so the snapshot must come
    from etcd's API.
    """
    with etcd_cluster(version, 1, tmp_path, "--backend-batch-interval=1h") as cluster:
        url = cluster.members[0].client_url
        for leases, data in enumerate((DATA_DIRECTORY, "deleted"), 1):
            post(url, "/v3/lease/grant", {"TTL": "1000"})
            wait_until_idle(url)
            reseed.submit(SaveSnapshot(generation=2, client_url=url, path="s", data_directory=data))
            saved, digest = posted.next(ev.SnapshotSaved).snapshot, SnapshotHash()
            digest.update((tmp_path / "s").read_bytes())
            assert (digest.is_intact, digest.size, digest.sha256) == (
                True,
                saved.size,
                saved.sha256,
            )
            with Database(tmp_path / "s") as database:
                assert len(list(database.reader.entries(LEASES))) == leases


def test_a_snapshot_from_a_copy_of_the_data_directory_has_every_acknowledged_write(
    survivor: EtcdProcess, reseed: Reseed, posted: Posted, tmp_path: Path
) -> None:
    """A member restarted without quorum would not serve them.  The copy is deleted afterwards."""
    survivor.kill()
    before = file_hashes(tmp_path / DATA_DIRECTORY)
    with durable_writes(tmp_path, scratch=["m[0-2]", "*.log", "copy"]):
        reseed.submit(RUN_COPY)
        saved = posted.next(ev.SnapshotSaved).snapshot
    assert file_hashes(tmp_path / DATA_DIRECTORY) == before
    assert not (tmp_path / RUN_COPY.copy_directory).exists()
    # RUN_COPY supplies this index, which is passed through.  The survivor's 40 writes end at 41.
    assert saved.applied_index == 77
    assert saved.revision == 41
    assert (tmp_path / saved.path).stat().st_size == saved.size


def test_the_timeout_for_snapshotting_a_stopped_member_grows_with_its_database_size(
    survivor: EtcdProcess, reseed: Reseed, posted: Posted, monkeypatch: pytest.MonkeyPatch
) -> None:
    """With a base timeout of 0 s, the step has only the time allowed for the data's size."""
    survivor.kill()
    monkeypatch.setattr(data_copy, "COPY_SERVES_WITHIN", 0.0)
    monkeypatch.setattr(data_copy, "COPY_BYTES_PER_SECOND", 64 * 1024)
    reseed.submit(RUN_COPY)
    posted.next(ev.SnapshotSaved)


ETCD_THAT_WAITS_FOR_THE_TEST = """#!/bin/sh
# An etcd that exits only after the test has inspected it.
{etcd} "$@" & pid=$!
trap 'read seen < looked; kill $pid' TERM
echo $pid > started
wait $pid
wait $pid || exit 0
"""


def test_snapshotting_a_stopped_member_uses_only_the_ports_of_its_mesos_task(
    version: str, survivor: EtcdProcess, posted: Posted, tmp_path: Path
) -> None:
    """An agent may kill a container that uses other ports.

    The copy also avoids the member's address, so that clients and peers do not reach it.
    """
    ports = [int(url.rpartition(":")[2]) for url in (survivor.client_url, survivor.peer_url)]
    survivor.kill()
    # The wrapper script writes etcd's PID to "started".  It keeps etcd running until the test
    # writes to the FIFO "looked".
    os.mkfifo(tmp_path / "looked")
    etcd, started = tmp_path / "etcd-until-seen", tmp_path / "started"
    etcd.write_text(ETCD_THAT_WAITS_FOR_THE_TEST.format(etcd=binary(version)))
    etcd.chmod(0o755)
    with closing(Reseed(posted, sandbox=tmp_path, binary=str(etcd))) as reseed:
        reseed.submit(evolve(RUN_COPY, ports=tuple(ports)))
        until(lambda: started.exists() and started.read_text().endswith("\n"), "the copy runs")
        pid = int(started.read_text())
        until(lambda: len(listening_addresses(pid)) >= len(ports), "the copy listens")
        addresses = listening_addresses(pid)
        (tmp_path / "looked").write_text("yes\n")
        posted.next(ev.SnapshotSaved)
    assert {port for _, port in addresses} == set(ports)
    assert {host for host, _ in addresses}.isdisjoint({"127.0.0.1", "0.0.0.0"})


def listening_addresses(pid: int) -> set[tuple[str, int]]:
    """Return the TCP addresses on which process `pid` listens."""
    process, addresses, sockets = Path(f"/proc/{pid}"), set(), set()
    for descriptor in (process / "fd").iterdir():
        with suppress(FileNotFoundError):  # closed since
            sockets.add(os.readlink(descriptor))
    for line in (process / "net/tcp").read_text().splitlines()[1:]:
        _, local, _, state, *_, inode = line.split()[:10]
        if state == "0A" and f"socket:[{inode}]" in sockets:
            host, port = local.split(":")
            addresses.add((socket.inet_ntoa(bytes.fromhex(host)[::-1]), int(port, 16)))
    return addresses


def test_reseeding_from_a_stopped_member_needs_no_password_and_keeps_authentication_on(
    version: str, reseed: Reseed, served_tool: Tool, posted: Posted, tmp_path: Path
) -> None:
    """No password is available when a stopped member's data is examined.

    RUN_COPY takes a snapshot of that data, which has one put with the value "x", so revision 2.
    """
    with etcd_cluster(version, 1, tmp_path) as cluster:
        [member] = cluster.members
        put_key(member.client_url, "key")
        enable_users(version, member.client_url, "root:secret")
        member.kill()
        reseed.submit(RUN_COPY)
        saved = posted.next(ev.SnapshotSaved)
        assert saved.snapshot.revision == 2
        reseed.submit(restore_seed_command(saved, served_tool, member))
        posted.next(ev.SeedRestored)
        member.start(f"m0={member.peer_url}")
        until(member.leader, "the seed serves")
        assert (
            "user name is empty"
            in Gateway(member.client_url, REQUEST_TIMEOUT).list_members().refusal
        )
        arguments = ("get", "key", "--print-value-only")
        assert etcdctl(version, member.client_url, *arguments, user="root:secret") == "x\n"


def test_a_reseeded_cluster_rejects_auth_tokens_from_earlier_clusters(
    version: str, reseed: Reseed, served_tool: Tool, posted: Posted, tmp_path: Path
) -> None:
    """A token ends in a raft index.

    etcd would wait for a future index, and the client would hang.  So each of three reseeds must
    start above the index of the last token.  The second reseed has lost the data, and reuses the
    snapshot `saved` from the first.
    """
    with etcd_cluster(version, 1, tmp_path) as cluster:
        [member] = cluster.members
        url = member.client_url
        gateway = Gateway(url, REQUEST_TIMEOUT)
        for n in range(20):
            put_key(url, f"key-{n}")
        enable_users(version, url, "root:secret")
        for generation, data_is_lost in enumerate((False, True, False), 2):
            etcdctl(version, url, "put", "last", str(generation), user="root:secret")
            token, _ = gateway.authenticate("root", "secret")
            member.kill()
            if data_is_lost:
                shutil.rmtree(tmp_path / DATA_DIRECTORY / "member")
                time.sleep(1.0)  # only the clock orders these seeds, in whole seconds
            else:
                reseed.submit(evolve(RUN_COPY, path=f"reseed/{generation}/copy.db"))
                saved = posted.next(ev.SnapshotSaved)
            reseed.submit(
                evolve(
                    restore_seed_command(saved, served_tool, member), aside=f"aside/m0-{generation}"
                )
            )
            posted.next(ev.SeedRestored)
            end = read_log_end(tmp_path / DATA_DIRECTORY)
            assert end.last_index == end.commit_index > int(token.partition(".")[2])
            member.start(f"m0={member.peer_url}")
            until(member.leader, "the seed serves")
            headers = {"Authorization": token}
            body = b'{"key": "eA=="}'
            response = send_request(
                url, "/v3/kv/put", Deadline.from_now(REQUEST_TIMEOUT), body=body, headers=headers
            )
            assert b"invalid auth token" in response.body
        assert etcdctl(version, url, "get", "last", user="root:secret") == "last\n4\n"


BUMP = 1_000_000_000


@pytest.mark.parametrize("history", ["empty", "one key", "many pages", "compacted at a delete"])
def test_a_seed_continues_above_every_earlier_revision(
    version: str, history: str, reseed: Reseed, posted: Posted, tmp_path: Path
) -> None:
    """Each etcd uses its own tool, and that of 3.4.23 has no --bump-revision.

    The raised revision survives a restart before any write, and reaches a member that joins later.
    """
    with etcd_cluster(version, 1, tmp_path) as old, serve_tool(restore_tool_path(version)) as tool:
        [member] = old.members
        url = member.client_url
        keys = {"empty": 0, "one key": 1}.get(history, 300)
        for n in range(keys):
            put_key(url, f"key-{n}")
        revision = 1 + keys
        if history == "compacted at a delete":
            etcdctl(version, url, "del", "key-0")
            keys, revision = keys - 1, revision + 1
            etcdctl(version, url, "compact", "--physical", str(revision))
        member.kill()
        reseed.submit(RUN_COPY)
        restore = restore_seed_command(posted.next(ev.SnapshotSaved), tool, member)
        with durable_writes(tmp_path, scratch=["*.log", "tools/*"]):
            reseed.submit(evolve(restore, bump_revision=BUMP))
            posted.next(ev.SeedRestored)
        for _ in range(2):
            member.kill()
            member.start(f"m0={member.peer_url}")
            until(member.leader, "the seed serves")
            assert Gateway(url, REQUEST_TIMEOUT).status().revision == revision + BUMP
        learner = old.add_learner()
        put_key(url, "after")
        until(lambda: learner.status().revision == revision + BUMP + 1, "the learner has the write")
        for each in (url, learner.client_url):
            assert f'"count":{keys + 1}' in etcdctl(
                version, each, "get", "", "--prefix", "--consistency=s", "-w=json"
            )
            with pytest.raises(pytest.fail.Exception, match="revision has been compacted"):
                etcdctl(version, each, "get", "key-1", f"--rev={revision + 1}", "--consistency=s")


STOPS_BEFORE_THE_BUMP = """#!/bin/sh
{tool} "$@" && [ "$1" != snapshot ]
"""


def test_an_interrupted_restore_leaves_no_data_on_which_etcd_could_start(
    version: str, only_member: EtcdProcess, reseed: Reseed, posted: Posted, tmp_path: Path
) -> None:
    """The tool has finished, but its result would hand out the old revisions again."""
    script = tmp_path / "etcdutl"
    script.write_text(STOPS_BEFORE_THE_BUMP.format(tool=restore_tool_path(version)))
    script.chmod(0o755)
    only_member.kill()
    reseed.submit(RUN_COPY)
    with serve_tool(script) as tool:
        reseed.submit(restore_seed_command(posted.next(ev.SnapshotSaved), tool, only_member))
        failure = posted.next(ev.CommandFailed)
    assert list((tmp_path / DATA_DIRECTORY).rglob("*.wal")), failure.reason
    assert not (tmp_path / DATA_DIRECTORY / "member").exists()


DAMAGES_ITS_FIRST_RESULT = """#!/bin/sh
{tool} "$@" || exit
[ -e damaged ] || echo unknown format | tee damaged {data}/*/member/snap/*.snap
"""


def test_a_reseeded_member_serves_even_if_raising_its_raft_index_fails(
    version: str, reseed: Reseed, posted: Posted, tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    """The attempt fails after it has changed the log, so the snapshot is restored again.

    The wrapper of etcdutl causes that failure: it corrupts the raft snapshot of its first result
    only.
    """
    script = tmp_path / "etcdutl"
    script.write_text(
        DAMAGES_ITS_FIRST_RESULT.format(tool=restore_tool_path(version), data=DATA_DIRECTORY)
    )
    script.chmod(0o755)
    with etcd_cluster(version, 1, tmp_path) as cluster, serve_tool(script) as tool:
        [member] = cluster.members
        put_key(member.client_url, "before")
        member.kill()
        reseed.submit(RUN_COPY)
        reseed.submit(restore_seed_command(posted.next(ev.SnapshotSaved), tool, member))
        posted.next(ev.SeedRestored)
        assert "the raft index cannot be raised" in caplog.text
        member.start(f"m0={member.peer_url}")
        until(member.leader, "the seed serves")
        put_key(member.client_url, "after")
        assert count_keys(member.client_url) == 2


def test_a_failed_restore_leaves_the_original_data_recoverable(
    survivor: EtcdProcess, reseed: Reseed, served_tool: Tool, posted: Posted, tmp_path: Path
) -> None:
    """The cases are a wrong tool checksum, a wrong snapshot checksum and an invalid snapshot."""
    reseed.submit(SaveSnapshot(generation=2, client_url=survivor.client_url, path="s.db"))
    saved = posted.next(ev.SnapshotSaved)
    stop(survivor)
    before = file_hashes(tmp_path / DATA_DIRECTORY)
    restore = restore_seed_command(saved, served_tool, survivor)
    reseed.submit(evolve(restore, tool=evolve(served_tool, sha256="00")))
    assert "has the wrong SHA-256" in posted.next(ev.CommandFailed).reason
    reseed.submit(evolve(restore, sha256="00"))
    assert "its SHA-256 is now" in posted.next(ev.CommandFailed).reason
    assert file_hashes(tmp_path / DATA_DIRECTORY) == before
    # The checksum matches, but the file is not a snapshot.
    rubbish = tmp_path / "rubbish.db"
    rubbish.write_bytes(bytes(1024))
    digest = hashlib.sha256(bytes(1024)).hexdigest()
    reseed.submit(evolve(restore, snapshot="rubbish.db", sha256=digest))
    reason = posted.next(ev.CommandFailed).reason
    assert reason.startswith(served_tool.name)
    assert "\n" not in reason
    # PutBack moves the original data back, and may be repeated.
    for _ in range(2):
        reseed.submit(
            PutBack(
                data_directory=DATA_DIRECTORY, aside=ASIDE_DIRECTORY, failed="aside/f", remove=()
            )
        )
        posted.next(ev.CommandDone)
        assert file_hashes(tmp_path / DATA_DIRECTORY) == before


def test_cleaning_up_reseed_files_deletes_only_the_given_paths_and_is_idempotent(
    reseed: Reseed, posted: Posted, tmp_path: Path
) -> None:
    for path in ("aside/m0-2/member/wal/0.wal", "aside/m0-9/kept", "reseed/2/snapshot.db"):
        (tmp_path / path).parent.mkdir(parents=True)
        (tmp_path / path).write_text("x")
    for _ in range(2):
        reseed.submit(RemoveKept(paths=("aside/m0-2", "reseed/2/snapshot.db")))
        posted.next(ev.CommandDone)
        assert [
            str(file.relative_to(tmp_path)) for file in tmp_path.rglob("*") if file.is_file()
        ] == ["aside/m0-9/kept"]
        assert not (tmp_path / "reseed/2").exists()


def test_cancelling_a_snapshot_of_copied_data_kills_its_etcd_and_deletes_the_copy(
    posted: Posted, tmp_path: Path, version: str
) -> None:
    """RUN_COPY runs a temporary etcd on a copy of the data.

    Here that is a script that only sleeps.
    """
    if version != VERSIONS[-1]:
        pytest.skip("one version is enough")
    write_log(tmp_path / DATA_DIRECTORY, [state_record(1, 0)])
    script = tmp_path / "etcd"
    # Write and rename, so that the test never reads an empty pid file.
    write_pid = f"echo $$ > {tmp_path}/new && mv {tmp_path}/new {tmp_path}/pid"
    script.write_text(f"#!/bin/sh\n{write_pid}\nexec sleep 1000\n")
    script.chmod(0o755)
    reseed = Reseed(posted, sandbox=tmp_path, binary="etcd")
    reseed.submit(RUN_COPY)
    until(lambda: (tmp_path / "pid").exists(), "the copy runs")
    reseed.submit(CancelWork())
    posted.next(ev.CommandDone)
    assert posted.next(ev.CommandFailed).reason == "stopped before it finished"
    pid = int((tmp_path / "pid").read_text())
    with pytest.raises(ProcessLookupError):
        os.kill(pid, 0)
    assert not (tmp_path / RUN_COPY.copy_directory).exists()
    reseed.close()


# Tests that need no etcd


def failure_reason(posted: Posted, tmp_path: Path, action: Callable[[Reseed], None]) -> str:
    """Run `action` on a Reseed without an etcd binary, and return the reason of the failure."""
    reseed = Reseed(posted, sandbox=tmp_path, binary="./missing")
    action(reseed)
    reason = posted.next(ev.CommandFailed).reason
    reseed.close()
    return reason


def test_the_data_directory_is_not_copied_if_the_disk_lacks_space(
    posted: Posted, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The disk has ten free blocks.

    Even a copy of no data needs two WAL files and a 64 MiB reserve.
    """
    (tmp_path / DATA_DIRECTORY).mkdir(parents=True)
    full = os.statvfs_result((4096, 4096, 10, 10, 10, 1, 1, 1, 0, 255))
    monkeypatch.setattr(os, "statvfs", lambda _: full)
    reason = failure_reason(posted, tmp_path, lambda reseed: reseed.submit(RUN_COPY))
    assert reason == "the disk has 0 MiB free, but 186 MiB are needed"


def test_copied_data_is_deleted_if_the_temporary_etcd_cannot_start(
    posted: Posted, tmp_path: Path
) -> None:
    """`failure_reason` runs the command with an etcd binary that does not exist."""
    write_log(tmp_path / DATA_DIRECTORY, [state_record(1, 0)])
    reason = failure_reason(posted, tmp_path, lambda reseed: reseed.submit(RUN_COPY))
    assert reason == "the temporary etcd: No such file or directory"
    assert not (tmp_path / RUN_COPY.copy_directory).exists()


def test_reading_a_missing_empty_or_invalid_wal_raises_an_error(tmp_path: Path) -> None:
    with pytest.raises(UnreadableLog, match="there is no write-ahead log"):
        read_log_end(tmp_path)
    wal = tmp_path / "member/wal"
    wal.mkdir(parents=True)
    (wal / "0000000000000000-0000000000000000.wal").write_bytes(b"")
    with pytest.raises(UnreadableLog, match="no hard state"):
        read_log_end(tmp_path)
    (wal / "0000000000000000-0000000000000000.wal").write_bytes(b"\x05" + bytes(7) + b"hello")
    with pytest.raises(UnreadableLog, match="no record at offset"):
        read_log_end(tmp_path)


def test_a_marker_file_exists_only_while_the_executor_keeps_etcd_stopped(tmp_path: Path) -> None:
    """`held` means that a scheduler has told the executor to keep etcd stopped for a reseed."""
    store = SandboxRecord(tmp_path)
    held = ExecutorRecord(epoch=4, task_id="t", generation=2, held=Held(epoch=4, generation=2))
    store.save(held)
    assert (tmp_path / HELD_FILE).read_text() == "held by epoch 4, generation 2\n"
    assert store.load() == held
    store.save(evolve(held, held=None, seeded=2))
    assert not (tmp_path / HELD_FILE).exists()


def test_old_executor_state_without_the_reseed_fields_can_be_loaded(tmp_path: Path) -> None:
    (tmp_path / FILE).write_text('{"epoch": 3, "task_id": "t"}')
    assert SandboxRecord(tmp_path).load() == ExecutorRecord(epoch=3, task_id="t")
