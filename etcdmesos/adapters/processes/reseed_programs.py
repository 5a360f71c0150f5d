"""Programs that reseeding runs beside the member: etcd on a copy, and the tool that restores.

Both are children that die with us, run in the sandbox, and write to `reseed.log`.  Where the tool
comes from is in `sandbox/data_copy.py`.
"""

from __future__ import annotations

import queue
import signal
import socket
import threading
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path

from attrs import frozen

from etcdmesos.adapters.processes.child_process import CannotStart, ChildProcess, Ended
from etcdmesos.errors import EtcdMesosError
from etcdmesos.etcd.errors import last_error_in_log
from etcdmesos.loggers import get_logger
from etcdmesos.statemachine.threads import WorkerClosed

log = get_logger(__name__)

LOG_FILE = "reseed.log"
STOP_WITHIN = 10.0
_LOOK_EVERY = 0.05

_NOBODYS = "127.77.77.77"
"""A loopback address that no agent has: a copy can be at a member's ports there, and is not found
by those who know the member."""
_AT_PEACE = (0, -signal.SIGTERM)

End = queue.SimpleQueue[Ended | CannotStart]
"""Where a program's end will be."""


class Cancelled(EtcdMesosError):
    """What was under way is not wanted any more."""


@frozen
class Running:
    """An etcd on a copy."""

    client_url: str
    ended: Callable[[float], str]
    """Waits so many seconds; how it ended, "" while it runs."""
    stop: Callable[[], None] = lambda: None
    """Has it write all it has and end.  Raises CannotStart when it did not end so."""


class Programs:
    """One program at a time."""

    def __init__(
        self,
        sandbox: Path,
        cancelled: threading.Event,
        inherited: Callable[[], Sequence[int]] = tuple,
    ) -> None:
        """A program is killed soon after `cancelled` is set; `inherited` as in ChildProcess."""
        self._sandbox = sandbox
        self._cancelled = cancelled
        self._child = ChildProcess(
            "reseed", folder=sandbox, log_file=sandbox / LOG_FILE, inherited=inherited
        )
        self._runs = 0

    def go_on(self) -> None:
        """Raises Cancelled when what is under way is to end."""
        if self._cancelled.is_set():
            raise Cancelled("stopped before it finished")

    def close(self) -> None:
        """Kill what runs and wait until it is reaped."""
        self._child.close()

    def run(self, program: Path, arguments: Sequence[str], seconds: float) -> None:
        """Run to its end.  Raises CannotStart when that is none good, or not within `seconds`, and
        Cancelled."""
        end = self._begin([str(program), *arguments])
        deadline = time.monotonic() + seconds
        said = ""
        while not said:
            if self._cancelled.is_set() or time.monotonic() > deadline:
                self._kill(end)
                if self._cancelled.is_set():
                    raise Cancelled("stopped before it finished")
                raise CannotStart(f"{program.name} did not exit within {seconds:g} s")
            ended = _wait(end, _LOOK_EVERY)
            if isinstance(ended, Ended) and ended.wait_status == 0:
                return
            said = _words(ended, _last_line)
        raise CannotStart(f"{program.name}: {said}")

    @contextmanager
    def copy_of(
        self,
        etcd: str,
        data_directory: str,
        name: str,
        ports: Sequence[int] = (),
        tls: Sequence[str] = (),
    ) -> Iterator[Running]:
        """etcd run alone on a copy of a member's data, on loopback ports that nobody is told.

        `ports` are two that are free, if not any will do: agents may end a container for others
        than its task's (`--enforce_container_ports`).  `tls` are etcd's options for that.
        """
        host = _NOBODYS if ports else "127.0.0.1"
        where = f"{'https' if tls else 'http'}://{host}"
        client, peer = (f"{where}:{port}" for port in ports or (free_port(), free_port()))
        command = [
            etcd,
            f"--name={name}",
            f"--data-dir={data_directory}",
            "--force-new-cluster",
            # Without a quota, applying the log cannot raise an alarm.
            "--quota-backend-bytes=-1",
            # etcd waits for an election timeout before it leads.
            "--heartbeat-interval=20",
            "--election-timeout=200",
            f"--listen-client-urls={client}",
            f"--advertise-client-urls={client}",
            f"--listen-peer-urls={peer}",
            f"--initial-advertise-peer-urls={peer}",
            f"--initial-cluster={name}={peer}",
            "--logger=zap",
            "--log-outputs=stderr",
            *tls,
        ]
        with self.serving(command, client) as running:
            yield running

    @contextmanager
    def serving(self, command: Sequence[str], client_url: str) -> Iterator[Running]:
        """An etcd that runs until the end of the `with`, started by `command`."""
        end = self._begin(command)
        over: list[Ended | CannotStart] = []

        def ended(seconds: float) -> str:
            if not over and (one := _wait(end, seconds)) is not None:
                over.append(one)
            return _words(over[0], last_error_in_log) if over else ""

        def stop() -> None:
            self._child.signal(self._runs, signal.SIGTERM)
            said = ended(STOP_WITHIN) or f"did not exit within {STOP_WITHIN:g} s"
            # Once all is written, etcd ends by the signal that it was sent.
            if not (over and isinstance(over[0], Ended) and over[0].wait_status in _AT_PEACE):
                raise CannotStart(f"the temporary etcd {said}")

        try:
            yield Running(client_url, ended, stop)
        finally:
            if not over:
                self._child.signal(self._runs, signal.SIGTERM)
                if not ended(STOP_WITHIN):
                    self._kill(end)

    def _begin(self, command: Sequence[str]) -> End:
        self._runs += 1
        run = self._runs
        end: End = queue.SimpleQueue()

        def keep() -> None:
            try:
                end.put(self._child.run(run, command, _ignore))
            except CannotStart as error:
                end.put(error)

        try:
            self._child.do(keep)
        except WorkerClosed:
            raise CannotStart("the executor is shutting down") from None
        return end

    def _kill(self, end: End) -> None:
        deadline = time.monotonic() + STOP_WITHIN
        while time.monotonic() < deadline:
            # It may not have been started yet.
            self._child.signal(self._runs, signal.SIGKILL)
            if _wait(end, _LOOK_EVERY) is not None:
                return
        log.error("a program cannot be killed")


def _ignore(_pid: int) -> None:
    """Nobody needs the process id: the end is what is waited for."""


def _wait(end: End, seconds: float) -> Ended | CannotStart | None:
    try:
        return end.get(timeout=seconds)
    except queue.Empty:
        return None


def _words(ended: Ended | CannotStart | None, speaking: Callable[[str], str]) -> str:
    """How it ended, with what it said last, as `speaking` finds it in its log; "" for None."""
    if ended is None:
        return ""
    if isinstance(ended, CannotStart):
        return str(ended)
    return (
        f"ended with status {ended.wait_status}: {speaking(ended.log_tail) or 'it printed nothing'}"
    )


def _last_line(log: str) -> str:
    line = (log.strip().splitlines() or [""])[-1]
    return (last_error_in_log(line) if line.startswith("{") else "") or line[-300:]


def free_port() -> int:
    """A port of the loopback interface that is free at the moment."""
    with socket.socket() as probe:
        probe.bind(("127.0.0.1", 0))
        port: int = probe.getsockname()[1]
        return port
