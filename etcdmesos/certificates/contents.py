"""What stands in a certificate beside the public key.  Who gets one is decided here, by name.

None of ours has a common name unless that is asked for: etcd takes it for one of its users, and
its JSON gateway and grpc-proxy refuse who shows one.
"""

from __future__ import annotations

import base64
import hashlib
import ipaddress
import re
from collections.abc import Iterable

from attrs import evolve, field, frozen

from etcdmesos.errors import BadUsage
from etcdmesos.untrusted_text import decoded

DAY = 24 * 3600.0
CLOCKS_APART = 2 * 3600.0
"""A certificate is good from so long before it was signed, for machines whose clocks are late."""
CA_LIFETIME = 3650 * DAY
CLIENT_LIFETIME = 365 * DAY
LIFETIME = 30 * DAY
"""Of members' certificates."""
RENEWED_AFTER = 1 / 3
"""Of the time that one is good."""
LAST = 1 / 10
"""Of that time; who renews a certificate by hand is reminded in it."""
RENEWED_EVERY = 30.0
"""Seconds between two, at least: when the authority is about to expire, others are no better."""
NO_EXPIRY = 253402300799.0
"""The end of the year 9999, by which X.509 means that a certificate does not expire."""
LONGEST_NAME = 64
"""Characters; the most that X.509 allows."""


@frozen(kw_only=True)
class Contents:
    """Moments are Unix times."""

    since: float
    until: float
    owner: str = ""
    """For people who look at it, as the organizational unit."""
    user: str = ""
    """The common name: whom etcd takes the owner for."""
    addresses: tuple[str, ...] = ()
    """Where its owner may serve."""
    names: tuple[str, ...] = field(default=())
    """The same, as host names."""


def of_application(name: str, now: float, lifetime: float, *, as_user: bool = False) -> Contents:
    """The contents of a client-only certificate.  Raises BadUsage for an invalid name."""
    if not name.isprintable() or not 0 < len(name.strip()) <= LONGEST_NAME or "/" in name:
        raise BadUsage(
            f"'{name:.80}' is not a valid certificate name: use 1 to {LONGEST_NAME} letters"
        )
    return Contents(
        since=now - CLOCKS_APART,
        until=now + lifetime,
        owner=name,
        user=name if as_user else "",
    )


def serving(contents: Contents, places: Iterable[str]) -> Contents:
    """`contents` for an owner who also serves at `places`, addresses or host names."""
    addresses, names = _sorted(places)
    return evolve(contents, addresses=addresses, names=names)


def members_name(framework: str) -> str:
    """What the certificates of all members of a cluster are for, and no others: by it peers, and
    clients that know the cluster, tell them.  Nobody can look it up."""
    # What may be in a framework's name is not always allowed in that of a host.
    return f"{hashlib.sha256(framework.encode()).hexdigest()[:32]}.members.etcd-mesos"


def of_member(
    *,
    framework: str,
    member: str,
    places: Iterable[str],
    now: float,
    lifetime: float,
    domain: str = "",
) -> Contents:
    """For one member, which serves at `places`, addresses or host names, and nowhere else.

    `domain` is where DNS lists the members of its cluster: clients that found it there expect that
    name, or one below it.
    """
    addresses, names = _sorted(places)
    listed = (domain, f"*.{domain}") if domain else ()
    return Contents(
        since=now - CLOCKS_APART,
        until=now + lifetime,
        owner=f"{member} of {framework}"[:LONGEST_NAME],
        addresses=addresses,
        names=(members_name(framework), *names, *listed),
    )


def of_scheduler(*, places: Iterable[str], now: float, lifetime: float) -> Contents:
    """For the admin interface, which is served at `places`; it makes nobody a member."""
    addresses, names = _sorted(places)
    return Contents(
        since=now - CLOCKS_APART,
        until=now + lifetime,
        owner="etcd-mesos-scheduler",
        addresses=addresses,
        names=names,
    )


def _sorted(places: Iterable[str]) -> tuple[tuple[str, ...], tuple[str, ...]]:
    """The addresses, and the host names."""
    addresses, names = [], []
    for place in dict.fromkeys(places):
        try:
            addresses.append(str(ipaddress.ip_address(place)))
        except ValueError:
            if place and place.isascii() and place.isprintable():
                names.append(place)
    return tuple(addresses), tuple(names)


# Certificates and keys in PEM, out of files as people and their tools save them.
#
# A file may hold a key beside the certificates, notes above them, CR LF or a byte-order mark.
# Only what was asked for comes out, written anew: what leaves a machine holds nothing else, and
# OpenSSL and etcd, which would each stumble over something of that, read it alike.


_BLOCK = re.compile(r"-----BEGIN ([A-Z0-9 ]+)-----(.*?)-----END \1-----", re.DOTALL)
_AT_LINE_START = re.compile(rb"^-----BEGIN ([A-Z0-9 ]+)-----", re.MULTILINE)
_CERTIFICATES = ("CERTIFICATE", "X509 CERTIFICATE")
_KEY = "PRIVATE KEY"
_ASN1_SEQUENCE = b"\x30"
"""With it begins every certificate, key and archive that is not in PEM."""


def certificates(saved: bytes, origin: str) -> bytes:
    """All certificates of a file, and nothing else.  Raises BadUsage, beginning with `origin`."""
    found = [body for label, body in _blocks(saved) if label in _CERTIFICATES]
    if not found:
        raise BadUsage(f"{origin}: holds no PEM certificate{_instead(saved)}")
    try:
        bodies = [base64.b64decode("".join(body.split()), validate=True) for body in found]
    except ValueError:
        raise BadUsage(f"{origin}: a certificate in it is damaged") from None
    return b"".join(_written("CERTIFICATE", body) for body in bodies)


def split(bundle: bytes) -> list[bytes]:
    """Return each certificate of a result of `certificates`."""
    return [_written(label, base64.b64decode(body)) for label, body in _blocks(bundle)]


def fingerprint(certificate: bytes) -> str:
    """Return the beginning of the SHA-256 fingerprint of one PEM certificate."""
    [(_, body)] = _blocks(certificate)
    return hashlib.sha256(base64.b64decode(body)).hexdigest()[:8]


def private_key(saved: bytes, origin: str) -> bytes:
    """The private key of a file, and nothing else.

    Raises BadUsage, beginning with `origin`, which shows nothing of it.
    """
    keys = ((label, body) for label, body in _blocks(saved) if label.endswith(_KEY))
    label, body = next(keys, ("", ""))
    if not label:
        raise BadUsage(f"{origin}: holds no PEM private key{_instead(saved)}")
    if "ENCRYPTED" in label or "ENCRYPTED" in body:
        raise BadUsage(f"{origin}: is encrypted: decrypt it first (openssl pkey -in … -out …)")
    try:
        return _written(label, base64.b64decode("".join(body.split()), validate=True))
    except ValueError:
        raise BadUsage(f"{origin}: the private key in it is damaged") from None


def is_plain(saved: bytes, *, authorities: bool = False) -> bool:
    """Whether etcd finds the same in this file when it reads that itself: it knows a block by the
    beginning of a line, and takes nothing but certificates for `authorities`."""
    labels = [label for label, _ in _blocks(saved)]
    plainly = [label.decode() for label in _AT_LINE_START.findall(saved)]
    return labels == plainly and not (authorities and set(labels) - {_CERTIFICATES[0]})


def _blocks(saved: bytes) -> list[tuple[str, str]]:
    """What each is, and what stands in it."""
    try:
        text = decoded(saved)
    except ValueError:
        # Notes of any code page may stand around what is ASCII itself.
        text = saved.decode("latin-1")
    return _BLOCK.findall(text)


def _instead(saved: bytes) -> str:
    """Describe what the file contains instead, for an error message."""
    if labels := ", ".join(dict.fromkeys(label for label, _ in _blocks(saved))):
        return f" (found: {labels.lower()})"
    if saved.startswith(_ASN1_SEQUENCE):
        return ", only binary data (DER or PKCS #12): convert it with openssl"
    return ""


def _written(label: str, body: bytes) -> bytes:
    text = base64.b64encode(body).decode()
    lines = [text[start : start + 64] for start in range(0, len(text), 64)]
    return "\n".join((f"-----BEGIN {label}-----", *lines, f"-----END {label}-----", "")).encode()
