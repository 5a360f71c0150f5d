"""etcd's client API: the checks on each request, and the raft operations that serve it.

A member serves no client until it has published itself through raft.  Earlier requests are served
then, if their clients still wait.  Membership changes are in `members.Reconfiguration`.
"""

from collections.abc import Callable
from functools import partial
from typing import Any, NamedTuple

from attrs import evolve

from etcdmesos.etcd.hashes import DataHash
from etcdmesos.etcd.members import Alarm, MemberHealth
from etcdmesos.simulation.engine.clock import Timer
from etcdmesos.simulation.engine.network import Exchange, Listener, address_of
from etcdmesos.simulation.simulated.etcd import members
from etcdmesos.simulation.simulated.etcd.data_directory import Snapshot
from etcdmesos.simulation.simulated.etcd.log import Entry, Kind
from etcdmesos.simulation.simulated.etcd.members import Reconfiguration, hex_id
from etcdmesos.simulation.simulated.etcd.state import NOSPACE
lazy from etcdmesos.simulation.simulated.etcd.process import EtcdProcess

REQUEST_SECONDS = 7.0
"""etcd's own request timeout: 5 s plus two election timeouts."""
_STATUS_SECONDS = 1.5
"""A probe waits this long for Status, and then reads the pages that need no database."""
_SNAPSHOT_BYTES_PER_SECOND = 200e6
_HTTP_PAGE_CALLS = ("told_health", "told_list", "healthy")
_PEER_URL_CALLS = ("told_health", "told_list")
"""The calls that use the peer URL, at least in part."""
_CALLS_WITHOUT_DATABASE = ("status", "told_health", "told_list", "move_leader")
"""The calls that are handled while the database is locked.  Status then waits for it briefly."""
_OPEN_CALLS_IN_OLD_VERSIONS = ("status", "progress", "list_members")


class Request(NamedTuple):
    """A client's request: the name of a call and its arguments."""

    call: str
    arguments: tuple[Any, ...] = ()
    user: bool = False
    """Whether the client is logged in as a user with the root role."""
    certificate: bool = True
    """Whether the client has a certificate that the peer URL accepts."""

    @property
    def is_serializable_get(self) -> bool:
        """Whether this is a local read.  A get's arguments are (key, serializable)."""
        return self.call == "get" and bool(self.arguments[1])


class _BlockedProposal(NamedTuple):
    """A proposal that waits for a leader."""

    kind: Kind
    data: Any
    request: int
    deadline: float


class _PeerPort:
    """A listener that only occupies the peer port.  Raft messages travel over `Links`."""

    def receive(self, request: Any, exchange: Exchange) -> None:
        """Ignore the request."""


class Server:
    """One process's client port."""

    def __init__(self, process: EtcdProcess) -> None:
        self._process = process
        self._reconfiguration = Reconfiguration(process, self)
        self._open_exchanges: dict[Exchange, None] = {}
        self._requests_before_ready: list[tuple[Request, Exchange]] = []
        # Proposals that wait for a leader.
        self._blocked: list[_BlockedProposal] = []
        # By request ID, the callback for when the proposal is applied.
        self._waiters: dict[int, Callable[[Any], None]] = {}
        self._reads_awaiting_index: dict[int, Callable[[Any], None]] = {}
        self._reads_awaiting_apply: list[tuple[int, Callable[[Any], None]]] = []
        self._leader = 0
        self._committing = False
        """The database waits for a slow disk, which blocks Status."""
        self.load_delay = 0.0
        """The seconds for which a request waits behind a heavy client's.  Raft does not wait."""
        self.locked_until = 0.0
        """The time at which the last lock on the database ends."""
        self._after_unlock: list[Callable[[], None]] = []
        self._peer_port = _PeerPort()
        self._handlers: dict[str, Callable[..., None]] = {
            "status": self._status,
            "put": self._put,
            "get": self._get,
            # A client tests whether raft makes progress by committing a no-op LeaseRevoke.
            "progress": self._revoke_unknown_lease,
            "list_members": self._list_members,
            "add_member": self._reconfiguration.add,
            "promote": self._reconfiguration.promote,
            "remove_member": self._reconfiguration.remove,
            "snapshot": self._snapshot,
            "hash": self._hash,
            "move_leader": self._move_leader,
            "alarms": self._alarms,
            "arm": self._activate_alarm,
            "disarm": self._disarm,
            "switch_users": self._set_auth_enabled,  # AuthEnable or AuthDisable
            # These two stand for what etcd's HTTP pages tell a client that cannot log in.
            "told_health": self._status_without_login,
            "told_list": self._list_members_without_login,
            "healthy": self._health_page,
        }

    def listener_at(self, url: str) -> Listener:
        """Return the listener for the process's client URL or peer URL."""
        return self if url == self._process.options.client_url else self._peer_port

    # Requests and responses

    def receive(self, request: Request, exchange: Exchange) -> None:
        """Receive a client's request, and handle it as soon as the process runs."""
        self._open_exchanges[exchange] = None
        if self.load_delay:
            self._process.call_after(self.load_delay, self._accept, request, exchange)
        else:
            self._process.run_or_defer(self._accept, (request, exchange))

    def _accept(self, request: Request, exchange: Exchange) -> None:
        """Serve a client's request, or queue it until this member is ready."""
        # A client that hung up while the process was paused may be served nevertheless.
        if not exchange.is_open and self._process.random.random() < 0.5:
            self._open_exchanges.pop(exchange, None)
        elif not self._process.ready:
            self._requests_before_ready.append((request, exchange))
        else:
            self._dispatch(request, exchange)

    def serve_waiting_requests(self) -> None:
        """Serve the requests that arrived before this member was ready."""
        early, self._requests_before_ready = self._requests_before_ready, []
        for request, exchange in early:
            if exchange.is_open:
                self._dispatch(request, exchange)

    def _dispatch(self, request: Request, exchange: Exchange) -> None:
        """Check that this member may serve `request`, start its timeout, and call its handler."""
        state = self._process.raft.state
        if self._process.member_id in state.learners and not self._learner_serves(request):
            self.answer(exchange, members.NOT_FOR_LEARNERS)
            return
        lacks_login = state.users and not request.user
        if lacks_login and not self._allowed_without_login(request):
            self._deny_access(request, exchange)
            return
        client_waits_longer = exchange.deadline - self._process.clock.now > REQUEST_SECONDS
        if client_waits_longer and request.call != "hash":
            self._process.call_after(REQUEST_SECONDS, self.answer, exchange, members.TIMED_OUT)
        handle = partial(self._handlers[request.call], exchange, *request.arguments)
        if self._process.raft.database_locked and request.call not in _CALLS_WITHOUT_DATABASE:
            self._after_unlock.append(handle)
        else:
            handle()

    def lock_database(self, seconds: float, done: Callable[[], None]) -> None:
        """Apply no entry and answer no read for `seconds`, then call `done`."""
        if not seconds:
            done()
            return
        self._process.raft.database_locked = True
        self.locked_until = self._process.clock.now + seconds
        self._after_unlock.insert(0, done)
        self._process.world.report_event(self._process, f"locks its database for {seconds:g} s")
        self._process.call_after(seconds, self._unlock_database)

    def _unlock_database(self) -> None:
        """Catch up, and serve the waiting requests until one locks the database again."""
        raft = self._process.raft
        raft.database_locked = False
        raft.apply_committed()
        while self._after_unlock and not raft.database_locked:
            self._after_unlock.pop(0)()

    def _learner_serves(self, request: Request) -> bool:
        """Return whether a learner serves `request`.

        It serves status (with or without a login), serializable gets, and in some versions
        snapshots.
        """
        if request.call == "snapshot":
            return self._process.world.version_of(self._process).learner_gives_snapshots
        is_status = request.call in ("status", "told_health")
        return is_status or request.is_serializable_get

    def _allowed_without_login(self, request: Request) -> bool:
        """Return whether `request` is served without a login while auth is enabled."""
        if request.call in _HTTP_PAGE_CALLS:
            # Plain HTTP status pages need no login, but the peer URL may require a certificate.
            peer_url_closed = (
                self._process.options.peers_have_certificates and not request.certificate
            )
            reachable = not (peer_url_closed and request.call in _PEER_URL_CALLS)
            return reachable and self._process.world.serves_pages_without_login
        needs_login = self._process.world.version_of(self._process).status_needs_login
        return request.call in _OPEN_CALLS_IN_OLD_VERSIONS and not needs_login

    def _deny_access(self, request: Request, exchange: Exchange) -> None:
        """Reject a request that lacks a login."""
        if request.call == "get" and not request.is_serializable_get:
            # A linearizable read checks the user only after it has its read index.
            self.linearizable_read(exchange, lambda: members.NO_USER)
        else:
            self.answer(exchange, members.NO_USER)

    def answer(self, exchange: Exchange, answer: Any) -> None:
        """Answer a client, once."""
        if exchange in self._open_exchanges:
            del self._open_exchanges[exchange]
            exchange.reply(answer)

    def close(self) -> None:
        """Close the ports and reset all open connections, because the process has exited."""
        network, options = self._process.world.network, self._process.options
        for url in (options.peer_url, options.client_url):
            network.unlisten(*address_of(url), self.listener_at(url))
        for exchange in self._open_exchanges:
            exchange.reset()
        self._open_exchanges.clear()

    # Proposals and reads

    def propose(self, kind: Kind, data: Any, *, request: int, deadline: float) -> None:
        """Propose now, or once there is a leader, if that is before the deadline."""
        if not self._process.raft.propose(kind, data, request):
            self._blocked.append(_BlockedProposal(kind, data, request, deadline))

    def propose_and_answer(
        self,
        exchange: Exchange,
        kind: Kind,
        data: Any,
        to_response: Callable[[Any], Any] = lambda result: result,
    ) -> None:
        """Propose an entry, and answer with `to_response(result)` once it is applied here."""
        deadline = min(exchange.deadline, self._process.clock.now + REQUEST_SECONDS)
        self.propose_with_callback(
            kind, data, lambda result: self.answer(exchange, to_response(result)), deadline=deadline
        )

    def propose_with_callback(
        self,
        kind: Kind,
        data: Any,
        callback: Callable[[Any], None],
        *,
        deadline: float | None = None,
    ) -> None:
        """Propose an entry, and call `callback(result)` once it is applied here."""
        request = self._process.world.next_request_id()
        self._waiters[request] = callback
        if deadline is None:
            deadline = self._process.clock.now + REQUEST_SECONDS
        self.propose(kind, data, request=request, deadline=deadline)

    def promote_for_peer(self, learner_id: int, callback: Callable[[Any], None]) -> None:
        """Handle a promotion that a follower has forwarded."""
        self._reconfiguration.promote_for_peer(learner_id, callback)

    def on_applied(self, entry: Entry, result: Any) -> None:
        """Answer the proposal and the reads that were waiting for `entry` to be applied."""
        disk = self._process.host.disk
        # On a very slow disk, the database's commit blocks Status until its fsync is done.
        if entry.kind is Kind.PUT and disk.delay >= _STATUS_SECONDS and not self._committing:
            self._committing = True
            disk.sync(0.0, setattr, self, "_committing", False)
        if entry.request:
            waiter = self._waiters.pop(entry.request, None)
            if waiter is not None:
                waiter(result)
        if self._reads_awaiting_apply:
            self._release_applied_reads()

    def _release_applied_reads(self) -> None:
        """Continue the reads whose read index has been applied.  The others keep waiting."""
        applied = self._process.raft.state.applied
        waiting_reads, self._reads_awaiting_apply = self._reads_awaiting_apply, []
        for index, callback in waiting_reads:
            if index <= applied:
                callback(None)
            else:
                self._reads_awaiting_apply.append((index, callback))

    def linearizable_read(self, exchange: Exchange, get_response: Callable[[], Any]) -> None:
        """Answer with `get_response()` once this member has applied the current read index."""
        request = self._process.world.next_request_id()

        def ready(refusal: Any) -> None:
            self.answer(exchange, refusal if refusal is not None else get_response())

        self._reads_awaiting_index[request] = ready
        self._process.raft.read_index(request, self._on_read_index)

    def _on_read_index(self, request: int, index: int) -> None:
        """Finish a read now, or once `index` has been applied."""
        finish_read = self._reads_awaiting_index.pop(request, None)
        if finish_read is None:
            return
        if index <= self._process.raft.state.applied:
            finish_read(None)
        else:
            self._reads_awaiting_apply.append((index, finish_read))

    def check_leader_change(self) -> None:
        """If raft has a new leader, fail the pending reads and retry the blocked proposals."""
        leader = self._process.raft.leader
        if leader == self._leader:
            return
        self._leader = leader
        if leader:
            # Later, not from inside raft's own change of state.
            self._process.call_after(0.0, self._fail_reads_and_retry_proposals)

    def _fail_reads_and_retry_proposals(self) -> None:
        """After a leader change, fail reads that await a read index, and retry held proposals."""
        reads, self._reads_awaiting_index = self._reads_awaiting_index, {}
        for finish_read in reads.values():
            finish_read(members.LEADER_CHANGED)
        blocked, self._blocked = self._blocked, []
        for proposal in blocked:
            if proposal.deadline > self._process.clock.now:
                self.propose(
                    proposal.kind,
                    proposal.data,
                    request=proposal.request,
                    deadline=proposal.deadline,
                )

    # Calls

    def _status(self, exchange: Exchange) -> None:
        """Handle Status.  It is delayed while a slow disk or a lock blocks the database."""
        if self._process.raft.database_locked:
            self._after_unlock.append(partial(self._status, exchange))
        if self._database_blocked:
            self._process.call_after(_STATUS_SECONDS, self._late_status, exchange)
        else:
            self.answer(exchange, self._health())

    def _late_status(self, exchange: Exchange) -> None:
        """Answer a Status call that the database delayed, and report whether it still blocks."""
        health = self._health()
        if self._database_blocked:
            # The real client then falls back to etcd's metrics, which have no alarms or errors.
            health = evolve(health, alarms=(), errors=(), database_blocked=True)
        self.answer(exchange, health)

    @property
    def _database_blocked(self) -> bool:
        return self._committing or self._process.raft.database_locked

    @property
    def _db_size(self) -> int:
        return self._process.raft.state.db_size + self._process.world.bulk_data.size

    @property
    def process(self) -> EtcdProcess:
        """Return the process that listens here."""
        return self._process

    def _status_without_login(self, exchange: Exchange) -> None:
        """Answer with the status that etcd's HTTP pages show, which omit alarms and errors."""
        self.answer(exchange, evolve(self._health(), alarms=(), errors=()))

    def _health(self) -> MemberHealth:
        process, raft = self._process, self._process.raft
        state = raft.state
        alarms = sorted(Alarm(hex_id(member), kind) for member, kind in state.alarms)
        return MemberHealth(
            cluster_id=hex_id(process.cluster_id),
            member_id=hex_id(process.member_id),
            version=process.world.version_of(process).text,
            leader=hex_id(raft.leader) if raft.leader else "",
            term=state.applied_term,
            commit_index=raft.commit,
            applied_index=state.applied,
            revision=state.revision,
            db_size=self._db_size,
            db_size_in_use=self._db_size,
            learner=process.member_id in state.learners,
            alarms=tuple(alarms),
            errors=() if raft.leader else ("etcdserver: no leader",),
        )

    def _health_page(self, exchange: Exchange) -> None:
        """Serve /health, which fails if an alarm is active and needs a quorum."""
        alarms = self._process.raft.state.alarms
        self.linearizable_read(exchange, lambda: members.HEALTH_CHECK_FAILED if alarms else None)

    def _put(self, exchange: Exchange, key: str, size: int) -> None:
        """Handle Put.  A write that exceeds the quota fails and raises the NOSPACE alarm."""
        if self._db_size + size > self._process.options.quota_bytes:
            alarm = ("activate", self._process.member_id, NOSPACE)
            self.propose_and_answer(exchange, Kind.ALARM, alarm, lambda _: members.NO_SPACE)
        else:
            self.propose_and_answer(exchange, Kind.PUT, (key, size))

    def _get(self, exchange: Exchange, key: str, serializable: bool) -> None:
        if serializable:
            self.answer(exchange, self._revision_of(key))
        else:
            self.linearizable_read(exchange, lambda: self._revision_of(key))

    def _revision_of(self, key: str) -> int:
        """Return the revision of `key`, or 0.

        Reads also work under the CORRUPT alarm (seen on 3.4.23 and 3.5.30).
        """
        return self._process.raft.state.keys.get(key, 0)

    def _revoke_unknown_lease(self, exchange: Exchange) -> None:
        """Handle a no-op LeaseRevoke, which clients send to prove that a quorum can commit."""
        self.propose_and_answer(exchange, Kind.REVOKE, None)

    def _list_members(self, exchange: Exchange, linearizable: bool) -> None:
        if (
            linearizable
            and self._process.world.version_of(self._process).lists_members_linearizably
        ):
            self.linearizable_read(exchange, self._cluster_id_and_members)
        else:
            self.answer(exchange, self._cluster_id_and_members())

    def _list_members_without_login(self, exchange: Exchange) -> None:
        self.answer(exchange, self._cluster_id_and_members())

    def _cluster_id_and_members(self) -> Any:
        return self._process.cluster_id, self._process.raft.state.member_list()

    def _snapshot(self, exchange: Exchange) -> None:
        process, state = self._process, self._process.raft.state
        snapshot = Snapshot(state.copy(), process.member_id, process.cluster_id)
        seconds = state.db_size / _SNAPSHOT_BYTES_PER_SECOND
        process.call_after(seconds, self.answer, exchange, snapshot)

    def _hash(self, exchange: Exchange, revision: int) -> None:
        """Handle HashKV up to `revision` (0 for the newest).  It locks the database."""
        state = self._process.raft.state
        revision = revision or state.revision
        if revision > state.revision:
            self.answer(exchange, members.FUTURE_REVISION)
            return
        data_hash = DataHash(revision=revision, compact_revision=0, value=state.hash_at(revision))
        respond = partial(self.answer, exchange, (hex_id(self._process.cluster_id), data_hash))
        self.lock_database(self._process.world.bulk_data.hash_seconds, respond)

    def _move_leader(self, exchange: Exchange, transferee: int) -> None:
        process, raft = self._process, self._process.raft
        if raft.leadership is None:
            self.answer(exchange, members.NOT_LEADER)
        elif transferee not in raft.state.voters:
            self.answer(exchange, members.BAD_TRANSFEREE)
        elif transferee == process.member_id:
            self.answer(exchange, None)
        else:
            raft.leadership.transfer_to(transferee)
            self._wait_for_leader(exchange, transferee, process.clock.now + REQUEST_SECONDS)

    def _wait_for_leader(
        self, exchange: Exchange, transferee: int, deadline: float
    ) -> Timer | None:
        """Answer MoveLeader once `transferee` leads, or with a timeout at `deadline`."""
        process = self._process
        if process.raft.leader == transferee:
            self.answer(exchange, None)
            return None
        if process.clock.now >= deadline:
            self.answer(exchange, members.TIMED_OUT_IN_TRANSFER)
            return None
        interval = process.options.timing.heartbeat
        return process.call_after(interval, self._wait_for_leader, exchange, transferee, deadline)

    def _set_auth_enabled(self, exchange: Exchange, on: bool) -> None:
        self.propose_and_answer(exchange, Kind.USERS, on)

    def _alarms(self, exchange: Exchange) -> None:
        self.propose_and_answer(exchange, Kind.ALARM, ("list", 0, ""))

    def _activate_alarm(self, exchange: Exchange, member: int, alarm: str) -> None:
        """Handle a request to activate `alarm` for `member`."""
        self.propose_and_answer(exchange, Kind.ALARM, ("activate", member, alarm))

    def _disarm(self, exchange: Exchange, member: int, alarm: str) -> None:
        self.propose_and_answer(exchange, Kind.ALARM, ("deactivate", member, alarm))

    def raise_alarm(self, alarm: str, member_id: int | None = None) -> None:
        """Propose an alarm for `member_id` (default: this member), as etcd's checks would."""
        data = ("activate", self._process.member_id if member_id is None else member_id, alarm)
        deadline = self._process.clock.now + REQUEST_SECONDS
        self.propose(Kind.ALARM, data, request=0, deadline=deadline)
