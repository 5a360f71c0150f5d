"""Takes part in the schedulers' election with kazoo; the rules are in `cluster/election.py`.

    /path/<framework name>/election/<contender>-<sequence>     ephemeral; describes the scheduler

kazoo's Election recipe does not report a session that is suspended or lost while it leads.  Also,
if it fails to delete a contender's znode, that znode blocks all contenders, including its owner
(kazoo issue 732).  So this module does not use the recipe.
"""

import time
import uuid
from typing import Any

from kazoo.exceptions import KazooException, NodeExistsError, NoNodeError

from etcdmesos.adapters.zookeeper.client import (
    AnswerLost,
    NotConnected,
    ZooKeeperSession,
    describe_zk_error,
)
from etcdmesos.adapters.zookeeper.lookout import WatcherThread
from etcdmesos.cluster import election as rules
from etcdmesos.cluster.state.contender import Contender
from etcdmesos.cluster.state.events import Event
from etcdmesos.loggers import get_logger
from etcdmesos.statemachine.ports import Clock, Post

logger = get_logger(__name__)

FOLDER = "election"
_CLOSE_SECONDS = 2.0


class Election:
    """Takes part in the election of the active scheduler, from `start` until `close`."""

    def __init__(
        self,
        *,
        session: ZooKeeperSession,
        path: str,
        contender: Contender,
        post: Post[Event],
        clock: Clock = time.monotonic,
    ) -> None:
        """Prepare the schedulers' leader election under `path`, which is created if needed.

        `contender` describes this scheduler.  `post` receives the changes of leadership.
        """
        self._session = session
        self._path = f"{path}/{FOLDER}"
        self._contender = contender
        # The unique prefix identifies this scheduler's znode if the response to its creation is
        # lost.
        self._znode_prefix = f"{uuid.uuid4().hex}-"
        self._rules = rules.Election(
            self._znode_prefix,
            lambda: session.timeout_seconds,
            lambda: session.session_id,
            clock,
            post,
        )
        self._watcher = WatcherThread("zookeeper-election", session, self._poll)

    def start(self) -> None:
        """Join the schedulers' leader election in the background."""
        self._watcher.start()

    def close(self) -> None:
        """Stop following the schedulers' leader election, within 2 s.

        This scheduler's znode remains until its ZooKeeper session ends.
        """
        self._watcher.close(_CLOSE_SECONDS)

    def _poll(self) -> float:
        """Run one round of the schedulers' leader election.  Return the seconds until the next.

        Its rules are a generator that yields ZooKeeper requests, and receives their results.
        """
        previous_error = self._rules.last_error
        requests = self._rules.poll()
        try:
            request = next(requests)
            while True:
                try:
                    response = self._execute(request)
                except (AnswerLost, NotConnected) as error:
                    request = requests.throw(error)
                except KazooException as error:
                    request = requests.throw(rules.RequestRejected(describe_zk_error(error)))
                else:
                    request = requests.send(response)
        except StopIteration as end:
            pause: float = end.value
        if self._rules.last_error not in ("", previous_error):
            logger.warning(
                "cannot take part in the election", extra={"reason": self._rules.last_error}
            )
        return pause

    def _execute(self, request: rules.ElectionRequest) -> Any:
        """Send one request of the leader election's rules to ZooKeeper, and return the result."""
        match request:
            case rules.ListContenders(seconds=seconds):
                return self._list_contenders(seconds)
            case rules.ReadSession(name=name, seconds=seconds):
                stat = self._session.send_request(
                    lambda client: client.exists_async(f"{self._path}/{name}"), seconds=seconds
                )
                return None if stat is None else stat.ephemeralOwner
            case rules.ReadSchedulerName(name=name, seconds=seconds):
                return self._read_scheduler_name(name, seconds)
            case rules.JoinQueue():
                return self._join_queue()

    def _list_contenders(self, seconds: float) -> list[str]:
        """Return the names of all schedulers' election znodes, and watch for changes."""
        try:
            names: list[str] = self._session.send_request(
                lambda client: client.get_children_async(self._path, watch=self._watcher.wake),
                seconds=seconds,
            )
        except NoNodeError:
            self._session.make_path(self._path)
            return []
        return names

    def _read_scheduler_name(self, name: str, seconds: float) -> str | None:
        """Describe the scheduler that owns the znode `name`, or return None if that is gone."""
        try:
            data, _ = self._session.send_request(
                lambda client: client.get_async(f"{self._path}/{name}"), seconds=seconds
            )
        except NoNodeError:
            return None
        return str(Contender.from_bytes(data) or "an unknown scheduler")

    def _join_queue(self) -> None:
        """Enter the schedulers' leader election, by creating a sequential ephemeral znode."""
        prefix = f"{self._path}/{self._znode_prefix}"
        data = self._contender.to_bytes()
        try:
            self._session.send_request(
                lambda client: client.create_async(prefix, data, ephemeral=True, sequence=True)
            )
        except NoNodeError, NodeExistsError:
            logger.debug("the election's znode was removed just now")
