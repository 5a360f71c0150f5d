"""Hosts an ASGI application in its own thread.

`start()` binds the port before it returns, so a wrong address raises an error instead of only being
logged.  Routes belong to the application.  Client timeouts are in `connection.py`, and the
connection limit is in `limited_listener.py`.
"""

import asyncio
import json
import math
import socket
import ssl
import threading
import time
from typing import Any

import uvicorn
from starlette.responses import HTMLResponse, JSONResponse, PlainTextResponse
from starlette.types import ASGIApp, Message, Receive, Scope, Send

from etcdmesos.adapters.http.client import TIME_HEADER
from etcdmesos.adapters.http.connection import ClientTimeouts, TimedConnection
from etcdmesos.adapters.http.limited_listener import OUT_OF_RESOURCES, LimitedListener, Refuses
from etcdmesos.adapters.http.listen_socket import listen
from etcdmesos.adapters.http.server_tls import ProtocolSniffer, TlsProtocol
from etcdmesos.adapters.os_errors import os_error_text
from etcdmesos.loggers import get_logger
from etcdmesos.mesos.json_text import replace_surrogates
from etcdmesos.statemachine import waiting
from etcdmesos.untrusted_text import printable
from etcdmesos.uvicorn_end import abort_connections, stop_accepting

log = get_logger(__name__)

_BACKLOG = 3000
"""So many clients may wait in the kernel.  Thousands can connect at once after a failover."""
_GRACE_SECONDS = 1.0
"""How long `close()` waits for responses in progress.  It aborts longer ones, such as streams."""
_CANCEL_SECONDS = 2
"""After this time, a handler that ignores its aborted connection is cancelled."""
_CLOSE_SECONDS = 3.0
HEALTH_METHODS = ["GET", "OPTIONS"]
"""HAProxy checks a server's health with OPTIONS by default."""
API_TIMEOUTS = ClientTimeouts(request=10.0, stall=10.0, protects_responses=False)
"""The timeouts for a port that gives short responses to operators and their tools."""


class HttpServer:
    """Serves `app` on host:port over HTTP/1.1; port 0 takes a free one.

    Logs no requests, names no server software, and leaves the process' signals alone.
    """

    def __init__(
        self,
        app: ASGIApp,
        host: str,
        port: int,
        *,
        timeouts: ClientTimeouts = API_TIMEOUTS,
        tls: ssl.SSLContext | None = None,
        optional_tls: ssl.SSLContext | None = None,
        refuses: Refuses | None = None,
    ) -> None:
        """Serve only HTTPS with `tls`, or both HTTP and HTTPS with `optional_tls`."""
        self._optional_tls = optional_tls
        self._app = app
        self._host = host
        self._port = port
        self._timeouts = timeouts
        self._tls = tls
        self._refuses = refuses
        self._listener: LimitedListener | None = None
        self._server: _Server | None = None
        self._ready = threading.Event()
        self._thread = threading.Thread(target=self._serve, name=f"http-{host}:{port}", daemon=True)

    @property
    def port(self) -> int:
        """The bound port, or the requested one before `start()`."""
        return self._port

    async def _with_time(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Run the application, and tell the client this machine's time.  `Date` is too coarse."""

        async def send_with_time(message: Message) -> None:
            if message["type"] == "http.response.start":
                header = TIME_HEADER.encode(), b"%.3f" % time.time()  # noqa: TID251
                message["headers"] = [*message.get("headers", ()), header]
            await send(message)

        await self._app(scope, receive, send_with_time)

    def start(self) -> None:
        """Start the server, and wait until it accepts requests.

        Raises what `listen` raises, and RuntimeError if the application fails to start.
        """
        self._listener = LimitedListener(
            listen(self._host, self._port), self._timeouts, self._refuses
        )
        self._port = self._listener.getsockname()[1]
        config = uvicorn.Config(
            self._with_time,
            interface="asgi3",
            http=self._new_protocol,  # type: ignore[arg-type]  # uvicorn only calls the "class"
            loop="asyncio",
            ws="none",
            backlog=_BACKLOG,
            timeout_keep_alive=math.ceil(self._timeouts.request),
            access_log=False,
            log_config=None,
            log_level="warning",
            server_header=False,
            proxy_headers=False,
            timeout_graceful_shutdown=_CANCEL_SECONDS,
        )
        self._server = _Server(config, self._listener, self._ready)
        self._thread.start()
        self._ready.wait()
        if not self._server.started:
            self._listener.close()
            raise RuntimeError("the HTTP application did not start")

    def close(self) -> None:
        """Stop listening, let short responses finish, and abort the rest.  Returns within 3 s."""
        if self._listener is None or self._server is None:
            return
        self._server.should_exit = True
        waiting.join(self._thread, _CLOSE_SECONDS)
        if self._thread.is_alive():
            log.error("an HTTP handler did not finish", extra={"port": self._port})
        self._listener.close()

    def _new_protocol(self, **uvicorn_arguments: Any) -> asyncio.BaseProtocol:
        """Return the protocol for a new client."""
        assert self._listener is not None
        http = TimedConnection(self._listener, **uvicorn_arguments)
        if self._optional_tls is not None:
            return ProtocolSniffer(http, self._optional_tls)
        return http if self._tls is None else TlsProtocol(http, self._tls)

    def _serve(self) -> None:
        assert self._server is not None
        try:
            self._server.run(sockets=None if self._listener is None else [self._listener])
        except SystemExit:
            # uvicorn exits if the application fails to start, after it has logged why.
            pass
        except Exception:
            log.exception("the HTTP server stopped with an error", extra={"port": self._port})
        finally:
            self._ready.set()


class _Server(uvicorn.Server):
    """A uvicorn server that signals when it is ready, and aborts long responses when it stops."""

    def __init__(
        self, config: uvicorn.Config, listener: LimitedListener, ready: threading.Event
    ) -> None:
        super().__init__(config)
        self._listener = listener
        self._ready = ready

    async def startup(self, sockets: list[socket.socket] | None = None) -> None:
        asyncio.get_running_loop().set_exception_handler(self._handle_loop_error)
        await super().startup(sockets)
        self._ready.set()

    def _handle_loop_error(self, loop: asyncio.AbstractEventLoop, context: dict[str, Any]) -> None:
        error = context.get("exception")
        if isinstance(error, OSError) and error.errno in OUT_OF_RESOURCES:
            # The loop tries again every second.
            self._listener.warn("cannot accept connections", reason=os_error_text(error))
        else:
            loop.default_exception_handler(context)

    async def shutdown(self, sockets: list[socket.socket] | None = None) -> None:
        await stop_accepting(self)
        # An aborted connection looks like a disconnected client, so its handler ends quietly.
        # uvicorn would instead cancel each handler, and log a traceback.
        abort_timer = asyncio.get_running_loop().call_later(_GRACE_SECONDS, abort_connections, self)
        try:
            await super().shutdown(sockets)
        finally:
            abort_timer.cancel()


# Responses that are always valid UTF-8, even if they contain a file name that is not


def json_line(value: Any) -> str:
    """Return `value` as one line of JSON, with control characters escaped for a terminal."""
    text = json.dumps(
        replace_surrogates(value), ensure_ascii=False, allow_nan=False, separators=(",", ":")
    )
    if text.isprintable():
        return text
    return "".join(c if c.isprintable() else json.dumps(c)[1:-1] for c in text)


class Json(JSONResponse):
    """A JSON response."""

    def render(self, content: Any) -> bytes:
        return json_line(content).encode()


class Text(PlainTextResponse):
    """A plain text response that is safe to print in a terminal."""

    def render(self, content: Any) -> bytes:
        lines = str(replace_surrogates(content)).split("\n")
        return bytes(super().render("\n".join(map(printable, lines))))


class Page(HTMLResponse):
    """An HTML response."""

    def render(self, content: Any) -> bytes:
        return bytes(super().render(replace_surrogates(content)))
