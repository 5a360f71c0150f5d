"""Streams the cluster's events and status to pages and tools, as server-sent events.

The number of streams is limited: the port serves 256 connections, and a supervisor's health check
must still get one.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Callable
from typing import Any

from starlette.concurrency import run_in_threadpool
from starlette.responses import StreamingResponse
from starlette.types import Receive, Scope, Send

from etcdmesos.adapters.admin.event_log import Entry, EventLog
from etcdmesos.adapters.http.server import json_line

MOST_FOLLOWERS = 32


TICK = 0.5
"""Seconds between two looks at what is new."""


HEARTBEAT = 5.0
"""At most so many seconds pass in silence."""


RETRY = 1000
"""Milliseconds after which browsers come back when the stream was cut."""


class Watch:
    """All of its coroutines run in the server's loop."""

    def __init__(self, status: Callable[[], Any], events: EventLog) -> None:
        """`status` gives the body of GET /v1/status."""
        self._status = status
        self._events = events
        self._followers = 0
        self._text = ""
        self._looked_at = -TICK

    @property
    def full(self) -> bool:
        """Whether nobody else may follow now."""
        return self._followers >= MOST_FOLLOWERS

    def stream(
        self, missed: tuple[list[Entry], int], *, status: bool, events: bool
    ) -> StreamingResponse:
        """The events that were missed, as `EventLog.since` has them, and new ones; and the status
        whenever it is another one."""
        return _Stream(self, self._messages(*missed, status=status, events=events))

    async def _messages(
        self, entries: list[Entry], place: int, *, status: bool, events: bool
    ) -> AsyncIterator[str]:
        yield f"retry: {RETRY}\n\n"
        shown, silent, sent = "", 0.0, 0
        # Whoever comes may have been told of something newer than what others were shown last.
        self._looked_at = -TICK
        while True:
            said = ""
            if status and (text := await self._latest()) != shown:
                shown = text
                said += f"event: status\ndata: {text}\n\n"
            for entry in entries if events else ():
                # A repeat has no id, so that a client that reconnects does not go back to it.
                new = entry.place > sent
                said += f"id: {entry.shown_id}\nevent: event\n" if new else "event: repeat\n"
                said += f"data: {json_line(entry.shown())}\n\n"
            silent = 0.0 if said else silent + TICK
            if silent >= HEARTBEAT:
                said, silent = ": nothing new\n\n", 0.0
            if said:
                yield said
            await asyncio.sleep(TICK)
            sent = place
            entries, place = self._events.news(place)

    async def _latest(self) -> str:
        """The status, worked out once for all who follow."""
        now = asyncio.get_running_loop().time()
        if now - self._looked_at >= TICK:
            self._looked_at = now
            self._text = await run_in_threadpool(lambda: json_line(self._status()))
        return self._text


class _Stream(StreamingResponse):
    """Counts among those of its Watch for as long as it lasts."""

    def __init__(self, watch: Watch, messages: AsyncIterator[str]) -> None:
        super().__init__(
            messages, media_type="text/event-stream", headers={"Cache-Control": "no-store"}
        )
        self._watch = watch

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        self._watch._followers += 1
        try:
            await super().__call__(scope, receive, send)
        finally:
            self._watch._followers -= 1
