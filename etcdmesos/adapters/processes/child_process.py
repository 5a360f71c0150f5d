"""Starts, signals and reaps one child process at a time, and rotates its log.

The child always dies with its parent.  PR_SET_PDEATHSIG sends SIGKILL when the forking *thread*
exits, so one long-lived thread forks each child and waits until it is reaped.  The child stays in
the parent's session and process group, which the agent kills when it destroys a container.

The child writes directly to its log file.  With a pipe, a slow parent could block it.
"""

import contextlib
import ctypes
import os
import signal
import socket
import struct
import subprocess
import threading
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path

from attrs import frozen

from etcdmesos.errors import EtcdMesosError
from etcdmesos.loggers import get_logger
from etcdmesos.statemachine.threads import Job, OrderedWorker

log = get_logger(__name__)


LOG_BYTES_MAX = 16 * 1024 * 1024
"""A longer log is copied to <log>.1 and truncated.  Output written during the copy is lost."""

LOG_CHECK_INTERVAL = 30.0
TAIL_BYTES = 64 * 1024
REAP_TIMEOUT = 3.0

_PR_SET_PDEATHSIG = 1
# Loaded here, because between fork and exec as little as possible may happen.
_prctl = ctypes.CDLL(None, use_errno=True).prctl


def kill_when_parent_dies() -> None:
    """Ask for SIGKILL when the thread that forked this process exits."""
    _prctl(_PR_SET_PDEATHSIG, signal.SIGKILL)


class CannotStart(EtcdMesosError):
    """The child process cannot be started.  The message says why."""


@frozen(kw_only=True)
class ProcessExit:
    """How a child ended."""

    wait_status: int
    """The exit status, or the negated signal number, as in `Popen.returncode`."""
    log_tail: str
    """The last output that the child wrote to its log."""


class ChildProcess:
    """A Worker whose jobs run child processes, one at a time.

    Call `run` only from a job passed to `do`.  The other methods are safe on any thread.
    """

    def __init__(
        self,
        name: str,
        *,
        folder: Path,
        log_file: Path,
        inherited: Callable[[], Sequence[int]] = tuple,
    ) -> None:
        """Prepare to run children in `folder`, with the file descriptors that `inherited` returns.

        `name` appears in thread names and log messages.
        """
        self._inherited_fds = inherited
        self._name = name
        self._folder = folder
        self._log_file = log_file
        self._worker = OrderedWorker(f"{name}-process")
        """The forking thread.  It survives failed jobs, because its exit would kill the child."""
        self._process: subprocess.Popen[bytes] | None = None
        self._run_number = 0
        self._lock = threading.Lock()
        """Held while signalling or reaping, because a reaped pid may be reused.

        Signals use `os.kill`.  Popen's methods poll first, and could reap the child while another
        thread waits for it.
        """
        self._closed = threading.Event()
        self._reaped = threading.Event()
        self._reaped.set()
        threading.Thread(
            target=self._rotate_log_until_closed, name=f"{name}-log", daemon=True
        ).start()

    def do(self, job: Job) -> None:
        """Queue `job` on the thread that starts child processes.  Raises WorkerClosed."""
        self._worker.do(job)

    def join(self, seconds: float) -> None:
        """Wait until all jobs are done, at most `seconds`."""
        self._worker.join(seconds)

    def run(
        self,
        run_number: int,
        command: Sequence[str],
        on_started: Callable[[int], None],
        variables: Mapping[str, str] | None = None,
    ) -> ProcessExit:
        """Start `command`, call `on_started` with its pid, and wait for it to exit.

        `run_number` identifies this run for `signal`.  `variables` are defaults that the inherited
        environment overrides.  Raises CannotStart.
        """
        if self._closed.is_set():
            raise CannotStart("this program is shutting down")
        try:
            with open(self._log_file, "ab") as output:
                log_offset = output.tell()
                process = self._fork(command, output.fileno(), variables or {})
        except (OSError, subprocess.SubprocessError) as error:
            raise CannotStart(describe_os_error(error)) from error
        self._reaped.clear()
        with self._lock:
            self._process = process
            self._run_number = run_number
            if self._closed.is_set():
                os.kill(process.pid, signal.SIGKILL)
        on_started(process.pid)
        # Wait without reaping, so that the pid stays valid until the lock is held.
        os.waitid(os.P_PID, process.pid, os.WEXITED | os.WNOWAIT)
        with self._lock:
            wait_status = process.wait()
            self._process = None
        self._reaped.set()
        return ProcessExit(
            wait_status=wait_status, log_tail=read_log_tail(self._log_file, log_offset)
        )

    def signal(self, run_number: int, signal_number: int) -> bool:
        """Signal the child that `run` started under `run_number`.

        Return False if it is not running.
        """
        with self._lock:
            process = self._process if self._run_number == run_number else None
            if process is not None:
                os.kill(process.pid, signal_number)
        return process is not None

    def close(self) -> None:
        """Kill the child if it still runs, and wait until it is reaped."""
        self._closed.set()
        self._worker.close()
        with self._lock:
            if self._process is not None:
                os.kill(self._process.pid, signal.SIGKILL)
        if not self._reaped.wait(REAP_TIMEOUT):
            log.error(
                "a child process was not reaped", extra={"child": self._name, "after": REAP_TIMEOUT}
            )

    def _fork(
        self, command: Sequence[str], output: int, variables: Mapping[str, str]
    ) -> subprocess.Popen[bytes]:
        """Start `command` as a child that dies with this process, and writes to `output`."""
        parent = os.getpid()

        def die_with_the_parent() -> None:
            kill_when_parent_dies()
            if os.getppid() != parent:  # the parent died before prctl took effect
                os._exit(1)  # noqa: TID251

        # This preexec_fn is safe in a threaded program, because it takes no lock.
        return subprocess.Popen(
            with_bundled_loader(command),
            cwd=self._folder,
            env={**variables, **child_environment(os.environ)},
            stdin=subprocess.DEVNULL,
            stdout=output,
            stderr=output,
            preexec_fn=die_with_the_parent,
            pass_fds=self._inherited_fds(),
        )

    def _rotate_log_until_closed(self) -> None:
        while not self._closed.wait(LOG_CHECK_INTERVAL):
            try:
                rotate_log(self._log_file)
            except OSError:
                log.exception("a log could not be truncated", extra={"child": self._name})


_PROXY_VARIABLES = ("http_proxy", "https_proxy", "all_proxy", "no_proxy")
TOKEN_VARIABLE = "MESOS_EXECUTOR_AUTHENTICATION_TOKEN"  # noqa: S105 (its name)
"""The environment variable with the executor's secret token for its agent."""


def child_environment(parent_environment: os._Environ[str] | dict[str, str]) -> dict[str, str]:
    """Return the environment for etcd and its tools, without the variables they must not see.

    etcd would read ETCD_* as options, and would use a web proxy to reach its peers.  The executor's
    token is a secret.
    """
    allowed = "ETCD_UNSUPPORTED_ARCH"
    return {
        name: value
        for name, value in parent_environment.items()
        if (name == allowed or not name.startswith("ETCD_"))
        and name.lower() not in _PROXY_VARIABLES
        and name != TOKEN_VARIABLE
    }


def read_log_tail(path: Path, offset: int) -> str:
    """Return the last TAIL_BYTES, at most, that were written to the log after `offset`."""
    try:
        with open(path, "rb") as file:
            size = file.seek(0, os.SEEK_END)
            # If the log was rotated in the meantime, all of its content is new.
            start = offset if size >= offset else 0
            file.seek(max(start, size - TAIL_BYTES))
            return file.read(TAIL_BYTES).decode(errors="replace")
    except OSError as error:
        return f"(the log cannot be read: {describe_os_error(error)})"


def rotate_log(path: Path, bytes_max: int = LOG_BYTES_MAX) -> None:
    """Copy an oversized log to <log>.1 and truncate it, because its writer keeps it open.

    If the copy fails, as on a full disk, keep only the tail so that space is still freed.
    """
    if not path.exists() or path.stat().st_size <= bytes_max:
        return
    rotated = path.with_name(path.name + ".1")
    log_tail = ""
    try:
        with open(path, "rb") as source, open(rotated, "wb") as copy:
            while block := source.read(1024 * 1024):
                copy.write(block)
    except OSError:
        log_tail = read_log_tail(path, 0)
    os.truncate(path, 0)
    if log_tail:
        rotated.write_text(log_tail)


def describe_os_error(error: Exception) -> str:
    """Return a short, one-line description of `error`."""
    if isinstance(error, OSError) and error.strerror:
        return error.strerror
    return " ".join(str(error).split())


def try_to_listen(host: str, port: int) -> None:
    """Bind the address briefly, to check that a child could listen on it.  Raises OSError."""
    family, kind, protocol, _, address = socket.getaddrinfo(host, port, type=socket.SOCK_STREAM)[0]
    with socket.socket(family, kind, protocol) as probe:
        probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        probe.bind(address)


# Dynamically linked programs use the C library that is bundled with this Python, because the host's
# may be older or missing.  Under the host's Python, they use the host's library.

_PT_INTERP = 3


def with_bundled_loader(command: Sequence[str]) -> list[str]:
    """Return `command`, prefixed with the bundled dynamic loader if its program needs that.

    Raises OSError if the program cannot be read.
    """
    # A bundled Python is started through its loader, so /proc/self/exe is that loader.
    loader = Path(os.readlink("/proc/self/exe"))
    if not loader.name.startswith("ld-") or not _is_dynamically_linked(command[0]):
        return list(command)
    # Run the loader under the program's name, which `top`, `pgrep` and the OOM killer then show.
    alias = loader.parent / Path(command[0]).name
    with contextlib.suppress(FileExistsError):
        alias.symlink_to(loader.name)
    return [str(alias), "--library-path", str(loader.parent), *command]


def _is_dynamically_linked(program: str) -> bool:
    """Return whether `program` is an ELF file with a PT_INTERP program header (see <elf.h>)."""
    with open(program, "rb") as file:
        header = file.read(64)
        if header[:4] != b"\x7fELF":
            return False
        # These offsets are those of e_phoff, e_phentsize and e_phnum in a 64-bit ELF header.
        (table_offset,) = struct.unpack_from("<Q", header, 0x20)
        entry_size, count = struct.unpack_from("<HH", header, 0x36)
        file.seek(table_offset)
        table = file.read(entry_size * count)
    return any(
        struct.unpack_from("<I", table, n * entry_size)[0] == _PT_INTERP for n in range(count)
    )
