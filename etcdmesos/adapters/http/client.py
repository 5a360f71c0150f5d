"""The one HTTP client: a request and its answer, streamed both ways.

It is the standard library's, with what that lacks: limits for the whole, however slowly bytes come,
and an end from another thread.  What a status means is the caller's business.  No error in here
names a URL, a header or a body: they may hold what lets somebody in.
"""

from __future__ import annotations

import base64
import contextlib
import http.client
import io
import math
import os
import socket
import ssl
import threading
import time
from collections.abc import Iterable, Iterator, Mapping
from typing import Any
from urllib.parse import SplitResult, unquote, urlsplit

from attrs import field, frozen

from etcdmesos.adapters.certificates.identity import Identity, IdentityProvider, of_this_machine
from etcdmesos.adapters.http import host_names
from etcdmesos.adapters.http.pool import Connection, Pool
from etcdmesos.errors import EtcdMesosError

BLOCK_BYTES = 256 * 1024
_LAST_WORD_SECONDS = 2.0
"""How long to wait for the answer of a server that cut us off while we were sending."""
_PORTS = {"http": 80, "https": 443}
_PROXY_PORT = 3128
_EXCERPT_LENGTH = 300
_KEEPALIVE = {
    socket.TCP_KEEPIDLE: 10,
    socket.TCP_KEEPINTVL: 5,
    socket.TCP_USER_TIMEOUT: 60_000,
}
"""Seconds without a byte after which the other side is asked for a sign of life, and between two
questions; and milliseconds after which one that gives none is gone."""
_NEXT_ADDRESS = 2.0
"""Seconds for one of several addresses at most: where IPv6 leads nowhere, a host's first is one
that nobody refuses."""


class RequestFailed(EtcdMesosError):
    """There is no answer, or not all of it; whether the request was carried out is not known."""


class NotConnected(RequestFailed):
    """There was no connection: the request was certainly not carried out."""


class BadAnswer(RequestFailed):
    """What came is not HTTP, or longer than any answer to that."""


@frozen(kw_only=True)
class Limits:
    """In seconds: how long nothing may move, and how long all may take.

    Only finding out the address of a host name comes on top, the first time.
    """

    idle: float = math.inf
    total: float
    whole: float = 0.0
    """What errors name instead of `total`, where that is the rest of a longer time."""


class Cancellation:
    """Lets another thread end requests: those under way, and those that would begin later."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._connections: set[socket.socket] = set()
        self.cancelled = False

    def cancel(self) -> None:
        """Each of them ends soon, in RequestFailed.  Does not block."""
        with self._lock:
            self.cancelled = True
            for connection in self._connections:
                with contextlib.suppress(OSError):
                    connection.shutdown(socket.SHUT_RDWR)

    @contextlib.contextmanager
    def ends(self, connection: socket.socket) -> Iterator[None]:
        """Inside the `with`, `cancel` ends whatever waits for `connection`."""
        with self._lock:
            self._connections.add(connection)
        try:
            yield
        finally:
            with self._lock:
                self._connections.discard(connection)


@frozen(kw_only=True)
class Response:
    """An answer whose body is read as it comes.  `status` is HTTP's."""

    status: int
    headers: Mapping[str, str]
    """By lower-case name."""
    _response: http.client.HTTPResponse = field(alias="response", repr=False)
    _deadline: _Deadline = field(alias="deadline", repr=False)

    def blocks(self) -> Iterator[bytes]:
        """The body from beginning to end.  Raises RequestFailed unless all of it came."""
        with _failures("the response is not complete", self._deadline):
            while block := self._response.read1(BLOCK_BYTES):
                yield block
            if self._response.length:
                raise http.client.IncompleteRead(b"", self._response.length)

    def body(self, most: int) -> bytes:
        """The whole body.  Raises RequestFailed, also when it is longer than `most` bytes."""
        body = bytearray()
        for block in self.blocks():
            body += block
            if len(body) > most:
                raise BadAnswer(f"the response is longer than {most} bytes")
        return bytes(body)

    def excerpt(self) -> str:
        """The beginning of the body, or what came of it, as `one_line`."""
        begin = b""
        with contextlib.suppress(RequestFailed):
            for block in self.blocks():
                begin += block
                if len(begin) > 4 * _EXCERPT_LENGTH:
                    break
        return one_line(begin)

    def told(self) -> str:
        """The status, with the `excerpt` of a body that is not empty, for errors."""
        return ": ".join(filter(None, (str(self.status), self.excerpt())))


@contextlib.contextmanager
def request(
    method: str,
    url: str,
    *,
    limits: Limits,
    headers: Mapping[str, str] | None = None,
    body: bytes | Iterable[bytes] = b"",
    length: int | None = None,
    proxied: bool = False,
    cancellation: Cancellation | None = None,
    tls_identity: IdentityProvider | None = None,
    pool: Pool | None = None,
) -> Iterator[Response]:
    """Send a request; inside the `with` the answer can be read.  Redirects are the caller's.

    With `proxied`, HTTPS_PROXY and NO_PROXY in the environment count for https://; http:// is what
    is near, and goes there directly.

    With `tls_identity`, https:// is spoken as that one, and not by the system's certificates.

    With `pool`, connections are reused.  The server may close one at any time, so the caller must
    be able to retry.  It cannot be combined with `tls_identity` or `cancellation`.

    A body that is not bytes must give `length` bytes altogether; what it raises goes through, and
    the server sees the connection cut.  Raises RequestFailed, as NotConnected when the request
    never left.
    """
    if isinstance(body, bytes):
        body, length = (body,), len(body)
    own = {"Content-Length": str(length)} if length or method in ("PUT", "POST") else {}
    target = _parsed(url)
    # No `Connection: close`: servers that refuse a body would cut us off instead of saying why.
    client = _prepared(method, target, {**own, **(headers or {})})
    deadline = _Deadline(limits, cancellation or Cancellation())
    proxy = _proxy_to(target.netloc) if proxied and target.scheme == "https" else None
    server = target.scheme, target.netloc, proxy
    assert pool is None or (tls_identity is None and cancellation is None)
    connection = pool.take(server) if pool else None
    if connection is None:
        opened = contextlib.ExitStack()
        new = opened.enter_context(_connected(target, deadline, tls_identity, proxy))
        connection = Connection(server, new, opened.close)
    reusable = False
    try:
        client.sock = wire = _Wire(connection.socket, deadline)
        with _failures("no answer", deadline):
            client.endheaders()
        cut = _send(client, body, deadline)
        with _failures("no answer", deadline, instead=cut):
            response = client.getresponse()
            if wire.ended:
                # http.client takes half a head for a whole one, and then finds no body.
                raise ConnectionResetError
            if pool:
                # Some servers send the body only once the head is acknowledged, which Linux delays
                # by 40 ms on a reused connection.
                connection.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_QUICKACK, 1)
        yield Response(
            status=response.status,
            headers={name.lower(): value for name, value in response.getheaders()},
            response=response,
            deadline=deadline,
        )
        # A server that rejects a request may not have read its body.
        sent = cut is None and (response.status < 300 or not length)
        received = response.length == 0 or response.isclosed()
        reusable = sent and received and not (response.will_close or wire.ended)
    except RequestFailed:
        if pool:  # whatever broke this connection has probably broken the idle ones
            pool.close(lambda idle: idle.server == server)
        raise
    finally:
        if pool and reusable:
            pool.put(connection)
        else:
            connection.close()


@contextlib.contextmanager
def connected(
    url: str,
    *,
    limits: Limits,
    tls_identity: IdentityProvider | None = None,
    cancellation: Cancellation | None = None,
) -> Iterator[socket.socket]:
    """A connection to the server of `url`, for who speaks HTTP by himself.  Raises NotConnected."""
    deadline = _Deadline(limits, cancellation or Cancellation())
    with _connected(_parsed(url), deadline, tls_identity, proxy=None) as connection:
        yield connection


def reason_of(error: Exception) -> str:
    """In words: `[Errno 111] Connection refused` reads `connection refused`."""
    if isinstance(error, ssl.SSLCertVerificationError):
        return f"its certificate is not trusted: {error.verify_message}"
    if isinstance(error, ssl.SSLEOFError):
        # Since TLS 1.3 our certificate is judged after the handshake, and the verdict may be lost.
        return (
            "TLS: connection closed without an error, possibly because the certificate was rejected"
        )
    if isinstance(error, ssl.SSLError) and error.reason:
        return f"TLS: {error.reason.lower().replace('_', ' ')}"
    if isinstance(error, socket.gaierror):
        late = error.errno == socket.EAI_AGAIN
        return "no name server answers" if late else "the host name is not known"
    if isinstance(error, OSError) and error.errno is not None and error.errno > 0:
        return os.strerror(error.errno).lower()
    return str(error) or type(error).__name__


def one_line(body: bytes) -> str:
    """The beginning of a body as one line of text, for people."""
    text = " ".join(body[: 4 * _EXCERPT_LENGTH].decode("utf-8", "replace").split())
    return text if len(text) <= _EXCERPT_LENGTH else text[:_EXCERPT_LENGTH] + "…"


class _Deadline:
    """Until when a request may take, how long nothing may move, and whether it is still wanted."""

    def __init__(self, limits: Limits, cancellation: Cancellation) -> None:
        self._limits = limits
        self._until = time.monotonic() + limits.total
        self.cancellation = cancellation

    def next_wait(self) -> float:
        """Seconds that the next step may take.  Raises OSError when there should be none."""
        self.check()
        left = self._until - time.monotonic()
        # A time-out of 0 would make a socket a non-blocking one.
        if left <= 0:
            raise TimeoutError
        return min(left, self._limits.idle)

    def check(self) -> None:
        """Raises ConnectionAbortedError when the request was cancelled."""
        if self.cancellation.cancelled:
            raise ConnectionAbortedError

    def shorten(self, seconds: float) -> None:
        """Allow so many seconds from now, at most."""
        self._until = min(self._until, time.monotonic() + seconds)

    def missed(self) -> str:
        """Which of the limits was, after what did not happen."""
        if time.monotonic() < self._until:
            return f": no data was transferred for {self._limits.idle:g} s"
        return f" within {self._limits.whole or max(0.1, round(self._limits.total, 1)):g} s"


class _Wire(io.RawIOBase):
    """A connection as http.client uses one: no wait is longer than allowed."""

    def __init__(self, connection: socket.socket, deadline: _Deadline) -> None:
        self._connection = connection
        self._deadline = deadline
        self.ended = False
        """Whether the server has said that nothing more comes."""

    def sendall(self, data: bytes) -> None:
        self._connection.settimeout(self._deadline.next_wait())
        self._connection.sendall(data)

    def makefile(self, _mode: str) -> io.BufferedReader:
        return io.BufferedReader(self)

    def readable(self) -> bool:
        return True

    def readinto(self, buffer: Any) -> int:
        self._connection.settimeout(self._deadline.next_wait())
        count = self._connection.recv_into(buffer)
        if not count:
            # One that was cancelled must not pass for one that came to its end.
            self._deadline.check()
            self.ended = True
        return count

    def close(self) -> None:
        """Nothing: http.client does it early.  Who opened the connection closes it."""


def _parsed(url: str) -> SplitResult:
    with contextlib.suppress(ValueError):
        parts = urlsplit(url)
        if parts.scheme in _PORTS and parts.hostname and parts.port != 0:
            return parts
    raise NotConnected("not an http:// or https:// address")


def _prepared(
    method: str, target: SplitResult, headers: Mapping[str, str]
) -> http.client.HTTPConnection:
    """A client that has the head of the request ready."""
    client = http.client.HTTPConnection("")
    path = (target.path or "/") + (f"?{target.query}" if target.query else "")
    try:
        client.putrequest(method, path, skip_host=True, skip_accept_encoding=True)
        client.putheader("Host", target.netloc.rpartition("@")[2])
        for name, value in headers.items():
            client.putheader(name, value)
    except (http.client.HTTPException, ValueError):
        # It quotes what it does not like, which may be a secret.
        raise NotConnected("the address or a header contains invalid characters") from None
    return client


def _send(
    client: http.client.HTTPConnection, blocks: Iterable[bytes], deadline: _Deadline
) -> RequestFailed | None:
    """Send the body.  If the server cuts us off, it may have said why, which is worth more than the
    error that is returned then."""
    for block in blocks:
        try:
            client.send(block)
        except TimeoutError as error:
            raise RequestFailed(
                f"the request could not be sent completely{deadline.missed()}"
            ) from error
        except OSError as error:
            deadline.shorten(_LAST_WORD_SECONDS)
            return RequestFailed(f"the connection was cut: {reason_of(error)}")
    return None


@contextlib.contextmanager
def _connected(
    target: SplitResult,
    deadline: _Deadline,
    tls_identity: IdentityProvider | None,
    proxy: SplitResult | None,
) -> Iterator[socket.socket]:
    """A connection to the server, through the proxy if one is between.  Raises NotConnected."""
    with contextlib.ExitStack() as opened:
        with _failures("no connection", deadline, NotConnected):
            port = target.port or _PORTS[target.scheme]
            if proxy is None:
                connection = opened.enter_context(_socket_to(target.hostname, port, deadline))
            else:
                near = _socket_to(proxy.hostname, proxy.port or _PROXY_PORT, deadline)
                connection = opened.enter_context(near)
                _tunnel(connection, proxy, f"{target.hostname}:{port}", deadline)
            if target.scheme == "https":
                identity = _known(tls_identity) if tls_identity is not None else None
                context = identity.context if identity else of_this_machine()
                name = identity.server_name if identity else ""
                connection = opened.enter_context(
                    context.wrap_socket(
                        connection,
                        server_hostname=name or target.hostname,
                        do_handshake_on_connect=False,
                    )
                )
                opened.enter_context(deadline.cancellation.ends(connection))
                connection.settimeout(deadline.next_wait())
                connection.do_handshake()
        yield connection


def _known(tls_identity: IdentityProvider) -> Identity:
    """Raises NotConnected when the files of it are damaged, say: somebody may renew them."""
    try:
        return tls_identity()
    except EtcdMesosError as error:
        raise NotConnected(str(error)) from error


@contextlib.contextmanager
def _socket_to(host: str | None, port: int, deadline: _Deadline) -> Iterator[socket.socket]:
    """Connected to the first of its addresses that answers.  Raises OSError, and NotConnected when
    it has none."""
    host = host or ""
    try:
        found = host_names.addresses(host, port)
    except (socket.gaierror, UnicodeError) as error:
        # Another server may have named it, as NameNodes name DataNodes.
        if getattr(error, "errno", None) == socket.EAI_AGAIN:
            raise NotConnected(f"no name server answered the lookup of {host!r:.100}") from error
        raise NotConnected(f"the host name {host!r:.100} is not known") from error
    # A name that is known has at least one address, so this is not what is raised.
    failure = OSError()
    for left, (family, kind, protocol, _, address) in zip(
        range(len(found), 0, -1), found, strict=True
    ):
        with socket.socket(family, kind, protocol) as connection:
            with deadline.cancellation.ends(connection):
                try:
                    wait = deadline.next_wait()
                    connection.settimeout(wait if left == 1 else min(wait / left, _NEXT_ADDRESS))
                    connection.connect(address)
                    connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                    notice_who_vanished(connection)
                except OSError as error:
                    failure = error
                    continue
                host_names.was_at(host, port, address)
                yield connection
                return
    raise failure


def notice_who_vanished(connection: socket.socket) -> None:
    """A machine that lost its power closes no connection, and some answers may take half an
    hour."""
    connection.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
    for option, value in _KEEPALIVE.items():
        connection.setsockopt(socket.IPPROTO_TCP, option, value)


def _proxy_to(host: str) -> SplitResult | None:
    """What the environment says of the way to `host`; None: there is none between."""
    # Not at the top: executors start quicker without it.
    from urllib.request import getproxies, proxy_bypass

    text = getproxies().get("https", "")
    if not text or proxy_bypass(host):
        return None
    try:
        return _parsed(text if "://" in text else f"http://{text}")
    except NotConnected:
        raise NotConnected("HTTPS_PROXY in the environment is not an address") from None


def _tunnel(
    connection: socket.socket, proxy: SplitResult, server: str, deadline: _Deadline
) -> None:
    """Have the proxy pass everything on from here.  Raises NotConnected and OSError."""
    client = http.client.HTTPConnection("")
    client.sock = _Wire(connection, deadline)
    headers = {"Host": server}
    if proxy.username:
        login = f"{unquote(proxy.username)}:{unquote(proxy.password or '')}"
        headers["Proxy-Authorization"] = f"Basic {base64.b64encode(login.encode()).decode()}"
    client.request("CONNECT", server, headers=headers)
    answer = client.getresponse()
    if answer.status != http.client.OK:
        raise NotConnected(f"HTTPS_PROXY refused the connection: {answer.status} {answer.reason}")


@contextlib.contextmanager
def _failures(
    what: str,
    deadline: _Deadline,
    kind: type[RequestFailed] = RequestFailed,
    instead: RequestFailed | None = None,
) -> Iterator[None]:
    """Whatever goes wrong with the connection is raised as `kind`, or as `instead`."""
    try:
        yield
    except (OSError, http.client.HTTPException) as error:
        if instead is None or deadline.cancellation.cancelled:
            raise _failure(error, what, deadline, kind) from error
        raise instead from error


def _failure(
    error: Exception, what: str, deadline: _Deadline, kind: type[RequestFailed]
) -> RequestFailed:
    if deadline.cancellation.cancelled:
        return kind("cancelled")
    if isinstance(error, TimeoutError):
        return kind(what + deadline.missed())
    if isinstance(error, ConnectionResetError | BrokenPipeError | http.client.IncompleteRead):
        return kind("the connection was cut before the answer was complete")
    if isinstance(error, OSError):
        return kind(reason_of(error))
    return BadAnswer("the response is not HTTP")
