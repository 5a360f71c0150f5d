"""Watches which schedulers are running, on its own thread so that the election never waits."""

from collections.abc import Iterator
from contextlib import suppress
from operator import methodcaller

from kazoo.exceptions import KazooException, NoNodeError

from etcdmesos.adapters.zookeeper.client import AnswerLost, NotConnected, ZooKeeperSession
from etcdmesos.adapters.zookeeper.election import FOLDER
from etcdmesos.adapters.zookeeper.lookout import WatcherThread
from etcdmesos.cluster.election import election_queue
from etcdmesos.cluster.state.contender import Contender
from etcdmesos.cluster.state.events import Event, SchedulersSeen
from etcdmesos.statemachine.ports import Post

_REFRESH_SECONDS = 60.0
_RETRY_SECONDS = 0.5
_CLOSE_SECONDS = 1.0


class ContenderWatch:
    """Posts SchedulersSeen whenever the schedulers in the election change."""

    def __init__(self, session: ZooKeeperSession, path: str, post: Post[Event]) -> None:
        """Start watching the election under `path`, which is `/path/<framework name>`."""
        self._session = session
        self._path = f"{path}/{FOLDER}"
        self._post = post
        self._posted: tuple[Contender, ...] = ()
        self._watcher = WatcherThread("zookeeper-contenders", session, self._refresh)
        self._watcher.start()

    def close(self) -> None:
        self._watcher.close(_CLOSE_SECONDS)

    def _refresh(self) -> float:
        """Post the list of running schedulers if it changed.  Return the seconds to wait."""
        try:
            contenders = tuple(self._read_contenders())
        except AnswerLost, NotConnected, KazooException:
            contenders = ()  # the Election class logs such errors
        if contenders != self._posted:
            self._posted = contenders
            self._post(SchedulersSeen(schedulers=contenders))
        return _REFRESH_SECONDS if contenders else _RETRY_SECONDS

    def _read_contenders(self) -> Iterator[Contender]:
        """Yield the schedulers that take part in the leader election, and watch for changes."""
        listing = methodcaller("get_children_async", self._path, watch=self._watcher.wake)
        for name in election_queue(self._session.send_request(listing)):
            with suppress(NoNodeError):
                data, _ = self._session.send_request(
                    methodcaller("get_async", f"{self._path}/{name}")
                )
                yield Contender.from_bytes(data) or Contender(host="unknown", pid=0, admin="")
