"""Who may change a cluster's znodes: its ZooKeeper user, until the cluster is uninstalled."""

from collections.abc import Iterator
from contextlib import suppress
from functools import partial
from pathlib import PurePosixPath

from kazoo.client import KazooClient
from kazoo.exceptions import KazooException, NoAuthError, NoNodeError
from kazoo.security import ACL, OPEN_ACL_UNSAFE, Permissions

from etcdmesos.adapters.zookeeper.client import AnswerLost, NotConnected, ZooKeeperSession
from etcdmesos.adapters.zookeeper.lookout import WatcherThread
from etcdmesos.cluster.state.codec import decode
from etcdmesos.cluster.state.events import Event, LeadershipGained, LeadershipLost, RecordExposed
from etcdmesos.errors import RecordUnreadable
from etcdmesos.loggers import get_logger
from etcdmesos.statemachine.ports import Post

log = get_logger(__name__)

ACL_CHECK_SECONDS = 600.0
"""Seconds between checks, because an operator may change the ACLs at any time."""
HISTORY = "history"
"""The only child znode whose own children keep data for long."""
ACL_RETRY_SECONDS = 5.0
"""The delay before the next check when ZooKeeper did not respond."""
_CLOSE_SECONDS = 2.0


class RecordGuard:
    """Restricts the ACLs of the cluster's znodes, and posts RecordExposed if it cannot.

    Znodes that were created before the schedulers had a ZooKeeper user stay world-writable.  Only
    the active scheduler restricts them.  A standby could lock out an active scheduler that has no
    user yet.
    """

    def __init__(self, session: ZooKeeperSession, folder: str, post: Post[Event]) -> None:
        """Start a thread that keeps the ACLs of `folder` (`/path/<framework name>`) restricted.

        The caller owns `session`.
        """
        self._session = session
        self._folder = folder
        self._post = post
        self._is_leader = False
        self._posted_reason = ""
        self._watcher = WatcherThread("zookeeper-guard", session, self._check_acls)
        self._watcher.start()

    def forward_election_event(self, event: Event) -> None:
        """Pass on an event of the schedulers' leader election, and note whether this one leads."""
        self._post(event)
        if isinstance(event, LeadershipGained | LeadershipLost):
            self._is_leader = isinstance(event, LeadershipGained)
            self._watcher.wake()

    def close(self) -> None:
        """Stop checking.  Takes at most 2 s."""
        self._watcher.close(_CLOSE_SECONDS)

    def _check_acls(self) -> float:
        """Restrict the ACLs if this scheduler is active.  Return the seconds to the next check."""
        if not self._is_leader:
            return ACL_CHECK_SECONDS
        try:
            if self._is_uninstalled():
                release_znodes(self._session, self._folder)
                return ACL_RETRY_SECONDS  # a new cluster may replace the record at any time
            reason = "; ".join(self._restrict_acls())
        except AnswerLost, NotConnected, KazooException:
            return ACL_RETRY_SECONDS
        if reason != self._posted_reason:
            self._posted_reason = reason
            self._post(RecordExposed(reason=reason))
        return ACL_CHECK_SECONDS

    def _is_uninstalled(self) -> bool:
        with suppress(KazooException, RecordUnreadable):
            read = partial(KazooClient.get_async, path=f"{self._folder}/record")
            return decode(self._session.send_request(read)[0]).uninstalled_by is not None
        return False

    def _restrict_acls(self) -> Iterator[str]:
        """Restrict each world-writable znode, and yield a message for each that fails."""
        for znode in _znodes(self._session, self._folder):
            try:
                self._restrict_acl(znode)
            except NoNodeError:
                continue
            except NoAuthError:
                yield f"{znode} is world-writable, and this user cannot change its ACL"
            except KazooException as error:
                yield f"{znode} is world-writable: ZooKeeper answered {type(error).__name__}"

    def _restrict_acl(self, znode: str) -> None:
        """Replace the "world" entries of a world-writable `znode` with the session's own ACL."""
        ask = self._session.send_request
        entries, stat = ask(partial(KazooClient.get_acls_async, path=znode))
        if not any(map(_is_world_writable, entries)):
            return
        kept = [entry for entry in entries if entry.id.scheme != "world"]
        acl = [*self._session.acl, *kept]
        ask(partial(KazooClient.set_acls_async, path=znode, acls=acl, version=stat.aversion))
        log.warning(
            "restricted the ACL of a znode that any client could change", extra={"znode": znode}
        )


def release_znodes(session: ZooKeeperSession, folder: str) -> None:
    """Let the next cluster of this name take the znodes over, without this one's password.

    They are opened only where anybody could create them again if they were deleted.
    """
    ask = session.send_request
    parents = (
        ask(partial(KazooClient.get_acls_async, path=str(p)))[0]
        for p in PurePosixPath(folder).parents
    )
    if any(e.id.scheme == "world" and e.perms & Permissions.CREATE for acl in parents for e in acl):
        for znode in _znodes(session, folder):
            with suppress(NoNodeError, NoAuthError):
                if ask(partial(KazooClient.get_acls_async, path=znode))[0] != OPEN_ACL_UNSAFE:
                    ask(partial(KazooClient.set_acls_async, path=znode, acls=OPEN_ACL_UNSAFE))


def _znodes(session: ZooKeeperSession, folder: str) -> list[str]:
    """Return the paths of `folder`, its children and the history."""
    ask = session.send_request
    try:
        names = ask(partial(KazooClient.get_children_async, path=folder))
        if HISTORY in names:
            pieces = ask(partial(KazooClient.get_children_async, path=f"{folder}/{HISTORY}"))
            names = [*names, *(f"{HISTORY}/{piece}" for piece in pieces)]
    except KazooException:  # the folder is gone, or this user may not list it
        return []
    return [folder, *(f"{folder}/{name}" for name in sorted(names))]


def _is_world_writable(entry: ACL) -> bool:
    return entry.id.scheme == "world" and bool(entry.perms & ~Permissions.READ)
