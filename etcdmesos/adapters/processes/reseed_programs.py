"""Runs the helper programs of a reseed: a temporary etcd on copied data, and the restore tool.

Both run in the sandbox, write to `reseed.log`, and die with the executor.  `sandbox/downloads.py`
fetches the tool.
"""

import queue
import signal
import socket
import threading
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path

from attrs import frozen

from etcdmesos.adapters.processes.child_process import CannotStart, ChildProcess, ProcessExit
from etcdmesos.errors import EtcdMesosError
from etcdmesos.etcd.errors import last_error_in_log, tool_error
from etcdmesos.loggers import get_logger
from etcdmesos.statemachine.threads import WorkerClosed

log = get_logger(__name__)

LOG_FILE = "reseed.log"
STOP_TIMEOUT = 10.0
_POLL_SECONDS = 0.05

_PRIVATE_LOOPBACK = "127.77.77.77"
"""A loopback address that no agent uses.

The temporary etcd can listen there on the member's ports, hidden from the member's peers and
clients.
"""
_CLEAN_EXIT_STATUSES = (0, -signal.SIGTERM)

ExitQueue = queue.Queue[ProcessExit | CannotStart]
"""Receives a program's exit, or its failure to start."""


class Cancelled(EtcdMesosError):
    """The operation was cancelled before it finished."""


@frozen
class TemporaryEtcd:
    """A handle to a running temporary etcd."""

    client_url: str
    wait_for_exit: Callable[[float], str]
    """Waits up to the given seconds, and returns the exit reason, or "" if etcd still runs."""
    stop: Callable[[], None] = lambda: None
    """Stops etcd gracefully, so that it flushes its data.  Raises CannotStart if that fails."""


class ProgramRunner:
    """Runs cancellable helper programs in a sandbox, one at a time."""

    def __init__(
        self,
        sandbox: Path,
        cancelled: threading.Event,
        inherited: Callable[[], Sequence[int]] = tuple,
    ) -> None:
        """Prepare to run programs, which get the file descriptors that `inherited` returns.

        Setting `cancelled` soon kills the running program.
        """
        self._cancelled = cancelled
        self._child = ChildProcess(
            "reseed", folder=sandbox, log_file=sandbox / LOG_FILE, inherited=inherited
        )
        self._run_number = 0
        self.exited_by_itself = False
        """Whether the last program has ended with an exit status, and not by a signal."""

    def raise_if_cancelled(self) -> None:
        """Raise Cancelled if the current operation has been cancelled."""
        if self._cancelled.is_set():
            raise Cancelled("stopped before it finished")

    def close(self) -> None:
        """Kill the running program, and wait until it is reaped."""
        self._child.close()

    def run(self, program: Path, arguments: Sequence[str], seconds: float) -> None:
        """Run `program` until it exits.

        Raises CannotStart if it fails or takes longer than `seconds`, and Cancelled.
        """
        exits = self._start([str(program), *arguments])
        deadline = time.monotonic() + seconds
        failure = ""
        while not failure:
            if self._cancelled.is_set() or time.monotonic() > deadline:
                self._kill(exits)
                if self._cancelled.is_set():
                    raise Cancelled("stopped before it finished")
                raise CannotStart(f"{program.name} did not exit within {seconds:g} s")
            result = _poll_exit(exits, _POLL_SECONDS)
            if isinstance(result, ProcessExit) and result.wait_status == 0:
                return
            # This is "" while the program still runs.
            failure = _describe_exit(result, tool_error)
        raise CannotStart(f"{program.name}: {failure}")

    @contextmanager
    def run_etcd_on_copy(
        self,
        etcd: str,
        data_directory: str,
        name: str,
        ports: Sequence[int] = (),
        tls: Sequence[str] = (),
    ) -> Iterator[TemporaryEtcd]:
        """Run a single-member etcd on a copy of a member's data, listening only on loopback.

        `ports` are the client and peer ports, by default any free ones.  With
        `--enforce_container_ports`, an agent kills a container that uses ports other than its
        task's.  `tls` holds etcd's TLS options.
        """
        host = _PRIVATE_LOOPBACK if ports else "127.0.0.1"
        base_url = f"{'https' if tls else 'http'}://{host}"
        client_url, peer_url = (
            f"{base_url}:{port}" for port in ports or (free_port(), free_port())
        )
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
            f"--listen-client-urls={client_url}",
            f"--advertise-client-urls={client_url}",
            f"--listen-peer-urls={peer_url}",
            f"--initial-advertise-peer-urls={peer_url}",
            f"--initial-cluster={name}={peer_url}",
            "--logger=zap",
            "--log-outputs=stderr",
            *tls,
        ]
        with self.run_etcd(command, client_url) as running:
            yield running

    @contextmanager
    def run_etcd(self, command: Sequence[str], client_url: str) -> Iterator[TemporaryEtcd]:
        """Start etcd with `command`, and stop it when the `with` block ends."""
        exits = self._start(command)
        results: list[ProcessExit | CannotStart] = []  # gets one item, when etcd has exited

        def wait_for_exit(seconds: float) -> str:
            """Wait up to `seconds`, and return why etcd has exited, or "" if it still runs."""
            if not results and (result := _poll_exit(exits, seconds)) is not None:
                results.append(result)
            return _describe_exit(results[0], last_error_in_log) if results else ""

        def stop() -> None:
            """Stop etcd with SIGTERM.  Raises CannotStart unless it exits cleanly."""
            self._child.signal(self._run_number, signal.SIGTERM)
            reason = wait_for_exit(STOP_TIMEOUT) or f"did not exit within {STOP_TIMEOUT:g} s"
            # After a graceful shutdown, etcd kills itself with the signal that it received.
            result = results[0] if results else None
            if not (isinstance(result, ProcessExit) and result.wait_status in _CLEAN_EXIT_STATUSES):
                raise CannotStart(f"the temporary etcd {reason}")

        try:
            yield TemporaryEtcd(client_url, wait_for_exit, stop)
        finally:
            if not results:
                self._child.signal(self._run_number, signal.SIGTERM)
                if not wait_for_exit(STOP_TIMEOUT):
                    self._kill(exits)

    def _start(self, command: Sequence[str]) -> ExitQueue:
        """Start `command` in the background, and return the queue that will receive its exit."""
        self._run_number += 1
        self.exited_by_itself = False
        run = self._run_number
        exits: ExitQueue = queue.Queue()

        def run_child() -> None:
            try:
                result = self._child.run(run, command, _ignore_pid)
                self.exited_by_itself = result.wait_status >= 0
                exits.put(result)
            except CannotStart as error:
                exits.put(error)

        try:
            self._child.do(run_child)
        except WorkerClosed:
            raise CannotStart("the executor is shutting down") from None
        return exits

    def _kill(self, exits: ExitQueue) -> None:
        """Kill the running program, and wait until `exits` reports its end."""
        deadline = time.monotonic() + STOP_TIMEOUT
        while time.monotonic() < deadline:
            # Repeat the signal, because the program may not have started yet.
            self._child.signal(self._run_number, signal.SIGKILL)
            if _poll_exit(exits, _POLL_SECONDS) is not None:
                return
        log.error("a program cannot be killed")


def _ignore_pid(_pid: int) -> None:
    """Do nothing with a started child's pid.  `ChildProcess.run` requires such a callback."""


def _poll_exit(exits: ExitQueue, seconds: float) -> ProcessExit | CannotStart | None:
    """Wait up to `seconds` for a program's exit or failed start.  None means that it still runs."""
    try:
        return exits.get(timeout=seconds)
    except queue.Empty:
        return None


def _describe_exit(
    result: ProcessExit | CannotStart | None, find_error: Callable[[str], str]
) -> str:
    """Describe a program's exit, with the error from its log.  Return "" if it still runs."""
    if result is None:
        return ""
    if isinstance(result, CannotStart):
        return str(result)
    error = find_error(result.log_tail) or "it printed nothing"
    return f"ended with status {result.wait_status}: {error}"


def free_port() -> int:
    """Return a loopback port that is currently free."""
    with socket.socket() as probe:
        probe.bind(("127.0.0.1", 0))
        port: int = probe.getsockname()[1]
        return port
