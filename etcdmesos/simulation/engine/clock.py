"""Virtual time: a queue of functions to be called, in the order of their times.

Functions due at the same instant run in the order in which they were asked for, so that a seed
gives one trace and no other.  Nothing here knows what is simulated, draws anything at random, or
looks at the real clock.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from heapq import heappop, heappush
from typing import Any

from etcdmesos.simulation.judging import Runaway

__all__ = ["Clock", "ProcessClock", "Timer"]


class Timer:
    """A call that is due at `time`; `cancel` makes it never happen."""

    __slots__ = ("_arguments", "_function", "time")

    def __init__(self, time: float, function: Callable[..., object], arguments: Any) -> None:
        self.time = time
        self._function: Callable[..., object] | None = function
        self._arguments: Any = arguments

    @property
    def pending(self) -> bool:
        """Whether the call is still to come."""
        return self._function is not None

    def cancel(self) -> None:
        """Do not call; without effect once it was called."""
        self._function = None
        self._arguments = ()

    def fire(self) -> None:
        """Call now, unless cancelled or called before.  For the clock alone."""
        function, arguments = self._function, self._arguments
        if function is not None:
            self._function = None
            self._arguments = ()
            function(*arguments)


class Clock:
    """Virtual seconds since the world began.  Only this object moves `now`."""

    __slots__ = ("_queue", "_sequence", "now")

    def __init__(self) -> None:
        self.now = 0.0
        self._queue: list[tuple[float, int, Timer]] = []
        self._sequence = 0

    def call_at(self, time: float, function: Callable[..., object], *arguments: Any) -> Timer:
        """Call `function(*arguments)` at `time`; at once, but not from here, if that is past."""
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
        """When the next call is due; None when nothing is."""
        queue = self._queue
        while queue and not queue[0][2].pending:
            heappop(queue)
        return queue[0][0] if queue else None

    def step(self) -> bool:
        """Move to the next call and make it.  False when there is none."""
        if self.next_time() is None:
            return False
        self.now, _, timer = heappop(self._queue)
        timer.fire()
        return True

    def run_until(self, time: float, *, calls_max: int = 10_000) -> None:
        """Make every call due up to `time`, and stay there.

        Raises Runaway after at least `calls_max` calls at one time, or a hundred times as many
        until `time`: some two parts keep each other busy.
        """
        queue = self._queue
        for _ in range(100):
            stood_at = self.now
            for _ in range(calls_max):
                if not queue or queue[0][0] > time:
                    self.now = max(self.now, time)
                    return
                self.now, _, timer = heappop(queue)
                timer.fire()
            if self.now == stood_at:
                raise Runaway(f"the clock is still at {self.now} after {calls_max} calls")
        raise Runaway(f"the clock has only reached {self.now} after {100 * calls_max} calls")

    def run_while(self, condition: Callable[[], object], until: float) -> bool:
        """Make calls as long as `condition()` holds; whether it ended before `until`."""
        while condition():
            due = self.next_time()
            if due is None or due > until:
                self.now = max(self.now, until)
                return False
            self.step()
        return True


# Time as one process has it: nothing happens in it while it is stopped, nothing after its end.
#
# What would have happened meanwhile happens when it goes on, in the same order.


class ProcessClock:
    """The world's clock, for whatever runs beside the core of one process."""

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._held: deque[tuple[Callable[..., object], Any]] = deque()
        self._stopped = False
        self._ended = False

    @property
    def now(self) -> float:
        return self._clock.now

    @property
    def stopped(self) -> bool:
        """Whether the process stands still."""
        return self._stopped

    def call_after(self, delay: float, function: Callable[..., object], *arguments: Any) -> Timer:
        """Call `function(*arguments)` in `delay` seconds, if the process can."""
        return self._clock.call_after(delay, self.run, function, *arguments)

    def run(self, function: Callable[..., object], *arguments: Any) -> None:
        """Something comes to the process: now, when it goes on, or never."""
        if self._ended:
            return
        if self._stopped:
            self._held.append((function, arguments))
        else:
            function(*arguments)

    def stop(self) -> None:
        """SIGSTOP."""
        self._stopped = True

    def go_on(self) -> None:
        """SIGCONT."""
        self._stopped = False
        while self._held and not self._stopped:
            function, arguments = self._held.popleft()
            self.run(function, *arguments)

    def end(self) -> None:
        """The process is gone."""
        self._ended = True
        self._held.clear()
