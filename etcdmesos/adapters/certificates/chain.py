"""Finds the CA certificates on which a process depends, with only the standard library."""

import ssl

from attrs import evolve

from etcdmesos.adapters.certificates.identity import Identity, check_handshake, validity
from etcdmesos.certificates.contents import NO_EXPIRY, fingerprint, split_certificates
from etcdmesos.certificates.expiry import Expiry


def verify_identity(identity: Identity) -> tuple[Identity, Expiry]:
    """Verify `identity`, and return it together with its expiry dates.

    CA certificates are dropped from it if they expire before the last one that verifies it.  etcd
    accepts any valid chain, but OpenSSL stops at a trusted intermediate even if that has expired.
    So each CA certificate is tried alone.  Raises ssl.SSLError if none verifies it.
    """
    ca_certificates = split_certificates(identity.authorities)
    # A renewed certificate supersedes the one with the same subject.
    expiry_by_subject: dict[str, float] = {}
    for authority in sorted(ca_certificates, key=_expires_at):
        if _verifies(authority, identity):
            expiry_by_subject[_subject(authority)] = _expires_at(authority)
    if not expiry_by_subject:
        check_handshake(identity, identity.authorities)  # raises the exact reason
        raise ValueError("no CA certificate verifies it")
    ca_expiries = list(expiry_by_subject.values())
    own_expiry, *intermediate_expiries = map(_expires_at, split_certificates(identity.certificate))
    expiry = Expiry(
        own_until=own_expiry,
        chain_until=min(ca_expiries + intermediate_expiries),
        trusted_until=max(ca_expiries),
        authorities=tuple(map(fingerprint, ca_certificates)),
    )
    lasting = (
        authority for authority in ca_certificates if _expires_at(authority) >= expiry.trusted_until
    )
    return evolve(identity, authorities=b"".join(lasting)), expiry


def client_expiry(identity: Identity) -> float:
    """Return the Unix time from which a client with `identity` cannot connect.  It may be past.

    That is when its own certificate expires, if it has one, or the last CA that it trusts.
    """
    trusted_until = max(map(_expires_at, split_certificates(identity.authorities)))
    own_until = _expires_at(identity.certificate) if identity.certificate else NO_EXPIRY
    return min(own_until, trusted_until)


def _verifies(authority: bytes, identity: Identity) -> bool:
    """Return whether a peer that trusts only the CA certificate `authority` accepts `identity`."""
    try:
        check_handshake(identity, authority)
    except ssl.SSLError:
        return False
    return True


def _subject(authority: bytes) -> str:
    """Return a CA certificate's subject, as text for comparisons."""
    parsed = Identity(authorities=authority).context.get_ca_certs()
    return repr([certificate["subject"] for certificate in parsed])


def _expires_at(certificate: bytes) -> float:
    _, not_after = validity(certificate)
    return min(not_after, NO_EXPIRY)
