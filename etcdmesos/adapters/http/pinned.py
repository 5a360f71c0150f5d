"""URLs that carry their server's certificate: http://HOST:PORT/PATH#tls=CERTIFICATE.

The scheduler gives executors such URLs for snapshots that must not cross the network in plaintext.
An executor connects with TLS and trusts only that certificate.  Executors of earlier versions
ignore the fragment and use plain HTTP.  In the executor, so the standard library alone.
"""

from __future__ import annotations

from urllib.parse import quote, unquote

from etcdmesos.adapters.certificates.identity import Identity, IdentityProvider

_MARK = "#tls="


def pinned(url: str, certificate: bytes) -> str:
    """`url` with the `certificate` (PEM) of its server; unchanged if that is empty."""
    return url + _MARK + quote(certificate) if certificate else url


def unpinned(url: str) -> tuple[str, IdentityProvider | None]:
    """The URL to request, and whom to trust there; None if `url` carries no certificate."""
    plain, _, certificate = url.partition(_MARK)
    if not certificate:
        return url, None
    identity = Identity(authorities=unquote(certificate).encode(), local=True)
    return plain.replace("http://", "https://", 1), lambda: identity
