"""The HTTP server for ASGI applications, tested with real sockets."""

import asyncio
import contextlib
import errno
import http.client
import logging
import os
import signal
import socket
import threading
import time
import urllib.request
from collections.abc import AsyncIterator, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import asynccontextmanager, closing
from typing import Any

import pytest
from starlette.applications import Starlette
from starlette.requests import Request
from starlette.responses import PlainTextResponse, Response, StreamingResponse
from starlette.routing import Route

from etcdmesos.adapters.http.connection import ClientTimeouts
from etcdmesos.adapters.http.limited_listener import (
    MAX_CONNECTIONS,
    WARNING_INTERVAL_SECONDS,
    LimitedListener,
)
from etcdmesos.adapters.http.listen_socket import listen
from etcdmesos.adapters.http.server import HttpServer
from etcdmesos.errors import BadUsage, Unavailable


async def hello(request: Request) -> Response:
    return PlainTextResponse("hello\n")


ARRIVED = threading.Event()
"""Set when a request for /slow arrives."""


async def slow(request: Request) -> Response:
    ARRIVED.set()
    await asyncio.sleep(0.3)
    return PlainTextResponse("late\n")


async def endless(request: Request) -> Response:
    async def ticks() -> AsyncIterator[bytes]:
        while True:
            yield b"tick\n"
            await asyncio.sleep(0.01)

    return StreamingResponse(ticks())


async def stalling(request: Request) -> Response:
    async def blocks() -> AsyncIterator[bytes]:
        yield b"tick\n"
        await asyncio.sleep(3600)

    return StreamingResponse(blocks())


def app() -> Starlette:
    paths = {"/": hello, "/slow": slow, "/endless": endless, "/halting": stalling}
    return Starlette(routes=[Route(*route, methods=["GET", "POST"]) for route in paths.items()])


@pytest.fixture
def server() -> Iterator[HttpServer]:
    server = HttpServer(app(), "127.0.0.1", 0)
    server.start()
    yield server
    server.close()


def get(server: HttpServer, path: str) -> http.client.HTTPResponse:
    """Send a GET without any proxy.  Close the returned response to close its connection."""
    direct = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    response = direct.open(f"http://127.0.0.1:{server.port}{path}", timeout=60)
    assert isinstance(response, http.client.HTTPResponse)
    return response


def test_requests_are_answered_as_soon_as_start_returns() -> None:
    for _ in range(5):
        server = HttpServer(app(), "127.0.0.1", 0)
        server.start()
        try:
            assert server.port > 0
            with get(server, "/") as response:
                assert (response.status, response.read()) == (200, b"hello\n")
                assert response.getheader("server") is None
        finally:
            server.close()


def test_a_port_in_use_is_a_usage_error(server: HttpServer) -> None:
    second = HttpServer(app(), "127.0.0.1", server.port)
    with pytest.raises(BadUsage, match=f"port {server.port} on 127.0.0.1 is in use"):
        second.start()
    second.close()


@pytest.mark.parametrize(
    ("host", "port", "error", "reason"),
    [
        ("203.0.113.7", 0, Unavailable, "cannot assign requested address"),
        ("no.such.host.invalid", 0, Unavailable, "the host name is not known"),
        ("127.0.0.1", 70000, BadUsage, "70000"),
    ],
)
def test_an_unavailable_listen_address_is_a_retryable_error_but_a_bad_port_is_not(
    host, port, error, reason
):
    with pytest.raises(error, match=reason) as caught:
        HttpServer(app(), host, port).start()
    assert "\n" not in str(caught.value)


def test_the_port_is_free_after_close() -> None:
    """A restarted scheduler takes the same port at once, even with connections left."""
    first = HttpServer(app(), "127.0.0.1", 0)
    first.start()
    with closing(http.client.HTTPConnection("127.0.0.1", first.port, timeout=60)) as client:
        client.request("GET", "/")
        client.getresponse().read()
        first.close()
        second = HttpServer(app(), "127.0.0.1", first.port)
        second.start()
        second.close()


def test_close_lets_a_short_response_finish(server: HttpServer) -> None:
    """The handler of /slow sets ARRIVED, and responds with "late" after 0.3 s."""
    with closing(http.client.HTTPConnection("127.0.0.1", server.port, timeout=60)) as client:
        ARRIVED.clear()
        client.request("GET", "/slow")
        assert ARRIVED.wait(60)
        server.close()
        assert client.getresponse().read() == b"late\n"


def test_close_ends_endless_responses_promptly_and_logs_nothing(
    server: HttpServer, caplog: pytest.LogCaptureFixture
) -> None:
    responses = [get(server, "/endless") for _ in range(5)]
    for response in responses:
        assert response.read(5) == b"tick\n"
    with socket.create_connection(("127.0.0.1", server.port)) as idle:
        idle.sendall(b"GET / HT")
        began = time.monotonic()
        with caplog.at_level(logging.INFO):
            server.close()
        assert time.monotonic() - began < 20.0
    assert caplog.records == []
    assert not [t for t in threading.enumerate() if t.name.startswith("http-")]
    for response in responses:
        response.close()


def test_clients_that_connect_during_close_do_not_hang(server: HttpServer) -> None:
    """Each client gets a response, an EOF or a refusal."""
    first_bytes: list[bytes] = []

    def visit() -> None:
        while True:
            try:
                client = socket.create_connection(("127.0.0.1", server.port), timeout=60)
            except ConnectionError:
                return
            with client, contextlib.suppress(ConnectionError):
                client.sendall(b"GET / HTTP/1.1\r\nHost: here\r\nConnection: close\r\n\r\n")
                first_bytes.append(client.recv(1))

    with ThreadPoolExecutor() as pool:
        visits = [pool.submit(visit) for _ in range(4)]
        server.close()
        for future in visits:
            future.result(60)
    assert set(first_bytes) <= {b"H", b""}


@pytest.fixture
def short_timeout_server() -> Iterator[HttpServer]:
    """Yield a server whose timeouts are short, but long enough for a busy test machine."""
    server = HttpServer(app(), "127.0.0.1", 0, timeouts=ClientTimeouts(request=1.0, stall=1.0))
    server.start()
    yield server
    server.close()


def connect(server: HttpServer) -> socket.socket:
    return socket.create_connection(("127.0.0.1", server.port), timeout=60)


def read_until_closed(client: socket.socket) -> bytes:
    """Return all bytes received until the server closes the connection."""
    received = b""
    with contextlib.suppress(ConnectionError):
        while block := client.recv(65536):
            received += block
    return received


@pytest.mark.parametrize(
    "sent",
    [
        pytest.param(b"", id="nothing"),
        pytest.param(b"GET / HTTP/1.1\r\nHost: h", id="half a head"),
        pytest.param(b"POST /slow HTTP/1.1\r\nHost: h\r\nContent-Length: 9\r\n\r\n1", id="body"),
    ],
)
def test_an_unfinished_request_is_disconnected(
    short_timeout_server: HttpServer, sent: bytes
) -> None:
    """The server's timeout is 1 s.

    `read_until_closed` raises if the connection stays open 60 s.
    """
    with connect(short_timeout_server) as client:
        client.sendall(sent)
        read_until_closed(client)


def test_an_unfinished_second_request_is_disconnected(short_timeout_server: HttpServer) -> None:
    with connect(short_timeout_server) as client:
        client.sendall(b"GET / HTTP/1.1\r\nHost: h\r\n\r\nGET / HT")
        assert read_until_closed(client).count(b"200 OK") == 1


def test_a_client_that_does_not_read_its_response_is_disconnected() -> None:
    """Such a client would hold a descriptor and the buffered response."""
    ended = threading.Event()

    async def large_stream(request: Request) -> Response:
        async def blocks() -> AsyncIterator[bytes]:
            try:
                while True:
                    yield bytes(1024 * 1024)
                    await asyncio.sleep(0)
            finally:
                ended.set()

        return StreamingResponse(blocks())

    timeouts = ClientTimeouts(request=10.0, stall=0.2)
    server = HttpServer(
        Starlette(routes=[Route("/", large_stream)]), "127.0.0.1", 0, timeouts=timeouts
    )
    server.start()
    with connect(server) as client:
        client.sendall(b"GET / HTTP/1.1\r\nHost: h\r\n\r\n")
        assert ended.wait(60)
    server.close()


def test_a_streaming_response_does_not_time_out_while_the_client_keeps_reading(
    short_timeout_server: HttpServer,
) -> None:
    """The server's timeouts are 1 s, and /endless streams "tick" lines forever."""
    with get(short_timeout_server, "/endless") as response:
        deadline = time.monotonic() + 2.5
        while time.monotonic() < deadline:
            assert response.read(5) == b"tick\n"


def test_idle_connections_do_not_lock_out_an_active_client(
    server: HttpServer, caplog: pytest.LogCaptureFixture, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The connections that were idle longest are closed, and that is logged once."""
    # Reset the warning's rate limit, which earlier tests may have used up.
    monkeypatch.setattr(LimitedListener, "_said_at", -WARNING_INTERVAL_SECONDS)
    with contextlib.ExitStack() as stack:
        clients = [stack.enter_context(connect(server)) for _ in range(MAX_CONNECTIONS + 50)]
        for client in (stack.enter_context(connect(server)), clients[-1]):
            client.sendall(b"GET / HTTP/1.1\r\nHost: h\r\nConnection: close\r\n\r\n")
            assert b"200 OK" in read_until_closed(client)
        assert [read_until_closed(client) for client in clients[:50]] == [b""] * 50
    warnings = [r for r in caplog.records if r.message.startswith("closing connections")]
    assert len(warnings) == 1


@pytest.mark.parametrize("protects_responses", [True, False])
def test_evicting_the_oldest_client_at_the_connection_limit_is_configurable(
    protects_responses: bool,
) -> None:
    """All connections are busy with /halting, a response that starts and never ends.

    With `protects_responses`, as for downloads, a new client is turned away.  Without it, as for
    event streams, the oldest client is evicted, because the new one may be a liveness check.
    """
    timeouts = ClientTimeouts(request=60.0, stall=60.0, protects_responses=protects_responses)
    server = HttpServer(app(), "127.0.0.1", 0, timeouts=timeouts)
    server.start()
    with contextlib.ExitStack() as stack:
        stack.callback(server.close)
        clients = [stack.enter_context(connect(server)) for _ in range(MAX_CONNECTIONS)]
        for client in clients:
            client.sendall(b"GET /halting HTTP/1.1\r\nHost: h\r\n\r\n")
            assert client.recv(1) == b"H"
        with connect(server) as late, contextlib.suppress(ConnectionError):
            late.sendall(b"GET / HTTP/1.1\r\nHost: h\r\nConnection: close\r\n\r\n")
            assert (b"200 OK" in read_until_closed(late)) != protects_responses
        if protects_responses:
            assert clients[0].recv(1)
        else:
            read_until_closed(clients[0])
            assert clients[1].recv(1)


def test_the_server_does_not_change_signal_handlers() -> None:
    """The initial handlers vary: a shell starts a background job with SIGINT ignored."""
    handled = (signal.SIGINT, signal.SIGTERM)
    before = [signal.getsignal(number) for number in handled]
    server = HttpServer(app(), "127.0.0.1", 0)
    server.start()
    while_serving = [signal.getsignal(number) for number in handled]
    server.close()
    assert while_serving == before
    assert [signal.getsignal(number) for number in handled] == before


def test_requests_are_not_logged(server: HttpServer, caplog: pytest.LogCaptureFixture) -> None:
    """Agents and scrapers send requests every second, which would flood the log."""
    with caplog.at_level(logging.DEBUG):
        get(server, "/").close()
    assert [r for r in caplog.records if r.name.startswith("uvicorn")] == []


def test_starting_the_server_raises_if_the_asgi_application_fails_to_start() -> None:
    """start() raises instead of waiting for ever."""

    @asynccontextmanager
    async def broken(app: Starlette) -> AsyncIterator[None]:
        if app.routes == []:
            raise RuntimeError("no")
        yield

    server = HttpServer(Starlette(lifespan=broken), "127.0.0.1", 0)
    with pytest.raises(RuntimeError, match="did not start"):
        server.start()
    server.close()


def test_listening_on_ipv6_without_kernel_support_is_a_usage_error(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """This happens when the kernel was started with ipv6.disable=1."""

    class Ipv4OnlySocket(socket.socket):
        def __init__(self, family: int = -1, *rest: Any) -> None:
            if family == socket.AF_INET6:
                raise OSError(errno.EAFNOSUPPORT, os.strerror(errno.EAFNOSUPPORT))
            super().__init__(family, *rest)

    monkeypatch.setattr(socket, "socket", Ipv4OnlySocket)
    with pytest.raises(BadUsage, match="port 0 of ::1: address family not supported"):
        listen("::1", 0)


def test_the_server_listens_on_ipv6() -> None:
    server = HttpServer(app(), "::1", 0)
    try:
        server.start()
    except BadUsage:
        pytest.skip("no IPv6 here")
    with closing(http.client.HTTPConnection("::1", server.port, timeout=60)) as client:
        client.request("GET", "/")
        assert client.getresponse().status == 200
    server.close()
