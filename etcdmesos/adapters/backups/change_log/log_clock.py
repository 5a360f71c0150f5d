"""The clock of the change log: Unix time that does not follow a brief step of the system clock."""

import threading
import time
from collections.abc import Callable

from etcdmesos.backups.changes import ClockStep

TOLERANCE_SECONDS = 1.0
"""A step of the system clock up to this size is followed at once."""
SETTLE_SECONDS = 300.0
"""A step that has lasted this long counts as a correction."""


class LogClock:
    """A thread-safe wall clock that follows the monotonic clock when the system clock steps."""

    def __init__(
        self,
        wall_clock: Callable[[], float] = time.time,  # noqa: TID251
        monotonic: Callable[[], float] = time.monotonic,
    ) -> None:
        self._wall_clock = wall_clock
        self._monotonic = monotonic
        self._lock = threading.Lock()
        self._offset = wall_clock() - monotonic()
        self.step: ClockStep | None = None
        """The system clock's jump that is being ignored, or None if there is none."""

    def now(self) -> float:
        """Return the Unix time, ignoring a jump of the system clock that was not adopted yet.

        The jump is recorded in `self.step`, and `adopt_step` adopts it if it lasts.
        """
        with self._lock:
            before, wall, after = self._monotonic(), self._wall_clock(), self._monotonic()
            time_without_jump = after + self._offset
            thread_was_paused = after - before > TOLERANCE_SECONDS / 10
            if thread_was_paused:
                return time_without_jump
            jump = wall - time_without_jump
            if abs(jump) <= TOLERANCE_SECONDS:
                self._offset = wall - after
                self.step = None
                return wall
            # Record a new jump, or the new size of a pending one, which keeps its start time.
            if self.step is None or abs(jump - self.step.seconds) > TOLERANCE_SECONDS:
                self.step = ClockStep(self.step.since if self.step else time_without_jump, jump)
            return time_without_jump

    def adopt_step(self, *, backwards: bool) -> float:
        """Adopt a jump of the system clock that has lasted SETTLE_SECONDS.  Return its size, or 0.

        A jump into the past is adopted only if `backwards` is true.
        """
        now = self.now()
        with self._lock:
            step = self.step
            if step is None or now < step.since + SETTLE_SECONDS:
                return 0.0
            if step.seconds < 0 and not backwards:
                return 0.0
            self._offset = self._offset + step.seconds
            self.step = None
            return step.seconds
