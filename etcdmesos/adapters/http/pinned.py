"""Builds and parses URLs with their server's certificate: http://HOST:PORT/PATH#tls=CERTIFICATE.

The scheduler gives executors such URLs for snapshots that must not cross the network in plaintext.
An executor connects with TLS and trusts only that certificate.  Executors import this module, so
it needs no TLS library besides the standard one.
"""

from urllib.parse import quote, unquote

from etcdmesos.adapters.certificates.identity import Identity, IdentityProvider

_MARK = "#tls="


def pin_certificate(url: str, certificate: bytes) -> str:
    """Return `url` with its server's `certificate` (PEM), or unchanged if that is empty."""
    return url + _MARK + quote(certificate) if certificate else url


def parse_pinned_url(url: str) -> tuple[str, IdentityProvider | None]:
    """Return the https:// form of `url`, and an identity that trusts only its pinned certificate.

    Returns `(url, None)` if it has no certificate.
    """
    plain, _, certificate = url.partition(_MARK)
    if not certificate:
        return url, None
    # `local` skips the host name check.
    identity = Identity(authorities=unquote(certificate).encode(), local=True)
    return plain.replace("http://", "https://", 1), lambda: identity
