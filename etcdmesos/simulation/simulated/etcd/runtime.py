"""The interface between raft and the process that runs it, and the links between peers.

`RaftRuntime` keeps the `raft` module independent of processes, disks and links.
"""

import enum
from collections.abc import Callable, Iterable, Sequence
from random import Random
from typing import TYPE_CHECKING, Any, Protocol

from attrs import define, frozen

from etcdmesos.simulation.engine.clock import Clock, Timer
from etcdmesos.simulation.simulated.etcd.log import Entry
from etcdmesos.simulation.simulated.etcd.members import HEALTHY_SECONDS, Member

# Not lazy: defining a class with fields would import it, in a cycle.
if TYPE_CHECKING:
    from etcdmesos.simulation.simulated.etcd.process import EtcdProcess
    from etcdmesos.simulation.simulated.etcd.raft import Raft


class Role(enum.Enum):
    """A member's raft role."""

    FOLLOWER = "follower"
    PRE_CANDIDATE = "pre-candidate"
    CANDIDATE = "candidate"
    LEADER = "leader"


@frozen
class Timing:
    """The values of `--heartbeat-interval` and `--election-timeout`, in seconds."""

    heartbeat: float = 0.1
    election: float = 1.0


class RaftRuntime(Protocol):
    """The services that raft needs from the process that runs it."""

    clock: Clock
    random: Random

    def call_after(self, delay: float, function: Callable[..., object], *arguments: Any) -> Timer:
        """Call `function` after `delay`.  A pause postpones the call, and an exit drops it."""
        ...

    def send(self, to: int, method: Callable[..., None], *arguments: Any) -> None:
        """Send a message that calls `method(peer's raft, sender ID, *arguments)` on arrival."""
        ...

    def peer(self, peer_id: int) -> Raft | None:
        """Return the raft node of a linked peer, or None."""
        ...

    def is_peer_responsive(self, peer: int) -> bool:
        """Return whether the peer's heartbeats, or its answers to them, arrive in time."""
        ...

    def link_epoch(self, peer_id: int) -> int:
        """Return the epoch of the link to a peer, or 0 if it is down.

        The epoch grows on each reconnect, which means that earlier messages may be lost.
        """
        ...

    def snapshot_transfer_seconds(self) -> float:
        """Return how long it takes to send a snapshot to a peer, or 0 for a small database."""
        ...

    def save(self, callback: Callable[[], None]) -> None:
        """Save the current log and hard state to disk, then call `callback`."""
        ...

    def on_applied(self, index: int, entry: Entry, result: Any) -> None:
        """Handle an entry that raft has just applied."""
        ...

    def on_elected(self) -> None:
        """Handle this member's election as leader."""
        ...

    def on_role_changed(self) -> None:
        """Handle a change of this member's role or leader, which may affect all timers."""
        ...

    def on_snapshot_installed(self) -> None:
        """Handle a leader's snapshot, which has replaced the state and the member list."""
        ...

    def panic(self, reason: str) -> None:
        """Crash the process, because a raft invariant is violated."""
        ...


# A link between two peers is up while both run unpaused, the network connects their hosts, they
# belong to one cluster, neither has removed the other, and at least one has the other's address.
# In rafthttp each side dials the addresses that it knows, and both sides use the connection.


_READ_TIMEOUT_SECONDS = 5.0
"""The silence after which rafthttp closes a connection (ConnReadTimeout)."""
_NOTICE_EXIT_SECONDS = (0.001, 0.03)
"""The range of the time that rafthttp needs to notice that a peer's process has died."""


@define(eq=False)
class Link:
    """A connection to a peer."""

    process: EtcdProcess
    epoch: int


class Links:
    """One process's links and address book."""

    def __init__(self, process: EtcdProcess) -> None:
        self._process = process
        self._links: dict[int, Link] = {}
        self._active_since: dict[int, float] = {}
        self.addresses: dict[int, tuple[str, ...]] = {}
        """The peer URLs of every other known member, by ID."""

    def link(self, peer_id: int) -> Link | None:
        """Return the link to a peer, or None if it is down."""
        return self._links.get(peer_id)

    def update_addresses(self, members: Iterable[Member]) -> None:
        """Store the peer URLs of `members`, forget removed peers, and recompute the links."""
        process = self._process
        for member in members:
            if member.id != process.member_id:
                self.addresses[member.id] = member.peer_urls
        for peer_id in process.removed_peers():
            self.addresses.pop(peer_id, None)
        process.world.update_links()

    def has_address_of(self, other: EtcdProcess) -> bool:
        """Return whether this process knows the peer URL of `other`, and so can dial it."""
        return other.options.peer_url in self.addresses.get(other.member_id, ())

    def update(self, reachable: dict[int, EtcdProcess], next_epoch: int) -> None:
        """Add and drop peer links to match `reachable`.

        New links get the number `next_epoch`, by which raft detects a reconnect.
        """
        now = self._process.clock.now
        for peer_id in tuple(self._links):
            if reachable.get(peer_id) is not self._links[peer_id].process:
                self._drop(peer_id)
        for peer_id, process in reachable.items():
            if peer_id not in self._links:
                self._links[peer_id] = Link(process, next_epoch)
                self._active_since.setdefault(peer_id, now)

    def _drop(self, peer_id: int) -> None:
        """Drop the link to a peer.  The peer stays active until the transport notices."""
        process = self._process
        other = self._links.pop(peer_id).process
        hosts = process.host.name, other.host.name
        if not other.running and process.world.network.connected(*hosts):
            # The dead process's kernel resets the connection at once, but rafthttp notices a little
            # later.  Until then the peer counts as active (seen on 3.4.23 and 3.5.30).
            seconds = process.random.uniform(*_NOTICE_EXIT_SECONDS)
        else:
            seconds = _READ_TIMEOUT_SECONDS
        process.clock.call_after(seconds, self._mark_inactive_if_unlinked, peer_id)

    def _mark_inactive_if_unlinked(self, peer_id: int) -> None:
        if peer_id not in self._links:
            self._active_since.pop(peer_id, None)

    def is_active(self, peer_id: int) -> bool:
        """Return whether the transport still considers the peer connected."""
        return peer_id in self._active_since

    def count_connected_voters(self, voters: Sequence[int]) -> int:
        """Count the voters that have been connected for HEALTHY_SECONDS, including this one."""
        cutoff = self._process.clock.now - HEALTHY_SECONDS
        own_id = self._process.member_id
        return sum(
            peer_id == own_id or self._active_since.get(peer_id, cutoff) < cutoff
            for peer_id in voters
        )

    def longest_connected(self, candidates: Iterable[int]) -> int:
        """Return the linked candidate that has been connected longest, or 0 if none is linked."""
        linked = [peer_id for peer_id in candidates if peer_id in self._links]
        return min(linked, key=lambda peer_id: (self._active_since[peer_id], peer_id), default=0)


def reachable(a: EtcdProcess, b: EtcdProcess) -> bool:
    """Return whether two running processes of one cluster can connect to each other."""
    return (
        not a.paused
        and not b.paused
        and a.world.network.connected(a.host.name, b.host.name)
        and (a.links.has_address_of(b) or b.links.has_address_of(a))
    )
