"""The record in ZooKeeper: `-zk-framework-persist=zk://h1:2181,h2:2181,h3:2181/path`.

    /path/<framework name>/record         the record, as JSON
    /path/<framework name>/record/pin-…   ephemeral, for the duration of one write
    /path/<framework name>/framework_id   its framework id alone, for operators
    /path/<framework name>/record-<n>     records that were put aside

A save is one compare-and-set on the record's znode version, together with the framework id when
that changed.  kazoo's retry is not used for it: after a lost answer it would find one's own write
and call it a conflict.

A version alone is no fence, because it starts again when the znode is deleted and created again,
and a transaction can compare nothing else.  So a writer first creates a child of the record, its
pin, and then checks that the record's last change is the one that it has seen.  Its transaction
deletes the pin.  No client can delete the record without deleting the pin, and then that
transaction fails.

A write whose answer was lost may linger in kazoo's queue or on its way.  It cannot overtake the
next `load`: requests of one session are carried out in order, and those of a connection that the
session has left are refused.
"""

from __future__ import annotations

import uuid
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from functools import partial
from typing import Any

from kazoo.client import KazooClient, TransactionRequest
from kazoo.exceptions import (
    BadVersionError,
    KazooException,
    NoAuthError,
    NodeExistsError,
    NoNodeError,
    NotEmptyError,
    RolledBackError,
    RuntimeInconsistency,
)
from kazoo.protocol.states import ZnodeStat
from kazoo.security import ACL, Permissions

from etcdmesos.adapters.zookeeper.client import (
    AnswerLost,
    NotConnected,
    ZooKeeperSession,
    forbidden,
    words,
    znode_path,
)
from etcdmesos.adapters.zookeeper.lookout import Lookout
from etcdmesos.cluster.state.codec import decode, encode
from etcdmesos.cluster.state.events import (
    Event,
    LeadershipGained,
    LeadershipLost,
    RecordExposed,
)
from etcdmesos.cluster.state.record import Record
from etcdmesos.errors import (
    BadUsage,
    RecordUnreadable,
    SaveConflict,
    SaveUnknown,
    StoreForbidden,
    StoreUnavailable,
)
from etcdmesos.loggers import get_logger
from etcdmesos.statemachine.ports import Post

log = get_logger(__name__)


RECORD_BYTES_MAX = 1_000_000
"""A server drops the connection at a request of 1 MiB (jute.maxbuffer); some is left for the rest
of the request."""
_NO_SUCH_VERSION = 2**31 - 1


class ZooKeeperStore:
    """An ErasableStore on `/path/<framework_name>/record`; the path is made at the first save.

    Any number of them may share one session.  Every call ends within a few times the
    session's `answer_seconds`.
    """

    def __init__(self, session: ZooKeeperSession, path: str, framework_name: str) -> None:
        """`path` is absolute.  Raises BadUsage for a name that can't be a znode's."""
        if not framework_name or "/" in framework_name:
            raise BadUsage(f"not a valid name for a znode: {framework_name!r}")
        self._session = session
        self._folder = znode_path(f"{path}/{framework_name}", repr(framework_name))
        self._record = f"{self._folder}/record"
        self._framework_id = f"{self._folder}/framework_id"
        self._pin = f"{self._record}/pin-{uuid.uuid4().hex}"
        self._seen: ZnodeStat | None = None
        """The record that this object may replace."""
        self._found: ZnodeStat | None = None
        """What it may archive: the last data that it read or wrote, even if that is unreadable."""
        self._framework_id_seen: str | None = None
        self._closed = False

    def load(self) -> Record | None:
        """The stored record as of the moment of the call, None if there is none.

        Waits for a connection if need be.  Raises StoreUnavailable and RecordUnreadable, both with
        the path.
        """
        self._refuse_if_closed()
        wait = self._session.answer_seconds
        try:
            self._session.catch_up(wait_seconds=wait)
            data, stat = self._session.ask(lambda client: client.get_async(self._record))
        except NoNodeError:
            self._seen = self._framework_id_seen = None
            return None
        except (AnswerLost, NotConnected, KazooException) as error:
            raise _unavailable(f"cannot read {self._record}", error) from error
        self._found = stat
        try:
            record = decode(data)
        except RecordUnreadable as error:
            raise type(error)(f"{self._record} in ZooKeeper: {error}") from error
        self._seen = stat
        return record

    def save(self, record: Record, /) -> None:
        """Replace what this object last saw; a quorum of the servers has it when this returns.

        Raises SaveConflict, SaveUnknown when the answer was lost, or StoreUnavailable: no
        connection (which is not waited for), no permission, larger than 1 MB.
        """
        self._refuse_if_closed()
        data, framework_id = encode(record), record.framework_id.encode()
        if len(data) > RECORD_BYTES_MAX:
            raise StoreUnavailable(
                f"the record has {len(data)} bytes, but ZooKeeper accepts at most "
                f"{RECORD_BYTES_MAX}"
            )
        seen, acl = self._seen, self._session.acl
        if seen is None:
            self._prepare(lambda: self._session.make_path(self._folder))
        id_changed = record.framework_id != self._framework_id_seen
        id_is_there = id_changed and self._is_there(self._framework_id)

        def write(transaction: TransactionRequest) -> None:
            if seen is None:
                # Only a set answers with the znode's state, which the next write compares.
                transaction.create(self._record, acl=acl)
            transaction.set_data(self._record, data, version=seen.version if seen else 0)
            if id_is_there:
                transaction.set_data(self._framework_id, framework_id)
            elif id_changed:
                transaction.create(self._framework_id, framework_id, acl=acl)

        results = self._commit(write)[1:] if seen is None else self._commit_over(seen, write)
        self._seen = self._found = results[0]
        self._framework_id_seen = record.framework_id

    def try_writing(self) -> None:
        """Test the permission to save, and change nothing.  Raises StoreUnavailable, SaveUnknown.

        ZooKeeper checks the operations of a transaction in order, and the last one here must fail.
        """
        parent, exists = self._folder, self._is_there(self._record)
        while parent and not self._is_there(parent):
            parent = parent.rpartition("/")[0]

        def rehearse(transaction: TransactionRequest) -> None:
            transaction.create(f"{parent}/etcd-mesos-check", acl=self._session.acl)
            if exists:
                transaction.set_data(self._record, b"", version=_NO_SUCH_VERSION)
            transaction.check("/", _NO_SUCH_VERSION)

        with suppress(SaveConflict):
            self._commit(rehearse)

    def delete(self) -> None:
        """Remove the record that this object last saw, and the framework id; what others keep in
        the folder stays.  Raises as `save` does."""
        self._refuse_if_closed()
        seen = self._seen
        if seen is None:
            if self._is_there(self._record):
                raise self._conflict()
            return
        id_is_there = self._is_there(self._framework_id)

        def remove(transaction: TransactionRequest) -> None:
            transaction.delete(self._record, version=seen.version)
            if id_is_there:
                transaction.delete(self._framework_id)

        self._commit_over(seen, remove, removes=True)
        self._seen = self._framework_id_seen = None

    def put_aside(self) -> str:
        """Move what is stored to a znode record-<number> beside it, whose path is returned.

        The framework id stays.  Raises SaveUnknown, StoreUnavailable, or SaveConflict if this
        object has seen other data.
        """
        self._refuse_if_closed()
        # A server that is behind would have us move what is not stored any more: a conflict.
        self._prepare(self._session.catch_up)
        data, stat = self._prepare(
            lambda: self._session.ask(lambda client: client.get_async(self._record))
        )
        if self._found is not None and _last_change(stat) != _last_change(self._found):
            raise self._conflict()

        def move(transaction: TransactionRequest) -> None:
            transaction.create(f"{self._record}-", data, acl=self._session.acl, sequence=True)
            transaction.delete(self._record, version=stat.version)

        results = self._commit_over(stat, move, removes=True)
        self._seen = None
        return str(results[0])

    def close(self) -> None:
        """Take no more calls; the session is its owner's to close."""
        self._closed = True

    def _is_there(self, znode: str) -> bool:
        """Raises StoreUnavailable."""
        ask = self._session.ask
        return self._prepare(lambda: ask(lambda client: client.exists_async(znode))) is not None

    def _prepare(self, step: Callable[[], Any]) -> Any:
        """What comes before the write itself: whatever fails here, the record was not touched."""
        try:
            return step()
        except (AnswerLost, NotConnected, KazooException) as error:
            raise self._cannot_write(error) from error

    def _commit_over(
        self, seen: ZnodeStat, fill: Callable[[TransactionRequest], None], *, removes: bool = False
    ) -> list[Any]:
        """Commit a transaction only if the record is still `seen`.  Raises as `save` does."""
        with self._pinned() as own_pins:
            children, stat = self._ask_record(
                lambda client: client.get_children_async(self._record, include_data=True)
            )
            if _last_change(stat) != _last_change(seen):
                if not own_pins:
                    self.try_writing()  # a missing permission is the more useful error
                raise self._conflict()
            # A writer that hangs must not keep the record from being removed.
            all_pins = {f"{self._record}/{child}" for child in children}
            pins = own_pins | all_pins if removes else own_pins

            def unpin_and_fill(transaction: TransactionRequest) -> None:
                for pin in pins:
                    transaction.delete(pin)
                fill(transaction)

            return self._commit(unpin_and_fill)[len(pins) :]

    @contextmanager
    def _pinned(self) -> Iterator[set[str]]:
        """Create this object's pin, and delete it again if the write is rejected.

        After a lost answer the pin stays until the next write, or the end of the session.
        """
        create = partial(KazooClient.create_async, acl=self._session.acl, ephemeral=True)
        pins = {self._pin}
        try:
            self._ask_record(lambda client: create(client, self._pin))
        except StoreForbidden:
            pins = set()  # an ACL may allow writes but no children, and saves must still work
        try:
            yield pins
        except (SaveConflict, StoreForbidden):
            with suppress(AnswerLost, NotConnected, KazooException):
                self._session.ask(lambda client: client.delete_async(self._pin))
            raise

    def _ask_record(self, request: Callable[[KazooClient], Any]) -> Any:
        """Send a request that needs the record's znode, but does not change its data."""
        try:
            return self._session.ask(request)
        except NodeExistsError:
            return None  # the pin of an earlier write serves as well
        except NoNodeError as error:
            raise self._conflict() from error
        except (AnswerLost, NotConnected, KazooException) as error:
            raise self._cannot_write(error) from error

    def _commit(self, fill: Callable[[TransactionRequest], None]) -> list[Any]:
        """The results of one transaction.  Raises as `save` does."""

        def request(client: KazooClient) -> Any:
            transaction = client.transaction()
            fill(transaction)
            return transaction.commit_async()

        try:
            results: list[Any] = self._session.ask(request)
            for failed in results:
                # These two only say that another operation of the transaction failed.
                if isinstance(failed, Exception) and not isinstance(
                    failed, RolledBackError | RuntimeInconsistency
                ):
                    raise failed
        except AnswerLost as error:
            raise SaveUnknown(
                f"{self._record} may or may not have been written: {error}"
            ) from error
        except (BadVersionError, NodeExistsError, NoNodeError, NotEmptyError) as error:
            raise self._conflict() from error
        except (NotConnected, KazooException) as error:
            raise self._cannot_write(error) from error
        return results

    def _conflict(self) -> SaveConflict:
        return SaveConflict(
            f"{self._record} was changed by another process: it has to be read again"
        )

    def _cannot_write(self, error: Exception) -> StoreUnavailable:
        return _unavailable(f"cannot write {self._record}", error)

    def _refuse_if_closed(self) -> None:
        if self._closed:
            raise StoreUnavailable(f"the record store on {self._folder} is closed")


def _last_change(stat: ZnodeStat) -> tuple[int, int]:
    """Identify a znode's last write.  Transaction IDs alone repeat if ZooKeeper loses its data."""
    return stat.mzxid, stat.mtime


def _unavailable(what: str, error: Exception) -> StoreUnavailable:
    kind = StoreForbidden if forbidden(error) else StoreUnavailable
    return kind(f"{what}: {words(error)}")


LOOK_EVERY = 600.0
"""Seconds: somebody may have set it by hand, one way or the other."""
HISTORY = "history"
"""The only znode there that has data below it for long."""
AGAIN = 5.0
"""Seconds after which it is tried again where there was no answer."""
_CLOSE_SECONDS = 2.0


class RecordGuard:
    """Keeps others from changing what a cluster has in ZooKeeper.

    A znode keeps the access control list with which it was made, so what was there before
    schedulers had a user stays open to everybody.  Only the scheduler that holds the cluster ends
    that: if it had no user yet, and a standby did this, the holder could save nothing any more.

    Posts RecordExposed when ZooKeeper does not allow it.
    """

    def __init__(self, session: ZooKeeperSession, folder: str, post: Post[Event]) -> None:
        """`session` is its owner's to close; `folder` is `/path/<framework name>`."""
        self._session = session
        self._folder = folder
        self._post = post
        self._holds = False
        self._told = ""
        self._lookout = Lookout("zookeeper-guard", session, self._look)
        self._lookout.start()

    def pass_on(self, event: Event) -> None:
        """What the election says; it goes on to `post`."""
        self._post(event)
        if isinstance(event, LeadershipGained | LeadershipLost):
            self._holds = isinstance(event, LeadershipGained)
            self._lookout.wake()

    def close(self) -> None:
        """Look no more.  2 s at the very most."""
        self._lookout.close(_CLOSE_SECONDS)

    def _look(self) -> float:
        if not self._holds:
            return LOOK_EVERY
        try:
            reason = "; ".join(self._left_open())
        except (AnswerLost, NotConnected):
            return AGAIN
        if reason != self._told:
            self._told = reason
            self._post(RecordExposed(reason=reason))
        return LOOK_EVERY

    def _left_open(self) -> Iterator[str]:
        """Close what is open to everybody.  Yields what could not be closed, and why."""
        ask, folder = self._session.ask, self._folder
        try:
            names = ask(partial(KazooClient.get_children_async, path=folder))
            if HISTORY in names:
                pieces = ask(partial(KazooClient.get_children_async, path=f"{folder}/{HISTORY}"))
                names = [*names, *(f"{HISTORY}/{piece}" for piece in pieces)]
        except KazooException:  # it is gone, or not for us to see
            return
        for znode in (folder, *(f"{folder}/{name}" for name in sorted(names))):
            try:
                entries, stat = ask(partial(KazooClient.get_acls_async, path=znode))
                if not any(map(_lets_all_change, entries)):
                    continue
                kept = [entry for entry in entries if entry.id.scheme != "world"]
                acl = [*self._session.acl, *kept]
                ask(
                    partial(KazooClient.set_acls_async, path=znode, acls=acl, version=stat.aversion)
                )
                log.warning(
                    "restricted the ACL of a znode that any client could change",
                    extra={"znode": znode},
                )
            except NoNodeError:
                continue
            except NoAuthError:
                yield f"{znode} is world-writable, and this user cannot change its ACL"
            except KazooException as error:
                yield f"{znode} is world-writable: ZooKeeper answered {type(error).__name__}"


def _lets_all_change(entry: ACL) -> bool:
    return entry.id.scheme == "world" and bool(entry.perms & ~Permissions.READ)
