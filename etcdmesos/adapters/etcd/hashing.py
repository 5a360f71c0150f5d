"""Asks members for the hashes of their data, over gRPC: the JSON gateway of 3.4 has no HashKV.

A member applies no writes while it hashes, so the members are asked one after the other.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Mapping
from functools import partial
from typing import Any

import grpc
from attrs import field, frozen

from etcdmesos.adapters.etcd.client import etcd3
from etcdmesos.adapters.etcd.http import GatewayError, Outcome
from etcdmesos.etcd.hashes import DataHash

ROUNDS = 3
"""A compaction between two answers makes them incomparable; then all members are asked again."""
CATCH_UP_SECONDS = 2.0
_LOOK_EVERY = 0.05
_FUTURE = "required revision is a future revision"
COMPACTED = "required revision has been compacted"
EVERY_KEY: Mapping[str, Any] = {"key": b"\0", "range_end": b"\0"}


@frozen
class Hasher:
    """Calls to one etcd.  All of them raise GatewayError."""

    channel: grpc.Channel
    seconds: float
    with_token: Callable[[Callable[[str], Any]], Any] = field(repr=False)
    """Calls a function with a user's token, or with "", and returns its result."""
    cluster_id: str = ""
    """Answers of any other cluster are errors; "" accepts all."""

    def hash_at(self, revision: int) -> DataHash:
        """The hash up to `revision`; 0 is the newest one."""
        rpc = etcd3.etcdrpc
        method = rpc.MaintenanceStub(self.channel).HashKV
        answer = self.call(method, rpc.HashKVRequest(revision=revision))
        return DataHash(
            revision=revision or answer.header.revision,
            compact_revision=max(0, answer.compact_revision),
            value=answer.hash,
        )

    def hash_like(self, other: DataHash) -> DataHash:
        """The hash at the revision of `other`, once this member has that revision."""
        # Asked for the compacted revision by number, 3.4 refuses and 3.5 returns a stored hash.
        revision = 0 if other.revision == other.compact_revision else other.revision
        until = time.monotonic() + CATCH_UP_SECONDS
        while True:
            try:
                return self.hash_at(revision)
            except GatewayError as error:
                if _FUTURE not in str(error) or time.monotonic() > until:
                    raise
            time.sleep(_LOOK_EVERY)

    def count_keys(self, revision: int = 0) -> int:
        """How many keys this member has at `revision`."""
        rpc = etcd3.etcdrpc
        wanted = rpc.RangeRequest(
            **EVERY_KEY, revision=revision, count_only=True, serializable=True
        )
        return int(self.call(rpc.KVStub(self.channel).Range, wanted).count)

    def is_unreliable(self, found: DataHash) -> bool:
        """Whether `found` may depend on the progress of a compaction.  When no key is left, etcd
        also hashes the history that it has not deleted yet."""
        try:
            return found.compact_revision > 0 and not self.count_keys(found.revision)
        except GatewayError as error:
            return "corrupt cluster" not in str(error)  # under that alarm nothing is compacted

    def call(self, method: Callable[..., Any], request: object) -> Any:
        """The answer of a gRPC method."""
        answer = self.with_token(partial(self._call, method, request))
        if self.cluster_id not in ("", f"{answer.header.cluster_id:016x}"):
            raise GatewayError(Outcome.REFUSED, "another cluster answers at this address")
        return answer

    def _call(self, method: Callable[..., Any], request: object, token: str) -> Any:
        try:
            return method(request, self.seconds, metadata=(("token", token),) if token else ())
        except grpc.RpcError as error:
            said = " ".join((error.details() or error.code().name).split())
            refused = error.code() in (grpc.StatusCode.OUT_OF_RANGE, grpc.StatusCode.DATA_LOSS)
            raise GatewayError(Outcome.REFUSED if refused else Outcome.UNKNOWN, said) from error


def hash_members(members: Mapping[str, Hasher]) -> tuple[dict[str, DataHash], dict[str, str]]:
    """By name, the members' hashes at the revision of the first one, and why others have none."""
    for _ in range(ROUNDS):
        hashes, failures = _round(members)
        compacted = any(COMPACTED in why for why in failures.values())
        if not compacted and len({one.scope for one in hashes.values()}) <= 1:
            break
    differ = len(set(hashes.values())) > len({one.scope for one in hashes.values()})
    if differ and all(members[name].is_unreliable(one) for name, one in hashes.items()):
        return {}, dict.fromkeys(members, "a compaction may be in progress")
    return hashes, failures


def _round(members: Mapping[str, Hasher]) -> tuple[dict[str, DataHash], dict[str, str]]:
    hashes: dict[str, DataHash] = {}
    failures: dict[str, str] = {}
    for name, member in members.items():
        first = next(iter(hashes.values()), None)
        try:
            hashes[name] = member.hash_at(0) if first is None else member.hash_like(first)
        except GatewayError as error:
            failures[name] = str(error)
    return hashes, failures
