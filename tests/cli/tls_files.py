"""Writes CA files and client certificates, for tests of the TLS flags."""

import time
from pathlib import Path

from etcdmesos.adapters.certificates.authority import (
    new_authority,
)
from etcdmesos.certificates.contents import DAY, client_contents
from tests.cli.scheduler_setups import setup_of

CA = new_authority(time.time() - DAY, time.time() + 100 * DAY)


def setup_with_ca(folder: Path, certificate: bytes, key: bytes):
    """Save a CA's certificate and key, and return the scheduler's setup with that CA."""
    (folder / "ca.crt").write_bytes(certificate)
    (folder / "ca.key").write_bytes(key)
    files = (f"-ca-cert-file={folder}/ca.crt", f"-ca-key-file={folder}/ca.key")
    return setup_of(["-master=127.0.0.1:5050", *files])


def proxy_tls_flags(folder: Path, *, as_user: bool = False) -> list[str]:
    """Write a CA and a client certificate into `folder`, and return the proxy's flags for them."""
    ca = setup_with_ca(folder, CA.certificate, CA.key).certificates.authority
    issued = ca.issue(client_contents("shop", time.time(), DAY, as_user=as_user))
    (folder / "own.crt").write_bytes(issued.certificate)
    (folder / "own.key").write_bytes(issued.key)
    files = {"ca-cert-file": "ca.crt", "cert-file": "own.crt", "key-file": "own.key"}
    return [f"-{flag}={folder}/{file}" for flag, file in files.items()]
