"""The embedded Mesos' fetcher, its command tasks, and the cleanup when its process dies."""

from __future__ import annotations

import contextlib
import json
import subprocess
import sys
import threading
import time
from http.server import BaseHTTPRequestHandler
from pathlib import Path
from typing import Any

import pytest

from etcdmesos.local_mesos import process_tree
from etcdmesos.local_mesos.embedded import EmbeddedMesos
from tests.local_mesos.embedded.conftest import Start
from tests.local_mesos.embedded.scheduler import (
    Scheduler,
    command_task,
    custom_task,
    executor_info,
    get_json,
)
from tests.support.quiet_server import QuietServer
from tests.support.waiting import until

pytestmark = pytest.mark.real

Json = dict[str, Any]


def alive(pid: int) -> bool:
    """Return whether the process exists and is not a zombie."""
    try:
        return " Z " not in Path(f"/proc/{pid}/stat").read_text()
    except OSError:
        return False


def sandbox(mesos: EmbeddedMesos, executor_id: str) -> Path:
    """Wait for the sandbox of an executor's latest run, and return its path."""
    pattern = f"agent*/slaves/*/frameworks/*/executors/{executor_id}/runs/latest"
    paths = until(lambda: list(mesos.work_dir.glob(pattern)), "a sandbox")
    return Path(paths[0])


def log(mesos: EmbeddedMesos, executor_id: str) -> list[Json]:
    """Return the entries of a tiny executor's events.log."""
    path = sandbox(mesos, executor_id) / "events.log"
    return [json.loads(line) for line in path.read_text().splitlines()] if path.exists() else []


def test_command_tasks_report_how_their_command_exited(shared: EmbeddedMesos) -> None:
    """Mesos' built-in command executor runs them."""
    commands = {"good": "echo hello", "bad": "exit 3", "long": "sleep 1000"}
    words = {"good": "exited with status 0", "bad": "exited with status 3"}
    words["long"] = "terminated with signal Terminated"
    ends = {"good": "TASK_FINISHED", "bad": "TASK_FAILED", "long": "TASK_KILLED"}
    with Scheduler(shared.master) as scheduler:
        offer = scheduler.offer()
        tasks = [command_task(name, offer, command) for name, command in commands.items()]
        scheduler.accept(offer, *tasks)
        for name in commands:
            scheduler.update(name, "TASK_STARTING")
            scheduler.update(name, "TASK_RUNNING")
        scheduler.call("KILL", task_id={"value": "long"})
        scheduler.update("long", "TASK_KILLING")
        for name, state in ends.items():
            status = scheduler.update(name, state)
            assert status["message"] == f"Command {words[name]}"
            assert status["source"] == "SOURCE_EXECUTOR"


class CountingServer:
    """An HTTP server that records the fetcher's requests."""

    def __init__(self, content: bytes) -> None:
        self.asked: list[tuple[str, str]] = []
        outer = self

        class Handler(BaseHTTPRequestHandler):
            def do_GET(self) -> None:
                outer.asked.append((self.command, self.path))
                self.send_response(200)
                self.send_header("Content-Length", str(len(content)))
                self.end_headers()
                if self.command == "GET":
                    time.sleep(0.05)
                    self.wfile.write(content)

            do_HEAD = do_GET  # noqa: N815

            def log_message(self, *args: Any) -> None:
                """Suppress the request log."""

        self._server = QuietServer(("127.0.0.1", 0), Handler)
        self.url = f"http://127.0.0.1:{self._server.server_address[1]}"
        threading.Thread(target=self._server.serve_forever, daemon=True).start()

    def __enter__(self) -> CountingServer:
        return self

    def __exit__(self, *exception: object) -> None:
        self._server.shutdown()
        self._server.server_close()


def test_the_fetcher_caches_extracts_and_renames(start: Start, tmp_path: Path) -> None:
    """Executors that start together share one HEAD and one GET for a cached file."""
    (tmp_path / "f.txt").write_text("inside")
    archive = tmp_path / "arc.tar.gz"
    subprocess.run(["tar", "-C", tmp_path, "-czf", archive, "f.txt"], check=True)
    mesos = start()
    with CountingServer(b"x" * 3_000_000) as server, Scheduler(mesos.master) as scheduler:
        offer = scheduler.offer()
        tasks = []
        for number in range(3):
            info = executor_info(f"f{number}")
            info["command"]["uris"] += [
                {"value": f"{server.url}/cached.bin", "cache": True, "extract": False},
                {"value": f"file://{archive}"},
                {
                    "value": f"{server.url}/n{number}",
                    "output_file": "out/renamed",
                    "extract": False,
                },
            ]
            tasks.append(custom_task(f"f{number}", offer, info, "TASK_RUNNING"))
        scheduler.accept(offer, *tasks)
        for number in range(3):
            scheduler.update(f"f{number}", "TASK_RUNNING")
        asked = [one for one in server.asked if one[1] == "/cached.bin"]
        assert asked == [("HEAD", "/cached.bin"), ("GET", "/cached.bin")]
        box = sandbox(mesos, "f0")
        assert (box / "cached.bin").stat().st_size == 3_000_000
        assert (box / "f.txt").read_text() == "inside"
        assert (box / "arc.tar.gz").exists()
        assert (box / "out/renamed").stat().st_size == 3_000_000
        assert (box / "tiny_executor.py").stat().st_mode & 0o777 == 0o755
        agent = mesos.agents["agent1"]
        path = f"/files/read?path={box.resolve()}/f.txt&offset=2&length=3"
        assert get_json(agent, path) == {"data": "sid", "offset": 2}
        names = [one["path"].rpartition("/")[2] for one in browse(agent, box.resolve())]
        assert names == sorted(names)
        assert {"stdout", "stderr", "cached.bin", "out"} <= set(names)


def browse(agent: str, path: Path) -> list[Json]:
    found: list[Json] = get_json(agent, f"/files/browse?path={path}")
    return found


# Processes that are hard to find: a child in its own session, and a tree with no environment.
COMMANDS = {
    "own session": "setsid sleep 611 & sleep 612 & wait",
    "no environment": 'exec env -i /bin/sh -c "sleep 611 & sleep 612 & wait"',
}


@pytest.mark.parametrize("command", sorted(COMMANDS))
@pytest.mark.parametrize("signal_number", [15, 9])
def test_killing_the_embedded_mesos_ends_all_task_processes(
    tmp_path: Path, signal_number: int, command: str
) -> None:
    """SIGKILL of the process that hosts it ends every container, children with them."""
    script = (
        "import sys, time\n"
        "from etcdmesos.local_mesos.embedded import running\n"
        "from tests.local_mesos.embedded.scheduler import *\n"
        f"with running({str(tmp_path)!r}, master_port=0, agent_port=0, agents=1) as mesos:\n"
        "    with Scheduler(mesos.master) as scheduler:\n"
        "        offer = scheduler.offer()\n"
        f"        task = command_task('c', offer, {COMMANDS[command]!r})\n"
        "        scheduler.accept(offer, task)\n"
        "        status = scheduler.update('c', 'TASK_RUNNING')\n"
        "        print(status['container_status']['executor_pid'], flush=True)\n"
        "        time.sleep(600)\n"
    )
    host = subprocess.Popen([sys.executable, "-c", script], stdout=subprocess.PIPE, text=True)
    assert host.stdout is not None
    pid = int(host.stdout.readline())
    until(lambda: len(process_tree.container_pids({pid})) == 3, "the children")
    processes = process_tree.container_pids({pid})
    host.send_signal(signal_number)
    host.wait()
    host.stdout.close()
    until(lambda: not any(alive(one) for one in processes), "the end of the container")
    until(lambda: not marked(tmp_path), "the end of what left its session")


def marked(directory: Path) -> list[int]:
    """Return the IDs of the processes whose MESOS_SANDBOX is under `directory`."""
    found = []
    for entry in Path("/proc").glob("[0-9]*"):
        with contextlib.suppress(OSError):
            if f"MESOS_SANDBOX={directory}".encode() in (entry / "environ").read_bytes():
                found.append(int(entry.name))
    return found
