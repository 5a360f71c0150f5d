"""One child process at a time: started, signalled, reaped, its log kept short.

The child dies with us, however we end: PR_SET_PDEATHSIG has the kernel send SIGKILL when the
*thread* that forked ends, so one thread forks, stays with the child until it is reaped, and never
ends before the process does.  The child stays in our session and process group, because that is
what an agent kills when it ends a container.

The child writes to its log itself, through no pipe of ours, so that it never waits for us.  What
runs, and why, is not known here.
"""

from __future__ import annotations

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
"""When the log is longer, it is copied to <log>.1 and begun again; what the child writes during the
copy is lost."""

LOG_LOOK_EVERY = 30.0
TAIL_BYTES = 64 * 1024
CLOSE_WITHIN = 3.0

_PR_SET_PDEATHSIG = 1
# Loaded here, because between fork and exec as little as possible may happen.
_prctl = ctypes.CDLL(None, use_errno=True).prctl


class CannotStart(EtcdMesosError):
    """Something is in the child's way; the text says what."""


@frozen(kw_only=True)
class Ended:
    """How a child ended."""

    wait_status: int
    """As subprocess has it: the exit status, or minus the number of a signal."""
    log_tail: str
    """The end of what it wrote to its log."""


class ChildProcess:
    """A Worker whose jobs run children, one after the other.  `run` is for jobs given to `do`, the
    rest for any thread."""

    def __init__(
        self,
        name: str,
        *,
        folder: Path,
        log_file: Path,
        inherited: Callable[[], Sequence[int]] = tuple,
    ) -> None:
        """`name` is for threads and our own log; children run in `folder`, and have the file
        descriptors that are `inherited`."""
        self._inherited = inherited
        self._name = name
        self._folder = folder
        self._log = log_file
        self._worker = OrderedWorker(f"{name}-process")
        """Its thread forks, and lives on whatever becomes of a job: its end would kill the
        child."""
        self._process: subprocess.Popen[bytes] | None = None
        self._run = 0
        self._lock = threading.Lock()
        """Held to signal and to reap: the id of a reaped process may be somebody else's.  Signals
        go by `os.kill`: Popen's own methods look first whether the child has ended, and so reap it
        under the thread that waits for that."""
        self._closed = threading.Event()
        self._reaped = threading.Event()
        self._reaped.set()
        threading.Thread(target=self._keep_log_short, name=f"{name}-log", daemon=True).start()

    def do(self, job: Job) -> None:
        """Have `job` done on the thread that forks, after those before it.  Returns at once.

        Raises WorkerClosed.
        """
        self._worker.do(job)

    def join(self, seconds: float) -> None:
        """Wait until all jobs are done, at most `seconds`."""
        self._worker.join(seconds)

    def run(
        self,
        number: int,
        command: Sequence[str],
        started: Callable[[int], None],
        variables: Mapping[str, str] | None = None,
    ) -> Ended:
        """Start `command` as run `number`, tell `started` its process id, and wait for its end.

        `variables` are added to its environment, which prevails.  Raises CannotStart.
        """
        if self._closed.is_set():
            raise CannotStart("this program is shutting down")
        try:
            with open(self._log, "ab") as output:
                begins_at = output.tell()
                process = self._fork(command, output.fileno(), variables or {})
        except (OSError, subprocess.SubprocessError) as error:
            raise CannotStart(reason_of(error)) from error
        self._reaped.clear()
        with self._lock:
            self._process, self._run = process, number
            if self._closed.is_set():
                os.kill(process.pid, signal.SIGKILL)
        started(process.pid)
        os.waitid(os.P_PID, process.pid, os.WEXITED | os.WNOWAIT)
        with self._lock:
            wait_status = process.wait()
            self._process = None
        self._reaped.set()
        return Ended(wait_status=wait_status, log_tail=tail(self._log, begins_at))

    def signal(self, number: int, signal_number: int) -> bool:
        """Send the signal to run `number`; False if that has ended."""
        with self._lock:
            process = self._process if self._run == number else None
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
        if not self._reaped.wait(CLOSE_WITHIN):
            log.error(
                "a child process was not reaped", extra={"child": self._name, "after": CLOSE_WITHIN}
            )

    def _fork(
        self, command: Sequence[str], output: int, variables: Mapping[str, str]
    ) -> subprocess.Popen[bytes]:
        parent = os.getpid()

        def die_with_the_parent() -> None:
            _prctl(_PR_SET_PDEATHSIG, signal.SIGKILL)
            if os.getppid() != parent:  # it died before the call above
                os._exit(1)  # noqa: TID251

        # Safe beside other threads, because the function above takes no lock.
        return subprocess.Popen(
            through_loader(command),
            cwd=self._folder,
            env={**variables, **environment(os.environ)},
            stdin=subprocess.DEVNULL,
            stdout=output,
            stderr=output,
            preexec_fn=die_with_the_parent,
            pass_fds=self._inherited(),
        )

    def _keep_log_short(self) -> None:
        while not self._closed.wait(LOG_LOOK_EVERY):
            try:
                shorten(self._log)
            except OSError:
                log.exception("a log could not be truncated", extra={"child": self._name})


_PROXIES = ("http_proxy", "https_proxy", "all_proxy", "no_proxy")
TOKEN_VARIABLE = "MESOS_EXECUTOR_AUTHENTICATION_TOKEN"  # noqa: S105 (its name)
"""Holds what an executor proves itself with at its agent: a secret."""


def environment(ours: os._Environ[str] | dict[str, str]) -> dict[str, str]:
    """The environment for etcd and its tools: ours, less what must not reach them.

    That is what etcd would read as options of its own; web proxies, which it would ask for its
    peers; and what this executor proves itself with at its agent.
    """
    kept = "ETCD_UNSUPPORTED_ARCH"
    return {
        name: value
        for name, value in ours.items()
        if (name == kept or not name.startswith("ETCD_"))
        and name.lower() not in _PROXIES
        and name != TOKEN_VARIABLE
    }


def tail(path: Path, begins_at: int) -> str:
    """The end of what was written to a log from `begins_at` on."""
    try:
        with open(path, "rb") as file:
            size = file.seek(0, os.SEEK_END)
            # Shortened meanwhile: then all of it is new.
            start = begins_at if size >= begins_at else 0
            file.seek(max(start, size - TAIL_BYTES))
            return file.read(TAIL_BYTES).decode(errors="replace")
    except OSError as error:
        return f"(the log cannot be read: {reason_of(error)})"


def shorten(path: Path, bytes_max: int = LOG_BYTES_MAX) -> None:
    """Set a log that is too long aside by copying, as its writer keeps it open for appending.

    Where the disk has no room for a copy, only the end is kept: the log is to leave room to others.
    """
    if not path.exists() or path.stat().st_size <= bytes_max:
        return
    aside, last = path.with_name(path.name + ".1"), ""
    try:
        with open(path, "rb") as full, open(aside, "wb") as copy:
            while block := full.read(1024 * 1024):
                copy.write(block)
    except OSError:
        last = tail(path, 0)
    os.truncate(path, 0)
    if last:
        aside.write_text(last)


def reason_of(error: Exception) -> str:
    """An error of the system's in a few words."""
    if isinstance(error, OSError) and error.strerror:
        return error.strerror
    return " ".join(str(error).split())


def try_to_listen(host: str, port: int) -> None:
    """Take the address for a moment, as a child would that is to be started.  Raises OSError if
    that is not possible."""
    family, kind, protocol, _, address = socket.getaddrinfo(host, port, type=socket.SOCK_STREAM)[0]
    with socket.socket(family, kind, protocol) as probe:
        probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        probe.bind(address)


# Programs that are linked against a C library run with the one that our own Python brought: the
# host may have an older one, or none.  What is linked statically needs nothing, and where the
# host's Python runs us, the host's library does, too.

_PT_INTERP = 3


def through_loader(command: Sequence[str]) -> list[str]:
    """`command` as it is to be started.  Raises OSError when its program can't be read."""
    # The loader that came with our Python has started it, so that is what the kernel runs.
    loader = Path(os.readlink("/proc/self/exe"))
    if not loader.name.startswith("ld-") or not _wants_a_loader(command[0]):
        return list(command)
    # `top`, `pgrep` and the kernel's OOM killer call a process by the name of what was started.
    named = loader.parent / Path(command[0]).name
    with contextlib.suppress(FileExistsError):
        named.symlink_to(loader.name)
    return [str(named), "--library-path", str(loader.parent), *command]


def _wants_a_loader(program: str) -> bool:
    """Whether it is linked dynamically: names as in <elf.h>."""
    with open(program, "rb") as file:
        head = file.read(64)
        if head[:4] != b"\x7fELF":
            return False
        (first,) = struct.unpack_from("<Q", head, 0x20)
        size, count = struct.unpack_from("<HH", head, 0x36)
        file.seek(first)
        parts = file.read(size * count)
    return any(struct.unpack_from("<I", parts, n * size)[0] == _PT_INTERP for n in range(count))
