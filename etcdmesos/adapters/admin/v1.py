"""The HTTP API under /v1: everything is JSON, errors too (RFC 9457).

What the bodies hold is decided in `etcdmesos.cluster.status.v1` and described in openapi.yaml; here
are only paths and status codes.
"""

from __future__ import annotations

import asyncio
import re
import threading
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping, Sequence
from functools import cache
from http import HTTPStatus
from typing import Any

from attrs import Factory, frozen
from starlette.applications import Starlette
from starlette.concurrency import run_in_threadpool
from starlette.exceptions import HTTPException
from starlette.requests import Request
from starlette.responses import Response, StreamingResponse
from starlette.routing import Route
from starlette.types import Receive, Scope, Send

from etcdmesos.adapters.admin.event_log import Entry, EventLog
from etcdmesos.adapters.admin.incidents import incidents
from etcdmesos.adapters.admin.leased_keys import LeasedKeys
from etcdmesos.adapters.admin.leftovers import snapshot_response
from etcdmesos.adapters.admin.operations import OPERATIONS, NoMoment, Operation, Operator, document
from etcdmesos.adapters.admin.posts import Refused, Snapshot, Tokens, answered, operator_name
from etcdmesos.adapters.http.server import Json, json_line
from etcdmesos.adapters.mesos.master_reading import Missing, Sandboxes, Unreadable
from etcdmesos.cluster.queries.members import external_members
from etcdmesos.cluster.status import v1
from etcdmesos.cluster.status.v1 import written_by
from etcdmesos.errors import BadUsage
from etcdmesos.mesos.master_state import sandbox_of

# What members wrote, for those who ask the admin interface: read from sandboxes at that moment.


FILES = {"executor": "stderr", "etcd": "etcd.log"}
"""In a sandbox, by whose they are."""
PROBES = re.compile(
    r".*(?:lease_revoke:<id:0+ ?>.*lease not found"
    r'|cannot find a user for permission check","user-name":"").*\n'
)
"""What etcd writes each time that it is tried whether it commits, and, where it has users, that
somebody asks as nobody: a grpc-proxy does so 20 times a second.  That would hide all the rest."""
AT_ONCE = 8
"""Readings.  Each may take some seconds, and others have questions, too."""
_LONGEST_OFFSET = 15
"""Digits."""


@frozen
class MemberLogs:
    """Of one cluster's members."""

    sandboxes: Sandboxes
    guarded: bool
    """Whether Mesos knows who we are: then it may show us what it does not show everybody, and
    neither do we."""
    _places: threading.Semaphore = Factory(lambda: threading.Semaphore(AT_ONCE))

    def answer(self, request: Request, snapshot: Snapshot, tokens: Tokens) -> dict[str, Any]:
        """What is asked for by `member`, `of`, `before` and `offset`.  Raises Refused."""
        if self.guarded:
            operator_name(request, tokens, "logs are not shown")
        asked = request.query_params
        if not (member := asked.get("member", "")):
            raise Refused(400, "'member' is missing: add it, as in ?member=etcd-1")
        of, before = asked.get("of", "executor"), asked.get("before", "false")
        offset = asked.get("offset")
        if of not in FILES:
            raise Refused(400, f"of={of[:40]!r}: must be {' or '.join(FILES)}")
        if before not in ("true", "false"):
            raise Refused(400, f"before={before[:40]!r}: must be true or false")
        if offset is not None and not _is_offset(offset):
            raise Refused(400, f"offset={offset[:40]!r}: must be a number of bytes")
        begin = None if offset is None else int(offset)
        return self._read(snapshot, member, of, before == "true", begin)

    def text(self, request: Request, snapshot: Snapshot, tokens: Tokens) -> str:
        """The last lines of `member`, for a browser.  Raises Refused."""
        if self.guarded:
            operator_name(request, tokens, "logs are not shown")
        member, told = request.query_params.get("member", ""), []
        for of, file in FILES.items():
            try:
                text = self._read(snapshot, member, of)["text"]
            except Refused as error:
                text = f"{error}\n"
            told.append(f"{file} of the {of}:\n\n{text}")
        return "\n\n".join(told)

    def _read(
        self,
        snapshot: Snapshot,
        member: str,
        of: str,
        before: bool = False,
        offset: int | None = None,
    ) -> dict[str, Any]:
        model, _now = snapshot()
        task = written_by(model, member, before=before)
        if task is None:
            if member in [one.name for one in external_members(model.record)]:
                raise Refused(404, f"{member} is an external member: read its logs on its machine")
            if before:
                raise Refused(404, f"this scheduler knows of no earlier task of {member[:80]!r}")
            unknown = model.record.unknown(member[:80])
            raise Refused(404, unknown or f"{member} has not been launched yet")
        path = f"{sandbox_of(model.record.framework_id, task.executor_id)}/{FILES[of]}"
        if not self._places.acquire(blocking=False):
            raise Refused(
                503, f"{AT_ONCE} logs are already being read: try again", {"Retry-After": "1"}
            )
        try:
            noise = PROBES if of == "etcd" else None
            piece = self.sandboxes.read(task.agent_id, path, offset, noise)
        except Missing as error:
            raise Refused(404, str(error)) from None
        except Unreadable as error:
            raise Refused(502, str(error)) from None
        finally:
            self._places.release()
        return {"task": task.task, "text": piece.text, "end": piece.end}


def _is_offset(text: str) -> bool:
    return text.isascii() and text.isdecimal() and len(text) <= _LONGEST_OFFSET


FOLLOWED = ("status", "event")


class Problem(Json):
    """An error, as RFC 9457 has it."""

    media_type = "application/problem+json"

    def __init__(self, status: int, detail: str, headers: Mapping[str, str] | None = None) -> None:
        told = {"title": HTTPStatus(status).phrase, "status": status, "detail": detail}
        super().__init__(told, status_code=status, headers=headers)


def v1_app(
    snapshot: Snapshot,
    operator: Operator,
    tokens: Tokens,
    events: EventLog,
    phases: Sequence[str],
    logs: MemberLogs | None = None,
    measured: Callable[[], dict[str, Any]] = lambda: {"measurements": []},
    leased: LeasedKeys | None = None,
) -> Starlette:
    """The application behind /v1; it takes what `admin_app` takes."""

    def shows(body: Callable[..., Any]) -> Callable[[Request], Response]:
        return lambda _: Json(body(*snapshot()))

    def happened(request: Request) -> Response:
        entries, _ = _since(request, events)
        return Json({"events": [entry.shown() for entry in entries]})

    def summarised(_: Request) -> Response:
        model, now = snapshot()
        shown = [entry.shown() for entry in events.since(None)[0]]
        found = incidents(shown, model.record, model.settings.wall_clock + now)
        return Json({"incidents": found})

    def written(request: Request) -> Response:
        if logs is None:
            raise Refused(404, "this scheduler does not serve logs")
        return Json(logs.answer(request, snapshot, tokens))

    def left_behind(request: Request) -> Response:
        operator_name(request, tokens, "the data of former members is not shown")
        if logs is None:
            raise Refused(404, "this scheduler does not serve sandboxes")
        return snapshot_response(
            logs.sandboxes, snapshot()[0], request.query_params.get("member", "")
        )

    def leased_keys(request: Request) -> Response:
        operator_name(request, tokens, "keys are not shown")
        restore = _told(request, next(entry for entry in OPERATIONS if entry.name == "restore"))
        if leased is None:
            raise Refused(404, "this scheduler does not read backups")
        return Json(leased.answer(*snapshot(), restore))

    def known(request: Request) -> Response:
        return Json({"name": operator_name(request, tokens)})

    def recorded(request: Request) -> Response:
        operator_name(request, tokens, "the record is not shown")
        return Json(v1.record(*snapshot()))

    watch = Watch(lambda: v1.status(*snapshot()), events)

    async def followed(request: Request) -> Response:
        missed, only = _since(request, events), request.query_params.get("only")
        if only not in (None, *FOLLOWED):
            raise HTTPException(400, f"only={only[:40]!r}: must be {' or '.join(FOLLOWED)}")
        if request.method == "HEAD":
            return Response(media_type="text/event-stream")
        if watch.full:
            raise HTTPException(
                503, f"{MOST_FOLLOWERS} clients are already watching", {"Retry-After": "10"}
            )
        return watch.stream(missed, status=only != "event", events=only != "status")

    def asking_for(operation: Operation) -> Callable[[Request], Awaitable[Response]]:
        async def asked(request: Request) -> Response:
            answer = await answered(request, operation.asks, snapshot, operator, tokens)
            if not answer.accepted:
                raise HTTPException(409, answer.text)
            return Json({"text": answer.text}, status_code=202)

        return asked

    def trying(operation: Operation) -> Callable[[Request], Response]:
        def tried(request: Request) -> Response:
            assert operation.dry_run is not None
            try:
                return Json(operation.dry_run(*snapshot(), _told(request, operation)))
            except NoMoment as error:
                return Json({"refused": str(error), "lines": [f"nothing would be done: {error}"]})
            except BadUsage as error:
                raise HTTPException(400, str(error)) from None

        return tried

    described = cache(lambda: document(phases))
    return Starlette(
        routes=[
            Route("/status", shows(v1.status)),
            Route("/members", shows(v1.members)),
            Route("/findings", shows(v1.findings)),
            Route("/backups", shows(v1.backups)),
            Route("/logs", written),
            Route("/leftovers/snapshot", left_behind),
            Route("/events", happened),
            Route("/incidents", summarised),
            Route("/watch", followed),
            Route("/whoami", known),
            Route("/record", recorded),
            Route("/targets", shows(v1.targets)),
            Route("/measurements", lambda _: Json(measured())),
            Route("/operations", lambda _: Json({"operations": list(map(_described, OPERATIONS))})),
            *(Route(_path(one), asking_for(one), methods=["POST"]) for one in OPERATIONS),
            *(Route(f"{_path(one)}/dry-run", trying(one)) for one in OPERATIONS if one.dry_run),
            Route("/operations/restore/leased-keys", leased_keys),
            Route("/openapi.json", lambda _: Json(described())),
        ],
        exception_handlers={HTTPException: _problem, Refused: _refused, 500: _broken},
    )


def _path(operation: Operation) -> str:
    return f"/operations/{operation.name}"


def _described(operation: Operation) -> dict[str, Any]:
    return {
        "name": operation.name,
        "summary": operation.summary,
        "parameters": operation.parameters(),
        "dry_run": operation.dry_run is not None,
    }


def _told(request: Request, operation: Operation) -> dict[str, Any]:
    """What the query says of the operation's parameters, each as its schema has it."""
    told, wanted = request.query_params, operation.parameters()
    if missing := [name for name in wanted["required"] if name not in told]:
        raise HTTPException(400, f"{missing[0]!r} is missing: add it as ?{missing[0]}=…")
    values: dict[str, Any] = {}
    for name, schema in wanted["properties"].items():
        if schema["type"] == "array":
            values[name] = told.getlist(name)
        elif schema["type"] == "boolean" and name in told:
            if told[name] not in ("true", "false"):
                raise HTTPException(400, f"{name!r} must be true or false")
            values[name] = told[name] == "true"
        else:
            values[name] = told.get(name, schema.get("default"))
    return values


def _since(request: Request, events: EventLog) -> tuple[list[Entry], int]:
    """The events that are wanted, as `EventLog.since` has them.  Browsers that come back say in a
    header which one they heard last."""
    given = request.query_params.get("after", request.headers.get("Last-Event-ID"))
    try:
        return events.since(given)
    except ValueError as error:
        raise HTTPException(400, f"after: {error}") from None


def _problem(request: Request, error: Exception) -> Response:
    assert isinstance(error, HTTPException)
    detail = error.detail
    if error.status_code == 404:
        detail = f"there is no {request.url.path}: /v1/openapi.json lists the routes"
    elif error.status_code == 405:
        allowed = (error.headers or {}).get("Allow", "")
        detail = f"{request.url.path} accepts only {allowed}"
    return Problem(error.status_code, detail, error.headers)


def _refused(_: Request, error: Exception) -> Response:
    assert isinstance(error, Refused)
    return Problem(error.status, str(error), error.headers)


def _broken(_request: Request, _error: Exception) -> Response:
    return Problem(500, "internal error: see this scheduler's log")


# What happens and how the cluster stands, as it comes: server-sent events for pages and tools.  The
# port serves 256 connections, and a supervisor's question must find room among them.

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
