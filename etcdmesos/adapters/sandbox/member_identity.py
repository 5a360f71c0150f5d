"""Generates a member's TLS key, and installs its certificates.

The key is never written to disk, because anyone who may read logs can browse the sandbox.  etcd
inherits it as an in-memory file, and rereads the key and certificate for each connection.
"""

import base64
import os
import ssl
from collections.abc import Sequence
from datetime import UTC, datetime
from pathlib import Path

lazy from ecdsa import NIST256p, SigningKey

from etcdmesos.adapters.certificates.chain import verify_identity
from etcdmesos.adapters.certificates.identity import Identity
from etcdmesos.adapters.http.client import reason_of, rejects_certificate
from etcdmesos.adapters.memory_file import memory_file
from etcdmesos.adapters.sandbox.files import write_atomically
from etcdmesos.certificates.expiry import Expiry
from etcdmesos.errors import CertificateRejected, EtcdMesosError
from etcdmesos.executor.commands import InstallCertificate, MakeKey, ReadExpiry
from etcdmesos.executor.events import ExpiryRead, KeyMade
from etcdmesos.statemachine.ports import Post
from etcdmesos.statemachine.step import Command, CommandDone, Event
from etcdmesos.statemachine.threads import OrderedWorker, Port

_KEY_TIMEOUT = 2.0
"""Seconds to wait for a key that is being generated."""


class NoIdentity(EtcdMesosError):
    """The member has no certificate yet."""


class MemberIdentity(Port):
    """A CommandPort for the member's key and certificates, which also provides its identity."""

    carries_out = (MakeKey, InstallCertificate, ReadExpiry)
    harmless = carries_out
    expected = (OSError, ValueError, EtcdMesosError)
    process = "executor"
    close_seconds = 0.0

    def __init__(self, post: Post[Event], *, sandbox: Path, key_now: bool = False) -> None:
        """Create the port.  With `key_now`, generate the key now, so that MakeKey need not wait."""
        super().__init__(post, OrderedWorker("identity"))
        self._sandbox = sandbox
        self._key = b""
        self._public_key = ""
        self._identity: Identity | None = None
        self._authorities = b""
        """The CA certificates that etcd loads."""
        self._expiry: Expiry | None = None
        self._key_fd: int | None = None
        """The descriptor of the in-memory key file."""
        if key_now:
            self._worker.do(self._ensure_key)

    def tls_identity(self) -> Identity:
        """Return the member's current TLS identity.  Raises NoIdentity."""
        if self._identity is None:
            raise NoIdentity("this member has no certificate yet")
        return self._identity

    def inherited_fds(self) -> Sequence[int]:
        """Return the file descriptors that etcd must inherit to open the key file."""
        return () if self._key_fd is None else (self._key_fd,)

    def forget_key(self) -> None:
        """Close this port and the key's file.  Call this when no further etcd can start."""
        self.close()
        self._worker.join(_KEY_TIMEOUT)
        if self._key_fd is not None:
            os.close(self._key_fd)
            self._key_fd = None

    def _carry_out(self, command: Command) -> Event:
        """Install the member's certificate, report its expiry, or generate its key."""
        if isinstance(command, InstallCertificate):
            self._install(command)
            return CommandDone(command=command)
        if isinstance(command, ReadExpiry):
            if self._expiry is None:
                raise NoIdentity("this member has no certificate yet")
            return ExpiryRead(expiry=self._expiry, clock=datetime.now(UTC).timestamp())
        assert isinstance(command, MakeKey)
        self._ensure_key()
        return KeyMade(public_key=self._public_key, key_file=f"/proc/self/fd/{self._key_fd}")

    def _ensure_key(self) -> None:
        """Generate the member's private key once, in an in-memory file that etcd inherits."""
        if self._key:
            return
        signing_key = SigningKey.generate(curve=NIST256p)
        key: bytes = signing_key.to_pem(format="pkcs8")
        self._public_key = signing_key.verifying_key.to_pem().decode()
        self._key_fd = memory_file("member.key")
        with open(self._key_fd, "wb", closefd=False) as file:
            file.write(key)
        self._key = key

    def _install(self, command: InstallCertificate) -> None:
        """Verify the certificate against the key and the CA, and write it for etcd.

        Raises CertificateRejected, NoIdentity or ValueError, and SandboxError or OSError.
        """
        certificate = command.certificate.encode()
        # etcd loads its trusted CAs only at startup, so keep the first ones until the task ends.  A
        # certificate from another CA would cut the member off from its peers.
        authorities = self._authorities or command.authorities.encode()
        identity = Identity(
            authorities=authorities,
            certificate=certificate,
            key=self._key,
            server_name=command.server_name,
        )
        try:
            identity, expiry = verify_identity(identity)
        except ssl.SSLError as error:
            error_class = CertificateRejected if rejects_certificate(error) else NoIdentity
            raise error_class(reason_of(error)) from error
        if not self._authorities:
            write_atomically(self._sandbox / command.authorities_file, [authorities], durable=False)
        if crl := base64.b64decode(command.revocation_list):
            write_atomically(self._sandbox / command.revocation_file, [crl], durable=False)
        write_atomically(self._sandbox / command.certificate_file, [certificate], durable=False)
        self._identity = identity
        self._authorities = authorities
        self._expiry = expiry
