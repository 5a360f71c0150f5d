"""Tests of the history store, in files and in a real ZooKeeper."""

import uuid
from collections.abc import Iterator
from pathlib import Path

import pytest

from etcdmesos.adapters.stores.history import FileHistory, HistoryStore, ZooKeeperHistory
from etcdmesos.adapters.zookeeper.client import ZooKeeperSession, ZooKeeperUrl
from etcdmesos.errors import StoreUnavailable
from tests.support import real_zookeeper

pytestmark = pytest.mark.real


@pytest.fixture(params=["file", "zookeeper"])
def store(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[HistoryStore]:
    if request.param == "file":
        (tmp_path / "etcd-test").mkdir()
        yield FileHistory(tmp_path, "etcd-test")
        return
    session = ZooKeeperSession(ZooKeeperUrl.parse(real_zookeeper.shared_servers(1).url("/any")))
    session.send_request(lambda client: client.exists_async("/"), wait_seconds=60.0)
    yield ZooKeeperHistory(session, f"/history/{uuid.uuid4().hex}", "etcd-test")
    session.close()


def test_chunks_of_the_event_history_can_be_written_read_and_removed(store: HistoryStore) -> None:
    """A missing piece reads as empty, and removing it is not an error."""
    assert store.names() == []
    assert store.read("1") == b""
    store.remove("1")
    store.write("2", b"later")
    store.write("1", b"a")
    store.write("1", b"b\n")
    assert store.names() == ["1", "2"]
    assert [store.read(name) for name in store.names()] == [b"b\n", b"later"]
    store.remove("2")
    assert store.names() == ["1"]
    store.delete_all()
    assert store.names() == []


def test_a_failed_write_names_the_path(tmp_path: Path) -> None:
    (tmp_path / "etcd-test").mkdir()
    (tmp_path / "etcd-test" / "history").write_text("in the way")
    store = FileHistory(tmp_path, "etcd-test")
    with pytest.raises(StoreUnavailable, match=r"etcd-test/history"):
        store.write("1", b"a")
