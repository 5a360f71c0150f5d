"""HTTP listeners that can be paused or killed like a process: uvicorn servers in one event loop.

This module routes paths to handlers, and sends plain responses and RecordIO event streams.  A
paused listener accepts connections but does not respond, as after SIGSTOP.  A killed listener cuts
its connections without the last chunk, and refuses new ones.
"""

import asyncio
import contextlib
import json
import socket
from collections import deque
from collections.abc import Awaitable, Callable, Generator, MutableMapping
from typing import Any

import uvicorn
from starlette.requests import Request
from starlette.responses import Response

from etcdmesos.mesos import json_text
from etcdmesos.uvicorn_end import abort_connections, stop_accepting

Json = dict[str, Any]
Message = MutableMapping[str, Any]
Receive = Callable[[], Awaitable[Message]]
Send = Callable[[Message], Awaitable[None]]
Handler = Callable[[Request], Awaitable[Response]]

PLAIN = "text/plain; charset=utf-8"


def to_json(value: Any) -> bytes:
    """Encode a value as compact JSON.  Bytes that were not UTF-8 pass through unchanged."""
    text = json.dumps(value, separators=(",", ":"), ensure_ascii=False)
    return text.encode("utf-8", "surrogateescape")


def text_response(status: int, text: str = "", headers: dict[str, str] | None = None) -> Response:
    """Return a plain-text response, with the Content-Type that libprocess uses."""
    response = Response(text, status, headers)
    if text:
        response.headers["content-type"] = PLAIN
    return response


def json_response(request: Request, value: Any) -> Response:
    """Return a JSON response, or JSONP if the request has a `jsonp` parameter."""
    callback = request.query_params.get("jsonp")
    body = to_json(value)
    if callback is not None:
        call = callback.encode() + b"(" + body + b");"
        return Response(call, media_type="text/javascript")
    response = Response(body)
    response.headers["content-type"] = "application/json"
    return response


def not_found() -> Response:
    """Return the 404 response of libprocess."""
    return text_response(404, "404 Not Found.")


def method_not_allowed(request: Request) -> Response:
    """Return the 405 response of an endpoint that accepts only POST."""
    text = (
        f"405 Method Not Allowed. Expecting one of {{ 'POST' }}, but received '{request.method}'."
    )
    return text_response(405, text, {"allow": "POST"})


class EventStream(Response):
    """A streaming response that sends events as RecordIO, one record per chunk."""

    def __init__(self, headers: dict[str, str] | None = None) -> None:
        super().__init__(None, 200, headers)
        # A length would end the answer at once; without one it is chunked.
        del self.headers["content-length"]
        self.headers["content-type"] = "application/json"
        self.closed = False
        """Whether either side has closed the stream."""
        self.on_end: Callable[[], None] | None = None
        """The callback for a disconnect by the client."""
        self._pending_records: deque[bytes] = deque()
        self._wake = asyncio.Event()
        self._disconnected = False

    def send(self, event: Json) -> None:
        """Send one event; after the end it is dropped."""
        if not self.closed:
            self._pending_records.append(json_text.encode_record(to_json(event)))
            self._wake.set()

    def close(self) -> None:
        """End the stream properly, with the last chunk, after what was sent before."""
        self.closed = True
        self._wake.set()

    async def __call__(self, _scope: Message, receive: Receive, send: Send) -> None:
        """Send the events over ASGI until the stream is closed or the client disconnects."""
        head = {"type": "http.response.start", "status": 200, "headers": self.raw_headers}
        await send(head)
        watcher = asyncio.create_task(self._wait_for_disconnect(receive))
        try:
            while not self._disconnected:
                self._wake.clear()
                while self._pending_records and not self._disconnected:
                    chunk = {"body": self._pending_records.popleft(), "more_body": True}
                    await send({"type": "http.response.body", **chunk})
                if self.closed and not self._disconnected and not self._pending_records:
                    await send({"type": "http.response.body", "body": b"", "more_body": False})
                    break
                await self._wake.wait()
        finally:
            self.closed = True
            watcher.cancel()

    async def _wait_for_disconnect(self, receive: Receive) -> None:
        while (await receive())["type"] != "http.disconnect":
            pass
        already_closed = self.closed
        self.closed = self._disconnected = True
        self._wake.set()
        if not already_closed and self.on_end is not None:
            self.on_end()


class Endpoints:
    """The ASGI application of one daemon.  It routes exact paths, with an optional prefix."""

    def __init__(self, prefix: str) -> None:
        """Create a router whose paths also work below `prefix`, such as "/master".

        `intercept` may respond in place of a handler.  Responses wait while `unpaused` is clear.
        """
        self.prefix = prefix
        self.handlers: dict[str, Handler] = {}
        self.intercept: Callable[[str, Request], Response | None] = lambda _path, _request: None
        self.unpaused = asyncio.Event()
        self.unpaused.set()
        self.dead = False
        """Whether the daemon has been killed."""

    def add(self, path: str, handler: Handler) -> None:
        """Serve this path, with and without the prefix."""
        self.handlers[path] = handler

    async def __call__(self, scope: Message, receive: Receive, send: Send) -> None:
        """Handle one request.  While the daemon is paused, the response is held back."""
        if scope["type"] != "http":
            return
        await self.unpaused.wait()
        if self.dead:
            return

        async def send_when_unpaused(message: Message) -> None:
            await self.unpaused.wait()
            await send(message)

        request = Request(scope, receive)
        path = scope["path"].removeprefix(self.prefix).rstrip("/") or "/"
        handler = self.handlers.get(path)
        intercepted = self.intercept(path, request)
        if intercepted is not None:
            response = intercepted
        elif handler is None:
            response = not_found()
        else:
            response = await handler(request)
        await response(scope, receive, send_when_unpaused)


class _Server(uvicorn.Server):
    @contextlib.contextmanager
    def capture_signals(self) -> Generator[None]:
        # The program that hosts the embedded Mesos owns the signals.
        yield


def bind(host: str, port: int) -> socket.socket:
    """Return a listening socket.  Raises an OSError that names the address."""
    listener = socket.socket(socket.AF_INET, socket.SOCK_STREAM)
    listener.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    try:
        listener.bind((host, port))
        listener.listen(256)
    except OSError as error:
        listener.close()
        raise OSError(error.errno, f"cannot listen on {host}:{port}: {error.strerror}") from error
    listener.setblocking(False)
    return listener


class Listener:
    """Serves one application at one address."""

    def __init__(self, host: str, port: int, application: Endpoints) -> None:
        self.host = host
        self.port = port
        self.application = application
        self._server: _Server | None = None
        self._serving: asyncio.Task[None] | None = None

    async def open(self) -> None:
        """Listen; port 0 becomes the port the system chose."""
        listener = bind(self.host, self.port)
        self.port = listener.getsockname()[1]
        config = uvicorn.Config(
            self.application,
            http="h11",
            ws="none",
            lifespan="off",
            loop="none",
            access_log=False,
            server_header=False,
            log_config=None,
            log_level="critical",
            timeout_keep_alive=3600,
        )
        self._server = _Server(config)
        self._serving = asyncio.create_task(self._server.serve(sockets=[listener]))
        while not self._server.started and not self._serving.done():
            await asyncio.sleep(0)
        if self._serving.done():
            self._serving.result()

    @property
    def listening(self) -> bool:
        """Return whether the listener accepts connections."""
        return self._server is not None

    async def kill(self) -> None:
        """Act as if killed by SIGKILL: cut every connection, and refuse new ones."""
        server, serving = self._server, self._serving
        if server is None or serving is None:
            return
        self._server = self._serving = None
        await stop_accepting(server)
        for socket_server in server.servers:
            socket_server.close()
        abort_connections(server)
        self.application.dead = True
        self.application.unpaused.set()
        server.force_exit = True
        server.should_exit = True
        await serving
