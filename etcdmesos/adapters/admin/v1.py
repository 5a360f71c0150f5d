"""The HTTP API under /v1.  Its responses are JSON, including errors (RFC 9457).

`etcdmesos.cluster.status.v1` builds the bodies, and openapi.yaml describes them.  This module has
only paths and status codes.
"""

import re
from collections.abc import Awaitable, Callable, Mapping, Sequence
from datetime import datetime
from functools import cache
from http import HTTPStatus
from typing import Any

from attrs import evolve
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
from etcdmesos.adapters.admin.operations import (
    OPERATIONS,
    InvalidMoment,
    Operation,
    Operator,
    has_new_settings,
    parse_fields,
)
from etcdmesos.adapters.admin.posts import (
    Refused,
    Snapshot,
    Tokens,
    authenticate,
    json_object,
    missing_file_error,
    submit_request,
)
from etcdmesos.adapters.admin.watch import MAX_STREAMS, Watch
from etcdmesos.adapters.http.server import Json
from etcdmesos.cluster.queries.setting_values import exported_values
from etcdmesos.cluster.reason import Code, Reason, refusal
from etcdmesos.cluster.replies import refused_dry_run, request_blocker
from etcdmesos.cluster.state.commands import AnswerOperator
from etcdmesos.cluster.state.events import RestoreAsked
from etcdmesos.cluster.status import v1
from etcdmesos.cluster.status.configuration import settings_report
from etcdmesos.cluster.status.proxies import SeenProxy, lockout_of
from etcdmesos.errors import BadUsage
from etcdmesos.units import iso

WATCH_FILTERS = ("status", "event")
LOG_SECONDS = 1.0
"""How long the response to an accepted request waits for the request to appear in the history."""


class Problem(Json):
    """An error response in the format of RFC 9457."""

    media_type = "application/problem+json"

    def __init__(self, status: int, detail: str, headers: Mapping[str, str] | None = None) -> None:
        body = {"title": HTTPStatus(status).phrase, "status": status, "detail": detail}
        super().__init__(body, status_code=status, headers=headers)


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
    """Return the application for /v1.

    `snapshot` returns the scheduler's current model and the time.  POST requests go to `operator`,
    and need one of `tokens`.  `phases` lists a cluster's phases for the OpenAPI document.
    `measured` returns the body of /v1/measurements, and `proxies` the recently seen proxies.
    `logs` reads members' sandboxes, and `leased` previews a restore's effect on leased keys;
    without them, their routes answer 404.
    """

    def json_handler(body: Callable[..., Any]) -> Callable[[Request], Response]:
        """Return a request handler that serves `body(model, now)` as JSON."""
        return lambda _: Json(body(*snapshot()))

    def status() -> dict[str, Any]:
        body = v1.status(*snapshot(), proxies())
        verdict = body["verdict"]
        # Only the history knows the time before a scheduler failover.
        if since := verdict["since"]:
            began_at = events.state_began_at(verdict["state"], datetime.fromisoformat(since))
            verdict["since"] = iso(began_at.timestamp())
        return body

    def name_proxies(text: str) -> str:
        """Add the locked-out proxies to the warning of the controller, which does not know them."""
        if (warning := str(Reason(Code.ROLLOUT_REQUIRES_TLS))) not in text:
            return text
        model, now = snapshot()
        return text.replace(warning, str(lockout_of(proxies(), model.unix_time(now))))

    def get_events(request: Request) -> Response:
        entries, _ = _requested_events(request, events)
        return Json({"events": [entry.to_v1_json() for entry in entries]})

    def get_incidents(_: Request) -> Response:
        model, now = snapshot()
        entries, _position = events.since(None)
        all_events = [entry.to_v1_json() for entry in entries]
        summaries = incidents(all_events, model.record, model.settings.wall_clock + now)
        return Json({"incidents": summaries})

    def get_logs(request: Request) -> Response:
        if logs is None:
            raise Refused(404, "this scheduler does not serve logs")
        return Json(logs.log_as_json(request, snapshot, tokens))

    def get_leftover_snapshot(request: Request) -> Response:
        """Serve the etcd snapshot that an agent still keeps of a former member."""
        authenticate(request, tokens)
        if logs is None:
            raise Refused(404, "this scheduler does not serve sandboxes")
        model, _now = snapshot()
        return snapshot_response(logs.sandboxes, model, request.query_params.get("member", ""))

    def get_leased_keys(request: Request) -> Response:
        """Serve a preview of how a restore would change the keys that have leases."""
        authenticate(request, tokens)
        restore = _query_parameters(
            request, next(entry for entry in OPERATIONS if entry.name == "restore")
        )
        if leased is None:
            raise Refused(404, "this scheduler does not read backups")
        return Json(leased.preview_restore(*snapshot(), restore))

    def get_whoami(request: Request) -> Response:
        return Json({"name": authenticate(request, tokens)})

    def get_record(request: Request) -> Response:
        authenticate(request, tokens)
        return Json(v1.record(*snapshot()))

    def get_export(_: Request) -> Response:
        """Serve the settings in effect.  Without the record, they might be the wrong ones."""
        model, _now = snapshot()
        if blocker := request_blocker(model):
            raise Refused(409, str(blocker))
        return Json({"settings": exported_values(model)})

    watch = Watch(status, events)
    openapi_document = cache(lambda: document(phases))
    return Starlette(
        routes=[
            Route("/status", lambda _: Json(status())),
            Route("/members", json_handler(v1.members)),
            Route("/findings", lambda _: Json(v1.findings(*snapshot(), proxies()))),
            Route("/backups", json_handler(v1.backups)),
            Route("/config", json_handler(settings_report)),
            Route("/config/export", get_export),
            Route("/logs", get_logs),
            Route("/leftovers/snapshot", get_leftover_snapshot),
            Route("/events", get_events),
            Route("/orders/{id}", lambda request: _order_response(request, events, snapshot)),
            Route("/incidents", get_incidents),
            Route("/watch", _watch_handler(watch, events)),
            Route("/whoami", get_whoami),
            Route("/record", get_record),
            Route("/targets", json_handler(v1.targets)),
            Route("/measurements", lambda _: Json(measured())),
            Route(
                "/operations",
                lambda _: Json({"operations": list(map(_describe_operation, OPERATIONS))}),
            ),
            *_operation_routes(snapshot, operator, tokens, events, name_proxies),
            Route("/operations/restore/leased-keys", get_leased_keys),
            Route("/openapi.json", lambda _: Json(openapi_document())),
        ],
        exception_handlers={
            HTTPException: _handle_http_error,
            Refused: _handle_refusal,
            500: _handle_internal_error,
        },
    )


def _watch_handler(watch: Watch, events: EventLog) -> Callable[[Request], Awaitable[Response]]:
    """Return the handler of GET /v1/watch."""

    async def get_watch(request: Request) -> Response:
        """Stream the status and the events, or just the one that `?only=` names."""
        missed, only = _requested_events(request, events), request.query_params.get("only")
        if only not in (None, *WATCH_FILTERS):
            raise HTTPException(400, f"only={only[:40]!r}: must be {' or '.join(WATCH_FILTERS)}")
        if request.method == "HEAD":
            return Response(media_type="text/event-stream")
        if watch.is_full:
            raise HTTPException(
                503, f"{MAX_STREAMS} clients are already watching", {"Retry-After": "10"}
            )
        return watch.stream(missed, status=only != "event", events=only != "status")

    return get_watch


def _operation_routes(
    snapshot: Snapshot,
    operator: Operator,
    tokens: Tokens,
    events: EventLog,
    name_proxies: Callable[[str], str],
) -> list[Route]:
    """Return two routes for each operation: a POST, and the GET of its dry run."""

    def operation_handler(operation: Operation) -> Callable[[Request], Awaitable[Response]]:
        async def post_operation(request: Request) -> Response:
            answer = await submit_request(request, operation.event_type, snapshot, operator, tokens)
            if not answer.accepted:
                raise HTTPException(409, answer.text)
            answer = evolve(answer, text=name_proxies(answer.text))
            return await run_in_threadpool(_accepted_response, answer, events)

        return post_operation

    def dry_run_handler(operation: Operation) -> Callable[[Request], Response]:
        def get_dry_run(request: Request) -> Response:
            try:
                body = _dry_run(request, operation, snapshot, operator, tokens)
            except InvalidMoment as error:
                body = refused_dry_run(refusal(str(error))) | {"changed": False}
            except BadUsage as error:
                raise HTTPException(400, str(error)) from None
            return Json({**body, "lines": list(map(name_proxies, body["lines"]))})

        return get_dry_run

    posts = [
        Route(_path(operation), operation_handler(operation), methods=["POST"])
        for operation in OPERATIONS
    ]
    dry_runs = [
        Route(f"{_path(operation)}/dry-run", dry_run_handler(operation)) for operation in OPERATIONS
    ]
    return posts + dry_runs


def _dry_run(
    request: Request, operation: Operation, snapshot: Snapshot, operator: Operator, tokens: Tokens
) -> dict[str, Any]:
    """Return the body of a dry run.  Only a caller with the token may cause any I/O."""
    kind, report = operation.event_type, dict[str, Any]()
    params = {k: v for k, v in _query_parameters(request, operation).items() if v is not None}
    has_token = request.headers.get("Authorization", "").lower().startswith("bearer")
    if has_token or has_new_settings(kind):
        authenticate(request, tokens)
    if "settings" in params:
        params["settings"] = json_object(params["settings"], "'settings'")
    fields = parse_fields(kind, params)
    if has_new_settings(kind):  # the check runs an etcd, with options from the request
        checked = operator.check_settings(kind, fields)
        fields, report = dict(checked.fields), dict(checked.report)
    model, now = snapshot()
    if has_token and operation.reads_master:
        model = operator.with_master_state(model)
    if has_token and kind is RestoreAsked and (error := missing_file_error(params, model)):
        return refused_dry_run(refusal(error)) | {"changed": False, "backup": None}
    body = operation.dry_run(model, now, kind(number=0, **fields)) | report
    body["lines"] += [f"warning: {warning}" for warning in report.get("warnings", ())]
    return body


def _accepted_response(answer: AnswerOperator, events: EventLog) -> Response:
    """Return the response to an accepted request, with its ID once the history has it."""
    order_id = events.await_order_id(answer.number, LOG_SECONDS)
    order = {"order": order_id} if order_id else {}
    return Json({"text": answer.text, **order, **answer.details}, status_code=202)


def _order_response(request: Request, events: EventLog, snapshot: Snapshot) -> Response:
    """Serve the state of an operator's request (order).  Raises Refused if its ID is unknown."""
    order_id = request.path_params["id"]
    if state_and_result := events.order_state(order_id):
        state, result = state_and_result
        return Json({"state": state, "result": result})
    model, _ = snapshot()
    if model.may_change_record and order_id.startswith(f"{model.record.epoch}."):
        # The ID has this scheduler's epoch.  It forgets its own requests only after they end.
        return Json({"state": "failed", "result": "the result is no longer in the history"})
    raise Refused(404, "this scheduler's history has no such command")


def _path(operation: Operation) -> str:
    return f"/operations/{operation.name}"


def _describe_operation(operation: Operation) -> dict[str, Any]:
    return {
        "name": operation.name,
        "summary": operation.summary,
        "parameters": operation.parameters(),
        "dry_run": True,
    }


def _query_parameters(request: Request, operation: Operation) -> dict[str, Any]:
    """Return the operation's parameters from the query string, with the schema's defaults."""
    query = request.query_params
    parameters = operation.parameters()
    if missing := [name for name in parameters["required"] if name not in query]:
        raise HTTPException(400, f"{missing[0]!r} is missing: add it as ?{missing[0]}=…")
    values: dict[str, Any] = {}
    for name, schema in parameters["properties"].items():
        if schema["type"] == "array":
            values[name] = query.getlist(name)
        elif schema["type"] == "boolean" and name in query:
            if query[name] not in ("true", "false"):
                raise HTTPException(400, f"{name!r} must be true or false")
            values[name] = query[name] == "true"
        elif schema["type"] == "integer" and re.fullmatch(r"-?[0-9]{1,999}", query.get(name, "")):
            values[name] = int(query[name])
        else:
            values[name] = query.get(name, schema.get("default"))
    return values


def _requested_events(request: Request, events: EventLog) -> tuple[list[Entry], int]:
    """Return the events that the client has not seen yet, and the event log's position."""
    last_id = request.query_params.get("after", request.headers.get("Last-Event-ID"))
    try:
        return events.since(last_id)
    except ValueError as error:
        raise HTTPException(400, f"after: {error}") from None


def _handle_http_error(request: Request, error: Exception) -> Response:
    assert isinstance(error, HTTPException)
    detail = error.detail
    if error.status_code == 404:
        detail = f"there is no {request.url.path}: /v1/openapi.json lists the routes"
    elif error.status_code == 405:
        allowed = (error.headers or {}).get("Allow", "")
        detail = f"{request.url.path} accepts only {allowed}"
    return Problem(error.status_code, detail, error.headers)


def _handle_refusal(_: Request, error: Exception) -> Response:
    assert isinstance(error, Refused)
    return Problem(error.status, str(error), error.headers)


def _handle_internal_error(_request: Request, _error: Exception) -> Response:
    return Problem(500, "internal error: see this scheduler's log")
