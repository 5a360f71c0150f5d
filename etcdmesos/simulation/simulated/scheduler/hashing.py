"""Asks simulated members for the hashes of their data: the counterpart of `adapters.etcd.hashing`.

A simulated hash does not depend on compactions, so one round is enough.
"""

from __future__ import annotations

from functools import partial

from attrs import define, field

from etcdmesos.adapters.etcd.gateway import GatewayError
from etcdmesos.cluster.state.commands import HashData, HashMembers
from etcdmesos.cluster.state.events import MembersHashed
from etcdmesos.etcd.hashes import DataHash, Position
from etcdmesos.etcd.members import MemberHealth
from etcdmesos.simulation.simulated.etcd import EtcdClient
from etcdmesos.simulation.simulated.etcd.members import FUTURE_REVISION
from etcdmesos.statemachine.ports import Post
from etcdmesos.statemachine.step import Event

__all__ = ["Hashing"]

TRIES, AGAIN = 5, 0.5
"""How often a member that is behind is asked, and the seconds in between."""


@define(eq=False)
class Hashing:
    """One HashMembers in progress."""

    _client: EtcdClient
    _command: HashMembers
    _post: Post[Event]
    _hashes: dict[str, DataHash] = field(factory=dict)
    _failures: dict[str, str] = field(factory=dict)
    _before: dict[str, MemberHealth] = field(factory=dict)
    _positions: dict[str, Position] = field(factory=dict)

    def go_on(self) -> None:
        """Ask the next member for its hash, or go on with the positions."""
        command, hashes, failures = self._command, self._hashes, self._failures
        if left := command.members[len(hashes) + len(failures) :]:
            self._ask(left[0], TRIES)
        else:
            self._read(2 * [member for member in command.members if member.member in hashes])

    def _read(self, left: list[HashData]) -> None:
        """Ask each of these for its status, and then post the result."""
        if left:
            self._client.status(left[0].client_url, partial(self._take_status, left))
            return
        self._post(
            MembersHashed(
                cluster_id=self._command.cluster_id,
                hashes=self._hashes,
                positions=self._positions,
                failures=self._failures,
            )
        )

    def _take_status(self, left: list[HashData], status: MemberHealth | GatewayError) -> None:
        member, *left = left
        if isinstance(status, GatewayError) or status.cluster_id != self._command.cluster_id:
            left = [other for other in left if other != member]
        elif (before := self._before.get(member.member)) is None:
            self._before[member.member] = status
        elif status.applied_index >= max(first.commit_index for first in self._before.values()):
            self._positions[member.member] = Position(revision=(before.revision, status.revision))
        self._read(left)

    def _ask(self, member: HashData, tries: int) -> None:
        revision = next((one.revision for one in self._hashes.values()), 0)
        self._client.hash_at(member.client_url, revision, partial(self._answered, member, tries))

    def _answered(
        self, member: HashData, tries: int, answer: tuple[str, DataHash] | GatewayError
    ) -> None:
        if isinstance(answer, GatewayError):
            if FUTURE_REVISION.text in str(answer) and tries > 1:
                self._client.network.clock.call_after(AGAIN, self._ask, member, tries - 1)
                return
            self._failures[member.member] = str(answer)
        elif answer[0] != self._command.cluster_id:
            self._failures[member.member] = "another cluster answers at this address"
        else:
            self._hashes[member.member] = answer[1]
        self.go_on()
