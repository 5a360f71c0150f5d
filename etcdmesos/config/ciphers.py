"""Whether members with TLS can use the cipher suites in their etcd options."""

from collections.abc import Sequence

_USABLE_PREFIX = "TLS_ECDHE_ECDSA_"
"""Members have ECDSA keys, whichever key their CA has."""


def cipher_problem(options: Sequence[str]) -> str:
    """Return why no member's key fits the cipher suites in the NAME=VALUE `options`, or "".

    TLS 1.3 ignores the option, so such members serve some clients.  A scheduler must therefore
    still start with it.
    """
    values = dict(option.lstrip("-").partition("=")[::2] for option in options)  # the last counts
    suites = values.get("cipher-suites", "")
    if not suites or _USABLE_PREFIX in suites:
        return ""
    return (
        f"-etcd-option=cipher-suites={suites}: members have ECDSA keys, so no client could "
        f"connect with TLS 1.2: add {_USABLE_PREFIX}WITH_AES_128_GCM_SHA256"
    )
