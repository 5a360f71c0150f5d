"""Creates and loads the cluster's certificate authority (CA), and signs certificates with it.

This needs `cryptography`, a compiled library that is slow to import, so import this module late.
`etcdmesos.certificates.contents` decides what a certificate contains.
"""

import base64
import ipaddress
import secrets
import ssl
import threading
from collections.abc import Callable, Iterable
from contextlib import suppress
from datetime import UTC, datetime
from pathlib import Path
from typing import Self

from attrs import evolve, field, frozen
from cryptography import x509
from cryptography.exceptions import InvalidSignature, UnsupportedAlgorithm
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec, rsa
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID

from etcdmesos.adapters.certificates.identity import (
    Identity,
    IdentityProvider,
    TrialIdentityIssuer,
    check_handshake,
    read_certificates,
    read_private_key,
)
from etcdmesos.certificates.contents import (
    CLOCK_SKEW_SECONDS,
    NO_EXPIRY,
    RENEW_AFTER_SHARE,
    CertificateContents,
    client_contents,
    fingerprint,
    member_contents,
)
from etcdmesos.certificates.serials import OWN_PREFIX
from etcdmesos.cluster.state.commands import SignCertificate
from etcdmesos.cluster.state.events import CertificateSigned
from etcdmesos.errors import BadUsage, EtcdMesosError, Unavailable
from etcdmesos.statemachine.ports import Post
from etcdmesos.statemachine.step import Command, Event
from etcdmesos.statemachine.threads import OrderedWorker, Port

PublicKey = ec.EllipticCurvePublicKey | rsa.RSAPublicKey
PrivateKey = ec.EllipticCurvePrivateKey | rsa.RSAPrivateKey


_NOT_YET_VALID = 9
"""OpenSSL's X509_V_ERR_CERT_NOT_YET_VALID."""


class BadPublicKey(BadUsage):
    """The key to be signed is not a public key that etcd can use."""


class NotAccepted(EtcdMesosError):
    """A peer that trusts the CA would still reject this certificate."""


@frozen(kw_only=True)
class IssuedCertificate:
    """A certificate and its key, both PEM."""

    certificate: bytes
    key: bytes = field(repr=False)


def new_authority(since: float, until: float) -> IssuedCertificate:
    """Create a self-signed CA that is valid between the Unix times `since` and `until`."""
    key = ec.generate_private_key(ec.SECP256R1())
    identifier = x509.SubjectKeyIdentifier.from_public_key(key.public_key())
    # The name must be unique, because members trust both the old and the new CA during a rotation.
    name = _x509_name(user=f"etcd-mesos authority {identifier.digest.hex()[:8]}")
    certificate = (
        _builder(key.public_key(), name, name, since, until)
        .add_extension(x509.BasicConstraints(ca=True, path_length=0), critical=True)
        .add_extension(_key_usage(signs_certificates=True), critical=True)
        .add_extension(identifier, critical=False)
        .sign(key, hashes.SHA256())
    )
    return IssuedCertificate(certificate=_pem(certificate), key=private_pem(key))


def self_signed_identity() -> Identity:
    """Create a server identity for clients that pin its certificate.

    It is valid whatever their clocks say, and its key lasts only as long as this process.
    """
    key = new_key()
    name = _x509_name(user="etcd-mesos-scheduler")
    signed = _builder(key.public_key(), name, name, 0.0, NO_EXPIRY).sign(key, hashes.SHA256())
    return Identity(authorities=_pem(signed), certificate=_pem(signed), key=private_pem(key))


def new_key() -> ec.EllipticCurvePrivateKey:
    """Generate an ECDSA P-256 key."""
    return ec.generate_private_key(ec.SECP256R1())


def public_pem(key: PrivateKey) -> bytes:
    """Return the public part of `key` as PEM."""
    return key.public_key().public_bytes(
        serialization.Encoding.PEM, serialization.PublicFormat.SubjectPublicKeyInfo
    )


def private_pem(key: PrivateKey) -> bytes:
    """Return `key` as unencrypted PEM, as etcd needs it."""
    return key.private_bytes(
        serialization.Encoding.PEM,
        serialization.PrivateFormat.PKCS8,
        serialization.NoEncryption(),
    )


@frozen(kw_only=True)
class Authority:
    """A CA with its private key, which signs certificates."""

    certificates: bytes
    """All trusted CA certificates as PEM: this CA's, and others such as its predecessor's."""
    fingerprints: tuple[str, ...] = ()
    """The fingerprints of those certificates, starting with this CA's."""
    _certificate: x509.Certificate = field(alias="certificate", repr=False)
    _chain: tuple[x509.Certificate, ...] = field(alias="chain", repr=False)
    """Its own certificate, followed by its issuers as far as the file has them."""
    _key: PrivateKey = field(alias="key", repr=False)

    @classmethod
    def read(cls, certificate_file: str, key_file: str) -> Self:
        """Load the CA from its files.  Raises BadUsage, which names the file but never the key."""
        certificates = read_certificates(certificate_file, f"-ca-cert-file={certificate_file}")
        trusted = _parse_certificates(certificates, f"-ca-cert-file={certificate_file}")
        key = _read_key(key_file, f"-ca-key-file={key_file}")
        matching = [ca for ca in trusted if ca.public_key() == key.public_key()]
        if not matching:
            raise BadUsage(f"-ca-key-file={key_file}: does not match {certificate_file}")
        # A renewed CA may have several certificates for one key.
        certificate = max(matching, key=lambda ca: ca.not_valid_after_utc)
        if not _is_ca(certificate):
            raise BadUsage(f"-ca-cert-file={certificate_file}: is not a CA certificate (CA:TRUE)")
        unique_fingerprints = dict.fromkeys(
            map(_fingerprint, (certificate, *sorted(trusted, key=_fingerprint)))
        )
        return cls(
            certificates=certificates,
            fingerprints=tuple(unique_fingerprints),
            certificate=certificate,
            chain=_chain_of(certificate, trusted),
            key=key,
        )

    @property
    def until(self) -> float:
        """The Unix time at which the CA expires.  No certificate that it signs lasts longer."""
        return self._certificate.not_valid_after_utc.timestamp()

    @property
    def chain_until(self) -> float:
        """When the first certificate of its chain expires, including the root (Unix time)."""
        return min(link.not_valid_after_utc for link in self._chain).timestamp()

    @property
    def has_ip_constraints(self) -> bool:
        """Whether a certificate of its chain permits or excludes IP addresses."""
        return any(map(_has_ip_constraints, self._chain))

    def trusts_client(self, pem: bytes) -> bool:
        """Return whether one of the trusted CAs has signed `pem`, which is not itself a CA."""
        try:
            certificate = x509.load_pem_x509_certificate(pem)
        except ValueError:
            return False
        issuers = x509.load_pem_x509_certificates(self.certificates)
        return not _is_ca(certificate) and any(_has_issued(ca, certificate) for ca in issuers)

    def renewed(self, until: float) -> bytes:
        """Return `certificates`, in which this CA's now expires at `until`.  Raises BadUsage."""
        old = self._certificate
        if old.issuer != old.subject:
            raise BadUsage("another CA has signed this one: ask it for a new certificate")
        since = old.not_valid_before_utc.timestamp()
        builder = _builder(self._key.public_key(), old.subject, old.subject, since, until)
        for extension in old.extensions:
            # That identifier may contain the old serial number.
            if not isinstance(extension.value, x509.AuthorityKeyIdentifier):
                builder = builder.add_extension(extension.value, extension.critical)
        others = (ca for ca in x509.load_pem_x509_certificates(self.certificates) if ca != old)
        return b"".join(map(_pem, (builder.sign(self._key, hashes.SHA256()), *others)))

    def issue(self, contents: CertificateContents) -> IssuedCertificate:
        """Generate a key, and sign a certificate for it."""
        key = new_key()
        return IssuedCertificate(
            certificate=self.sign(public_pem(key), contents), key=private_pem(key)
        )

    def require_issued(self, cert_file: Path, key_file: Path, wanted: CertificateContents) -> bytes:
        """Return the certificate in the file, if `issue(wanted)` has made both files earlier.

        Raises BadUsage if they differ from that, and EtcdMesosError after their expiry.
        """
        pem = read_certificates(str(cert_file))
        found = _parse_certificates(pem, str(cert_file))[0]
        key = _read_key(str(key_file), str(key_file))
        since, until = found.not_valid_before_utc.timestamp(), found.not_valid_after_utc.timestamp()
        earlier = evolve(wanted, since=since, until=since + wanted.until - wanted.since)
        same = x509.load_pem_x509_certificate(self.sign(public_pem(key), earlier))
        # A certificate is not backdated to before its CA, so its lifetime is then less exact.
        is_first = since == self._certificate.not_valid_before_utc.timestamp()
        slack = CLOCK_SKEW_SECONDS if is_first else 1
        is_alike = (same.subject, [*same.extensions]) == (found.subject, [*found.extensions])
        if not is_alike or abs(until - same.not_valid_after_utc.timestamp()) > slack:
            raise BadUsage(f"{cert_file} exists with other contents: choose another folder")
        if until <= datetime.now(UTC).timestamp():
            raise EtcdMesosError(f"{cert_file} has expired: create a new one in another folder")
        return pem

    @property
    def serials(self) -> tuple[str, ...]:
        """The serial numbers of all trusted CAs.  Clients present some of these certificates."""
        return tuple(map(_serial, x509.load_pem_x509_certificates(self.certificates)))

    def revocation_list(self, serials: Iterable[str]) -> bytes:
        """Sign a revocation list in DER, because newer versions of etcd do not read PEM.

        It never has a CA's serial number, with which etcd would reject every client.
        """
        now = datetime.now(UTC)
        entries = [
            x509.RevokedCertificateBuilder(int(serial, 16), now).build()
            for serial in sorted(set(serials).difference(self.serials))
        ]
        never = datetime.fromtimestamp(NO_EXPIRY, UTC)
        builder = x509.CertificateRevocationListBuilder(
            self._certificate.subject, now, never, revoked_certificates=entries
        )
        return builder.sign(self._key, hashes.SHA256()).public_bytes(serialization.Encoding.DER)

    def issue_identity(self, contents: CertificateContents) -> Identity:
        """Issue a key and a certificate, as a TLS identity that trusts this CA."""
        issued = self.issue(contents)
        return Identity(
            authorities=self.certificates, certificate=issued.certificate, key=issued.key
        )

    def check_accepted(self, contents: CertificateContents) -> None:
        """Check that members would accept such a certificate, from a server and from a client.

        Raises NotAccepted with the reason, or Unavailable if the CA is not valid yet.
        """
        issued = self.issue(contents)
        identity = Identity(
            authorities=self.certificates,
            certificate=issued.certificate,
            key=issued.key,
            local=True,
        )
        try:
            check_handshake(identity, self.certificates)
        except ssl.SSLCertVerificationError as error:
            if error.verify_code == _NOT_YET_VALID:
                message = "the CA certificate is not valid yet: check this machine's clock"
                raise Unavailable(message) from None
            raise NotAccepted(error.verify_message) from None
        except ssl.SSLError as error:
            raise NotAccepted(str(error.reason or error).lower().replace("_", " ")) from None

    def without_forbidden_names(self, contents: CertificateContents) -> CertificateContents:
        """Return `contents` without the addresses and host names that this CA may not sign for.

        A single such name would invalidate the whole certificate.  Raises Unavailable.
        """

        def accepted(addresses: tuple[str, ...], names: tuple[str, ...]) -> bool:
            try:
                self.check_accepted(evolve(contents, addresses=addresses, names=names))
            except NotAccepted:
                return False
            return True

        if accepted(contents.addresses, contents.names):
            return contents
        return evolve(
            contents,
            addresses=tuple(address for address in contents.addresses if accepted((address,), ())),
            names=tuple(name for name in contents.names if accepted((), (name,))),
        )

    def sign(self, public_key: bytes, contents: CertificateContents) -> bytes:
        """Sign a certificate for `public_key` (PEM).  Raises BadPublicKey.

        Returns the certificate as PEM, followed by the intermediate CA certificates, if any.
        """
        key = _parse_public_key(public_key)
        since = max(contents.since, self._certificate.not_valid_before_utc.timestamp())
        until = max(since, min(contents.until, self.until))  # max(): the CA may have expired
        subject = _x509_name(owner=contents.owner, user=contents.user)
        names: list[x509.GeneralName] = [
            x509.IPAddress(ipaddress.ip_address(address)) for address in contents.addresses
        ]
        names += map(x509.DNSName, contents.names)
        issuer = self._certificate.subject
        serial = 0 if contents.revocable else int(OWN_PREFIX + secrets.token_hex(12), 16)
        builder = (
            _builder(key, subject, issuer, since, until, serial)
            .add_extension(x509.BasicConstraints(ca=False, path_length=None), critical=True)
            .add_extension(_key_usage(signs_certificates=False), critical=True)
            .add_extension(_extended_key_usage(serves=bool(names)), critical=False)
            .add_extension(x509.SubjectKeyIdentifier.from_public_key(key), critical=False)
            .add_extension(self._authority_key_identifier(), critical=False)
        )
        if names:
            # X.509 requires this extension to be critical if the subject is empty.
            alternative = x509.SubjectAlternativeName(names)
            builder = builder.add_extension(alternative, critical=not subject.rdns)
        signed = builder.sign(self._key, hashes.SHA256())
        intermediates = (link for link in self._chain if link.issuer != link.subject)
        return b"".join(map(_pem, (signed, *intermediates)))

    def _authority_key_identifier(self) -> x509.AuthorityKeyIdentifier:
        """Return the key identifier in this CA's certificate, or else derive one from its key."""
        try:
            own = self._certificate.extensions.get_extension_for_class(x509.SubjectKeyIdentifier)
        except x509.ExtensionNotFound:
            return x509.AuthorityKeyIdentifier.from_issuer_public_key(self._key.public_key())
        return x509.AuthorityKeyIdentifier.from_issuer_subject_key_identifier(own.value)


def serial_and_expiry(pem: bytes) -> tuple[str, float]:
    """Return the first certificate's serial number, and the Unix time of its expiry."""
    certificate = x509.load_pem_x509_certificate(pem)
    return _serial(certificate), certificate.not_valid_after_utc.timestamp()


def read_client_serial(path: str, ca_file: str) -> str:
    """Return the serial number of the client certificate in a file.  Raises BadUsage.

    If `ca_file` is set, one of its CAs must have signed the certificate.
    """
    certificate = _parse_certificates(read_certificates(path), path)[0]
    issuers = _parse_certificates(read_certificates(ca_file), ca_file) if ca_file else []
    if _is_ca(certificate):
        raise BadUsage(f"{path}: is a CA's certificate: name that of a client")
    if issuers and not any(_has_issued(issuer, certificate) for issuer in issuers):
        raise BadUsage(f"{path}: is not signed by {ca_file}: check which cluster it belongs to")
    return _serial(certificate)


def _serial(certificate: x509.Certificate) -> str:
    return f"{certificate.serial_number:x}"


def _parse_certificates(pem: bytes, origin: str) -> list[x509.Certificate]:
    try:
        return x509.load_pem_x509_certificates(pem)
    except ValueError:
        raise BadUsage(f"{origin}: a certificate in it is damaged") from None


def _read_key(path: str, origin: str) -> PrivateKey:
    """Load a private key.  Raises BadUsage, which names `origin` but never the key."""
    try:
        key = serialization.load_pem_private_key(read_private_key(path, origin), None)
    except ValueError, UnsupportedAlgorithm:
        raise BadUsage(f"{origin}: has no usable key") from None
    if not isinstance(key, PrivateKey):
        raise BadUsage(f"{origin}: must be an ECDSA or an RSA key")
    return key


def _fingerprint(certificate: x509.Certificate) -> str:
    return fingerprint(_pem(certificate))


def _chain_of(
    certificate: x509.Certificate, others: list[x509.Certificate]
) -> tuple[x509.Certificate, ...]:
    """Return `certificate` and its issuers.  Of a renewed issuer, the latest certificate counts."""
    chain = [certificate]
    while (last := chain[-1]).issuer != last.subject:
        issuers = [other for other in others if other not in chain and _has_issued(other, last)]
        if not issuers:
            break
        chain.append(max(issuers, key=lambda issuer: issuer.not_valid_after_utc))
    return tuple(chain)


def _has_issued(issuer: x509.Certificate, certificate: x509.Certificate) -> bool:
    try:
        certificate.verify_directly_issued_by(issuer)
    except InvalidSignature:
        return False
    except ValueError, TypeError, UnsupportedAlgorithm:  # the signature cannot be checked
        return issuer.subject == certificate.issuer
    return True


def _is_ca(certificate: x509.Certificate) -> bool:
    try:
        return certificate.extensions.get_extension_for_class(x509.BasicConstraints).value.ca
    except x509.ExtensionNotFound:
        return False


def _has_ip_constraints(certificate: x509.Certificate) -> bool:
    try:
        constraints = certificate.extensions.get_extension_for_class(x509.NameConstraints).value
    except x509.ExtensionNotFound:
        return False
    names = (*(constraints.permitted_subtrees or ()), *(constraints.excluded_subtrees or ()))
    return any(isinstance(name, x509.IPAddress) for name in names)


def _parse_public_key(pem: bytes) -> PublicKey:
    try:
        key = serialization.load_pem_public_key(pem)
    except ValueError, UnsupportedAlgorithm:
        raise BadPublicKey("it is not a public key in PEM format") from None
    if not isinstance(key, PublicKey):
        raise BadPublicKey("it is neither an ECDSA nor an RSA key")
    return key


def _x509_name(owner: str = "", user: str = "") -> x509.Name:
    attributes = ((NameOID.ORGANIZATIONAL_UNIT_NAME, owner), (NameOID.COMMON_NAME, user))
    return x509.Name([x509.NameAttribute(oid, text) for oid, text in attributes if text])


def _builder(
    key: PublicKey,
    subject: x509.Name,
    issuer: x509.Name,
    since: float,
    until: float,
    serial: int = 0,
) -> x509.CertificateBuilder:
    return (
        x509.CertificateBuilder()
        .subject_name(subject)
        .issuer_name(issuer)
        .public_key(key)
        .serial_number(serial or x509.random_serial_number())
        .not_valid_before(datetime.fromtimestamp(since, UTC))
        .not_valid_after(datetime.fromtimestamp(until, UTC))
    )


def _key_usage(*, signs_certificates: bool) -> x509.KeyUsage:
    return x509.KeyUsage(
        digital_signature=not signs_certificates,
        content_commitment=False,
        key_encipherment=False,
        data_encipherment=False,
        key_agreement=False,
        key_cert_sign=signs_certificates,
        crl_sign=signs_certificates,
        encipher_only=False,
        decipher_only=False,
    )


def _extended_key_usage(*, serves: bool) -> x509.ExtendedKeyUsage:
    """Allow client authentication, and server authentication too if the owner `serves`.

    Every server is also a client: members call each other, and the JSON gateway calls its own etcd.
    """
    server = [ExtendedKeyUsageOID.SERVER_AUTH] if serves else []
    return x509.ExtendedKeyUsage([*server, ExtendedKeyUsageOID.CLIENT_AUTH])


def _pem(certificate: x509.Certificate) -> bytes:
    return certificate.public_bytes(serialization.Encoding.PEM)


# The scheduler's uses of the CA: the members' certificates, and its own


class CertificatePort(Port):
    """A CommandPort for SignCertificate."""

    carries_out = (SignCertificate,)
    harmless = carries_out

    def __init__(self, post: Post[Event], authority: Authority) -> None:
        super().__init__(post, OrderedWorker("certificates"))
        self._authority = authority

    def _carry_out(self, command: Command) -> Event:
        """Sign a member's certificate, and return the event that carries it."""
        assert isinstance(command, SignCertificate)
        # The controller's time is based on the system clock at startup, which may have been
        # adjusted since.  Shift the validity to the system clock, and shift the reported expiry
        # back.
        requested = command.contents
        clock_offset = datetime.now(UTC).timestamp() - CLOCK_SKEW_SECONDS - requested.since
        contents = evolve(
            requested,
            since=requested.since + clock_offset,
            until=min(requested.until + clock_offset, self._authority.until),
        )
        contents = _permitted_member_contents(self._authority, contents)
        certificate = self._authority.sign(command.public_key.encode(), contents)
        crl = b"" if command.revoked is None else self._authority.revocation_list(command.revoked)
        return CertificateSigned(
            task_id=command.task_id,
            certificate=certificate.decode(),
            authorities=self._authority.certificates.decode(),
            until=contents.until - clock_offset,
            revoked=command.revoked,
            revocation_list=base64.b64encode(crl).decode(),
        )


def _permitted_member_contents(
    authority: Authority, contents: CertificateContents
) -> CertificateContents:
    """Drop the host names that `authority` may not sign for, and test the resulting certificate.

    The addresses stay, because a member cannot work without them.  Raises NotAccepted.
    """
    # Both calls raise Unavailable if the CA is not valid yet by this machine's clock.  That clock
    # may be wrong, so keep all names then, and leave the check to the executor.
    with suppress(Unavailable):
        contents = evolve(authority.without_forbidden_names(contents), addresses=contents.addresses)
        authority.check_accepted(contents)
    return contents


def trial_identity_issuer(authority: Authority, framework: str) -> TrialIdentityIssuer:
    """Return a function that issues a short-lived member identity, or raises NotAccepted.

    Such an identity tests whether external members would accept a new peer.
    """

    def issue_for(address: str) -> Identity:
        now = datetime.now(UTC).timestamp()
        contents = member_contents(
            framework=framework,
            member="trial",
            hosts=(address,),
            now=now,
            lifetime=CLOCK_SKEW_SECONDS,
        )
        return authority.issue_identity(_permitted_member_contents(authority, contents))

    return issue_for


def self_renewing_identity(
    authority: Authority, name: str, server_name: str, lifetime: float, clock: Callable[[], float]
) -> IdentityProvider:
    """Return a provider that issues its own certificate with `authority`, and renews it in time.

    Like a member's certificate, it is valid for `server_name`.  That gives access to the peer
    ports, where etcd lists its members without a login.  `clock` returns Unix time.
    """
    lock = threading.Lock()
    issued_at = 0.0
    renew_at = 0.0
    identity = Identity(authorities=authority.certificates)

    def tls_identity() -> Identity:
        """Return the current identity, after issuing a new certificate if one is due."""
        nonlocal issued_at, renew_at, identity
        with lock:
            if not issued_at <= (now := clock()) < renew_at:  # the clock may jump back
                contents = client_contents(name, now, lifetime)
                issued = authority.issue(evolve(contents, names=(server_name,), revocable=False))
                identity = Identity(
                    authorities=authority.certificates,
                    certificate=issued.certificate,
                    key=issued.key,
                    server_name=server_name,
                )
                issued_at, renew_at = now, now + lifetime * RENEW_AFTER_SHARE
            return identity

    return tls_identity
