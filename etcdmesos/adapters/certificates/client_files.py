"""Reads a proxy's TLS files while operators replace them, and explains what is wrong with them.

Every explanation begins with the file's path, and ends with the remedy.
"""

import re
from contextlib import suppress

from etcdmesos.adapters.certificates.chain import client_expiry
from etcdmesos.adapters.certificates.identity import (
    Identity,
    accepted_subject,
    common_name,
    identity_from_files,
    validity,
)
from etcdmesos.adapters.os_errors import CONNECTION_CUT
from etcdmesos.errors import BadUsage
from etcdmesos.units import iso

RENEW_ADVICE = "renew it with etcd-mesos-ctl client-cert"
_COPY_CA_ADVICE = "copy the cluster's current CA certificate from a scheduler's machine"
_COPY_AGAIN_ADVICE = "copy the TLS files again, and make them readable for the proxy's user"
UNKNOWN_ISSUER = re.compile(r"unable to get (local )?issuer|self.signed cert|certificate signature")
"""OpenSSL's messages for a certificate that none of the trusted CAs has signed."""
_REJECTED = re.compile(r"alert (unknown ca|bad certificate|decrypt error|certificate \w+)")
_CONNECTION_CLOSED = re.compile(f"{re.escape(CONNECTION_CUT)}|connection reset|broken pipe")


class ClientFiles:
    """A CA's certificate, and optionally a client certificate and its key.  It is thread-safe."""

    def __init__(self, ca_file: str, cert_file: str, key_file: str, server_name: str = "") -> None:
        """Read the files.  Raises BadUsage, but not for an expired certificate."""
        self._ca_file = ca_file
        self.cert_file = cert_file
        self._last_usable = Identity(authorities=b"")
        try:
            self._read = identity_from_files(ca_file, cert_file, key_file, server_name, warn=False)
        except BadUsage as error:
            raise BadUsage(f"{error}; {_COPY_AGAIN_ADVICE}") from None
        self._reload()

    def identity(self) -> Identity:
        """Return the files' identity, or the previous one while they are only partly replaced."""
        with suppress(BadUsage):
            self._reload()
        return self._last_usable

    def problem(self, at: float) -> str:
        """Return why the files cannot be used at the Unix time `at`, or ""."""
        try:
            self._reload()
        except BadUsage as error:
            return str(error)
        identity = self._last_usable
        if (ca_until := client_expiry(Identity(authorities=identity.authorities))) <= at:
            return f"{self._ca_file}: expired at {iso(ca_until)}; {_COPY_CA_ADVICE}"
        if not identity.certificate:
            return ""
        since, until = validity(identity.certificate)
        if until <= at:
            return f"{self.cert_file}: expired at {iso(until)}; {RENEW_ADVICE}"
        if at < since:
            return f"{self.cert_file}: is not valid before {iso(since)}; check the clocks"
        return ""

    def cause_of(self, connection_errors: str) -> str:
        """Return which TLS file causes `connection_errors` and how to fix it, or "" if none does.

        Reading the files cannot show this: CA, certificate and key may all belong to another
        cluster, and members may trust more CAs than the CA file has.
        """
        if UNKNOWN_ISSUER.search(connection_errors):
            return f"{self._ca_file}: is not the CA of this cluster; {_COPY_CA_ADVICE}"
        if not self.cert_file:
            return ""
        # About half of the time, a member cuts the connection before its alert can be read.
        closed_and_untrusted = (
            _CONNECTION_CLOSED.search(connection_errors)
            and accepted_subject(self._last_usable) is None
        )
        if closed_and_untrusted or _REJECTED.search(connection_errors):
            return (
                f"{self.cert_file}: the members reject it; {RENEW_ADVICE}, using this cluster's CA"
            )
        return ""

    def _reload(self) -> None:
        """Use the files' current content.  Raises BadUsage if that is not possible."""
        try:
            identity = self._read()
        except BadUsage as error:
            raise BadUsage(f"{error}; {_COPY_AGAIN_ADVICE}") from None
        has_changed = identity != self._last_usable
        if has_changed and identity.certificate and (user := common_name(identity)):
            raise BadUsage(
                f"{self.cert_file}: names the etcd user {user}, which the proxy does not "
                "support: create a certificate without -as-user"
            )
        self._last_usable = identity
