"""The project's HTTP client, which streams both the request and the response.

It adds two things to http.client: a limit on the total time, however slowly the bytes arrive, and
cancellation from another thread.  The caller interprets the status.  No error message contains a
URL, a header or a body, because those may hold credentials.
"""

import base64
import contextlib
import http.client
import io
import math
import socket
import ssl
import threading
import time
from collections.abc import Iterable, Iterator, Mapping
from itertools import chain
from typing import Any
from urllib.parse import SplitResult, unquote, urlsplit
lazy from urllib.request import getproxies, proxy_bypass

from attrs import field, frozen

from etcdmesos.adapters.certificates.identity import Identity, IdentityProvider, system_tls_context
from etcdmesos.adapters.http import connecting
from etcdmesos.adapters.http.client_tls import wrap_in_tls
from etcdmesos.adapters.http.pool import Connection, Pool
from etcdmesos.adapters.os_errors import CONNECTION_CUT, os_error_text
from etcdmesos.errors import EtcdMesosError

BLOCK_BYTES = 256 * 1024
TIME_HEADER = "x-unix-time"
"""The header in which our servers send their time."""
_EARLY_RESPONSE_SECONDS = 2.0
"""How long to wait for the response of a server that closed the connection during the upload."""
_DEFAULT_PORTS = {"http": 80, "https": 443}
_PROXY_PORT = 3128
_EXCERPT_LENGTH = 300
_CUT = (ConnectionResetError, BrokenPipeError, ssl.SSLEOFError, http.client.IncompleteRead)
_KEEPALIVE = {
    socket.TCP_KEEPIDLE: 10,
    socket.TCP_KEEPINTVL: 5,
    socket.TCP_USER_TIMEOUT: 60_000,
}
"""Probe a silent peer after 10 s and then every 5 s, and drop the connection after 60 s."""


class RequestFailed(EtcdMesosError):
    """The response is missing or incomplete.  The request may or may not have been executed."""


class NotConnected(RequestFailed):
    """There was no connection, so the request was certainly not executed."""


class Silent(NotConnected):
    """The connection was neither accepted nor refused, so the server's machine may be off."""


class BadResponse(RequestFailed):
    """The response is not HTTP, or is too long."""


@frozen(kw_only=True)
class Limits:
    """A request's timeouts in seconds: `idle` for each silence, and `total` for all of it.

    The first DNS lookup of a host name is not limited by them.
    """

    idle: float = math.inf
    total: float
    connect: float = math.inf
    """The timeout of the TCP handshake, for a caller that has other servers to try."""
    reported_total: float = 0.0
    """The timeout that error messages report, if `total` is only the remainder of it."""


class Cancellation:
    """Lets another thread cancel requests, both those in progress and later ones."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._connections: set[socket.socket] = set()
        self.cancelled = False

    def cancel(self) -> None:
        """Make every request raise RequestFailed soon.  This does not block."""
        with self._lock:
            self.cancelled = True
            for connection in self._connections:
                with contextlib.suppress(OSError):
                    connection.shutdown(socket.SHUT_RDWR)

    @contextlib.contextmanager
    def shutdown_on_cancel(self, connection: socket.socket) -> Iterator[None]:
        """Let `cancel` shut down `connection` for the duration of the `with`."""
        with self._lock:
            if self.cancelled:
                raise ConnectionAbortedError
            self._connections.add(connection)
        try:
            yield
        finally:
            with self._lock:
                self._connections.discard(connection)


@frozen(kw_only=True)
class Response:
    """An HTTP response whose body is read as it arrives."""

    status: int
    headers: Mapping[str, str]
    """The header values, by lower-case name."""
    _response: http.client.HTTPResponse = field(alias="response", repr=False)
    _deadline: _Deadline = field(alias="deadline", repr=False)

    def blocks(self) -> Iterator[bytes]:
        """Yield the body in blocks.  Raises RequestFailed if it is incomplete."""
        with _translate_errors("the response is not complete", self._deadline):
            while block := self._response.read1(BLOCK_BYTES):
                yield block
            if self._response.length:
                raise http.client.IncompleteRead(b"", self._response.length)

    def body(self, max_bytes: int) -> bytes:
        """Read the whole body.  Raises RequestFailed if it is incomplete or exceeds `max_bytes`."""
        body = bytearray()
        for block in self.blocks():
            body += block
            if len(body) > max_bytes:
                raise BadResponse(f"the response is longer than {max_bytes} bytes")
        return bytes(body)

    def excerpt(self) -> str:
        """Return the start of the body as one line, even if the body is incomplete."""
        start = b""
        with contextlib.suppress(RequestFailed):
            for block in self.blocks():
                start += block
                # A character takes up to four bytes in UTF-8.
                if len(start) > 4 * _EXCERPT_LENGTH:
                    break
        return one_line(start)

    def summary(self) -> str:
        """Return the status and an excerpt of the body, for an error message."""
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
    """Send a request, and yield its response.  Redirects are not followed.

    With `proxied`, HTTPS_PROXY and NO_PROXY apply to https:// URLs.  An http:// URL is assumed to
    be on the local network, and never uses a proxy.

    With `tls_identity`, https:// uses that identity's certificates instead of the system's CAs.

    With `pool`, connections are reused.  The server may close one at any time, so the caller must
    be able to retry.  It cannot be combined with `cancellation`.

    An iterable `body` must yield `length` bytes in total, and without a `length` it is sent in
    chunks.  Its exceptions propagate, and close the connection.  Raises RequestFailed, or its
    subclass NotConnected if the request was never sent.
    """
    if isinstance(body, bytes):
        body, length = (body,), len(body)
    length_header = {"Content-Length": str(length)} if length or method in ("PUT", "POST") else {}
    if length is None:
        length_header = {"Transfer-Encoding": "chunked"}
        body = (b"%x\r\n%b\r\n" % (len(part), part) for part in chain(filter(None, body), [b""]))
    target = _parse_url(url)
    # Omit `Connection: close`, or a server that rejects the body would close without saying why.
    client = _prepare_request(method, target, {**length_header, **(headers or {})})
    deadline = _Deadline(limits, cancellation or Cancellation())
    proxy = _https_proxy_for(target.netloc) if proxied and target.scheme == "https" else None
    # A renewed certificate needs a new connection.
    identity = _load_identity(tls_identity) if pool and tls_identity else None
    server = target.scheme, target.netloc, proxy, identity
    assert pool is None or cancellation is None
    connection = pool.take(server) if pool else None
    if connection is None:
        opened = contextlib.ExitStack()
        new_socket = opened.enter_context(_open_connection(target, deadline, tls_identity, proxy))
        connection = Connection(server, new_socket, opened.close)
    reusable = False
    try:
        client.sock = timed_socket = _TimedSocket(connection.socket, deadline)
        send_error = _send_request(client, body, deadline)
        with _translate_errors("no answer", deadline, instead=send_error):
            response = client.getresponse()
            if timed_socket.at_eof:
                # http.client would treat truncated headers as a complete response without a body.
                raise ConnectionResetError
            if pool:
                _acknowledge_now(connection.socket)
        yield Response(
            status=response.status,
            headers={name.lower(): value for name, value in response.getheaders()},
            response=response,
            deadline=deadline,
        )
        # A server that rejects a request may not have read its body.
        sent = send_error is None and (response.status < 300 or length == 0)
        received = response.length == 0 or response.isclosed()
        reusable = sent and received and not (response.will_close or timed_socket.at_eof)
    except RequestFailed:
        if pool:  # whatever broke this connection has probably broken the idle ones
            pool.close(lambda idle: idle.server == server)
        raise
    finally:
        if pool and reusable:
            pool.put(connection)
        else:
            connection.close()


def _acknowledge_now(connection: socket.socket) -> None:
    """Send the TCP acknowledgement that Linux delays by 40 ms on a reused connection.

    Some servers send a response's body only once its head is acknowledged.
    """
    connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_QUICKACK, 1)


@contextlib.contextmanager
def open_connection(
    url: str,
    *,
    limits: Limits,
    tls_identity: IdentityProvider | None = None,
    cancellation: Cancellation | None = None,
) -> Iterator[socket.socket]:
    """Yield a raw connection to the server of `url`, with TLS for https.  Raises NotConnected."""
    deadline = _Deadline(limits, cancellation or Cancellation())
    with _open_connection(_parse_url(url), deadline, tls_identity, proxy=None) as connection:
        yield connection


def reason_of(error: Exception) -> str:
    """Describe a network or TLS error in plain words, such as `connection refused`."""
    if isinstance(error, ssl.SSLCertVerificationError):
        return f"its certificate is not trusted: {error.verify_message}"
    if isinstance(error, ssl.SSLEOFError):
        # TLS 1.3 checks the client's certificate after the handshake, and the alert may be lost.
        return "TLS: the connection was closed, possibly because the certificate was rejected"
    if isinstance(error, ssl.SSLError) and error.reason:
        return f"TLS: {error.reason.lower().replace('_', ' ')}"
    if isinstance(error, socket.gaierror):
        is_temporary = error.errno == socket.EAI_AGAIN
        return "no name server answers" if is_temporary else "the host name is not known"
    if isinstance(error, OSError) and error.errno is not None and error.errno > 0:
        return os_error_text(error)
    return str(error) or type(error).__name__


def rejects_certificate(error: BaseException | None) -> bool:
    """Return whether `error` proves that one side has rejected the other's certificate."""
    alert = (error.reason or "") if isinstance(error, ssl.SSLError) else ""
    return "CERTIFICATE" in alert or "UNKNOWN_CA" in alert


def one_line(body: bytes) -> str:
    """Return the start of `body` as one line of text, for a message."""
    text = " ".join(body[: 4 * _EXCERPT_LENGTH].decode("utf-8", "replace").split())
    return text if len(text) <= _EXCERPT_LENGTH else text[:_EXCERPT_LENGTH] + "…"


class _Deadline:
    """Tracks the timeouts and the cancellation of one request."""

    def __init__(self, limits: Limits, cancellation: Cancellation) -> None:
        self.limits = limits
        self._until = time.monotonic() + limits.total
        self.cancellation = cancellation

    def next_timeout(self) -> float:
        """Return the next socket operation's timeout.  Raises OSError if expired or cancelled."""
        self.raise_if_cancelled()
        remaining = self._until - time.monotonic()
        # A time-out of 0 would make a socket a non-blocking one.
        if remaining <= 0:
            raise TimeoutError
        return min(remaining, self.limits.idle)

    def raise_if_cancelled(self) -> None:
        """Raise ConnectionAbortedError if the request was cancelled."""
        if self.cancellation.cancelled:
            raise ConnectionAbortedError

    def shorten(self, seconds: float) -> None:
        """Move the deadline to at most `seconds` from now."""
        self._until = min(self._until, time.monotonic() + seconds)

    def timeout_suffix(self) -> str:
        """Return the end of an error message, which says whether `idle` or `total` expired."""
        if time.monotonic() < self._until:
            return f": no data was transferred for {self.limits.idle:g} s"
        seconds = self.limits.reported_total or max(0.1, round(self.limits.total, 1))
        return f" within {seconds:g} s"


class _TimedSocket(io.RawIOBase):
    """A socket for http.client that applies the deadline to every read and write."""

    def __init__(self, connection: socket.socket, deadline: _Deadline) -> None:
        self._connection = connection
        self._deadline = deadline
        self.at_eof = False
        """Whether the server has closed its side of the connection."""

    def sendall(self, data: bytes) -> None:
        self._connection.settimeout(self._deadline.next_timeout())
        self._connection.sendall(data)

    def makefile(self, _mode: str) -> io.BufferedReader:
        return io.BufferedReader(self)

    def readable(self) -> bool:
        return True

    def readinto(self, buffer: Any) -> int:
        self._connection.settimeout(self._deadline.next_timeout())
        count = self._connection.recv_into(buffer)
        if not count:
            # A cancellation also looks like the end of the stream, so tell them apart.
            self._deadline.raise_if_cancelled()
            self.at_eof = True
        return count

    def close(self) -> None:
        """Do nothing, because http.client closes too early.  The socket's owner closes it."""


def _parse_url(url: str) -> SplitResult:
    with contextlib.suppress(ValueError):
        parts = urlsplit(url)
        if parts.scheme in _DEFAULT_PORTS and parts.hostname and parts.port != 0:
            return parts
    raise NotConnected("not an http:// or https:// address")


def _prepare_request(
    method: str, target: SplitResult, headers: Mapping[str, str]
) -> http.client.HTTPConnection:
    """Return a client with the request line and the headers buffered.  Raises NotConnected."""
    client = http.client.HTTPConnection("")  # no host, because the caller supplies the socket
    path = (target.path or "/") + (f"?{target.query}" if target.query else "")
    try:
        client.putrequest(method, path, skip_host=True, skip_accept_encoding=True)
        client.putheader("Host", target.netloc.rpartition("@")[2])
        for name, value in headers.items():
            client.putheader(name, value)
    except http.client.HTTPException, ValueError:
        # The original error quotes the invalid value, which may be a secret.
        raise NotConnected("the address or a header contains invalid characters") from None
    return client


def _send_request(
    client: http.client.HTTPConnection, blocks: Iterable[bytes], deadline: _Deadline
) -> RequestFailed | None:
    """Send the headers and the body.  Raises RequestFailed on a timeout.

    If the server closes the connection, the error is returned instead of raised, because the server
    may have sent a response or a TLS alert with a more useful reason.
    """
    for block in chain([None], blocks):
        try:
            if block is None:
                client.endheaders()
            else:
                client.send(block)
        except TimeoutError as error:
            raise RequestFailed(
                f"the request could not be sent completely{deadline.timeout_suffix()}"
            ) from error
        except OSError as error:
            deadline.shorten(_EARLY_RESPONSE_SECONDS)
            return _request_error(error, "", deadline, RequestFailed)
    return None


@contextlib.contextmanager
def _open_connection(
    target: SplitResult,
    deadline: _Deadline,
    tls_identity: IdentityProvider | None,
    proxy: SplitResult | None,
) -> Iterator[socket.socket]:
    """Yield a connection to `target`, through `proxy` if there is one.  Raises NotConnected."""
    with contextlib.ExitStack() as opened:
        with _translate_errors("no connection", deadline, NotConnected):
            port = target.port or _DEFAULT_PORTS[target.scheme]
            if proxy is None:
                connection = opened.enter_context(_connect_tcp(target.hostname, port, deadline))
            else:
                proxy_socket = _connect_tcp(proxy.hostname, proxy.port or _PROXY_PORT, deadline)
                connection = opened.enter_context(proxy_socket)
                _open_tunnel(connection, proxy, f"{target.hostname}:{port}", deadline)
            if target.scheme == "https":
                tls_socket = _tls_socket(connection, target.hostname, tls_identity)
                connection = opened.enter_context(tls_socket)
                opened.enter_context(deadline.cancellation.shutdown_on_cancel(connection))
                connection.settimeout(deadline.next_timeout())
                connection.do_handshake()
        yield connection


def _tls_socket(
    connection: socket.socket, host: str | None, tls_identity: IdentityProvider | None
) -> ssl.SSLSocket:
    """Return a TLS socket for the `connection` to `host`.  The caller does the handshake."""
    identity = _load_identity(tls_identity) if tls_identity is not None else None
    context = identity.context if identity else system_tls_context()
    server_name = identity.server_name if identity else ""
    return wrap_in_tls(connection, context, server_name or host, handshake=False)


def _load_identity(tls_identity: IdentityProvider) -> Identity:
    """Return the current identity.  Raises NotConnected if its files are unusable right now."""
    try:
        return tls_identity()
    except EtcdMesosError as error:
        raise NotConnected(str(error)) from error


@contextlib.contextmanager
def _connect_tcp(host: str | None, port: int, deadline: _Deadline) -> Iterator[socket.socket]:
    """Yield a TCP connection to the first address of `host` that accepts one.

    Raises OSError, and NotConnected if the name cannot be resolved.
    """
    host = host or ""
    guard = deadline.cancellation.shutdown_on_cancel
    seconds = min(deadline.next_timeout(), deadline.limits.connect)
    try:
        connection = connecting.connect(host, port, seconds, guard)
    except (socket.gaierror, UnicodeError) as error:
        # Name the host, because it may come from a redirect, as from a NameNode to a DataNode.
        if getattr(error, "errno", None) == socket.EAI_AGAIN:
            raise NotConnected(f"no name server answered the lookup of {host!r:.100}") from error
        raise NotConnected(f"the host name {host!r:.100} is not known") from error
    except OSError as error:
        if not connecting.means_silence(error):
            raise
        if isinstance(error, TimeoutError) and seconds == deadline.limits.connect:
            raise Silent(f"no connection within {seconds:g} s") from error
        raise _request_error(error, "no connection", deadline, Silent) from error
    with connection, guard(connection):
        enable_keepalive(connection)
        yield connection


def enable_keepalive(connection: socket.socket) -> None:
    """Detect a dead peer with TCP keepalives.

    A machine that loses power closes no connection, and some responses take half an hour.
    """
    connection.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
    for option, value in _KEEPALIVE.items():
        connection.setsockopt(socket.IPPROTO_TCP, option, value)


def _https_proxy_for(host: str) -> SplitResult | None:
    """Return the proxy that HTTPS_PROXY and NO_PROXY select for `host`, or None."""
    text = getproxies().get("https", "")
    if not text or proxy_bypass(host):
        return None
    try:
        return _parse_url(text if "://" in text else f"http://{text}")
    except NotConnected:
        raise NotConnected("HTTPS_PROXY in the environment is not an address") from None


def _open_tunnel(
    connection: socket.socket, proxy: SplitResult, server: str, deadline: _Deadline
) -> None:
    """Open a CONNECT tunnel through `proxy` to `server`.  Raises NotConnected and OSError."""
    client = http.client.HTTPConnection("")
    client.sock = _TimedSocket(connection, deadline)
    headers = {"Host": server}
    if proxy.username:
        login = f"{unquote(proxy.username)}:{unquote(proxy.password or '')}"
        headers["Proxy-Authorization"] = f"Basic {base64.b64encode(login.encode()).decode()}"
    client.request("CONNECT", server, headers=headers)
    response = client.getresponse()
    if response.status != http.client.OK:
        raise NotConnected(
            f"HTTPS_PROXY refused the connection: {response.status} {response.reason}"
        )


@contextlib.contextmanager
def _translate_errors(
    timeout_message: str,
    deadline: _Deadline,
    error_class: type[RequestFailed] = RequestFailed,
    instead: RequestFailed | None = None,
) -> Iterator[None]:
    """Raise socket and HTTP errors as `error_class`, or `instead` unless they say more."""
    try:
        yield
    except (OSError, http.client.HTTPException) as error:
        if instead is None or deadline.cancellation.cancelled or rejects_certificate(error):
            raise _request_error(error, timeout_message, deadline, error_class) from error
        raise instead from error


def _request_error(
    error: Exception, timeout_message: str, deadline: _Deadline, error_class: type[RequestFailed]
) -> RequestFailed:
    """Convert a socket or HTTP error into a RequestFailed with a plain message."""
    if deadline.cancellation.cancelled:
        return error_class("cancelled")
    if isinstance(error, TimeoutError):
        return error_class(timeout_message + deadline.timeout_suffix())
    if isinstance(error, _CUT):
        return error_class(CONNECTION_CUT)
    if isinstance(error, OSError):
        return error_class(reason_of(error))
    return BadResponse("the response is not HTTP")
