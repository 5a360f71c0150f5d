"""Asks members for the hashes of their data, and for their revisions at one raft index.

A member applies no writes during HashKV, which takes a hundred times longer if its database is not
in memory.  So each member first reads its database by the call Hash, which holds up nothing.  Then
the members are asked one after the other.
"""

from __future__ import annotations

import contextlib
import math
import time
from bisect import bisect_left
from collections.abc import Callable, Mapping
from functools import partial

from attrs import evolve, field, frozen

from etcdmesos.adapters.certificates.identity import IdentityProvider
from etcdmesos.adapters.etcd.grpc_call import REFUSED, messages
from etcdmesos.adapters.etcd.http import GatewayError, Outcome
from etcdmesos.adapters.etcd_files.protobuf import Message, StreamFailed, encoded
from etcdmesos.etcd.errors import is_compacted
from etcdmesos.etcd.hashes import DataHash, Position

ROUNDS = 3
"""A compaction between two answers makes them incomparable; then all members are asked again."""
CATCH_UP_SECONDS = 2.0
_LOOK_EVERY = 0.05
_FUTURE = "required revision is a future revision"

# Fields of etcd's messages (rpc.proto).
_HEADER, _CLUSTER_ID, _HEADER_REVISION = 1, 1, 3
_HASHED_REVISION, _HASH, _COMPACT_REVISION = 1, 2, 3
_KEY, _RANGE_END, _REVISION, _SERIALIZABLE, _COUNT_ONLY, _COUNT = 1, 2, 4, 7, 9, 4
_COMMIT_INDEX, _APPLIED_INDEX = 5, 7
_COMPACT_AT, _PHYSICAL = 1, 2
_ACTION, _DEACTIVATE, _ALARMS = 1, 2, 2
_NEVER = 2**64 - 1
"""The compacted revision before the first compaction."""
_HASH_OF_NOTHING = 1084519789


@frozen
class Hasher:
    """Calls to one etcd.  All of them raise GatewayError."""

    client_url: str
    seconds: float
    with_token: Callable[[Callable[[str], Message]], Message] = field(repr=False)
    """Calls a function with a user's token, or with "", and returns its result."""
    cluster_id: str = ""
    """Answers of any other cluster are errors; "" accepts all."""
    tls_identity: IdentityProvider | None = field(default=None, repr=False)

    def warm_up(self, seconds: float) -> None:
        """Return once the member has read its whole database within so many seconds."""
        for _ in range(2):
            began = time.monotonic()
            self._call("Maintenance/Hash", {})
            if (took := time.monotonic() - began) <= seconds:
                return
        raise GatewayError(
            Outcome.REFUSED,
            f"hashing would block the member's writes for {took:.0f} s: give it more memory or CPU",
        )

    def hash_at(self, revision: int) -> DataHash:
        """The hash up to `revision`; 0 is the newest one."""
        answer = self._call("Maintenance/HashKV", {_HASHED_REVISION: revision})
        compacted = answer.number(_COMPACT_REVISION)
        found = DataHash(
            revision=revision or _header(answer).number(_HEADER_REVISION),
            compact_revision=0 if compacted == _NEVER else compacted,
            value=answer.number(_HASH),
        )
        # After a compaction at revision 0, 3.5 returns that compaction's hash as the newest one.
        stored = not revision and (compacted, found.value) == (_NEVER, _HASH_OF_NOTHING)
        return self.hash_at(found.revision) if stored and found.revision > 1 else found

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
        every: dict[int, int | bytes] = {_KEY: b"\0", _RANGE_END: b"\0", _REVISION: revision}
        return self._call("KV/Range", {**every, _SERIALIZABLE: 1, _COUNT_ONLY: 1}).number(_COUNT)

    def is_unreliable(self, found: DataHash) -> bool:
        """Whether `found` may depend on the progress of a compaction.  When no key is left, etcd
        also hashes the history that it has not deleted yet."""
        try:
            return found.compact_revision > 0 and not self.count_keys(found.revision)
        except GatewayError as error:
            return "corrupt cluster" not in str(error)  # under that alarm nothing is compacted

    def revision(self) -> int:
        """The newest revision of this member."""
        return _header(self._call("Maintenance/Status", {})).number(_HEADER_REVISION)

    def compacted_revision(self) -> int:
        """The oldest revision that can be read.  Unlike HashKV, this search blocks no writes, and
        never gets a stored answer."""
        return bisect_left(range(self.revision()), True, lo=1, key=self._can_read)

    def _can_read(self, revision: int) -> bool:
        try:
            self._call("KV/Range", {_KEY: b"\0", _REVISION: revision, _SERIALIZABLE: 1})
        except GatewayError as error:
            if is_compacted(str(error)):
                return False
            raise
        return True

    def commit_index(self) -> int:
        """No earlier answer of this member includes a later raft entry.  That is not true of the
        applied index, which etcd raises only after it has changed the data."""
        return self._call("Maintenance/Status", {}).number(_COMMIT_INDEX)

    def wait_until_applied(self, index: int) -> None:
        until = time.monotonic() + CATCH_UP_SECONDS
        while self._call("Maintenance/Status", {}).number(_APPLIED_INDEX) < index:
            if time.monotonic() > until:
                raise GatewayError(Outcome.REFUSED, f"it has not applied raft index {index}")
            time.sleep(_LOOK_EVERY)

    def compact(self, revision: int) -> None:
        """Delete the history before `revision`, unless it is gone already."""
        try:
            self._call("KV/Compact", {_COMPACT_AT: revision, _PHYSICAL: 1})
        except GatewayError as error:
            if not is_compacted(str(error)):
                raise

    def disarm_all(self) -> None:
        """Disarm every alarm."""
        for alarm in self._call("Maintenance/Alarm", {}).parts(_ALARMS):
            # The request has the member and the kind, too, each one field later.
            named = {field + 1: alarm.number(field) for field in (1, 2)}
            self._call("Maintenance/Alarm", {_ACTION: _DEACTIVATE, **named})

    def _call(self, method: str, request: Mapping[int, int | bytes]) -> Message:
        answer = self.with_token(partial(self._ask, method, encoded(request)))
        if self.cluster_id not in ("", f"{_header(answer).number(_CLUSTER_ID):016x}"):
            raise GatewayError(Outcome.REFUSED, "another cluster answers at this address")
        return answer

    def _ask(self, method: str, request: bytes, token: str) -> Message:
        try:
            sent = messages(
                self.client_url,
                f"/etcdserverpb.{method}",
                request,
                idle_seconds=self.seconds,
                seconds=self.seconds,
                user_token=token,
                tls_identity=self.tls_identity,
            )
            return Message(b"".join(sent))
        except StreamFailed as error:
            outcome = Outcome.REFUSED if str(error).startswith(REFUSED) else Outcome.UNKNOWN
            raise GatewayError(outcome, str(error).removeprefix(REFUSED)) from error


def _header(answer: Message) -> Message:
    return Message(answer.text(_HEADER))


def hash_members(
    members: Mapping[str, Hasher], stall: float
) -> tuple[dict[str, DataHash], dict[str, Position], dict[str, str]]:
    """By name, the members' hashes at one revision, their positions, and why others have no hash.
    A member is skipped if it would apply no writes for more than `stall` seconds."""
    skipped: dict[str, str] = {}
    for name, member in members.items():
        try:
            member.warm_up(stall)
        except GatewayError as error:
            skipped[name] = str(error)
    ready = {name: member for name, member in members.items() if name not in skipped}
    for _ in range(ROUNDS):
        hashes, failures = _round(ready)
        compacted = {name: ready[name] for name, why in failures.items() if is_compacted(why)}
        if not compacted and len({one.scope for one in hashes.values()}) <= 1:
            break
        ready = compacted | ready  # the first member may never reach a revision that these have
    differ = len(set(hashes.values())) > len({one.scope for one in hashes.values()})
    if differ and all(members[name].is_unreliable(one) for name, one in hashes.items()):
        return {}, {}, dict.fromkeys(members, "a compaction may be in progress")
    comparable = not failures and len({one.scope for one in hashes.values()}) == 1
    return hashes, positions_of(ready, with_compacted=not comparable), {**skipped, **failures}


def positions_of(members: Mapping[str, Hasher], *, with_compacted: bool) -> dict[str, Position]:
    """The positions at the highest commit index.  Members that fail or lag are left out."""
    members = {name: evolve(member, seconds=CATCH_UP_SECONDS) for name, member in members.items()}

    def read(member: Hasher) -> tuple[int, int]:
        compacted = 0
        if with_compacted:
            with contextlib.suppress(GatewayError):  # etcd may reject reads under CORRUPT
                compacted = member.compacted_revision()
        return member.revision(), compacted

    before, index, positions = {}, 0, {}
    for name, member in members.items():
        with contextlib.suppress(GatewayError):
            reading = read(member)
            index = max(index, member.commit_index())
            before[name] = reading
    for name, (revision, compacted) in before.items():
        with contextlib.suppress(GatewayError):
            members[name].wait_until_applied(index)
            later_revision, later_compacted = read(members[name])
            positions[name] = Position(
                revision=(revision, later_revision),
                compacted=(compacted, later_compacted or math.inf),
            )
    return positions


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
