"""Sends one HTTP request to etcd, and returns the whole response for the caller to interpret.

A failure is raised as a GatewayError, which says whether the request may have had an effect.
"""

import enum
import time
from collections.abc import Callable, Mapping
from typing import Self
from urllib.parse import urlsplit

from attrs import frozen

from etcdmesos.adapters.certificates.identity import IdentityProvider
from etcdmesos.adapters.http.client import (
    BadResponse,
    Limits,
    NotConnected,
    RequestFailed,
    Silent,
    rejects_certificate,
    request,
)
from etcdmesos.adapters.http.pool import Pool
from etcdmesos.errors import BadUsage, CallFailed, CertificateRejected, Unanswered
from etcdmesos.etcd.errors import is_access_denied
from etcdmesos.untrusted_text import truncate_text

DEFAULT_MAX_RESPONSE_BYTES = 8 * 1024 * 1024


class Outcome(enum.Enum):
    """How a call failed, which tells whether it may have had an effect."""

    REFUSED = "refused"
    """etcd rejected the call, and nothing was changed."""
    UNREACHABLE = "unreachable"
    """The call was never sent, because there was no connection."""
    NOT_ETCD = "not etcd"
    """The server does not respond like etcd, so the effect is unknown."""
    UNKNOWN = "unknown"
    """The call was sent, and may or may not have been executed."""


class GatewayError(CallFailed):
    """A call to etcd failed.  The message is one line, without the member's address."""

    def __init__(self, outcome: Outcome, reason: str, code: int | None = None) -> None:
        super().__init__(truncate_text(reason))
        self.outcome = outcome
        self.code = code
        """The gRPC status code, if etcd returned one."""

    @property
    def certain(self) -> bool:
        """Whether it is certain that nothing was changed."""
        return self.outcome in (Outcome.REFUSED, Outcome.UNREACHABLE)

    @property
    def lacks_access(self) -> bool:
        """Whether etcd rejected the caller's credentials or permissions."""
        return is_access_denied(str(self))


class GatewayTimeout(GatewayError, Unanswered):
    """The member accepted the connection, but did not finish its handshake or response in time."""


class GatewayTlsError(GatewayError, CertificateRejected):
    """One side has rejected the other's certificate."""


@frozen
class Deadline:
    """The time limit of a call, shared by all of its requests."""

    seconds: float
    until: float
    """When the limit expires, by time.monotonic()."""

    @classmethod
    def from_now(cls, seconds: float) -> Self:
        return cls(seconds, time.monotonic() + seconds)

    def limits(self) -> Limits:
        """Return the HTTP client's limits for the time that remains."""
        return Limits(total=self.until - time.monotonic(), reported_total=self.seconds)


@frozen(kw_only=True)
class HttpResponse:
    """An HTTP response that was read completely."""

    status: int
    headers: Mapping[str, str]
    """The header values, by lower-case name."""
    body: bytes


Sender = Callable[..., HttpResponse]
"""`send_request`, or a function with the same arguments that uses an existing connection."""


def host_and_port(client_url: str) -> tuple[str, int]:
    """Split `http[s]://host:port` into host and port.  Raises BadUsage for any other URL."""
    try:
        parts = urlsplit(client_url)
        port = parts.port
    except ValueError as error:
        raise BadUsage(f"not a client URL: {client_url!r} ({error})") from error
    is_http = parts.scheme in ("http", "https")
    if not is_http or not parts.hostname or not port or parts.path not in ("", "/"):
        raise BadUsage(f"not a client URL (http://host:port): {client_url!r}")
    return parts.hostname, port


def send_request(
    client_url: str,
    path: str,
    deadline: Deadline,
    *,
    body: bytes | None = None,
    headers: Mapping[str, str] | None = None,
    tls_identity: IdentityProvider | None = None,
    max_response_bytes: int = DEFAULT_MAX_RESPONSE_BYTES,
    pool: Pool | None = None,
) -> HttpResponse:
    """GET `path`, or POST `body` to it.  An https:// URL uses `tls_identity`.

    Raises BadUsage for an invalid URL, and GatewayError unless the whole response arrives.
    """
    host_and_port(client_url)  # only validates the URL
    url = client_url.rstrip("/") + path
    method = "GET" if body is None else "POST"
    try:
        with request(
            method,
            url,
            limits=deadline.limits(),
            headers=headers,
            body=body or b"",
            tls_identity=tls_identity,
            pool=pool,
        ) as response:
            response_body = response.body(max_response_bytes)
            return HttpResponse(
                status=response.status, headers=response.headers, body=response_body
            )
    except RequestFailed as error:
        raise gateway_error(error) from error


def gateway_error(error: RequestFailed) -> GatewayError:
    """Convert the HTTP client's error to the class that says what it proves about the member."""
    if rejects_certificate(error.__cause__):
        return GatewayTlsError(_outcome(error), str(error))
    is_late = isinstance(error.__cause__, TimeoutError) and not isinstance(error, Silent)
    return (GatewayTimeout if is_late else GatewayError)(_outcome(error), str(error))


def _outcome(error: RequestFailed) -> Outcome:
    """Classify a failed request by whether it may have reached etcd."""
    match error:
        case NotConnected():
            return Outcome.UNREACHABLE
        case BadResponse():
            return Outcome.NOT_ETCD
    return Outcome.UNKNOWN
