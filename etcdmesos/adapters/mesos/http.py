"""Addresses, credentials and errors for HTTP calls to Mesos.

After a failure, the caller must know whether the master may have acted.  `NotSent` means that it
has not, and `AnswerLost` means that the outcome is unknown.
"""

import base64
import contextlib
import json
import re
from collections.abc import Callable, Iterator, Mapping
from typing import Any
from urllib.parse import urlsplit

from attrs import evolve, field, frozen

from etcdmesos.adapters.certificates.identity import IdentityProvider
from etcdmesos.adapters.http.client import (
    Cancellation,
    Limits,
    NotConnected,
    RequestFailed,
    request,
)
from etcdmesos.errors import BadUsage, EtcdMesosError
from etcdmesos.etcd.members import bracket_ipv6

DEFAULT_MASTER_PORT = 5050

_JSON = {"Content-Type": "application/json", "Accept": "application/json"}
_LABEL = r"(?!-)[A-Za-z0-9_-]{1,63}(?<!-)"
_ADDRESS = re.compile(rf"({_LABEL}(?:\.{_LABEL})*|\[[0-9A-Fa-f:.]+\])(?::([0-9]{{1,5}}))?")


class NotSent(EtcdMesosError):
    """The request certainly had no effect: it was not delivered, or it was rejected."""


class Refused(NotSent):
    """Mesos rejected the request as invalid, so a retry would fail too."""


class AnswerLost(EtcdMesosError):
    """The request may have reached the master, and its answer is not known."""

    @property
    def certain(self) -> bool:
        """Return False, because it is not certain that the request had no effect."""
        return False


@frozen
class MasterAddress:
    """The address of a master or agent.  `host` is a name or an IP address, without brackets."""

    host: str
    port: int
    secure: bool = False
    """Whether the server uses HTTPS."""

    def __str__(self) -> str:
        """Format the address so that `parse` can read it."""
        return self.url if self.secure else self.host_port

    @property
    def host_port(self) -> str:
        return f"{bracket_ipv6(self.host)}:{self.port}"

    @property
    def url(self) -> str:
        return f"{'https' if self.secure else 'http'}://{self.host_port}"

    @classmethod
    def parse(cls, text: str) -> MasterAddress:
        """Parse `[http[s]://]host[:port][/]`, with 5050 as the default port.  Raises BadUsage."""
        secure = text.startswith("https://")
        host_port = text.removeprefix("https://" if secure else "http://").removesuffix("/")
        match = _ADDRESS.fullmatch(host_port)
        port = int(match[2] or DEFAULT_MASTER_PORT) if match else 0
        if match is None or not 1 <= port <= 65535:
            # Hide anything before an @: a ZooKeeper address may have a password there.
            redacted = repr(re.sub(".*@", "***@", text)[:200])
            hint = "; a ZooKeeper address begins with zk://" if "," in text or "/" in text else ""
            raise BadUsage(f"the Mesos master {redacted} is not host:port{hint}")
        return cls(match[1].strip("[]"), port, secure)

    def redirect_target(self, location: str) -> MasterAddress:
        """Return the leader's address from this master's Location header.  Raises BadUsage.

        The result uses HTTPS if this address does.
        """
        if self.secure and location.startswith("https://"):
            location = location.removeprefix("https:")
        try:
            parts = urlsplit(location)
        except ValueError as error:
            raise BadUsage(f"redirected to {location[:200]!r}") from error
        if parts.scheme not in ("", "http") or not parts.netloc:
            raise BadUsage(
                f"redirected to {location[:200]!r}, which is not the HTTP address of a master"
            )
        return evolve(self.parse(parts.netloc), secure=self.secure)


@frozen(kw_only=True)
class Credentials:
    """A framework's credentials for HTTP Basic authentication.  The repr omits the secret."""

    principal: str = field()
    secret: str = field(repr=False)
    reread: Callable[[], str] | None = field(default=None, repr=False, eq=False)
    """Returns the current secret, if it can change.  It must not raise."""

    @principal.validator
    def _validate_principal(self, _attribute: object, value: str) -> None:
        if not value or ":" in value:
            raise BadUsage(f"the principal {value!r} must not be empty or contain a colon")

    def authorization(self) -> str:
        """Return the value of the Authorization header."""
        pair = f"{self.principal}:{self.reread() if self.reread else self.secret}".encode()
        return "Basic " + base64.b64encode(pair).decode("ascii")


CREDENTIAL_FLAGS = "-mesos-authentication-principal and -mesos-authentication-secret-file"


def credentials_hint(status: int) -> str:
    """Return a hint to append to the error message for HTTP 401, or "" for any other status."""
    if status != 401:
        return ""
    return f" (it requires a valid principal and secret: set {CREDENTIAL_FLAGS})"


def https_hint(address: MasterAddress, error_text: str) -> str:
    """Return a hint to try HTTPS if a plain HTTP connection was dropped, or else "".

    A master that requires HTTPS closes such a connection without a response.
    """
    if address.secure or not re.search("reset|closed|cut|broke|not an HTTP", error_text):
        return ""
    return f" (if it uses HTTPS, set -master=https://{address}, or -mesos-ca-file with zk://)"


def certificate_hint(error_text: str) -> str:
    """Return a hint if the error is a rejected master or agent certificate, or else ""."""
    if "certificate is not trusted" not in error_text:
        return ""
    if "mismatch" in error_text:
        return " (its certificate must be issued for this name or address)"
    return " (set -mesos-ca-file to the CA that signed it)"


@contextlib.contextmanager
def translate_request_errors(address: MasterAddress) -> Iterator[None]:
    """Convert a failure to connect into NotSent, and any later failure into AnswerLost."""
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
    """Send a call to the v1 API, and return once it is accepted.

    `peer` names the server in error messages.  Raises NotSent, its subclass Refused if a retry
    cannot succeed, or AnswerLost.
    """
    with (
        translate_request_errors(address),
        request(
            "POST",
            f"{address.url}{path}",
            limits=Limits(total=seconds),
            headers={**_JSON, **headers},
            body=json.dumps(message).encode(),
            cancellation=cancellation,
            tls_identity=tls_identity,
        ) as response,
    ):
        if 200 <= response.status < 300:
            return
        reason = f"{peer} answered {response.summary()}"
        if response.status == 400:
            # Only 400 rejects the call itself.  Other errors may be temporary: an invalid token, no
            # subscription, or a recovery in progress.
            raise Refused(reason)
        # A master executes no calls if it is not the leader (307) or is still recovering (503).
        if 300 <= response.status < 500 or response.status == 503:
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
        translate_request_errors(address),
        request(
            "POST",
            f"{address.url}/api/v1/scheduler",
            limits=Limits(total=20.0),
            headers={**_JSON, **login},
            body=b"{}",
            tls_identity=tls_identity,
        ) as response,
    ):
        if response.status not in (307, 400):
            raise NotSent(
                f"{address} answered {response.summary()}{credentials_hint(response.status)}"
            )
