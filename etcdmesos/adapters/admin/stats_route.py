"""Serves GET /stats, which every proxy requests every 2 s over a connection that stays open."""

import math

from starlette.requests import Request
from starlette.responses import Response

from etcdmesos.adapters.admin.posts import Snapshot, Tokens, token_place
from etcdmesos.adapters.admin.proxy_connections import ProxyConnections
from etcdmesos.adapters.admin.recent_proxies import RecentProxies
from etcdmesos.adapters.http.server import Text, json_line
from etcdmesos.cluster.state.model import Model
from etcdmesos.cluster.status import report
from etcdmesos.protocol import proxy_report

_SHARED_SECONDS = 0.25
"""The proxies share a body for this long.  Other clients do only while the model is the same."""
_SHARED_SECONDS_BEFORE_TRANSFER = 0.02
"""The body then has a countdown, which must not be late."""
_NO_ROOM = (
    "too many proxies are connected: let applications share one, or raise the scheduler's limit on "
    "open files\n"
)


class StatsRoute:
    """Answers in the server's loop, so that a request needs no thread."""

    def __init__(self, snapshot: Snapshot, proxies: RecentProxies, tokens: Tokens) -> None:
        self._tokens = tokens
        self._snapshot = snapshot
        self._proxies = proxies
        self._connections = ProxyConnections()
        self._body = b""
        self._model: Model | None = None
        self._expires_at = -math.inf

    async def handle_request(self, request: Request) -> Response:
        """Serve the request, and keep the status report that a proxy sends in a header."""
        header = request.headers.get(proxy_report.HEADER)
        if header and request.client:
            if not self._connections.keep(request.scope):
                return Text(_NO_ROOM, 503, {"Retry-After": "16", "Connection": "close"})
            self._proxies.add(header, request.client.host)
        model, now = self._snapshot()
        if now >= self._expires_at or (not header and model is not self._model):
            self._build(model, now)
        return Response(self._body, media_type="application/json")

    def _build(self, model: Model, now: float) -> None:
        stats = report.stats(model, now)
        if place := token_place(self._tokens):
            stats["own_token"] = place
        announces_transfer = stats["leader_transfer_in_seconds"] is not None
        seconds = _SHARED_SECONDS_BEFORE_TRANSFER if announces_transfer else _SHARED_SECONDS
        self._body, self._model = json_line(stats).encode(), model
        self._expires_at = now + seconds
