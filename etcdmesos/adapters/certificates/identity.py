"""Loads and checks TLS identities: a process's certificate and key, and the CAs that it trusts.

Executors import this module, so it uses only the standard library's TLS support.
"""

import math
import os
import re
import ssl
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from datetime import UTC, datetime
from functools import cached_property
from typing import Any

from attrs import evolve, field, frozen

from etcdmesos.adapters.memory_file import memory_file
from etcdmesos.adapters.small_files import read_small_file
from etcdmesos.certificates import contents
from etcdmesos.errors import BadUsage
from etcdmesos.loggers import get_logger
from etcdmesos.units import iso

log = get_logger(__name__)

_MESOS_CIPHERS = ("AES256-SHA", "AES128-SHA")
"""By default, Mesos supports only SHA-1 ciphers, and a Python built from python.org's sources
offers none of them."""


@frozen(kw_only=True, slots=False)
class Identity:
    """A certificate, its key and the trusted CAs, all as PEM."""

    authorities: bytes = field(repr=False)
    """The only CA certificates that are trusted."""
    certificate: bytes = field(default=b"", repr=False)
    """This process's certificate, or empty for an anonymous client."""
    key: bytes = field(default=b"", repr=False)
    server_name: str = ""
    """The name that a server's certificate must have, or "" for the host in the URL."""
    local: bool = False
    """Whether to skip the host name check, as for a server on this machine.

    Without `authorities`, the server's certificate is then not verified at all.
    """
    protocols: tuple[str, ...] = ()
    """The protocols that a client offers in its first message (ALPN)."""

    @cached_property
    def context(self) -> ssl.SSLContext:
        """The context for client connections.  Raises ssl.SSLError if the PEM data is damaged."""
        return self._new_client_context()

    @cached_property
    def http2_context(self) -> ssl.SSLContext:
        """The context for client connections that negotiate HTTP/2."""
        context = self._new_client_context()
        context.set_alpn_protocols(["h2"])
        return context

    def server_context(self) -> ssl.SSLContext:
        """Return a new server context, which requires no client certificate."""
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        with in_memory_path(self.certificate + b"\n" + self.key) as path:
            context.load_cert_chain(path)
        return context

    def _new_client_context(self) -> ssl.SSLContext:
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        _add_mesos_ciphers(context)
        if self.protocols:
            context.set_alpn_protocols(self.protocols)
        # The operator's CA may be an intermediate one, so trust it without its root.
        context.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN
        # A server on this machine (`local`) may have any name, and is verified only if a CA is set.
        if self.local:
            context.check_hostname = False
        if self.local and not self.authorities:
            context.verify_mode = ssl.CERT_NONE
        else:
            context.load_verify_locations(cadata=self.authorities.decode("ascii", "replace"))
        if self.certificate:
            with in_memory_path(self.certificate + b"\n" + self.key) as path:
                context.load_cert_chain(path)
        return context


def system_tls_context() -> ssl.SSLContext:
    """Return a client context that trusts the system's CAs and has no certificate."""
    context = ssl.create_default_context()
    # The strict checks reject a CA from a plain `openssl req -x509`, which curl and Go accept.
    context.verify_flags &= ~ssl.VERIFY_X509_STRICT
    _add_mesos_ciphers(context)
    return context


def _add_mesos_ciphers(context: ssl.SSLContext) -> None:
    """Offer Mesos's ciphers too, but last, so that other servers still choose a stronger one."""
    default_ciphers = [cipher["name"] for cipher in context.get_ciphers()]
    context.set_ciphers(":".join(dict.fromkeys((*default_ciphers, *_MESOS_CIPHERS))))


IdentityProvider = Callable[[], Identity]
"""A function that is called for every connection, so that renewed certificates take effect."""
TrialIdentityIssuer = Callable[[str], Identity]
"""A function that issues an identity like that of a new member at the given address."""


@contextmanager
def in_memory_path(content: bytes) -> Iterator[str]:
    """Yield the path of an in-memory file with `content`, for libraries that accept only paths."""
    descriptor = memory_file("etcd-mesos")
    try:
        with open(descriptor, "wb", closefd=False) as file:
            file.write(content)
        yield f"/proc/self/fd/{descriptor}"
    finally:
        os.close(descriptor)


def check_handshake(identity: Identity, authorities: bytes) -> None:
    """Check that a peer that trusts `authorities` accepts `identity`, as a server and as a client.

    Validity is judged by this machine's clock.  Raises ssl.SSLError with the reason.
    """
    trusting = evolve(identity, authorities=authorities)
    _handshake_in_memory(trusting, trusting.context)


def common_name(identity: Identity) -> str:
    """Return the etcd user in the certificate's common name, or "" if it has none or is
    rejected."""
    subject = accepted_subject(identity) or ()
    return next((value for ((name, value),) in subject if name == "commonName"), "")


def accepted_subject(identity: Identity) -> Any | None:
    """Return the client certificate's subject, or None if its own `authorities` reject it."""
    # `identity` acts as the server, and verifies a client with the same certificate.  That client
    # checks neither the server's issuer nor (with `local`) its host name.
    client = evolve(identity, authorities=b"", local=True)
    try:
        return _handshake_in_memory(identity, client.context)["subject"]
    except ssl.SSLError:
        return None


def _handshake_in_memory(identity: Identity, client_context: ssl.SSLContext) -> Any:
    """Connect `client_context` to a server with `identity`, and return the client's certificate.

    The server trusts the CAs of `identity`.  Raises ssl.SSLError if either side rejects the other.
    """
    server_context = identity.server_context()
    server_context.verify_mode = ssl.CERT_REQUIRED
    server_context.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN
    server_context.load_verify_locations(cadata=identity.authorities.decode("ascii", "replace"))
    to_server, to_client = ssl.MemoryBIO(), ssl.MemoryBIO()
    client = client_context.wrap_bio(
        to_client, to_server, server_hostname=identity.server_name or None
    )
    server = server_context.wrap_bio(to_server, to_client, server_side=True)
    # A TLS handshake takes two round trips.
    for side in (client, server, client, server):
        with suppress(ssl.SSLWantReadError):
            side.do_handshake()
    return server.getpeercert()


def identity_from_files(
    authorities: str,
    certificate: str,
    key: str,
    server_name: str = "",
    *,
    warn: bool = True,
    keep_valid: bool = False,
) -> IdentityProvider:
    """Return a provider that reads these files at each call, so that it picks up renewals.

    With `warn`, each use calls `warn_before_expiry`.  With `keep_valid`, files that become unusable
    are only logged, and the last valid identity stays in use.

    Both this function and the provider raise BadUsage.  Its message begins with the file's path,
    and never contains key material.
    """
    last_valid: Identity | None = None
    logged_problem = ""

    def read() -> Identity:
        """Read the TLS files, and check that they load if they have changed.  Raises BadUsage."""
        nonlocal last_valid
        current = Identity(
            authorities=read_certificates(authorities),
            certificate=read_certificates(certificate) if certificate else b"",
            key=read_private_key(key) if key else b"",
            server_name=server_name,
        )
        if current != last_valid:
            try:
                _ = current.context  # building the SSL context validates the files
            except (ssl.SSLError, ValueError) as error:
                raise BadUsage(_describe_load_error(error, authorities, certificate, key)) from None
            last_valid = current
        return last_valid

    def tls_identity() -> Identity:
        """Return the files' identity.  With `keep_valid`, fall back on the last valid one."""
        nonlocal logged_problem
        try:
            identity = read()
        except BadUsage as error:
            if not keep_valid or last_valid is None:
                raise
            if str(error) != logged_problem:
                log.warning("a TLS file is unusable: repair it", extra={"reason": str(error)})
            logged_problem = str(error)
            return last_valid
        logged_problem = ""
        if certificate and warn:
            warn_before_expiry(certificate, identity)
        return identity

    read()
    return tls_identity


_warned_at: dict[str, float] = {}
"""When each expiry warning was last logged.

This is global, because a client may create a new provider for each request.
"""


def warn_before_expiry(certificate: str, identity: Identity) -> None:
    """In the last tenth of its lifetime, log once a day that the file `certificate` expires.

    A client with a long-lived connection would otherwise notice only when it reconnects.
    """
    since, until = validity(identity.certificate)
    now = datetime.now(UTC).timestamp()
    if now - since > (until - since) * (1 - contents.EXPIRY_WARNING_SHARE):
        message = f"{certificate} {'expires' if now < until else 'has expired'}: {iso(until)}"
        if now > _warned_at.get(message, 0.0) + contents.DAY:
            _warned_at[message] = now
            log.warning("%s", message)


_VALIDITY = re.compile(rb"0.(?:\x17\r|\x18\x0f)(\d+Z)(?:\x17\r|\x18\x0f)(\d+Z)", re.DOTALL)
"""The DER sequence of notBefore and notAfter.  No earlier part of a certificate looks like it."""


def validity(certificates: bytes) -> tuple[float, float]:
    """Return notBefore and notAfter of the first of `certificates`, as Unix times.

    Returns (0, infinity) for dates in a nonstandard format, which Go, and so etcd, accepts.
    """
    first, end, _ = certificates.decode().partition("-----END CERTIFICATE-----")
    match = _VALIDITY.search(ssl.PEM_cert_to_DER_cert(first + end))
    if match is None:
        return 0.0, math.inf
    not_before, not_after = match.groups()
    return _parse_asn1_time(not_before), _parse_asn1_time(not_after)


def _parse_asn1_time(date: bytes) -> float:
    """Convert a UTCTime (two-digit year) or a GeneralizedTime (four digits) to a Unix time."""
    year = "%y" if len(date) == len("YYMMDDhhmmssZ") else "%Y"
    return datetime.strptime(f"{date.decode()}+0000", f"{year}%m%d%H%M%SZ%z").timestamp()


def _describe_load_error(error: Exception, authorities: str, certificate: str, key: str) -> str:
    if isinstance(error, ssl.SSLError) and error.reason == "KEY_VALUES_MISMATCH":
        return f"{key}: does not match {certificate}"
    reason = (isinstance(error, ssl.SSLError) and error.reason) or error
    return f"{certificate or authorities}: cannot be used: {reason}"


def read_certificates(path: str, origin: str = "") -> bytes:
    """Read the certificates in a PEM file.  Raises BadUsage, naming `origin` or else the path."""
    return contents.extract_certificates(_read(path, origin or path), origin or path)


def read_private_key(path: str, origin: str = "") -> bytes:
    """Read the private key in a PEM file.  Raises BadUsage as `read_certificates` does."""
    return contents.extract_private_key(_read(path, origin or path), origin or path)


def _read(path: str, origin: str) -> bytes:
    try:
        return read_small_file(path)
    except OSError as error:
        raise BadUsage(f"{origin}: {error.strerror}") from None
