"""Stores the record in ZooKeeper: `-zk-framework-persist=zk://h1:2181,h2:2181,h3:2181/path`.

    /path/<framework name>/record         the record, as JSON
    /path/<framework name>/record/pin-…   ephemeral, for the duration of one write
    /path/<framework name>/framework_id   a copy of its framework id, for operators
    /path/<framework name>/record-<n>     archived records

A save is one compare-and-set on the record's znode version, which also updates the framework id if
that has changed.  It does not use kazoo's retry, which would mistake its own write for a conflict
after a lost response.

The version alone cannot fence a writer, because it restarts when the znode is deleted and
recreated.  A transaction can compare nothing else.  So a writer first creates a child of the
record, its pin, and then checks that the record's last change is the one that it has seen.  Its
transaction deletes the pin.  No client can delete the record without deleting the pin, and then
that transaction fails.

A write whose response was lost may still be in kazoo's queue or on the network.  It cannot take
effect after the next `load`, because ZooKeeper executes a session's requests in order, and rejects
requests from a connection that the session has left.
"""

import uuid
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from functools import partial
from typing import Any

from kazoo.client import KazooClient, TransactionRequest
from kazoo.exceptions import (
    BadVersionError,
    KazooException,
    NodeExistsError,
    NoNodeError,
    NotEmptyError,
    RolledBackError,
    RuntimeInconsistency,
)
from kazoo.protocol.states import ZnodeStat
from kazoo.security import OPEN_ACL_UNSAFE

from etcdmesos.adapters.stores.zookeeper_acls import release_znodes
from etcdmesos.adapters.zookeeper.client import (
    AnswerLost,
    NotConnected,
    ZooKeeperSession,
    describe_zk_error,
    is_access_denied,
    znode_path,
)
from etcdmesos.cluster.state.codec import decode, encode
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

log = get_logger(__name__)


RECORD_BYTES_MAX = 1_000_000
"""The largest record.

The whole request must stay below 1 MiB (jute.maxbuffer), or the server drops the connection.
"""
_NO_SUCH_VERSION = 2**31 - 1


class ZooKeeperStore:
    """An ErasableStore at `/path/<framework_name>/record`.  The first save creates the path.

    Several stores may share one session.  Each call takes at most a few times the session's
    `request_timeout`.
    """

    def __init__(self, session: ZooKeeperSession, path: str, framework_name: str) -> None:
        """Use znodes under the absolute `path`.  Raises BadUsage for an invalid framework name."""
        if not framework_name or "/" in framework_name:
            raise BadUsage(f"not a valid name for a znode: {framework_name!r}")
        self._session = session
        self._folder = znode_path(f"{path}/{framework_name}", repr(framework_name))
        self._record_path = f"{self._folder}/record"
        self._framework_id_path = f"{self._folder}/framework_id"
        self._pin_path = f"{self._record_path}/pin-{uuid.uuid4().hex}"
        """This writer's temporary child znode, whose loss shows that the record was deleted."""
        self._last_valid_stat: ZnodeStat | None = None
        """The stat that `save` and `delete` expect: that of the last record loaded or saved."""
        self._last_seen_stat: ZnodeStat | None = None
        """The stat that `put_aside` expects.  This may also be that of an unreadable record."""
        self._saved_framework_id: str | None = None
        self._closed = False

    def load(self) -> Record | None:
        """Return the saved record with a linearizable read, or None if there is none.

        Waits for a connection if necessary.  Raises StoreUnavailable and RecordUnreadable.
        """
        self._raise_if_closed()
        wait = self._session.request_timeout
        try:
            self._session.catch_up(wait_seconds=wait)
            data, stat = self._session.send_request(
                lambda client: client.get_async(self._record_path)
            )
        except NoNodeError:
            self._last_valid_stat = self._saved_framework_id = None
            return None
        except (AnswerLost, NotConnected, KazooException) as error:
            raise _unavailable(f"cannot read {self._record_path}", error) from error
        self._last_seen_stat = stat
        try:
            record = decode(data)
        except RecordUnreadable as error:
            raise type(error)(f"{self._record_path} in ZooKeeper: {error}") from error
        self._last_valid_stat = stat
        return record

    def save(self, record: Record, /) -> None:
        """Replace the record, unless it has changed since this store loaded or saved it.

        Returns once a quorum has the write.  Raises SaveConflict, or SaveUnknown if the response
        was lost.  Raises StoreUnavailable at once if there is no connection or permission, or the
        record exceeds 1 MB.
        """
        self._raise_if_closed()
        data = encode(record)
        framework_id = record.framework_id.encode()
        if len(data) > RECORD_BYTES_MAX:
            raise StoreUnavailable(
                f"the record has {len(data)} bytes, but ZooKeeper accepts at most "
                f"{RECORD_BYTES_MAX}"
            )
        expected = self._last_valid_stat
        acl = self._session.acl
        if expected is None:
            self._run_before_write(lambda: self._session.make_path(self._folder))
        id_changed = record.framework_id != self._saved_framework_id
        id_exists = id_changed and self._exists(self._framework_id_path)

        def write(transaction: TransactionRequest) -> None:
            """Add the operations that store the record, and its framework ID if that is new."""
            if expected is None:
                # Create it empty, because only set_data returns the stat that the next save needs.
                transaction.create(self._record_path, acl=acl)
            transaction.set_data(
                self._record_path, data, version=expected.version if expected else 0
            )
            if id_exists:
                transaction.set_data(self._framework_id_path, framework_id)
            elif id_changed:
                transaction.create(self._framework_id_path, framework_id, acl=acl)

        if expected is None:
            _created_path, new_stat, *_ = self._commit(write)
        else:
            new_stat, *_ = self._commit_if_unchanged(expected, write)
        self._last_valid_stat = self._last_seen_stat = new_stat
        self._saved_framework_id = record.framework_id
        if record.uninstalled_by is not None and acl != OPEN_ACL_UNSAFE:
            with suppress(AnswerLost, NotConnected, KazooException):  # RecordGuard tries again
                release_znodes(self._session, self._folder)

    def try_writing(self) -> None:
        """Test the permission to save, and change nothing.  Raises StoreUnavailable, SaveUnknown.

        ZooKeeper checks the operations of a transaction in order, and the last one here must fail.
        """
        parent = self._folder
        record_exists = self._exists(self._record_path)
        while parent and not self._exists(parent):
            parent = parent.rpartition("/")[0]

        def dry_run(transaction: TransactionRequest) -> None:
            """Add the writes that a save needs, with an impossible version so that all abort."""
            transaction.create(f"{parent}/etcd-mesos-check", acl=self._session.acl)
            if record_exists:
                transaction.set_data(self._record_path, b"", version=_NO_SUCH_VERSION)
            transaction.check("/", _NO_SUCH_VERSION)

        with suppress(SaveConflict):
            self._commit(dry_run)

    def delete(self) -> None:
        """Delete the record, if it is unchanged, and the framework id.  Raises as `save` does.

        The other znodes in the folder remain.
        """
        self._raise_if_closed()
        expected = self._last_valid_stat
        if expected is None:  # this store knows of no record, so there must be none
            if self._exists(self._record_path):
                raise self._conflict()
            return
        id_exists = self._exists(self._framework_id_path)

        def remove(transaction: TransactionRequest) -> None:
            transaction.delete(self._record_path, version=expected.version)
            if id_exists:
                transaction.delete(self._framework_id_path)

        self._commit_if_unchanged(expected, remove, removes=True)
        self._last_valid_stat = self._saved_framework_id = None

    def put_aside(self) -> str:
        """Archive the record as the sibling znode record-<number>, and return that path.

        The framework id stays.  Raises SaveUnknown, StoreUnavailable, or SaveConflict if the record
        has changed since this store last read or wrote it.
        """
        self._raise_if_closed()
        # A stale read from a lagging server would cause a false conflict.
        self._run_before_write(self._session.catch_up)
        data, stat = self._run_before_write(
            lambda: self._session.send_request(lambda client: client.get_async(self._record_path))
        )
        expected = self._last_seen_stat  # set even by an unreadable record, which may be archived
        if expected is not None and _last_change(stat) != _last_change(expected):
            raise self._conflict()

        def move(transaction: TransactionRequest) -> None:
            """Add the operations that copy the record to a numbered znode, and delete it."""
            transaction.create(f"{self._record_path}-", data, acl=self._session.acl, sequence=True)
            transaction.delete(self._record_path, version=stat.version)

        results = self._commit_if_unchanged(stat, move, removes=True)
        self._last_valid_stat = None  # the next save must create the record
        return str(results[0])

    def close(self) -> None:
        """Reject further calls.  The session stays open, because the caller owns it."""
        self._closed = True

    def _exists(self, znode: str) -> bool:
        """Return whether `znode` exists.  Raises StoreUnavailable."""
        ask = self._session.send_request
        return (
            self._run_before_write(lambda: ask(lambda client: client.exists_async(znode)))
            is not None
        )

    def _run_before_write(self, step: Callable[[], Any]) -> Any:
        """Run a ZooKeeper request that precedes a write, and raise failures as StoreUnavailable.

        That error promises that the cluster's record is unchanged.
        """
        try:
            return step()
        except (AnswerLost, NotConnected, KazooException) as error:
            raise self._cannot_write(error) from error

    def _commit_if_unchanged(
        self,
        expected: ZnodeStat,
        fill: Callable[[TransactionRequest], None],
        *,
        removes: bool = False,
    ) -> list[Any]:
        """Commit the operations that `fill` adds, only if the record still has the `expected` stat.

        Set `removes` if they delete the record.  Raises as `save` does.
        """
        # A pin is a temporary child znode.  The transaction deletes it, and so fails if the record
        # was deleted and recreated meanwhile, which its version alone would not show.
        with self._pin_record() as own_pins:
            children, stat = self._request_on_record(
                lambda client: client.get_children_async(self._record_path, include_data=True)
            )
            if _last_change(stat) != _last_change(expected):
                acl_forbade_pin = not own_pins  # otherwise the set has this writer's one pin
                if acl_forbade_pin:
                    self.try_writing()  # if writes are forbidden too, that is the better error
                raise self._conflict()
            # Delete the other writers' pins too, so that a hung writer cannot block the removal.
            all_pins = {f"{self._record_path}/{child}" for child in children}
            pins = own_pins | all_pins if removes else own_pins

            def unpin_and_fill(transaction: TransactionRequest) -> None:
                """Delete the writers' marker znodes (pins), then add the caller's operations."""
                for pin in pins:
                    transaction.delete(pin)
                fill(transaction)

            return self._commit(unpin_and_fill)[len(pins) :]

    @contextmanager
    def _pin_record(self) -> Iterator[set[str]]:
        """Create an ephemeral child, the pin, to detect a deletion of the record during a write.

        Nobody can delete the record without deleting its children, so a write that deletes the pin
        then fails.  Yields the paths for the write to delete: the pin, or none if it is forbidden.

        A rejected write's pin is deleted here.  After a lost response, the pin stays until the next
        write or the end of the session.
        """
        create = partial(KazooClient.create_async, acl=self._session.acl, ephemeral=True)
        pins = {self._pin_path}
        try:
            self._request_on_record(lambda client: create(client, self._pin_path))
        except StoreForbidden:
            pins = set()  # an ACL may allow writes but no children, and saves must still work
        try:
            yield pins
        except SaveConflict, StoreForbidden:
            with suppress(AnswerLost, NotConnected, KazooException):
                self._session.send_request(lambda client: client.delete_async(self._pin_path))
            raise

    def _request_on_record(self, request: Callable[[KazooClient], Any]) -> Any:
        """Send a request that lists or creates children of the record's znode, before a write.

        Returns its result.  Raises SaveConflict if the record's znode has been deleted.
        """
        try:
            return self._session.send_request(request)
        except NodeExistsError:
            return None  # the child to create is left from an earlier write, so reuse it
        except NoNodeError as error:
            raise self._conflict() from error
        except (AnswerLost, NotConnected, KazooException) as error:
            raise self._cannot_write(error) from error

    def _commit(self, fill: Callable[[TransactionRequest], None]) -> list[Any]:
        """Commit the operations that `fill` adds, and return their results.

        Raises as `save` does.
        """

        def request(client: KazooClient) -> Any:
            transaction = client.transaction()
            fill(transaction)
            return transaction.commit_async()

        try:
            results: list[Any] = self._session.send_request(request)
            for result in results:
                other_operation_failed = isinstance(result, RolledBackError | RuntimeInconsistency)
                if isinstance(result, Exception) and not other_operation_failed:
                    raise result
        except AnswerLost as error:
            raise SaveUnknown(
                f"{self._record_path} may or may not have been written: {error}"
            ) from error
        except (BadVersionError, NodeExistsError, NoNodeError, NotEmptyError) as error:
            raise self._conflict() from error
        except (NotConnected, KazooException) as error:
            raise self._cannot_write(error) from error
        return results

    def _conflict(self) -> SaveConflict:
        return SaveConflict(
            f"{self._record_path} was changed by another process: it has to be read again"
        )

    def _cannot_write(self, error: Exception) -> StoreUnavailable:
        return _unavailable(f"cannot write {self._record_path}", error)

    def _raise_if_closed(self) -> None:
        if self._closed:
            raise StoreUnavailable(f"the record store on {self._folder} is closed")


def _last_change(stat: ZnodeStat) -> tuple[int, int]:
    """Identify a znode's last write.  Transaction IDs alone repeat if ZooKeeper loses its data."""
    return stat.mzxid, stat.mtime


def _unavailable(context: str, error: Exception) -> StoreUnavailable:
    error_class = StoreForbidden if is_access_denied(error) else StoreUnavailable
    return error_class(f"{context}: {describe_zk_error(error)}")
