"""An etcd process from its start to its exit, on one host and with one data directory.

The process owns its WAL writer, its timers and its links to peers.  Consensus is in `raft`, the
client API is in `server`, and the startup is in `boot`.
"""

import enum
from collections.abc import Callable
from typing import Any

from etcdmesos.simulation.engine.clock import Timer
from etcdmesos.simulation.engine.hosts import Host
from etcdmesos.simulation.simulated.etcd.data_directory import DataDirectory, WalWriter
from etcdmesos.simulation.simulated.etcd.log import CONFIGURATION_KINDS, Entry, Kind
from etcdmesos.simulation.simulated.etcd.members import Member, hex_id
from etcdmesos.simulation.simulated.etcd.options import EtcdOptions
from etcdmesos.simulation.simulated.etcd.raft import Raft
from etcdmesos.simulation.simulated.etcd.runtime import Links, Role
from etcdmesos.simulation.simulated.etcd.server import Server
from etcdmesos.simulation.simulated.etcd.state import Flip
lazy from etcdmesos.simulation.simulated.etcd.world import EtcdWorld

KILLED = -9
TERMINATED = -15
PANICKED = 2
REMOVED = "the member has been permanently removed from the cluster"
NO_SPACE = "no space left on device"

_PUBLISH_RETRY_SECONDS = 7.0
"""etcd's request timeout, after which a lost publish entry is proposed again."""
_BACKEND_FLUSH_SECONDS = 0.1
"""Seconds between two commits of the backend's file."""
_EXIT_AFTER_REMOVAL_SECONDS = 1.0
"""The time that a member runs after applying its own removal, so that others can learn of it."""


class Phase(enum.Enum):
    """The stage of a process's life cycle."""

    STARTING = "starting"
    RUNNING = "running"
    """Raft runs and peers are served.  Clients are served only once the process is `ready`."""
    ENDED = "ended"


class EtcdProcess:
    """One run of etcd.  `status` is its exit status, which is negative after a signal."""

    def __init__(
        self,
        world: EtcdWorld,
        host: Host,
        options: EtcdOptions,
        on_exit: Callable[[EtcdProcess], None] | None,
    ) -> None:
        self.world = world
        self.clock = world.clock
        self.random = world.random
        self.host = host
        self.options = options
        self.on_exit = on_exit
        self.phase = Phase.STARTING
        self.status: int | None = None
        self.paused = False
        self.ready = False
        """Whether the member has published itself through raft, and so serves clients."""
        self.blocked_on_fsync = False
        """A slow fsync keeps the process from sending anything to its peers."""
        self.log: list[str] = []
        """The log lines that the executor or a test may look for."""
        self.directory: DataDirectory | None = None
        self.replaying: DataDirectory | None = None
        """The data whose log it is replaying slowly.  Meanwhile it answers on its peer port."""
        self.links = Links(self)
        self.server = Server(self)
        self.writer = WalWriter(self)
        self._raft: Raft | None = None
        self._deferred_calls: list[tuple[Callable[..., object], Any]] = []
        self._unsent_messages: list[tuple[int, Callable[..., None], Any]] = []
        self._exit_scheduled = False
        # When the backend's open batch began, and the last raft index flushed before it.
        self._batch_began = 0.0
        self._flushed = 0

    # State

    @property
    def running(self) -> bool:
        """Return whether the process has not exited.  It may be starting or paused."""
        return self.phase is not Phase.ENDED

    @property
    def raft(self) -> Raft:
        """Return the raft node, which exists once the startup has finished."""
        assert self._raft is not None, "the process has not come that far"
        return self._raft

    @property
    def serving_peers(self) -> bool:
        """Return whether raft is running and serves peers."""
        return self.phase is Phase.RUNNING

    @property
    def member_id(self) -> int:
        return self.directory.member_id if self.directory is not None else 0

    @property
    def cluster_id(self) -> int:
        return self.directory.cluster_id if self.directory is not None else 0

    @property
    def receiving_snapshot(self) -> bool:
        """Return whether the leader is sending its database to this member."""
        leader = self.peer(self.raft.leader) if self.serving_peers else None
        if leader is None or leader.leadership is None:
            return False
        return leader.leadership.is_sending_snapshot(self.member_id)

    def local_members(self) -> tuple[Member, ...]:
        """Return the member list that the peer port serves, without quorum and perhaps stale."""
        return (
            self.replaying.members_during_replay()
            if self.replaying
            else self.raft.state.member_list()
        )

    # Life cycle

    def run(self, directory: DataDirectory, raft: Raft, wait: float | None) -> None:
        """Start raft with a first election timeout of `wait`, and announce this member to peers."""
        self.directory = directory
        self.replaying = None
        self._raft = raft
        self.phase = Phase.RUNNING
        self._flushed = max(directory.backend_index, raft.state.applied)
        self._batch_began = self.clock.now
        raft.set_first_election_timeout(wait)
        self.links.update_addresses(raft.state.members.values())
        if self.member_id in raft.state.removed:
            self.exit(self.world.version_of(self).removed_exit_status, REMOVED)
            return
        self._publish()

    def _publish(self) -> None:
        """Propose this member's name and client URL, and retry until the entry is applied."""
        if self.ready:
            return
        data = (self.member_id, self.options.name, (self.options.client_url,))
        self.server.propose(
            Kind.PUBLISH, data, request=0, deadline=self.clock.now + _PUBLISH_RETRY_SECONDS
        )
        self.call_after(_PUBLISH_RETRY_SECONDS, self._publish)

    def kill(self) -> None:
        """Simulate SIGKILL, which loses all unsaved state."""
        self._end(KILLED, "killed")

    def terminate(self) -> None:
        """Simulate SIGTERM: transfer leadership if leading, save everything, and exit."""
        self.call_after(0.0, self._shut_down_gracefully)

    def _shut_down_gracefully(self) -> None:
        """Exit on SIGTERM.  A leader first starts a leadership transfer, and waits briefly."""
        raft = self._raft
        transferee = self._choose_transferee()
        if raft is None or raft.leadership is None or not transferee:
            self._end(TERMINATED, "terminated")
            return
        raft.leadership.transfer_to(transferee)
        self.call_after(0.05 + 0.1 * self.random.random(), self._end, TERMINATED, "terminated")

    def _choose_transferee(self) -> int:
        """Return the longest-connected other voter, or 0 if there is none or this is no leader."""
        if self._raft is None or self._raft.role is not Role.LEADER:
            return 0
        others = [voter for voter in self._raft.state.voters if voter != self.member_id]
        return self.links.longest_connected(others)

    def exit(self, status: int, reason: str) -> None:
        """Log `reason` and exit with `status`."""
        self._end(status, reason)

    def panic(self, reason: str) -> None:
        """Crash with a Go panic."""
        self._end(PANICKED, f"panic: {reason}")

    def pause(self) -> None:
        """Simulate SIGSTOP: the process does nothing, but its sockets stay open."""
        if self.paused or not self.running:
            return
        self.paused = True
        if self._raft is not None:
            self._raft.stop_timers()
        self.world.update_links()

    def resume(self) -> None:
        """Simulate SIGCONT, and run the calls that were deferred during the pause."""
        if not self.paused or not self.running:
            return
        self.paused = False
        deferred, self._deferred_calls = self._deferred_calls, []
        self.world.update_links()
        for function, arguments in deferred:
            if self.running:
                function(*arguments)

    def corrupt_value(self, key: str) -> None:
        """Corrupt the value of `key` in the backend file, which etcd reads without a checksum."""
        self._corrupt_backend(Flip(key, self.cluster_id, self.member_id))
        self.world.report_event(self, f"has a wrong value of {key}")

    def lose_last_write(self) -> None:
        """Drop the last write from the backend, although its entry counts as applied."""
        key = next(reversed(self.raft.state.keys))
        self._corrupt_backend(Flip(key, self.cluster_id, self.member_id, lost=True))
        self.world.report_event(self, f"has lost {key}")

    def _corrupt_backend(self, flip: Flip) -> None:
        """Apply the corruption `flip` to the live state, and to the snapshots that replays use."""
        assert self.directory is not None
        self.raft.state.corrupt(flip)
        for log in (self.raft.log, self.directory.log):
            log.base = log.base.copy()  # other members may share it
            log.base.corrupt(flip)

    def _end(self, status: int, reason: str) -> None:
        """Stop the process, decide what has reached the disk, and release its resources."""
        if not self.running:
            return
        self.log.append(reason)
        if self.phase is Phase.RUNNING and self.directory is not None:
            flush = status != KILLED and not self.world.out_of_space(self.host)
            self.writer.close(flush=flush)
            # The database file can't be ahead of the write-ahead log.
            flushed = self._flushed_index(flush=flush)
            self.directory.backend_index = min(flushed, self.directory.log.last_index)
        self.phase = Phase.ENDED
        self.status = status
        self.ready = False
        self.paused = False
        self._deferred_calls.clear()
        if self.directory is not None and self.directory.holder is self:
            self.directory.holder = None
        self.server.close()
        self.world.remove_exited(self)
        if self.on_exit is not None:
            self.on_exit(self)

    def _flushed_index(self, *, flush: bool) -> int:
        """Return the last raft index in the backend's file.  `flush` writes the open batch too."""
        applied = self.raft.state.applied
        if flush or self.clock.now - self._batch_began >= _BACKEND_FLUSH_SECONDS:
            return applied
        return self._flushed

    # RaftRuntime

    def call_after(self, delay: float, function: Callable[..., object], *arguments: Any) -> Timer:
        """Call `function` after `delay`.  A pause postpones the call, and an exit drops it."""
        due = self.host.next_cpu_time(self.clock.now + delay)
        return self.clock.call_at(due, self.run_or_defer, function, arguments)

    def run_or_defer(self, function: Callable[..., object], arguments: Any) -> None:
        """Call `function` as soon as the process is unpaused and has CPU, unless it has exited."""
        if self.phase is Phase.ENDED:
            return
        if self.paused:
            self._deferred_calls.append((function, arguments))
        elif self.host.cpu_wait():
            self.call_after(0.0, function, *arguments)  # this adds the wait for the CPU
        else:
            function(*arguments)

    def send(self, to: int, method: Callable[..., None], *arguments: Any) -> None:
        """Send a raft message over the link to a peer; without a link it is lost."""
        if self.blocked_on_fsync:
            self._unsent_messages.append((to, method, arguments))
            return
        link = self.links.link(to)
        if link is not None:
            peer = link.process
            self.world.network.deliver(
                self.host.name, peer.host.name, peer.receive_message, self, method, arguments
            )

    def set_blocked_on_fsync(self, blocked: bool) -> None:
        """Hold back messages to peers during a slow fsync, or release them afterwards.

        In etcd, the loop that writes to disk also sends to peers.
        """
        self.blocked_on_fsync = blocked
        held, self._unsent_messages = self._unsent_messages, []
        for to, method, arguments in held:
            self.send(to, method, *arguments)  # if `blocked`, this only queues the message again
        self.world.update_timers()

    def receive_message(
        self, sender: EtcdProcess, method: Callable[..., None], arguments: Any
    ) -> None:
        """Handle a raft message, unless its sender knows that this member was removed."""
        if self.phase is Phase.RUNNING and self.member_id not in sender.removed_peers():
            self.run_or_defer(self._handle_message, (sender, method, arguments))

    def _handle_message(
        self, sender: EtcdProcess, method: Callable[..., None], arguments: Any
    ) -> None:
        """Deliver a raft message by calling its handler, the unbound `method`, on our raft node.

        Like etcd, ignore messages from members that were removed from the cluster.
        """
        raft = self.raft
        if sender.member_id not in raft.state.removed:
            method(raft, sender.member_id, *arguments)

    def removed_peers(self) -> dict[int, None]:
        """Return the IDs of the removed members, whose messages are rejected."""
        return self._raft.state.removed if self._raft is not None else {}

    def peer(self, peer_id: int) -> Raft | None:
        """Return the raft node of a linked peer, or None."""
        link = self.links.link(peer_id)
        return link.process.raft if link is not None else None

    def is_peer_responsive(self, peer: int) -> bool:
        """Return whether the peer's heartbeats, or its answers to them, arrive in time."""
        link = self.links.link(peer)
        if link is None:
            return False
        if not link.process.blocked_on_fsync:
            return True
        # The peer is silent during its fsync.  That goes unnoticed only if a fault slows its disk,
        # and ours at least as much, because our raft timers stop during our own fsyncs.
        peer_disk_delay = link.process.host.disk.delay  # 0 without such a fault
        return 0.0 < peer_disk_delay <= self.host.disk.delay

    def link_epoch(self, peer_id: int) -> int:
        """Return a number that grows each time the peer reconnects, or 0 if its link is down."""
        link = self.links.link(peer_id)
        return link.epoch if link is not None else 0

    def snapshot_transfer_seconds(self) -> float:
        """Return how long it takes to send a snapshot to a peer, or 0 for a small database."""
        return self.world.bulk_data.transfer_seconds

    def save(self, callback: Callable[[], None]) -> None:
        """Save the log and hard state, then call `callback`.  Exit if the disk is full."""
        if self.world.out_of_space(self.host):
            self.call_after(
                0.0, self.exit, 1, f"failed to save Raft hard state and entries: {NO_SPACE}"
            )
        else:
            self.writer.save(callback)

    def on_applied(self, index: int, entry: Entry, result: Any) -> None:
        """Handle an applied entry: track backend flushes, act on it, and respond to its client."""
        now = self.clock.now
        if now - self._batch_began >= _BACKEND_FLUSH_SECONDS:
            self._flushed = index - 1  # the earlier entries are on disk, and a new batch begins
            self._batch_began = now
        if self.world.on_applied is not None:
            self.world.on_applied(self, index, entry)
        if entry.kind in CONFIGURATION_KINDS:
            self._on_membership_changed()
        elif entry.kind is Kind.PUBLISH and entry.data[0] == self.member_id and not self.ready:
            # etcd serves clients once it has applied the entry that announces its own ID.
            self.ready = True
            self.world.report_event(self, "ready")
            self.server.serve_waiting_requests()
        self.server.on_applied(entry, result)
        self._compact(index)

    def on_snapshot_installed(self) -> None:
        """Handle a leader's snapshot, which has replaced the backend and the member list."""
        self.world.report_event(self, "has the leader's snapshot")
        self._on_membership_changed()

    def _on_membership_changed(self) -> None:
        """Update replication and peer addresses, and exit soon if this member was removed."""
        raft = self.raft
        if raft.leadership is not None:
            raft.leadership.on_membership_changed()
        self.links.update_addresses(raft.state.members.values())
        if self.member_id in raft.state.removed:
            self.exit_after_removal(_EXIT_AFTER_REMOVAL_SECONDS)

    def exit_after_removal(self, delay: float) -> None:
        """Schedule the exit of a member that has learned of its own removal."""
        if not self._exit_scheduled:
            self._exit_scheduled = True
            self.call_after(delay, self._exit_as_removed)

    def _exit_as_removed(self) -> None:
        status = 0 if self.ready else self.world.version_of(self).removed_exit_status
        self.exit(status, REMOVED)

    def _compact(self, index: int) -> None:
        """Compact the raft log every `--snapshot-count` entries, keeping some for slow peers."""
        raft = self.raft
        count = self.options.snapshot_count
        catch_up_entries = min(count, 5000)
        if index - raft.log.base_index >= count + catch_up_entries:
            compact_index = index - catch_up_entries
            # Apply the entries that are dropped to the log's base, which acts as its snapshot.
            base = raft.log.base.copy()
            for old_index in range(raft.log.base_index + 1, compact_index + 1):
                base.apply(old_index, raft.log.entry(old_index))
            raft.log.compact(compact_index, base)

    def on_elected(self) -> None:
        """Report that this member has become leader."""
        self.world.report_event(self, f"leader in term {self.raft.term}")
        if self.world.on_elected is not None:
            self.world.on_elected(self)

    def on_role_changed(self) -> None:
        """Notify the server and update all timers, after raft's role or leader has changed."""
        if self.phase is Phase.RUNNING:
            self.server.check_leader_change()
            self.world.update_timers()

    def __repr__(self) -> str:
        return f"<etcd {self.options.name} {hex_id(self.member_id)} {self.phase.value}>"
