"""Watches which schedulers are running, on its own thread so that the election never waits."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import suppress
from operator import methodcaller

from kazoo.exceptions import KazooException, NoNodeError

from etcdmesos.adapters.zookeeper.client import AnswerLost, NotConnected, ZooKeeperSession
from etcdmesos.adapters.zookeeper.election import FOLDER
from etcdmesos.adapters.zookeeper.lookout import Lookout
from etcdmesos.cluster.election import election_queue
from etcdmesos.cluster.state.contender import Contender
from etcdmesos.cluster.state.events import Event, SchedulersSeen
from etcdmesos.statemachine.ports import Post

_REFRESH_SECONDS, _RETRY_SECONDS, _CLOSE_SECONDS = 60.0, 0.5, 1.0


class ContenderWatch:
    """Posts SchedulersSeen at each change, from now until `close`."""

    def __init__(self, session: ZooKeeperSession, path: str, post: Post[Event]) -> None:
        """`path` is `/path/<framework name>`."""
        self._session, self._path, self._post = session, f"{path}/{FOLDER}", post
        self._posted: tuple[Contender, ...] = ()
        self._lookout = Lookout("zookeeper-contenders", session, self._look)
        self._lookout.start()

    def close(self) -> None:
        self._lookout.close(_CLOSE_SECONDS)

    def _look(self) -> float:
        try:
            contenders = tuple(self._read())
        except (AnswerLost, NotConnected, KazooException):
            contenders = ()  # the election reports the cause
        if contenders != self._posted:
            self._posted = contenders
            self._post(SchedulersSeen(schedulers=contenders))
        return _REFRESH_SECONDS if contenders else _RETRY_SECONDS

    def _read(self) -> Iterator[Contender]:
        listing = methodcaller("get_children_async", self._path, watch=self._lookout.wake)
        for name in election_queue(self._session.ask(listing)):
            with suppress(NoNodeError):
                data, _ = self._session.ask(methodcaller("get_async", f"{self._path}/{name}"))
                yield Contender.from_bytes(data) or Contender(host="unknown", pid=0, admin="")
