"""Measures what a batch of offers from a large Mesos costs the scheduler and the master.

    python bench/fleet_offers.py [-tree CHECKOUT] [-sizes 1000,10000] [ETCD]

The scheduler of a built checkout runs against a mock master, which offers all its agents in one
event.  The CPU time is that of the whole process, so it includes parsing the event.  No task runs.
"""

import argparse
import functools
import ipaddress
import json
import os
import queue
import subprocess
import tempfile
import threading
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any

import stand
from attrs import frozen

from etcdmesos.mesos.json_text import encode_record

Json = dict[str, Any]

MASTER_ID = "6d0f5c1e-3b7a-4c52-9e18-7a41d2c90b66"
FRAMEWORK_ID = f"{MASTER_ID}-0000"
FIRST_ADDRESS = ipaddress.ip_address("127.77.0.1")
DEFAULT_ETCD = stand.PROJECT / ".cache" / "etcd" / "default" / "etcd"
"""The scheduler only inspects this program.  `make run-etcd` downloads it."""
SETTLE_SECONDS = 0.5
"""The time for work that follows the scheduler's last call, such as logging."""
TIMEOUT_SECONDS = 600.0


@frozen(kw_only=True)
class Row:
    """The cost of one situation on a Mesos with `agents` free agents."""

    situation: str
    agents: int
    offers: int
    """How many offers the master sent."""
    cpu_seconds: float
    calls: int
    """How many calls of the scheduler API the master received."""
    call_bytes: int


def main() -> None:
    """Measure one checkout, and print a Markdown table."""
    parser = argparse.ArgumentParser(description="the cost of a batch of offers")
    parser.add_argument("-tree", type=Path, default=stand.PROJECT)
    parser.add_argument("-sizes", default="1000,10000")
    parser.add_argument("etcd", nargs="?", type=Path, default=DEFAULT_ETCD)
    options = parser.parse_args()
    sizes = [int(size) for size in options.sizes.split(",")]
    rows = measure(options.tree, sizes, options.etcd)
    stand.print_header("situation", "agents", "offers", "CPU", "calls", "bytes of calls")
    for row in rows:
        counts = f"{row.agents:,}", f"{row.offers:,}"
        costs = f"{row.cpu_seconds:.3f} s", str(row.calls), f"{row.call_bytes:,}"
        stand.print_row(row.situation, *counts, *costs)


def measure(
    tree: Path, sizes: Sequence[int] = (1000, 10000), etcd: Path = DEFAULT_ETCD
) -> list[Row]:
    """Return a row for each situation and number of agents, with the scheduler built in `tree`."""
    return [
        row for agents in sizes for row in _measure_size(tree.resolve(), etcd.resolve(), agents)
    ]


def _measure_size(tree: Path, etcd: Path, agents: int) -> list[Row]:
    """Take one new cluster through all situations."""
    with (
        stand.block_of_ports() as first_port,
        _running_master(agents, first_port) as master,
        _running_scheduler(tree, etcd, master.port) as pid,
    ):
        stand.wait_until(lambda: master.subscriptions and master.state_reads > 1, "the scheduler")
        time.sleep(SETTLE_SECONDS)
        stand.wait_until(lambda: not master.suppressed, "a request for offers")
        cost = functools.partial(_cost, master, pid)
        return [
            cost("all offers are too small", lambda: master.offer_all(cpus=0.25)),
            cost("they fit, and a cluster is launched", master.offer_all),
            cost("the cluster needs none of them", master.offer_all),
            cost("the cluster subscribes again", master.fail_over),
        ]


def _cost(master: _Master, pid: int, situation: str, action: Callable[[], None]) -> Row:
    """Run `action`, wait until the scheduler has answered all offers, and return the cost."""
    master.offers_sent = master.calls = master.call_bytes = 0
    cpu_before = stand.cpu_seconds(pid)
    action()
    stand.wait_until(lambda: not master.outstanding, "an answer", limit=TIMEOUT_SECONDS)
    time.sleep(SETTLE_SECONDS)
    return Row(
        situation=situation,
        agents=master.agents,
        offers=master.offers_sent,
        cpu_seconds=stand.cpu_seconds(pid) - cpu_before,
        calls=master.calls,
        call_bytes=master.call_bytes,
    )


class _Master:
    """The state of a mock master with one framework.  It makes offers only when it is told to."""

    def __init__(self, agents: int, first_port: int) -> None:
        self.agents = agents
        self.port = 0
        self.events: queue.SimpleQueue[Json | None] = queue.SimpleQueue()
        """The events for the subscription.  None ends it."""
        self.outstanding: set[str] = set()
        self.suppressed = False
        self.subscribed_suppressed = False
        self.subscriptions = self.state_reads = 0
        self.offers_sent = self.calls = self.call_bytes = 0
        self._first_port = first_port
        self._batches = 0

    def offer_all(self, cpus: float = 8.0) -> None:
        """Offer every agent in one event."""
        self._batches += 1
        offers = [self._offer(agent, cpus) for agent in range(self.agents)]
        self.outstanding.update(offer["id"]["value"] for offer in offers)
        self.offers_sent += len(offers)
        self.events.put({"type": "OFFERS", "offers": {"offers": offers}})

    def fail_over(self) -> None:
        """End the subscription.  Like Mesos, make offers to the next one unless it opts out."""
        earlier = self.subscriptions
        self.events.put(None)
        stand.wait_until(lambda: self.subscriptions > earlier, "a new subscription")
        if not self.subscribed_suppressed:
            self.offer_all()

    def handle_call(self, call: Json, size: int) -> None:
        """Count a call of `size` bytes, and apply it."""
        self.calls += 1
        self.call_bytes += size
        body = call.get(call["type"].lower(), {})
        self.outstanding.difference_update(offer["value"] for offer in body.get("offer_ids", ()))
        if call["type"] in ("SUPPRESS", "REVIVE"):
            self.suppressed = call["type"] == "SUPPRESS"
        if call["type"] == "SUBSCRIBE":
            self.suppressed = self.subscribed_suppressed = bool(body.get("suppressed_roles"))
            self.subscriptions += 1

    def state(self) -> Json:
        """Return the part of /state that a new cluster needs."""
        self.state_reads += 1
        framework = {"id": FRAMEWORK_ID, "name": "etcd-bench", "active": True}
        return {"slaves": [], "frameworks": [framework] if self.subscriptions else []}

    def _offer(self, agent: int, cpus: float) -> Json:
        """Return an offer whose address and ports are local, and reserved for this benchmark."""
        ports = {"range": [{"begin": self._first_port + 1, "end": self._first_port + 100}]}
        scalars = {"cpus": cpus, "mem": 16384.0, "disk": 200000.0}
        address = {"ip": str(FIRST_ADDRESS + agent), "port": self._first_port}
        return {
            "id": {"value": f"{MASTER_ID}-O{self._batches * self.agents + agent}"},
            "framework_id": {"value": FRAMEWORK_ID},
            "agent_id": {"value": f"{MASTER_ID}-S{agent}"},
            "hostname": address["ip"],
            "url": {"scheme": "http", "address": address, "path": "/slave(1)"},
            "attributes": [{"name": "rack", "type": "TEXT", "text": {"value": f"r{agent // 40}"}}],
            "resources": [
                {"name": "ports", "type": "RANGES", "ranges": ports, "role": "*"},
                *(
                    {"name": name, "type": "SCALAR", "scalar": {"value": value}, "role": "*"}
                    for name, value in scalars.items()
                ),
            ],
        }


class _Handler(BaseHTTPRequestHandler):
    """Serves the scheduler API and /state of a `_Master`."""

    protocol_version = "HTTP/1.1"

    def __init__(self, master: _Master, *arguments: Any) -> None:
        self._master = master
        super().__init__(*arguments)

    def do_GET(self) -> None:
        self._respond(200, json.dumps(self._master.state() if self.path == "/state" else {}))

    def do_POST(self) -> None:
        body = self.rfile.read(int(self.headers["Content-Length"]))
        call = json.loads(body)
        self._master.handle_call(call, len(body))
        if call["type"] != "SUBSCRIBE":
            self._respond(202)
            return
        with suppress(OSError):  # the scheduler has exited
            self._stream_events()

    def _respond(self, status: int, text: str = "") -> None:
        self.send_response(status)
        self.send_header("Content-Length", str(len(text)))
        self.end_headers()
        self.wfile.write(text.encode())

    def _stream_events(self) -> None:
        """Send SUBSCRIBED, and then the master's events until it ends the subscription."""
        self.close_connection = True
        self.send_response(200)
        self.send_header("Transfer-Encoding", "chunked")
        self.send_header("Mesos-Stream-Id", str(self._master.subscriptions))
        self.end_headers()
        subscribed = {
            "framework_id": {"value": FRAMEWORK_ID},
            "heartbeat_interval_seconds": TIMEOUT_SECONDS,  # so that no heartbeat is needed
            "master_info": {"version": "1.11.0"},
        }
        self._send_event({"type": "SUBSCRIBED", "subscribed": subscribed})
        for event in iter(self._master.events.get, None):
            self._send_event(event)

    def _send_event(self, event: Json) -> None:
        chunk = encode_record(json.dumps(event).encode())
        self.wfile.write(f"{len(chunk):x}\r\n".encode() + chunk + b"\r\n")

    def log_message(self, *_arguments: Any) -> None:
        """Log nothing."""


@contextmanager
def _running_master(agents: int, first_port: int) -> Iterator[_Master]:
    """Serve a mock master on a free local port."""
    master = _Master(agents, first_port)
    with ThreadingHTTPServer(("127.0.0.1", 0), functools.partial(_Handler, master)) as server:
        master.port = server.server_port
        threading.Thread(target=server.serve_forever, daemon=True).start()
        try:
            yield master
        finally:
            master.events.put(None)
            server.shutdown()


@contextmanager
def _running_scheduler(tree: Path, etcd: Path, master_port: int) -> Iterator[int]:
    """Run the scheduler of `tree` for a new cluster, and yield its process ID."""
    with tempfile.TemporaryDirectory() as folder:
        command = [
            str(tree / "bin" / "etcd-mesos-scheduler"),
            f"-master=127.0.0.1:{master_port}",
            "-cluster-name=bench",
            f"-etcd-bin={etcd}",
            "-address=127.0.0.1",
            "-admin-port=0",
            "-artifact-port=0",
            f"-zk-framework-persist=file://{folder}/record",
        ]
        environment = {**os.environ, "STATE_DIRECTORY": folder}
        with subprocess.Popen(command, stderr=subprocess.DEVNULL, env=environment) as process:
            try:
                yield process.pid
            finally:
                process.terminate()


if __name__ == "__main__":
    main()
