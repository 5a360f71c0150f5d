"""Reads the hashes of the members' data, and their revisions at one raft index.

A member applies no writes during HashKV, which takes a hundred times longer if its database is not
in memory.  So each member first reads its database through the Hash call, which blocks nothing.
"""

import contextlib
import math
import time
from bisect import bisect_left
from collections.abc import Callable, Mapping
from functools import partial

from attrs import evolve, field, frozen

from etcdmesos.adapters.certificates.identity import IdentityProvider
from etcdmesos.adapters.etcd.grpc_call import Rejected, call_grpc
from etcdmesos.adapters.etcd.http import GatewayError, Outcome
from etcdmesos.adapters.etcd_files.protobuf import Message, StreamFailed, encode_message
from etcdmesos.cluster.state.commands import HashMembers
from etcdmesos.cluster.state.events import MembersHashed
from etcdmesos.etcd.errors import CORRUPT_ERROR, is_compacted
from etcdmesos.etcd.hashes import DataHash, Position

RESPONSE_SECONDS = 4.0
"""A member that needs longer to report its revision is too busy or too ill to be hashed."""
CATCH_UP_SECONDS = 2.0
_POLL_SECONDS = 0.05

# Fields of etcd's messages (rpc.proto).
_HEADER, _CLUSTER_ID, _HEADER_REVISION = 1, 1, 3
_HASHED_REVISION, _HASH, _COMPACT_REVISION = 1, 2, 3
_KEY, _RANGE_END, _REVISION, _SERIALIZABLE, _COUNT_ONLY, _COUNT = 1, 2, 4, 7, 9, 4
_COMMIT_INDEX, _APPLIED_INDEX = 5, 7
_COMPACT_AT, _PHYSICAL = 1, 2
_ACTION, _DEACTIVATE, _ALARMS = 1, 2, 2
_NEVER_COMPACTED = 2**64 - 1
"""The compacted revision before the first compaction."""
_EMPTY_HASH = 1084519789


@frozen
class Hasher:
    """A client for one member's hashes and revisions.  All methods raise GatewayError."""

    client_url: str
    seconds: float
    with_token: Callable[[Callable[[str], Message]], Message] = field(repr=False)
    """Calls a function with a user's token, or with "", and returns its result."""
    cluster_id: str = ""
    """The ID of the cluster that must respond, or "" to accept any cluster."""
    tls_identity: IdentityProvider | None = field(default=None, repr=False)

    def warm_up(self, seconds: float) -> None:
        """Make the member load its database into memory, so that HashKV will be fast.

        Raises GatewayError if even a second read of the database takes longer than `seconds`.
        """
        for _ in range(2):
            started_at = time.monotonic()
            self._call("Maintenance/Hash", {})
            if (elapsed := time.monotonic() - started_at) <= seconds:
                return
        raise GatewayError(
            Outcome.REFUSED,
            f"hashing would block the member's writes for {elapsed:.0f} s: "
            "give it more memory or CPU",
        )

    def hash_at(self, revision: int) -> DataHash:
        """Return the hash of the data up to `revision`, or up to the newest revision for 0."""
        response = self._call("Maintenance/HashKV", {_HASHED_REVISION: revision})
        compacted = response.get_int(_COMPACT_REVISION)
        data_hash = DataHash(
            revision=revision or _header(response).get_int(_HEADER_REVISION),
            compact_revision=0 if compacted == _NEVER_COMPACTED else compacted,
            value=response.get_int(_HASH),
        )
        # After a compaction at revision 0, 3.5 returns that compaction's hash as the newest one.
        is_stale = not revision and (compacted, data_hash.value) == (_NEVER_COMPACTED, _EMPTY_HASH)
        if is_stale and data_hash.revision > 1:
            return self.hash_at(data_hash.revision)
        return data_hash

    def hash_at_revision_of(self, other: DataHash) -> DataHash:
        """Return the hash at the revision of `other`."""
        # For the compacted revision, 3.4 returns an error and 3.5 a stored hash.  So request the
        # newest revision instead.
        return self.hash_at(0 if other.revision == other.compact_revision else other.revision)

    def wait_for_revision(self, revision: int) -> None:
        """Wait a short time if this member has yet to reach `revision`."""
        deadline = time.monotonic() + CATCH_UP_SECONDS
        while self.revision() < revision and time.monotonic() < deadline:
            time.sleep(_POLL_SECONDS)

    def count_keys(self, revision: int = 0) -> int:
        """Return how many keys this member has at `revision`, or at its newest revision for 0."""
        all_keys: dict[int, int | bytes] = {_KEY: b"\0", _RANGE_END: b"\0", _REVISION: revision}
        return self._call("KV/Range", {**all_keys, _SERIALIZABLE: 1, _COUNT_ONLY: 1}).get_int(
            _COUNT
        )

    def is_unreliable(self, data_hash: DataHash) -> bool:
        """Return whether `data_hash` may depend on the progress of a compaction.

        When no key is left, etcd also hashes the history that it has not deleted yet.
        """
        try:
            return data_hash.compact_revision > 0 and not self.count_keys(data_hash.revision)
        except GatewayError as error:
            # An error counts as unreliable, except under the CORRUPT alarm, which stops
            # compactions.
            return CORRUPT_ERROR not in str(error)

    def revision(self) -> int:
        """Return the newest revision of this member."""
        return _header(self._call("Maintenance/Status", {})).get_int(_HEADER_REVISION)

    def compacted_revision(self) -> int:
        """Find the oldest readable revision by binary search.

        Unlike HashKV, this blocks no writes, and never returns a stored result.
        """
        return bisect_left(range(self.revision()), True, lo=1, key=self._can_read)

    def _can_read(self, revision: int) -> bool:
        """Return whether this member can still read at `revision`, which may be compacted."""
        try:
            self._call("KV/Range", {_KEY: b"\0", _REVISION: revision, _SERIALIZABLE: 1})
        except GatewayError as error:
            if is_compacted(str(error)):
                return False
            raise
        return True

    def commit_index(self) -> int:
        """Return the commit index, which covers all data in this member's earlier responses.

        The applied index may not, because etcd raises it only after it has changed the data.
        """
        return self._call("Maintenance/Status", {}).get_int(_COMMIT_INDEX)

    def wait_until_applied(self, index: int) -> None:
        deadline = time.monotonic() + CATCH_UP_SECONDS
        while self._call("Maintenance/Status", {}).get_int(_APPLIED_INDEX) < index:
            if time.monotonic() > deadline:
                raise GatewayError(Outcome.REFUSED, f"it has not applied raft index {index}")
            time.sleep(_POLL_SECONDS)

    def compact(self, revision: int) -> None:
        """Delete the history before `revision`, unless it is gone already."""
        try:
            self._call("KV/Compact", {_COMPACT_AT: revision, _PHYSICAL: 1})
        except GatewayError as error:
            if not is_compacted(str(error)):
                raise

    def disarm_all(self) -> None:
        """Disarm every alarm."""
        for alarm in self._call("Maintenance/Alarm", {}).get_messages(_ALARMS):
            # Copy the alarm's member ID and kind, whose field numbers are one higher in the
            # request.
            alarm_fields = {field + 1: alarm.get_int(field) for field in (1, 2)}
            self._call("Maintenance/Alarm", {_ACTION: _DEACTIVATE, **alarm_fields})

    def _call(self, method: str, request: Mapping[int, int | bytes]) -> Message:
        """Call the gRPC `method` with these protobuf fields, and check which cluster responds."""
        response = self.with_token(partial(self._send, method, encode_message(request)))
        if self.cluster_id not in ("", f"{_header(response).get_int(_CLUSTER_ID):016x}"):
            raise GatewayError(Outcome.REFUSED, "another cluster answers at this address")
        return response

    def _send(self, method: str, request: bytes, token: str) -> Message:
        """Make one gRPC call with the auth `token`, and return the reply.  Raises GatewayError."""
        try:
            responses = call_grpc(
                self.client_url,
                f"/etcdserverpb.{method}",
                request,
                idle_seconds=self.seconds,
                seconds=self.seconds,
                user_token=token,
                tls_identity=self.tls_identity,
            )
            return Message(b"".join(responses))
        except Rejected as error:
            raise GatewayError(Outcome.REFUSED, error.etcd_message) from error
        except StreamFailed as error:
            raise GatewayError(Outcome.UNKNOWN, str(error)) from error


def _header(response: Message) -> Message:
    return Message(response.get_bytes(_HEADER))


def hash_members(members: Mapping[str, Hasher], command: HashMembers) -> MembersHashed:
    """Hash the members that `command` selects, and read the positions of all `members`.

    Hashes are comparable only if they cover the same range of revisions (scope).  Positions allow a
    second comparison: of the members' revisions at the same raft index.
    """
    hashes = dict(command.earlier)
    stalls: dict[str, float] = {}
    failures: dict[str, str] = {}
    for name in [command.only] if command.only else members:
        first = next(iter(hashes.values()), None)
        try:
            hashes[name], stalls[name] = _timed_hash(members[name], first, command.stall)
        except GatewayError as error:
            failures[name] = str(error)
    result = partial(MembersHashed, cluster_id=command.cluster_id, stalls=stalls)
    scopes = {data_hash.revision_range for data_hash in hashes.values()}
    if any(_conflict_proves_nothing(members, hashes, scope) for scope in scopes):
        return result(hashes={}, failures=dict.fromkeys(members, "a compaction may be in progress"))
    # If all members share one scope, their compacted revisions are equal and need not be read.
    comparable = not failures and len(scopes) == 1
    positions = read_positions(members, with_compacted=not comparable)
    return result(hashes=hashes, positions=positions, failures=failures)


def _conflict_proves_nothing(
    members: Mapping[str, Hasher], hashes: Mapping[str, DataHash], scope: tuple[int, int]
) -> bool:
    """Return whether the hashes of `scope` differ, but may all include history being deleted."""
    names = [name for name in hashes if hashes[name].revision_range == scope]
    differ = len({hashes[name] for name in names}) > 1
    return differ and all(members[n].is_unreliable(hashes[n]) for n in names if n in members)


def _timed_hash(
    member: Hasher, first: DataHash | None, max_read_seconds: float
) -> tuple[DataHash, float]:
    """Return the member's hash at the revision of `first`, and the seconds that it stalled."""
    evolve(member, seconds=RESPONSE_SECONDS).wait_for_revision(first.revision if first else 0)
    member.warm_up(max_read_seconds)
    started_at = time.monotonic()
    data_hash = member.hash_at(0) if first is None else member.hash_at_revision_of(first)
    return data_hash, time.monotonic() - started_at


def read_positions(members: Mapping[str, Hasher], *, with_compacted: bool) -> dict[str, Position]:
    """Return lower and upper bounds for each member's revision at one common raft index.

    That is the highest commit index, and each member is read before and after it gets there.  With
    `with_compacted`, the compacted revision is read too.  Members that fail or lag are left out.
    """
    members = {name: evolve(member, seconds=CATCH_UP_SECONDS) for name, member in members.items()}

    def read(member: Hasher) -> tuple[int, int]:
        """Return the member's revision, and its compacted revision or 0 if that is not read."""
        compacted = 0
        if with_compacted:
            with contextlib.suppress(GatewayError):  # etcd may reject reads under CORRUPT
                compacted = member.compacted_revision()
        return member.revision(), compacted

    first_readings = {}
    index = 0
    positions = {}
    for name, member in members.items():
        with contextlib.suppress(GatewayError):
            reading = read(member)
            index = max(index, member.commit_index())
            first_readings[name] = reading
    for name, (revision, compacted) in first_readings.items():
        with contextlib.suppress(GatewayError):
            members[name].wait_until_applied(index)
            later_revision, later_compacted = read(members[name])
            positions[name] = Position(
                revision=(revision, later_revision),
                # 0 may mean that it was not read, so it sets no upper bound.
                compacted=(compacted, later_compacted or math.inf),
            )
    return positions
