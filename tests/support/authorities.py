"""CA certificates as an operator's own PKI issues and renews them."""

import time
from datetime import UTC, datetime
from pathlib import Path

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization

from etcdmesos.adapters.certificates.authority import Authority, new_key, private_pem
from etcdmesos.certificates.contents import DAY


class Ca:
    """A CA's name and key.  With a `parent` it is an intermediate."""

    def __init__(self, name: str, parent: Ca | None = None) -> None:
        self.name = x509.Name.from_rfc4514_string(f"CN={name}")
        self.key, self.issuer = new_key(), parent or self

    def certificate(self, until: float) -> bytes:
        """Return a new certificate for the same key, which expires at the Unix time `until`."""
        public, issuer = self.key.public_key(), self.issuer
        issuer_id = x509.AuthorityKeyIdentifier.from_issuer_public_key(issuer.key.public_key())
        return (
            x509.CertificateBuilder(issuer.name, self.name, public, x509.random_serial_number())
            .not_valid_before(datetime.fromtimestamp(time.time() - 90 * DAY, UTC))
            .not_valid_after(datetime.fromtimestamp(until, UTC))
            .add_extension(x509.BasicConstraints(ca=True, path_length=None), critical=True)
            .add_extension(x509.SubjectKeyIdentifier.from_public_key(public), critical=False)
            .add_extension(issuer_id, critical=False)
            .sign(issuer.key, hashes.SHA256())
            .public_bytes(serialization.Encoding.PEM)
        )

    def install(self, folder: Path, *certificates: bytes) -> Authority:
        """Write ca.crt and ca.key, and read them as a scheduler does."""
        folder.mkdir(parents=True, exist_ok=True)
        (folder / "ca.crt").write_bytes(b"".join(certificates))
        (folder / "ca.key").touch(0o600)
        (folder / "ca.key").write_bytes(private_pem(self.key))
        return Authority.read(f"{folder}/ca.crt", f"{folder}/ca.key")
