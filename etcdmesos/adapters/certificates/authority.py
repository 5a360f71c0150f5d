"""The cluster's certificate authority: its key and its certificate, and signing with them.

`cryptography` does the work; it is compiled and takes a while to import, so who needs this imports
it late.  What a certificate may say is decided elsewhere.
"""

from __future__ import annotations

import ipaddress
import ssl
import threading
from collections.abc import Callable
from contextlib import suppress
from datetime import UTC, datetime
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
    TrialMember,
    certificates_in,
    check,
    key_in,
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
    """What was sent to be signed is no public key that etcd could use."""


class NotAccepted(EtcdMesosError):
    """Whoever trusts the authority would refuse such a certificate of it all the same."""


@frozen(kw_only=True)
class Issued:
    """A certificate and its key, both PEM."""

    certificate: bytes
    key: bytes = field(repr=False)


def new_authority(since: float, until: float) -> Issued:
    """An authority of its own, good between these moments (Unix times)."""
    key = ec.generate_private_key(ec.SECP256R1())
    identifier = x509.SubjectKeyIdentifier.from_public_key(key.public_key())
    # Two authorities of one cluster must not have one name: the old one goes on while members
    # change over to the new one.
    name = _name(user=f"etcd-mesos authority {identifier.digest.hex()[:8]}")
    certificate = (
        _builder(key.public_key(), name, name, since, until)
        .add_extension(x509.BasicConstraints(ca=True, path_length=0), critical=True)
        .add_extension(_usage(signs_certificates=True), critical=True)
        .add_extension(identifier, critical=False)
        .sign(key, hashes.SHA256())
    )
    return Issued(certificate=_pem(certificate), key=private_pem(key))


def self_signed() -> Identity:
    """A server's identity for clients that are given its very certificate.  It is valid whatever
    their clocks say, and its key lasts only as long as this process."""
    key, name = new_key(), _name(user="etcd-mesos-scheduler")
    signed = _builder(key.public_key(), name, name, 0.0, NO_EXPIRY).sign(key, hashes.SHA256())
    return Identity(authorities=_pem(signed), certificate=_pem(signed), key=private_pem(key))


def new_key() -> ec.EllipticCurvePrivateKey:
    """A key for a certificate."""
    return ec.generate_private_key(ec.SECP256R1())


def public_pem(key: PrivateKey) -> bytes:
    """The half that may be shown."""
    return key.public_key().public_bytes(
        serialization.Encoding.PEM, serialization.PublicFormat.SubjectPublicKeyInfo
    )


def private_pem(key: PrivateKey) -> bytes:
    """The other half, unencrypted, as etcd wants it."""
    return key.private_bytes(
        serialization.Encoding.PEM,
        serialization.PrivateFormat.PKCS8,
        serialization.NoEncryption(),
    )


@frozen(kw_only=True)
class Authority:
    """Signs certificates."""

    certificates: bytes
    """PEM; whom everybody trusts: the owner of the key, and others, such as the authority before
    it."""
    names: tuple[str, ...] = ()
    """The same, each as the beginning of its certificate's hash; the owner of the key is first."""
    _certificate: x509.Certificate = field(alias="certificate", repr=False)
    _chain: tuple[x509.Certificate, ...] = field(alias="chain", repr=False)
    """Its own certificate, followed by its issuers as far as the file has them."""
    _key: PrivateKey = field(alias="key", repr=False)

    @classmethod
    def read(cls, certificate_file: str, key_file: str) -> Self:
        """Raises BadUsage, naming the file; no error shows any of the key."""
        certificates = certificates_in(certificate_file, f"-ca-cert-file={certificate_file}")
        try:
            trusted = x509.load_pem_x509_certificates(certificates)
        except ValueError:
            raise BadUsage(
                f"-ca-cert-file={certificate_file}: a certificate in it is damaged"
            ) from None
        try:
            found = key_in(key_file, f"-ca-key-file={key_file}")
            key = serialization.load_pem_private_key(found, None)
        except (ValueError, UnsupportedAlgorithm):
            raise BadUsage(f"-ca-key-file={key_file}: has no usable key") from None
        if not isinstance(key, PrivateKey):
            raise BadUsage(f"-ca-key-file={key_file}: must be an ECDSA or an RSA key")
        owned = [one for one in trusted if one.public_key() == key.public_key()]
        if not owned:
            raise BadUsage(f"-ca-key-file={key_file}: does not match {certificate_file}")
        # An authority that was renewed may have several for one key.
        certificate = max(owned, key=lambda one: one.not_valid_after_utc)
        if not _may_sign(certificate):
            raise BadUsage(f"-ca-cert-file={certificate_file}: is not a CA certificate (CA:TRUE)")
        names = dict.fromkeys(map(_short, (certificate, *sorted(trusted, key=_short))))
        return cls(
            certificates=certificates,
            names=tuple(names),
            certificate=certificate,
            chain=_chain_of(certificate, trusted),
            key=key,
        )

    @property
    def until(self) -> float:
        """When its own certificate expires (Unix time); none that it signs is good for longer."""
        return self._certificate.not_valid_after_utc.timestamp()

    @property
    def chain_until(self) -> float:
        """When the first certificate of its chain expires, including the root (Unix time)."""
        return min(link.not_valid_after_utc for link in self._chain).timestamp()

    def trusts_client(self, pem: bytes) -> bool:
        """Return whether one of the trusted CAs has signed `pem`, which is not itself a CA."""
        try:
            certificate = x509.load_pem_x509_certificate(pem)
        except ValueError:
            return False
        issuers = x509.load_pem_x509_certificates(self.certificates)
        return not _may_sign(certificate) and any(_issued(ca, certificate) for ca in issuers)

    def issue(self, contents: CertificateContents) -> Issued:
        """A new key, and a certificate for it."""
        key = new_key()
        return Issued(certificate=self.sign(public_pem(key), contents), key=private_pem(key))

    def try_out(self, contents: CertificateContents) -> None:
        """Whether a member with such a certificate would be accepted by the others, who are its
        servers and its clients.  Raises NotAccepted, which says why not, and Unavailable."""
        issued = self.issue(contents)
        identity = Identity(
            authorities=self.certificates,
            certificate=issued.certificate,
            key=issued.key,
            local=True,
        )
        try:
            check(identity, self.certificates)
        except ssl.SSLCertVerificationError as error:
            if error.verify_code == _NOT_YET_VALID:
                said = "the CA certificate is not valid yet: check this machine's clock"
                raise Unavailable(said) from None
            raise NotAccepted(error.verify_message) from None
        except ssl.SSLError as error:
            raise NotAccepted(str(error.reason or error).lower().replace("_", " ")) from None

    def fitting(self, contents: CertificateContents) -> CertificateContents:
        """`contents` without the places for which this authority may not sign: with one of them the
        whole certificate would be refused.  Raises Unavailable."""

        def accepted(addresses: tuple[str, ...], names: tuple[str, ...]) -> bool:
            try:
                self.try_out(evolve(contents, addresses=addresses, names=names))
            except NotAccepted:
                return False
            return True

        if accepted(contents.addresses, contents.names):
            return contents
        return evolve(
            contents,
            addresses=tuple(one for one in contents.addresses if accepted((one,), ())),
            names=tuple(one for one in contents.names if accepted((), (one,))),
        )

    def sign(self, public_key: bytes, contents: CertificateContents) -> bytes:
        """A certificate (PEM) for the owner of `public_key` (PEM), followed by those between this
        authority and the top, if there are any.  Raises BadPublicKey."""
        key = _public_key(public_key)
        since = max(contents.since, self._certificate.not_valid_before_utc.timestamp())
        until = max(since, min(contents.until, self.until))  # when the authority has expired
        subject = _name(owner=contents.owner, user=contents.user)
        names: list[x509.GeneralName] = [
            x509.IPAddress(ipaddress.ip_address(one)) for one in contents.addresses
        ]
        names += map(x509.DNSName, contents.names)
        issuer = self._certificate.subject
        builder = (
            _builder(key, subject, issuer, since, until)
            .add_extension(x509.BasicConstraints(ca=False, path_length=None), critical=True)
            .add_extension(_usage(signs_certificates=False), critical=True)
            .add_extension(_purposes(serves=bool(names)), critical=False)
            .add_extension(x509.SubjectKeyIdentifier.from_public_key(key), critical=False)
            .add_extension(self._identifier(), critical=False)
        )
        if names:
            # Without a subject the names are all there is, and X.509 wants that marked.
            alternative = x509.SubjectAlternativeName(names)
            builder = builder.add_extension(alternative, critical=not subject.rdns)
        signed = builder.sign(self._key, hashes.SHA256())
        intermediates = (link for link in self._chain if link.issuer != link.subject)
        return b"".join(map(_pem, (signed, *intermediates)))

    def _identifier(self) -> x509.AuthorityKeyIdentifier:
        try:
            own = self._certificate.extensions.get_extension_for_class(x509.SubjectKeyIdentifier)
        except x509.ExtensionNotFound:
            return x509.AuthorityKeyIdentifier.from_issuer_public_key(self._key.public_key())
        return x509.AuthorityKeyIdentifier.from_issuer_subject_key_identifier(own.value)


def _short(certificate: x509.Certificate) -> str:
    return fingerprint(_pem(certificate))


def _chain_of(
    certificate: x509.Certificate, others: list[x509.Certificate]
) -> tuple[x509.Certificate, ...]:
    """Return `certificate` and its issuers.  Of a renewed issuer, the latest certificate counts."""
    chain = [certificate]
    while (last := chain[-1]).issuer != last.subject:
        issuers = [other for other in others if other not in chain and _issued(other, last)]
        if not issuers:
            break
        chain.append(max(issuers, key=lambda issuer: issuer.not_valid_after_utc))
    return tuple(chain)


def _issued(issuer: x509.Certificate, certificate: x509.Certificate) -> bool:
    try:
        certificate.verify_directly_issued_by(issuer)
    except InvalidSignature:
        return False
    except (ValueError, TypeError, UnsupportedAlgorithm):  # the signature cannot be checked
        return issuer.subject == certificate.issuer
    return True


def _may_sign(certificate: x509.Certificate) -> bool:
    try:
        return certificate.extensions.get_extension_for_class(x509.BasicConstraints).value.ca
    except x509.ExtensionNotFound:
        return False


def _public_key(pem: bytes) -> PublicKey:
    try:
        key = serialization.load_pem_public_key(pem)
    except (ValueError, UnsupportedAlgorithm):
        raise BadPublicKey("it is not a public key in PEM format") from None
    if not isinstance(key, PublicKey):
        raise BadPublicKey("it is neither an ECDSA nor an RSA key")
    return key


def _name(owner: str = "", user: str = "") -> x509.Name:
    said = ((NameOID.ORGANIZATIONAL_UNIT_NAME, owner), (NameOID.COMMON_NAME, user))
    return x509.Name([x509.NameAttribute(kind, text) for kind, text in said if text])


def _builder(
    key: PublicKey, subject: x509.Name, issuer: x509.Name, since: float, until: float
) -> x509.CertificateBuilder:
    return (
        x509.CertificateBuilder()
        .subject_name(subject)
        .issuer_name(issuer)
        .public_key(key)
        .serial_number(x509.random_serial_number())
        .not_valid_before(datetime.fromtimestamp(since, UTC))
        .not_valid_after(datetime.fromtimestamp(until, UTC))
    )


def _usage(*, signs_certificates: bool) -> x509.KeyUsage:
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


def _purposes(*, serves: bool) -> x509.ExtendedKeyUsage:
    """Whoever serves is a client, too: etcd's members of each other, and its JSON gateway of
    itself."""
    server = [ExtendedKeyUsageOID.SERVER_AUTH] if serves else []
    return x509.ExtendedKeyUsage([*server, ExtendedKeyUsageOID.CLIENT_AUTH])


def _pem(certificate: x509.Certificate) -> bytes:
    return certificate.public_bytes(serialization.Encoding.PEM)


# Signs what the controller wants signed; and who the scheduler itself is for members with TLS.


class CertificatePort(Port):
    """A CommandPort for SignCertificate."""

    carries_out = (SignCertificate,)
    harmless = carries_out

    def __init__(self, post: Post[Event], authority: Authority) -> None:
        super().__init__(post, OrderedWorker("certificates"))
        self._authority = authority

    def _carry_out(self, command: Command) -> Event:
        assert isinstance(command, SignCertificate)
        # Who asks has looked at the clock when this process started; it may have been set since.
        wanted = command.contents
        late = datetime.now(UTC).timestamp() - CLOCK_SKEW_SECONDS - wanted.since
        contents = evolve(
            wanted,
            since=wanted.since + late,
            until=min(wanted.until + late, self._authority.until),
        )
        contents = _for_a_member(self._authority, contents)
        certificate = self._authority.sign(command.public_key.encode(), contents)
        return CertificateSigned(
            task_id=command.task_id,
            certificate=certificate.decode(),
            authorities=self._authority.certificates.decode(),
            until=contents.until - late,
        )


def _for_a_member(authority: Authority, contents: CertificateContents) -> CertificateContents:
    """`contents` as `authority` may sign them.  Raises NotAccepted."""
    # Members can do without their host names, but not without their address.  If this clock is
    # wrong, who asks knows better.
    with suppress(Unavailable):
        contents = evolve(authority.fitting(contents), addresses=contents.addresses)
        authority.try_out(contents)
    return contents


def trial_member(authority: Authority, framework: str) -> TrialMember:
    """For handshakes with external members.  The result raises NotAccepted."""

    def at(address: str) -> Identity:
        now = datetime.now(UTC).timestamp()
        contents = member_contents(
            framework=framework,
            member="trial",
            hosts=(address,),
            now=now,
            lifetime=CLOCK_SKEW_SECONDS,
        )
        issued = authority.issue(_for_a_member(authority, contents))
        return Identity(
            authorities=authority.certificates, certificate=issued.certificate, key=issued.key
        )

    return at


def signed_by_itself(
    authority: Authority, name: str, server_name: str, lifetime: float, clock: Callable[[], float]
) -> IdentityProvider:
    """Who has the authority needs nobody to sign for him.  `clock` tells Unix time.

    The certificate is for `server_name`, as members' are: it opens their peer ports, where an etcd
    with users lists its members also to those who are none of them.
    """
    lock = threading.Lock()
    made_at, renew_at, identity = 0.0, 0.0, Identity(authorities=authority.certificates)

    def tls_identity() -> Identity:
        nonlocal made_at, renew_at, identity
        with lock:
            if not made_at <= (now := clock()) < renew_at:  # it may have been put back
                contents = evolve(client_contents(name, now, lifetime), names=(server_name,))
                issued = authority.issue(contents)
                identity = Identity(
                    authorities=authority.certificates,
                    certificate=issued.certificate,
                    key=issued.key,
                    server_name=server_name,
                )
                made_at, renew_at = now, now + lifetime * RENEW_AFTER_SHARE
            return identity

    return tls_identity
