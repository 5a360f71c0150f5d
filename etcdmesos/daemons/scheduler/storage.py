"""What the schedulers of a cluster share: the record, the history and the election."""

from contextlib import ExitStack
from typing import Protocol

from attrs import frozen

from etcdmesos.adapters.stores import endings
from etcdmesos.adapters.stores.file import FileStore, directory_of
from etcdmesos.adapters.stores.history import FileHistory, HistoryStore, ZooKeeperHistory
from etcdmesos.adapters.stores.traces import notes_in_state_folder
from etcdmesos.adapters.stores.zookeeper import ZooKeeperStore
from etcdmesos.adapters.stores.zookeeper_acls import RecordGuard
from etcdmesos.adapters.zookeeper import election as zookeeper
from etcdmesos.adapters.zookeeper.client import ZooKeeperSession
from etcdmesos.adapters.zookeeper.contenders import ContenderWatch
from etcdmesos.adapters.zookeeper.sessions import ZooKeeperSessions
from etcdmesos.cluster.state.contender import Contender
from etcdmesos.cluster.state.record import Record
from etcdmesos.config.scheduler_setup import SchedulerSetup
from etcdmesos.errors import BadUsage
from etcdmesos.statemachine.ports import ErasableStore, Post
from etcdmesos.statemachine.step import Event

_HISTORY = "history"


class Election(Protocol):
    """Chooses the one scheduler of a cluster that acts.  The others are standbys."""

    def start(self, post: Post[Event], contender: Contender, /) -> None:
        """Join the schedulers' leader election, and return at once.

        Post LeadershipGained when this scheduler is elected, LeadershipSuspended while that cannot
        be confirmed, and LeadershipLost once another may be elected.  On a standby, post LeaderSeen
        with the `str` of the elected contender.  SchedulersSeen is optional.
        """
        ...

    def close(self) -> None:
        """Leave the schedulers' leader election within seconds.  This one has stopped acting."""
        ...


class ZooKeeperElection:
    """The default Election.  With `guarded`, the record's ACLs are set before the winner acts."""

    def __init__(self, session: ZooKeeperSession, path: str, *, guarded: bool) -> None:
        self._session, self._path, self._sets_acls = session, path, guarded
        self._resources = ExitStack()

    def start(self, post: Post[Event], contender: Contender, /) -> None:
        """Join the schedulers' leader election, and watch which others take part."""
        if self._sets_acls:
            # The guard restricts the saved state's ACLs while this scheduler leads.  It learns of
            # that from the election's events, which it passes on.
            guard = RecordGuard(self._session, self._path, post)
            self._resources.callback(guard.close)
            post = guard.forward_election_event
        election = zookeeper.Election(
            session=self._session, path=self._path, contender=contender, post=post
        )
        self._resources.callback(election.close)
        election.start()
        self._resources.callback(ContenderWatch(self._session, self._path, post).close)

    def close(self) -> None:
        self._resources.close()


@frozen(kw_only=True)
class Storage:
    """The stores of one scheduler, and the election that decides whether it may write to them."""

    store: ErasableStore[Record]
    election: Election | None
    history: HistoryStore | None = None
    endings: HistoryStore | None = None
    local_notes: HistoryStore | None = None


def open_storage(
    setup: SchedulerSetup,
    sessions: ZooKeeperSessions,
    store: ErasableStore[Record] | None,
    election: Election | None,
) -> Storage:
    """Open the schedulers' shared state, event history and election at -zk-framework-persist.

    A `store` or `election` from the caller replaces the default one.  Raises BadUsage.
    """
    name, url = setup.config.framework, setup.record_zookeeper
    local_notes = notes_in_state_folder(setup.config.artifact_dir or setup.config.state_dir, name)
    if store is not None and not setup.config.zk_framework_persist:
        return Storage(
            store=store,
            election=election,
            # Another scheduler could not tell this one that it has uninstalled the cluster.
            endings=local_notes if election is None else None,
        )
    try:
        if url is not None:
            session = sessions.session_for(url)
            if election is None:
                election = ZooKeeperElection(session, f"{url.path}/{name}", guarded=bool(url.user))
            return Storage(
                store=ZooKeeperStore(session, url.path, name) if store is None else store,
                election=election,
                history=ZooKeeperHistory(session, url.path, name, _HISTORY),
                endings=ZooKeeperHistory(session, url.path, name, endings.FOLDER),
                local_notes=local_notes,
            )
        directory = directory_of(setup.config.zk_framework_persist)
        file_store = FileStore(directory, name)  # creates the folder, also for the history
        if store is None and election is None:
            # Without an election, a file lock keeps a second scheduler out.
            file_store.take_scheduler_lock()
        return Storage(
            store=file_store if store is None else store,
            election=election,
            history=FileHistory(directory, name, _HISTORY),
            endings=FileHistory(directory, name, endings.FOLDER),
            local_notes=local_notes,
        )
    except BadUsage as error:
        raise BadUsage(f"-zk-framework-persist: {error}") from None
