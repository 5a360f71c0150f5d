"""An election among the schedulers of one machine: the one that locks a file is active."""

import fcntl
import threading
from pathlib import Path

from etcdmesos.cluster.state.events import LeaderSeen, LeadershipGained
from etcdmesos.daemons.scheduler import Contender
from etcdmesos.statemachine import Event, Post

RETRY_SECONDS = 0.5


class LockElection:
    """The lock lasts until `close` or the end of the process, so leadership is never lost."""

    def __init__(self, path: Path) -> None:
        self._path = path
        self._closed = threading.Event()

    def start(self, post: Post[Event], contender: Contender, /) -> None:
        self._file = self._path.open("a")
        self._thread = threading.Thread(target=self._campaign, args=(post, contender), daemon=True)
        self._thread.start()

    def close(self) -> None:
        self._closed.set()
        self._thread.join()
        self._file.close()

    def _campaign(self, post: Post[Event], contender: Contender) -> None:
        while not self._try_lock():
            post(LeaderSeen(holder=self._path.read_text()))
            if self._closed.wait(RETRY_SECONDS):
                return
        post(LeadershipGained())
        self._path.write_text(str(contender))

    def _try_lock(self) -> bool:
        try:
            fcntl.flock(self._file, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            return False
        return True
