"""What the operator asks for by POST: who may, how, and which event it is.

What comes of it is for `etcdmesos.cluster.requests`.
"""

from __future__ import annotations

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
from etcdmesos.adapters.backups.repository import named
from etcdmesos.adapters.http.server import Text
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
"""The latest model and the present moment on the same clock."""

ASKED: Mapping[str, type[OperatorAsked]] = {f"/{one.name}": one.asks for one in OPERATIONS}
"""What a POST to each path asks for; its body is a JSON object of the event's other fields."""

BODY_BYTES = 64 * 1024
"""At most that long is what comes with a POST."""


Tokens = Mapping[str, str]
"""Who may change something: by each one's name, the token to be shown.  The name may be ""."""


def posts(snapshot: Snapshot, operator: Operator, tokens: Tokens) -> list[Route]:
    """The routes by which something is changed, and what answers to every other attempt.

    Their application handles Refused with `refusal`.  Without `tokens`, all are refused.
    """

    def standing_by_or_nothing(_: Request) -> Response:
        _refuse_if_standing_by(snapshot)
        raise Refused(405, "this path is read-only", {"Allow": "GET, HEAD"})

    def asking_for(kind: type[OperatorAsked]) -> Callable[[Request], Awaitable[Response]]:
        async def asked(request: Request) -> Response:
            answer = await answered(request, kind, snapshot, operator, tokens)
            return Text(answer.text + "\n", 202 if answer.accepted else 409)

        return asked

    rest = ["POST", "PUT", "PATCH", "DELETE"]
    return [
        *(Route(path, asking_for(kind), methods=["POST"]) for path, kind in ASKED.items()),
        Route("/{path:path}", standing_by_or_nothing, methods=rest),
    ]


async def answered(
    request: Request,
    kind: type[OperatorAsked],
    snapshot: Snapshot,
    operator: Operator,
    tokens: Tokens,
) -> AnswerOperator:
    """What the core says to `kind` with what the request's body tells.  Raises Refused."""
    _refuse_if_standing_by(snapshot)
    name = operator_name(request, tokens)
    told = await _told(request)
    if kind is RestoreAsked and (said := await run_in_threadpool(_missing, told, snapshot()[0])):
        raise Refused(409, said)
    try:
        answer = await run_in_threadpool(operator.ask, kind, told, name)
    except BadUsage as error:
        raise Refused(400, str(error)) from None
    except TimeoutError:
        said = f"no answer within {ANSWER_SECONDS:g} s: check /stats for the result"
        raise Refused(504, said) from None
    if "source" in told:
        told = {**told, "source": redact_source(str(told["source"]))}  # it may have a password
    log.warning(
        "operator request",
        extra={
            "what": kind.__name__,
            "told": told,
            "whose_token": name,
            "by": request.client.host if request.client else "",
            "accepted": answer.accepted,
            "said": answer.text,
        },
    )
    return answer


def _missing(told: Mapping[str, Any], model: Model) -> str:
    """That the file to be restored is not here; "" otherwise.  The core sees no files, and would
    accept the request."""
    try:
        path = parse_backup_source(model, str(told.get("source"))).path
    except BadUsage:
        return ""  # the core says what is wrong
    file = named(path)
    if not path or file.exists() or (file.name == LATEST and file.parent.is_dir()):
        return ""
    return f"{path} does not exist on this scheduler's host, {socket.gethostname()}"


class Refused(EtcdMesosError):
    """Nothing is changed: an HTTP status and one line for it."""

    def __init__(self, status: int, text: str, headers: Mapping[str, str] | None = None) -> None:
        super().__init__(text)
        self.status = status
        self.headers = headers


def refusal(_: Request, error: Exception) -> Response:
    assert isinstance(error, Refused)
    return Text(f"{error}\n", status_code=error.status, headers=error.headers)


def _refuse_if_standing_by(snapshot: Snapshot) -> None:
    """By whom something could be changed, a standby tells at least."""
    model, _now = snapshot()
    if report.role(model) != "leader":
        raise Refused(409, describe_standby(model))


def operator_name(
    request: Request, tokens: Tokens, refused: str = "nothing can be changed over HTTP"
) -> str:
    """The name of whoever shows one of `tokens`.

    Raises Refused for everybody else; `refused` is what nobody gets without a token.
    """
    valid = tokens.items()
    if not valid:
        how = (
            "start the scheduler with -admin-token-file=FILE, and send the token from that file; "
            "if the flag is already set, see the scheduler's log for the file's error"
        )
        raise Refused(403, f"{refused}, because no token is set: {how}")
    scheme, _, shown = request.headers.get("Authorization", "").partition(" ")
    known = [name for name, token in valid if _is_shown(shown.strip(), name, token)]
    if not (scheme.lower() == "bearer" and known):
        wrong = "the token is wrong" if shown else "a token is needed: Authorization: Bearer TOKEN"
        raise Refused(401, wrong, {"WWW-Authenticate": "Bearer"})
    return known[0]


def _is_shown(shown: str, name: str, token: str) -> bool:
    """Whether it is that token, or its whole line `name:token`.  In constant time, so that a token
    cannot be found out bit by bit."""
    alone = hmac.compare_digest(shown.encode(), token.encode())
    return hmac.compare_digest(shown.encode(), f"{name}:{token}".encode()) or alone


async def _told(request: Request) -> Mapping[str, Any]:
    """The JSON object in the body; none at all is an empty one.  Raises Refused."""
    body = b""
    try:
        async for chunk in request.stream():
            body += chunk
            if len(body) > BODY_BYTES:
                raise Refused(413, f"the body is longer than {BODY_BYTES} bytes")
    except ClientDisconnect:
        raise Refused(400, "the connection was closed before the body arrived") from None
    try:
        told = json.loads(body or b"{}")
    except (ValueError, RecursionError):
        told = None
    if not isinstance(told, dict):
        raise Refused(400, "the body must be a JSON object")
    return told
