"""The embedded Mesos' fetcher, its command tasks, and the cleanup when its process dies."""

import contextlib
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
from tests.local_mesos.embedded.conftest import StartMesos
from tests.local_mesos.embedded.containers import is_alive, wait_for_sandbox
from tests.local_mesos.embedded.scheduler import (
    RawScheduler,
    command_task,
    custom_task,
    executor_info,
    get_json,
)
from tests.support.quiet_server import QuietServer
from tests.support.waiting import until

pytestmark = pytest.mark.real

Json = dict[str, Any]


def test_command_tasks_report_how_their_command_exited(shared_mesos: EmbeddedMesos) -> None:
    """Mesos' built-in command executor runs them."""
    commands = {"good": "echo hello", "bad": "exit 3", "long": "sleep 1000"}
    messages = {"good": "exited with status 0", "bad": "exited with status 3"}
    messages["long"] = "terminated with signal Terminated"
    final_states = {"good": "TASK_FINISHED", "bad": "TASK_FAILED", "long": "TASK_KILLED"}
    with RawScheduler(shared_mesos.master) as scheduler:
        offer = scheduler.wait_for_unused_offer()
        tasks = [command_task(name, offer, command) for name, command in commands.items()]
        scheduler.accept(offer, *tasks)
        for name in commands:
            scheduler.wait_for_task_status(name, "TASK_STARTING")
            scheduler.wait_for_task_status(name, "TASK_RUNNING")
        scheduler.call("KILL", task_id={"value": "long"})
        scheduler.wait_for_task_status("long", "TASK_KILLING")
        for name, state in final_states.items():
            status = scheduler.wait_for_task_status(name, state)
            assert status["message"] == f"Command {messages[name]}"
            assert status["source"] == "SOURCE_EXECUTOR"


class CountingServer:
    """An HTTP server that records the fetcher's requests."""

    def __init__(self, content: bytes) -> None:
        self.requests: list[tuple[str, str]] = []
        outer = self

        class Handler(BaseHTTPRequestHandler):
            def do_GET(self) -> None:
                outer.requests.append((self.command, self.path))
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


def test_the_fetcher_caches_extracts_and_renames(start_mesos: StartMesos, tmp_path: Path) -> None:
    """Executors that start together share one HEAD and one GET for a cached file."""
    (tmp_path / "f.txt").write_text("inside")
    archive = tmp_path / "arc.tar.gz"
    subprocess.run(["tar", "-C", tmp_path, "-czf", archive, "f.txt"], check=True)
    mesos = start_mesos()
    with CountingServer(b"x" * 3_000_000) as server, RawScheduler(mesos.master) as scheduler:
        offer = scheduler.wait_for_unused_offer()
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
            scheduler.wait_for_task_status(f"f{number}", "TASK_RUNNING")
        requests = [entry for entry in server.requests if entry[1] == "/cached.bin"]
        assert requests == [("HEAD", "/cached.bin"), ("GET", "/cached.bin")]
        sandbox = wait_for_sandbox(mesos, "f0")
        assert (sandbox / "cached.bin").stat().st_size == 3_000_000
        assert (sandbox / "f.txt").read_text() == "inside"
        assert (sandbox / "arc.tar.gz").exists()
        assert (sandbox / "out/renamed").stat().st_size == 3_000_000
        assert (sandbox / "tiny_executor.py").stat().st_mode & 0o777 == 0o755
        agent = mesos.agents["agent1"]
        path = f"/files/read?path={sandbox.resolve()}/f.txt&offset=2&length=3"
        assert get_json(agent, path) == {"data": "sid", "offset": 2}
        names = [entry["path"].rpartition("/")[2] for entry in browse(agent, sandbox.resolve())]
        assert names == sorted(names)
        assert {"stdout", "stderr", "cached.bin", "out"} <= set(names)


def browse(agent: str, path: Path) -> list[Json]:
    entries: list[Json] = get_json(agent, f"/files/browse?path={path}")
    return entries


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
    """The process that runs the embedded Mesos gets SIGTERM (15) or SIGKILL (9).

    Its task has children that are hard to find: one in its own session, or all without an
    environment.
    """
    script = (
        "import sys, time\n"
        "from etcdmesos.local_mesos.embedded import running\n"
        "from tests.local_mesos.embedded.scheduler import *\n"
        f"with running({str(tmp_path)!r}, master_port=0, agent_port=0, agents=1) as mesos:\n"
        "    with RawScheduler(mesos.master) as scheduler:\n"
        "        offer = scheduler.wait_for_unused_offer()\n"
        f"        task = command_task('c', offer, {COMMANDS[command]!r})\n"
        "        scheduler.accept(offer, task)\n"
        "        status = scheduler.wait_for_task_status('c', 'TASK_RUNNING')\n"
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
    until(
        lambda: not any(is_alive(process) for process in processes),
        "the container's processes have exited",
    )
    until(
        lambda: not processes_with_sandbox_in(tmp_path),
        "the processes that left its session have exited",
    )


def processes_with_sandbox_in(directory: Path) -> list[int]:
    """Return the IDs of the processes whose MESOS_SANDBOX is under `directory`."""
    pids = []
    for entry in Path("/proc").glob("[0-9]*"):
        with contextlib.suppress(OSError):
            if f"MESOS_SANDBOX={directory}".encode() in (entry / "environ").read_bytes():
                pids.append(int(entry.name))
    return pids
