"""Authenticates and parses operators' POST requests, and passes them to the controller.

`etcdmesos.cluster.requests` decides what they do.
"""

import asyncio
import hmac
import json
import socket
from collections.abc import Awaitable, Callable, Mapping
from typing import Any

from starlette.concurrency import run_in_threadpool
from starlette.requests import ClientDisconnect, Request
from starlette.responses import Response
from starlette.routing import Route

from etcdmesos.adapters.admin.operations import ANSWER_SECONDS, OPERATIONS, Operator
from etcdmesos.adapters.backups.repository import file_url_path
from etcdmesos.adapters.http.server import Text
from etcdmesos.adapters.os_errors import exists
from etcdmesos.adapters.own_token import OwnToken
from etcdmesos.backups.source import LATEST, redact_source
from etcdmesos.cluster.restore.permission import parse_backup_source
from etcdmesos.cluster.state.commands import AnswerOperator
from etcdmesos.cluster.state.events import OperatorAsked, RestoreAsked
from etcdmesos.cluster.state.model import Model
from etcdmesos.cluster.status import report
from etcdmesos.cluster.status.why import describe_standby
from etcdmesos.errors import BadUsage, EtcdMesosError
from etcdmesos.loggers import get_logger

log = get_logger("etcdmesos.admin")

Snapshot = Callable[[], tuple[Model, float]]
"""Returns the latest model, and the current time on the model's clock."""

EVENT_TYPE_BY_PATH: Mapping[str, type[OperatorAsked]] = {
    f"/{operation.name}": operation.event_type for operation in OPERATIONS
}
"""The event for a POST to each path.  The body is a JSON object with the event's parameters."""

MAX_BODY_BYTES = 64 * 1024


Tokens = Mapping[str, str]
"""The token of each operator who may change the cluster, by name.  The name may be ""."""


def post_routes(snapshot: Snapshot, operator: Operator, tokens: Tokens) -> list[Route]:
    """Return a POST route for each operation, and a route that rejects all other writes.

    The application must handle Refused with `refusal_response`.
    """

    def reject_write(_: Request) -> Response:
        _refuse_if_standing_by(snapshot)
        raise Refused(405, "this path is read-only", {"Allow": "GET, HEAD"})

    def operation_handler(kind: type[OperatorAsked]) -> Callable[[Request], Awaitable[Response]]:
        async def post_operation(request: Request) -> Response:
            answer = await submit_request(request, kind, snapshot, operator, tokens)
            return Text(answer.text + "\n", 202 if answer.accepted else 409)

        return post_operation

    write_methods = ["POST", "PUT", "PATCH", "DELETE"]
    return [
        *(
            Route(path, operation_handler(kind), methods=["POST"])
            for path, kind in EVENT_TYPE_BY_PATH.items()
        ),
        Route("/{path:path}", reject_write, methods=write_methods),
    ]


async def submit_request(
    request: Request,
    kind: type[OperatorAsked],
    snapshot: Snapshot,
    operator: Operator,
    tokens: Tokens,
) -> AnswerOperator:
    """Authenticate a request, pass it to the controller, and log and return the answer.

    Raises Refused if the request does not reach the controller, or the answer times out.
    """
    _refuse_if_standing_by(snapshot)
    name = authenticate(request, tokens)
    params = await _read_json_body(request)
    if kind is RestoreAsked:
        model, _now = snapshot()
        if message := await run_in_threadpool(missing_file_error, params, model):
            raise Refused(409, message)
    loop = asyncio.get_running_loop()

    def has_left() -> bool:
        return asyncio.run_coroutine_threadsafe(request.is_disconnected(), loop).result()

    try:
        answer = await run_in_threadpool(operator.ask, kind, params, name, has_left)
    except BadUsage as error:
        raise Refused(400, str(error)) from None
    except TimeoutError as error:
        problem = str(error) or f"no answer within {ANSWER_SECONDS:g} s"
        raise Refused(504, f"{problem}: check /stats for the result") from None
    if "source" in params:
        # The source may contain a password, which must not be logged.
        params = {**params, "source": redact_source(str(params["source"]))}
    log.warning(
        "operator request",
        extra={
            "what": kind.__name__,
            "told": params,
            "whose_token": name,
            "by": request.client.host if request.client else "",
            "accepted": answer.accepted,
            "said": answer.text,
        },
    )
    return answer


def missing_file_error(params: Mapping[str, Any], model: Model) -> str:
    """Return an error if the request names a local file to restore that is missing, or else "".

    The controller cannot see files, and would accept the request.
    """
    try:
        path = parse_backup_source(model, str(params.get("source"))).path
    except BadUsage:
        return ""  # the controller reports this error
    file = file_url_path(path)
    try:
        if not path or exists(file) or (file.name == LATEST and file.parent.is_dir()):
            return ""
    except OSError:
        return ""  # the restore reports why it cannot read its source
    return f"{path} does not exist on this scheduler's host, {socket.gethostname()}"


class Refused(EtcdMesosError):
    """Rejects an HTTP request with a status code and a one-line message."""

    def __init__(self, status: int, text: str, headers: Mapping[str, str] | None = None) -> None:
        super().__init__(text)
        self.status = status
        self.headers = headers


def refusal_response(_: Request, error: Exception) -> Response:
    assert isinstance(error, Refused)
    return Text(f"{error}\n", status_code=error.status, headers=error.headers)


def _refuse_if_standing_by(snapshot: Snapshot) -> None:
    """Raise Refused unless this scheduler is active.  The message says which one is, if known."""
    model, _now = snapshot()
    if report.role(model) != "leader":
        raise Refused(409, describe_standby(model))


def authenticate(request: Request, tokens: Tokens) -> str:
    """Return the name of the operator whose bearer token the request carries, or raise Refused."""
    scheme, _, presented = request.headers.get("Authorization", "").partition(" ")
    matching_names = [
        name for name, token in tokens.items() if _token_matches(presented.strip(), name, token)
    ]
    if not (scheme.lower() == "bearer" and matching_names):
        error = (
            "the token is wrong" if presented else "a token is needed: Authorization: Bearer TOKEN"
        )
        if place := token_place(tokens):
            error += f"; the scheduler's token is in {place['file']} on {place['host']}"
        raise Refused(401, error, {"WWW-Authenticate": "Bearer"})
    return matching_names[0]


def token_place(tokens: Tokens) -> Mapping[str, str] | None:
    """Return where the scheduler keeps its token, if it has made that itself."""
    return tokens.place if isinstance(tokens, OwnToken) else None


def _token_matches(presented: str, name: str, token: str) -> bool:
    """Return whether `presented` is `token`, or its whole line `name:token`.

    The comparison takes constant time, to prevent timing attacks.
    """
    is_bare_token = hmac.compare_digest(presented.encode(), token.encode())
    return hmac.compare_digest(presented.encode(), f"{name}:{token}".encode()) or is_bare_token


async def _read_json_body(request: Request) -> Mapping[str, Any]:
    """Return the JSON object in the request's body, or {} if there is no body.  Raises Refused."""
    body = b""
    try:
        async for chunk in request.stream():
            body += chunk
            if len(body) > MAX_BODY_BYTES:
                raise Refused(413, f"the body is longer than {MAX_BODY_BYTES} bytes")
    except ClientDisconnect:
        raise Refused(400, "the connection was closed before the body arrived") from None
    return json_object(body or b"{}", "the body")


def json_object(text: str | bytes, name: str) -> Mapping[str, Any]:
    """Parse a JSON object.  Raises Refused, with a message that calls the text `name`."""
    try:
        parsed = json.loads(text)
    except ValueError, RecursionError:
        parsed = None
    if not isinstance(parsed, dict):
        raise Refused(400, f"{name} must be a JSON object")
    return parsed
