"""Asks simulated members for the hashes of their data: the counterpart of `adapters.etcd.hashing`.

The simulated etcd never compacts its keys, so one round is enough.
"""

from __future__ import annotations

from functools import partial

from attrs import define, field

from etcdmesos.adapters.etcd.gateway import GatewayError
from etcdmesos.cluster.state.commands import HashData, HashMembers
from etcdmesos.cluster.state.events import MembersHashed
from etcdmesos.etcd.hashes import DataHash
from etcdmesos.simulation.etcd import EtcdClient
from etcdmesos.simulation.etcd.members import FUTURE_REVISION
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

    def go_on(self) -> None:
        """Ask the next member, or post the result."""
        command, hashes, failures = self._command, self._hashes, self._failures
        if left := command.members[len(hashes) + len(failures) :]:
            self._ask(left[0], TRIES)
        else:
            cluster_id = command.cluster_id
            self._post(MembersHashed(cluster_id=cluster_id, hashes=hashes, failures=failures))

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
