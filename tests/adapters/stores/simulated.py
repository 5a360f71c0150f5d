"""Adapts the simulation's record store to the contract tests of the real stores."""

import itertools
import threading
from collections.abc import Callable
from functools import partial
from pathlib import Path
from random import Random
from typing import Any

from etcdmesos.cluster.state.record import Record
from etcdmesos.errors import StoreError
from etcdmesos.simulation.engine.channel import Channels
from etcdmesos.simulation.engine.clock import Clock, ProcessClock
from etcdmesos.simulation.engine.network import Network
from etcdmesos.simulation.simulated.zookeeper.client import Client
from etcdmesos.simulation.simulated.zookeeper.record_store import ZooKeeperRecord
from etcdmesos.simulation.simulated.zookeeper.service import Create, SetData, Transaction, ZooKeeper
from etcdmesos.statemachine.ports import ErasableStore


class InSimulation:
    """Storage for one record in the simulated ZooKeeper."""

    def __init__(self, _folder: Path, _sessions: object) -> None:
        self._clock = Clock()
        network = Network(self._clock, Random(1))
        self._service = ZooKeeper(network, Random(1), lambda *_: None)
        self._channels = Channels(network)
        self._writers = itertools.count(1)
        self._lock = threading.Lock()
        self._path = "/record"

    def session(self) -> ErasableStore[Record]:
        number = next(self._writers)
        self._service.network.add_endpoint(f"writer-{number}")
        clock = ProcessClock(self._clock)
        client = Client(self._service, self._channels, clock, f"writer-{number}", number, 10.0)
        client.start()
        self._clock.run_until(self._clock.now + 1.0)
        return _InVirtualTime(ZooKeeperRecord(client, self._path), self._clock, self._lock)

    def write_raw(self, encoded: bytes) -> None:
        tree = self._service.tree
        znode = tree.znodes.get(self._path)
        write = (
            Create(self._path, encoded)
            if znode is None
            else SetData(self._path, encoded, znode.stat.version)
        )
        tree.execute(Transaction((write,)), session=0)


class _InVirtualTime:
    """A blocking wrapper of the simulated store, which itself uses callbacks."""

    def __init__(self, store: ZooKeeperRecord, clock: Clock, lock: threading.Lock) -> None:
        self._store = store
        self._clock = clock
        self._lock = lock

    def load(self) -> Record | None:
        record: Record | None = self._run_to_completion(self._store.load)
        return record

    def save(self, record: Record, /) -> None:
        self._run_to_completion(partial(self._store.save, record))

    def delete(self) -> None:
        self._run_to_completion(self._store.delete)

    def put_aside(self) -> str:
        name: str = self._run_to_completion(self._store.put_aside)
        return name

    def close(self) -> None:
        self._store.close()

    def _run_to_completion(self, operation: Callable[[Callable[[Any], None]], None]) -> Any:
        """Start `operation`, advance virtual time until it finishes, and return or raise."""
        results: list[Any] = []
        with self._lock:
            operation(results.append)
            self._clock.run_while(lambda: not results, self._clock.now + 60.0)
        (result,) = results
        if isinstance(result, StoreError):
            raise result
        return result
