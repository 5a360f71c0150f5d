"""Tests of the record store's behaviour and network failures on real ZooKeeper servers."""

from __future__ import annotations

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
LONG = 10.0
"""The session timeout for tests that expect a result well before half of it has passed."""


class Scheduler:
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
    return real_zookeeper.shared(1)


@pytest.fixture
def path() -> str:
    return f"/stores/{uuid.uuid4().hex}"


@pytest.fixture
def one(servers: real_zookeeper.ZooKeeperServers, path: str) -> Iterator[Scheduler]:
    scheduler = Scheduler(servers, path)
    yield scheduler
    scheduler.close()


@pytest.fixture
def patient(servers: real_zookeeper.ZooKeeperServers, path: str) -> Iterator[Scheduler]:
    scheduler = Scheduler(servers, path, LONG)
    yield scheduler
    scheduler.close()


@pytest.fixture
def other(servers: real_zookeeper.ZooKeeperServers, path: str) -> Iterator[Scheduler]:
    scheduler = Scheduler(servers, path)
    yield scheduler
    scheduler.close()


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


def read(session: ZooKeeperSession, znode: str) -> bytes:
    data, _ = session.send_request(lambda client: client.get_async(znode), wait_seconds=60.0)
    assert isinstance(data, bytes)
    return data


def test_the_znodes_have_the_documented_paths_and_contents(one: Scheduler, path: str) -> None:
    """/path/<framework>/record is JSON, and framework_id beside it is the id alone."""
    assert one.store.load() is None
    one.store.save(RECORD)
    assert read(one.session, f"{path}/etcd-test/framework_id") == b""
    one.store.save(evolve(RECORD, framework_id="fw-1"))
    assert read(one.session, f"{path}/etcd-test/record").startswith(b"{")
    assert read(one.session, f"{path}/etcd-test/framework_id") == b"fw-1"
    one.store.save(evolve(RECORD, framework_id="fw-2"))
    assert read(one.session, f"{path}/etcd-test/framework_id") == b"fw-2"


def test_the_first_save_overwrites_a_stale_framework_id_znode(one: Scheduler, path: str) -> None:
    """An operator may delete the record and leave framework_id behind."""
    one.store.load()
    one.store.save(evolve(RECORD, framework_id="fw-1"))
    one.session.send_request(lambda client: client.delete_async(f"{path}/etcd-test/record"))
    store = ZooKeeperStore(one.session, path, "etcd-test")
    assert store.load() is None
    store.save(evolve(RECORD, framework_id="fw-2"))
    assert read(one.session, f"{path}/etcd-test/framework_id") == b"fw-2"


def test_a_save_has_an_unknown_outcome_if_zookeepers_response_is_delayed(
    one: Scheduler, before_commit
) -> None:
    """Reloading shows that the write succeeded, and the next save does not conflict with it."""
    one.store.load()
    one.store.save(RECORD)
    before_commit(one.line.freeze_answers)
    began = time.monotonic()
    with pytest.raises(SaveUnknown, match="may or may not have been written"):
        one.store.save(NEXT)
    assert time.monotonic() - began < one.session.request_timeout + 20.0
    one.line.thaw()
    assert one.store.load() == NEXT
    one.store.save(LAST)
    assert one.store.load() == LAST


def test_a_save_reports_an_unknown_outcome_at_once_if_the_connection_drops(
    patient: Scheduler, other: Scheduler, before_commit
) -> None:
    """The connection ends after the request was sent: unknown without waiting for the limit."""
    patient.store.load()
    patient.store.save(RECORD)
    before_commit(patient.line.freeze_answers)
    raised: list[Exception] = []

    def save() -> None:
        try:
            patient.store.save(NEXT)
        except Exception as error:
            raised.append(error)

    other.store.load()
    saving = threading.Thread(target=save)
    saving.start()
    until(lambda: other.store.load() == NEXT, "the request has arrived")
    patient.line.cut()
    began = time.monotonic()
    saving.join()
    assert time.monotonic() - began < patient.session.request_timeout
    assert isinstance(raised[0], SaveUnknown)
    patient.line.thaw()
    patient.line.mend()
    assert patient.store.load() == NEXT
    patient.store.save(LAST)


def test_a_save_lost_in_transit_has_an_unknown_outcome_and_is_never_applied_later(
    one: Scheduler, other: Scheduler, before_commit
) -> None:
    """The writer still gets a conflict if another session saves first."""
    one.store.load()
    one.store.save(RECORD)
    before_commit(one.line.freeze)
    with pytest.raises(SaveUnknown):
        one.store.save(NEXT)
    one.line.cut()
    one.line.thaw()
    one.line.mend()
    until(lambda: loaded(one.store), "kazoo is connected again")
    assert one.store.load() == RECORD
    assert other.store.load() == RECORD
    other.store.save(LAST)
    with pytest.raises(SaveConflict):
        one.store.save(NEXT)
    assert one.store.load() == LAST


def test_save_and_load_fail_while_zookeeper_is_disconnected_and_nothing_is_written(
    one: Scheduler,
) -> None:
    """A save fails at once.  A load fails after its timeout."""
    one.store.load()
    one.store.save(RECORD)
    one.line.cut()
    until(lambda: not one.session.connected, "kazoo notices")
    began = time.monotonic()
    with pytest.raises(StoreUnavailable, match=r"cannot write .*record: no connection"):
        one.store.save(NEXT)
    assert time.monotonic() - began < one.session.request_timeout
    with pytest.raises(StoreUnavailable, match=r"cannot read .*record: no connection"):
        one.store.load()
    one.line.mend()
    assert one.store.load() == RECORD


def test_the_first_load_waits_for_the_zookeeper_session_to_connect(one: Scheduler) -> None:
    """A scheduler's first load may come before its session is connected."""
    assert one.store.load() is None


def test_the_store_works_in_a_new_session_after_the_old_one_expires(one: Scheduler) -> None:
    one.store.load()
    one.store.save(RECORD)
    before = one.session.session_id
    one.line.cut()
    states: list[str] = []
    one.session.listen(states.append)
    server = real_zookeeper.shared(1).servers[0]
    assert before is not None
    known = f"{before & 2**64 - 1:x}"
    until(lambda: (dump := server.say("dump")) and known not in dump, "the session expires")
    one.line.mend()
    until(lambda: one.session.connected and one.session.session_id != before)
    assert one.store.load() == RECORD
    one.store.save(NEXT)
    assert "LOST" in states


def test_after_the_znodes_are_deleted_saving_conflicts_and_loading_finds_nothing(
    one: Scheduler, path: str
) -> None:
    one.store.load()
    one.store.save(RECORD)
    for znode in ("record", "framework_id", ""):
        name = f"{path}/etcd-test/{znode}".rstrip("/")
        one.session.send_request(lambda client, name=name: client.delete_async(name))  # type: ignore[misc]
    with pytest.raises(SaveConflict, match="changed by another process"):
        one.store.save(NEXT)
    assert one.store.load() is None
    one.store.save(LAST)
    assert one.store.load() == LAST


@pytest.mark.parametrize("during_the_write", [False, True])
@pytest.mark.parametrize("method", ["save", "delete", "put_aside"])
def test_a_stale_writer_cannot_overwrite_a_znode_that_was_recreated_by_hand(
    one: Scheduler, path: str, before_commit, method: str, during_the_write: bool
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

    one.store.load()
    one.store.save(RECORD)
    if during_the_write:
        before_commit(lambda: one.session.send_request(recreate))
    else:
        one.session.send_request(recreate)
    with pytest.raises(SaveConflict):
        getattr(one.store, method)(*([NEXT] if method == "save" else []))
    assert one.store.load() == LAST
    assert children(one.session, znode) == []


def test_a_writer_that_hangs_does_not_block_a_delete(
    one: Scheduler, other: Scheduler, before_commit
) -> None:
    one.store.load()
    one.store.save(RECORD)
    other.store.load()
    before_commit(other.store.delete)
    with pytest.raises(SaveConflict):
        one.store.save(NEXT)
    assert one.store.load() is None


def test_no_temporary_znode_remains_after_a_timed_out_save_and_a_successful_one(
    one: Scheduler, path: str
) -> None:
    one.store.load()
    one.store.save(RECORD)
    one.line.freeze_answers()
    with pytest.raises(StoreUnavailable):
        one.store.save(NEXT)
    one.line.thaw()
    until(lambda: loaded(one.store), "ZooKeeper answers again")
    assert one.store.load() == RECORD
    one.store.save(LAST)
    assert children(one.session, f"{path}/etcd-test/record") == []


def test_saving_succeeds_even_if_the_znodes_acl_forbids_creating_children(
    one: Scheduler, path: str
) -> None:
    one.store.load()
    one.store.save(RECORD)
    acl = [make_acl("world", "anyone", read=True, write=True)]
    one.session.send_request(lambda client: client.set_acls_async(f"{path}/etcd-test/record", acl))
    one.store.save(NEXT)
    assert one.store.load() == NEXT


def test_saving_oversized_state_fails_and_reports_its_size_and_zookeepers_limit(
    one: Scheduler,
) -> None:
    """The server would drop the connection, so every save would have an unknown outcome."""
    one.store.load()
    one.store.save(evolve(RECORD, cluster_name="x" * (RECORD_BYTES_MAX - 2000)))
    with pytest.raises(StoreUnavailable, match=r"has \d+ bytes, but ZooKeeper accepts at most \d+"):
        one.store.save(evolve(RECORD, cluster_name="x" * RECORD_BYTES_MAX))
    one.store.save(NEXT)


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
        mine, theirs = [ZooKeeperStore(session, path, "etcd-test") for session in sessions]
        assert mine.load() is None
        mine.save(RECORD)
        assert theirs.load() == RECORD
        with pytest.raises(StoreUnavailable, match="access control denied the request"):
            theirs.save(NEXT)
        mine.save(NEXT)
        elsewhere = ZooKeeperStore(sessions[1], path, "another")
        elsewhere.load()
        with pytest.raises(StoreUnavailable, match="access control denied the request") as caught:
            elsewhere.save(NEXT)
        assert "secret-1" not in caplog.text + str(caught.value) + repr(sessions)
    finally:
        for session in sessions:
            session.close()


def test_load_and_save_fail_once_the_session_is_closed(one: Scheduler) -> None:
    one.store.load()
    one.session.close()
    with pytest.raises(StoreUnavailable, match="session is closed"):
        one.store.load()
    with pytest.raises(StoreUnavailable, match="session is closed"):
        one.store.save(RECORD)


def test_the_store_keeps_its_session_and_can_save_after_a_zookeeper_restart(
    tmp_path: Path, path: str
) -> None:
    with real_zookeeper.zookeeper(1, tmp_path / "zk") as servers:
        scheduler = Scheduler(servers, path, LONG)
        try:
            scheduler.store.load()
            scheduler.store.save(RECORD)
            before = scheduler.session.session_id
            servers.servers[0].kill()
            until(lambda: not scheduler.session.connected, "kazoo notices")
            servers.servers[0].start()
            until(lambda: scheduler.session.connected, "connected again")
            assert scheduler.session.session_id == before
            scheduler.store.save(NEXT)
            assert scheduler.store.load() == NEXT
        finally:
            scheduler.close()


def test_no_confirmed_save_is_lost_when_the_zookeeper_leader_is_killed(
    tmp_path: Path, path: str
) -> None:
    """Saves during the failover may be unknown or refused, but they never conflict."""
    with real_zookeeper.zookeeper(3, tmp_path / "zk") as servers:
        url = ZooKeeperUrl.parse(servers.url(path))
        session = ZooKeeperSession(url, timeout_seconds=LONG)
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
                except (SaveUnknown, StoreUnavailable):
                    until(lambda: loaded(store), "the ensemble serves again")
                    stored = store.load()
                    assert stored is not None
                    assert stored.epoch >= confirmed
                    epoch = max(epoch, stored.epoch)
        finally:
            session.close()


def loaded(store: ZooKeeperStore) -> bool:
    try:
        store.load()
    except StoreUnavailable:
        return False
    return True


@pytest.mark.parametrize("name", ["", ".", "..", "a/b", "a\nb"])
def test_a_framework_name_that_is_not_a_znode_name_is_refused(one: Scheduler, name: str) -> None:
    """A name must not lead outside the configured path."""
    with pytest.raises(BadUsage):
        ZooKeeperStore(one.session, "/path", name)
