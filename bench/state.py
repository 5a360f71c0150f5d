"""Measures the cost of reading a large Mesos master's state, compared with plain json.loads.

    python bench/state.py [-tasks 50000] [-runs 3]

A local server sends a state with tasks in the format of Mesos 1.12.  "ours" is the parser that
schedulers use, and proxies too if the master has no smaller endpoint.  The baseline ("floor") is
one GET and json.loads.  Each read runs in its own process, which reports the CPU seconds of the
read and its peak memory.
"""

import argparse
import functools
import json
import subprocess
import sys
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

import stand

READER_SCRIPT = Path(__file__).with_name("state_reading.py")
TASKS_PER_BLOCK = 100
FRAMEWORK = "etcd-bench"


def main() -> None:
    """Serve a generated state, and print the CPU time and memory of both ways to read it."""
    parser = argparse.ArgumentParser(description="the cost of reading a large state")
    parser.add_argument("-tasks", type=int, default=50_000)
    parser.add_argument("-runs", type=int, default=3)
    options = parser.parse_args()
    blocks = _state_blocks(options.tasks)
    size = sum(map(len, blocks)) / 1e6
    server = ThreadingHTTPServer(("127.0.0.1", 0), functools.partial(_Handler, blocks))
    threading.Thread(target=server.serve_forever, daemon=True).start()
    # A row has the CPU seconds and megabytes of our parser, then those of json.loads ("floor").
    rows = [
        (*_measure_read("ours", server.server_port), *_measure_read("floor", server.server_port))
        for _ in range(options.runs)
    ]
    server.shutdown()
    title = f"a state of {options.tasks} tasks, {size:.0f} MB"
    stand.print_table(f"{title}: CPU", ("ours", "floor"), [(r[0], r[2]) for r in rows])
    stand.print_table(f"{title}: memory", ("ours", "floor"), [(r[1], r[3]) for r in rows], "MB")


def _measure_read(method: str, port: int) -> tuple[float, float]:
    """Read the state in a new process, and return its CPU seconds and peak megabytes."""
    command = [sys.executable, str(READER_SCRIPT), method, str(port), FRAMEWORK]
    output = subprocess.run(command, capture_output=True, text=True, check=True).stdout.split()
    return float(output[0]), float(output[1])


def _task(number: int) -> dict[str, object]:
    """Return a typical running task, as a Mesos master's /state lists it."""
    status = {
        "state": "TASK_RUNNING",
        "timestamp": 1795332052.490669,
        "container_status": {
            "container_id": {"value": "a5114a2b-d21a-48f8-aa9a-ef4709300bfb"},
            "network_infos": [{"ip_addresses": [{"protocol": "IPv4", "ip_address": "127.0.0.13"}]}],
        },
    }
    return {
        "id": f"web.{number:08d}",
        "name": "web",
        "framework_id": "d558b78c-d632-4e2f-83f8-db3f1fcd699c-0005",
        "executor_id": "",
        "slave_id": "d558b78c-d632-4e2f-83f8-db3f1fcd699c-S4",
        "state": "TASK_RUNNING",
        "resources": {"disk": 0.0, "mem": 32.0, "gpus": 0.0, "cpus": 0.1},
        "role": "*",
        "statuses": [status, status],
        "labels": [{"key": f"key-{n}", "value": "value " * 8} for n in range(8)],
        "discovery": {
            "visibility": "CLUSTER",
            "name": "web",
            "ports": {"ports": [{"number": 31000, "name": "http", "protocol": "tcp"}]},
        },
    }


def _state_blocks(tasks: int) -> list[bytes]:
    """Return the body of /state in blocks.  `FRAMEWORK` has one task, and "web" has the rest."""
    blocks = [b'{"slaves":[],"frameworks":[{"id":"F","name":"web","active":true,"tasks":[']
    for first in range(0, tasks - 1, TASKS_PER_BLOCK):
        numbers = range(first, min(first + TASKS_PER_BLOCK, tasks - 1))
        comma = b"" if first == 0 else b","
        blocks.append(comma + b",".join(json.dumps(_task(n)).encode() for n in numbers))
    own_framework = {"id": "G", "name": FRAMEWORK, "active": True, "tasks": [_task(tasks)]}
    return [*blocks, b"]}," + json.dumps(own_framework).encode() + b"]}"]


class _Handler(BaseHTTPRequestHandler):
    """Answers every GET with the state."""

    def __init__(self, blocks: list[bytes], *arguments: object) -> None:
        self._blocks = blocks
        super().__init__(*arguments)  # type: ignore[arg-type]

    def do_GET(self) -> None:
        self.send_response(200)
        self.send_header("Content-Length", str(sum(map(len, self._blocks))))
        self.end_headers()
        for block in self._blocks:
            self.wfile.write(block)

    def log_message(self, *_: object) -> None:
        """Suppress the request log."""


if __name__ == "__main__":
    main()
