"""One member's raft node: terms, votes, the log, and the commit and applied indexes.

Votes, appends and their replies are messages with latencies, and a member saves its state before it
grants a vote or acknowledges entries.  The rules follow the source of etcd-io/raft: CheckQuorum
with leases, pre-vote, the election restriction, and committing only entries of the current term by
counting replicas.

Heartbeats are not simulated as messages, so an idle healthy cluster costs nothing.  A follower is
assumed to receive them while its link to the leader is up.  When a link, a role or the member list
changes, `update_timers` starts or stops the timers that heartbeats would have reset.

The leader's part is in `leadership`.  Raft reaches the disk and its peers only through
`RaftRuntime`.
"""

from collections.abc import Callable
from typing import Any

from etcdmesos.simulation.engine.clock import Timer
from etcdmesos.simulation.simulated.etcd.data_directory import HardState
from etcdmesos.simulation.simulated.etcd.leadership import Leadership
from etcdmesos.simulation.simulated.etcd.log import CONFIGURATION_KINDS, Entry, Kind, RaftLog
from etcdmesos.simulation.simulated.etcd.members import quorum
from etcdmesos.simulation.simulated.etcd.runtime import RaftRuntime, Role, Timing
from etcdmesos.simulation.simulated.etcd.state import State


class Raft:
    """The raft node of one running etcd process."""

    def __init__(
        self,
        own_id: int,
        runtime: RaftRuntime,
        log: RaftLog,
        state: State,
        hard_state: HardState,
        timing: Timing,
        *,
        pre_vote: bool,
    ) -> None:
        self.id = own_id
        self.runtime = runtime
        self.log = log
        self.state = state
        self.timing = timing
        self.pre_vote = pre_vote
        self.term = hard_state.term
        self.vote = hard_state.vote
        self.commit = hard_state.commit
        self.role = Role.FOLLOWER
        self.leader = 0
        """The ID of the last known leader, or 0.

        It stays until the election timeout, and forever on a learner, which never campaigns (seen
        on 3.4.23 and 3.5.30).
        """
        self.leadership: Leadership | None = None
        self.election_timer: Timer | None = None
        self.database_locked = False
        """Whether committed entries must wait to be applied.  Votes and appends continue."""
        self._votes: dict[int, bool] = {}
        self._no_heartbeats_since: float | None = None
        self._first_election_timeout: float | None = None

    @property
    def hard_state(self) -> HardState:
        """Return the hard state that the next WAL write will save."""
        return HardState(self.term, self.vote, self.commit)

    # Timers

    def set_first_election_timeout(self, wait: float | None) -> None:
        """Set the first election timeout to `wait` seconds.  With None it is random as usual."""
        self._first_election_timeout = wait

    def update_timers(self) -> None:
        """Start or stop the timers to match the current links and roles."""
        if self.leadership is not None:
            self.leadership.update_timers()
        elif self._receives_heartbeats():
            self._no_heartbeats_since = None
            self._stop_election_timer()
        else:
            if self._no_heartbeats_since is None:
                self._no_heartbeats_since = self.runtime.clock.now
            if self.election_timer is None:
                self._start_election_timer()

    def stop_timers(self) -> None:
        """Stop all timers, because a paused process gets no ticks."""
        self._stop_election_timer()
        if self.leadership is not None:
            self.leadership.stop_quorum_timer()

    def _receives_heartbeats(self) -> bool:
        """Return whether this is a follower whose leader still leads this term and is heard."""
        if self.role is not Role.FOLLOWER or not self.leader:
            return False
        leader = self.runtime.peer(self.leader)
        return (
            leader is not None
            and leader.role is Role.LEADER
            and leader.term == self.term
            and self.runtime.is_peer_responsive(self.leader)
        )

    def _start_election_timer(self) -> None:
        if self.id not in self.state.voters:
            return  # Learners and non-members never campaign.
        runtime, timing = self.runtime, self.timing
        if self._first_election_timeout is not None:
            wait, self._first_election_timeout = self._first_election_timeout, None
        else:
            # The last heartbeat was up to one interval ago.
            wait = timing.election * (1 + runtime.random.random())
            wait -= timing.heartbeat * runtime.random.random()
        self.election_timer = runtime.call_after(wait, self._on_election_timeout)

    def _stop_election_timer(self) -> None:
        if self.election_timer is not None:
            self.election_timer.cancel()
            self.election_timer = None

    def _restart_election_timer(self) -> None:
        self._stop_election_timer()
        self._start_election_timer()

    def _on_election_timeout(self) -> None:
        self.election_timer = None
        self.campaign()
        self.update_timers()

    # Elections

    def campaign(self, *, transfer: bool = False) -> None:
        """Start an election.  `transfer` marks a leadership transfer, which skips the pre-vote."""
        if self.role is Role.LEADER or self.id not in self.state.voters:
            return
        unapplied = map(self.log.entry, range(self.state.applied + 1, self.commit + 1))
        if any(entry.kind in CONFIGURATION_KINDS for entry in unapplied):
            return  # its list of voters is out of date
        if self.pre_vote and not transfer:
            self._become_pre_candidate()
        else:
            self._become_candidate(transfer=transfer)

    def _become_pre_candidate(self) -> None:
        """Ask for pre-votes without raising the term.  A sole voter needs none."""
        self.role = Role.PRE_CANDIDATE
        self.leader = 0
        self._votes = {self.id: True}
        self._restart_election_timer()
        self.runtime.on_role_changed()
        if quorum(len(self.state.voters)) == 1:
            self._become_candidate(transfer=False)
        else:
            self._ask_for_votes(self.term + 1, pre=True, transfer=False)

    def _become_candidate(self, *, transfer: bool) -> None:
        """Start a new term, and ask for votes once this member's own vote is on disk."""
        self.role = Role.CANDIDATE
        self.leader = 0
        self.term += 1
        self.vote = self.id
        self._votes = {}
        self._restart_election_timer()
        self.runtime.on_role_changed()
        term = self.term

        def vote_is_durable() -> None:
            if self.role is Role.CANDIDATE and self.term == term:
                self._votes[self.id] = True
                self._ask_for_votes(term, pre=False, transfer=transfer)
                self._count_votes()

        self.runtime.save(vote_is_durable)

    def _ask_for_votes(self, term: int, *, pre: bool, transfer: bool) -> None:
        log = self.log
        for voter in self.state.voters:
            if voter != self.id:
                self.runtime.send(
                    voter, Raft.on_vote_request, term, log.last_index, log.last_term, pre, transfer
                )

    def on_vote_request(
        self, sender: int, term: int, last_index: int, last_term: int, pre: bool, transfer: bool
    ) -> None:
        """Grant, refuse or ignore a vote, or a pre-vote if `pre` is set.

        `transfer` marks a leadership transfer, which overrides the current leader's lease.
        """
        if term < self.term:
            if pre:
                self.runtime.send(sender, Raft.on_vote_reply, self.term, False, pre)
            return
        if term > self.term:
            if not transfer and self._in_lease():
                return
            if not pre:
                self.become_follower(term, 0)
        can_vote = (
            self.vote == sender
            or (self.vote == 0 and self.leader == 0)
            or (pre and term > self.term)
        )
        up_to_date = (last_term, last_index) >= (self.log.last_term, self.log.last_index)
        if not (can_vote and up_to_date):
            self.runtime.send(sender, Raft.on_vote_reply, self.term, False, pre)
        elif pre:
            # A granted pre-vote carries the future term, and a rejection the voter's own.
            self.runtime.send(sender, Raft.on_vote_reply, term, True, pre)
        else:
            self._grant_vote(sender)

    def _grant_vote(self, candidate: int) -> None:
        """Vote for `candidate`, and tell it so once the vote is on disk."""
        self.vote = candidate
        term = self.term
        if self.election_timer is not None:
            self._restart_election_timer()

        def vote_is_durable() -> None:
            if self.term == term:
                self.runtime.send(candidate, Raft.on_vote_reply, term, True, False)

        self.runtime.save(vote_is_durable)

    def _in_lease(self) -> bool:
        """Return whether a leader was heard within an election timeout (CheckQuorum's lease)."""
        if self.role is Role.LEADER:
            return True
        if not self.leader:
            return False
        since = self._no_heartbeats_since
        return since is None or self.runtime.clock.now - since < self.timing.election

    def on_vote_reply(self, sender: int, term: int, granted: bool, pre: bool) -> None:
        """Count a (pre-)vote."""
        # A granted pre-vote carries the term that we asked about, so it shows no newer election.
        pre_vote_granted = pre and granted and term == self.term + 1
        if term > self.term and not pre_vote_granted:
            self.become_follower(term, 0)
            return
        expected_role = Role.PRE_CANDIDATE if pre else Role.CANDIDATE
        if self.role is expected_role and (pre_vote_granted or term == self.term):
            self._votes.setdefault(sender, granted)
            self._count_votes()

    def _count_votes(self) -> None:
        """Win or lose the election or pre-vote, once a quorum has granted or refused its votes."""
        voters = self.state.voters
        needed = quorum(len(voters))
        granted = sum(self._votes.get(voter, False) for voter in voters)
        refused = sum(not self._votes.get(voter, True) for voter in voters)
        if granted >= needed:
            if self.role is Role.PRE_CANDIDATE:
                self._become_candidate(transfer=False)
            else:
                self._become_leader()
        elif refused >= needed:
            self.become_follower(self.term, 0)

    def _become_leader(self) -> None:
        self.role = Role.LEADER
        self.leader = self.id
        self._stop_election_timer()
        self._no_heartbeats_since = None
        self.leadership = Leadership(self)
        self.runtime.on_elected()
        self.leadership.append(Kind.NOOP, None, 0)
        self.runtime.on_role_changed()

    def become_follower(self, term: int, leader: int) -> None:
        """Follow `leader` in `term`.  `leader` is 0 if none is known yet."""
        if term > self.term:
            self.term = term
            self.vote = 0
        if self.leadership is not None:
            self.leadership.step_down()
            self.leadership = None
        self.role = Role.FOLLOWER
        self.leader = leader
        self._stop_election_timer()
        self.runtime.on_role_changed()

    # The log, as a follower

    def on_append(
        self,
        sender: int,
        term: int,
        previous: int,
        previous_term: int,
        entries: list[Entry],
        commit: int,
    ) -> None:
        """Handle MsgApp: append the entries after index `previous`, or reject them with a hint."""
        if not self._follow(sender, term):
            return
        log = self.log
        # These entries start in the compacted part of the log, which is committed.
        if previous < self.commit and log.term_at(previous) is None:
            self._acknowledge(sender, self.commit)
        elif log.term_at(previous) != previous_term:
            hint = min(previous - 1, log.last_index)
            self.runtime.send(sender, Raft.on_append_reply, self.term, False, hint)
        else:
            log.accept(previous, entries, self.commit)
            last = previous + len(entries)
            self.commit_to(min(commit, last))
            self._acknowledge(sender, last)

    def on_snapshot(self, sender: int, term: int, index: int, index_term: int, base: State) -> None:
        """Handle MsgSnap: install the leader's snapshot, unless it is already committed here."""
        if not self._follow(sender, term):
            return
        if index > self.commit:
            self.log.install(index, index_term, base)
            self.commit = index
            self.state = base.copy()
            self.runtime.on_snapshot_installed()
        self._acknowledge(sender, self.commit)

    def on_commit(self, sender: int, term: int, commit: int) -> None:
        """Handle the commit index that a heartbeat would carry."""
        if self._follow(sender, term):
            self.commit_to(commit)

    def _follow(self, leader: int, term: int) -> bool:
        """Become a follower of `leader`, which sent a message.  Return False if `term` is stale."""
        if term < self.term:
            # CheckQuorum: send the stale leader our term, or this member could never rejoin.
            self.runtime.send(leader, Raft.on_append_reply, self.term, False, 0)
            return False
        if term > self.term or self.role is not Role.FOLLOWER or self.leader != leader:
            self.become_follower(term, leader)
        return True

    def _acknowledge(self, leader: int, index: int) -> None:
        """Save the log, then acknowledge the entries up to `index` to the leader."""
        term = self.term

        def entries_are_durable() -> None:
            if self.term == term:
                self.runtime.send(leader, Raft.on_append_reply, term, True, index)

        self.runtime.save(entries_are_durable)

    def commit_to(self, commit: int) -> None:
        """Commit and apply up to `commit`."""
        if commit <= self.commit:
            return
        if commit > self.log.last_index:
            self.runtime.panic(
                f"tocommit({commit}) is out of range [lastIndex({self.log.last_index})]. "
                "Was the raft log corrupted, truncated, or lost?"
            )
            return
        self.commit = commit
        self.apply_committed()

    def apply_committed(self) -> None:
        """Apply all committed entries, unless the database is locked."""
        if self.database_locked:
            return
        state, log = self.state, self.log
        while state.applied < self.commit and self.state is state:
            index = state.applied + 1
            entry = log.entry(index)
            result = state.apply(index, entry)
            self.runtime.on_applied(index, entry, result)

    # Addressed to a leader

    def on_append_reply(self, sender: int, term: int, accepted: bool, index: int) -> None:
        """Handle MsgAppResp: step down on a higher term, or update the follower's progress."""
        if term > self.term:
            self.become_follower(term, 0)
        elif self.leadership is not None and term == self.term:
            self.leadership.on_append_reply(sender, accepted, index)

    def on_timeout_now(self, _sender: int, term: int) -> None:
        """Handle MsgTimeoutNow: campaign at once, because leadership is being transferred."""
        if term == self.term:
            self.campaign(transfer=True)

    def propose(self, kind: Kind, data: Any, request: int) -> bool:
        """Propose an entry, or forward it to the leader.  Return False if no leader is known."""
        if self.leadership is not None:
            self.leadership.propose(kind, data, request)
            return True
        if self.leader:
            self.runtime.send(self.leader, Raft.on_proposal, kind, data, request)
            return True
        return False

    def on_proposal(self, _sender: int, kind: Kind, data: Any, request: int) -> None:
        """Handle a proposal that a follower forwarded.  Drop it if no leader is known."""
        self.propose(kind, data, request)

    def read_index(self, request: int, callback: Callable[[int, int], None]) -> None:
        """Request a read index for a linearizable read, and call `callback(request, index)`."""
        if self.leadership is not None:
            self.leadership.read_index(lambda index: callback(request, index))
        elif self.leader:
            self.runtime.send(self.leader, Raft.on_read_index, request, callback)

    def on_read_index(
        self, sender: int, request: int, callback: Callable[[int, int], None]
    ) -> None:
        """Handle a follower's MsgReadIndex.  Only a leader replies."""

        def answer(index: int) -> None:
            self.runtime.send(sender, Raft.on_read_reply, request, index, callback)

        if self.leadership is not None:
            self.leadership.read_index(answer)

    def on_read_reply(
        self, _sender: int, request: int, index: int, callback: Callable[[int, int], None]
    ) -> None:
        """Handle the leader's reply to `read_index`."""
        callback(request, index)
