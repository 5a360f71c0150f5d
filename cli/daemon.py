"""Signal handling and exit statuses for the programs that run a daemon."""

import resource
import signal
import sys
from collections.abc import Callable
from contextlib import suppress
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


def raise_open_file_limit() -> None:
    """Raise the soft limit to the hard one.  The daemons size their ports by the result."""
    _, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    with suppress(ValueError):  # not permitted
        resource.setrlimit(resource.RLIMIT_NOFILE, (hard, hard))


def stop_on_signals(daemon: Daemon) -> None:
    """Stop `daemon` on SIGTERM and SIGINT."""
    for number in (signal.SIGTERM, signal.SIGINT):
        signal.signal(number, lambda received, _: daemon.stop(received))
