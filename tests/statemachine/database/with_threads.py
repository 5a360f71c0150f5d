"""The failover of controller.py, written with `transitions` and threads for comparison.

When its process exits, it forgets the failover, the chosen replica and the requests in progress.
"""

import logging
import threading
import time

from transitions import Machine

log = logging.getLogger(__name__)

SERVERS = ("a", "b", "c")
CHECK_INTERVAL, TIMEOUT, LONGEST_PAUSE = 1.0, 5.0, 60.0


class Failover:
    """Keeps the database writable until `close`."""

    states = ("serving", "fencing", "choosing", "promoting")

    def __init__(self, servers):
        """Start watching `servers`, a dict by name.  Their methods may block or raise OSError."""
        self.servers = servers
        self.primary, self.term, self.chosen = SERVERS[0], 0, ""
        self.answered_at = time.monotonic()
        self.positions = {}
        self.followers = set()
        self.lock = threading.RLock()
        self.closed = threading.Event()
        self.machine = Machine(self, self.states, initial="serving", auto_transitions=False)
        self.machine.add_transition("silence", "serving", "fencing", after="fence")
        self.machine.add_transition("fenced", "fencing", "choosing", after="read_positions")
        self.machine.add_transition("all_read", "choosing", "promoting", after="promote")
        self.machine.add_transition("promoted", "promoting", "serving", after="lead")
        self.start(self.check)
        self.lead()

    def close(self):
        self.closed.set()

    def start(self, work, *arguments):
        threading.Thread(target=work, args=arguments, daemon=True).start()

    def retry(self, request, *arguments):
        """Call `request` with backoff until it succeeds.  Return its result, or None if closed."""
        pause = 1.0
        while not self.closed.is_set():
            try:
                return request(*arguments)
            except OSError as error:
                log.warning("%s failed: %s", request.__name__, error)
                self.closed.wait(pause)
                pause = min(2 * pause, LONGEST_PAUSE)
        return None

    def check(self):
        """Poll the primary until closed, and start a failover if it is silent for too long."""
        while not self.closed.wait(CHECK_INTERVAL):
            with self.lock:
                primary, term = self.primary, self.term
            try:
                self.servers[primary].check(term)
            except OSError as error:
                log.warning("%s does not answer: %s", primary, error)
            else:
                with self.lock:
                    if primary == self.primary:
                        self.answered_at = time.monotonic()
            with self.lock:
                silent = time.monotonic() >= self.answered_at + TIMEOUT
                if silent and self.state == "serving":
                    self.silence()

    def fence(self):
        def work(primary, term):
            self.retry(self.servers[primary].fence, term)
            with self.lock:
                if not self.closed.is_set():
                    self.fenced()

        self.start(work, self.primary, self.term)

    def replicas(self):
        return [name for name in SERVERS if name != self.primary]

    def read_positions(self):
        def work(replica, term):
            position = self.retry(self.servers[replica].position, term)
            with self.lock:
                self.positions[replica] = position
                if len(self.positions) == len(self.replicas()) and not self.closed.is_set():
                    self.all_read()

        self.positions = {}
        for replica in self.replicas():
            self.start(work, replica, self.term)

    def promote(self):
        def work(chosen, term):
            self.retry(self.servers[chosen].promote, term)
            with self.lock:
                self.primary, self.term, self.answered_at = chosen, term, time.monotonic()
                if not self.closed.is_set():
                    self.promoted()

        self.chosen = max(self.positions, key=self.positions.__getitem__)
        self.start(work, self.chosen, self.term + 1)

    def lead(self):
        """Make each replica follow the primary, retrying until it does or the term changes."""

        def work(replica, primary, term):
            while not self.closed.is_set() and term == self.term:
                try:
                    self.servers[replica].follow(primary, term)
                    break
                except OSError as error:
                    log.warning("%s cannot follow: %s", replica, error)
                    self.closed.wait(1.0)
            with self.lock:
                if term == self.term:
                    self.followers.add(replica)

        self.followers = set()
        for replica in self.replicas():
            self.start(work, replica, self.primary, self.term)
