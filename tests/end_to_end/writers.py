"""A load of 200 writes a second with transactions and leases, which notes what was acknowledged.

    with Writers(client_urls, user="root:secret", who=who) as writers:
        writers.wait_for(500)
        ...
    assert writers.missing(client) == []

Every write creates one key below PREFIX that is never changed again, so each lost write shows.
"""

from __future__ import annotations

import itertools
import threading
import time
from collections.abc import Sequence
from typing import Any, NamedTuple, Self

from etcdmesos.adapters.certificates.identity import Who
from etcdmesos.adapters.etcd.client import client_of, etcd3, grpc
from tests.waiting import LIMIT, until

PREFIX = "written/"
RATE = 200.0
"""Writes a second, if the machine keeps up."""
THREADS = 4
TIMEOUT = 5.0
"""Seconds after which a write counts as failed."""
AFTER_FAILURE = 0.5
"""Seconds that a thread waits after a failed write.  etcd logs every write that it rejects."""
FAILURES = (grpc.RpcError, etcd3.exceptions.Etcd3Exception)


class Write(NamedTuple):
    revision: int
    at: float
    """When it was acknowledged, in Unix time."""
    key: str


def connected(
    client_urls: Sequence[str], user: str = "", who: Who | None = None, timeout: float = TIMEOUT
) -> Any:
    """A python-etcd3 client, for a `with`; `user` is name:password."""
    name, _, password = user.partition(":")
    return until(
        lambda: client_of(client_urls, timeout, name, password, who), "a login", ignoring=FAILURES
    )


class Writers:
    """Writes inside its `with`, to whichever member answers."""

    def __init__(
        self,
        client_urls: Sequence[str],
        *,
        user: str = "",
        who: Who | None = None,
        name: str = "load",
        rate: float = RATE,
    ) -> None:
        """Loads on one cluster need different names."""
        self.acknowledged: list[Write] = []
        self.ttls: dict[int, int] = {}
        """Of every lease that was granted, by its ID."""
        self.lasting: list[int] = []
        """The leases that are never revoked."""
        self._client = connected(client_urls, user, who)
        self._name = name
        self._pause = THREADS / rate
        self._stopped = threading.Event()
        self._threads = [
            threading.Thread(target=self._write, args=(n,), daemon=True) for n in range(THREADS)
        ]

    def __enter__(self) -> Self:
        for thread in self._threads:
            thread.start()
        self.wait_for(1)
        return self

    def __exit__(self, *_: object) -> None:
        self.stop()

    def stop(self) -> None:
        """Returns when no write is in progress."""
        self._stopped.set()
        for thread in self._threads:
            thread.join(LIMIT)
        self._client.close()

    def wait_for(self, more: int) -> Write:
        """The newest write, once so many more have been acknowledged."""
        count = len(self.acknowledged) + more
        until(lambda: len(self.acknowledged) >= count, f"{more} more writes")
        return max(self.acknowledged)

    def missing(self, client: Any) -> list[Write]:
        """The acknowledged writes that the client's cluster lacks, oldest first."""
        found = client.get_prefix(f"{PREFIX}{self._name}/", keys_only=True)
        keys = {one.key.decode() for _, one in found}
        return sorted(one for one in self.acknowledged if one.key not in keys)

    def _write(self, thread: int) -> None:
        due, leases = time.monotonic(), list[int]()
        for number in itertools.count():
            if self._stopped.wait(max(0.0, due - time.monotonic())):
                return
            due = max(due, time.monotonic() - 1.0) + self._pause
            key, own = f"{PREFIX}{self._name}/{thread}-{number}", f"{self._name}/{thread}/"
            try:
                revision = self._transaction(key, self._more(own, number, leases))
            except FAILURES:
                due = time.monotonic() + AFTER_FAILURE
            else:
                self.acknowledged.append(Write(revision, time.time(), key))

    def _more(self, own: str, number: int, leases: list[int]) -> list[Any]:
        """What else the write of this number does, to keys that start with `own`."""
        do = self._client.transactions
        if number % 40 == 39:
            return [do.delete(f"{own}queue/", range_end=f"{own}queue0")]
        if number % 10 == 0:
            ttl = 3600 + number % 997
            lease = self._client.lease(ttl).id
            self.ttls[lease] = ttl
            (leases if number % 20 else self.lasting).append(lease)
            return [do.put(f"{own}leased/{number}", "held", lease=lease)]
        if number % 10 == 5 and len(leases) > 10:
            self._client.revoke_lease(leases.pop(0))
        if number % 2:
            return [do.put(f"{own}queue/{number}", "x" * 100), do.put(f"{own}last", str(number))]
        return []

    def _transaction(self, key: str, more: Sequence[Any]) -> int:
        client = self._client
        operations = client._ops_to_requests([client.transactions.put(key, key), *more])
        answer = client.kvstub.Txn(etcd3.etcdrpc.TxnRequest(success=operations), TIMEOUT)
        return int(answer.header.revision)
