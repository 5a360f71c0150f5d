"""Asks simulated members for the hashes of their data: the counterpart of `adapters.etcd.hashing`.

A simulated hash does not depend on compactions, so all hashes can be compared.
"""

from functools import partial

from attrs import define, evolve, field

from etcdmesos.adapters.etcd.gateway import GatewayError
from etcdmesos.adapters.etcd.hashing import CATCH_UP_SECONDS, RESPONSE_SECONDS
from etcdmesos.cluster.state.commands import HashData, HashMembers
from etcdmesos.cluster.state.events import MembersHashed
from etcdmesos.etcd.hashes import DataHash, Position
from etcdmesos.etcd.members import MemberHealth
from etcdmesos.simulation.simulated.etcd import EtcdClient
from etcdmesos.simulation.simulated.etcd.members import FUTURE_REVISION
from etcdmesos.statemachine.ports import Post
from etcdmesos.statemachine.step import Event

MAX_TRIES = 5
"""The number of times that a lagging member is asked for its hash."""
RETRY_SECONDS = 0.5


@define(eq=False)
class Hashing:
    """One HashMembers in progress."""

    _client: EtcdClient
    _command: HashMembers
    _post: Post[Event]
    _hashes: dict[str, DataHash] = field(factory=dict)
    _failures: dict[str, str] = field(factory=dict)
    _stalls: dict[str, float] = field(factory=dict)
    _first_statuses: dict[str, MemberHealth] = field(factory=dict)
    _positions: dict[str, Position] = field(factory=dict)

    def start(self) -> None:
        """Ask the selected member for the hash of its data, unless it does not respond at all."""
        self._hashes.update(self._command.earlier)
        member = next(m for m in self._command.members if m.member == self._command.only)

        def on_status(status: MemberHealth | GatewayError) -> None:
            if isinstance(status, GatewayError):
                self._on_hash(member, 0, 0.0, status)
            else:
                self._request_hash(member, MAX_TRIES)

        evolve(self._client, timeout=RESPONSE_SECONDS).status(member.client_url, on_status)

    def _read_statuses(self, remaining: list[HashData]) -> None:
        """Ask each member in `remaining` for its status in turn, then post the result."""
        if remaining:
            client = evolve(self._client, timeout=CATCH_UP_SECONDS)
            client.status(remaining[0].client_url, partial(self._on_status, remaining))
            return
        self._post(
            MembersHashed(
                cluster_id=self._command.cluster_id,
                hashes=self._hashes,
                positions=self._positions,
                failures=self._failures,
                stalls=self._stalls,
            )
        )

    def _on_status(self, remaining: list[HashData], status: MemberHealth | GatewayError) -> None:
        """Handle the status for the first request in `remaining`, and continue with the others.

        Each member's hash request is listed twice, because `_record_status` needs two readings.  A
        member that fails, or is in another cluster, is not asked again.
        """
        request, *remaining = remaining
        if isinstance(status, GatewayError) or status.cluster_id != self._command.cluster_id:
            remaining = [other for other in remaining if other != request]
        else:
            self._record_status(request.member, status)
        self._read_statuses(remaining)

    def _record_status(self, member: str, status: MemberHealth) -> None:
        """Keep a member's first status.  On its second, record bounds on its revision.

        Revisions are compared at one raft index: the highest commit index in the first statuses.
        etcd cannot report the revision at an index, so we take one reading before it and one after.
        """
        before = self._first_statuses.get(member)
        if before is None:
            self._first_statuses[member] = status
            return
        highest_commit = max(first.commit_index for first in self._first_statuses.values())
        if status.applied_index >= highest_commit:
            self._positions[member] = Position(revision=(before.revision, status.revision))

    def _request_hash(self, member: HashData, tries: int) -> None:
        """Request the member's hash at the same revision as the members before it.

        The first member hashes its newest revision.
        """
        revision = next((data_hash.revision for data_hash in self._hashes.values()), 0)
        on_hash = partial(self._on_hash, member, tries, self._client.network.clock.now)
        self._client.hash_at(member.client_url, revision, on_hash)

    def _on_hash(
        self,
        member: HashData,
        tries: int,
        sent_at: float,
        answer: tuple[str, DataHash] | GatewayError,
    ) -> None:
        """Record the member's hash or failure and go on.  Retry if it lacks the revision so far."""
        if isinstance(answer, GatewayError):
            if FUTURE_REVISION.text in str(answer) and tries > 1:
                self._client.network.clock.call_after(
                    RETRY_SECONDS, self._request_hash, member, tries - 1
                )
                return
            self._failures[member.member] = str(answer)
        else:
            cluster_id, data_hash = answer
            if cluster_id == self._command.cluster_id:
                self._hashes[member.member] = data_hash
                self._stalls[member.member] = self._client.network.clock.now - sent_at
            else:
                self._failures[member.member] = "another cluster answers at this address"
        self._read_statuses(2 * list(self._command.members))
