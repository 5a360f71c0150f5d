"""How long tests wait, and how they fail when the time is over."""

from __future__ import annotations

import time
from collections.abc import Callable
from typing import Any

LIMIT = 90.0
"""Seconds that anything may take on a busy machine.  Long: it costs nothing when all is well."""


class TimedOut(AssertionError):
    """What a test waited for did not happen in time.  See `flaky.py` for what follows."""


def until(
    condition: Callable[[], Any],
    what: str = "",
    pause: float = 0.02,
    ignoring: tuple[type[Exception], ...] = (),
) -> Any:
    """The first true value of `condition()`, which is called again after `pause` seconds, also
    when it raises one of `ignoring`.  Raises TimedOut after LIMIT."""
    deadline = time.monotonic() + LIMIT
    while True:
        said = ""
        try:
            if value := condition():
                return value
        except ignoring as error:
            said = f": {error!r}"
        if time.monotonic() > deadline:
            raise TimedOut(f"{what or condition}: not within {LIMIT:g} s{said}")
        time.sleep(pause)
