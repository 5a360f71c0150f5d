"""Measures the median time of a Kubernetes list through each front, and with a direct connection.

Each route gets its own kube-apiserver, one after the other, on one cluster without TLS.  A write to
another resource precedes each list, so the server must ask etcd whether its cache is current.
"""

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
MAX_LISTS, MAX_SECONDS = 200, 30.0
"""The measurement of a route stops at the first of these limits."""
TICK_SECONDS = 0.1
"""Seconds between kube-apiserver's watch progress requests."""


def report(front: str, arguments: Sequence[str]) -> None:
    """Print the time of a Kubernetes list in each proxy mode (front), and without a proxy.

    The ratio compares the mode `front` with the direct connection.
    """
    fronts = [*(other for other in FRONTS if other != front), front]
    stand.run_benchmark(
        "Kubernetes lists through the proxy",
        "median Kubernetes list, {} members".format,
        (*fronts, "direct"),
        partial(_measure, fronts=fronts),
        arguments,
    )


def _measure(etcd: Path, size: int, first_port: int, *, fronts: Sequence[str]) -> tuple[float, ...]:
    """Return the median seconds of a Kubernetes list in each proxy mode, then without a proxy."""
    with tempfile.TemporaryDirectory(prefix="etcd-mesos-bench-") as name:
        folder = Path(name)
        medians = []
        with (
            stand.mesos(folder, size, first_port) as mesos,
            stand.scheduler(mesos, etcd, size, folder, first_port) as admin_port,
        ):
            stand.wait_until(
                lambda: stand.get_json(admin_port, "/stats").get("healthy"), "the cluster"
            )
            for front in fronts:
                port = first_port + stand.PROXY_OFFSET
                with stand.proxy(mesos.master, etcd, folder, port, front) as address:
                    medians.append(_median_list_seconds(folder / front, [f"http://{address}"]))
            urls = [
                member["clientURL"] for member in stand.get_json(admin_port, "/stats")["members"]
            ]
            return (*medians, _median_list_seconds(folder / "direct", urls))


def _median_list_seconds(folder: Path, urls: Sequence[str]) -> float:
    """Run kube-apiserver on the etcd at `urls`, and return the median time of a list request."""
    flags = (
        f"--etcd-servers={','.join(urls)}",
        f"--etcd-prefix=/{folder.name}",
        "--advertise-address=127.0.0.1",
        "--endpoint-reconciler-type=none",
    )
    seconds: list[float] = []
    with apiserver(folder, *flags) as server, closing(server.connect()) as connection:
        while len(seconds) < MAX_LISTS and sum(seconds) < MAX_SECONDS:
            server.create(f"write-{len(seconds)}")
            # kube-apiserver requests watch progress every TICK_SECONDS.  Spread the lists over that
            # period, or the result would depend on their timing within it.
            time.sleep(TICK_SECONDS * len(seconds) / MAX_LISTS)
            began = time.monotonic()
            server.send(connection, "GET", "/api/v1/services").read()
            seconds.append(time.monotonic() - began)
    return statistics.median(seconds)
