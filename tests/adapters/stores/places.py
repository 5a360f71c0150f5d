"""The storage backends on which the record store contract is tested."""

import itertools
import uuid
from collections.abc import Callable, Iterator
from functools import partial
from pathlib import Path
from typing import Protocol

from etcdmesos.adapters.stores.file import FileStore
from etcdmesos.adapters.stores.zookeeper import ZooKeeperStore
from etcdmesos.adapters.zookeeper.client import ZooKeeperSession, ZooKeeperUrl
from etcdmesos.cluster.state.record import Record
from etcdmesos.statemachine.ports import ErasableStore
from tests.adapters.stores.simulated import InSimulation
from tests.support import real_zookeeper
from tests.support.memory_store import MemoryBackend, MemoryStore


class Place(Protocol):
    """Storage for one record, which is empty at first."""

    def session(self) -> ErasableStore[Record]:
        """Open a store for a new writer."""
        ...

    def write_raw(self, encoded: bytes) -> None:
        """Write `encoded` directly as the record, to simulate damage or another version."""
        ...


class InMemory:
    def __init__(self, _folder: Path, _sessions: Sessions) -> None:
        self._backend = MemoryBackend()

    def session(self) -> ErasableStore[Record]:
        return MemoryStore(self._backend)

    def write_raw(self, encoded: bytes) -> None:
        self._backend.data = encoded
        self._backend.version += 1


class InFile:
    def __init__(self, folder: Path, _sessions: Sessions) -> None:
        self._folder = folder
        self._version = 100

    def session(self) -> ErasableStore[Record]:
        return FileStore(self._folder, "etcd-test")

    def write_raw(self, encoded: bytes) -> None:
        self._version += 1
        folder = self._folder / "etcd-test"
        folder.mkdir(parents=True, exist_ok=True)
        data = b'{"record": %b, "version": %d}' % (encoded, self._version)
        (folder / "record.json").write_bytes(data)


class Sessions:
    """Sessions on the shared ZooKeeper servers, reused across tests because connecting is slow."""

    def __init__(self) -> None:
        self._by_size: dict[int, list[ZooKeeperSession]] = {}

    def cycle_for(self, size: int) -> Iterator[ZooKeeperSession]:
        """Return an endless cycle of three sessions on the ensemble of `size` servers."""
        if size not in self._by_size:
            url = ZooKeeperUrl.parse(real_zookeeper.shared_servers(size).url("/any"))
            self._by_size[size] = [ZooKeeperSession(url) for _ in range(3)]
            for session in self._by_size[size]:
                session.send_request(lambda client: client.exists_async("/"), wait_seconds=60.0)
        return itertools.cycle(self._by_size[size])

    def close(self) -> None:
        for session in itertools.chain.from_iterable(self._by_size.values()):
            session.close()
        self._by_size.clear()


class InZooKeeper:
    def __init__(self, size: int, _folder: Path, sessions: Sessions) -> None:
        self._sessions = sessions.cycle_for(size)
        self._path = f"/contract/{uuid.uuid4().hex}"

    def session(self) -> ErasableStore[Record]:
        return ZooKeeperStore(next(self._sessions), self._path, "etcd-test")

    def write_raw(self, encoded: bytes) -> None:
        session, znode = next(self._sessions), f"{self._path}/etcd-test/record"
        session.make_path(znode)
        session.send_request(lambda client: client.set_async(znode, encoded))


PLACES: dict[str, Callable[[Path, Sessions], Place]] = {
    "memory": InMemory,
    "file": InFile,
    "simulation": InSimulation,
    "zookeeper": partial(InZooKeeper, 1),
    "zookeeper-ensemble": partial(InZooKeeper, 3),
}
