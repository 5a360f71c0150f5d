"""The server keeps working despite idle TLS clients and a lack of file descriptors."""

import asyncio
import contextlib
import resource
import socket
import ssl
import subprocess
import sys
import time
import tracemalloc
from collections.abc import Iterator

import pytest
from attrs import evolve
from starlette.applications import Starlette
from starlette.requests import Request
from starlette.responses import PlainTextResponse, Response
from starlette.routing import Route

from etcdmesos.adapters.admin.proxy_connections import MAX_HANDSHAKES, refuses_handshake
from etcdmesos.adapters.certificates.authority import Authority, new_authority
from etcdmesos.adapters.certificates.identity import Identity
from etcdmesos.adapters.http.client import Limits, request
from etcdmesos.adapters.http.connection import ClientTimeouts
from etcdmesos.adapters.http.limited_listener import (
    MAX_CONNECTIONS,
    WARNING_INTERVAL_SECONDS,
    LimitedListener,
)
from etcdmesos.adapters.http.pool import Pool
from etcdmesos.adapters.http.server import HttpServer
from etcdmesos.certificates.contents import DAY, scheduler_contents
from etcdmesos.protocol.proxy_report import TLS_PROTOCOL

HOST = "127.0.0.1"
LONG_TIMEOUTS = ClientTimeouts(request=60.0, stall=60.0)
REQUEST = b"GET / HTTP/1.1\r\nHost: h\r\nConnection: close\r\n\r\n"


async def hello(request: Request) -> Response:
    return PlainTextResponse("hello\n")


async def port_of_client(request: Request) -> Response:
    return PlainTextResponse(str(request.client.port))


@pytest.fixture(scope="module")
def identity(tmp_path_factory) -> Identity:
    """Return a TLS identity for both a local server and its clients."""
    folder, now = tmp_path_factory.mktemp("authority"), time.time()
    ca = new_authority(now - DAY, now + DAY)
    (folder / "ca.crt").write_bytes(ca.certificate)
    (folder / "ca.key").write_bytes(ca.key)
    authority = Authority.read(f"{folder}/ca.crt", f"{folder}/ca.key")
    issued = authority.issue(scheduler_contents(hosts=[HOST], now=now, lifetime=DAY))
    return Identity(authorities=ca.certificate, certificate=issued.certificate, key=issued.key)


@contextlib.contextmanager
def run_server(
    tls: ssl.SSLContext | None, timeouts: ClientTimeouts = LONG_TIMEOUTS
) -> Iterator[HttpServer]:
    app = Starlette(routes=[Route("/", hello), Route("/port", port_of_client)])
    server = HttpServer(app, HOST, 0, timeouts=timeouts, tls=tls)
    server.start()
    try:
        yield server
    finally:
        server.close()


def connect(server: HttpServer) -> socket.socket:
    return socket.create_connection((HOST, server.port), timeout=60)


def get_root(client: socket.socket) -> bytes:
    """Request / on the connection, and return the raw response."""
    client.sendall(REQUEST)
    received = b""
    while block := client.recv(65536):
        received += block
    return received


def log_messages(caplog: pytest.LogCaptureFixture) -> list[str]:
    return [record.msg for record in caplog.records]


def test_idle_connections_do_not_lock_out_a_tls_client(identity, caplog, monkeypatch) -> None:
    """Connections count before the handshake, and the oldest are closed to make room."""
    # Reset the warning's rate limit, which earlier tests may have used up.
    monkeypatch.setattr(LimitedListener, "_said_at", -WARNING_INTERVAL_SECONDS)
    with run_server(identity.server_context()) as server, contextlib.ExitStack() as stack:
        idle_clients = [stack.enter_context(connect(server)) for _ in range(MAX_CONNECTIONS + 40)]
        plain = stack.enter_context(connect(server))
        with identity.context.wrap_socket(plain, server_hostname=HOST) as client:
            assert b"200 OK" in get_root(client)
        assert [client.recv(1) for client in idle_clients[:40]] == [b""] * 40
    assert log_messages(caplog) == ["closing connections because too many are open"]


def test_a_flood_of_handshakes_rejects_only_proxies_and_clients_that_have_disconnected(identity):
    """The clients are all in the kernel's queue before the server accepts the first.

    Proxies identify themselves by ALPN, and only MAX_HANDSHAKES of them are accepted.  The operator
    behind them is accepted too, but the client that has already closed is not.
    """
    as_proxy = evolve(identity, protocols=("http/1.1", TLS_PROTOCOL))
    with contextlib.ExitStack() as stack:
        listening = socket.create_server((HOST, 0))
        listener = stack.enter_context(LimitedListener(listening, LONG_TIMEOUTS, refuses_handshake))
        listener.setblocking(False)

        def send_client_hello(client_identity: Identity) -> socket.socket:
            hello = ssl.MemoryBIO()
            tls = client_identity.context.wrap_bio(ssl.MemoryBIO(), hello, server_hostname=HOST)
            with pytest.raises(ssl.SSLWantReadError):
                tls.do_handshake()
            client = stack.enter_context(socket.create_connection(listener.getsockname()))
            client.sendall(hello.read())
            return client

        async def accept_all() -> list[tuple[str, int]]:
            addresses = []
            for _ in range(10 * MAX_HANDSHAKES):
                with contextlib.suppress(BlockingIOError):
                    client, address = listener.accept()
                    stack.enter_context(client)
                    addresses.append(address)
            return addresses

        send_client_hello(identity).close()
        proxies = [send_client_hello(as_proxy) for _ in range(MAX_HANDSHAKES + 10)]
        operator = send_client_hello(identity)
        expected = [client.getsockname() for client in (*proxies[:MAX_HANDSHAKES], operator)]
        assert asyncio.run(accept_all()) == expected


def test_a_pool_needs_a_new_handshake_only_for_a_new_identity(identity) -> None:
    """/port returns the client's TCP port, so equal ports mean a reused connection.

    An equal copy of the identity reuses it, and a changed certificate does not.
    """
    with run_server(identity.server_context()) as server, contextlib.closing(Pool()) as pool:

        def client_port(current: Identity) -> bytes:
            url, limits = f"https://{HOST}:{server.port}/port", Limits(total=60)
            with request(
                "GET", url, limits=limits, tls_identity=lambda: current, pool=pool
            ) as response:
                return response.body(100)

        renewed = evolve(identity, certificate=identity.certificate + b"\n")
        ports = [client_port(current) for current in (identity, evolve(identity), renewed, renewed)]
    assert ports[0] == ports[1] != ports[2] == ports[3]


def test_the_server_leaves_the_tls_buffer_of_the_embedding_program_alone() -> None:
    """This needs a new process, because the tests have imported the server already."""
    program = f"""
import ssl
from asyncio.sslproto import SSLProtocol

before = SSLProtocol.max_size
from starlette.applications import Starlette
from etcdmesos.adapters.http.server import HttpServer

HttpServer(Starlette(), "{HOST}", 0, tls=ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)).start()
assert SSLProtocol.max_size == before, SSLProtocol.max_size
"""
    subprocess.run([sys.executable, "-c", program], check=True, timeout=120)


@pytest.mark.parametrize("argument", ["tls", "optional_tls"])
def test_an_idle_tls_connection_takes_much_less_than_asyncios_256_kib(identity, argument) -> None:
    count = 20
    app = Starlette(routes=[Route("/", hello)])
    server = HttpServer(
        app, HOST, 0, timeouts=LONG_TIMEOUTS, **{argument: identity.server_context()}
    )
    server.start()
    with contextlib.closing(server), contextlib.ExitStack() as stack:
        tracemalloc.start()
        stack.callback(tracemalloc.stop)
        for _ in range(count):
            client = identity.context.wrap_socket(connect(server), server_hostname=HOST)
            stack.enter_context(client).sendall(b"GET / HTTP/1.1\r\nHost: h\r\n\r\n")
            assert b"200 OK" in client.recv(65536)
        allocated, _ = tracemalloc.get_traced_memory()
    assert allocated / count < 128 * 1024


def test_an_unfinished_handshake_is_closed_after_the_request_timeout(identity) -> None:
    timeouts = ClientTimeouts(request=0.5, stall=60.0)
    with run_server(identity.server_context(), timeouts) as server, connect(server) as client:
        began = time.monotonic()
        assert client.recv(1) == b""
        assert time.monotonic() - began < 30


def test_lack_of_descriptors_is_logged_once_and_the_server_recovers(caplog, monkeypatch) -> None:
    """The open file limit is lowered to the lowest free descriptor, so every accept fails."""
    # Reset the warning's rate limit, which earlier tests may have used up.
    monkeypatch.setattr(LimitedListener, "_said_at", -WARNING_INTERVAL_SECONDS)
    limits = resource.getrlimit(resource.RLIMIT_NOFILE)
    with run_server(None) as server, contextlib.ExitStack() as stack:
        clients = [stack.enter_context(socket.socket()) for _ in range(20)]
        with socket.socket() as lowest_free:
            limit = lowest_free.fileno()
        resource.setrlimit(resource.RLIMIT_NOFILE, (limit, limits[1]))
        try:
            for client in clients:
                client.settimeout(60)
                client.connect((HOST, server.port))
            deadline = time.monotonic() + 60
            while not caplog.records and time.monotonic() < deadline:
                time.sleep(0.05)
        finally:
            resource.setrlimit(resource.RLIMIT_NOFILE, limits)
        assert all(b"200 OK" in get_root(client) for client in clients)
    assert log_messages(caplog) == ["cannot accept connections"]
