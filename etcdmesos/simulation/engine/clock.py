"""Virtual time, implemented as a queue of scheduled calls.

Calls that are due at the same instant run in the order in which they were scheduled, so a seed
always gives the same trace.  This module uses neither random numbers nor the real clock.
"""

from collections import deque
from collections.abc import Callable
from heapq import heappop, heappush
from typing import Any

from etcdmesos.simulation.judging import Runaway

__all__ = ["Clock", "ProcessClock", "Timer"]


class Timer:
    """A scheduled call that is due at `time`."""

    __slots__ = ("_arguments", "_function", "time")

    def __init__(self, time: float, function: Callable[..., object], arguments: Any) -> None:
        self.time = time
        self._function: Callable[..., object] | None = function
        self._arguments: Any = arguments

    @property
    def pending(self) -> bool:
        """Whether the timer has neither fired nor been cancelled."""
        return self._function is not None

    def cancel(self) -> None:
        """Cancel the call.  This has no effect after the timer has fired."""
        self._function = None
        self._arguments = ()

    def fire(self) -> None:
        """Make the call if it is still pending.  Only the clock may use this method."""
        function = self._function
        arguments = self._arguments
        if function is not None:
            self._function = None
            self._arguments = ()
            function(*arguments)


class Clock:
    """Counts virtual seconds since the start of the run.  Only this class changes `now`."""

    __slots__ = ("_queue", "_sequence", "now")

    def __init__(self) -> None:
        self.now = 0.0
        # A heap of (due time, sequence number, timer).  The number keeps ties in order.
        self._queue: list[tuple[float, int, Timer]] = []
        self._sequence = 0

    def call_at(self, time: float, function: Callable[..., object], *arguments: Any) -> Timer:
        """Schedule `function(*arguments)` for `time`, or for now if that time has passed."""
        if time < self.now:
            time = self.now
        timer = Timer(time, function, arguments)
        self._sequence += 1
        heappush(self._queue, (time, self._sequence, timer))
        return timer

    def call_after(self, delay: float, function: Callable[..., object], *arguments: Any) -> Timer:
        """Call `function(*arguments)` in `delay` seconds."""
        time = self.now + delay if delay > 0.0 else self.now
        timer = Timer(time, function, arguments)
        self._sequence += 1
        heappush(self._queue, (time, self._sequence, timer))
        return timer

    def next_time(self) -> float | None:
        """Return when the next call is due, or None if no call is scheduled."""
        queue = self._queue
        while queue and not queue[0][2].pending:
            heappop(queue)
        return queue[0][0] if queue else None

    def step(self) -> bool:
        """Advance to the next call and make it.  Return False if there is none."""
        if self.next_time() is None:
            return False
        self.now, _, timer = heappop(self._queue)
        timer.fire()
        return True

    def run_until(self, time: float, *, calls_max: int = 10_000) -> None:
        """Advance to `time`, making every call that is due until then.

        Raises Runaway if a batch of `calls_max` calls does not advance the time, or if 100 batches
        do not reach `time`.  That means that components trigger each other endlessly.
        """
        queue = self._queue
        for _ in range(100):
            batch_started_at = self.now
            for _ in range(calls_max):
                if not queue or queue[0][0] > time:
                    self.now = max(self.now, time)
                    return
                self.now, _, timer = heappop(queue)
                timer.fire()
            if self.now == batch_started_at:
                raise Runaway(f"the clock is still at {self.now} after {calls_max} calls")
        raise Runaway(f"the clock has only reached {self.now} after {100 * calls_max} calls")

    def run_while(self, condition: Callable[[], object], until: float) -> bool:
        """Advance while `condition()` holds.  Return False if it still holds at `until`."""
        while condition():
            due = self.next_time()
            if due is None or due > until:
                self.now = max(self.now, until)
                return False
            self.step()
        return True


class ProcessClock:
    """The clock of one process's adapters.

    Calls that become due while the process is paused run in order when it resumes.  No call runs
    after it has exited.
    """

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._deferred_calls: deque[tuple[Callable[..., object], Any]] = deque()
        self._paused = False
        self._exited = False

    @property
    def now(self) -> float:
        return self._clock.now

    @property
    def paused(self) -> bool:
        """Whether the process is paused."""
        return self._paused

    def call_after(self, delay: float, function: Callable[..., object], *arguments: Any) -> Timer:
        """Pass `function(*arguments)` to `run` in `delay` seconds."""
        return self._clock.call_after(delay, self.run, function, *arguments)

    def run(self, function: Callable[..., object], *arguments: Any) -> None:
        """Call `function(*arguments)` now, or when the process resumes, unless it has exited."""
        if self._exited:
            return
        if self._paused:
            self._deferred_calls.append((function, arguments))
        else:
            function(*arguments)

    def pause(self) -> None:
        """Pause the process, like SIGSTOP."""
        self._paused = True

    def resume(self) -> None:
        """Resume the process, like SIGCONT, and make the deferred calls."""
        self._paused = False
        while self._deferred_calls and not self._paused:
            function, arguments = self._deferred_calls.popleft()
            self.run(function, *arguments)

    def mark_exited(self) -> None:
        """Mark the process as exited, and drop the deferred calls."""
        self._exited = True
        self._deferred_calls.clear()
