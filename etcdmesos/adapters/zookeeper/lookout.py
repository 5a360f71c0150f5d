"""A thread that reads ZooKeeper again whenever something may have changed.

It is level-triggered: watches, session changes and timeouts only wake the thread, which then reads
the current state.  The caller decides what is read.
"""

import threading
from collections.abc import Callable

from etcdmesos.adapters.zookeeper.client import ZooKeeperSession
from etcdmesos.loggers import get_logger
from etcdmesos.statemachine import waiting

logger = get_logger(__name__)

_PAUSE_AFTER_ERROR = 1.0


class WatcherThread:
    """Calls `refresh` on its own thread, periodically and whenever it is woken.

    `refresh` returns the maximum seconds until its next call.  If it raises, the error is logged,
    and it is called again after a second.
    """

    def __init__(self, name: str, session: ZooKeeperSession, refresh: Callable[[], float]) -> None:
        """Create the thread `name`.  A change of the session's state also triggers `refresh`."""
        self._refresh = refresh
        self._wakeup = threading.Event()
        self._closed = False
        self._thread = threading.Thread(target=self._run, name=name, daemon=True)
        session.listen(self.wake)

    def start(self) -> None:
        """Start the thread, which refreshes at once."""
        self._thread.start()

    def wake(self, *_: object) -> None:
        """Request a refresh.  This method also serves as a kazoo watch and state listener."""
        self._wakeup.set()

    def close(self, seconds: float) -> None:
        """Stop the thread, and wait up to `seconds` for a refresh in progress."""
        self._closed = True
        self._wakeup.set()
        if self._thread.is_alive():
            waiting.join(self._thread, seconds)

    def _run(self) -> None:
        while not self._closed:
            self._wakeup.clear()
            try:
                pause = self._refresh()
            except Exception:
                logger.exception("reading from ZooKeeper failed with an internal error")
                pause = _PAUSE_AFTER_ERROR
            self._wakeup.wait(pause)
