"""Limits the GET requests in progress for each path, and refuses the excess at once.

Most handlers compute their response in a thread.  Dozens of those would starve the server's loop
and the rest of the process, because Python runs one thread at a time.  With a limit for each path,
a flood of one delays neither the others nor an operator's command.
"""

import asyncio
from collections.abc import Callable
from contextlib import ExitStack

from attrs import define, field
from starlette.responses import Response
from starlette.types import ASGIApp, Message, Receive, Scope, Send

MAX_RUNNING = 4
MAX_ADMITTED = 64
"""This includes the requests that wait for their turn."""


@define
class _Queue:
    admitted: int = 0
    turns: asyncio.Semaphore = field(factory=lambda: asyncio.Semaphore(MAX_RUNNING))


class Admission:
    """An ASGI middleware.  A request counts until its response begins, so streams do not."""

    def __init__(
        self, app: ASGIApp, exempt_paths: tuple[str, ...], refusal: Callable[[str], Response]
    ) -> None:
        """`exempt_paths` are answered without a thread.  `refusal` gets the refused path."""
        self._app = app
        self._exempt_paths = exempt_paths
        self._refusal = refusal
        self._queues: dict[str, _Queue] = {}

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Handle one request."""
        if scope.get("method") not in ("GET", "HEAD") or scope["path"] in self._exempt_paths:
            await self._app(scope, receive, send)
            return
        queue = self._queues.setdefault(scope["path"], _Queue())
        if queue.admitted >= MAX_ADMITTED:
            await self._refusal(scope["path"])(scope, receive, send)
        else:
            await self._run_in_turn(queue, scope, receive, send)

    async def _run_in_turn(self, queue: _Queue, scope: Scope, receive: Receive, send: Send) -> None:
        path = scope["path"]

        async def leave_and_send(message: Message) -> None:
            place.close()
            await send(message)

        def leave() -> None:
            queue.admitted -= 1
            if not queue.admitted:
                del self._queues[path]

        queue.admitted += 1
        with ExitStack() as place:
            place.callback(leave)
            await queue.turns.acquire()
            place.callback(queue.turns.release)
            await self._app(scope, receive, leave_and_send)
