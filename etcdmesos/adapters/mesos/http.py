"""Calls to Mesos: whom they go to, who makes them, and what became of them.

The one question that matters after a failure is whether the master may have acted: `NotSent` says
no, `AnswerLost` says nobody can tell.
"""

from __future__ import annotations

import base64
import contextlib
import json
import re
from collections.abc import Callable, Iterator, Mapping
from typing import Any
from urllib.parse import urlsplit

from attrs import evolve, field, frozen

from etcdmesos.adapters.certificates.identity import IdentityProvider
from etcdmesos.adapters.http import client as http_client
from etcdmesos.adapters.http.client import (
    Cancellation,
    Limits,
    NotConnected,
    RequestFailed,
    request,
)
from etcdmesos.errors import BadUsage, EtcdMesosError
from etcdmesos.etcd.members import bracketed

DEFAULT_MASTER_PORT = 5050

_JSON = {"Content-Type": "application/json", "Accept": "application/json"}
_LABEL = r"(?!-)[A-Za-z0-9_-]{1,63}(?<!-)"
_ADDRESS = re.compile(rf"({_LABEL}(?:\.{_LABEL})*|\[[0-9A-Fa-f:.]+\])(?::([0-9]{{1,5}}))?")


class NotSent(EtcdMesosError):
    """The request certainly did not reach the master."""


class Refused(NotSent):
    """Mesos finds fault with what it was sent, and will the next time."""


class AnswerLost(EtcdMesosError):
    """The request may have reached the master, and its answer is not known."""

    @property
    def certain(self) -> bool:
        """Never."""
        return False


@frozen
class MasterAddress:
    """Where a master listens: a host name or IP address, that of IPv6 without brackets, and a port
    (1-65535)."""

    host: str
    port: int
    secure: bool = False
    """Whether it speaks HTTPS."""

    def __str__(self) -> str:
        """As `parse` reads it."""
        return self.url if self.secure else self.place

    @property
    def place(self) -> str:
        return f"{bracketed(self.host)}:{self.port}"

    @property
    def url(self) -> str:
        return f"{'https' if self.secure else 'http'}://{self.place}"

    @classmethod
    def parse(cls, text: str) -> MasterAddress:
        """From `host:port` or `host` (port 5050), also as a browser shows it.  Raises BadUsage on
        anything else."""
        secure = text.startswith("https://")
        bare = text.removeprefix("https://" if secure else "http://").removesuffix("/")
        match = _ADDRESS.fullmatch(bare)
        port = int(match[2] or DEFAULT_MASTER_PORT) if match else 0
        if match is None or not 1 <= port <= 65535:
            # Before an @ there may be a password, as in ZooKeeper's addresses.
            shown = repr(re.sub(".*@", "***@", text)[:200])
            hint = "; a ZooKeeper address begins with zk://" if "," in text or "/" in text else ""
            raise BadUsage(f"the Mesos master {shown} is not host:port{hint}")
        return cls(match[1].strip("[]"), port, secure)

    def redirected(self, location: str) -> MasterAddress:
        """The leading master, as this one has it in a Location header; over TLS, if this is.

        Raises BadUsage.
        """
        if self.secure and location.startswith("https://"):
            location = location.removeprefix("https:")
        return evolve(self.of_redirect(location), secure=self.secure)

    @classmethod
    def of_redirect(cls, location: str) -> MasterAddress:
        """From the Location header of a master that does not lead.  Raises BadUsage."""
        try:
            parts = urlsplit(location)
        except ValueError as error:
            raise BadUsage(f"redirected to {location[:200]!r}") from error
        if parts.scheme not in ("", "http") or not parts.netloc:
            raise BadUsage(
                f"redirected to {location[:200]!r}, which is not the HTTP address of a master"
            )
        return cls.parse(parts.netloc)


@frozen(kw_only=True)
class Credentials:
    """What a framework proves itself with: HTTP Basic.  The secret shows in no repr."""

    principal: str = field()
    secret: str = field(repr=False)
    reread: Callable[[], str] | None = field(default=None, repr=False, eq=False)
    """Returns the current secret, if it can change.  It must not raise."""

    @principal.validator
    def _no_colon(self, _attribute: object, value: str) -> None:
        if not value or ":" in value:
            raise BadUsage(f"the principal {value!r} must not be empty or contain a colon")

    def authorization(self) -> str:
        """The value of the Authorization header."""
        pair = f"{self.principal}:{self.reread() if self.reread else self.secret}".encode()
        return "Basic " + base64.b64encode(pair).decode("ascii")


CREDENTIAL_FLAGS = "-mesos-authentication-principal and -mesos-authentication-secret-file"


def remedy(status: int) -> str:
    """What to do about an answer of a master that will not change by itself; "" for others."""
    if status != 401:
        return ""
    return f" (it requires a valid principal and secret: set {CREDENTIAL_FLAGS})"


def perhaps_https(address: MasterAddress, said: str) -> str:
    """What to try when a master hangs up without an answer, as one with HTTPS does; "" where that
    is not it."""
    if address.secure or not re.search("reset|closed|cut|broke|not an HTTP", said):
        return ""
    return f" (if it uses HTTPS, set -master=https://{address}, or -mesos-ca-file with zk://)"


def untrusted(said: str) -> str:
    """What to do if the failure `said` is that a master's or agent's certificate was rejected; ""
    for any other failure."""
    if "certificate is not trusted" not in said:
        return ""
    if "mismatch" in said:
        return " (its certificate must be issued for this name or address)"
    return " (set -mesos-ca-file to the CA that signed it)"


@contextlib.contextmanager
def calling(address: MasterAddress) -> Iterator[None]:
    """Says of a request that fails inside whether it may have been carried out."""
    try:
        yield
    except NotConnected as error:
        raise NotSent(f"could not connect to {address}: {error}") from error
    except RequestFailed as error:
        raise AnswerLost(f"no answer from {address}: {error}") from error


def call(
    peer: str,
    address: MasterAddress,
    path: str,
    message: Mapping[str, Any],
    *,
    headers: Mapping[str, str],
    seconds: float,
    cancellation: Cancellation,
    tls_identity: IdentityProvider | None = None,
) -> None:
    """Make a call of the v1 API; `peer` says who is there, `tls_identity` we are over HTTPS.

    Returns when it was taken.  Raises NotSent, as Refused when it never will be, and AnswerLost.
    """
    with (
        calling(address),
        request(
            "POST",
            f"{address.url}{path}",
            limits=Limits(total=seconds),
            headers={**_JSON, **headers},
            body=json.dumps(message).encode(),
            cancellation=cancellation,
            tls_identity=tls_identity,
        ) as answer,
    ):
        if 200 <= answer.status < 300:
            return
        reason = f"{peer} answered {answer.told()}"
        if answer.status == 400:
            # Every other one is about us or the moment: no valid token, not subscribed, recovering.
            raise Refused(reason)
        # 307: it does not lead; 503: it has not finished recovery.  Neither takes calls.
        if 300 <= answer.status < 500 or answer.status == 503:
            raise NotSent(reason)
        raise AnswerLost(reason)


def try_credentials(
    address: MasterAddress, credentials: Credentials | None, tls_identity: IdentityProvider | None
) -> None:
    """Test the login to the scheduler API without subscribing.  Raises NotSent and AnswerLost.

    The call is empty.  A master authenticates it, and only then rejects or redirects it.
    """
    login = {"Authorization": credentials.authorization()} if credentials else {}
    with (
        calling(address),
        request(
            "POST",
            f"{address.url}/api/v1/scheduler",
            limits=Limits(total=20.0),
            headers={**_JSON, **login},
            body=b"{}",
            tls_identity=tls_identity,
        ) as answer,
    ):
        if answer.status not in (307, 400):
            raise NotSent(f"{address} answered {answer.told()}{remedy(answer.status)}")


# One request to a Mesos master, as programs written for an earlier release make it.
#
# Nothing else needs it: `etcdmesos.adapters.http.client` does the work.


@frozen(kw_only=True)
class Request:
    """A request; what every request has is added on sending."""

    method: str
    path: str
    headers: Mapping[str, str] = field(repr=False)
    body: bytes = b""


@frozen(kw_only=True)
class Answer:
    """An answer whose status is known.  `complete` is False if its body was cut or too long."""

    status: int
    location: str
    body: bytes
    received: int
    """Bytes of the body, wherever they went."""
    complete: bool

    @property
    def text(self) -> str:
        return http_client.one_line(self.body)


class Exchange:
    """One request on a connection of its own.  `cut` ends it from another thread."""

    def __init__(self, address: MasterAddress, *, seconds: float, body_bytes_max: int) -> None:
        self._address = address
        self._limits = http_client.Limits(total=seconds)
        self._body_bytes_max = body_bytes_max
        self._cancellation = http_client.Cancellation()

    def run(self, request: Request, sink: Callable[[bytes], None] | None = None) -> Answer:
        """Send and wait.  With a `sink` the body of a 200 goes there, not into the answer.

        Raises NotSent, AnswerLost, and what the sink raises.
        """
        url, body, received, complete = (
            f"http://{self._address}{request.path}",
            bytearray(),
            0,
            False,
        )
        with (
            calling(self._address),
            http_client.request(
                request.method,
                url,
                limits=self._limits,
                headers=request.headers,
                body=request.body,
                cancellation=self._cancellation,
            ) as answer,
        ):
            take = sink if sink is not None and answer.status == 200 else body.extend
            with contextlib.suppress(http_client.RequestFailed):
                for block in answer.blocks():
                    received += len(block)
                    take(block)
                    if received > self._body_bytes_max:
                        break
                else:
                    complete = True
            return Answer(
                status=answer.status,
                location=answer.headers.get("location", ""),
                body=bytes(body),
                received=received,
                complete=complete,
            )

    def cut(self) -> None:
        """Give up: `run` ends soon, with whatever can be said by then.  Does not block."""
        self._cancellation.cancel()
