"""The ZooKeeper ensemble, modelled as one server with znodes, sessions and connections.

A session's requests run in order, and none from an old connection runs after a reconnect.  A write
whose connection breaks may or may not be applied.  A session that is silent for its timeout expires
with its ephemeral znodes, but not while the servers are down.  Faults set `write_fault` and
`stall_seconds`, or call the methods under "Faults".
"""

from collections.abc import Callable
from random import Random
from typing import Any

from attrs import define, field, frozen

from etcdmesos.errors import EtcdMesosError
from etcdmesos.simulation.engine.channel import ChannelEnd
from etcdmesos.simulation.engine.network import CallFailure, Exchange, Network

ADDRESS = ("zookeeper", 2181)
EXPIRED = "the session has expired"
"""The response to a Connect whose session no longer exists."""
WRITE_SECONDS = (0.001, 0.004)
"""The range of the time until a write is durable on a quorum of the servers."""


# Requests and responses


@frozen
class Stat:
    """A znode's state without its data."""

    version: int
    owner: int
    """The session that owns this ephemeral znode, or 0 for a persistent one."""
    created: int = 0
    """A creation counter, which distinguishes successive znodes at the same path."""


@frozen
class Znode:
    """A znode as it is stored, and the answer to Get."""

    data: bytes
    stat: Stat


class Refusal(EtcdMesosError):
    """ZooKeeper rejected the request and changed nothing."""


class NoNode(Refusal):
    """There is no such znode, or no parent for it."""


class NodeExists(Refusal):
    """The znode already exists."""


class BadVersion(Refusal):
    """The znode's version is not the expected one."""


@frozen
class Exists:
    """A request for a znode's Stat, which is None if the znode does not exist."""

    path: str


@frozen
class Get:
    """A request for a Znode.  It may fail with NoNode."""

    path: str


@frozen
class Children:
    """A request for the sorted child names, which also sets a watch.  It may fail with NoNode."""

    path: str


@frozen
class Sync:
    """A request after which reads see all earlier writes."""


@frozen
class Create:
    """A write that creates a znode and returns its path.  `sequence` appends ten digits to it."""

    path: str
    data: bytes = b""
    ephemeral: bool = False
    sequence: bool = False
    with_stat: bool = False
    """Whether to return the Stat instead of the path."""


@frozen
class SetData:
    """A write that replaces a znode's data at `version`, and returns the new Stat."""

    path: str
    data: bytes
    version: int


@frozen
class Delete:
    """A write that deletes a znode at `version`, and returns None."""

    path: str
    version: int


Write = Create | SetData | Delete


@frozen
class Transaction:
    """An atomic group of writes.  It returns a tuple of their results, or the first error."""

    writes: tuple[Write, ...]
    precondition: tuple[str, Stat] | None = None
    """This znode must be in this state.  A real store ensures that with two more requests."""


Request = Exists | Get | Children | Sync | Transaction


# The znodes

SEQUENCE_DIGITS = 10


def parent_of(path: str) -> str:
    """Return the parent's path.  The root's path is ""."""
    return path.rpartition("/")[0]


@define
class Tree:
    """All znodes by path, starting with only the root."""

    znodes: dict[str, Znode] = field(factory=lambda: {"": Znode(b"", Stat(0, 0))})
    _next_sequence: dict[str, int] = field(factory=dict)
    """The number of children ever created under each path, which is its next sequence number."""

    def execute(self, request: Request, session: int) -> Any:
        """Execute a session's request and return the result.  Raises Refusal."""
        if isinstance(request, Transaction):
            return self._run_transaction(request, session)
        if isinstance(request, Sync):
            return None
        znode = self.znodes.get(request.path)
        if isinstance(request, Exists):
            return None if znode is None else znode.stat
        if znode is None:
            raise NoNode(request.path)
        if isinstance(request, Children):
            return self.children(request.path)
        assert isinstance(request, Get)
        return znode

    def children(self, path: str) -> tuple[str, ...]:
        """Return the names of a znode's children, sorted."""
        return tuple(
            sorted(p.rpartition("/")[2] for p in self.znodes if p and parent_of(p) == path)
        )

    def owned_by(self, session: int) -> tuple[str, ...]:
        """Return the paths of a session's ephemeral znodes."""
        return tuple(path for path, znode in self.znodes.items() if znode.stat.owner == session)

    def remove(self, path: str) -> None:
        """Delete a znode regardless of its version."""
        del self.znodes[path]

    def _run_transaction(self, transaction: Transaction, session: int) -> tuple[Any, ...]:
        """Apply all of the writes or none.  The `precondition` znode, if any, must be unchanged."""
        if transaction.precondition is not None:
            path, stat = transaction.precondition
            if self.execute(Exists(path), session) != stat:
                raise BadVersion(path)
        old_znodes, old_sequences = dict(self.znodes), dict(self._next_sequence)
        try:
            return tuple(self._write(write, session) for write in transaction.writes)
        except NoNode, NodeExists, BadVersion:
            self.znodes, self._next_sequence = old_znodes, old_sequences
            raise

    def _write(self, write: Write, session: int) -> Any:
        """Apply one write.  Return the created path, the new stat, or None for a deletion."""
        if isinstance(write, Create):
            path = self._create(write, session)
            return self.znodes[path].stat if write.with_stat else path
        znode = self.znodes.get(write.path)
        if znode is None:
            raise NoNode(write.path)
        if znode.stat.version != write.version:
            raise BadVersion(write.path)
        if isinstance(write, Delete):
            self.remove(write.path)
            return None
        assert isinstance(write, SetData)
        stat = Stat(znode.stat.version + 1, znode.stat.owner, znode.stat.created)
        self.znodes[write.path] = Znode(write.data, stat)
        return stat

    def _create(self, write: Create, session: int) -> str:
        parent = parent_of(write.path)
        if parent not in self.znodes:
            raise NoNode(parent)
        number = self._next_sequence.get(parent, 0)
        path = f"{write.path}{number:0{SEQUENCE_DIGITS}}" if write.sequence else write.path
        if path in self.znodes:
            raise NodeExists(path)
        self._next_sequence[parent] = number + 1
        self.znodes[path] = Znode(write.data, Stat(0, session if write.ephemeral else 0, number))
        return path


# The servers


@frozen
class Connect:
    """A request to resume `session`, or to start a new session if that is 0."""

    session: int
    client: int
    """The number that identifies the client's process."""
    timeout: float
    end: ChannelEnd
    """The server's end of the connection."""
    on_children_changed: Callable[[], None]
    """The client's callback for a change of the children that it watches."""


@define(eq=False)
class _Session:
    number: int
    client: int
    timeout: float
    connection: ChannelEnd
    on_children_changed: Callable[[], None]
    last_heard_at: float
    busy_until: float = 0.0


@define(eq=False)
class ZooKeeper:
    """The whole ensemble."""

    network: Network
    random: Random
    on_written: Callable[[int, str, bytes | None], None]
    """The callback for every durable write.  It gets the client, the path and the new data."""
    write_fault: Callable[[], tuple[bool, bool]] | None = None
    """A function that draws (applied, answered) per write.  Unless both, the connection breaks."""
    stall_seconds: float = 0.0
    """The extra seconds that every request takes."""
    available: bool = True
    tree: Tree = field(factory=Tree)
    _sessions: dict[int, _Session] = field(factory=dict)
    _last_session_id: int = 0
    _child_watches: dict[str, dict[int, None]] = field(factory=dict)
    """The sessions that watch each path's children."""

    def __attrs_post_init__(self) -> None:
        endpoint, port = ADDRESS
        self.network.add_endpoint(endpoint)
        self.network.listen(endpoint, port, self)

    # Faults

    def stop_servers(self) -> None:
        """Make the ensemble unavailable, and close all connections."""
        self.available = False
        for session in self._sessions.values():
            session.connection.close()

    def start_servers(self) -> None:
        """Make the ensemble available, and give every session a full timeout to reconnect."""
        self.available = True
        for session in self._sessions.values():
            session.last_heard_at = self.network.clock.now

    def expire_sessions_of(self, client: int) -> None:
        """Expire a client's sessions now, as if the servers' clocks ran faster than its own."""
        for session in tuple(self._sessions.values()):
            if session.client == client:
                self._expire(session)

    def expire_all_sessions(self) -> None:
        """Expire all sessions, as when the servers restart from other data."""
        for session in tuple(self._sessions.values()):
            self._expire(session)

    # Connections

    def receive(self, request: Connect, exchange: Exchange) -> None:
        """Accept a connection, and start or resume its session."""
        if not self.available:
            exchange.reply(CallFailure.REFUSED)
            return
        session = self._sessions.get(request.session)
        if request.session and session is None:
            exchange.reply(EXPIRED)
            return
        now = self.network.clock.now
        if session is None:
            self._last_session_id += 1
            session = _Session(
                self._last_session_id,
                request.client,
                request.timeout,
                request.end,
                request.on_children_changed,
                now,
            )
            self._sessions[session.number] = session
            self.network.clock.call_after(request.timeout, self._expire_if_silent, session)
        elif session.connection is not request.end:
            session.connection.close()
        session.connection = request.end
        session.on_children_changed = request.on_children_changed
        session.last_heard_at = now
        exchange.reply(session.number)

    def handle_request(
        self, session_id: int, connection: ChannelEnd, request: Request, done: Callable[[Any], None]
    ) -> None:
        """Queue a request behind the session's earlier ones.  `done` is called at the client."""
        session = self._connected_session(session_id, connection)
        if session is None:
            return
        now = self.network.clock.now
        session.last_heard_at = now
        seconds = self.stall_seconds
        if isinstance(request, Transaction):
            minimum, maximum = WRITE_SECONDS
            seconds += minimum + (maximum - minimum) * self.random.random()
        session.busy_until = max(session.busy_until, now + seconds)
        self.network.clock.call_at(
            session.busy_until, self._carry_out, session_id, connection, request, done
        )

    def end_session(self, session_id: int, connection: ChannelEnd) -> None:
        """Close a session at its client's request."""
        session = self._connected_session(session_id, connection)
        if session is not None:
            self._expire(session)

    def _connected_session(self, session_id: int, connection: ChannelEnd) -> _Session | None:
        """Return the session if `connection` is its open connection and the servers are up."""
        session = self._sessions.get(session_id)
        connected = (
            session is not None and session.connection is connection and not connection.closed
        )
        return session if connected and self.available else None

    def _expire_if_silent(self, session: _Session) -> None:
        """Expire a session that has been silent for its timeout, or check again later."""
        if session.number not in self._sessions:
            return
        clock = self.network.clock
        due = session.last_heard_at + session.timeout
        if due > clock.now or not self.available:
            clock.call_at(
                max(due, clock.now + session.timeout / 2), self._expire_if_silent, session
            )
        # A session without ephemeral znodes may stay, because other clients cannot see it.
        elif self.tree.owned_by(session.number):
            self._expire(session)
        else:
            clock.call_after(session.timeout, self._expire_if_silent, session)

    def _expire(self, session: _Session) -> None:
        del self._sessions[session.number]
        session.connection.close()
        for path in self.tree.owned_by(session.number):
            self.tree.remove(path)
            self._fire_child_watches(parent_of(path))

    # Requests

    def _carry_out(
        self, session_id: int, connection: ChannelEnd, request: Request, done: Callable[[Any], None]
    ) -> None:
        """Execute a request and respond.

        An injected `write_fault` may lose a write or its response, which closes the connection.
        """
        session = self._connected_session(session_id, connection)
        if session is None:
            return
        carried_out = answered = True
        if isinstance(request, Transaction) and self.write_fault is not None:
            carried_out, answered = self.write_fault()
        answer = self._execute(session, request) if carried_out else None
        if carried_out and answered:
            connection.send(done, answer)
        else:
            connection.close()

    def _execute(self, session: _Session, request: Request) -> Any:
        """Execute a request, set or fire watches, and return the result or the Refusal."""
        try:
            answer = self.tree.execute(request, session.number)
        except Refusal as refusal:
            return refusal
        if isinstance(request, Children):
            # Listing children always sets a watch.  The dict serves as an ordered set.
            self._child_watches.setdefault(request.path, {})[session.number] = None
        elif isinstance(request, Transaction):
            for write, result in zip(request.writes, answer, strict=True):
                # A creation may return its actual path, which can end in a sequence number.
                path = result if isinstance(result, str) else write.path
                znode = self.tree.znodes.get(path)
                if not isinstance(write, SetData):
                    self._fire_child_watches(parent_of(path))
                self.on_written(session.client, path, None if znode is None else znode.data)
        return answer

    def _fire_child_watches(self, path: str) -> None:
        """Notify the sessions that watch the children of `path`.  A watch fires only once."""
        for session_id in self._child_watches.pop(path, ()):
            session = self._sessions.get(session_id)
            if session is not None:
                session.connection.send(session.on_children_changed)
