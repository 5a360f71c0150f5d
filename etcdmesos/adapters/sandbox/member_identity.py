"""The key and the certificates of one member, made and kept by its executor.

The key is never in a file on disk: agents show sandboxes to whoever may read logs.  etcd inherits
it as a file that is in memory alone, and reads that and the certificates anew for each connection.
"""

from __future__ import annotations

import os
import ssl
from collections.abc import Sequence
from datetime import UTC, datetime
from pathlib import Path

from etcdmesos.adapters.certificates.chain import verified
from etcdmesos.adapters.certificates.identity import Identity
from etcdmesos.adapters.http.client import reason_of
from etcdmesos.adapters.sandbox.files import write_whole
from etcdmesos.certificates.expiry import Expiry
from etcdmesos.errors import EtcdMesosError
from etcdmesos.executor.commands import InstallCertificate, MakeKey, ReadExpiry
from etcdmesos.executor.events import ExpiryRead, KeyMade
from etcdmesos.memory_file import memory_file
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

    def __init__(self, post: Post[Event], *, sandbox: Path, at_once: bool = False) -> None:
        """With `at_once` the key is made before it is asked for: others wait then."""
        super().__init__(post, OrderedWorker("identity"))
        self._sandbox = sandbox
        self._key = b""
        self._public = ""
        self._identity: Identity | None = None
        self._authorities = b""
        """The CA certificates that etcd loads."""
        self._expiry: Expiry | None = None
        self._descriptor: int | None = None
        """Of the file with the key."""
        if at_once:
            self._worker.do(self._make)

    def tls_identity(self) -> Identity:
        """The member as it is now.  Raises NoIdentity."""
        if self._identity is None:
            raise NoIdentity("this member has no certificate yet")
        return self._identity

    def inherited(self) -> Sequence[int]:
        """What etcd must inherit to find the key at the path that KeyMade says."""
        return () if self._descriptor is None else (self._descriptor,)

    def forget_key(self) -> None:
        """Close this port and the key's file.  Call this when no further etcd can start."""
        self.close()
        self._worker.join(_KEY_TIMEOUT)
        if self._descriptor is not None:
            os.close(self._descriptor)
            self._descriptor = None

    def _carry_out(self, command: Command) -> Event:
        if isinstance(command, InstallCertificate):
            self._install(command)
            return CommandDone(command=command)
        if isinstance(command, ReadExpiry):
            if self._expiry is None:
                raise NoIdentity("this member has no certificate yet")
            return ExpiryRead(expiry=self._expiry, clock=datetime.now(UTC).timestamp())
        assert isinstance(command, MakeKey)
        self._make()
        return KeyMade(public_key=self._public, key_file=f"/proc/self/fd/{self._descriptor}")

    def _make(self) -> None:
        if self._key:
            return
        from ecdsa import NIST256p, SigningKey  # takes a while, and most members need none

        made = SigningKey.generate(curve=NIST256p)
        key: bytes = made.to_pem(format="pkcs8")
        self._public = made.verifying_key.to_pem().decode()
        self._descriptor = memory_file("member.key")
        with open(self._descriptor, "wb", closefd=False) as file:
            file.write(key)
        self._key = key

    def _install(self, command: InstallCertificate) -> None:
        """Raises OSError, and ValueError for what is no certificate of this key."""
        certificate = command.certificate.encode()
        # etcd reads whom to trust only at its start, so that stays as it is until the task ends: a
        # certificate of anybody else would part the member from all others.
        authorities = self._authorities or command.authorities.encode()
        identity = Identity(
            authorities=authorities,
            certificate=certificate,
            key=self._key,
            server_name=command.server_name,
        )
        try:
            identity, expiry = verified(identity)
        except ssl.SSLError as error:
            raise NoIdentity(reason_of(error)) from error
        if not self._authorities:
            write_whole(self._sandbox / command.authorities_file, [authorities], durable=False)
        write_whole(self._sandbox / command.certificate_file, [certificate], durable=False)
        self._identity, self._authorities, self._expiry = identity, authorities, expiry
