"""Measures the limits that a member applies to requests, wherever its options came from.

etcd does not report them, but it rejects oversized requests.  None of these requests is executed.
"""

from __future__ import annotations

import re
from bisect import bisect_left
from contextlib import suppress

from attrs import frozen

from etcdmesos.adapters.certificates.identity import IdentityProvider
from etcdmesos.adapters.etcd.grpc_call import Rejected, messages
from etcdmesos.adapters.etcd_files.protobuf import StreamFailed, encoded
from etcdmesos.etcd.members import MAX_MEASURED_TXN_OPS

_GRPC_OVERHEAD = 512 * 1024
"""etcd lets gRPC receive this much more than --max-request-bytes."""
_LONGEST = 2**32 - 1
_TOO_LONG = re.compile(r"larger than max \(\d+ vs\. (\d+)\)")
_EMPTY_COMPARISON = encoded({1: b""})


@frozen
class Limits:
    """Of the member at `client_url`; `timeout` in seconds is for each request."""

    client_url: str
    timeout: float
    tls_identity: IdentityProvider | None

    def as_options(self) -> dict[str, str]:
        """The limits that could be measured, by the names of etcd's options."""
        options = {}
        with suppress(StreamFailed):
            # gRPC rejects a message by its announced length, and names the limit.
            if found := _TOO_LONG.search(self._rejection("KV/Range", b"", _LONGEST)):
                options["max-request-bytes"] = str(int(found[1]) - _GRPC_OVERHEAD)
            counts = range(1, MAX_MEASURED_TXN_OPS + 1)
            options["max-txn-ops"] = str(bisect_left(counts, True, key=self._too_many))
        return options

    def _too_many(self, operations: int) -> bool:
        """etcd counts the operations first, and then misses their keys.  Raises StreamFailed."""
        said = self._rejection("KV/Txn", _EMPTY_COMPARISON * operations)
        if "too many operations" in said:
            return True
        if "key is not provided" in said:
            return False
        raise StreamFailed(said)

    def _rejection(self, method: str, request: bytes, announced: int | None = None) -> str:
        """etcd's error; "" if there was none.  Raises StreamFailed."""
        answers = messages(
            self.client_url,
            f"/etcdserverpb.{method}",
            request,
            idle_seconds=self.timeout,
            seconds=self.timeout,
            tls_identity=self.tls_identity,
            announced=announced,
        )
        try:
            list(answers)
        except Rejected as error:
            return error.said
        return ""
