"""Who a process is in TLS, and whom it trusts: for connections to etcd, and to schedulers.

Standard library alone, as executors have it.
"""

from __future__ import annotations

import math
import os
import re
import ssl
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from datetime import UTC, datetime
from functools import cached_property
from pathlib import Path
from typing import Any

from attrs import evolve, field, frozen

from etcdmesos.certificates import contents
from etcdmesos.errors import BadUsage
from etcdmesos.loggers import get_logger
from etcdmesos.memory_file import memory_file
from etcdmesos.units import iso

log = get_logger(__name__)

_OF_MESOS = ("AES256-SHA", "AES128-SHA")
"""By default Mesos knows ciphers with SHA-1 alone, and a Python built from python.org's sources
offers none of them."""


@frozen(kw_only=True, slots=False)
class Identity:
    """All in PEM."""

    authorities: bytes = field(repr=False)
    """Whose certificates count, and no others."""
    certificate: bytes = field(default=b"", repr=False)
    """Our own; empty for nobody in particular."""
    key: bytes = field(default=b"", repr=False)
    server_name: str = ""
    """What a server's certificate must be for; "" for the host that was asked for."""
    local: bool = False
    """For a server of this machine: its certificate may be for any name, and without `authorities`
    of anybody."""

    @cached_property
    def context(self) -> ssl.SSLContext:
        """For connections as this one.  Raises ssl.SSLError when it is damaged."""
        return self._context()

    @cached_property
    def http2_context(self) -> ssl.SSLContext:
        """The same, for HTTP/2."""
        context = self._context()
        context.set_alpn_protocols(["h2"])
        return context

    def serving(self) -> ssl.SSLContext:
        """For a server that anybody may ask."""
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        with in_memory(self.certificate + b"\n" + self.key) as path:
            context.load_cert_chain(path)
        return context

    def _context(self) -> ssl.SSLContext:
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        _offer_what_mesos_knows(context)
        # An operator's authority may be one that another one has signed.
        context.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN
        if self.local:
            context.check_hostname = False
        if self.local and not self.authorities:
            context.verify_mode = ssl.CERT_NONE
        else:
            context.load_verify_locations(cadata=self.authorities.decode("ascii", "replace"))
        if self.certificate:
            with in_memory(self.certificate + b"\n" + self.key) as path:
                context.load_cert_chain(path)
        return context


def of_this_machine() -> ssl.SSLContext:
    """For connections as nobody in particular, to whom this machine trusts."""
    context = ssl.create_default_context()
    _offer_what_mesos_knows(context)
    return context


def _offer_what_mesos_knows(context: ssl.SSLContext) -> None:
    """Last, so that every other server goes on to choose a better one."""
    known = [cipher["name"] for cipher in context.get_ciphers()]
    context.set_ciphers(":".join(dict.fromkeys((*known, *_OF_MESOS))))


IdentityProvider = Callable[[], Identity]
"""Asked anew for every connection: certificates are renewed."""
TrialMember = Callable[[str], Identity]
"""Makes an identity such as a new member at this address would get."""


@contextmanager
def in_memory(content: bytes) -> Iterator[str]:
    """The path of a file that is on no disk, for libraries that take nothing else."""
    descriptor = memory_file("etcd-mesos")
    try:
        with open(descriptor, "wb", closefd=False) as file:
            file.write(content)
        yield f"/proc/self/fd/{descriptor}"
    finally:
        os.close(descriptor)


def check(identity: Identity, authorities: bytes) -> None:
    """Whether who trusts `authorities` would accept this identity, as a server and as a client, now
    and by this machine's clock.  Raises ssl.SSLError, whose text says why not."""
    trusting = evolve(identity, authorities=authorities)
    _seen_by_a_server(trusting, trusting.context)


def common_name(identity: Identity) -> str:
    """Whom etcd takes this one for; "" for none of its users, or where it is not accepted."""
    subject = accepted_subject(identity) or ()
    return next((value for ((name, value),) in subject if name == "commonName"), "")


def accepted_subject(identity: Identity) -> Any | None:
    """Return the client certificate's subject, or None if its own `authorities` reject it."""
    unsuspecting = evolve(identity, authorities=b"", local=True)
    try:
        return _seen_by_a_server(identity, unsuspecting.context)["subject"]
    except ssl.SSLError:
        return None


def _seen_by_a_server(identity: Identity, asking: ssl.SSLContext) -> Any:
    """What a server with this identity, who trusts the same, is shown by who has `asking`.

    Raises ssl.SSLError when one of them refuses the other.
    """
    serving = identity.serving()
    serving.verify_mode = ssl.CERT_REQUIRED
    serving.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN
    serving.load_verify_locations(cadata=identity.authorities.decode("ascii", "replace"))
    to_server, to_client = ssl.MemoryBIO(), ssl.MemoryBIO()
    asks = asking.wrap_bio(to_client, to_server, server_hostname=identity.server_name or None)
    answers = serving.wrap_bio(to_server, to_client, server_side=True)
    for side in (asks, answers, asks, answers):
        with suppress(ssl.SSLWantReadError):
            side.do_handshake()
    return answers.getpeercert()


def of_files(
    authorities: str,
    certificate: str,
    key: str,
    server_name: str = "",
    *,
    warn: bool = True,
    keep_valid: bool = False,
) -> IdentityProvider:
    """Who these files make one, as they are at the moment: somebody may renew them.

    With `warn`, each use calls `warn_before_expiry`.  With `keep_valid`, files that become
    unusable are only logged, and the last valid identity stays in use.

    Raises BadUsage, now and later, beginning with the file; no error shows any of the key.
    """
    known: Identity | None = None
    problem = ""

    def read() -> Identity:
        nonlocal known
        found = Identity(
            authorities=certificates_in(authorities),
            certificate=certificates_in(certificate) if certificate else b"",
            key=key_in(key) if key else b"",
            server_name=server_name,
        )
        if found != known:
            try:
                _ = found.context
            except (ssl.SSLError, ValueError) as error:
                raise BadUsage(_unusable(error, authorities, certificate, key)) from None
            known = found
        return known

    def tls_identity() -> Identity:
        nonlocal problem
        try:
            identity = read()
        except BadUsage as error:
            if not keep_valid or known is None:
                raise
            if str(error) != problem:
                log.warning("a TLS file is unusable: repair it", extra={"reason": str(error)})
            problem = str(error)
            return known
        problem = ""
        if certificate and warn:
            warn_before_expiry(certificate, identity)
        return identity

    read()
    return tls_identity


_reminded: dict[str, float] = {}
"""When what was said last: a client may ask who it is anew for each request that it has."""


def warn_before_expiry(certificate: str, identity: Identity) -> None:
    """In the last tenth of its lifetime, log once a day that the file `certificate` expires.

    A client with a long-lived connection would otherwise notice only when it reconnects.
    """
    since, until = validity(identity.certificate)
    now = datetime.now(UTC).timestamp()
    if now - since > (until - since) * (1 - contents.EXPIRY_WARNING_SHARE):
        said = f"{certificate} {'expires' if now < until else 'has expired'}: {iso(until)}"
        if now > _reminded.get(said, 0.0) + contents.DAY:
            _reminded[said] = now
            log.warning("%s", said)


_VALIDITY = re.compile(rb"0.(?:\x17\r|\x18\x0f)(\d+Z)(?:\x17\r|\x18\x0f)(\d+Z)", re.DOTALL)
"""A sequence of two moments, which nothing before it in a certificate can be."""


def validity(certificates: bytes) -> tuple[float, float]:
    """Since when and until when the first of them is good, as Unix times.

    For ever where that is written in another way than the standard's, which Go, and so etcd, reads.
    """
    first, end, _ = certificates.decode().partition("-----END CERTIFICATE-----")
    found = _VALIDITY.search(ssl.PEM_cert_to_DER_cert(first + end))
    if found is None:
        return 0.0, math.inf
    since, until = (
        datetime.strptime(f"{one.decode()}+0000", f"%{'y' if len(one) == 13 else 'Y'}%m%d%H%M%SZ%z")
        for one in found.groups()
    )
    return since.timestamp(), until.timestamp()


def _unusable(error: Exception, authorities: str, certificate: str, key: str) -> str:
    if isinstance(error, ssl.SSLError) and error.reason == "KEY_VALUES_MISMATCH":
        return f"{key}: does not match {certificate}"
    reason = (isinstance(error, ssl.SSLError) and error.reason) or error
    return f"{certificate or authorities}: cannot be used: {reason}"


def certificates_in(path: str, origin: str = "") -> bytes:
    """The certificates of a file (PEM).  Raises BadUsage, naming `origin` or else the path."""
    return contents.extract_certificates(_read(path, origin or path), origin or path)


def key_in(path: str, origin: str = "") -> bytes:
    """The private key of a file (PEM).  Raises BadUsage as `certificates_in` does."""
    return contents.extract_private_key(_read(path, origin or path), origin or path)


def _read(path: str, origin: str) -> bytes:
    try:
        return Path(path).read_bytes()
    except OSError as error:
        raise BadUsage(f"{origin}: {error.strerror}") from None
