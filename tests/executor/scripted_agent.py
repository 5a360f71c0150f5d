"""A fake agent's executor API, which a test can make respond, stay silent, stop and restart.

Events and responses have the same format as in the recordings of a real agent.
"""

import base64
import contextlib
import json
import queue
import socket
import threading
import time
from collections.abc import Callable
from http.server import BaseHTTPRequestHandler
from typing import Any

from etcdmesos.protocol import orders
from etcdmesos.statemachine.plain_values import to_json_data
from tests.support.free_ports import free_port
from tests.support.quiet_server import QuietServer
from tests.support.waiting import TimedOut

Json = dict[str, Any]


class _Server(QuietServer):
    daemon_threads = True
    agent: ScriptedAgent


class _Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    server: _Server

    def do_POST(self) -> None:
        call = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        self.server.agent.take(self, call)

    def do_GET(self) -> None:
        flags = self.server.agent.flags
        answer = json.dumps({"flags": flags}) if self.path == "/flags" and flags else ""
        _respond(self, 200 if answer else 404, answer)

    def log_message(self, *_: object) -> None:
        pass


class ScriptedAgent:
    """A fake agent that can be stopped and started again on the same port."""

    def __init__(self) -> None:
        self.port = free_port()
        self.subscriptions: queue.Queue[Json] = queue.Queue()
        self.updates: queue.Queue[Json] = queue.Queue()
        """The statuses received in UPDATE or SUBSCRIBE calls, including duplicates."""
        self.messages: queue.Queue[Json] = queue.Queue()
        """Framework messages for the scheduler, read as JSON."""
        self.acknowledges = True
        self.refuses: tuple[int, str] | None = None
        """Status and text with which SUBSCRIBE is refused."""
        self.refuses_updates: tuple[int, str] | None = None
        """Status and text with which UPDATE is refused."""
        self.flags: dict[str, str] = {}
        """The flags that /flags returns.  If there are none, it responds with 404."""
        self.token = ""
        """The bearer token that every call must carry, if set."""
        self.on_subscribed: list[Json] = []
        """Events sent right after SUBSCRIBED."""
        self._server: _Server | None = None
        self._stream: _Handler | None = None
        self._stream_closed = threading.Event()
        self._lock = threading.Lock()
        self._call_lock = threading.Lock()

    @property
    def endpoint(self) -> str:
        return f"127.0.0.1:{self.port}"

    def start(self) -> None:
        self._stream_closed.clear()
        self._server = _Server(("127.0.0.1", self.port), _Handler)
        self._server.agent = self
        threading.Thread(target=self._server.serve_forever, args=(0.02,), daemon=True).start()

    def stop(self) -> None:
        """Simulate a crash: close the port, and cut the event stream without a last event."""
        if self._server is None:
            return
        server, self._server = self._server, None
        server.shutdown()
        server.server_close()
        self.cut()

    def cut(self) -> None:
        """End the event stream, as a dying agent's kernel would."""
        with self._lock:
            stream, self._stream = self._stream, None
        if stream is not None:
            with contextlib.suppress(OSError):  # the executor may have gone first
                stream.connection.shutdown(socket.SHUT_RDWR)
        self._stream_closed.set()

    def take(self, handler: _Handler, call: Json) -> None:
        """Authenticate and handle one call from the executor."""
        if self.token and handler.headers["Authorization"] != f"Bearer {self.token}":
            _respond(handler, 401, "401 Unauthorized.")
        elif call["type"] == "SUBSCRIBE":
            self._subscribe(handler, call)
        elif call["type"] == "UPDATE" and self.refuses_updates is not None:
            _respond(handler, *self.refuses_updates)
        else:
            # Keep the calls in order: the next may arrive as soon as this one has its response.
            with self._call_lock:
                _respond(handler, 202, "")
                if call["type"] == "UPDATE":
                    self._store(call["update"]["status"])
                elif call["type"] == "MESSAGE":
                    self.messages.put(message_fields(call["message"]["data"]))

    def _subscribe(self, handler: _Handler, call: Json) -> None:
        if self.refuses is not None:
            _respond(handler, *self.refuses)
            self.subscriptions.put(call["subscribe"])
            return
        handler.send_response(200)
        handler.send_header("Transfer-Encoding", "chunked")
        handler.send_header("Content-Type", "application/json")
        handler.end_headers()
        self._stream_closed.clear()
        with self._lock:
            self._stream = handler
        self.send({"type": "SUBSCRIBED", "subscribed": {"container_id": {"value": "c"}}})
        for event in self.on_subscribed:
            self.send(event)
        for update in call["subscribe"]["unacknowledged_updates"]:
            self._store(update["status"])
        self.subscriptions.put(call["subscribe"])
        self._stream_closed.wait()
        handler.close_connection = True

    def _store(self, status: Json) -> None:
        """Queue a status for the test, and acknowledge it if `acknowledges` is set."""
        try:
            if self.acknowledges:
                acknowledgement = {"task_id": status["task_id"], "uuid": status["uuid"]}
                self.send({"type": "ACKNOWLEDGED", "acknowledged": acknowledgement})
        finally:
            self.updates.put(status)

    def send(self, event: Json) -> None:
        """Send one event over the current stream."""
        self.send_bytes(json.dumps(event).encode())

    def send_bytes(self, record: bytes) -> None:
        framed = b"%d\n%b" % (len(record), record)
        with self._lock:
            assert self._stream is not None, "no executor is subscribed"
            self._stream.wfile.write(b"%x\r\n%b\r\n" % (len(framed), framed))
            self._stream.wfile.flush()

    def launch(self, task_id: str, data: bytes) -> None:
        task = {
            "name": "etcd-server",
            "task_id": {"value": task_id},
            "agent_id": {"value": "a"},
            "data": base64.b64encode(data).decode(),
        }
        self.send({"type": "LAUNCH", "launch": {"task": task}})

    def message(self, data: bytes) -> None:
        """Send the executor a framework message from the scheduler."""
        self.send({"type": "MESSAGE", "message": {"data": base64.b64encode(data).decode()}})

    def kill(self, task_id: str, grace_seconds: float | None = None) -> None:
        kill: Json = {"task_id": {"value": task_id}}
        if grace_seconds is not None:
            nanoseconds = int(grace_seconds * 1e9)
            kill["kill_policy"] = {"grace_period": {"nanoseconds": nanoseconds}}
        self.send({"type": "KILL", "kill": kill})

    def next_update(self, seconds: float = 90.0, **wanted: object) -> Json:
        """Skip to the next status with these fields."""

        def matches(status: Json) -> bool:
            return all(status.get(key) == value for key, value in wanted.items())

        return _next_matching(self.updates, matches, seconds, f"an update with {wanted}")

    def next_message(self, seconds: float = 90.0, **wanted: object) -> Json:
        """Skip to the next framework message with these fields."""

        def matches(message: Json) -> bool:
            return all(message.get(key) == value for key, value in wanted.items())

        return _next_matching(self.messages, matches, seconds, f"a message with {wanted}")

    def next_subscription(self, seconds: float = 90.0) -> Json:
        return _next_matching(self.subscriptions, lambda _: True, seconds, "a SUBSCRIBE")


def message_fields(data: str) -> Json:
    """Return all fields of an executor's message in base64, also those that it has omitted."""
    sent = base64.b64decode(data)
    return json.loads(sent) | to_json_data(orders.decode(sent))


def _respond(handler: _Handler, status: int, text: str) -> None:
    handler.send_response(status)
    handler.send_header("Content-Length", str(len(text)))
    handler.end_headers()
    handler.wfile.write(text.encode())


def _next_matching(
    items: queue.Queue[Json], matches: Callable[[Json], bool], seconds: float, description: str
) -> Json:
    """Discard items until one matches, and return it.  Raises TimedOut after `seconds`."""
    deadline = time.monotonic() + seconds
    seen: list[Json] = []
    while (remaining := deadline - time.monotonic()) > 0:
        try:
            seen.append(items.get(timeout=remaining))
        except queue.Empty:
            break
        if matches(seen[-1]):
            return seen[-1]
    raise TimedOut(f"no {description} within {seconds:g} s; there were {seen}")
