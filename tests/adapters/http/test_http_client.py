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
from tests.support.waiting import until

PATIENT = Limits(total=60.0)
CERTIFICATE = Path(__file__).parents[1] / "backups" / "localhost.pem"
HEAD = b"HTTP/1.1 200 OK\r\n\r\n"


def fetched(url, **options):
    with request("GET", url, **{"limits": PATIENT, **options}) as answer:
        return answer.body(1000)


def dribbling(begin):
    """Sends `begin`, and then one byte after the other, without end."""

    def serve(connection):
        connection.recv(65536)
        connection.sendall(begin)
        while True:
            connection.sendall(b"x")
            time.sleep(0.05)

    return serve


def secured(serve):
    """The same server behind TLS."""

    def handle(connection):
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain(CERTIFICATE)
        with context.wrap_socket(connection, server_side=True) as encrypted:
            serve(encrypted)

    return handle


@pytest.mark.parametrize(
    ("begin", "says"),
    [(b"HTTP/1.1 200 OK\r\nX: ", "no answer"), (HEAD, "the response is not complete")],
)
@pytest.mark.parametrize("scheme", ["http", "https"])
def test_the_limit_is_for_the_whole(scheme, begin, says, monkeypatch):
    """However slowly bytes come, in the head or the body."""
    monkeypatch.setenv("SSL_CERT_FILE", str(CERTIFICATE))
    serve = dribbling(begin)
    with peer(secured(serve) if scheme == "https" else serve) as url:
        with pytest.raises(RequestFailed, match=f"^{says} within 0.3 s$"):
            fetched(url.replace("http", scheme), limits=Limits(total=0.3))


def test_an_address_that_leads_nowhere_leaves_time_for_the_next(monkeypatch):
    """As a host's IPv6 address does where packets to it are dropped."""

    class Lossy(socket.socket):
        def connect(self, address):
            if self.family == socket.AF_INET6:
                time.sleep(self.gettimeout())
                raise TimeoutError
            super().connect(address)

    def both(host, port, **_):
        kind = (socket.SOCK_STREAM, socket.IPPROTO_TCP, "")
        return [
            (socket.AF_INET6, *kind, ("::1", port, 0, 0)),
            (socket.AF_INET, *kind, ("127.0.0.1", port)),
        ]

    with peer(answering(HEAD + b"here")) as url:
        monkeypatch.setattr(socket, "socket", Lossy)
        monkeypatch.setattr(socket, "getaddrinfo", both)
        assert fetched(url, limits=Limits(total=3.0)) == b"here"


def test_who_answered_last_is_asked_first(monkeypatch):
    """Of several addresses one may swallow what is sent there, and cost seconds each time."""
    tried = []

    class Noting(socket.socket):
        def connect(self, address):
            if self.type == socket.SOCK_STREAM:
                tried.append(address[0])
            super().connect(address)

    with (
        peer(answering(HEAD + b"here")) as url,
        name_servers(monkeypatch, there=["127.0.0.9", "127.0.0.1"]),
    ):
        monkeypatch.setattr(socket, "socket", Noting)
        there = url.replace("127.0.0.1", "there")
        assert fetched(there) == fetched(there) == b"here"
    assert tried == ["127.0.0.9", "127.0.0.1", "127.0.0.1"]


def test_an_address_to_which_there_is_no_way_counts_for_nothing(monkeypatch):
    """As a host's IPv6 address where there is IPv4 alone: it is not why a server is missing."""
    with name_servers(monkeypatch, ended=["127.0.0.1", "fe80::1"]):
        with pytest.raises(NotConnected, match=r"^connection refused$"):
            fetched(f"http://ended:{free_port()}/")


def test_a_name_is_looked_up_again_after_a_lack_of_threads(monkeypatch):
    """A server that has moved meanwhile would be missing until the next start."""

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


def test_a_server_that_stalls_is_given_up_before_the_limit_for_the_whole():
    with peer(lambda connection: connection.recv(65536) and connection.recv(1)) as url:
        with pytest.raises(RequestFailed, match=r"^no answer: no data was transferred for 0.2 s$"):
            fetched(url, limits=Limits(idle=0.2, total=60.0))


def test_a_server_that_says_nothing_is_asked_for_a_sign_of_life():
    """By the kernel, within 10 s: a machine that lost its power closes no connection."""
    timers = []

    def serve(connection):
        connection.recv(65536)
        port = connection.getpeername()[1]
        until(lambda: timers.extend(keepalive_timers(port)) or timers, "there is a timer")
        connection.sendall(HEAD)

    with peer(serve) as url:
        fetched(url)
    assert 0 < timers[0] <= 10.0


def keepalive_timers(port):
    """In how many seconds the kernel asks, for each connection from that local port."""
    rows = [row.split() for row in Path("/proc/net/tcp").read_text().splitlines()[1:]]
    of_port = [row[5].split(":") for row in rows if row[1].endswith(f":{port:04X}")]
    return [int(ticks, 16) / 100 for kind, ticks in of_port if kind == "02"]


@pytest.mark.parametrize(
    ("answer", "kind"),
    [
        (b"HTTP/1.1 200 OK\r\nX: y\r\n", RequestFailed),
        (b"HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\nhalf", RequestFailed),
        (b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n4\r\nhalf\r\n", RequestFailed),
        (b"SSH-2.0-OpenSSH_9.2\r\n", BadResponse),
        (HEAD + b"x" * 1001, BadResponse),
    ],
)
def test_half_an_answer_is_none(answer, kind):
    """Nor is one that is no HTTP, or too long."""
    with peer(answering(answer)) as url:
        with pytest.raises(kind) as caught:
            fetched(url)
    assert type(caught.value) is kind


@pytest.mark.parametrize("scheme", ["http", "https"])
@pytest.mark.parametrize("sent", [b"", HEAD + b"half"])
def test_another_thread_ends_it(scheme, sent, monkeypatch):
    """A body that would end with the connection is not taken for whole then."""
    monkeypatch.setenv("SSL_CERT_FILE", str(CERTIFICATE))
    cancellation = Cancellation()

    def serve(connection):
        connection.recv(65536)
        connection.sendall(sent)
        cancellation.cancel()
        with suppress(OSError):
            connection.recv(1)

    with peer(secured(serve) if scheme == "https" else serve) as url:
        url = url.replace("http", scheme)
        with pytest.raises(RequestFailed, match="cancelled"):
            fetched(url, cancellation=cancellation)
        with pytest.raises(NotConnected, match="cancelled"):
            fetched(url, cancellation=cancellation)


def test_who_refuses_a_body_and_cuts_us_off_is_heard():
    """The reason is worth more than that the connection was cut."""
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
        with request("PUT", url, limits=PATIENT, body=blocks(), length=length) as answer:
            assert (answer.status, answer.excerpt()) == (403, "no room")


@pytest.mark.parametrize("url", ["", "ftp://h/", "http://", "http://h:x/", "http://[::1/"])
def test_what_is_no_address_is_not_asked(url):
    with pytest.raises(NotConnected, match="not an http"):
        fetched(url)


def test_a_host_that_is_not_known_is_named():
    """Others may have sent us there: NameNodes name DataNodes as only they may know them."""
    host = f"datanode-{'1' * 60}"  # too long for any DNS to be asked
    with pytest.raises(NotConnected, match=f"^the host name '{host}' is not known$"):
        fetched(f"http://{host}:9864/webhdfs/v1/x?token=secret")


def test_a_header_that_cannot_be_sent_is_not_quoted():
    """It may be a secret."""
    with pytest.raises(NotConnected, match="characters") as caught:
        fetched(f"http://127.0.0.1:{free_port()}", headers={"Authorization": "planted\r\nX: y"})
    assert "planted" not in str(caught.value)
    assert caught.value.__cause__ is None
