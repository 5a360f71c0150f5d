"""All TLS clients in this project can connect to Mesos with its default ciphers."""

import contextlib
import ssl
import time
from datetime import UTC, datetime

import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import rsa
from cryptography.x509.oid import NameOID

from etcdmesos.adapters.certificates.authority import private_pem
from etcdmesos.adapters.certificates.identity import identity_from_files, system_tls_context
from etcdmesos.adapters.mesos.executor import agent_from_environment

MESOS_DEFAULT_CIPHERS = (
    "AES128-SHA:AES256-SHA:RC4-SHA:DHE-RSA-AES128-SHA:DHE-DSS-AES128-SHA:DHE-RSA-AES256-SHA:"
    "DHE-DSS-AES256-SHA"
)
"""LIBPROCESS_SSL_CIPHERS of Mesos 1.11."""


@pytest.fixture
def certificate(tmp_path) -> str:
    """Return the path of a file with a master's certificate and key."""
    key = rsa.generate_private_key(65537, 2048)
    name = x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, "master")])
    signed = (
        x509.CertificateBuilder()
        .subject_name(name)
        .issuer_name(name)
        .public_key(key.public_key())
        .serial_number(1)
        .not_valid_before(datetime.fromtimestamp(time.time() - 3600, UTC))
        .not_valid_after(datetime.fromtimestamp(time.time() + 3600, UTC))
        .add_extension(x509.SubjectAlternativeName([x509.DNSName("master")]), critical=False)
        .sign(key, hashes.SHA256())
    )
    file = tmp_path / "master.pem"
    file.write_bytes(private_pem(key) + signed.public_bytes(serialization.Encoding.PEM))
    return str(file)


def test_every_tls_client_shares_a_cipher_with_mesos(certificate, monkeypatch) -> None:
    """By default, a Python built from python.org's sources offers none of Mesos' ciphers.

    This covers the scheduler and the library, with and without -mesos-ca-file, and the executor.
    """
    monkeypatch.setenv("SSL_CERT_FILE", certificate)
    environment = {
        "MESOS_AGENT_ENDPOINT": "127.0.0.1:5051",
        "LIBPROCESS_SSL_ENABLED": "true",
        "LIBPROCESS_SSL_VERIFY_SERVER_CERT": "true",
        "LIBPROCESS_SSL_CA_FILE": certificate,
    }
    executor_identity = agent_from_environment(environment).tls_identity
    assert executor_identity is not None
    for context in (
        identity_from_files(certificate, "", "")().context,
        system_tls_context(),
        executor_identity().context,
    ):
        master = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        master.maximum_version = ssl.TLSVersion.TLSv1_2
        master.set_ciphers(MESOS_DEFAULT_CIPHERS)
        master.load_cert_chain(certificate)
        to_master, to_client = ssl.MemoryBIO(), ssl.MemoryBIO()
        client = context.wrap_bio(to_client, to_master, server_hostname="master")
        server = master.wrap_bio(to_master, to_client, server_side=True)
        for side in (client, server, client, server):
            with contextlib.suppress(ssl.SSLWantReadError):
                side.do_handshake()
        cipher = client.cipher()
        assert cipher is not None
        assert cipher[0] in MESOS_DEFAULT_CIPHERS.split(":")
