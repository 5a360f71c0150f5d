"""The load of fleet.py.  Each kind of client runs in a child process, on one event loop."""

import asyncio
import multiprocessing
import os
import random
import re
import ssl
from asyncio.sslproto import SSLProtocol
from collections.abc import Callable, Coroutine, Iterator, Sequence
from contextlib import contextmanager, nullcontext
from multiprocessing.sharedctypes import RawArray, RawValue
from typing import Any

import stand
from attrs import define, fields
from disruption_clusters import LIMIT_SECONDS, SIZE
from disruption_deployment import ADMIN, DeployedCluster

from etcdmesos.protocol import proxy_report
from etcdmesos.proxy.model import Settings
from etcdmesos.statemachine.asking import with_jitter

BUSY_PAUSE_SECONDS = 1.0
_TIMEOUT_SECONDS = 2.0
_CUT, _TIMED_OUT = -1, -2
_PARALLEL_CONNECTS = 4
"""One process does the TLS handshakes of all light clients, so they take turns."""
_READ = b'{"key": "AA==", "countOnly": true, "serializable": false}'
_CHECK = (
    b"POST /v3/kv/range HTTP/1.1\r\nHost: etcd\r\nGrpc-Metadata-Hasleader: true\r\n"
    b"Content-Length: %d\r\n\r\n%s" % (len(_READ), _READ)
)
_LENGTH = re.compile(rb"content-length: (\d+)", re.IGNORECASE)

SSLProtocol.max_size = 16 * 1024  # with the default, the buffers would take 2 GB
_random = random.SystemRandom().random

Job = Coroutine[Any, Any, None]


@define
class _Connection:
    """An HTTP/1.1 connection that is opened again after a failure."""

    host: str
    port: int
    tls: ssl.SSLContext | None = None
    server_name: str | None = None
    _streams: tuple[asyncio.StreamReader, asyncio.StreamWriter] | None = None

    async def request(self, message: bytes) -> int:
        """Send `message`, and return the response's status, _CUT or _TIMED_OUT."""
        try:
            async with asyncio.timeout(_TIMEOUT_SECONDS):
                self._streams = self._streams or await asyncio.open_connection(
                    self.host, self.port, ssl=self.tls, server_hostname=self.server_name
                )
                reader, writer = self._streams
                writer.write(message)
                head = await reader.readuntil(b"\r\n\r\n")
                if length := _LENGTH.search(head):
                    await reader.readexactly(int(length[1]))
                else:
                    await reader.readuntil(b"\r\n0\r\n")
                    while await reader.readline() not in (b"\r\n", b""):
                        pass  # trailers
                return int(head.split()[1])
        except (OSError, EOFError) as error:
            self.close()
            return _TIMED_OUT if isinstance(error, TimeoutError) else _CUT

    @property
    def is_open(self) -> bool:
        return self._streams is not None and not self._streams[0].at_eof()

    def close(self) -> None:
        if self._streams:
            self._streams[1].transport.abort()
        self._streams = None


@contextmanager
def _running(jobs: Callable[[], Iterator[Job]]) -> Iterator[None]:
    async def run_all() -> None:
        os.setsid()  # Linux shares the cores between sessions
        await asyncio.gather(*jobs())

    process = multiprocessing.get_context("fork").Process(target=lambda: asyncio.run(run_all()))
    process.start()
    try:
        yield
    finally:
        process.kill()
        process.join()


def _admin_connection() -> Callable[[], _Connection]:
    # Verifying the certificate would make the clients slower than the scheduler.
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    context.set_alpn_protocols(["http/1.1", proxy_report.TLS_PROTOCOL])
    host, port = ADMIN.split(":")
    return lambda: _Connection(host, int(port), context)


def _poll(number: int) -> bytes:
    """Return a GET request with the report of proxy `number`."""
    report = proxy_report.ProxyReport(
        framework="etcd-bench",
        host=f"host-{number}",
        listen="127.0.0.1:2379",
        version="0",
        certificate_expiry=None,
    )
    header = f"{proxy_report.HEADER}: {proxy_report.encode(report)}"
    return f"GET /stats HTTP/1.1\r\nHost: scheduler\r\n{header}\r\n\r\n".encode()


@contextmanager
def busy_clients(proxy_ports: Sequence[int]) -> Iterator[None]:
    """Keep a connection through each proxy to every member, and send requests on all of them."""

    async def client(port: int) -> None:
        connection = _Connection("127.0.0.1", port)
        while True:
            await connection.request(b"GET /version HTTP/1.1\r\nHost: etcd\r\n\r\n")
            await asyncio.sleep(with_jitter(BUSY_PAUSE_SECONDS, _random()))

    with _running(lambda: (client(port) for port in proxy_ports for _ in range(SIZE))):
        yield


@contextmanager
def light_proxies(cluster: DeployedCluster, count: int, *, with_checks: bool) -> Iterator[Any]:
    """Send the requests of so many idle proxies, and enter the block once all have connected.

    The result's `value` counts the requests that have failed.
    """
    failures, started = RawValue("i"), RawValue("i")
    connects = asyncio.Semaphore(_PARALLEL_CONNECTS)
    settings = fields(Settings)
    identity = cluster.tls.identity("bench")()
    members, admin = cluster.members() if with_checks else [], _admin_connection()

    async def repeat(connection: _Connection, message: bytes, interval: float) -> None:
        async with connects:
            await connection.request(message)
        started.value += 1
        await asyncio.sleep(interval * _random())
        while True:
            async with nullcontext() if connection.is_open else connects:
                has_failed = await connection.request(message) != 200
            failures.value += has_failed
            await asyncio.sleep(interval)

    def jobs() -> Iterator[Job]:
        for number in range(count):
            yield repeat(admin(), _poll(number), settings.lookup_interval.default)
            interval = with_jitter(settings.idle_interval.default, _random())
            for member in members:
                tls = identity.context, identity.server_name
                yield repeat(_Connection(member.host, member.port, *tls), _CHECK, interval)

    with _running(jobs):
        total = count * (1 + len(members))
        stand.wait_until(lambda: started.value == total, "the clients", 1.0, LIMIT_SECONDS)
        yield failures


@contextmanager
def flood(count: int) -> Iterator[Sequence[int]]:
    """Poll the scheduler every 2 s over a new connection, as proxies do.

    The result has the numbers of requests that were answered, refused and without a response.
    """
    outcomes = RawArray("i", 3)
    admin = _admin_connection()

    async def poller(number: int) -> None:
        connection = admin()
        await asyncio.sleep(_TIMEOUT_SECONDS * _random())
        while True:
            status = await connection.request(_poll(number))
            outcomes[{200: 0, _TIMED_OUT: 2}.get(status, 1)] += 1
            connection.close()
            await asyncio.sleep(_TIMEOUT_SECONDS)

    with _running(lambda: map(poller, range(count))):
        yield outcomes
