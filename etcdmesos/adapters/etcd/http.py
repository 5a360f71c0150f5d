"""One HTTP request to an etcd and its whole answer, or one error that says what is known then.

What an answer means is the caller's business.
"""

from __future__ import annotations

import enum
import time
from collections.abc import Mapping
from typing import Self
from urllib.parse import urlsplit

from attrs import frozen

from etcdmesos.adapters.certificates.identity import IdentityProvider
from etcdmesos.adapters.http.client import BadAnswer, Limits, NotConnected, RequestFailed, request
from etcdmesos.errors import BadUsage, EtcdMesosError
from etcdmesos.etcd.errors import is_access_denied
from etcdmesos.untrusted_text import truncate_text

ANSWER_BYTES_MAX = 8 * 1024 * 1024


class Outcome(enum.Enum):
    """What is known about a call that brought no result."""

    REFUSED = "refused"
    """etcd said no, and nothing was changed."""
    UNREACHABLE = "unreachable"
    """There was no connection: the call never left."""
    NOT_ETCD = "not etcd"
    """What answered does not speak like etcd; nobody knows what it did."""
    UNKNOWN = "unknown"
    """Sent, and no answer tells whether it was carried out."""


class GatewayError(EtcdMesosError):
    """A call without a result.  The text is one line; the address is not in it."""

    def __init__(self, outcome: Outcome, reason: str, code: int | None = None) -> None:
        super().__init__(truncate_text(reason))
        self.outcome = outcome
        self.code = code
        """etcd's gRPC status code, where etcd answered with one."""

    @property
    def certain(self) -> bool:
        """Whether it is certain that nothing was changed."""
        return self.outcome in (Outcome.REFUSED, Outcome.UNREACHABLE)

    @property
    def lacks_access(self) -> bool:
        """Whether etcd refused because of who asked."""
        return is_access_denied(str(self))


@frozen
class Deadline:
    """The time that a call may take, all its requests together."""

    seconds: float
    until: float
    """By time.monotonic()."""

    @classmethod
    def of(cls, seconds: float) -> Self:
        """From now on."""
        return cls(seconds, time.monotonic() + seconds)

    def limits(self) -> Limits:
        """For the next request."""
        return Limits(total=self.until - time.monotonic(), whole=self.seconds)


@frozen(kw_only=True)
class Answer:
    """Of HTTP."""

    status: int
    headers: Mapping[str, str]
    """By lower-case name."""
    body: bytes


def host_and_port(client_url: str) -> tuple[str, int]:
    """The two parts of `http://host:port`, or https.  Raises BadUsage for anything else."""
    try:
        parts = urlsplit(client_url)
        port = parts.port
    except ValueError as error:
        raise BadUsage(f"not a client URL: {client_url!r} ({error})") from error
    known = parts.scheme in ("http", "https")
    if not known or not parts.hostname or not port or parts.path not in ("", "/"):
        raise BadUsage(f"not a client URL (http://host:port): {client_url!r}")
    return parts.hostname, port


def ask(
    client_url: str,
    path: str,
    deadline: Deadline,
    *,
    body: bytes | None = None,
    headers: Mapping[str, str] | None = None,
    tls_identity: IdentityProvider | None = None,
    longest: int = ANSWER_BYTES_MAX,
) -> Answer:
    """GET `path`, or POST `body` to it; over https:// as `tls_identity`.  Of an answer so many
    bytes are taken.

    Raises BadUsage as `host_and_port` does, and GatewayError when no whole answer came.
    """
    host_and_port(client_url)
    url, method = client_url.rstrip("/") + path, "GET" if body is None else "POST"
    try:
        with request(
            method,
            url,
            limits=deadline.limits(),
            headers=headers,
            body=body or b"",
            tls_identity=tls_identity,
        ) as answer:
            said = answer.body(longest)
            return Answer(status=answer.status, headers=answer.headers, body=said)
    except RequestFailed as error:
        raise GatewayError(_outcome(error), str(error)) from error


def _outcome(error: RequestFailed) -> Outcome:
    match error:
        case NotConnected():
            return Outcome.UNREACHABLE
        case BadAnswer():
            return Outcome.NOT_ETCD
    return Outcome.UNKNOWN
