"""Runs commands, writes files and waits, for the other modules of the bed."""

import shlex
import subprocess
import time
from collections.abc import Callable, Iterable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

from tests.support.waiting import TimedOut

TIMEOUT_SECONDS = 300.0
"""The default timeout of a wait, and of a command on a machine."""


class CommandFailed(AssertionError):
    """A command exited with an error.  The message has its output."""


def run(*command: object, stdin: str = "", label: str = "") -> str:
    """Run a command, and return its stdout.  Raises CommandFailed, which names it by `label`."""
    __tracebackhide__ = True
    words = [str(word) for word in command]
    result = subprocess.run(words, input=stdin, capture_output=True, text=True, errors="replace")
    if result.returncode != 0:
        output = (result.stdout + result.stderr).strip()
        raise CommandFailed(f"{label or shlex.join(words)}: status {result.returncode}\n{output}")
    return result.stdout


def write_file(path: Path, text: str, mode: int = 0o644) -> None:
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(text)
    path.chmod(mode)


def in_parallel(function: Callable[[Any], Any], items: Iterable[Any]) -> list[Any]:
    """Call `function` for all items at once, and return the results in their order."""
    with ThreadPoolExecutor(max_workers=32) as pool:
        return list(pool.map(function, items))


def wait_for(condition: Callable[[], Any], what: str, seconds: float = TIMEOUT_SECONDS) -> Any:
    """Poll `condition`, and return its first true value.  Raises TimedOut.

    A failed command counts as false, because the server that it asks may still be starting.
    """
    __tracebackhide__ = True
    deadline = time.monotonic() + seconds
    while True:
        last_error = ""
        try:
            if value := condition():
                return value
        except CommandFailed as error:
            last_error = f"\n{error}"
        if time.monotonic() > deadline:
            raise TimedOut(f"{what}: not within {seconds:.0f} s{last_error}")
        time.sleep(0.5)


def report(text: str) -> None:
    """Print a step of a story, with the time that the machines' journals use."""
    # A single write keeps the lines of several threads apart.
    print(f"{time.strftime('%H:%M:%S', time.gmtime())} {text}\n", end="", flush=True)
