"""The server keeps working despite idle TLS clients and a lack of file descriptors."""

from __future__ import annotations

import asyncio
import contextlib
import resource
import socket
import ssl
import time
from collections.abc import Iterator

import pytest
from attrs import evolve
from starlette.applications import Starlette
from starlette.requests import Request
from starlette.responses import PlainTextResponse, Response
from starlette.routing import Route

from etcdmesos.adapters.certificates.authority import Authority, new_authority
from etcdmesos.adapters.certificates.identity import Identity
from etcdmesos.adapters.http.client import Limits, request
from etcdmesos.adapters.http.connection import (
    MAX_CONNECTIONS,
    MAX_HANDSHAKES,
    WARNING_INTERVAL_SECONDS,
    ClientTimeouts,
    LimitedListener,
)
from etcdmesos.adapters.http.pool import Pool
from etcdmesos.adapters.http.server import HttpServer
from etcdmesos.certificates.contents import DAY, scheduler_contents
from etcdmesos.protocol.proxy_report import TLS_PROTOCOL

HOST = "127.0.0.1"
PATIENCE = ClientTimeouts(request=60.0, stall=60.0)
REQUEST = b"GET / HTTP/1.1\r\nHost: h\r\nConnection: close\r\n\r\n"


async def hello(request: Request) -> Response:
    return PlainTextResponse("hello\n")


async def port_of_client(request: Request) -> Response:
    return PlainTextResponse(str(request.client.port))


@pytest.fixture(scope="module")
def identity(tmp_path_factory) -> Identity:
    """Return a TLS identity for both a local server and its clients."""
    folder, now = tmp_path_factory.mktemp("authority"), time.time()
    made = new_authority(now - DAY, now + DAY)
    (folder / "ca.crt").write_bytes(made.certificate)
    (folder / "ca.key").write_bytes(made.key)
    authority = Authority.read(f"{folder}/ca.crt", f"{folder}/ca.key")
    issued = authority.issue(scheduler_contents(hosts=[HOST], now=now, lifetime=DAY))
    return Identity(authorities=made.certificate, certificate=issued.certificate, key=issued.key)


@contextlib.contextmanager
def serving(
    tls: ssl.SSLContext | None, patience: ClientTimeouts = PATIENCE
) -> Iterator[HttpServer]:
    app = Starlette(routes=[Route("/", hello), Route("/port", port_of_client)])
    server = HttpServer(app, HOST, 0, timeouts=patience, tls=tls)
    server.start()
    try:
        yield server
    finally:
        server.close()


def connected(server: HttpServer) -> socket.socket:
    return socket.create_connection((HOST, server.port), timeout=60)


def answer(client: socket.socket) -> bytes:
    client.sendall(REQUEST)
    came = b""
    while block := client.recv(65536):
        came += block
    return came


def said(caplog: pytest.LogCaptureFixture) -> list[str]:
    return [record.msg for record in caplog.records]


def test_idle_connections_do_not_lock_out_a_tls_client(identity, caplog, monkeypatch) -> None:
    """Connections count before the handshake, and the oldest are closed to make room."""
    monkeypatch.setattr(LimitedListener, "_said_at", -WARNING_INTERVAL_SECONDS)
    with serving(identity.server_context()) as server, contextlib.ExitStack() as stack:
        crowd = [stack.enter_context(connected(server)) for _ in range(MAX_CONNECTIONS + 40)]
        plain = stack.enter_context(connected(server))
        with identity.context.wrap_socket(plain, server_hostname=HOST) as client:
            assert b"200 OK" in answer(client)
        assert [client.recv(1) for client in crowd[:40]] == [b""] * 40
    assert said(caplog) == ["closing connections because too many are open"]


def test_a_crowd_of_handshakes_turns_away_only_proxies_and_those_that_have_given_up(identity):
    """The clients are all in the kernel's queue before the server accepts the first."""
    as_proxy = evolve(identity, protocols=("http/1.1", TLS_PROTOCOL))
    with contextlib.ExitStack() as stack:
        listening = socket.create_server((HOST, 0))
        listener = stack.enter_context(LimitedListener(listening, PATIENCE, requires_tls=True))
        listener.setblocking(False)

        def say_hello(client_identity: Identity) -> socket.socket:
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

        say_hello(identity).close()
        proxies = [say_hello(as_proxy) for _ in range(MAX_HANDSHAKES + 10)]
        operator = say_hello(identity)
        expected = [client.getsockname() for client in (*proxies[:MAX_HANDSHAKES], operator)]
        assert asyncio.run(accept_all()) == expected


def test_a_pool_needs_a_new_handshake_only_for_a_new_identity(identity) -> None:
    with serving(identity.server_context()) as server, contextlib.closing(Pool()) as pool:

        def client_port(current: Identity) -> bytes:
            url, limits = f"https://{HOST}:{server.port}/port", Limits(total=60)
            with request("GET", url, limits=limits, tls_identity=lambda: current, pool=pool) as got:
                return got.body(100)

        renewed = evolve(identity, certificate=identity.certificate + b"\n")
        ports = [client_port(current) for current in (identity, evolve(identity), renewed, renewed)]
    assert ports[0] == ports[1] != ports[2] == ports[3]


def test_an_unfinished_handshake_is_closed_after_the_request_timeout(identity) -> None:
    patience = ClientTimeouts(request=0.5, stall=60.0)
    with serving(identity.server_context(), patience) as server, connected(server) as client:
        began = time.monotonic()
        assert client.recv(1) == b""
        assert time.monotonic() - began < 30


def test_lack_of_descriptors_is_logged_once_and_the_server_recovers(caplog, monkeypatch) -> None:
    monkeypatch.setattr(LimitedListener, "_said_at", -WARNING_INTERVAL_SECONDS)
    limits = resource.getrlimit(resource.RLIMIT_NOFILE)
    with serving(None) as server, contextlib.ExitStack() as stack:
        clients = [stack.enter_context(socket.socket()) for _ in range(20)]
        with socket.socket() as lowest_free:
            most = lowest_free.fileno()
        resource.setrlimit(resource.RLIMIT_NOFILE, (most, limits[1]))
        try:
            for client in clients:
                client.settimeout(60)
                client.connect((HOST, server.port))
            until = time.monotonic() + 60
            while not caplog.records and time.monotonic() < until:
                time.sleep(0.05)
        finally:
            resource.setrlimit(resource.RLIMIT_NOFILE, limits)
        assert all(b"200 OK" in answer(client) for client in clients)
    assert said(caplog) == ["cannot accept connections"]
