"""Explains why gRPC's TLS library has refused a connection.

That library, BoringSSL, is stricter than those of etcd and Python.  So etcdctl and the scheduler's
other requests may work with the same member.
"""

import re

IP_CONSTRAINTS = (
    "the CA certificate has name constraints on IP addresses, which the scheduler does not "
    "support: use a CA without them"
)

_EXPLANATIONS = {
    "unsupported name constraint type": IP_CONSTRAINTS,
    "KEY_USAGE_BIT_INCORRECT": (
        "the key usage of the member's certificate lacks digitalSignature: issue it again with that"
    ),
    "ALERT_HANDSHAKE_FAILURE": (
        "no algorithm in common with the member: its certificate needs an RSA, P-256 or P-384 key "
        "(not Ed25519 or P-521), and with TLS 1.2 its --cipher-suites need ECDHE with AES-GCM"
    ),
    "unable to decode issuer public key": (
        "the scheduler does not support the CA certificate's type of key, such as RSA-PSS: "
        "use a CA with an RSA or ECDSA key"
    ),
}


def explain_tls_failure(details: str) -> str:
    """Return the cause in plain words if gRPC's error is a failed handshake, or else ""."""
    for library_text, explanation in _EXPLANATIONS.items():
        if library_text in details:
            return f"TLS: {explanation}"
    if match := re.search(r"CERTIFICATE_VERIFY_FAILED: ([^:]+)", details):
        return f"its certificate is not trusted: {match[1]}"
    if match := re.search(r"handshake failed.*OPENSSL_internal:(\w+)", details):
        return f"TLS: {match[1].lower().replace('_', ' ')}"
    return ""
