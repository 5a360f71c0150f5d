"""The raft leader's part: replication, commit, read index, CheckQuorum and leadership transfer.

A `Leadership` is created when a member is elected and discarded when it steps down, so no state
leaks from an old term into a new one.  At most one append is in progress to each peer.  Messages
are lost only when a link goes down, and they are sent again when it reconnects.
"""

from collections.abc import Callable
from typing import Any

from attrs import define

from etcdmesos.simulation.engine.clock import Timer
from etcdmesos.simulation.simulated.etcd.log import CONFIGURATION_KINDS, Entry, Kind
from etcdmesos.simulation.simulated.etcd.members import quorum
lazy from etcdmesos.simulation.simulated.etcd.raft import Raft

_MAX_ENTRIES_PER_APPEND = 1000
_SNAPSHOT_SECONDS = (0.001, 0.03)
"""The range of the time that the leader needs to create a snapshot for a peer."""


@define(eq=False)
class Progress:
    """The leader's view of one peer's replication progress."""

    next: int
    match: int = 0
    epoch: int = 0
    """The link epoch in which an append was last sent."""
    awaiting_reply: bool = False
    """Whether the last append is still unanswered."""
    sent_commit: int = 0
    """The commit index last sent in this epoch."""
    snapshot_epoch: int | None = None
    """The link epoch in which the transfer of a large snapshot began, until it ends."""


class Leadership:
    """The state of one member while it leads one term."""

    def __init__(self, raft: Raft) -> None:
        self._raft = raft
        self._runtime = raft.runtime
        self._ended = False
        self._durable_index = 0
        """The last index on the leader's own disk, which is its own match index."""
        self._pending_conf_index = raft.log.last_index
        """The index that must be applied before another membership change is accepted."""
        self._quorum_timer: Timer | None = None
        self._transferee = 0
        self._transfer_timer: Timer | None = None
        self._pending_reads: list[Callable[[int], None]] = []
        self._term_start_index = raft.log.last_index + 1
        self.progress: dict[int, Progress] = {}
        self.on_membership_changed()

    # Proposals

    def propose(self, kind: Kind, data: Any, request: int) -> None:
        """Append a proposal to the log, or drop it during a leadership transfer.

        A membership change becomes an empty entry while another one is pending, so its client gets
        no response.
        """
        if self._transferee:
            return
        if kind in CONFIGURATION_KINDS:
            if self._pending_conf_index > self._raft.state.applied:
                kind, data, request = Kind.NOOP, None, 0
            else:
                self._pending_conf_index = self._raft.log.last_index + 1
        self.append(kind, data, request)

    def append(self, kind: Kind, data: Any, request: int) -> None:
        """Append and replicate one entry.  `request` is the ID of the waiting request, or 0."""
        raft = self._raft
        index = raft.log.append(Entry(raft.term, kind, data, request))

        def entry_is_durable() -> None:
            if not self._ended and index > self._durable_index:
                self._durable_index = index
                self._commit()

        # A leader writes to its disk while its followers write to theirs.
        for peer, progress in self.progress.items():
            if not progress.awaiting_reply:
                self._send_append(peer, progress)
        self._runtime.save(entry_is_durable)

    # Replication

    def _send_append(self, peer: int, progress: Progress) -> None:
        """Send a linked peer its next entries, or a snapshot if they have been compacted."""
        raft, log = self._raft, self._raft.log
        epoch = self._runtime.link_epoch(peer)  # grows each time the peer reconnects
        if not epoch:
            return  # the link is down
        if self.is_sending_snapshot(peer):
            return
        progress.epoch = epoch
        progress.awaiting_reply = True
        progress.sent_commit = 0
        previous = progress.next - 1
        previous_term = log.term_at(previous)
        transfer_seconds = self._runtime.snapshot_transfer_seconds()
        # The log of a large database never goes back to its first entry.
        if previous_term is None or (transfer_seconds and not previous):
            if transfer_seconds:
                progress.snapshot_epoch = epoch
                self._send_heartbeat(peer)
            seconds = transfer_seconds + self._runtime.random.uniform(*_SNAPSHOT_SECONDS)
            self._runtime.call_after(seconds, self._send_snapshot, peer, progress, epoch)
            return
        entries = log.entries_after(previous, _MAX_ENTRIES_PER_APPEND)
        self._runtime.send(
            peer, type(raft).on_append, raft.term, previous, previous_term, entries, raft.commit
        )

    def is_sending_snapshot(self, peer: int) -> bool:
        """Return whether a large snapshot is on its way to `peer`.  A broken link aborts it."""
        progress = self.progress.get(peer)
        return progress is not None and progress.snapshot_epoch == self._runtime.link_epoch(peer)

    def _send_heartbeat(self, peer: int) -> None:
        """Make a peer follow this leader while it waits for a snapshot."""
        self._runtime.send(peer, type(self._raft).on_commit, self._raft.term, 0)

    def _send_snapshot(self, peer: int, progress: Progress, epoch: int) -> None:
        """Send a peer the whole applied state, unless its link or the leadership has changed.

        That state may be newer than raft's own snapshot.  It may even include the entry that
        publishes the peer's name, which the peer then never sees applied.
        """
        raft, state = self._raft, self._raft.state
        if not self._ended and progress.epoch == epoch and self.progress.get(peer) is progress:
            progress.snapshot_epoch = None
            arguments = raft.term, state.applied, state.applied_term, state.copy()
            self._runtime.send(peer, type(raft).on_snapshot, *arguments)

    def on_append_reply(self, sender: int, accepted: bool, index: int) -> None:
        """Update a follower's progress, and send it the entries that it still lacks.

        `index` is its match index if it accepted the append, and otherwise a hint where to retry.
        """
        progress = self.progress.get(sender)
        if progress is None:
            return
        progress.awaiting_reply = False
        if accepted:
            progress.next = max(progress.next, index + 1)
            if index > progress.match:
                progress.match = index
                self._commit()
                # The commit may have ended this leadership, or removed the follower.
                if self._ended or sender not in self.progress:
                    return
                self._maybe_send_timeout_now(sender)
            self._send_commit_index(sender, progress)
        elif index < progress.match:
            # The follower has lost acknowledged entries.  As in etcd, the commit index in the next
            # heartbeat makes it panic.
            progress.sent_commit = 0
            self._send_commit_index(sender, progress)
            return
        else:
            progress.next = max(progress.match + 1, min(index + 1, progress.next - 1))
        if progress.next <= self._raft.log.last_index:
            self._send_append(sender, progress)

    def _send_commit_index(self, peer: int, progress: Progress) -> None:
        """Send a peer the commit index, as a heartbeat would, unless it was already sent."""
        raft = self._raft
        commit = min(progress.match, raft.commit)
        if commit > progress.sent_commit:
            progress.sent_commit = commit
            self._runtime.send(peer, type(raft).on_commit, raft.term, commit)

    # Commit

    def _commit(self) -> None:
        """Commit the entries that a quorum of the current voters has saved."""
        raft, progress = self._raft, self.progress
        voters = raft.state.voters
        if not voters:
            return
        match_indexes = [
            self._durable_index if voter == raft.id else progress[voter].match for voter in voters
        ]
        match_indexes.sort(reverse=True)
        index = match_indexes[quorum(len(voters)) - 1]
        # Only entries of the own term are committed by counting (raft's figure 8).
        if index <= raft.commit or index < self._term_start_index:
            return
        raft.commit_to(index)
        if self._ended:
            return  # applying the entries has ended this leadership
        for peer, peer_progress in progress.items():
            self._send_commit_index(peer, peer_progress)
        self._answer_reads()

    def on_membership_changed(self) -> None:
        """Track the progress of exactly the peers that are on the member list."""
        raft = self._raft
        listed = (*raft.state.voters, *raft.state.learners)
        for member_id in tuple(self.progress):
            if member_id not in listed:
                del self.progress[member_id]
        for member_id in listed:
            if member_id != raft.id and member_id not in self.progress:
                self.progress[member_id] = Progress(next=raft.log.last_index + 1)
        if raft.leadership is self:  # not yet the case when `__init__` calls this
            # The quorum may be smaller now, so try again to commit.
            self._runtime.call_after(0.0, self._commit_if_leading)

    def _commit_if_leading(self) -> None:
        """Retry the commit after a membership change, because the quorum may be smaller now."""
        if not self._ended:
            self._commit()

    # Reads

    def read_index(self, callback: Callable[[int], None]) -> None:
        """Call `callback` with the commit index once a quorum has confirmed this leader."""
        self._pending_reads.append(callback)
        self._answer_reads()

    def _answer_reads(self) -> None:
        """Start a heartbeat round for the pending reads, once this term has committed an entry."""
        raft = self._raft
        if not self._pending_reads or raft.commit < self._term_start_index:
            return
        reads, self._pending_reads = self._pending_reads, []
        index = raft.commit
        if raft.state.voters == (raft.id,):
            self._confirm_reads(reads, index)
            return
        # One network round trip.
        delay = 2 * self._runtime.random.uniform(0.0002, 0.001)
        self._runtime.call_after(delay, self._confirm_reads, reads, index)

    def _confirm_reads(self, reads: list[Callable[[int], None]], index: int) -> None:
        """Answer `reads` if a quorum is still in this term, which rules out a newer leader."""
        raft = self._raft
        confirmed = 0
        for voter in raft.state.voters:
            peer = raft if voter == raft.id else self._runtime.peer(voter)
            confirmed += peer is not None and peer.term == raft.term
        if self._ended or confirmed < quorum(len(raft.state.voters)):
            return
        for callback in reads:
            callback(index)

    # Timers

    def update_timers(self) -> None:
        """Send appends to peers that reconnected or do not follow, and run CheckQuorum's timer."""
        raft, runtime = self._raft, self._runtime
        for peer_id, progress in self.progress.items():
            epoch = runtime.link_epoch(peer_id)
            if not epoch:
                continue  # the link is down
            peer = runtime.peer(peer_id)
            follows = peer is not None and peer.leader == raft.id and peer.term == raft.term
            reconnected = epoch != progress.epoch
            if not follows and self.is_sending_snapshot(peer_id):
                self._send_heartbeat(peer_id)
            elif reconnected or (not follows and not progress.awaiting_reply):
                self._send_append(peer_id, progress)
        self._update_quorum_timer()

    def _update_quorum_timer(self) -> None:
        """Run CheckQuorum's timer only while this leader lacks a quorum."""
        if self._has_quorum():
            self.stop_quorum_timer()
        elif self._quorum_timer is None:
            # etcd checks once per election timeout whether a quorum was active since it last did.
            wait = self._raft.timing.election * (1 + self._runtime.random.random())
            self._quorum_timer = self._runtime.call_after(wait, self._check_quorum)

    def stop_quorum_timer(self) -> None:
        """Cancel the pending CheckQuorum, if there is one."""
        if self._quorum_timer is not None:
            self._quorum_timer.cancel()
            self._quorum_timer = None

    def _has_quorum(self) -> bool:
        raft = self._raft
        heard = sum(
            voter == raft.id or self._runtime.is_peer_responsive(voter)
            for voter in raft.state.voters
        )
        return heard >= quorum(len(raft.state.voters))

    def _check_quorum(self) -> None:
        self._quorum_timer = None
        if not self._has_quorum():
            self._raft.become_follower(self._raft.term, 0)

    # Leadership transfer

    def transfer_to(self, to: int) -> None:
        """Transfer leadership to a voter: bring it up to date, then have it campaign at once."""
        self._transferee = to
        self._transfer_timer = self._runtime.call_after(
            self._raft.timing.election, self._abort_transfer
        )
        self._maybe_send_timeout_now(to)

    def _maybe_send_timeout_now(self, peer: int) -> None:
        """Tell `peer` to campaign if it is the transferee and has the whole log."""
        progress = self.progress.get(peer)
        if peer != self._transferee or progress is None:
            return
        if progress.match == self._raft.log.last_index:
            self._runtime.send(peer, type(self._raft).on_timeout_now, self._raft.term)

    def _abort_transfer(self) -> None:
        self._transferee = 0

    def step_down(self) -> None:
        """End this leadership: cancel its timers, and disable its pending callbacks."""
        self._ended = True
        self.stop_quorum_timer()
        if self._transfer_timer is not None:
            self._transfer_timer.cancel()
