"""The routes of the admin HTTP interface, and the dashboard's files.  A GET causes no action.

`etcdmesos.cluster.status.report` builds the bodies; this module has only paths and status codes.
Requests that change something are in `posts.py`.
"""

import pkgutil
import re
import threading
import time
from collections.abc import Callable, Mapping, Sequence
from functools import cache
from html import escape
from typing import Any

from starlette.applications import Starlette
from starlette.middleware import Middleware
from starlette.requests import Request
from starlette.responses import Response
from starlette.routing import Mount, Route

from etcdmesos.adapters.admin.event_log import EventLog
from etcdmesos.adapters.admin.leased_keys import LeasedKeys
from etcdmesos.adapters.admin.member_logs import MemberLogs
from etcdmesos.adapters.admin.metrics import Metrics
from etcdmesos.adapters.admin.operations import Operator, parse_moment
from etcdmesos.adapters.admin.posts import Refused, Snapshot, Tokens, post_routes, refusal_response
from etcdmesos.adapters.admin.recent_proxies import RecentProxies
from etcdmesos.adapters.admin.stats_route import StatsRoute
from etcdmesos.adapters.admin.v1 import Problem, v1_app
from etcdmesos.adapters.certificates.identity import IdentityProvider
from etcdmesos.adapters.http.admission import Admission
from etcdmesos.adapters.http.client import Limits, RequestFailed, request
from etcdmesos.adapters.http.server import HEALTH_METHODS, Json, Page, Text
from etcdmesos.backups.source import LATEST
from etcdmesos.cluster.requests.declare_dead import dry_run_of_declare_dead
from etcdmesos.cluster.requests.defrag import dry_run_of_defrag as defrag_dry_run
from etcdmesos.cluster.requests.reseed import dry_run_of_reseed
from etcdmesos.cluster.requests.restore import dry_run_of_restore as restore_dry_run
from etcdmesos.cluster.status import report
from etcdmesos.cluster.status.backups import backup_list
from etcdmesos.cluster.status.entry import text_with_count
from etcdmesos.cluster.status.verdict import verdict
from etcdmesos.errors import BadUsage
from etcdmesos.protocol.fixed_texts import leader_admin_address
from etcdmesos.statemachine.definition import AUTOMATIC, read

# The dashboard at `/`.  The browser draws it from /v1, with the files in `page/`.


EVENTS_SHOWN = 20
"""Events on the page for clients without JavaScript."""
TYPES = {
    "css": "text/css",
    "js": "text/javascript",
}
"""Media types of the dashboard's files."""
HEADERS = {
    # The page shows text from Mesos and etcd, so it may load only its own files.
    "Content-Security-Policy": "default-src 'none'; script-src 'self'; style-src 'self'; "
    "connect-src 'self'; img-src data:; base-uri 'none'; form-action 'none'; "
    "frame-ancestors 'none'",
    "X-Content-Type-Options": "nosniff",
    # The files change when the scheduler is upgraded.
    "Cache-Control": "no-cache",
}


def page(stats: Mapping[str, Any], events: Sequence[Mapping[str, Any]]) -> str:
    """Return the dashboard's HTML.

    For clients without JavaScript it includes a summary of `stats`, the body of /stats, and of
    `events`, oldest first as in GET /events.  If `stats` also has the `verdict` of /v1/status, the
    summary starts with it.
    """
    head = stats.get("verdict", {"label": stats["phase"], "text": ""})
    title = f"{stats['cluster_name']}: {head['label']}"
    headline = f"{title}.  {head['text']}"
    findings = [finding["text"] for finding in stats["findings"]]
    members = [
        f"{member['name']} at {member['clientURL']}{', serving' if member['serving'] else ''}"
        for member in stats["members"]
    ]
    event_lines = [
        f"{event['time'][:19]} {event['kind']}: {text_with_count(event)}" for event in events
    ]
    values = {
        "title": escape(title),
        "told": "".join(
            f"<p>{escape(line)}</p>\n"
            for line in (headline, str(stats["why"]), *findings, *members, *reversed(event_lines))
        ),
    }
    html = _read_page_file("index.html").decode()
    return re.sub(r"\{\{(\w+)\}\}", lambda name: values[name[1]], html)


def page_response(stats: Mapping[str, Any], events: Sequence[Mapping[str, Any]]) -> Response:
    """Return the response to GET /."""
    return Page(page(stats, events), headers=HEADERS)


def dashboard_file(request: Request) -> Response:
    """Serve GET /dashboard/NAME: a script, a style sheet, or the chart of phases."""
    name = request.path_params["name"]
    if name == "chart.json":
        return Json(_chart(), headers=HEADERS)
    match = re.fullmatch(r"[a-z]+(?:\.min)?\.(css|js)", name)
    try:
        if match is not None:
            return Response(_read_page_file(name), media_type=TYPES[match[1]], headers=HEADERS)
    except OSError:
        pass
    return Text("the dashboard has no such file\n", status_code=404)


@cache
def _chart() -> dict[str, Any]:
    """Return the phases of a cluster, and the automatic transitions between them."""
    chart = read("cluster")
    transitions = [
        {"source": source, "dest": transition.dest, "why": transition.why}
        for transition in chart.transitions
        for source in transition.source
        if transition.trigger == AUTOMATIC and transition.dest is not None
    ]
    return {"states": dict(chart.states), "transitions": transitions}


def _read_page_file(name: str) -> bytes:
    """Read a file of the dashboard, even from a zipped executable.  Raises OSError."""
    return pkgutil.get_data("etcdmesos.adapters.admin.page", name) or b""


# A standby relays the active scheduler's answers, so that the dashboard works at any scheduler's
# address.  The Content-Security-Policy keeps the browser from asking another address itself.  Only
# paths that need no token are relayed, and no part of the browser's request is forwarded.

RELAYED_PATHS = ("status", "events", "measurements", "incidents", "backups")
"""The paths in /v1 that are relayed."""
RELAY_TIMEOUT_SECONDS = 4.0
"""The timeout of one request."""
RELAY_CACHE_SECONDS = 1.0
"""Seconds for which an answer or a failure is cached."""
MAX_RELAYED_BYTES = 16 * 1024 * 1024


class LeaderRelay:
    """A standby's relay to the active scheduler.  It sends one request at a time."""

    def __init__(self, snapshot: Snapshot, tls_identity: IdentityProvider | None = None) -> None:
        """`snapshot` returns this scheduler's model.  With `tls_identity`, requests use HTTPS."""
        self._snapshot = snapshot
        self._tls_identity = tls_identity
        self._lock = threading.Semaphore()
        # (Time of the request, HTTP status, body) by URL.
        self._cache: dict[str, tuple[float, int, bytes]] = {}

    def handle_request(self, http_request: Request) -> Response:
        """Serve GET /dashboard/leader/PATH from the active scheduler's /v1/PATH, with a cache."""
        path = http_request.path_params["path"]
        model, _now = self._snapshot()
        leader = leader_admin_address(model.leadership.holder)
        # `held` means that this scheduler is the active one itself.
        if path not in RELAYED_PATHS or model.leadership.held or not leader:
            return Text("no other scheduler is known to be active\n", status_code=404)
        if not self._lock.acquire(timeout=RELAY_TIMEOUT_SECONDS):
            return Text("too many requests for the active scheduler\n", status_code=503)
        try:
            url = f"{'https' if self._tls_identity else 'http'}://{leader}/v1/{path}"
            # The default looks like an expired entry.
            cached_at, status, body = self._cache.get(url, (-RELAY_CACHE_SECONDS, 0, b""))
            if time.monotonic() - cached_at >= RELAY_CACHE_SECONDS:
                status, body = _fetch(url, self._tls_identity)
                self._cache = {**self._cached_for(leader), url: (time.monotonic(), status, body)}
        finally:
            self._lock.release()
        return Response(body, status, media_type="application/json" if status == 200 else None)

    def _cached_for(self, address: str) -> dict[str, tuple[float, int, bytes]]:
        """Return the cached responses of the scheduler at `address`."""
        return {url: cached for url, cached in self._cache.items() if f"//{address}/" in url}


def _fetch(url: str, tls_identity: IdentityProvider | None) -> tuple[int, bytes]:
    """Return 200 and the body of `url`, or 502 and an error message."""
    try:
        with request(
            "GET", url, limits=Limits(total=RELAY_TIMEOUT_SECONDS), tls_identity=tls_identity
        ) as response:
            if response.status == 200:
                return 200, response.body(MAX_RELAYED_BYTES)
            return 502, f"the active scheduler answered with {response.status}\n".encode()
    except RequestFailed as error:
        return 502, f"the active scheduler does not answer: {error}\n".encode()


ID_DIGITS = 19
STUCK_SECONDS = 60.0
"""No event takes this many seconds.  The longest wait, for ZooKeeper, times out much sooner."""


def admin_app(
    snapshot: Snapshot,
    operator: Operator,
    tokens: Tokens,
    events: EventLog,
    phases: Sequence[str],
    tls_identity: IdentityProvider | None = None,
    stalled_seconds: Callable[[], float] = lambda: 0.0,
    logs: MemberLogs | None = None,
    measured: Callable[[], dict[str, Any]] = lambda: {"measurements": []},
    leased: LeasedKeys | None = None,
) -> Starlette:
    """Return the ASGI application that serves what `snapshot` returns at each request.

    POST requests go to `operator` and need one of `tokens`.
    `phases` lists all phases of a cluster.  With `tls_identity`, schedulers use HTTPS.
    `stalled_seconds` is how long the scheduler's loop has not looked for events.  Without `logs`,
    members' logs are not served.  `measured` returns the body of GET /v1/measurements.  Without
    `leased`, leased keys are not compared.
    """
    proxies = RecentProxies(snapshot)
    metrics = Metrics(snapshot, events, phases, proxies.current)
    v1 = v1_app(snapshot, operator, tokens, events, phases, logs, measured, leased, proxies.current)

    def members(_: Request) -> Response:
        return Json(report.members(*snapshot()))

    def backups(_: Request) -> Response:
        model, _now = snapshot()
        return Json(backup_list(model))

    def healthz(_: Request) -> Response:
        healthy, line = report.health(*snapshot())
        return Text(line + "\n", status_code=200 if healthy else 500)

    async def livez(_: Request) -> Response:  # async: it must not wait for a free worker thread
        if (seconds := stalled_seconds()) < STUCK_SECONDS:
            return Text("the scheduler is alive\n")
        stuck = f"the scheduler has been stuck for {seconds:.0f} s"
        return Text(f"{stuck}: restart it; the members keep serving\n", status_code=503)

    def get_events(request: Request) -> Response:
        after = request.query_params.get("after", "0")
        if not (after.isascii() and after.isdecimal() and len(after) < ID_DIGITS):
            line = f"after={after[:40]!r}: must be the id of an event, a number of 0 or more\n"
            return Text(line, status_code=400)
        return Json([entry.to_json() for entry in events.after(int(after))])

    def get_metrics(request: Request) -> Response:
        body, content_type = metrics.page(request.headers.get("accept", ""))
        return Response(body, headers={"Content-Type": content_type})

    def get_logs(request: Request) -> Response:
        if logs is None:
            raise Refused(404, "this scheduler does not serve logs")
        return Text(logs.logs_as_text(request, snapshot, tokens), headers=HEADERS)

    def dashboard(_: Request) -> Response:
        all_entries, _position = events.since(None)
        entries = [entry.to_json() for entry in all_entries[-EVENTS_SHOWN:]]
        model, now = snapshot()
        summary = report.stats(model, now, proxies.current())
        return page_response({**summary, "verdict": verdict(model, now)}, entries)

    return Starlette(
        routes=[
            Route("/", dashboard),
            Route("/dashboard/{name}", dashboard_file),
            Route("/dashboard/leader/{path}", LeaderRelay(snapshot, tls_identity).handle_request),
            Route("/stats", StatsRoute(snapshot, proxies, tokens).handle_request),
            Route("/members", members),
            Route("/healthz", healthz, methods=HEALTH_METHODS),
            Route("/livez", livez, methods=HEALTH_METHODS),
            Route("/events", get_events),
            Route("/metrics", get_metrics),
            Route("/logs", get_logs),
            Route("/backups", backups),
            Mount("/v1", v1),
            *_dry_run_routes(snapshot),
            *post_routes(snapshot, operator, tokens),
        ],
        middleware=[
            Middleware(Admission, exempt_paths=("/stats", "/livez"), refusal=_too_many_requests)
        ],
        exception_handlers={Refused: refusal_response},
    )


def _too_many_requests(path: str) -> Response:
    line, headers = "too many requests for this path: try again", {"Retry-After": "1"}
    is_api = path.startswith("/v1/")
    return Problem(503, line, headers) if is_api else Text(f"{line}\n", 503, headers)


def _dry_run_routes(snapshot: Snapshot) -> list[Route]:
    """Return the routes that show what a risky POST would do."""

    def reseed(request: Request) -> Response:
        return Json(dry_run_of_reseed(*snapshot(), request.query_params.get("member", "")))

    def restore(request: Request) -> Response:
        model, now = snapshot()
        source = request.query_params.get("source", LATEST)
        try:
            at = parse_moment(request.query_params.get("at", ""))
        except BadUsage as error:
            raise Refused(400, str(error)) from None
        return Json(restore_dry_run(model, source, now=now, at=at))

    def declare_dead(request: Request) -> Response:
        names = request.query_params.getlist("member")
        return Json(dry_run_of_declare_dead(*snapshot(), names))

    def defrag(_: Request) -> Response:
        return Json(defrag_dry_run(*snapshot()))

    return [
        Route("/reseed/dry-run", reseed),
        Route("/defrag/dry-run", defrag),
        Route("/restore/dry-run", restore),
        Route("/declare-dead/dry-run", declare_dead),
    ]
