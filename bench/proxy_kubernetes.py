"""The median time of a Kubernetes list through each front, and with a direct connection.

Each route gets its own kube-apiserver, one after the other, on one cluster without TLS.  A write to
another resource precedes each list, so the server must ask etcd whether its cache is current.
"""

from __future__ import annotations

import statistics
import tempfile
import time
from collections.abc import Sequence
from contextlib import closing
from functools import partial
from pathlib import Path

import stand

from tests.apps.apiserver import apiserver

FRONTS = ("grpc-proxy", "gateway", "tcp")
LISTS, SECONDS = 200, 30.0
"""The measurement of a route stops at the first of these limits."""
TICK = 0.1
"""Seconds between kube-apiserver's watch progress requests."""


def report(front: str, arguments: Sequence[str]) -> None:
    """Print a table.  Its ratio compares `front` with the direct connection."""
    fronts = [*(other for other in FRONTS if other != front), front]
    stand.measure(
        "Kubernetes lists through the proxy",
        "median Kubernetes list, {} members".format,
        (*fronts, "direct"),
        partial(_measure, fronts=fronts),
        arguments,
    )


def _measure(etcd: Path, size: int, block: int, *, fronts: Sequence[str]) -> tuple[float, ...]:
    with tempfile.TemporaryDirectory(prefix="etcd-mesos-bench-") as name:
        folder, medians = Path(name), []
        with (
            stand.mesos(folder, size, block) as mesos,
            stand.scheduler(mesos, etcd, size, folder, block) as admin,
        ):
            stand.until(lambda: stand.get(admin, "/stats").get("healthy"), "the cluster")
            for front in fronts:
                with stand.proxy(mesos.master, etcd, folder, block + stand.PROXY, front) as address:
                    medians.append(_median_list(folder / front, [f"http://{address}"]))
            urls = [member["clientURL"] for member in stand.get(admin, "/stats")["members"]]
            return (*medians, _median_list(folder / "direct", urls))


def _median_list(folder: Path, urls: Sequence[str]) -> float:
    flags = (
        f"--etcd-servers={','.join(urls)}",
        f"--etcd-prefix=/{folder.name}",
        "--advertise-address=127.0.0.1",
        "--endpoint-reconciler-type=none",
    )
    seconds: list[float] = []
    with apiserver(folder, *flags) as server, closing(server.connect()) as connection:
        while len(seconds) < LISTS and sum(seconds) < SECONDS:
            server.create(f"write-{len(seconds)}")
            # Spread the lists over the tick, or the result would depend on their phase.
            time.sleep(TICK * len(seconds) / LISTS)
            began = time.monotonic()
            server.send(connection, "GET", "/api/v1/services").read()
            seconds.append(time.monotonic() - began)
    return statistics.median(seconds)
