"""A ZooKeeper client: URLs, authentication, TLS, and requests with timeouts.

A ZooKeeperSession wraps one kazoo client, which the record store, the election and the master
detector share.  kazoo retries only connections, never requests.  After a lost response, the caller
must find out whether its request took effect.
"""

import errno
import logging
import math
import random
import re
import socket
import ssl
import threading
import time
from collections.abc import Callable
from functools import partial
from typing import Any

from attrs import field, frozen
from kazoo.client import KazooClient
from kazoo.exceptions import (
    ConnectionClosedError,
    ConnectionLoss,
    KazooException,
    NoAuthError,
    NodeExistsError,
    SessionExpiredError,
)
from kazoo.handlers.threading import KazooTimeoutError, SequentialThreadingHandler
from kazoo.protocol.serialization import Connect
from kazoo.security import CREATOR_ALL_ACL, OPEN_ACL_UNSAFE, READ_ACL_UNSAFE

from etcdmesos.adapters.certificates.identity import IdentityProvider, identity_from_files
from etcdmesos.adapters.http import host_names
from etcdmesos.adapters.http.client_tls import wrap_in_tls
from etcdmesos.adapters.http.connecting import SILENT_SECONDS, connect
from etcdmesos.errors import BadUsage, EtcdMesosError
from etcdmesos.loggers import get_logger
from etcdmesos.statemachine import waiting

# kazoo's connection


@frozen
class ZooKeeperTls:
    """The paths of the PEM files for TLS, which are reread for each connection."""

    ca_file: str
    cert_file: str = ""
    """The client certificate, or "" if ZooKeeper requires none."""
    key_file: str = ""

    def identity(self) -> IdentityProvider:
        """Return the TLS identity in these files.  Raises BadUsage."""
        return identity_from_files(self.ca_file, self.cert_file, self.key_file, keep_valid=True)


class _Handler(SequentialThreadingHandler):  # type: ignore[misc]
    """Opens and watches kazoo's connection, so that a session outlives its server's machine.

    kazoo spends the whole session timeout on a connect, and keeps a dead connection as long as
    requests postpone its pings.  Its TLS context does not normalize the files, accepts only a
    self-signed CA, and also trusts the system's CAs.
    """

    def __init__(self, tls_identity: IdentityProvider | None) -> None:
        super().__init__()
        self._tls_identity = tls_identity
        self._answer_seconds = self._answer_due_at = math.inf

    def create_connection(
        self, address: tuple[str, int], hostname: str, timeout: float, **_: Any
    ) -> socket.socket:
        """Connect to a server.  Raises OSError, after which kazoo tries the next one."""
        self._answer_seconds = self._answer_due_at = math.inf
        self._connection = connection = connect(*address, SILENT_SECONDS)
        if self._tls_identity is not None:
            with connection:  # the TLS socket takes over the descriptor
                connection.settimeout(timeout / _MIN_CONNECT_ATTEMPTS)
                context = self._tls_identity().context
                self._connection = wrap_in_tls(connection, context, hostname, handshake=True)
        return self._connection

    def watch_connection(self, session_seconds: float) -> None:
        """Make the connection fail early enough to continue its session at another server."""
        # A machine that is off acknowledges no packet.  By default, that shows after 2 s.
        milliseconds = int(1000 * session_seconds / 5)
        self._connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_USER_TIMEOUT, milliseconds)
        # A slow or frozen server gets as long as in ZooKeeper's own client.
        self._answer_seconds = session_seconds * 2 / 3
        self._answer_due_at = time.monotonic() + self._answer_seconds

    def select(self, readers: Any, writers: Any, errors: Any, timeout: float) -> Any:
        """Wait like select.  Raises TimeoutError if the server has sent nothing for too long."""
        # One TLS record may hold several responses.  kazoo would read the first, and then block on
        # the empty socket.
        pending = [sock for sock in readers if isinstance(sock, ssl.SSLSocket) and sock.pending()]
        timeout = max(0.0, min(timeout, self._answer_due_at - time.monotonic()))
        ready: Any
        ready = (pending, [], []) if pending else super().select(readers, writers, errors, timeout)
        if self._connection in ready[0]:
            self._answer_due_at = time.monotonic() + self._answer_seconds
        elif time.monotonic() >= self._answer_due_at:
            raise TimeoutError(errno.ETIMEDOUT, "the server does not respond")
        return ready


logger = get_logger(__name__)


_DEFAULT_PORT = 2181
_RECONNECT_POLICY = {"max_tries": -1, "delay": 0.05, "backoff": 2, "max_delay": 1.0}
"""The backoff in seconds.  A standby should notice within a second that ZooKeeper is back."""
_MIN_CONNECT_ATTEMPTS = 3
"""The number of connection attempts that must fit into one session timeout.

kazoo divides that timeout among the hosts' handshakes, so short host lists are repeated.  With a
single host, one lost handshake while the server starts would expire the session.
"""
_CLOSE_SECONDS = 2.0


class NotConnected(EtcdMesosError):
    """There is no connection to ZooKeeper, so the request was not sent."""


class AnswerLost(EtcdMesosError):
    """The request timed out, or its connection or session ended.  It may have taken effect."""


_AUTH_REQUIRED_CODE = -124
"""ZooKeeper's error for an anonymous client where authentication is required (kazoo 2.11+)."""


def is_access_denied(error: Exception) -> bool:
    """Return whether `error` comes from ZooKeeper's access control."""
    return getattr(error, "code", None) in (NoAuthError.code, _AUTH_REQUIRED_CODE)


def describe_zk_error(error: Exception, login_hint: str = "see -zk-authentication-file") -> str:
    """Return a message for `error`, because kazoo's exceptions have none.

    `login_hint` tells the operator how to connect as another user.
    """
    if is_access_denied(error):
        return f"ZooKeeper's access control denied the request for this user: {login_hint}"
    if isinstance(error, KazooException):
        return f"ZooKeeper answered {type(error).__name__}"
    return str(error)


@frozen
class ZooKeeperUrl:
    """A URL in Mesos' format: `zk://[user:password@]host[:port],host[:port]/path`.

    Its string form masks the password.
    """

    hosts: tuple[str, ...]
    """The servers, each as `host:port`.  There is at least one."""
    path: str
    """An absolute path other than the root, without a trailing slash."""
    user: str = ""
    password: str = field(default="", repr=False)

    @classmethod
    def parse(cls, text: str) -> ZooKeeperUrl:
        """Parse a zk:// URL.  Raises BadUsage, with any possible password masked."""
        # A password may contain URL delimiters, so show only the text after the last @.
        redacted = repr("zk://***@" + text.rpartition("@")[2] if "@" in text else text)
        form = "zk://[user:password@]host:port,host:port/path"
        if not text.startswith("zk://"):
            raise BadUsage(f"not a ZooKeeper URL ({form}): {redacted}")
        authority, slash, rest = text.removeprefix("zk://").partition("/")
        if re.search(r",[^,/]*:\d+(/|$)", rest):
            raise BadUsage(f"specify the path once, after the last server ({form}): {redacted}")
        credentials, _, servers = authority.rpartition("@")
        user, colon, password = credentials.partition(":")
        if "@" in authority and not (user and colon and password):
            raise BadUsage(f"credentials must be user:password ({form}): {redacted}")
        if not slash or not rest.strip("/"):
            raise BadUsage(f"a path other than / is required ({form}): {redacted}")
        hosts = tuple(_parse_server(server.strip(), redacted) for server in servers.split(","))
        path = re.sub("/+", "/", f"/{rest}").removesuffix("/")
        return cls(hosts, znode_path(path, redacted), user, password)

    def with_credentials(self, user: str, password: str) -> ZooKeeperUrl:
        """Return this URL with another user and password."""
        return ZooKeeperUrl(self.hosts, self.path, user, password)

    def can_share_session(self, other: ZooKeeperUrl) -> bool:
        """Return whether both URLs have the same servers and login, so they can share a session."""
        same_servers = set(self.hosts) == set(other.hosts)
        return same_servers and self.user == other.user and self.password == other.password

    def __str__(self) -> str:
        login = f"{self.user}:***@" if self.user else ""
        return f"zk://{login}{','.join(self.hosts)}{self.path}"


def _parse_server(text: str, redacted_url: str) -> str:
    match = re.fullmatch(r"(\[[0-9A-Fa-f:.]+\]|[A-Za-z0-9._-]+)(?::(\d{1,5}))?", text)
    if match is None or not 0 < int(match[2] or _DEFAULT_PORT) <= 65535:
        raise BadUsage(f"each server must be host or host:port: {redacted_url}")
    return f"{match[1].lower()}:{match[2] or _DEFAULT_PORT}"


def znode_path(path: str, display_text: str) -> str:
    """Return `path` if it is a valid znode path.  Otherwise raise BadUsage with `display_text`."""
    segments = path.split("/")[1:]
    if any(part in ("", ".", "..") for part in segments) or not path.isprintable():
        raise BadUsage(f"not a valid path for ZooKeeper: {display_text}")
    return path


class ZooKeeperSession:
    """A ZooKeeper session that is replaced when it expires.  Thread-safe.

    It connects and reconnects in the background until it is closed.
    """

    def __init__(
        self, url: ZooKeeperUrl, *, timeout_seconds: float = 10.0, tls: ZooKeeperTls | None = None
    ) -> None:
        """Start connecting, and request a session timeout of `timeout_seconds`.

        Servers grant between 2 and 20 ticks, by default 4 to 40 s.
        """
        self._requested_seconds = self._granted_seconds = timeout_seconds
        self.servers = ",".join(url.hosts)
        # Use the same ACL as Mesos: the authenticated creator may write, and anyone may read.
        self.acl = READ_ACL_UNSAFE + CREATOR_ALL_ACL if url.user else OPEN_ACL_UNSAFE
        self._lock = threading.Lock()
        self._closed = False
        self._handler = _Handler(tls.identity() if tls else None)
        # Keep one order, so that a server that has failed is tried again after all the others.
        shuffled = random.sample(url.hosts, len(url.hosts))
        self._client = KazooClient(
            # kazoo divides the timeout among the hosts, so repeat a short list for more attempts.
            hosts=",".join(shuffled * math.ceil(_MIN_CONNECT_ATTEMPTS / len(url.hosts))),
            timeout=timeout_seconds,
            connection_retry=_RECONNECT_POLICY,
            auth_data=[("digest", f"{url.user}:{url.password}")] if url.user else None,
            default_acl=self.acl,
            logger=_kazoo_logger,
            handler=self._handler,
            use_ssl=tls is not None,
        )
        report_granted_timeouts(self._client, self._set_granted_timeout)
        use_cached_dns(self._client)
        reset_zxid_when_refused(self._client)
        self._connected: threading.Event = self._client.start_async()

    @property
    def timeout_seconds(self) -> float:
        """Return the session timeout: the shorter of the requested and the granted one."""
        return min(self._requested_seconds, self._granted_seconds)

    def _set_granted_timeout(self, seconds: float) -> None:
        if seconds != self._granted_seconds:
            logger.warning(
                "ZooKeeper changed the session timeout: it allows 2 to 20 times its tickTime",
                extra={"asked": self._requested_seconds, "granted": seconds},
            )
        self._granted_seconds = seconds
        self._handler.watch_connection(seconds)

    @property
    def request_timeout(self) -> float:
        """Return the default timeout of a request, which is half the session timeout."""
        return self.timeout_seconds / 2

    @property
    def connected(self) -> bool:
        """Return whether kazoo is connected.

        It detects a loss within 2/3 of the session timeout.
        """
        return self._connected.is_set()

    @property
    def session_id(self) -> int | None:
        """Return the current session's id, or None while disconnected."""
        client_id = self._client.client_id
        return None if client_id is None else client_id[0]

    def listen(self, listener: Callable[[str], None]) -> None:
        """Call `listener` with CONNECTED, SUSPENDED or LOST at each change of the connection.

        It runs on kazoo's thread, and must not block.
        """
        self._client.add_listener(listener)

    def send_request(
        self,
        request: Callable[[KazooClient], Any],
        *,
        seconds: float | None = None,
        wait_seconds: float = 0.0,
    ) -> Any:
        """Run `request`, which calls one of kazoo's `…_async` methods, and return its result.

        Waits up to `wait_seconds` for a connection, and up to `seconds` (by default
        `request_timeout`) for the response.  Raises NotConnected, AnswerLost, or kazoo's exception
        for an error response, such as NoNodeError.
        """
        self._wait_connected(wait_seconds)
        limit = self.request_timeout if seconds is None else seconds
        try:
            return request(self._client).get(timeout=limit)
        except KazooTimeoutError:
            raise AnswerLost(f"no answer from ZooKeeper within {limit:g} s") from None
        except ConnectionLoss:
            raise AnswerLost("the connection to ZooKeeper was lost") from None
        except SessionExpiredError:
            raise AnswerLost("the ZooKeeper session expired") from None
        except ConnectionClosedError:
            raise AnswerLost("the connection to ZooKeeper was closed") from None
        except KazooException:
            raise
        except Exception as error:
            logger.exception("ZooKeeper's answer could not be read")
            raise AnswerLost(f"ZooKeeper's answer cannot be read: {error!r}") from error

    def catch_up(self, *, wait_seconds: float = 0.0) -> None:
        """Make sure that later reads see every write that completed before this call.

        This commits a transaction that changes nothing.  ZooKeeper's sync is not enough: the leader
        answers it at once, and may not yet have applied writes that its followers' clients have
        seen.  Raises as `send_request` does.
        """

        def request(client: KazooClient) -> Any:
            """Commit a transaction that changes nothing: the version -1 matches any version."""
            transaction = client.transaction()
            transaction.check("/", -1)
            return transaction.commit_async()

        self.send_request(request, wait_seconds=wait_seconds)

    def make_path(self, path: str) -> None:
        """Create the znode `path` and any missing parents.  Raises as `send_request` does."""
        parts = path.split("/")[1:]
        for count in range(1, len(parts) + 1):
            prefix = "/" + "/".join(parts[:count])
            # Check first.  Without permission, creating an existing znode fails with NoAuth.
            if self.send_request(partial(KazooClient.exists_async, path=prefix)) is not None:
                continue
            try:
                self.send_request(partial(KazooClient.create_async, path=prefix))
            except NodeExistsError:
                continue

    def close(self) -> None:
        """End the session, which deletes its ephemeral znodes.  Takes at most 2 s."""
        with self._lock:
            if self._closed:
                return
            self._closed = True
        # Stop on a daemon thread, because kazoo waits for the server, which may be frozen.
        stopping = threading.Thread(target=self._stop, name="zookeeper-stop", daemon=True)
        stopping.start()
        waiting.join(stopping, _CLOSE_SECONDS)

    def _stop(self) -> None:
        try:
            self._client.stop()
            self._client.close()
        except Exception as error:
            logger.warning("the ZooKeeper client did not stop", extra={"reason": repr(error)})

    def _wait_connected(self, seconds: float) -> None:
        """Wait up to `seconds` for a connection, or raise NotConnected."""
        if self._closed:
            raise NotConnected("the ZooKeeper session is closed")
        if self._connected.wait(seconds):
            return
        self._restart_dead_client()
        raise NotConnected(f"no connection to ZooKeeper at {self.servers}")

    def _restart_dead_client(self) -> None:
        """Restart kazoo's connection thread if it has died, as it does on a malformed response."""
        with self._lock:
            # Test the thread itself.  kazoo's stopped flag is still set just after a restart.
            thread = self._client._connection._connection_routine
            if not self._closed and (thread is None or not thread.is_alive()):
                logger.warning("the ZooKeeper client stopped and is being restarted")
                self._client.start_async()


def report_granted_timeouts(client: KazooClient, on_granted: Callable[[float], None]) -> None:
    """Patch kazoo to pass the granted session timeout, in seconds, to `on_granted`.

    This happens on each connection, before kazoo reports it.  A server limits the timeout to
    between 2 and 20 ticks, and kazoo does not expose the result.
    """
    connection = client._connection
    invoke = connection._invoke

    def invoke_and_report(timeout: float, request: Any, *args: Any, **kwargs: Any) -> Any:
        """Send kazoo's request, and report the granted session timeout after a handshake."""
        response = invoke(timeout, request, *args, **kwargs)
        if isinstance(request, Connect):
            granted_ms = response[0].time_out
            if granted_ms > 0:  # otherwise the session was refused
                on_granted(granted_ms / 1000)
        return response

    connection._invoke = invoke_and_report


def use_cached_dns(client: KazooClient) -> None:
    """Patch kazoo to use cached addresses, so that it can fail over while DNS is slow or down.

    kazoo resolves all servers before it tries the first, and the session could expire meanwhile.
    """

    def resolve_servers() -> list[tuple[str, str, int]]:
        """Return (hostname, IP address, port) for each address of each server."""
        servers = []
        for host, port in client.hosts:
            try:
                addresses = host_names.addresses(host, port)
            except OSError as error:
                _kazoo_logger.warning("Cannot resolve %s: %s", host, error)
                continue
            servers += [(host, address[0], port) for *_, address in addresses]
        return servers

    client._connection._expand_client_hosts = resolve_servers


def reset_zxid_when_refused(client: KazooClient) -> None:
    """Patch kazoo to forget its last zxid after its handshakes have failed for a session timeout.

    A server rejects a client that has seen a newer zxid than its own.  That would never end after
    ZooKeeper's data was wiped or restored from a backup.
    """
    connection = client._connection
    invoke = connection._invoke
    refused_since = None

    def invoke_and_track_refusals(timeout: float, request: Any, *args: Any, **kwargs: Any) -> Any:
        """Send kazoo's request.  Reset the zxid once handshakes have failed for too long."""
        nonlocal refused_since
        if not isinstance(request, Connect):
            return invoke(timeout, request, *args, **kwargs)
        try:
            response = invoke(timeout, request, *args, **kwargs)
        except Exception:
            now = time.monotonic()
            refused_since = now if refused_since is None else refused_since
            if now - refused_since > request.time_out / 1000:
                client.last_zxid = 0
            raise
        refused_since = None
        return response

    connection._invoke = invoke_and_track_refusals


# kazoo's log

LOG_REPEAT_SECONDS = 600.0
"""How long a repeated log message is suppressed."""
MAX_TRACKED_MESSAGES = 100
"""The filter resets when it has seen this many distinct messages."""


class RepeatFilter(logging.Filter):
    """Logs each distinct message once per ten minutes.  One that contains `reset_on` resets this.

    During an outage, kazoo reconnects every second, and would push everything else out of a rotated
    log.
    """

    def __init__(self, reset_on: str) -> None:
        super().__init__()
        self._reset_on = reset_on
        self._logged_at: dict[str, float] = {}

    def filter(self, record: logging.LogRecord) -> bool:
        """Return False, which drops the log message, if the same text was logged recently.

        A message that contains the text `_reset_on` makes the filter forget all earlier ones.
        """
        text = record.getMessage()
        now = time.monotonic()
        if self._reset_on in text or len(self._logged_at) >= MAX_TRACKED_MESSAGES:
            self._logged_at.clear()
        elif now - self._logged_at.get(text, now - LOG_REPEAT_SECONDS) < LOG_REPEAT_SECONDS:
            return False
        self._logged_at[text] = now
        return True


# At DEBUG, kazoo logs whole requests, including the one with the password.
_kazoo_logger = logging.getLogger("etcdmesos.adapters.zookeeper.client.kazoo")  # noqa: TID251
_kazoo_logger.setLevel(logging.INFO)
# kazoo logs two lines for each connection attempt.
_kazoo_logger.addFilter(RepeatFilter(reset_on="established"))
