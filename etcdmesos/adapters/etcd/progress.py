"""Proves that a quorum commits."""

from etcdmesos.adapters.etcd.gateway import Gateway, GatewayError, Outcome
from etcdmesos.adapters.etcd.http import GatewayTimeout
from etcdmesos.etcd.errors import CORRUPT_ERROR

NO_LEASE = 0
"""The one lease id that can't exist: in a grant it means "choose one for me", and etcd's lessor
refuses to keep it (lease.NoLease).  Every other 64-bit number, negative ones too, can be granted.
"""

# gRPC's status codes.
_NOT_FOUND, _DATA_LOSS = 5, 15


def prove_progress(gateway: Gateway, token: str = "") -> None:
    """Commit a harmless proposal through this member, to prove that a quorum works.

    The proposal revokes NO_LEASE.  etcd notices that this lease does not exist only when it applies
    the committed proposal, so even success is an error.  It changes neither keys nor the revision,
    and needs no free space.  Raises GatewayError.
    """
    try:
        gateway.call("/v3/lease/revoke", {"ID": str(NO_LEASE)}, token=token)
    except GatewayError as error:
        if error.outcome is Outcome.UNKNOWN and isinstance(error, GatewayTimeout):
            reason = f"no quorum confirmed the request within {gateway.timeout:g} s"
            raise GatewayTimeout(Outcome.UNKNOWN, reason) from error
        if not _was_committed(error):
            raise


def _was_committed(error: GatewayError) -> bool:
    """Return whether etcd raises this error only when it applies the committed write probe."""
    if error.code == _NOT_FOUND:
        return "lease not found" in str(error)
    # Under the CORRUPT alarm etcd refuses changes while applying them: after a quorum's commit.
    return error.code == _DATA_LOSS and CORRUPT_ERROR in str(error)
