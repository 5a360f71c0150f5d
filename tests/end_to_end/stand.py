"""Starts the built executables on free ports, reads their output, and stops them."""

import http.client
import json
import os
import queue
import signal
import ssl
import subprocess
import tempfile
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager
from pathlib import Path
from typing import Any

import pytest

from tests.end_to_end import diagnosis
from tests.support import real_mesos, waiting
from tests.support.fetching import PROJECT
from tests.support.free_ports import block_of_ports
from tests.support.mesos_aborts import aborts_below, fail_on
from tests.support.real_etcd import VERSIONS
from tests.support.waiting import LIMIT, TimedOut

BIN = PROJECT / "bin"
BOTH_MESOS_KINDS = [pytest.param("real", marks=real_mesos.needed), "embedded"]
"""Parameters for a test that runs on both Apache Mesos and the embedded Mesos.

Few tests need to, because tests/local_mesos/contract checks that both behave the same towards a
scheduler.
"""
PRESENT_MESOS = "real" if real_mesos.is_installed() else "embedded"
"""The Mesos on which all other tests run."""
THREE_ZONES = tuple(f"-agent-domain=eu/eu-{zone}" for zone in (1, 2, 3))
"""Agents 1 and 4 in the first zone, 2 and 5 in the second, 3 in the third."""
on_each_etcd = pytest.mark.parametrize(
    "version", [VERSIONS[-1], pytest.param(VERSIONS[0], marks=pytest.mark.long)]
)
"""Runs a test with the newest etcd in `make test-all`, and with the oldest in `make test-long`."""


class Daemon:
    """A process of one of the built executables, whose output is captured line by line."""

    def __init__(
        self, program: str, *arguments: str, prefix: tuple[str, ...] = (), stdin=None
    ) -> None:
        """Start `program`.  `prefix` is a wrapper command that execs its arguments."""
        self.program = program
        self._state = tempfile.TemporaryDirectory(prefix="etcd-mesos-state-")
        self.process = subprocess.Popen(
            [*prefix, str(BIN / program), *arguments],
            stdin=stdin,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            env={
                "PATH": os.environ["PATH"],
                "HOME": "/nonexistent",
                "STATE_DIRECTORY": self._state.name,
            },
        )
        self.lines: list[str] = []
        self._queue: queue.SimpleQueue[str | None] = queue.SimpleQueue()
        self._reader = threading.Thread(target=self._read, daemon=True)
        self._reader.start()

    def _read(self) -> None:
        assert self.process.stdout is not None
        with self._state, self.process.stdout as output:
            for line in output:
                self._queue.put(line.rstrip("\n"))
        self._queue.put(None)

    def wait_for(self, beginning: str) -> str:
        """Wait for the next line that starts with `beginning`, and return the rest of it."""
        for line in self._unread_lines():
            if line.startswith(beginning):
                return line.removeprefix(beginning).strip()
        output = "\n".join(self.lines)
        raise AssertionError(f"no line starts with {beginning!r}:\n{output}")

    def wait_for_part(self, part: str) -> str:
        """Wait for the next line that contains `part`, and return it."""
        for line in self._unread_lines():
            if part in line:
                return line
        output = "\n".join(self.lines)
        raise AssertionError(f"no line contains {part!r}:\n{output}")

    def read_to_the_end(self) -> list[str]:
        """Return the unread lines, once the process has closed its output.  Raises TimedOut."""
        return list(self._unread_lines())

    def drain(self) -> list[str]:
        """Return all output lines so far, without waiting."""
        while not self._queue.empty():
            line = self._queue.get()
            if line is None:
                self._queue.put(None)
                break
            self.lines.append(line)
        return self.lines

    def _unread_lines(self) -> Iterator[str]:
        deadline = time.monotonic() + LIMIT
        while True:
            try:
                line = self._queue.get(timeout=max(0.0, deadline - time.monotonic()))
            except queue.Empty:
                raise TimedOut(
                    f"still running after {LIMIT:g} s, with the output {self.lines}"
                ) from None
            if line is None:
                return
            self.lines.append(line)
            yield line

    def end(self, number: int = signal.SIGINT) -> int:
        """Send the signal, wait for the process to exit, and return its exit status."""
        if self.process.poll() is None:
            self.process.send_signal(number)
        try:
            status = self.process.wait(LIMIT)
        finally:
            self.process.kill()  # a hung process would slow down all later tests
        self._reader.join(LIMIT)
        return status


@contextmanager
def etcd_mesos_local(folder: Path, *arguments: str, mesos: str = PRESENT_MESOS) -> Iterator[Daemon]:
    """Run etcd-mesos-local on free ports below `folder`.  `mesos` is the value of -mesos."""
    with block_of_ports() as first_port:
        daemon = Daemon(
            "etcd-mesos-local",
            f"-work-dir={folder}/run",
            "-master-port=0",
            "-agent-port=0",
            "-admin-port=0",
            "-artifact-port=0",
            f"-first-port={first_port}",
            f"-mesos={mesos}",
            *arguments,
        )
        try:
            yield daemon
        except BaseException:
            diagnosis.print_diagnostics([daemon], folder)
            raise
        finally:
            daemon.end()
            fail_on(aborts_below(folder / "run"))


def read_mesos_addresses(daemon: Daemon) -> tuple[str, str]:
    """Return host:port of the master and of the control API, from etcd-mesos-local's output."""
    master = daemon.wait_for("Mesos master: http://").split(" ")[0]
    return master, daemon.wait_for("control of Mesos: http://")


def control(address: str, action: str, **body: Any) -> tuple[int, Any]:
    """Call the control API of etcd-mesos-local, and return the HTTP status and the body."""
    with closing(http.client.HTTPConnection(address, timeout=60)) as connection:
        connection.request("POST", f"/control/{action}", json.dumps(body))
        response = connection.getresponse()
        text = response.read().decode()
        return response.status, json.loads(text) if response.status == 200 else text


def get(address: str, path: str) -> tuple[int, str]:
    """GET `path` from host:port, and return the HTTP status and the body."""
    connection = http.client.HTTPConnection(address, timeout=20)
    try:
        connection.request("GET", path)
        response = connection.getresponse()
        return response.status, response.read().decode()
    finally:
        connection.close()


def version_status(host: str, port: int, context: ssl.SSLContext | None) -> int | None:
    """Return the status of GET /version, or None if the connection is refused or closed."""
    if context is None:
        connection = http.client.HTTPConnection(host, port, timeout=20)
    else:
        connection = http.client.HTTPSConnection(host, port, timeout=20, context=context)
    try:
        connection.request("GET", "/version")
        return connection.getresponse().status
    except OSError, http.client.HTTPException:
        return None
    finally:
        connection.close()


def stats(address: str) -> dict[str, Any]:
    """Return the parsed body of /stats."""
    body: dict[str, Any] = json.loads(get(address, "/stats")[1])
    return body


def until(condition: Any, what: str, pause: float = 0.1) -> Any:
    """Poll `condition` every `pause` seconds, and return its first true value.

    Failed requests are retried, because a daemon may not listen yet or may be too busy to respond.
    """
    request_errors = (OSError, http.client.HTTPException, json.JSONDecodeError)
    return waiting.until(condition, what, pause, ignoring=request_errors)


def state_after_startup(master: str) -> dict[str, Any]:
    """Return the master's state, once none of its tasks is still starting.

    A cluster can be healthy before that.  The scheduler probes etcd itself, whereas a task becomes
    TASK_RUNNING only after its executor's next probe.
    """

    def state_if_started() -> dict[str, Any] | None:
        state = json.loads(get(master, "/state")[1])
        tasks = [task for framework in state["frameworks"] for task in framework["tasks"]]
        starting = any(task["state"] in ("TASK_STAGING", "TASK_STARTING") for task in tasks)
        return None if starting else state

    return until(state_if_started, "all tasks have started")


def processes_below(folder: Path) -> list[str]:
    """Return the command lines of the processes that run below `folder` or name it."""
    commands = []
    for entry in Path("/proc").iterdir():
        if not entry.name.isdigit() or entry.name == str(os.getpid()):
            continue
        try:
            command = (entry / "cmdline").read_bytes().replace(b"\0", b" ").decode(errors="replace")
            cwd = os.readlink(entry / "cwd")
        except OSError:
            continue
        if str(folder) in command or cwd.startswith(str(folder)):
            commands.append(command)
    return commands


def etcd_process(folder: Path, member: str) -> int:
    """Return the PID of the member's etcd, which must be running below `folder`."""
    return _process(folder, lambda arguments, _: f"--name={member}" in arguments, member)


def executor_process(folder: Path, member: str) -> int:
    """Return the PID of the member's executor, which must be running below `folder`."""
    id_variable = f"MESOS_EXECUTOR_ID={member}-".encode()
    return _process(
        folder,
        lambda arguments, process: (
            "-etcd-bin=./etcd" in arguments and id_variable in (process / "environ").read_bytes()
        ),
        f"the executor of {member}",
    )


def destroy_members(folder: Path, *members: str) -> None:
    """Remove the data of these members, as if their disks failed, and kill their executors.

    Returns when their etcd processes have exited too.  The kernel kills each one only when its
    executor exits, and until then a leader can still replicate its log to a survivor.
    """
    pids = [executor_process(folder, member) for member in members]
    children = set(_processes(folder, lambda _, process: _parent(process) in pids))
    for pid in pids:
        data = (Path(f"/proc/{pid}/cwd") / "data").resolve()  # on a volume, if there is one
        data.rename(data.with_name("lost"))
    for pid in pids:
        os.kill(pid, signal.SIGKILL)
    until(
        lambda: not any(is_running(pid) for pid in children),
        f"etcd has exited on {', '.join(members)}",
        0.005,
    )


def is_running(pid: int) -> bool:
    """Return whether the process exists and is not a zombie."""
    try:
        return ") Z " not in Path(f"/proc/{pid}/stat").read_text()
    except OSError:
        return False


def _parent(process: Path) -> int:
    return int((process / "stat").read_bytes().rpartition(b")")[2].split()[1])


def _process(folder: Path, matches: Callable[[list[str], Path], bool], what: str) -> int:
    pid = next(_processes(folder, matches), None)
    assert pid is not None, f"no process of {what} below {folder}"
    return pid


def _processes(folder: Path, matches: Callable[[list[str], Path], bool]) -> Iterator[int]:
    """Yield the PIDs below `folder` for which `matches(arguments, /proc entry)` is true."""
    for entry in Path("/proc").iterdir():
        if not entry.name.isdigit():
            continue
        try:
            arguments = (entry / "cmdline").read_bytes().decode(errors="replace").split("\0")
            cwd = os.readlink(entry / "cwd")
            if cwd.startswith(str(folder)) and matches(arguments, entry):
                yield int(entry.name)
        except OSError:
            continue
