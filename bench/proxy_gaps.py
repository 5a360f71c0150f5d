"""The longest gap in a client's writes when one of three members fails, without a scheduler.

Three clients use the proxy, so that each member has one.  The floor is three clients that send
requests to all members in turn, as Go's client does.  Each writes every 20 ms, and waits up to 10 s
for a response.  A leader's machine "vanishes" by SIGSTOP, which closes no connection.

The columns are the proxy's client on the failed member, its worst client, and the floor's worst.
"""

from __future__ import annotations

import io
import signal
import tempfile
import threading
import time
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, redirect_stdout, suppress
from functools import partial
from pathlib import Path

import stand

from etcdmesos.adapters.etcd.client import etcd3, grpc
from tests.adapters.locator.servers import master
from tests.partitions import partitioned_cluster

BETWEEN, TIMEOUT, SECONDS = 0.02, 10.0, 20.0
OPTIONS = [
    ("grpc.lb_policy_name", "round_robin"),
    ("grpc.use_local_subchannel_pool", 1),
    ("grpc.enable_http_proxy", 0),
]


def report(front: str, arguments: Sequence[str]) -> None:
    """Print a table for each failure."""
    for failure, leader in (("a follower is cut off", False), ("the leader vanishes", True)):
        stand.measure(
            "gaps in writes through the proxy",
            f"{front}, longest gap in writes when {failure}".format,
            ("on member", "via worst", "direct"),
            partial(_measure, front=front, leader=leader),
            arguments,
        )


def _measure(etcd: Path, _size: int, block: int, *, front: str, leader: bool) -> tuple[float, ...]:
    port, stop = block + stand.PROXY, threading.Event()
    with (
        tempfile.TemporaryDirectory(prefix="etcd-mesos-bench-") as name,
        redirect_stdout(io.StringIO()),  # the members' logs
        partitioned_cluster(str(etcd.parent), Path(name, "etcd")) as cluster,
        closing(master([], cluster)) as mesos,
        stand.proxy(mesos.address, etcd, Path(name), port, front, "-cluster-name=c") as proxy,
        ThreadPoolExecutor(6) as pool,
    ):
        victim = next(m for m in cluster.members if (m is cluster.leading()) == leader)
        victim_id = int(victim.member_id(), 16)
        direct = "ipv4:" + ",".join(m.client_url.removeprefix("http://") for m in cluster.members)
        writers = [pool.submit(_write, target, stop) for target in [proxy] * 3 + [direct] * 3]
        try:
            time.sleep(2.0)
            if leader:
                victim.signal(signal.SIGSTOP)
            else:
                cluster.cut_off(victim)
            time.sleep(SECONDS)
        finally:
            stop.set()
        results = [writer.result() for writer in writers]
    gaps = [gap for gap, _ in results]
    on_victim = max(gap for gap, members in results[:3] if victim_id in members)
    return on_victim, max(gaps[:3]), max(gaps[3:])


def _write(target: str, stop: threading.Event) -> tuple[float, set[int]]:
    """The longest gap between two acknowledged writes, and the members that acknowledged any."""
    longest, last, members = 0.0, time.monotonic(), set[int]()
    with grpc.insecure_channel(target, OPTIONS) as channel:
        put = etcd3.etcdrpc.KVStub(channel).Put
        while not stop.wait(BETWEEN):
            with suppress(grpc.RpcError):
                members.add(put(etcd3.etcdrpc.PutRequest(key=b"key"), TIMEOUT).header.member_id)
                longest, last = max(longest, time.monotonic() - last), time.monotonic()
    return max(longest, time.monotonic() - last), members
