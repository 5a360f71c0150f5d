"""Tests of restricting the ACLs of znodes that were created before the scheduler had a user."""

import queue
import uuid
from contextlib import closing
from functools import partial

import pytest
from attrs import evolve
from kazoo.client import KazooClient
from kazoo.exceptions import NoAuthError
from kazoo.security import ACL, ANYONE_ID_UNSAFE, Permissions

from etcdmesos.adapters.stores.history import ZooKeeperHistory
from etcdmesos.adapters.stores.zookeeper import ZooKeeperStore
from etcdmesos.adapters.stores.zookeeper_acls import RecordGuard
from etcdmesos.adapters.zookeeper.client import ZooKeeperSession, ZooKeeperUrl
from etcdmesos.cluster.state.codec import encode
from etcdmesos.cluster.state.events import LeadershipGained, RecordExposed
from etcdmesos.cluster.state.record import Record
from etcdmesos.errors import StoreForbidden
from tests.support import real_zookeeper
from tests.support.waiting import until

pytestmark = pytest.mark.real

RECORD = Record(cluster_name="test", framework_name="etcd-test", target_size=3)
TIMEOUT = 60.0


@pytest.fixture
def saved_record():
    """Save a record anonymously, and yield the URL, its parent znode, the session and the store."""
    path = f"/guarded/{uuid.uuid4().hex}"
    address = real_zookeeper.shared_servers(1).servers[0].address
    url = ZooKeeperUrl.parse(f"zk://{address}{path}")
    session = ZooKeeperSession(url)
    until(lambda: session.connected)
    store = ZooKeeperStore(session, path, "etcd-test")
    assert store.load() is None
    store.save(RECORD)
    yield url, f"{path}/etcd-test", session, store
    session.close()


@pytest.fixture
def user_session(saved_record):
    session = ZooKeeperSession(saved_record[0].with_credentials("etcd", "secret"))
    yield session
    session.close()


def test_an_elected_scheduler_with_credentials_makes_its_znodes_read_only_for_others(
    saved_record, user_session
) -> None:
    """`saved_record` was written without a user, so its znodes are world-writable.

    `store` uses that anonymous session, and `guard` restricts the ACLs once the scheduler is
    elected.
    """
    url, folder, anonymous, store = saved_record
    events: queue.Queue = queue.Queue()
    guard = RecordGuard(user_session, folder, events.put)
    store.save(RECORD)  # a standby changes no ACLs
    ZooKeeperHistory(anonymous, url.path, "etcd-test").write("1", b"{}")
    guard.forward_election_event(LeadershipGained())
    assert isinstance(events.get(timeout=TIMEOUT), LeadershipGained)
    user_store = ZooKeeperStore(user_session, url.path, "etcd-test")
    acls = partial(KazooClient.get_acls_async, path=f"{folder}/record")  # restricted last
    until(lambda: len(anonymous.send_request(acls)[0]) > 1, "the record's ACL is restricted")
    for name in ("record", "framework_id", "history/1", "new"):  # "new" tests creating a znode
        assert is_write_denied(anonymous, f"{folder}/{name}")
    assert user_store.load() == store.load() == RECORD
    user_store.save(RECORD)
    with pytest.raises(StoreForbidden, match="zk-authentication-file"):
        store.save(RECORD)
    guard.close()
    assert events.empty()


def is_write_denied(session, znode) -> bool:
    """Return whether `session` is denied writing or creating `znode`."""
    write = partial(KazooClient.set_async, path=znode, value=b"x")
    create = partial(KazooClient.create_async, path=znode, value=b"x")
    try:
        session.send_request(create if znode.endswith("/new") else write, wait_seconds=TIMEOUT)
    except NoAuthError:
        return True
    return False


def test_a_world_writable_znode_whose_acl_cannot_be_changed_is_reported_until_deleted(
    saved_record, user_session
) -> None:
    """The record's ACL lets everyone write, but lacks ADMIN, which is needed to change the ACL."""
    _, folder, anonymous, _ = saved_record
    without_admin = [ACL(Permissions.ALL & ~Permissions.ADMIN, ANYONE_ID_UNSAFE)]
    record = f"{folder}/record"
    anonymous.send_request(partial(KazooClient.set_acls_async, path=record, acls=without_admin))
    events: queue.Queue = queue.Queue()
    guard = RecordGuard(user_session, folder, events.put)
    guard.forward_election_event(LeadershipGained())
    events.get(timeout=TIMEOUT)  # the forwarded LeadershipGained
    exposed = events.get(timeout=TIMEOUT)
    assert isinstance(exposed, RecordExposed)
    assert exposed.reason == f"{record} is world-writable, and this user cannot change its ACL"
    user_session.send_request(partial(KazooClient.delete_async, path=record))
    guard.forward_election_event(LeadershipGained())
    events.get(timeout=TIMEOUT)
    assert events.get(timeout=TIMEOUT) == RecordExposed(reason="")  # the warning is cleared
    guard.close()


UNINSTALLED = evolve(RECORD, uninstalling=True, uninstalled_by=("old",))
ZNODES = ("record", "framework_id", "history/1", "new")


def own_store(session, path):
    """Return the loaded store of a cluster, whose record and history `session` has written."""
    until(lambda: session.connected)
    store = ZooKeeperStore(session, path, "shop")
    store.load()
    store.save(RECORD)
    ZooKeeperHistory(session, path, "shop").write("1", b"{}")
    return store


def is_open(session, znode) -> bool:
    entries, _ = session.send_request(partial(KazooClient.get_acls_async, path=znode))
    return ACL(Permissions.ALL, ANYONE_ID_UNSAFE) in entries


def test_an_uninstalled_cluster_leaves_its_znodes_to_the_next_one(saved_record, user_session):
    """The next cluster has another ZooKeeper user, and locks the former one out."""
    url, _, anonymous, _ = saved_record
    folder, store = f"{url.path}/shop", own_store(user_session, url.path)
    store.save(evolve(RECORD, uninstalling=True))
    assert all(is_write_denied(anonymous, f"{folder}/{name}") for name in ZNODES)
    store.save(UNINSTALLED)
    assert all(is_open(anonymous, f"{folder}/{name}") for name in ZNODES[:-1])
    with closing(ZooKeeperSession(url.with_credentials("etcd", "another"))) as next_session:
        own_store(next_session, url.path)
        with closing(RecordGuard(next_session, folder, lambda _: None)) as guard:
            guard.forward_election_event(LeadershipGained())
            until(lambda: not is_open(anonymous, f"{folder}/record"), "it is restricted, last")
        for session in (anonymous, user_session):
            assert all(is_write_denied(session, f"{folder}/{name}") for name in ZNODES)


def test_the_guard_opens_the_znodes_if_the_uninstall_could_not(saved_record, user_session):
    url, _, anonymous, _ = saved_record
    own_store(user_session, url.path)
    record = f"{url.path}/shop/record"
    write = partial(KazooClient.set_async, path=record, value=encode(UNINSTALLED))
    user_session.send_request(write)
    with closing(RecordGuard(user_session, f"{url.path}/shop", lambda _: None)) as guard:
        guard.forward_election_event(LeadershipGained())
        until(lambda: is_open(anonymous, record), "the record is opened")


def test_the_znodes_stay_restricted_if_no_parent_lets_anybody_create_them(tmp_path):
    """This needs a server of its own, whose root is restricted."""
    with real_zookeeper.zookeeper(1, tmp_path / "zookeeper") as servers:
        url = ZooKeeperUrl.parse(f"zk://{servers.servers[0].address}/closed")
        with (
            closing(ZooKeeperSession(url.with_credentials("etcd", "secret"))) as session,
            closing(ZooKeeperSession(url)) as anonymous,
        ):
            store = own_store(session, url.path)
            for parent in ("/", url.path):
                restrict = partial(KazooClient.set_acls_async, path=parent, acls=session.acl)
                session.send_request(restrict)
            store.save(UNINSTALLED)
            until(lambda: anonymous.connected)
            assert all(is_write_denied(anonymous, f"/closed/shop/{name}") for name in ZNODES)
