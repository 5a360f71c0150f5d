"""The HTTP client against servers that misbehave."""

import socket
import ssl
import threading
import time
from contextlib import suppress
from pathlib import Path

import pytest

from etcdmesos.adapters.http import host_names
from etcdmesos.adapters.http.client import (
    BadResponse,
    Cancellation,
    Limits,
    NotConnected,
    RequestFailed,
    request,
)
from tests.adapters.etcd.peers import answering, peer
from tests.support.free_ports import free_port
from tests.support.name_servers import name_servers
from tests.support.tls_front import tls_front
from tests.support.waiting import until

LONG_LIMITS = Limits(total=60.0)
CERTIFICATE = Path(__file__).parents[1] / "backups" / "localhost.pem"
HEAD = b"HTTP/1.1 200 OK\r\n\r\n"


def get_body(url, **options):
    with request("GET", url, **{"limits": LONG_LIMITS, **options}) as response:
        return response.body(1000)


def trickling_handler(prefix):
    """Return a handler that sends `prefix`, and then single bytes forever."""

    def serve(connection):
        connection.recv(65536)
        connection.sendall(prefix)
        while True:
            connection.sendall(b"x")
            time.sleep(0.05)

    return serve


def with_tls(serve):
    """Wrap the handler `serve` in TLS."""

    def handle(connection):
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain(CERTIFICATE)
        with context.wrap_socket(connection, server_side=True) as encrypted:
            serve(encrypted)

    return handle


@pytest.mark.parametrize(
    ("prefix", "message"),
    [(b"HTTP/1.1 200 OK\r\nX: ", "no answer"), (HEAD, "the response is not complete")],
)
@pytest.mark.parametrize("scheme", ["http", "https"])
def test_the_total_timeout_ends_a_trickling_response(scheme, prefix, message, monkeypatch):
    """The server sends `prefix`, and then a byte every 50 ms, in a header or in the body."""
    monkeypatch.setenv("SSL_CERT_FILE", str(CERTIFICATE))
    serve = trickling_handler(prefix)
    with peer(with_tls(serve) if scheme == "https" else serve) as url:
        with pytest.raises(RequestFailed, match=f"^{message} within 0.3 s$"):
            get_body(url.replace("http", scheme), limits=Limits(total=0.3))


def test_an_ordinary_private_ca_is_trusted_once_it_is_named(tmp_path, monkeypatch):
    """The front's CA does not state its key usage.  Backup targets use the same client."""
    with (
        peer(answering(HEAD + b"hello")) as url,
        tls_front(url.removeprefix("http://"), tmp_path, client_cert_optional=True) as front,
    ):
        with pytest.raises(RequestFailed, match="is not trusted"):
            get_body(f"https://{front.address}")
        monkeypatch.setenv("SSL_CERT_FILE", front.ca_file)
        assert get_body(f"https://{front.address}") == b"hello"


def test_the_address_that_last_worked_is_tried_first(monkeypatch):
    """An address that drops packets would otherwise cost seconds on every request.

    The name "there" resolves to two addresses, and the server listens only on the second.
    """
    tried = []

    class RecordingSocket(socket.socket):
        def connect(self, address):
            if self.type == socket.SOCK_STREAM:
                tried.append(address[0])
            super().connect(address)

    with (
        peer(answering(HEAD + b"here")) as url,
        name_servers(monkeypatch, there=["127.0.0.9", "127.0.0.1"]),
    ):
        monkeypatch.setattr(socket, "socket", RecordingSocket)
        named_url = url.replace("127.0.0.1", "there")
        assert get_body(named_url) == get_body(named_url) == b"here"
    assert tried == ["127.0.0.9", "127.0.0.1", "127.0.0.1"]


def test_an_unroutable_address_does_not_mask_the_real_error(monkeypatch):
    """An example is a host's IPv6 address on an IPv4-only network.

    The name "ended" resolves to both addresses.  The first refuses, and the second has no route.
    """
    with name_servers(monkeypatch, ended=["127.0.0.1", "fe80::1"]):
        with pytest.raises(NotConnected, match=r"^connection refused$"):
            get_body(f"http://ended:{free_port()}/")


def test_dns_lookups_resume_after_a_resolver_thread_failed_to_start(monkeypatch):
    """Otherwise a server that has moved would be unreachable until the next restart.

    The name "moving" resolves to 127.0.0.1, and later to 127.0.0.2.  While no thread can start, the
    last known address is used.
    """

    def refuse(_thread):
        raise RuntimeError("can't start new thread")

    def address():
        return host_names.addresses("moving", 80)[0][-1][0]

    with name_servers(monkeypatch, moving=["127.0.0.1"]) as servers:
        assert address() == "127.0.0.1"
        with monkeypatch.context() as full:
            full.setattr(threading.Thread, "start", refuse)
            assert address() == "127.0.0.1"
        servers.move("moving", "127.0.0.2")
        assert address() == "127.0.0.2"


def test_a_stalled_server_hits_the_idle_timeout_before_the_total_timeout():
    with peer(lambda connection: connection.recv(65536) and connection.recv(1)) as url:
        with pytest.raises(RequestFailed, match=r"^no answer: no data was transferred for 0.2 s$"):
            get_body(url, limits=Limits(idle=0.2, total=60.0))


def test_tcp_keepalive_probes_a_silent_server_within_10_seconds():
    """A machine that loses power does not close its connections."""
    timers = []

    def serve(connection):
        connection.recv(65536)
        port = connection.getpeername()[1]
        until(
            lambda: timers.extend(keepalive_timers(port)) or timers,
            "the connection has a keepalive timer",
        )
        connection.sendall(HEAD)

    with peer(serve) as url:
        get_body(url)
    assert 0 < timers[0] <= 10.0


def keepalive_timers(port):
    """Return the seconds until the next keepalive, for each connection from the local `port`."""
    rows = [row.split() for row in Path("/proc/net/tcp").read_text().splitlines()[1:]]
    timers = [row[5].split(":") for row in rows if row[1].endswith(f":{port:04X}")]
    return [int(ticks, 16) / 100 for kind, ticks in timers if kind == "02"]


@pytest.mark.parametrize(
    ("raw_response", "error_type"),
    [
        (b"HTTP/1.1 200 OK\r\nX: y\r\n", RequestFailed),
        (b"HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\nhalf", RequestFailed),
        (b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n4\r\nhalf\r\n", RequestFailed),
        (b"SSH-2.0-OpenSSH_9.2\r\n", BadResponse),
        (HEAD + b"x" * 1001, BadResponse),
    ],
)
def test_a_truncated_oversized_or_non_http_response_fails(raw_response, error_type):
    """`get_body` accepts at most 1,000 bytes.  A cut response is RequestFailed, not BadResponse."""
    with peer(answering(raw_response)) as url:
        with pytest.raises(error_type) as caught:
            get_body(url)
    assert type(caught.value) is error_type


@pytest.mark.parametrize("scheme", ["http", "https"])
@pytest.mark.parametrize("sent", [b"", HEAD + b"half"])
def test_another_thread_can_cancel_a_request(scheme, sent, monkeypatch):
    """A body without a length must not look complete when cancelling closes the connection."""
    monkeypatch.setenv("SSL_CERT_FILE", str(CERTIFICATE))
    cancellation = Cancellation()

    def serve(connection):
        connection.recv(65536)
        connection.sendall(sent)
        cancellation.cancel()
        with suppress(OSError):
            connection.recv(1)

    with peer(with_tls(serve) if scheme == "https" else serve) as url:
        url = url.replace("http", scheme)
        with pytest.raises(RequestFailed, match="cancelled"):
            get_body(url, cancellation=cancellation)
        with pytest.raises(NotConnected, match="cancelled"):
            get_body(url, cancellation=cancellation)


def test_an_early_rejection_is_returned_despite_a_connection_reset():
    """The server's reason is more useful than the reset."""
    refused = threading.Event()

    def serve(connection):
        connection.recv(1000)
        connection.sendall(b"HTTP/1.1 403 Forbidden\r\nContent-Length: 7\r\n\r\nno room")
        refused.set()  # closed with data unread, which resets the connection

    def blocks():
        yield b"x" * 100_000
        refused.wait(60)
        for _ in range(100):
            time.sleep(0.01)
            yield b"x" * 100_000

    with peer(serve) as url:
        length = 101 * 100_000
        with request("PUT", url, limits=LONG_LIMITS, body=blocks(), length=length) as response:
            assert (response.status, response.excerpt()) == (403, "no room")


@pytest.mark.parametrize("url", ["", "ftp://h/", "http://", "http://h:x/", "http://[::1/"])
def test_an_invalid_url_is_rejected_before_connecting(url):
    with pytest.raises(NotConnected, match="not an http"):
        get_body(url)


def test_an_unknown_host_is_named_in_the_error():
    """The host may come from a redirect: a NameNode may use names that only it can resolve."""
    host = f"datanode-{'1' * 60}"  # too long to be sent to a name server
    with pytest.raises(NotConnected, match=f"^the host name '{host}' is not known$"):
        get_body(f"http://{host}:9864/webhdfs/v1/x?token=secret")


def test_an_invalid_header_is_not_quoted_in_the_error():
    """The header may be a secret."""
    with pytest.raises(NotConnected, match="characters") as caught:
        get_body(f"http://127.0.0.1:{free_port()}", headers={"Authorization": "planted\r\nX: y"})
    assert "planted" not in str(caught.value)
    assert caught.value.__cause__ is None
