"""The HTTP API under /v1: everything is JSON, errors too (RFC 9457).

What the bodies hold is decided in `etcdmesos.cluster.status.v1` and described in openapi.yaml; here
are only paths and status codes.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Mapping, Sequence
from functools import cache
from http import HTTPStatus
from typing import Any

from starlette.applications import Starlette
from starlette.concurrency import run_in_threadpool
from starlette.exceptions import HTTPException
from starlette.requests import Request
from starlette.responses import Response
from starlette.routing import Route

from etcdmesos.adapters.admin.event_log import Entry, EventLog
from etcdmesos.adapters.admin.incidents import incidents
from etcdmesos.adapters.admin.leased_keys import LeasedKeys
from etcdmesos.adapters.admin.leftovers import snapshot_response
from etcdmesos.adapters.admin.member_logs import MemberLogs
from etcdmesos.adapters.admin.openapi import document
from etcdmesos.adapters.admin.operations import OPERATIONS, NoMoment, Operation, Operator
from etcdmesos.adapters.admin.posts import Refused, Snapshot, Tokens, answered, operator_name
from etcdmesos.adapters.admin.watch import MOST_FOLLOWERS, Watch
from etcdmesos.adapters.http.server import Json
from etcdmesos.cluster.state.commands import AnswerOperator
from etcdmesos.cluster.status import v1
from etcdmesos.cluster.status.proxies import SeenProxy
from etcdmesos.errors import BadUsage

FOLLOWED = ("status", "event")
LOG_SECONDS = 1.0
"""How long the response to an accepted request waits for the request to appear in the history."""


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
    proxies: Callable[[], Sequence[SeenProxy]] = tuple,
) -> Starlette:
    """The application behind /v1; it takes what `admin_app` takes, and the recent proxies."""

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

    watch = Watch(lambda: v1.status(*snapshot(), proxies()), events)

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
            return await run_in_threadpool(_accepted, answer, events)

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
            Route("/status", lambda _: Json(v1.status(*snapshot(), proxies()))),
            Route("/members", shows(v1.members)),
            Route("/findings", lambda _: Json(v1.findings(*snapshot(), proxies()))),
            Route("/backups", shows(v1.backups)),
            Route("/logs", written),
            Route("/leftovers/snapshot", left_behind),
            Route("/events", happened),
            Route("/orders/{id}", lambda request: _order(request, events, snapshot)),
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


def _accepted(answer: AnswerOperator, events: EventLog) -> Response:
    """Return the response to an accepted request, with its ID once the history has it."""
    order_id = events.await_order_id(answer.number, LOG_SECONDS)
    return Json({"text": answer.text, **({"order": order_id} if order_id else {})}, status_code=202)


def _order(request: Request, events: EventLog, snapshot: Snapshot) -> Response:
    """Return the state of the request whose ID is in the path.  Raises Refused if it is unknown."""
    order_id = request.path_params["id"]
    if found := events.order_state(order_id):
        return Json({"state": found[0], "result": found[1]})
    model, _ = snapshot()
    if model.may_change_record and order_id.startswith(f"{model.record.epoch}."):
        # A scheduler drops one of its own requests only after it has ended.
        return Json({"state": "failed", "result": "the result is no longer in the history"})
    raise Refused(404, "this scheduler's history has no such command")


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
