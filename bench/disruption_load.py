"""The production workload of disruption.py: writes, reads, watches, leases and locks."""

import itertools
import logging
import os
import random
import threading
import time
from collections import Counter
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager, suppress
from functools import partial
from pathlib import Path
from typing import Any

from disruption_clusters import Cluster, Member, wait_until
from disruption_database import VALUE_BYTES, key
from disruption_writers import CHANNEL_OPTIONS

from etcdmesos.adapters.etcd.client import etcd3, grpc
from etcdmesos.adapters.etcd_files.protobuf import encode_message
from etcdmesos.certificates.contents import members_name
from tests.end_to_end.credentials import Certificates

rpc = etcd3.etcdrpc
CLIENTS = 6
WRITES_PER_SECOND = 200
WRITES_PER_READ = 4
TTL = 10
RETRY_SECONDS = 0.5
"""etcd's Go client waits this long before it opens another stream for its leases."""
HEAVY_KEYS = 20_000
PATIENT_SECONDS = 60.0
"""The timeout of a heavy read, and of the requests that take or revoke a lease."""


class Tally:
    """Counts what the clients of one cluster see, by kind: write, read, watch, lease or lock."""

    def __init__(self, cluster: str) -> None:
        self.sent: Counter[str] = Counter()
        self.failed: Counter[str] = Counter()
        self.in_progress = 0
        self.slowest_write = 0.0
        self._cluster = cluster
        self._lock = threading.Lock()

    def send(self, kind: str, method: Any, request: Any, timeout: float) -> Any:
        """Send a request, and return its future."""
        with self._lock:
            self.sent[kind] += 1
            self.in_progress += 1
        finish = partial(self._finish, kind, time.monotonic())
        call = method.future(request, timeout, wait_for_ready=True)
        call.add_done_callback(finish)
        return call

    def fail(self, kind: str, reason: str) -> None:
        logging.info("%s: %s failed: %s", self._cluster, kind, reason)
        with self._lock:
            self.failed[kind] += 1

    def _finish(self, kind: str, start: float, call: Any) -> None:
        seconds = time.monotonic() - start
        if call.code() != grpc.StatusCode.OK:
            self.fail(kind, f"{call.details()}, after {seconds:.1f} s")
        with self._lock:
            self.in_progress -= 1
            if kind == "write":
                self.slowest_write = max(self.slowest_write, seconds)


def _connect(target: str, tls: Certificates | None) -> Any:
    if tls is None:
        return grpc.insecure_channel(target, CHANNEL_OPTIONS)
    ca, certificate, private_key = (Path(file).read_bytes() for file in tls.files.values())
    credentials = grpc.ssl_channel_credentials(ca, private_key, certificate)
    name = ("grpc.ssl_target_name_override", members_name("etcd-bench"))
    return grpc.secure_channel(target, credentials, [*CHANNEL_OPTIONS, name])


class Client:
    """One application.  Its streams stay with their member until they break."""

    def __init__(self, cluster: Cluster, tally: Tally, stopped: threading.Event) -> None:
        self._cluster = cluster
        self._tally = tally
        self._stopped = stopped
        self._target = ""
        self._channels: list[Any] = []
        self._streams: dict[str, Any] = {}
        self._lock = threading.Lock()
        self.leases: dict[str, int] = {}
        """The ID of the lease of each kind: that of a registered key, and that of a lock."""
        self.update_endpoints()

    def update_endpoints(self) -> None:
        if (target := self._cluster.target()) != self._target:
            self._target = target
            self._channels.append(_connect(target, self._cluster.client_tls))
            self.kv = rpc.KVStub(self._channels[-1])
            self._lessor = rpc.LeaseStub(self._channels[-1])

    def close(self) -> None:
        for channel in self._channels:
            channel.close()

    def cancel_streams(self) -> None:
        with self._lock:
            for stream in self._streams.values():
                stream.cancel()

    def watch(self, first: int, end: int) -> None:
        """Watch a range of keys, and count each time that an established watch breaks."""
        create = rpc.WatchCreateRequest(key=key(first), range_end=key(end))
        request = rpc.WatchRequest(create_request=create)
        while not self._stopped.is_set():
            established, reason = False, "etcd ended it"
            method = rpc.WatchStub(self._channels[-1]).Watch
            try:
                for response in self._open("watch", method, iter([request])):
                    established = True
                    if response.canceled:
                        break
            except grpc.RpcError as error:
                reason = error.details()
            if established and not self._stopped.is_set():
                self._tally.fail("watch", reason)
            self._stopped.wait(RETRY_SECONDS)

    def hold(self, kind: str) -> None:
        """Renew a lease or lock until the load stops, and take another whenever it expires."""
        while not self._stopped.is_set():
            with suppress(grpc.RpcError):
                if kind not in self.leases:
                    self._acquire(kind)
                renewals = self._renewals(self.leases[kind])
                for response in self._open(kind, self._lessor.LeaseKeepAlive, renewals):
                    if response.TTL <= 0:
                        self._tally.fail(kind, f"{self.leases.pop(kind):x} has expired")
                        break
            self._stopped.wait(RETRY_SECONDS)
        if kind in self.leases:
            self._revoke(kind)

    def read_heavily(self) -> None:
        """Repeatedly ask for the ten newest of many keys, which etcd must load and sort."""
        request = rpc.RangeRequest(
            key=key(0), range_end=key(HEAVY_KEYS), limit=10, sort_order="DESCEND", sort_target="MOD"
        )
        while not self._stopped.is_set():
            if self._tally.send("read", self.kv.Range, request, PATIENT_SECONDS).exception():
                self._stopped.wait(RETRY_SECONDS)

    def _open(self, kind: str, method: Any, requests: Iterator[Any]) -> Any:
        """Return the responses of a new stream, or none if the load has stopped."""
        with self._lock:
            if self._stopped.is_set():
                return ()
            if kind in self._streams:
                self._streams[kind].cancel()
            self._streams[kind] = method(requests, wait_for_ready=True)
            return self._streams[kind]

    def _acquire(self, kind: str) -> None:
        lease = self._lessor.LeaseGrant(rpc.LeaseGrantRequest(TTL=TTL), PATIENT_SECONDS).ID
        name = f"/{kind}s/{lease:x}".encode()
        if kind == "lock":
            lock = self._channels[-1].unary_unary("/v3lockpb.Lock/Lock")
            lock(encode_message({1: name, 2: lease}), PATIENT_SECONDS)
        else:
            self.kv.Put(rpc.PutRequest(key=name, lease=lease), PATIENT_SECONDS)
        self.leases[kind] = lease

    def _renewals(self, lease: int) -> Iterator[Any]:
        while not self._stopped.is_set():
            yield rpc.LeaseKeepAliveRequest(ID=lease)
            self._stopped.wait(TTL / 3)

    def _revoke(self, kind: str) -> None:
        """Revoke the lease, which also reveals an expiry that no renewal has reported."""
        try:
            self._lessor.LeaseRevoke(rpc.LeaseRevokeRequest(ID=self.leases[kind]), PATIENT_SECONDS)
        except grpc.RpcError as error:
            if error.code() == grpc.StatusCode.NOT_FOUND:
                self._tally.fail(kind, f"{self.leases[kind]:x} has expired")


def _send_requests(
    clients: list[Client], tally: Tally, keys: int, timeout: float, stopped: threading.Event
) -> None:
    """Write and read random keys at a fixed rate, without waiting for the responses."""
    random_key = partial(random.randrange, keys)
    start = time.monotonic()
    for turn in itertools.count():
        if stopped.wait(start + turn * CLIENTS / WRITES_PER_SECOND - time.monotonic()):
            return
        for client in clients:
            client.update_endpoints()
            put = rpc.PutRequest(key=key(random_key()), value=os.urandom(VALUE_BYTES))
            tally.send("write", client.kv.Put, put, timeout)
            if turn % WRITES_PER_READ == 0:
                get = rpc.RangeRequest(key=key(random_key()))
                tally.send("read", client.kv.Range, get, timeout)


@contextmanager
def in_background(stopped: threading.Event, *jobs: Callable[[], None]) -> Iterator[None]:
    """Run each job in a thread.  After the block, set `stopped`, and raise any job's error."""
    with ThreadPoolExecutor(len(jobs)) as pool:
        runs = [pool.submit(job) for job in jobs]
        try:
            yield
        finally:
            stopped.set()
    for run in runs:
        run.result()


@contextmanager
def running_load(cluster: Cluster, keys: int, timeout: float, heavy_reads: int) -> Iterator[Tally]:
    """Enter the block once all locks are held.  After it, wait for the last responses."""
    tally, stopped = Tally(cluster.name), threading.Event()
    heavy, *clients = (Client(cluster, tally, stopped) for _ in range(1 + CLIENTS))
    holders = [partial(client.hold, kind) for client in clients for kind in ("lease", "lock")]
    watchers = [partial(client.watch, 0, keys // 50) for client in clients]
    sender = partial(_send_requests, clients, tally, keys, timeout, stopped)
    with ExitStack() as stack:
        for client in (heavy, *clients):
            stack.callback(client.close)
        stack.callback(wait_until, lambda: not tally.in_progress, "the last response")
        stack.enter_context(in_background(stopped, *holders, *watchers))
        for client in clients:
            stack.callback(client.cancel_streams)
        stack.callback(stopped.set)
        wait_until(lambda: sum(len(c.leases) for c in clients) == len(holders), "a lease")
        with in_background(stopped, sender, *[heavy.read_heavily] * heavy_reads):
            yield tally


@contextmanager
def downloading(member: Member) -> Iterator[None]:
    """Read large ranges directly from `member` during the block.  These reads are not counted."""
    stopped = threading.Event()
    request = rpc.RangeRequest(key=key(0), range_end=key(10_000))

    def download() -> None:
        with _connect(f"ipv4:{member.host}:{member.port}", member.tls) as channel:
            while not stopped.wait(0.01):
                with suppress(grpc.RpcError):
                    rpc.KVStub(channel).Range(request, 10.0, wait_for_ready=True)

    with in_background(stopped, download):
        yield
