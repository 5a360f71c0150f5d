"""The tests' common timeout, and a function that waits for a condition."""

import time
from collections.abc import Callable
from typing import Any

LIMIT = 90.0
"""The timeout of any wait, in seconds.

It is long for busy machines, and delays no passing test.
"""


class TimedOut(AssertionError):
    """A test's wait timed out.  `flaky.py` may retry the test."""


def until(
    condition: Callable[[], Any],
    what: str = "",
    pause: float = 0.02,
    ignoring: tuple[type[Exception], ...] = (),
) -> Any:
    """Poll `condition` every `pause` seconds, and return its first true value.

    Exceptions in `ignoring` count as false.  Raises TimedOut after LIMIT.
    """
    deadline = time.monotonic() + LIMIT
    while True:
        last_error = ""
        try:
            if value := condition():
                return value
        except ignoring as error:
            last_error = f": {error!r}"
        if time.monotonic() > deadline:
            raise TimedOut(f"{what or condition}: not within {LIMIT:g} s{last_error}")
        time.sleep(pause)
