"""The scheduler's record store and election on the simulated ZooKeeper.

As in `adapters.stores.zookeeper`, each save is a compare-and-set on the znode's version.  The
framework ID has no znode of its own here.
"""

from collections.abc import Callable
from typing import Any

from attrs import define, field

from etcdmesos.cluster import election as rules
from etcdmesos.cluster.state.codec import decode, encode
from etcdmesos.cluster.state.record import Record
from etcdmesos.errors import EtcdMesosError, SaveConflict, SaveUnknown, StoreError, StoreUnavailable
from etcdmesos.simulation.engine.clock import ProcessClock, Timer
from etcdmesos.simulation.simulated.zookeeper.client import (
    AnswerLost,
    Call,
    Client,
    NotConnected,
    Steps,
)
from etcdmesos.simulation.simulated.zookeeper.service import (
    BadVersion,
    Children,
    Create,
    Delete,
    Exists,
    Get,
    NodeExists,
    NoNode,
    Request,
    SetData,
    Stat,
    Sync,
    Transaction,
    Write,
    Znode,
)
from etcdmesos.statemachine.ports import Post
from etcdmesos.statemachine.step import Event


@define(eq=False)
class ZooKeeperRecord:
    """An ErasableStore (`core_host`) on the znode `path`, whose parent must exist."""

    _client: Client
    _path: str
    _seen: Stat | None = None
    """The Stat of the record last read or written, or None if there is none."""
    _archivable_stat: Stat | None = None
    """The Stat of the data last read or written, even if undecodable.  Only it may be archived."""
    _closed: bool = False

    def load(self, done: Callable[[Record | StoreError | None], None]) -> None:
        """Read the current record, waiting for a connection if necessary."""
        self._run(self._load(), done)

    def save(self, record: Record, done: Callable[[StoreError | None], None]) -> None:
        """Save the scheduler's record, unless its znode has changed since this store saw it."""
        self._run(self._save(encode(record)), done)

    def delete(self, done: Callable[[StoreError | None], None]) -> None:
        """Delete the scheduler's record, unless its znode has changed since this store saw it."""
        self._run(self._delete(), done)

    def put_aside(self, done: Callable[[str | StoreError], None]) -> None:
        """Archive the record by moving it to a new znode, and pass that znode's path to `done`."""
        self._run(self._put_aside(), done)

    def close(self) -> None:
        """Close the store and its session, as on a clean exit."""
        self._closed = True
        self._client.close()

    def abandon(self) -> None:
        """Close the store but not its session, as when the process is killed."""
        self._closed = True
        self._client.abandon()

    def _run[T](self, steps: Steps[T], done: Callable[[Any], None]) -> None:
        if self._closed:
            done(StoreUnavailable("the record store is closed"))
        else:
            self._client.run(steps, done)

    def _load(self) -> Steps[Record | None]:
        """Read the record, or return None if there is none."""
        wait = self._client.request_timeout
        try:
            # Without the sync the server that we are connected to may be behind.
            yield self._call(Sync(), wait)
            znode: Znode = yield self._call(Get(self._path))
        except NoNode:
            self._seen = None
            return None
        except (AnswerLost, NotConnected) as error:
            raise StoreUnavailable(f"cannot read {self._path}: {error}") from error
        # Set this before decoding, so that an unreadable record can still be archived.
        self._archivable_stat = znode.stat
        record = decode(znode.data)
        self._seen = znode.stat
        return record

    def _save(self, data: bytes) -> Steps[None]:
        """Create the record's znode, or overwrite it at the version last seen."""
        seen = self._seen
        create = Create(self._path, data, with_stat=True)
        write = create if seen is None else SetData(self._path, data, seen.version)
        (stat,) = yield from self._commit(seen, write)
        self._seen = self._archivable_stat = stat

    def _delete(self) -> Steps[None]:
        """Delete the record's znode.  Raises SaveConflict if another process has written it."""
        seen = self._seen
        if seen is None:
            if (yield from self._read_before_write(Exists(self._path))) is not None:
                raise SaveConflict(f"{self._path} is another's")
            return
        yield from self._commit(seen, Delete(self._path, seen.version))
        self._seen = None

    def _put_aside(self) -> Steps[str]:
        """Archive the record: move it atomically to a sequential znode, and return that path."""
        yield from self._read_before_write(Sync())
        znode = yield from self._read_before_write(Get(self._path))
        # Fail if the znode has changed since we last loaded or saved it, if we ever did.
        expected_stat = self._archivable_stat or znode.stat
        archive_path, _ = yield from self._commit(
            expected_stat,
            Create(f"{self._path}-", znode.data, sequence=True),
            Delete(self._path, znode.stat.version),
        )
        self._seen = None  # there is no record now, so the next save creates the znode
        return str(archive_path)

    def _read_before_write(self, request: Request) -> Steps[Any]:
        """Run a read that precedes a write.  A failure here leaves the record unchanged."""
        try:
            return (yield self._call(request))
        except (AnswerLost, NotConnected, NoNode) as error:
            raise StoreUnavailable(f"cannot write {self._path}: {error}") from error

    def _commit(self, seen: Stat | None, *writes: Write) -> Steps[tuple[Any, ...]]:
        """Apply `writes` atomically if the record's znode is still at `seen`."""
        pinned = None if seen is None else (self._path, seen)
        try:
            answers: tuple[Any, ...] = yield self._call(Transaction(writes, pinned))
        except AnswerLost as error:
            raise SaveUnknown(f"{self._path} may or may not have been written: {error}") from error
        except NotConnected as error:
            raise StoreUnavailable(f"cannot write {self._path}: {error}") from error
        except (BadVersion, NodeExists, NoNode) as error:
            raise SaveConflict(
                f"{self._path} was changed by another process: it has to be read again"
            ) from error
        return answers

    def _call(self, request: Request, wait: float = 0.0) -> Call:
        """Wrap `request` in a Call that waits up to `wait` seconds for a connection."""
        return Call(request, self._client.request_timeout, wait)


# A simulated scheduler's part in the election; the rules are those of `cluster/election.py`.


@define(eq=False)
class Election:
    """A scheduler's participation in the election, from `start` until its process exits."""

    _client: Client
    _clock: ProcessClock
    _path: str
    """The parent of the election znodes, which must exist."""
    _name: str
    """The contender's name, which is unique to this process."""
    _post: Post[Event]
    _rules: rules.Election = field(init=False)
    _polling: bool = False
    _poll_again: bool = False
    """Whether the connection or the contenders changed during the current poll."""
    _poll_timer: Timer | None = None

    def __attrs_post_init__(self) -> None:
        self._rules = rules.Election(
            f"{self._name}-",
            lambda: self._client.timeout,
            lambda: self._client.session,
            lambda: self._clock.now,
            self._post,
        )

    def start(self) -> None:
        """Join the schedulers' leader election."""
        self._client.listen(self._wake)
        self._wake()

    def _wake(self) -> None:
        """Poll the schedulers' leader election now, or right after the poll in progress."""
        if self._polling:
            self._poll_again = True
            return
        self._polling = True
        self._poll_again = False
        if self._poll_timer is not None:
            self._poll_timer.cancel()
        self._client.run(self._poll(), self._schedule_next_poll)

    def _schedule_next_poll(self, pause: float | EtcdMesosError) -> None:
        """Poll the leader election again after `pause`, or at once if it changed meanwhile."""
        assert isinstance(pause, float)
        self._polling = False
        self._poll_timer = self._clock.call_after(0.0 if self._poll_again else pause, self._wake)

    def _poll(self) -> Steps[float]:
        """Run one round of the schedulers' leader election; return the seconds until the next."""
        # The real election code is a generator of requests.  Send it each result or error.
        poll = self._rules.poll()
        try:
            request = next(poll)
            while True:
                try:
                    answer = yield from self._execute(request)
                except EtcdMesosError as error:
                    request = poll.throw(error)
                else:
                    request = poll.send(answer)
        except StopIteration as end:
            pause: float = end.value
            return pause

    def _execute(self, request: rules.ElectionRequest) -> Steps[Any]:
        """Carry out a ZooKeeper request of the schedulers' leader election; return its result."""
        match request:
            case rules.ListContenders(seconds=seconds):
                return (yield Call(Children(self._path), seconds))
            case rules.ReadSession(name=name, seconds=seconds):
                stat = yield Call(Exists(f"{self._path}/{name}"), seconds)
                return None if stat is None else stat.owner
            case rules.ReadSchedulerName(name=name, seconds=seconds):
                try:
                    znode = yield Call(Get(f"{self._path}/{name}"), seconds)
                except NoNode:
                    return None
                return znode.data.decode()
            case rules.JoinQueue():
                prefix = f"{self._path}/{self._name}-"
                create = Create(prefix, self._name.encode(), ephemeral=True, sequence=True)
                yield Call(Transaction((create,)), self._client.request_timeout)
                return None
