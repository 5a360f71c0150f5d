"""Collects diagnostics for a failed test: the daemons' last output, their status and the logs.

They are printed, so that pytest shows them only on failure; the test's folders are deleted before
the report is read.  Nothing here may raise, because that would hide the failure.
"""

import json
import re
import signal
import subprocess
import time
from collections.abc import Iterable, Iterator, Mapping
from pathlib import Path
from typing import Any, Protocol
from urllib.request import ProxyHandler, build_opener

OUTPUT_LINES = 60
"""The number of lines to show from the end of each daemon's output."""
LINES_PER_LOG = {"executor.log": 25, "etcd.log": 8, "stderr": 5}
"""The number of lines to show from the end of each log file in a sandbox."""
MAX_EVENTS = 40
STACK_DUMP_SECONDS = 2.0
"""How long to wait for a stack dump.  A process that got SIGSTOP never writes one."""


class CapturedProcess(Protocol):
    """A process whose output is captured line by line."""

    program: str
    process: subprocess.Popen[str]

    def drain(self) -> list[str]: ...


def print_diagnostics(daemons: Iterable[CapturedProcess], folder: Path | None = None) -> None:
    """Print the state of `daemons`, and the sandbox logs and the record below `folder`."""
    print(*diagnostic_lines(daemons, folder), sep="\n")


def diagnostic_lines(
    daemons: Iterable[CapturedProcess], folder: Path | None = None
) -> Iterator[str]:
    """Yield the state of `daemons`, and the sandbox logs and the record below `folder`."""
    for daemon in daemons:
        status = daemon.process.poll()
        lines = daemon.drain() if status is not None else _output_with_stacks(daemon)
        state = "running" if status is None else f"exited with {status}"
        yield _title(f"{daemon.program} ({daemon.process.pid}, {state}) printed")
        yield from lines[-OUTPUT_LINES:]
        if status is None and (admin := _admin_address(lines)):
            yield _title(f"the status at {admin}")
            yield from _status_lines(admin)
    for path in _files(folder) if folder else ():
        yield _title(str(path))
        yield from _tail(path, LINES_PER_LOG.get(path.name, 40))


def _output_with_stacks(daemon: CapturedProcess) -> list[str]:
    """Return the daemon's output.  Make a scheduler dump its threads' stacks first."""
    lines = daemon.drain()
    if not daemon.program.endswith("etcd-mesos-scheduler"):
        return lines
    before = len(lines)
    deadline = time.monotonic() + STACK_DUMP_SECONDS
    daemon.process.send_signal(signal.SIGUSR1)
    while time.monotonic() < deadline and not any("(most recent" in s for s in lines[before:]):
        time.sleep(0.05)
        lines = daemon.drain()
    return lines


def _admin_address(lines: Iterable[str]) -> str:
    """Return the admin address that a daemon's output announces, or "" if there is none."""
    matches = (re.search(r"(?:dashboard: http://|\badmin=)([^/\s]+)", line) for line in lines)
    return next((match[1] for match in matches if match), "")


_direct_opener = build_opener(ProxyHandler({}))


def _get(url: str) -> Any:
    with _direct_opener.open(url, timeout=5) as response:
        return json.load(response)


def _status_lines(admin: str) -> Iterator[str]:
    try:
        yield from _format_stats(_get(f"http://{admin}/stats"))
        events = _get(f"http://{admin}/events")
    except Exception as error:
        yield f"the rest of the status is unavailable: {error!r}"
        return
    for event in events[-MAX_EVENTS:]:
        yield f"{event['time']} {event['kind']}: {event['text']}"


def _format_stats(stats: Mapping[str, Any]) -> Iterator[str]:
    for key in ("role", "phase", "why", "generation", "epoch", "leader", "cluster_reseeds"):
        yield f"{key}: {stats.get(key)}"
    for finding in stats.get("findings") or ():
        yield f"finding: {finding}"
    for member in stats.get("members") or ():
        fields = ("name", "role", "step", "serving", "hostname", "clientURL", "task")
        yield " ".join(f"{key}={member.get(key)}" for key in fields)


def _files(folder: Path) -> list[Path]:
    """Return the paths of the sandbox logs and the record, skipping the `latest` symlinks."""
    logs = [
        path
        for name in LINES_PER_LOG
        for path in folder.glob(f"run/**/executors/*/runs/*/{name}")
        if path.parent.name != "latest"
    ]
    return [*sorted(logs), *folder.glob("record/**/record.json")]


def _tail(path: Path, lines: int) -> list[str]:
    try:
        return path.read_text(errors="replace").splitlines()[-lines:]
    except OSError as error:
        return [repr(error)]


def _title(text: str) -> str:
    return f"--- at {time.strftime('%H:%M:%S', time.gmtime())} {text}:"
