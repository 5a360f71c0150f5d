"""Finds and kills the processes of containers, even after the process that started them is killed.

As for Mesos' posix launcher, a container is its first process, all descendants, and every process
that shares a session or process group with one of those.

Executors must outlive their agent, so they have no common parent.  Instead, a watchdog kills them
when this process exits.  It runs this file as a script, with only the standard library.
"""

import contextlib
import os
import signal
import sys
import time
lazy import inspect
lazy import subprocess

_KILL_TIMEOUT_SECONDS = 30.0
"""A process that waits for a broken disk may never exit."""


def _stat(pid: int) -> tuple[int, int, int] | None:
    """Return a process's parent, group and session, or None if all its threads have exited."""
    try:
        with open(f"/proc/{pid}/stat", "rb") as file:
            fields = file.read().rpartition(b")")[2].split()
    except OSError:
        return None
    # The state is the main thread's.  Another thread of a killed etcd may still be in fsync, and
    # keeps the ports and file locks until that returns.
    is_zombie = fields[0] == b"Z"
    thread_count = int(fields[17])
    if is_zombie and thread_count <= 1:
        return None
    return int(fields[1]), int(fields[2]), int(fields[3])


def _processes() -> dict[int, tuple[int, int, int]]:
    """Return the (parent, process group, session) of every live process, by PID."""
    pids = [int(name) for name in os.listdir("/proc") if name.isdigit()]
    return {pid: stat for pid in pids if (stat := _stat(pid))}


def container_pids(leaders: set[int], directories: tuple[str, ...] = ()) -> set[int]:
    """Return the live processes of the containers whose first processes are or were `leaders`.

    A process is also included if one of its MESOS_* variables, such as its sandbox, is a path under
    one of `directories`.  This finds orphans that started their own session.
    """
    table = _processes()
    protected = {os.getpid(), 0, 1}
    pids = {pid for pid in leaders if pid in table}
    sessions, groups = set(leaders), set(leaders)
    for pid in table:
        if directories and _has_mesos_path_under(pid, directories):
            pids.add(pid)
    # Add children, and processes in the same group or session, until no more are found.
    while True:
        for pid in pids:
            _, group, session = table[pid]
            groups.add(group)
            sessions.add(session)
        # Never spread to our own group or session, which would include whatever started us.
        own_group, own_session = os.getpgrp(), os.getsid(0)
        groups -= {own_group, 0}
        sessions -= {own_session, 0}
        related = {
            pid
            for pid, (parent, group, session) in table.items()
            if parent in pids or group in groups or session in sessions
        }
        if related <= pids:
            return pids - protected
        pids |= related


def _has_mesos_path_under(pid: int, prefixes: tuple[str, ...]) -> bool:
    """Return whether a MESOS_* environment variable of `pid` starts with one of `prefixes`."""
    try:
        with open(f"/proc/{pid}/environ", "rb") as file:
            variables = file.read().split(b"\0")
    except OSError:
        return False
    for variable in variables:
        name, _, value = variable.partition(b"=")
        if _is_mesos_variable(name) and any(value.startswith(p.encode()) for p in prefixes):
            return True
    return False


def _is_mesos_variable(name: bytes) -> bool:
    # Other variables do not identify a container: PWD may be that of a user's shell in a sandbox.
    return name.startswith(b"MESOS_")


def kill(leaders: set[int], directories: tuple[str, ...] = ()) -> None:
    """Kill containers with SIGKILL, and wait until their processes have exited.

    `leaders` are their first processes' PIDs, and `directories` are directories that hold their
    sandboxes.
    """
    deadline = time.monotonic() + _KILL_TIMEOUT_SECONDS
    remaining: set[int] = set()
    while time.monotonic() < deadline:
        # Search again, because a process may have forked.  Follow the killed ones by PID: an
        # exiting process loses the environment that identifies it before it closes its ports.
        remaining = container_pids(leaders | remaining, directories)
        if not remaining:
            return
        for pid in remaining:
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, signal.SIGKILL)
        time.sleep(0.001)


def watch(pipe_fd: int) -> None:
    """Track the containers announced on a pipe, and kill the remaining ones when it closes.

    The lines are `+pid` (started), `-pid` (exited) and `=directory` (contains the sandboxes).
    """
    leaders: set[int] = set()
    directories: set[str] = set()
    with os.fdopen(pipe_fd) as pipe:
        for line in pipe:
            sign, rest = line[0], line[1:].rstrip("\n")
            if sign == "+":
                leaders.add(int(rest))
            elif sign == "-":
                leaders.discard(int(rest))
            elif sign == "=":
                directories.add(rest)
    kill(leaders, tuple(directories))


class Watchdog:
    """A child process that kills all containers when this process exits or calls `stop`."""

    def __init__(self, work_dir: str) -> None:
        """Start the watchdog.  It also kills any container with a sandbox under `work_dir`."""
        read_fd, self._pipe = os.pipe()
        # Run a copy, because this module may be in a zip file, where it cannot run as a script.
        script = os.path.join(work_dir, "watchdog.py")
        with open(script, "w") as file:
            file.write(inspect.getsource(sys.modules[__name__]))
        self._process = subprocess.Popen(
            [sys.executable, "-I", "-S", script, str(read_fd)],
            pass_fds=[read_fd],
            stdin=subprocess.DEVNULL,
            start_new_session=True,
            cwd="/",
        )
        os.close(read_fd)
        # "=" tells `watch` that this directory contains the sandboxes.
        self._send(f"={work_dir}{os.sep}")

    def _send(self, line: str) -> None:
        if self._pipe >= 0:
            os.write(self._pipe, line.encode() + b"\n")

    def add_container(self, pid: int) -> None:
        """Tell the watchdog that `pid` is the first process of a new container."""
        self._send(f"+{pid}")

    def remove_container(self, pid: int) -> None:
        """Tell the watchdog that the container of `pid` has exited."""
        self._send(f"-{pid}")

    def stop(self) -> None:
        """Make the watchdog kill the remaining containers, and wait for it to exit."""
        if self._pipe >= 0:
            os.close(self._pipe)
            self._pipe = -1
            self._process.wait()


if __name__ == "__main__":
    # These signals are meant for the watched process.  The watchdog must outlive it to clean up.
    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
        signal.signal(number, signal.SIG_IGN)
    watch(int(sys.argv[1]))
