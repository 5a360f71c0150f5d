"""Starts, signals and health-checks the proxy's front: an etcd gateway or gRPC proxy process.

`etcdmesos.proxy` decides which front to run, and when.
"""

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
    FrontKind,
    FrontStarted,
    SignalFront,
    StartFront,
    front_is_healthy,
)
from etcdmesos.statemachine.ports import Post
from etcdmesos.statemachine.step import Command, CommandDone, CommandFailed, Event
from etcdmesos.statemachine.threads import OrderedWorker, Port

LOG_FILE = "front.log"

HEALTH_CHECK_TIMEOUT = 3.0
"""Seconds to wait for a check.  grpc-proxy reads a key, which an election can delay by 1 to 2 s."""

_CLOSE_TIMEOUT = HEALTH_CHECK_TIMEOUT + 1.0

_MAX_LINE_CHARS = 300

_MAX_RESPONSE_BYTES = 64 * 1024


class FrontProcess(Port):
    """A CommandPort for StartFront, SignalFront and CheckFront.

    SignalFront ends at once, StartFront within milliseconds, CheckFront within 3 s.
    """

    carries_out = (StartFront, SignalFront, CheckFront)
    harmless = carries_out
    expected = (CannotStart,)
    process = "proxy"
    close_seconds = _CLOSE_TIMEOUT

    def __init__(self, post: Post[Event], *, folder: Path, binary: str, address: str) -> None:
        """Prepare to run the front: the etcd gateway or gRPC proxy to which clients connect.

        It runs the etcd `binary` in `folder`, and is reached at `address` (host:port).
        """
        self._child = ChildProcess("front", folder=folder, log_file=folder / LOG_FILE)
        super().__init__(post, self._child, {CheckFront: OrderedWorker("front-check")})
        self._folder = folder
        self._binary = binary
        self._address = address

    def submit(self, command: Command, /) -> None:
        """Queue `command`, but send a signal to the front (etcd's proxy process) at once."""
        if not isinstance(command, SignalFront):
            super().submit(command)
        elif self._child.signal(command.run, command.signal):
            self._post(CommandDone(command=command))
        else:
            self._post(CommandFailed(command=command, reason="the front has already exited"))

    def _carry_out(self, command: Command, /) -> Event:
        """Check or run the front, the etcd gateway or gRPC proxy to which clients connect."""
        if isinstance(command, CheckFront):
            return self._check_health(command)
        assert isinstance(command, StartFront)
        return self._run(command)

    def _run(self, command: StartFront) -> Event:
        """Run the front (etcd's gateway or gRPC proxy), and return an event when it exits."""

        def started(pid: int) -> None:
            self._post(FrontStarted(run=command.run, pid=pid))

        # Delete the previous front's data, which may belong to another cluster.
        shutil.rmtree(self._folder / DATA_FOLDER, ignore_errors=True)
        with contextlib.suppress(OSError):  # starting the child reports this error
            # Recreate the folder: hosts delete entries of /tmp that have been unused for days.
            self._folder.mkdir(mode=0o700, exist_ok=True)
        result = self._child.run(command.run, [self._binary, *command.arguments], started)
        lines = result.log_tail.strip().splitlines() or ["it printed nothing"]
        last_line = lines[-1][-_MAX_LINE_CHARS:]
        return FrontExited(run=command.run, wait_status=result.wait_status, said=last_line)

    def _check_health(self, command: CheckFront) -> Event:
        """Send a request through the front (etcd's proxy process), and report the result."""
        # grpc-proxy answers /health itself, with a read.  The other fronts would forward it to a
        # member, which keeps a new root token for each one, and reports an alarm as a failure.
        path = "/health" if command.kind is FrontKind.GRPC_PROXY else "/version"
        url = f"http://{self._address}{path}"
        try:
            with request("GET", url, limits=Limits(total=HEALTH_CHECK_TIMEOUT)) as response:
                body = response.body(_MAX_RESPONSE_BYTES)
                healthy = front_is_healthy(response.status, body, has_users=command.has_users)
        except RequestFailed:
            healthy = False
        return FrontChecked(run=command.run, well=healthy)
