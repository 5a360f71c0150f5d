"""Tests of restricting the ACLs of znodes that were created before the scheduler had a user."""

import queue
import uuid
from functools import partial

import pytest
from kazoo.client import KazooClient
from kazoo.exceptions import NoAuthError
from kazoo.security import ACL, ANYONE_ID_UNSAFE, Permissions

from etcdmesos.adapters.stores.history import ZooKeeperHistory
from etcdmesos.adapters.stores.zookeeper import RecordGuard, ZooKeeperStore
from etcdmesos.adapters.zookeeper.client import ZooKeeperSession, ZooKeeperUrl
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
