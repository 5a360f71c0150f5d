"""Measures the limits that a member applies to requests, wherever its options came from.

etcd does not report them, but it rejects oversized requests.  None of these requests is executed.
"""

import re
from bisect import bisect_left
from contextlib import suppress

from attrs import frozen

from etcdmesos.adapters.certificates.identity import IdentityProvider
from etcdmesos.adapters.etcd.grpc_call import Rejected, call_grpc
from etcdmesos.adapters.etcd_files.protobuf import StreamFailed, encode_message
from etcdmesos.etcd.members import MAX_MEASURED_TXN_OPS

_GRPC_OVERHEAD = 512 * 1024
"""etcd lets gRPC receive this much more than --max-request-bytes."""
_MAX_GRPC_LENGTH = 2**32 - 1
_TOO_LONG = re.compile(r"larger than max \(\d+ vs\. (\d+)\)")
_EMPTY_COMPARISON = encode_message({1: b""})


@frozen
class LimitProber:
    """Measures the limits of the member at `client_url`.  `timeout` is in seconds per request."""

    client_url: str
    timeout: float
    tls_identity: IdentityProvider | None

    def as_options(self) -> dict[str, str]:
        """Return the limits that could be measured, by the names of etcd's options."""
        options = {}
        with suppress(StreamFailed):
            # gRPC rejects a message by its announced length, and names the limit.
            if match := _TOO_LONG.search(self._error_for("KV/Range", b"", _MAX_GRPC_LENGTH)):
                options["max-request-bytes"] = str(int(match[1]) - _GRPC_OVERHEAD)
            # The index of the first rejected count is one less than that count, so it is the limit.
            counts = range(1, MAX_MEASURED_TXN_OPS + 1)
            options["max-txn-ops"] = str(bisect_left(counts, True, key=self._exceeds_max_txn_ops))
        return options

    def _exceeds_max_txn_ops(self, operations: int) -> bool:
        """Return whether a transaction with this many operations exceeds --max-txn-ops.

        The operations have no keys, so etcd rejects them anyway, but it checks their number first.
        Raises StreamFailed.
        """
        error = self._error_for("KV/Txn", _EMPTY_COMPARISON * operations)
        if "too many operations" in error:
            return True
        if "key is not provided" in error:
            return False
        raise StreamFailed(error)

    def _error_for(self, method: str, request: bytes, announced_length: int | None = None) -> str:
        """Send `request`, and return etcd's error, or "" if there is none.  Raises StreamFailed.

        `announced_length`, if given, is sent in place of the request's real length.
        """
        responses = call_grpc(
            self.client_url,
            f"/etcdserverpb.{method}",
            request,
            idle_seconds=self.timeout,
            seconds=self.timeout,
            tls_identity=self.tls_identity,
            announced_length=announced_length,
        )
        try:
            list(responses)
        except Rejected as error:
            return error.etcd_message
        return ""
