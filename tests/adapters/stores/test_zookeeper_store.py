"""Tests of the record store's behaviour and network failures on real ZooKeeper servers."""

import logging
import threading
import time
import uuid
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest
from attrs import evolve
from kazoo.client import TransactionRequest
from kazoo.security import make_acl

from etcdmesos.adapters.stores.zookeeper import RECORD_BYTES_MAX, ZooKeeperStore
from etcdmesos.adapters.zookeeper.client import ZooKeeperSession, ZooKeeperUrl
from etcdmesos.cluster.state.codec import encode
from etcdmesos.cluster.state.record import Record
from etcdmesos.errors import BadUsage, SaveConflict, SaveUnknown, StoreUnavailable
from tests.support import real_zookeeper
from tests.support.waiting import until

pytestmark = pytest.mark.real

RECORD = Record(cluster_name="test", framework_name="etcd-test", target_size=3)
NEXT = evolve(RECORD, epoch=1)
LAST = evolve(RECORD, epoch=2)
TIMEOUT = 4.0
LONG_TIMEOUT = 10.0
"""The session timeout for tests that expect a result well before half of it has passed."""


class StoreClient:
    """One scheduler's session and store, on a connection that the test can cut or freeze."""

    def __init__(
        self, servers: real_zookeeper.ZooKeeperServers, path: str, timeout: float = TIMEOUT
    ) -> None:
        self.line = real_zookeeper.Line(servers.addresses)
        url = ZooKeeperUrl.parse(self.line.url(path))
        self.session = ZooKeeperSession(url, timeout_seconds=timeout)
        self.store = ZooKeeperStore(self.session, path, "etcd-test")

    def close(self) -> None:
        self.line.thaw()
        self.line.mend()
        self.session.close()
        self.line.close()


@pytest.fixture
def servers() -> real_zookeeper.ZooKeeperServers:
    return real_zookeeper.shared_servers(1)


@pytest.fixture
def path() -> str:
    return f"/stores/{uuid.uuid4().hex}"


@pytest.fixture
def writer(servers: real_zookeeper.ZooKeeperServers, path: str) -> Iterator[StoreClient]:
    writer = StoreClient(servers, path)
    yield writer
    writer.close()


@pytest.fixture
def long_session_writer(
    servers: real_zookeeper.ZooKeeperServers, path: str
) -> Iterator[StoreClient]:
    writer = StoreClient(servers, path, LONG_TIMEOUT)
    yield writer
    writer.close()


@pytest.fixture
def other_writer(servers: real_zookeeper.ZooKeeperServers, path: str) -> Iterator[StoreClient]:
    writer = StoreClient(servers, path)
    yield writer
    writer.close()


@pytest.fixture
def before_commit(monkeypatch: pytest.MonkeyPatch):
    """Return a function that schedules an action just before kazoo next commits to the record."""
    send = TransactionRequest.commit_async

    def schedule(action: Callable[[], object]) -> None:
        def commit(transaction: TransactionRequest):
            if any(operation.path.endswith("/record") for operation in transaction.operations):
                monkeypatch.undo()
                action()
            return send(transaction)

        monkeypatch.setattr(TransactionRequest, "commit_async", commit)

    return schedule


def children(session: ZooKeeperSession, znode: str) -> list[str]:
    return session.send_request(lambda client: client.get_children_async(znode), wait_seconds=60.0)


def read_znode(session: ZooKeeperSession, znode: str) -> bytes:
    data, _ = session.send_request(lambda client: client.get_async(znode), wait_seconds=60.0)
    assert isinstance(data, bytes)
    return data


def test_the_znodes_have_the_documented_paths_and_contents(writer: StoreClient, path: str) -> None:
    """/path/<framework>/record is JSON, and framework_id beside it is the id alone."""
    assert writer.store.load() is None
    writer.store.save(RECORD)
    assert read_znode(writer.session, f"{path}/etcd-test/framework_id") == b""
    writer.store.save(evolve(RECORD, framework_id="fw-1"))
    assert read_znode(writer.session, f"{path}/etcd-test/record").startswith(b"{")
    assert read_znode(writer.session, f"{path}/etcd-test/framework_id") == b"fw-1"
    writer.store.save(evolve(RECORD, framework_id="fw-2"))
    assert read_znode(writer.session, f"{path}/etcd-test/framework_id") == b"fw-2"


def test_the_first_save_overwrites_a_stale_framework_id_znode(
    writer: StoreClient, path: str
) -> None:
    """An operator may delete the record and leave framework_id behind."""
    writer.store.load()
    writer.store.save(evolve(RECORD, framework_id="fw-1"))
    writer.session.send_request(lambda client: client.delete_async(f"{path}/etcd-test/record"))
    store = ZooKeeperStore(writer.session, path, "etcd-test")
    assert store.load() is None
    store.save(evolve(RECORD, framework_id="fw-2"))
    assert read_znode(writer.session, f"{path}/etcd-test/framework_id") == b"fw-2"


def test_a_save_has_an_unknown_outcome_if_zookeepers_response_is_delayed(
    writer: StoreClient, before_commit
) -> None:
    """Reloading shows that the write succeeded, and the next save does not conflict with it."""
    writer.store.load()
    writer.store.save(RECORD)
    # `line` is a TCP proxy.  It forwards the commit, but holds back the response until `thaw`.
    before_commit(writer.line.freeze_answers)
    began = time.monotonic()
    with pytest.raises(SaveUnknown, match="may or may not have been written"):
        writer.store.save(NEXT)
    assert time.monotonic() - began < writer.session.request_timeout + 20.0
    writer.line.thaw()
    assert writer.store.load() == NEXT
    writer.store.save(LAST)
    assert writer.store.load() == LAST


def test_a_save_reports_an_unknown_outcome_at_once_if_the_connection_drops(
    long_session_writer: StoreClient, other_writer: StoreClient, before_commit
) -> None:
    """The connection drops after the request was sent.  The save does not wait to time out."""
    long_session_writer.store.load()
    long_session_writer.store.save(RECORD)
    # `line` is a TCP proxy.  It forwards the commit, but holds back the response.
    before_commit(long_session_writer.line.freeze_answers)
    raised: list[Exception] = []

    def save() -> None:
        try:
            long_session_writer.store.save(NEXT)
        except Exception as error:
            raised.append(error)

    other_writer.store.load()
    saving = threading.Thread(target=save)
    saving.start()
    until(lambda: other_writer.store.load() == NEXT, "the request has arrived")
    long_session_writer.line.cut()
    began = time.monotonic()
    saving.join()
    assert time.monotonic() - began < long_session_writer.session.request_timeout
    assert isinstance(raised[0], SaveUnknown)
    long_session_writer.line.thaw()
    long_session_writer.line.mend()
    assert long_session_writer.store.load() == NEXT
    long_session_writer.store.save(LAST)


def test_a_save_lost_in_transit_has_an_unknown_outcome_and_is_never_applied_later(
    writer: StoreClient, other_writer: StoreClient, before_commit
) -> None:
    """The writer still gets a conflict if another session saves first.

    `line` is a TCP proxy.  `freeze` holds back the commit, `cut` discards it with the connection,
    and `thaw` and `mend` restore service.
    """
    writer.store.load()
    writer.store.save(RECORD)
    before_commit(writer.line.freeze)
    with pytest.raises(SaveUnknown):
        writer.store.save(NEXT)
    writer.line.cut()
    writer.line.thaw()
    writer.line.mend()
    until(lambda: can_load(writer.store), "kazoo is connected again")
    assert writer.store.load() == RECORD
    assert other_writer.store.load() == RECORD
    other_writer.store.save(LAST)
    with pytest.raises(SaveConflict):
        writer.store.save(NEXT)
    assert writer.store.load() == LAST


def test_save_and_load_fail_while_zookeeper_is_disconnected_and_nothing_is_written(
    writer: StoreClient,
) -> None:
    """A save fails at once.  A load fails after its timeout.

    `line` is a TCP proxy to ZooKeeper, which refuses connections from `cut` until `mend`.
    """
    writer.store.load()
    writer.store.save(RECORD)
    writer.line.cut()
    until(lambda: not writer.session.connected, "kazoo notices")
    began = time.monotonic()
    with pytest.raises(StoreUnavailable, match=r"cannot write .*record: no connection"):
        writer.store.save(NEXT)
    assert time.monotonic() - began < writer.session.request_timeout
    with pytest.raises(StoreUnavailable, match=r"cannot read .*record: no connection"):
        writer.store.load()
    writer.line.mend()
    assert writer.store.load() == RECORD


def test_the_first_load_waits_for_the_zookeeper_session_to_connect(writer: StoreClient) -> None:
    """A scheduler's first load may come before its session is connected."""
    assert writer.store.load() is None


def test_the_store_works_in_a_new_session_after_the_old_one_expires(writer: StoreClient) -> None:
    """The connection stays cut until ZooKeeper's `dump` no longer lists the session."""
    writer.store.load()
    writer.store.save(RECORD)
    before = writer.session.session_id
    writer.line.cut()
    states: list[str] = []
    writer.session.listen(states.append)
    server = real_zookeeper.shared_servers(1).servers[0]
    assert before is not None
    session_hex = f"{before & 2**64 - 1:x}"
    until(
        lambda: (dump := server.four_letter_command("dump")) and session_hex not in dump,
        "the session expires",
    )
    writer.line.mend()
    until(lambda: writer.session.connected and writer.session.session_id != before)
    assert writer.store.load() == RECORD
    writer.store.save(NEXT)
    assert "LOST" in states


def test_after_the_znodes_are_deleted_saving_conflicts_and_loading_finds_nothing(
    writer: StoreClient, path: str
) -> None:
    writer.store.load()
    writer.store.save(RECORD)
    for znode in ("record", "framework_id", ""):
        name = f"{path}/etcd-test/{znode}".rstrip("/")
        writer.session.send_request(lambda client, name=name: client.delete_async(name))  # type: ignore[misc]
    with pytest.raises(SaveConflict, match="changed by another process"):
        writer.store.save(NEXT)
    assert writer.store.load() is None
    writer.store.save(LAST)
    assert writer.store.load() == LAST


@pytest.mark.parametrize("during_the_write", [False, True])
@pytest.mark.parametrize("method", ["save", "delete", "put_aside"])
def test_a_stale_writer_cannot_overwrite_a_znode_that_was_recreated_by_hand(
    writer: StoreClient, path: str, before_commit, method: str, during_the_write: bool
) -> None:
    """The new znode has the same version.  The stale writer may hang after all of its checks."""
    znode = f"{path}/etcd-test/record"

    def recreate(client):
        version = client.exists(znode).version
        client.delete(znode, recursive=True)
        client.create(znode, encode(LAST))
        for _ in range(version):
            client.set(znode, encode(LAST))
        return client.exists_async(znode)

    writer.store.load()
    writer.store.save(RECORD)
    if during_the_write:
        before_commit(lambda: writer.session.send_request(recreate))
    else:
        writer.session.send_request(recreate)
    with pytest.raises(SaveConflict):
        getattr(writer.store, method)(*([NEXT] if method == "save" else []))
    assert writer.store.load() == LAST
    assert children(writer.session, znode) == []


def test_a_writer_that_hangs_does_not_block_a_delete(
    writer: StoreClient, other_writer: StoreClient, before_commit
) -> None:
    """The other scheduler deletes the record in the middle of this save, just before its commit."""
    writer.store.load()
    writer.store.save(RECORD)
    other_writer.store.load()
    before_commit(other_writer.store.delete)
    with pytest.raises(SaveConflict):
        writer.store.save(NEXT)
    assert writer.store.load() is None


def test_no_temporary_znode_remains_after_a_timed_out_save_and_a_successful_one(
    writer: StoreClient, path: str
) -> None:
    """A save first creates a temporary child of the record's znode.

    Responses are held back here, so the first save times out before its commit.  The next save
    cleans up.
    """
    writer.store.load()
    writer.store.save(RECORD)
    writer.line.freeze_answers()
    with pytest.raises(StoreUnavailable):
        writer.store.save(NEXT)
    writer.line.thaw()
    until(lambda: can_load(writer.store), "ZooKeeper answers again")
    assert writer.store.load() == RECORD
    writer.store.save(LAST)
    assert children(writer.session, f"{path}/etcd-test/record") == []


def test_saving_succeeds_even_if_the_znodes_acl_forbids_creating_children(
    writer: StoreClient, path: str
) -> None:
    """A save normally creates a temporary child of the record's znode, which this ACL forbids."""
    writer.store.load()
    writer.store.save(RECORD)
    acl = [make_acl("world", "anyone", read=True, write=True)]
    writer.session.send_request(
        lambda client: client.set_acls_async(f"{path}/etcd-test/record", acl)
    )
    writer.store.save(NEXT)
    assert writer.store.load() == NEXT


def test_saving_oversized_state_fails_and_reports_its_size_and_zookeepers_limit(
    writer: StoreClient,
) -> None:
    """The server would drop the connection, so every save would have an unknown outcome."""
    writer.store.load()
    writer.store.save(evolve(RECORD, cluster_name="x" * (RECORD_BYTES_MAX - 2000)))
    with pytest.raises(StoreUnavailable, match=r"has \d+ bytes, but ZooKeeper accepts at most \d+"):
        writer.store.save(evolve(RECORD, cluster_name="x" * RECORD_BYTES_MAX))
    writer.store.save(NEXT)


def test_only_the_authenticated_owner_writes_but_anyone_reads(
    servers: real_zookeeper.ZooKeeperServers, path: str, caplog: pytest.LogCaptureFixture
) -> None:
    """The password appears in no log or error."""
    caplog.set_level(logging.DEBUG)
    plain = ZooKeeperUrl.parse(servers.url(path))
    sessions = [
        ZooKeeperSession(url)
        for url in (plain.with_credentials("me", "secret-1"), plain.with_credentials("me", "wrong"))
    ]
    try:
        owner, stranger = [ZooKeeperStore(session, path, "etcd-test") for session in sessions]
        assert owner.load() is None
        owner.save(RECORD)
        assert stranger.load() == RECORD
        with pytest.raises(StoreUnavailable, match="access control denied the request"):
            stranger.save(NEXT)
        owner.save(NEXT)
        other_framework = ZooKeeperStore(sessions[1], path, "another")
        other_framework.load()
        with pytest.raises(StoreUnavailable, match="access control denied the request") as caught:
            other_framework.save(NEXT)
        assert "secret-1" not in caplog.text + str(caught.value) + repr(sessions)
    finally:
        for session in sessions:
            session.close()


def test_load_and_save_fail_once_the_session_is_closed(writer: StoreClient) -> None:
    writer.store.load()
    writer.session.close()
    with pytest.raises(StoreUnavailable, match="session is closed"):
        writer.store.load()
    with pytest.raises(StoreUnavailable, match="session is closed"):
        writer.store.save(RECORD)


def test_the_store_keeps_its_session_and_can_save_after_a_zookeeper_restart(
    tmp_path: Path, path: str
) -> None:
    with real_zookeeper.zookeeper(1, tmp_path / "zk") as servers:
        writer = StoreClient(servers, path, LONG_TIMEOUT)
        try:
            writer.store.load()
            writer.store.save(RECORD)
            before = writer.session.session_id
            servers.servers[0].kill()
            until(lambda: not writer.session.connected, "kazoo notices")
            servers.servers[0].start()
            until(lambda: writer.session.connected, "connected again")
            assert writer.session.session_id == before
            writer.store.save(NEXT)
            assert writer.store.load() == NEXT
        finally:
            writer.close()


def test_no_confirmed_save_is_lost_when_the_zookeeper_leader_is_killed(
    tmp_path: Path, path: str
) -> None:
    """Saves during the failover may be unknown or refused, but they never conflict.

    The leader is killed at the 50th save.  The loop runs for at least 3 s more, and until another
    save is confirmed.
    """
    with real_zookeeper.zookeeper(3, tmp_path / "zk") as servers:
        url = ZooKeeperUrl.parse(servers.url(path))
        session = ZooKeeperSession(url, timeout_seconds=LONG_TIMEOUT)
        store = ZooKeeperStore(session, path, "etcd-test")
        try:
            store.load()
            store.save(RECORD)
            leader = servers.leader()
            confirmed = epoch = 0
            killed_at = 0.0
            while not killed_at or confirmed == 0 or time.monotonic() < killed_at + 3.0:
                epoch += 1
                if epoch == 50:
                    leader.kill()
                    killed_at, confirmed = time.monotonic(), 0
                try:
                    store.save(evolve(RECORD, epoch=epoch))
                    confirmed = epoch
                except SaveUnknown, StoreUnavailable:
                    until(lambda: can_load(store), "the ensemble serves again")
                    stored = store.load()
                    assert stored is not None
                    assert stored.epoch >= confirmed
                    epoch = max(epoch, stored.epoch)
        finally:
            session.close()


def can_load(store: ZooKeeperStore) -> bool:
    try:
        store.load()
    except StoreUnavailable:
        return False
    return True


@pytest.mark.parametrize("name", ["", ".", "..", "a/b", "a\nb"])
def test_a_framework_name_that_is_not_a_znode_name_is_refused(
    writer: StoreClient, name: str
) -> None:
    """A name must not lead outside the configured path."""
    with pytest.raises(BadUsage):
        ZooKeeperStore(writer.session, "/path", name)
