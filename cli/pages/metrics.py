"""Generates docs/reference/metrics.md."""

from etcdmesos.adapters.admin.metric_definitions import GROUPS
from etcdmesos.adapters.http.prometheus import PREFIX
from etcdmesos.adapters.proxy.metrics import GROUP as PROXY_GROUP

from . import markdown as md

INTRODUCTION = """
# Metrics

Each scheduler serves these Prometheus metrics at `/metrics` on its admin port, together with the
standard `process_…` metrics.  Proxies serve those in [the last section](#served-by-proxies).
[Monitoring](../guide/monitoring.md) explains how to scrape them.
`make statecharts` generates this page from the source.

Base your own alerts on `etcd_mesos_verdict`.  `etcd_mesos_writable` and `etcd_mesos_healthy` are
also 0 while the [verdict](../guide/monitoring.md#status) is unknown, as it is on a standby.
Timestamps are Unix times.
"""


def page() -> str:
    blocks = [INTRODUCTION]
    for group in (*GROUPS, PROXY_GROUP):
        rows = (
            (f"`{PREFIX}{metric.name}`", metric.type, md.code_list(metric.labels), metric.help)
            for metric in group.metrics
        )
        header = ("metric", "type", "labels", "meaning")
        blocks += [f"## {group.title}", md.paragraph(group.note), md.table(header, rows)]
    return md.document(*blocks)
