"""Which processes belong to a container, and their end, even if whoever started them is killed.

A container is what descends from its first process plus whatever shares a session or a process
group with any of that: what the posix launcher of Mesos kills.  Executors must outlive their agent,
so no process can be the parent of all; a watchdog notices when this one is gone.  It is this file,
run as a script with nothing but the standard library.
"""

import contextlib
import os
import signal
import sys
import time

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
    pids = [int(name) for name in os.listdir("/proc") if name.isdigit()]
    return {pid: stat for pid in pids if (stat := _stat(pid))}


def members(leaders: set[int], marks: tuple[str, ...] = ()) -> set[int]:
    """Living processes of the containers whose first processes are (or were) `leaders`.

    `marks` are directories: a process that has a path in one of them in a variable of Mesos'
    (its sandbox, say) belongs to it even after it made a session of its own and lost its parent.
    """
    table = _processes()
    own = {os.getpid(), 0, 1}
    found = {pid for pid in leaders if pid in table}
    sessions, groups = set(leaders), set(leaders)
    for pid in table:
        if marks and _marked(pid, marks):
            found.add(pid)
    while True:
        for pid in found:
            groups.add(table[pid][1])
            sessions.add(table[pid][2])
        own_group, own_session = os.getpgrp(), os.getsid(0)
        groups -= {own_group, 0}
        sessions -= {own_session, 0}
        more = {
            pid
            for pid, (parent, group, session) in table.items()
            if parent in found or group in groups or session in sessions
        }
        if more <= found:
            return found - own
        found |= more


def _marked(pid: int, marks: tuple[str, ...]) -> bool:
    try:
        with open(f"/proc/{pid}/environ", "rb") as file:
            variables = file.read().split(b"\0")
    except OSError:
        return False
    paths = [value for name, _, value in (v.partition(b"=") for v in variables) if _ours(name)]
    return any(path.startswith(mark.encode()) for path in paths for mark in marks)


def _ours(name: bytes) -> bool:
    # Not PWD: somebody's shell may be in that directory.
    return name.startswith(b"MESOS_")


def kill(leaders: set[int], marks: tuple[str, ...] = ()) -> None:
    """Kill the containers with SIGKILL, and wait until their processes have exited."""
    deadline = time.monotonic() + _KILL_TIMEOUT_SECONDS
    remaining: set[int] = set()
    while time.monotonic() < deadline:
        # Search again, because a process may have forked.  Follow the killed ones by their IDs:
        # an exiting process loses its environment, and so its mark, before it closes its ports.
        remaining = members(leaders | remaining, marks)
        if not remaining:
            return
        for pid in remaining:
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, signal.SIGKILL)
        time.sleep(0.001)


def watch(lines: int) -> None:
    """Keep book of containers told on a pipe; when it ends, end those that are left.

    Lines are `+pid`, `-pid` and `=directory`, under which all sandboxes lie.
    """
    leaders: set[int] = set()
    marks: set[str] = set()
    with os.fdopen(lines) as pipe:
        for line in pipe:
            sign, rest = line[0], line[1:].rstrip("\n")
            if sign == "+":
                leaders.add(int(rest))
            elif sign == "-":
                leaders.discard(int(rest))
            elif sign == "=":
                marks.add(rest)
    kill(leaders, tuple(marks))


class Watchdog:
    """Runs from the beginning until `stop`."""

    def __init__(self, work_dir: str) -> None:
        """`work_dir` is where all sandboxes are; their containers are found by that, too."""
        import inspect
        import subprocess

        reading, self._pipe = os.pipe()
        # A copy: our own modules may lie in a zip file, where no interpreter starts them.
        script = os.path.join(work_dir, "watchdog.py")
        with open(script, "w") as file:
            file.write(inspect.getsource(sys.modules[__name__]))
        self._process = subprocess.Popen(
            [sys.executable, "-I", "-S", script, str(reading)],
            pass_fds=[reading],
            stdin=subprocess.DEVNULL,
            start_new_session=True,
            cwd="/",
        )
        os.close(reading)
        self._tell(f"={work_dir}{os.sep}")

    def _tell(self, line: str) -> None:
        if self._pipe >= 0:
            os.write(self._pipe, line.encode() + b"\n")

    def started(self, pid: int) -> None:
        """This process leads a container from now on."""
        self._tell(f"+{pid}")

    def ended(self, pid: int) -> None:
        """This one's container is no more."""
        self._tell(f"-{pid}")

    def stop(self) -> None:
        """End it; what containers there are end, too."""
        if self._pipe >= 0:
            os.close(self._pipe)
            self._pipe = -1
            self._process.wait()


if __name__ == "__main__":
    # Ctrl-C and the like are for the one we watch; our turn comes when it is gone.
    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
        signal.signal(number, signal.SIG_IGN)
    watch(int(sys.argv[1]))
