"""A watch on a simulated member: the counterpart of `adapters.etcd.watch`.

It sees only what that member has applied, a little later.  It breaks with the network and with the
member's process, and it cannot begin below the member's compaction.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING

from etcdmesos.backups.changes import Revision, RevisionCompacted, Users
from etcdmesos.change_log.model import ReadChanges
from etcdmesos.errors import EtcdMesosError
from etcdmesos.simulation.engine.clock import ProcessClock
from etcdmesos.simulation.engine.network import address_of
from etcdmesos.simulation.simulated.backups.segments import revision_of
from etcdmesos.simulation.simulated.etcd import EtcdProcess
from etcdmesos.simulation.simulated.etcd.members import hexadecimal

if TYPE_CHECKING:
    from etcdmesos.simulation.world import World

__all__ = ["Watch", "is_silent"]

_DELAY = (0.001, 0.1)
"""Seconds from a member's applying a write until the scheduler has it."""


def _at(world: World, url: str) -> EtcdProcess | None:
    # With -tls-optional, a member's port serves both http and https.
    running = (process for process in world.etcd.processes if process.serving_peers)
    return next((p for p in running if address_of(p.options.client_url) == address_of(url)), None)


def is_silent(world: World, party: str, url: str) -> bool:
    """Whether a request from `party` would get neither an answer nor a refusal now."""
    process = _at(world, url)
    hangs = process is not None and (process.paused or not process.ready)
    return hangs or not world.network.connected(party, world.network.party_at(address_of(url)[0]))


class Watch:
    """A Watching, in the scheduler process on `party` that has `clock`."""

    def __init__(
        self,
        world: World,
        clock: ProcessClock,
        party: str,
        command: ReadChanges,
        after: int,
        take: Callable[[Sequence[Revision]], None],
        _ttls: object,
    ) -> None:
        """Simulated keys have no leases."""
        self._world = world
        self._clock = clock
        self._party = party
        self._url = command.client_url
        self._sent = after
        self._take = take
        self._process = _at(world, self._url)
        self._sending = False
        self._ended = self._refusal(command.cluster_id)
        """Why it has ended."""
        world.observer.log.disturbed()
        if self._ended is None:
            world.observer.log.watches.append(self)
            self._send_soon()

    def _refusal(self, cluster_id: str) -> EtcdMesosError | None:
        process = self._process
        if process is None or is_silent(self._world, self._party, self._url):
            return EtcdMesosError("the member does not answer")
        if hexadecimal(process.cluster_id) != cluster_id:
            return EtcdMesosError("the member belongs to another cluster")
        if process.member_id in process.raft.state.learners:
            return EtcdMesosError("the member is a learner")
        refused = process.raft.state.users and not self._world.has_etcd_user
        return EtcdMesosError("etcdserver: user name is empty") if refused else None

    def look(self) -> tuple[int, Users]:
        """The member's revision and users.  Raises RevisionCompacted and other EtcdMesosErrors."""
        process = self._connected()
        if process is None:
            assert self._ended is not None
            self._world.observer.log.disturbed()
            raise self._ended
        self.applied(process)  # it may have received the leader's snapshot
        state = process.raft.state
        return state.revision, Users(state.users_revision, state.users)

    def close(self) -> None:
        """Hand over no more revisions."""
        self._end(EtcdMesosError("the watch is closed"))

    def applied(self, process: EtcdProcess) -> None:
        """A member has applied an entry."""
        if process is self._process and process.raft.state.revision > self._sent:
            self._send_soon()

    def _end(self, error: EtcdMesosError) -> None:
        if self._ended is None:
            self._ended = error
            self._world.observer.log.watches.remove(self)

    def _connected(self) -> EtcdProcess | None:
        process = self._process
        if process is None or not process.running or is_silent(self._world, self._party, self._url):
            self._end(EtcdMesosError("the connection was cut"))
        if process is None or self._ended is not None:
            return None
        self._world.observer.log.watched(process)
        return process

    def _send_soon(self) -> None:
        if not self._sending:
            self._sending = True
            self._clock.call_after(self._world.observer.log.random.uniform(*_DELAY), self._send)

    def _send(self) -> None:
        self._sending = False
        process = self._connected()
        if process is None:
            return
        state = process.raft.state
        if self._sent < state.compacted:
            self._end(
                RevisionCompacted(f"the member has compacted its history to {state.compacted}")
            )
            return
        written = state.written_after(self._sent)
        self._sent = max(self._sent, state.revision)
        if state.lacks_writes:
            self._world.observer.log.misread.update(written.items())
        self._world.observer.log.delivered(written.values())
        self._take([revision_of(number, key) for number, key in written.items()])
