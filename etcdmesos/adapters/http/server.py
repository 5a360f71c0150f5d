"""Hosts an ASGI application on a thread of its own.

It takes the port before it returns from `start()`, so that a wrong address is the caller's error
and not a line in a log.  It knows nothing of what the application says: routes belong elsewhere.
How long a client may take, and how many there may be, is in `connection.py`.
"""

from __future__ import annotations

import asyncio
import json
import os
import socket
import ssl
import threading
from typing import Any

import uvicorn
from starlette.responses import HTMLResponse, JSONResponse, PlainTextResponse
from starlette.types import ASGIApp

from etcdmesos.adapters.http.connection import (
    EXHAUSTED,
    MOST_CONNECTIONS,
    Door,
    Patience,
    connections,
)
from etcdmesos.adapters.http.listen_socket import listen
from etcdmesos.adapters.http.optional_tls import with_optional_tls
from etcdmesos.loggers import get_logger
from etcdmesos.mesos.json_text import replace_surrogates
from etcdmesos.untrusted_text import printable
from etcdmesos.uvicorn_end import cut_connections, stop_accepting

log = get_logger(__name__)

_GRACE_SECONDS = 1.0
"""For answers under way at `close()`; what goes on longer (a stream of events) is cut."""
_CANCEL_SECONDS = 2
"""After this an application that ignores the cut is cancelled."""
_CLOSE_SECONDS = 3.0
ANSWERS = Patience(request=10.0, stall=10.0, spares_answers=False)
"""Where answers are short, and people or their tools ask."""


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
        patience: Patience = ANSWERS,
        tls: ssl.SSLContext | None = None,
        optional_tls: ssl.SSLContext | None = None,
    ) -> None:
        """With `tls` it answers over HTTPS alone, with `optional_tls` over both."""
        self._optional_tls = optional_tls
        self._app = app
        self._host = host
        self._port = port
        self._patience = patience
        self._tls = tls
        self._door: Door | None = None
        self._server: _Server | None = None
        self._ready = threading.Event()
        self._thread = threading.Thread(target=self._serve, name=f"http-{host}:{port}", daemon=True)

    @property
    def port(self) -> int:
        """The port listened on; before `start()` the one asked for."""
        return self._port

    def start(self) -> None:
        """Return once requests are answered.

        Raises what `listen` raises, and RuntimeError if the application fails to start.
        """
        self._door = Door(listen(self._host, self._port), self._patience)
        self._port = self._door.getsockname()[1]
        http = connections(self._patience, self._door)
        if self._optional_tls is not None:
            http = with_optional_tls(http, self._optional_tls)
        config = uvicorn.Config(
            self._app,
            http=http,
            loop="asyncio",
            ws="none",
            backlog=MOST_CONNECTIONS,
            access_log=False,
            log_config=None,
            log_level="warning",
            server_header=False,
            proxy_headers=False,
            timeout_graceful_shutdown=_CANCEL_SECONDS,
        )
        self._server = _Server(config, self._door, self._ready, self._tls)
        self._thread.start()
        self._ready.wait()
        if not self._server.started:
            self._door.close()
            raise RuntimeError("the HTTP application did not start")

    def close(self) -> None:
        """Stop listening, let short answers end, cut the rest.  Returns within 3 s."""
        if self._door is None or self._server is None:
            return
        self._server.should_exit = True
        self._thread.join(_CLOSE_SECONDS)
        if self._thread.is_alive():
            log.error("an HTTP handler did not finish", extra={"port": self._port})
        self._door.close()

    def _serve(self) -> None:
        assert self._server is not None
        try:
            self._server.run(sockets=None if self._door is None else [self._door])
        except SystemExit:
            # uvicorn's word for an application that does not start; it has logged why.
            pass
        except Exception:
            log.exception("the HTTP server stopped with an error", extra={"port": self._port})
        finally:
            self._ready.set()


class _Server(uvicorn.Server):
    """uvicorn's server, which says when it is ready and cuts long answers when it stops."""

    def __init__(
        self,
        config: uvicorn.Config,
        door: Door,
        ready: threading.Event,
        tls: ssl.SSLContext | None,
    ) -> None:
        super().__init__(config)
        self._door = door
        self._ready = ready
        self._tls = tls

    async def startup(self, sockets: list[socket.socket] | None = None) -> None:
        # uvicorn would have the key in a file.
        self.config.ssl = self._tls
        asyncio.get_running_loop().set_exception_handler(self._take_error)
        await super().startup(sockets)
        self._ready.set()

    def _take_error(self, loop: asyncio.AbstractEventLoop, context: dict[str, Any]) -> None:
        error = context.get("exception")
        if isinstance(error, OSError) and error.errno in EXHAUSTED:
            # The loop tries again every second.
            self._door.say(
                "cannot accept connections", reason=os.strerror(error.errno or 0).lower()
            )
        else:
            loop.default_exception_handler(context)

    async def shutdown(self, sockets: list[socket.socket] | None = None) -> None:
        await stop_accepting(self)
        # To the application a cut looks like a client that went away, and it ends quietly;
        # uvicorn's own way is to cancel it, with a traceback for each.
        cut = asyncio.get_running_loop().call_later(_GRACE_SECONDS, cut_connections, self)
        try:
            await super().shutdown(sockets)
        finally:
            cut.cancel()


# Answers, in UTF-8 whatever is in them: the name of a file that is restored need not be text


def json_line(value: Any) -> str:
    """`value` as JSON, in one line that a terminal shows and does not obey."""
    text = json.dumps(
        replace_surrogates(value), ensure_ascii=False, allow_nan=False, separators=(",", ":")
    )
    if text.isprintable():
        return text
    return "".join(c if c.isprintable() else json.dumps(c)[1:-1] for c in text)


class Json(JSONResponse):
    """A value as JSON."""

    def render(self, content: Any) -> bytes:
        return json_line(content).encode()


class Text(PlainTextResponse):
    """Lines for people, who read them in a terminal."""

    def render(self, content: Any) -> bytes:
        lines = str(replace_surrogates(content)).split("\n")
        return bytes(super().render("\n".join(map(printable, lines))))


class Page(HTMLResponse):
    """A page for browsers."""

    def render(self, content: Any) -> bytes:
        return bytes(super().render(replace_surrogates(content)))
