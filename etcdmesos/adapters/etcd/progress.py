"""Proves that a quorum commits.

Every probe opens its own channel, which costs 1.3 ms more CPU time than a reused one.  With a
reused channel, back-off would delay the first probe of a member that has just started, and the
connection might have died unnoticed.
"""

from __future__ import annotations

import re

import grpc

from etcdmesos.adapters.certificates.identity import IdentityProvider

# etcd3 must come from `client`, which replaces its messages before importing it.
from etcdmesos.adapters.etcd.client import etcd3, is_timeout, member_client
from etcdmesos.adapters.etcd.gateway import Gateway, GatewayError, Outcome
from etcdmesos.adapters.etcd.grpc_tls import explain_tls_failure

NO_LEASE = 0
"""The one lease id that can't exist: in a grant it means "choose one for me", and etcd's lessor
refuses to keep it (lease.NoLease).  Every other 64-bit number, negative ones too, can be granted.
"""


_NETWORK_ERROR = re.compile(
    r"connection refused|connection reset|connection timed out|no route to host"
    r"|network is unreachable|socket closed",
    re.IGNORECASE,
)


def prove_progress(
    client_url: str, timeout: float, token: str = "", tls_identity: IdentityProvider | None = None
) -> None:
    """Commit a harmless proposal through this member, to prove that a quorum works.

    The proposal revokes NO_LEASE.  etcd notices that this lease does not exist only when it applies
    the committed proposal.  It changes neither keys nor the revision, and needs no free space.
    `token` is a user's token, and `timeout` is in seconds.  Raises GatewayError or BadUsage.
    """
    with member_client(client_url, timeout, tls_identity) as client:
        if token:
            client.metadata = (("token", token),)
        try:
            client.revoke_lease(NO_LEASE)
        except (grpc.RpcError, etcd3.exceptions.Etcd3Exception) as error:
            # etcd3 translates some errors and loses the details: the cause still has them.
            cause = error if isinstance(error, grpc.RpcError) else error.__context__
            _raise_unless_committed(cause, timeout)


def prove_progress_through(gateway: Gateway) -> None:
    """Do the same as `prove_progress` through the JSON gateway.  Raises GatewayError."""
    try:
        gateway.call("/v3/lease/revoke", {"ID": str(NO_LEASE)})
    except GatewayError as error:
        if not _was_committed(error.code, str(error)):
            raise


def _was_committed(code: int | None, details: str) -> bool:
    """Return whether etcd raises this error only when it applies the committed write probe."""
    if code == grpc.StatusCode.NOT_FOUND.value[0]:
        return "lease not found" in details
    # Under the CORRUPT alarm etcd refuses changes while applying them: after a quorum's commit.
    return code == grpc.StatusCode.DATA_LOSS.value[0] and "corrupt cluster" in details


def _raise_unless_committed(error: grpc.RpcError, timeout: float) -> None:
    """Raise GatewayError unless this gRPC error shows that the write probe was committed.

    The probe revokes a lease that cannot exist, so even its success is an error.
    """
    code, details = error.code(), error.details() or ""
    code_number = code.value[0]
    if _was_committed(code_number, details):
        return
    if details.startswith("etcdserver:"):
        raise GatewayError(Outcome.UNKNOWN, " ".join(details.split()), code_number)
    if is_timeout(error):
        raise GatewayError(
            Outcome.UNKNOWN, f"no quorum confirmed the request within {timeout:g} s", code_number
        )
    if code is grpc.StatusCode.UNAVAILABLE:
        match = _NETWORK_ERROR.search(details)
        reason = match[0].lower() if match else " ".join(details.split())[-200:]
        raise GatewayError(Outcome.UNKNOWN, explain_tls_failure(details) or reason, code_number)
    raise GatewayError(
        Outcome.NOT_ETCD, f"{code.name}: {' '.join(details.split())[:200]}", code_number
    )
