"""Asks for confirmation before a command that can lose data.

The question goes to stderr, so that it is still seen when the output is piped.
"""

import os
import sys
from collections.abc import Iterable

from etcdmesos.cli.logs import print_stderr
from etcdmesos.client.admin import Client
from etcdmesos.errors import EtcdMesosError

from .output import Values


class Cancelled(EtcdMesosError):
    """The operator did not confirm."""


def must_confirm(values: Values) -> bool:
    """Return whether the command was typed at an interactive shell, without -yes or -dry-run."""
    on_terminal = all(stream and stream.isatty() for stream in (sys.stdin, sys.stderr))
    return on_terminal and _leads_foreground_job() and not (values["yes"] or values.get("dry_run"))


def _leads_foreground_job() -> bool:
    """Return whether this process leads the terminal's foreground process group.

    An interactive shell gives each command its own process group.  A script does not.
    """
    try:
        return os.tcgetpgrp(sys.stdin.fileno()) == os.getpid()
    except OSError:  # stdin is not the controlling terminal
        return False


def confirm(client: Client, loss: str, details: Iterable[str] = ()) -> None:
    """Print what which cluster would lose, and return if the operator agrees.  Raises Cancelled."""
    cluster = client.get("status")["cluster_name"]
    for line in (*details, f"Cluster {cluster}: {loss}"):
        print_stderr(line)
    answer = b""
    try:
        sys.stderr.write("Continue? [y/N] ")
        sys.stderr.flush()
        answer = sys.stdin.buffer.readline()
    finally:
        if not answer.endswith(b"\n"):  # Ctrl-C or Ctrl-D
            print_stderr("")
    if answer.strip().lower() not in (b"y", b"yes"):
        raise Cancelled("cancelled: nothing was changed")
