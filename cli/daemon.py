"""Signal handling and exit statuses for the programs that run a daemon."""

from __future__ import annotations

import signal
import sys
from collections.abc import Callable
from typing import NoReturn

from etcdmesos.daemons.daemon import Daemon
from etcdmesos.errors import BadChart, BadUsage, EtcdMesosError

from .logs import print_stderr


def run_and_exit(program: str, run: Callable[[list[str]], int]) -> NoReturn:
    """Call `run` with the command line, and exit with its result.

    An error is printed as one line.  The status is then 2 for bad usage, and 1 for a failure.
    """
    try:
        sys.exit(run(sys.argv[1:]))
    except EtcdMesosError as error:
        print_stderr(f"{program}: {error}")
        sys.exit(2 if isinstance(error, BadUsage | BadChart) else 1)


def stop_on_signals(daemon: Daemon) -> None:
    """Stop `daemon` on SIGTERM and SIGINT."""
    for number in (signal.SIGTERM, signal.SIGINT):
        signal.signal(number, lambda received, _: daemon.stop(received))
