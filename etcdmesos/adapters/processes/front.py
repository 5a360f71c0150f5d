"""The proxy's front as a child process: started, signalled, asked how it is.

What it is and when it is needed is `etcdmesos.proxy`'s.
"""

from __future__ import annotations

import contextlib
import shutil
from pathlib import Path

from etcdmesos.adapters.http.client import Limits, RequestFailed, request
from etcdmesos.adapters.processes.child_process import CannotStart, ChildProcess
from etcdmesos.proxy.model import (
    DATA_FOLDER,
    CheckFront,
    FrontChecked,
    FrontExited,
    FrontStarted,
    SignalFront,
    StartFront,
    front_is_healthy,
)
from etcdmesos.statemachine.ports import Post
from etcdmesos.statemachine.step import Command, CommandDone, CommandFailed, Event
from etcdmesos.statemachine.threads import OrderedWorker, Port

LOG_FILE = "front.log"

CHECK_WITHIN = 3.0
"""Seconds for the front to answer: etcd answers /health by a read, and an election takes one or
two."""

_CLOSE_WITHIN = CHECK_WITHIN + 1.0

_LINE_LENGTH = 300

_ANSWER_BYTES_MAX = 64 * 1024


class FrontProcess(Port):
    """A CommandPort for StartFront, SignalFront and CheckFront.

    SignalFront ends at once, StartFront within milliseconds, CheckFront within 3 s.
    """

    carries_out = (StartFront, SignalFront, CheckFront)
    harmless = carries_out
    expected = (CannotStart,)
    process = "proxy"
    close_seconds = _CLOSE_WITHIN

    def __init__(self, post: Post[Event], *, folder: Path, binary: str, address: str) -> None:
        """`binary` is etcd's path; fronts run in `folder`; `address` (host:port) is where they can
        be asked."""
        self._child = ChildProcess("front", folder=folder, log_file=folder / LOG_FILE)
        super().__init__(post, self._child, {CheckFront: OrderedWorker("front-check")})
        self._folder = folder
        self._binary = binary
        self._address = address

    def submit(self, command: Command, /) -> None:
        """Begin `command`.  Returns at once."""
        if not isinstance(command, SignalFront):
            super().submit(command)
        elif self._child.signal(command.run, command.signal):
            self._post(CommandDone(command=command))
        else:
            self._post(CommandFailed(command=command, reason="the front has already exited"))

    def _carry_out(self, command: Command, /) -> Event:
        if isinstance(command, CheckFront):
            return self._check(command)
        assert isinstance(command, StartFront)
        return self._run(command)

    def _run(self, command: StartFront) -> Event:
        def started(pid: int) -> None:
            self._post(FrontStarted(run=command.run, pid=pid))

        # What an earlier one knew, perhaps of another cluster, is of no use to this one.
        shutil.rmtree(self._folder / DATA_FOLDER, ignore_errors=True)
        with contextlib.suppress(OSError):  # which the start tells
            # Hosts clean /tmp of what was not used for days.
            self._folder.mkdir(mode=0o700, exist_ok=True)
        ended = self._child.run(command.run, [self._binary, *command.arguments], started)
        lines = ended.log_tail.strip().splitlines() or ["it printed nothing"]
        said = lines[-1][-_LINE_LENGTH:]
        return FrontExited(run=command.run, wait_status=ended.wait_status, said=said)

    def _check(self, command: CheckFront) -> Event:
        url = f"http://{self._address}/health"
        try:
            with request("GET", url, limits=Limits(total=CHECK_WITHIN)) as answer:
                body = answer.body(_ANSWER_BYTES_MAX)
                well = front_is_healthy(
                    command.kind, answer.status, body, has_users=command.has_users
                )
        except RequestFailed:
            well = False
        return FrontChecked(run=command.run, well=well)
