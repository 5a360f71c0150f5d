"""A client that writes in the background, and remembers what etcd acknowledged.

    with Writer(client_urls) as writer:
        ...
    assert writer.missing(client) == []

Every write creates a key that is never changed again, so each lost write can be detected.
"""

import itertools
import math
import threading
import time
from collections.abc import Callable, Iterable, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from typing import Any, NamedTuple, Self

from attrs import define, field

from etcdmesos.adapters.certificates.identity import IdentityProvider
from etcdmesos.adapters.etcd.client import cluster_client, etcd3, grpc
from tests.end_to_end.stand import until
from tests.support import waiting
from tests.support.real_etcd import REQUEST_TIMEOUT
from tests.support.waiting import LIMIT

KEY_PREFIX = "written/"
CLIENT_ERRORS = (grpc.RpcError, etcd3.exceptions.Etcd3Exception)
FAILURES_PER_SECOND = 20
"""The limit for all threads together, because etcd logs every write that it rejects."""


class Write(NamedTuple):
    revision: int
    at: float
    """The Unix time at which the write was acknowledged."""
    key: str


class Failure(NamedTuple):
    error: str
    seconds: float
    """The time from the start of the write to the next attempt."""


def _client(
    urls: Sequence[str], user: str, identity: IdentityProvider | None, timeout: float
) -> Any:
    name, _, password = user.partition(":")
    return cluster_client(urls, timeout, name, password, identity)


def connect_client(
    urls: Sequence[str], user: str = "", identity: IdentityProvider | None = None
) -> Any:
    """Return a python-etcd3 client, retrying a failed login.  `user` is name:password."""
    return waiting.until(
        lambda: _client(urls, user, identity, REQUEST_TIMEOUT), "a login", 0.1, CLIENT_ERRORS
    )


@define(eq=False)
class Writer:
    """Writes during its `with` block, which starts once the first write is acknowledged."""

    urls: Sequence[str] | Callable[[], Sequence[str]]
    """The client URLs, or a function that returns them for each new connection.

    With a function, the writer reconnects after a failed write.
    """
    user: str = ""
    identity: IdentityProvider | None = None
    name: str = "writer"
    """Writers of one cluster need different names."""
    rate: float = 20.0
    """Writes a second, if the machine keeps up."""
    threads: int = 1
    timeout: float = 2.0
    """Seconds after which a write counts as failed."""
    writes_per_connection: float = math.inf
    """Each new connection logs in again, and prefers the next member."""
    workload: Any = None
    """An object whose `operations(client, prefix, number)` are added to each write's
    transaction."""

    acknowledged: list[Write] = field(factory=list, init=False)
    failures: list[Failure] = field(factory=list, init=False)
    _stopped: threading.Event = field(factory=threading.Event, init=False)
    _running: list[Any] = field(factory=list, init=False)

    @property
    def prefix(self) -> str:
        return f"{KEY_PREFIX}{self.name}/"

    def __enter__(self) -> Self:
        pool = ThreadPoolExecutor(self.threads, self.name)
        self._running = [pool.submit(self._run, thread) for thread in range(self.threads)]
        pool.shutdown(wait=False)
        try:
            until(lambda: self.acknowledged, "the first write", 0.01)
        except BaseException:
            self.stop()
            raise
        return self

    def __exit__(self, *_: object) -> None:
        self.stop()
        print(
            f"{self.name}: {len(self.acknowledged)} writes, longest pause "
            f"{self.longest_pause():.2f} s, {len(self.failures)} failures {self.failures[-1:]}"
        )

    def stop(self) -> None:
        """Stop writing, and wait for the writes in progress."""
        self._stopped.set()
        for thread in self._running:
            thread.result(LIMIT)

    def wait_for(self, more: int) -> Write:
        """Wait for `more` further acknowledged writes, and return the newest."""
        count = len(self.acknowledged) + more
        until(lambda: len(self.acknowledged) >= count, f"{more} more writes", 0.02)
        return max(self.acknowledged)

    def longest_pause(self) -> float:
        """Return the longest gap between two acknowledgements, in seconds."""
        times = sorted(write.at for write in self.acknowledged)
        return max((after - before for before, after in itertools.pairwise(times)), default=0.0)

    def missing(self, client: Any) -> list[Write]:
        """Return the acknowledged writes that the client's cluster lacks, oldest first.

        Also assert that the existing keys have the values that were written.
        """
        stored = {entry.key: value for value, entry in client.get_prefix(self.prefix)}
        assert all(key == value for key, value in stored.items())
        return sorted(write for write in self.acknowledged if write.key.encode() not in stored)

    def _run(self, thread: int) -> None:
        client = None
        connections = itertools.count()
        with ExitStack() as connection:
            for number in self._paced():
                started = time.monotonic()
                reconnect = (number + 1) % self.writes_per_connection == 0
                try:
                    client = client or connection.enter_context(self._connect(next(connections)))
                    self._write(client, thread, number)
                except CLIENT_ERRORS as error:
                    self._stopped.wait(self.threads / FAILURES_PER_SECOND)
                    # python-etcd3's own exceptions lose etcd's message.
                    cause = error if isinstance(error, grpc.RpcError) else error.__context__
                    self.failures.append(Failure(repr(cause), time.monotonic() - started))
                    reconnect |= callable(self.urls)
                if reconnect:
                    connection.close()
                    client = None

    def _connect(self, turn: int) -> Any:
        urls = until(self.urls, "client URLs") if callable(self.urls) else self.urls
        first = turn % len(urls)
        return _client([*urls[first:], *urls[:first]], self.user, self.identity, self.timeout)

    def _paced(self) -> Iterable[int]:
        """Yield each write's number when it is due.  Catch up on at most a second of delay."""
        due = time.monotonic()
        for number in itertools.count():
            if self._stopped.wait(max(0.0, due - time.monotonic())):
                return
            due = max(due, time.monotonic() - 1.0) + self.threads / self.rate
            yield number

    def _write(self, client: Any, thread: int, number: int) -> None:
        key = f"{self.prefix}{thread}-{number}"
        if self.workload is None:
            response = client.put(key, key)
        else:
            extra = self.workload.operations(client, f"{self.name}/{thread}/", number)
            requests = client._ops_to_requests([client.transactions.put(key, key), *extra])
            response = client.kvstub.Txn(etcd3.etcdrpc.TxnRequest(success=requests), self.timeout)
        self.acknowledged.append(Write(response.header.revision, time.time(), key))


def lost_revisions(writers: Sequence[Writer], *urls: str) -> list[int]:
    """Return the revisions of the acknowledged writes that the cluster at `urls` lacks."""
    assert any(writer.acknowledged for writer in writers)
    with connect_client(urls, writers[0].user, writers[0].identity) as client:
        return sorted(write.revision for writer in writers for write in writer.missing(client))
