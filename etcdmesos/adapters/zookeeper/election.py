"""Takes part in the schedulers' election with kazoo; the rules are in `cluster/election.py`.

    /path/<framework name>/election/<contender>-<sequence>     ephemeral; its data says who it is

kazoo's recipe (Election, on its Lock) is not used: it calls a function and says nothing of a
session that is suspended or lost meanwhile, and a contender whose removal failed stays in the queue
before everybody, itself included (kazoo issue 732).
"""

from __future__ import annotations

import time
import uuid
from operator import methodcaller
from typing import Any

from kazoo.exceptions import KazooException, NodeExistsError, NoNodeError, NotEmptyError

from etcdmesos.adapters.zookeeper.client import AnswerLost, NotConnected, ZooKeeperSession, words
from etcdmesos.adapters.zookeeper.lookout import Lookout
from etcdmesos.cluster import election as rules
from etcdmesos.cluster.state.contender import Contender
from etcdmesos.cluster.state.events import Event
from etcdmesos.loggers import get_logger
from etcdmesos.statemachine.ports import Clock, Post

logger = get_logger(__name__)

FOLDER = "election"
_CLOSE_SECONDS = 2.0


class Election:
    """Takes part from `start` to `close`."""

    def __init__(
        self,
        *,
        session: ZooKeeperSession,
        path: str,
        contender: Contender,
        post: Post[Event],
        clock: Clock = time.monotonic,
    ) -> None:
        """`path` is `/path/<framework name>`; it is made if missing."""
        self._session = session
        self._path = f"{path}/{FOLDER}"
        self._contender = contender
        # Found again by this name, should the answer to its creation be lost.
        self._name = f"{uuid.uuid4().hex}-"
        self._rules = rules.Election(
            self._name, lambda: session.timeout_seconds, lambda: session.session_id, clock, post
        )
        self._lookout = Lookout("zookeeper-election", session, self._look)

    def start(self) -> None:
        """Stand for election."""
        self._lookout.start()

    def close(self) -> None:
        """Post no more.  The session's end takes us out of the queue.  2 s at the very most."""
        self._lookout.close(_CLOSE_SECONDS)

    def dissolve(self) -> None:
        """After `close`, when the cluster has ended: remove our place, the election's znode and the
        one above it, as far as nobody else uses them."""
        folder = self._path.rpartition("/")[0]
        try:
            places = self._list(self._session.answer_seconds)
            own = [f"{self._path}/{name}" for name in places if name.startswith(self._name)]
            for znode in (*own, self._path, folder):
                self._session.ask(methodcaller("delete_async", znode))
        except NotEmptyError:
            logger.debug("another scheduler or an archived record still exists")
        except (AnswerLost, NotConnected, KazooException) as error:
            logger.warning(
                "znodes could not be deleted", extra={"path": folder, "reason": repr(error)}
            )

    def _look(self) -> float:
        before, look = self._rules.last_error, self._rules.poll()
        try:
            question = next(look)
            while True:
                try:
                    answer = self._ask(question)
                except (AnswerLost, NotConnected) as error:
                    question = look.throw(error)
                except KazooException as error:
                    question = look.throw(rules.RequestRejected(words(error)))
                else:
                    question = look.send(answer)
        except StopIteration as end:
            pause: float = end.value
        if self._rules.last_error not in ("", before):
            logger.warning(
                "cannot take part in the election", extra={"reason": self._rules.last_error}
            )
        return pause

    def _ask(self, question: rules.ElectionRequest) -> Any:
        match question:
            case rules.ListContenders(seconds=seconds):
                return self._list(seconds)
            case rules.ReadSession(name=name, seconds=seconds):
                stat = self._session.ask(
                    lambda client: client.exists_async(f"{self._path}/{name}"), seconds=seconds
                )
                return None if stat is None else stat.ephemeralOwner
            case rules.ReadSchedulerName(name=name, seconds=seconds):
                return self._read_holder(name, seconds)
            case rules.JoinQueue():
                return self._stand()

    def _list(self, seconds: float) -> list[str]:
        try:
            names: list[str] = self._session.ask(
                lambda client: client.get_children_async(self._path, watch=self._lookout.wake),
                seconds=seconds,
            )
        except NoNodeError:
            self._session.make_path(self._path)
            return []
        return names

    def _read_holder(self, name: str, seconds: float) -> str | None:
        try:
            data, _ = self._session.ask(
                lambda client: client.get_async(f"{self._path}/{name}"), seconds=seconds
            )
        except NoNodeError:
            return None
        return str(Contender.from_bytes(data) or "an unknown scheduler")

    def _stand(self) -> None:
        place, data = f"{self._path}/{self._name}", self._contender.to_bytes()
        try:
            self._session.ask(
                lambda client: client.create_async(place, data, ephemeral=True, sequence=True)
            )
        except (NoNodeError, NodeExistsError):
            logger.debug("the election's znode was removed just now")
