"""Serves a proxy's /metrics and /healthz, on the port of -listen-metrics-urls.

Alerts depend on the names and labels, so those never change.  No name is also a scheduler's, so
that the schedulers' alerts ignore proxies.
"""

from collections.abc import Callable, Iterator

from starlette.applications import Starlette
from starlette.requests import Request
from starlette.responses import Response
from starlette.routing import Route

from etcdmesos.adapters.http.prometheus import Exporter, Group, Metric, Sample
from etcdmesos.adapters.http.server import HEALTH_METHODS, Text
from etcdmesos.proxy.status import Status
from etcdmesos.version import VERSION

GROUP = Group(
    title="Served by proxies",
    note="Each proxy serves these at `-listen-metrics-urls`.  The metrics about certificates are "
    "absent without TLS.",
    metrics=(
        Metric("proxy_build_info", "The proxy's version and cluster", ("version", "framework")),
        Metric("proxy_members", "Voters that the proxy knows"),
        Metric("proxy_usable_members", "Voters that a new client can use through the proxy"),
        Metric("proxy_scheduler_reachable", "1 if the scheduler responded to the last lookup"),
        Metric(
            "proxy_certificate_expiry_timestamp_seconds",
            "When the proxy's certificate expires, or its CA if that is earlier",
        ),
        Metric(
            "proxy_certificate_usable",
            "0 while the certificate, key or CA file is expired, unreadable or rejected",
        ),
    ),
)


class ProxyMetrics(Exporter):
    """The metrics of one proxy."""

    def __init__(self, status: Callable[[], Status], framework: str) -> None:
        super().__init__([GROUP])
        self._status = status
        self._framework = framework

    def _samples(self) -> Iterator[Sample]:
        """Yield each of the proxy's metrics as (name, value, *labels)."""
        status = self._status()
        cluster = status.model.cluster
        yield "proxy_build_info", 1, VERSION, self._framework
        yield "proxy_members", len(cluster.voters) if cluster else 0
        yield "proxy_usable_members", status.usable_member_count
        yield "proxy_scheduler_reachable", status.model.scheduler_failure == ""
        if status.certificate_expiry is not None:
            yield "proxy_certificate_expiry_timestamp_seconds", status.certificate_expiry
            yield "proxy_certificate_usable", not status.certificate_problem


def application(status: Callable[[], Status], framework: str) -> Starlette:
    """Return the web application for the proxy's metrics and health.  `status` must not block."""
    exporter = ProxyMetrics(status, framework)

    async def metrics(request: Request) -> Response:
        body, content_type = exporter.page(request.headers.get("accept", ""))
        return Response(body, headers={"Content-Type": content_type})

    async def health(_: Request) -> Response:
        if reason := status().outage_reason:
            return Text(f"the proxy has no member to use: {reason}\n", status_code=503)
        return Text("the proxy is serving\n")

    # The scheduler's path is /healthz, and etcd's is /health.
    checks = (Route(path, health, methods=HEALTH_METHODS) for path in ("/healthz", "/health"))
    return Starlette(routes=[Route("/metrics", metrics), *checks])
