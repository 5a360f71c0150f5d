"""Streams the cluster's events and status to pages and tools, as server-sent events.

The number of streams is limited: the port serves 256 connections, and a supervisor's health check
must still get one.
"""

import asyncio
from collections.abc import AsyncIterator, Callable
from typing import Any

from starlette.concurrency import run_in_threadpool
from starlette.responses import StreamingResponse
from starlette.types import Receive, Scope, Send

from etcdmesos.adapters.admin.event_log import Entry, EventLog
from etcdmesos.adapters.http.server import json_line

MAX_STREAMS = 32


TICK = 0.5
"""Seconds between two checks for new events and a changed status."""


HEARTBEAT = 5.0
"""A stream that has been silent for this many seconds sends a comment."""


RECONNECT_MILLISECONDS = 1000
"""The time after which a browser reconnects to an interrupted stream."""


class Watch:
    """Serves the streams of GET /v1/watch.  All its coroutines run in the server's event loop."""

    def __init__(self, status: Callable[[], Any], events: EventLog) -> None:
        """`status` gives the body of GET /v1/status."""
        self._status = status
        self._events = events
        self._open_streams = 0
        self._cached_status = ""
        self._cached_at = -TICK

    @property
    def is_full(self) -> bool:
        """Return whether the limit of open streams is reached."""
        return self._open_streams >= MAX_STREAMS

    def stream(
        self, missed: tuple[list[Entry], int], *, status: bool, events: bool
    ) -> StreamingResponse:
        """Return a response that streams the status whenever it changes, the events, or both.

        The events start with `missed`, which is a result of `EventLog.since`.
        """
        return _Stream(self, self._messages(*missed, status=status, events=events))

    async def _messages(
        self, entries: list[Entry], position: int, *, status: bool, events: bool
    ) -> AsyncIterator[str]:
        """Yield server-sent events forever: status changes, log entries and heartbeats.

        `entries` are sent before those that are logged after `position`.
        """
        yield f"retry: {RECONNECT_MILLISECONDS}\n\n"
        sent_status = ""
        silent_seconds = 0.0
        sent_position = 0
        # Expire the cached status, because a new client may already have seen a newer one.
        self._cached_at = -TICK
        while True:
            chunk = ""
            if status and (text := await self._current_status()) != sent_status:
                sent_status = text
                chunk += f"event: status\ndata: {text}\n\n"
            for entry in entries if events else ():
                # A repeat has no id, so that a client that reconnects does not go back to it.
                new = entry.position > sent_position
                chunk += f"id: {entry.global_id}\nevent: event\n" if new else "event: repeat\n"
                chunk += f"data: {json_line(entry.to_v1_json())}\n\n"
            silent_seconds = 0.0 if chunk else silent_seconds + TICK
            if silent_seconds >= HEARTBEAT:
                chunk = ": nothing new\n\n"
                silent_seconds = 0.0
            if chunk:
                yield chunk
            await asyncio.sleep(TICK)
            sent_position = position
            entries, position = self._events.changes_since(position)

    async def _current_status(self) -> str:
        """Return the status as JSON.  It is cached for one TICK, and shared by all streams."""
        now = asyncio.get_running_loop().time()
        if now - self._cached_at >= TICK:
            self._cached_at = now
            self._cached_status = await run_in_threadpool(lambda: json_line(self._status()))
        return self._cached_status


class _Stream(StreamingResponse):
    """A streaming response that counts towards its Watch's limit while it is open."""

    def __init__(self, watch: Watch, messages: AsyncIterator[str]) -> None:
        super().__init__(
            messages, media_type="text/event-stream", headers={"Cache-Control": "no-store"}
        )
        self._watch = watch

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        self._watch._open_streams += 1
        try:
            await super().__call__(scope, receive, send)
        finally:
            self._watch._open_streams -= 1
