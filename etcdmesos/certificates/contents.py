"""Defines the names and lifetime of each kind of certificate, and parses PEM files.

Our certificates have no common name unless one is requested.  etcd treats a common name as the name
of one of its users, and its JSON gateway and grpc-proxy reject clients that present one.
"""

import base64
import hashlib
import ipaddress
import re
from collections.abc import Iterable

from attrs import evolve, field, frozen

from etcdmesos.errors import BadUsage

DAY = 24 * 3600.0
CLOCK_SKEW_SECONDS = 2 * 3600.0
"""A certificate is backdated by this many seconds, for machines whose clocks are behind."""
CA_LIFETIME = 3650 * DAY
CLIENT_LIFETIME = 365 * DAY
CLIENT_WARNING_SECONDS = 30 * DAY
"""Operators are warned this long before the certificate of a proxy or another client expires."""
MEMBER_LIFETIME = 30 * DAY
"""The lifetime of a member's certificate, in seconds."""
RENEW_AFTER_SHARE = 1 / 3
"""A certificate is renewed after this share of its lifetime."""
EXPIRY_WARNING_SHARE = 1 / 10
"""In this last share of its lifetime, a warning is given for a certificate that is renewed by
hand."""
MIN_RENEWAL_INTERVAL_SECONDS = 30.0
"""The minimum number of seconds between renewals.  When the CA is about to expire, a new
certificate lasts no longer than the old one."""
NO_EXPIRY = 253402300799.0
"""The end of the year 9999, which in X.509 means that a certificate does not expire."""
MAX_NAME_LENGTH = 64
"""The maximum number of characters that X.509 allows in a name."""


@frozen(kw_only=True)
class CertificateContents:
    """What a certificate contains besides the public key.  `since` and `until` are Unix times."""

    since: float
    until: float
    owner: str = ""
    """The organizational unit, which is only informational."""
    user: str = ""
    """The common name, which etcd treats as the name of a user."""
    addresses: tuple[str, ...] = ()
    """The IP addresses at which the owner may serve."""
    names: tuple[str, ...] = field(default=())
    """The host names at which the owner may serve."""
    revocable: bool = False
    """Only an application's certificate is, so that no member or scheduler can be locked out."""


def client_contents(
    name: str, now: float, lifetime: float, *, as_user: bool = False
) -> CertificateContents:
    """Return the contents of a client-only certificate.  Raises BadUsage for an invalid name.

    With `as_user`, `name` also becomes the common name, which etcd treats as the name of a user.
    """
    if not name.isprintable() or not 0 < len(name.strip()) <= MAX_NAME_LENGTH or "/" in name:
        raise BadUsage(
            f"'{name:.80}' is not a valid certificate name: use 1 to {MAX_NAME_LENGTH} letters"
        )
    return CertificateContents(
        since=now - CLOCK_SKEW_SECONDS,
        until=now + lifetime,
        owner=name,
        user=name if as_user else "",
        revocable=True,
    )


def with_server_hosts(contents: CertificateContents, hosts: Iterable[str]) -> CertificateContents:
    """Return `contents` made valid for a server at `hosts`, which are IP addresses or names."""
    addresses, names = _split_hosts(hosts)
    return evolve(contents, addresses=addresses, names=names)


def members_name(framework: str) -> str:
    """Return the host name that is in the certificate of every member of a cluster.

    Peers and clients recognise the cluster's members by this name.  It does not exist in DNS.
    """
    # Use a hash, because a framework's name may have characters that a host name may not.
    return f"{hashlib.sha256(framework.encode()).hexdigest()[:32]}.members.etcd-mesos"


def member_contents(
    *,
    framework: str,
    member: str,
    hosts: Iterable[str],
    now: float,
    lifetime: float,
    domain: str = "",
) -> CertificateContents:
    """Return the contents of a member's certificate.

    `hosts` are the IP addresses and host names at which the member serves.  `domain` is the DNS
    name that lists the cluster's members.  Clients that find the cluster there expect that name, or
    a name below it.
    """
    addresses, names = _split_hosts(hosts)
    domain_names = (domain, f"*.{domain}") if domain else ()
    return CertificateContents(
        since=now - CLOCK_SKEW_SECONDS,
        until=now + lifetime,
        owner=f"{member} of {framework}"[:MAX_NAME_LENGTH],
        addresses=addresses,
        names=(members_name(framework), *names, *domain_names),
    )


def scheduler_contents(*, hosts: Iterable[str], now: float, lifetime: float) -> CertificateContents:
    """Return the contents of the certificate for the admin interface, served at `hosts`.

    It lacks the host name by which members recognise each other (`members_name`), so it cannot be
    used to act as a member.
    """
    addresses, names = _split_hosts(hosts)
    return CertificateContents(
        since=now - CLOCK_SKEW_SECONDS,
        until=now + lifetime,
        owner="etcd-mesos-scheduler",
        addresses=addresses,
        names=names,
    )


def _split_hosts(hosts: Iterable[str]) -> tuple[tuple[str, ...], tuple[str, ...]]:
    """Split `hosts` into IP addresses and host names.  Drop duplicates and unusable names."""
    addresses = []
    names = []
    for host in dict.fromkeys(hosts):
        try:
            addresses.append(str(ipaddress.ip_address(host)))
        except ValueError:
            if host and host.isascii() and host.isprintable():
                names.append(host)
    return tuple(addresses), tuple(names)


# PEM files.  A user's file may have a key next to the certificates, notes above them, CR LF or a
# byte-order mark.  OpenSSL and etcd each fail on some of these.  So only the requested blocks are
# extracted, and they are encoded again.  This also ensures that nothing else in the file leaves the
# machine.


_PEM_BLOCK = re.compile(r"-----BEGIN ([A-Z0-9 ]+)-----(.*?)-----END \1-----", re.DOTALL)
_BEGIN_AT_LINE_START = re.compile(rb"^-----BEGIN ([A-Z0-9 ]+)-----", re.MULTILINE)
_CERTIFICATE_LABELS = ("CERTIFICATE", "X509 CERTIFICATE")
_KEY_LABEL_SUFFIX = "PRIVATE KEY"
_ASN1_SEQUENCE = b"\x30"
"""Every certificate, key and archive that is not in PEM begins with this byte."""


def extract_certificates(content: bytes, origin: str) -> bytes:
    """Return only the certificates in a file's content, as clean PEM.

    `origin` names the file in error messages.  Raises BadUsage.
    """
    encoded = [body for label, body in _pem_blocks(content) if label in _CERTIFICATE_LABELS]
    if not encoded:
        raise BadUsage(f"{origin}: holds no PEM certificate{_content_hint(content)}")
    try:
        bodies = [base64.b64decode("".join(body.split()), validate=True) for body in encoded]
    except ValueError:
        raise BadUsage(f"{origin}: a certificate in it is damaged") from None
    return b"".join(_encode_pem("CERTIFICATE", body) for body in bodies)


def split_certificates(bundle: bytes) -> list[bytes]:
    """Split a PEM bundle, as `extract_certificates` returns it, into single certificates."""
    return [_encode_pem(label, base64.b64decode(body)) for label, body in _pem_blocks(bundle)]


def fingerprint(certificate: bytes) -> str:
    """Return the beginning of the SHA-256 fingerprint of one PEM certificate."""
    [(_, body)] = _pem_blocks(certificate)
    return hashlib.sha256(base64.b64decode(body)).hexdigest()[:8]


def extract_private_key(content: bytes, origin: str) -> bytes:
    """Return only the first private key in a file's content, as clean PEM.

    `origin` names the file in error messages, which reveal nothing of the key.  Raises BadUsage.
    """
    keys = (
        (label, body) for label, body in _pem_blocks(content) if label.endswith(_KEY_LABEL_SUFFIX)
    )
    label, body = next(keys, ("", ""))
    if not label:
        raise BadUsage(f"{origin}: holds no PEM private key{_content_hint(content)}")
    if "ENCRYPTED" in label or "ENCRYPTED" in body:
        raise BadUsage(f"{origin}: is encrypted: decrypt it first (openssl pkey -in … -out …)")
    try:
        return _encode_pem(label, base64.b64decode("".join(body.split()), validate=True))
    except ValueError:
        raise BadUsage(f"{origin}: the private key in it is damaged") from None


def etcd_can_read_pem(content: bytes, *, authorities: bool = False) -> bool:
    """Return whether etcd, reading this PEM file itself, would find the same blocks as we do.

    etcd recognises a block only at the start of a line.  In a CA file (`authorities`), it accepts
    only certificates.
    """
    labels = [label for label, _ in _pem_blocks(content)]
    labels_etcd_finds = [label.decode() for label in _BEGIN_AT_LINE_START.findall(content)]
    if authorities and any(label != "CERTIFICATE" for label in labels):
        return False
    return labels == labels_etcd_finds


def _pem_blocks(content: bytes) -> list[tuple[str, str]]:
    """Return the label and the base64 body of each PEM block in `content`."""
    # The blocks are ASCII, but the notes around them may be in any code page.
    return _PEM_BLOCK.findall(content.decode("ascii", "replace"))


def _content_hint(content: bytes) -> str:
    """Return what the file contains, to complete an error such as "holds no PEM certificate"."""
    if labels := ", ".join(dict.fromkeys(label for label, _ in _pem_blocks(content))):
        return f" (found: {labels.lower()})"
    if content.startswith(_ASN1_SEQUENCE):
        return ", only binary data (DER or PKCS #12): convert it with openssl"
    return ", only UTF-16 or binary data: save it as UTF-8" if b"\0" in content else ""


def _encode_pem(label: str, body: bytes) -> bytes:
    """Return `body` as a PEM block with this label."""
    text = base64.b64encode(body).decode()
    lines = [text[start : start + 64] for start in range(0, len(text), 64)]
    return "\n".join((f"-----BEGIN {label}-----", *lines, f"-----END {label}-----", "")).encode()
