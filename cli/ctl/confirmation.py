"""Asks for consent before a command that can lose data.

The question goes to the terminal itself, so that no redirection hides it or answers it.
"""

import os
import sys
from collections.abc import Iterable

from etcdmesos.client.admin import Client
from etcdmesos.errors import BadUsage, EtcdMesosError
from etcdmesos.untrusted_text import printable

from .definition import Command
from .output import Values

_TERMINAL = "/dev/tty"


class Cancelled(EtcdMesosError):
    """The operator did not confirm."""


class ConsentMissing(BadUsage):
    """Nobody can be asked, and -yes is not set."""


def require_consent(command: Command, values: Values) -> None:
    """Note in `values["confirm"]` whether to ask.  Raises ConsentMissing if that is impossible."""
    loses_data = command.loses_data is not None and command.loses_data(values)
    values["confirm"] = loses_data and not (values["yes"] or values["dry_run"])
    if values["confirm"]:
        require_terminal(f"{command.name} can lose data")


def require_terminal(reason: str) -> None:
    """Raise ConsentMissing unless the operator can be asked.  A background job cannot ask."""
    if _foreground_job() != os.getpgrp():
        advice = "check it with -dry-run, and then add -yes"
        raise ConsentMissing(f"{reason}, and there is no terminal to ask on: {advice}")


def is_typed_at_shell() -> bool:
    """Return whether this process leads the foreground job, as one in a script does not."""
    on_terminal = all(stream and stream.isatty() for stream in (sys.stdin, sys.stderr))
    return on_terminal and _foreground_job() == os.getpid()


def _foreground_job() -> int | None:
    """Return the process group that may read this process's terminal, or None if it has none."""
    try:
        with open(_TERMINAL, "rb", buffering=0) as terminal:
            return os.tcgetpgrp(terminal.fileno())
    except OSError:
        return None


def confirm(client: Client, loss: str, details: Iterable[str] = ()) -> None:
    """Show what which cluster would lose, and return if the operator agrees.  Raises Cancelled."""
    lines = (*details, f"Cluster {client.get('status')['cluster_name']}: {loss}")
    question = "\n".join([*map(printable, lines), "Continue? [y/N] "])
    answer = b""
    with open(_TERMINAL, "r+b", buffering=0) as terminal:
        try:
            terminal.write(question.encode(errors="replace"))
            answer = terminal.readline()
        finally:
            if not answer.endswith(b"\n"):  # Ctrl-C or Ctrl-D
                terminal.write(b"\n")
    if answer.strip().lower() not in (b"y", b"yes"):
        raise Cancelled("cancelled: nothing was changed")
