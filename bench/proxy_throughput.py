"""Measures the requests per second through a front, and through grpc-proxy.

64 clients, each with its own connection, make linearizable reads of 256 bytes without a pause.  The
fronts take turns.  Clients, fronts and members share the machine.
"""

import asyncio
import tempfile
import time
from collections.abc import Sequence
from contextlib import AsyncExitStack
from functools import partial
from pathlib import Path

import stand

from etcdmesos.adapters.etcd.client import etcd3, grpc
from tests.end_to_end.credentials import Certificates

CLIENTS = 64
TURNS = 3
TURN_SECONDS = 2.0


def report(front: str, arguments: Sequence[str]) -> None:
    """Print the throughput of the proxy in mode `front`, without and with TLS to the members."""
    for name, tls in (("plain", False), ("TLS", True)):
        stand.run_benchmark(
            "throughput of the proxy",
            f"requests per second, {CLIENTS} clients, {name}, {{}} members".format,
            (front, "grpc-proxy"),
            partial(_measure, front=front, tls=tls),
            arguments,
            unit="",
        )


def _measure(etcd: Path, size: int, first_port: int, *, front: str, tls: bool) -> tuple[float, ...]:
    """Return the reads per second through the proxy in mode `front`, and through grpc-proxy."""
    with tempfile.TemporaryDirectory(prefix="etcd-mesos-bench-") as name:
        folder = Path(name)
        certificates = Certificates.create(folder / "tls")
        server_flags = certificates.scheduler_flags * tls  # empty without TLS
        client_flags = certificates.client_flags * tls
        port = first_port + stand.PROXY_OFFSET
        with (
            stand.mesos(folder, size, first_port) as mesos,
            stand.scheduler(mesos, etcd, size, folder, first_port, *server_flags) as admin_port,
        ):
            stand.wait_until(
                lambda: stand.get_json(admin_port, "/stats").get("healthy"), "the cluster"
            )
            with (
                stand.proxy(
                    mesos.master, etcd, folder, port, front, *client_flags
                ) as front_address,
                stand.proxy(
                    mesos.master, etcd, folder, port + 1, "grpc-proxy", *client_flags
                ) as baseline_address,
            ):
                return asyncio.run(_reads_per_second([front_address, baseline_address]))


async def _reads_per_second(addresses: Sequence[str]) -> tuple[float, ...]:
    """Return the read rate at each address.  The addresses are measured in alternating turns."""
    counts = dict.fromkeys(addresses, 0)
    for address in [*addresses] * TURNS:
        counts[address] += await _count_reads(address)
    return tuple(count / (TURNS * TURN_SECONDS) for count in counts.values())


async def _count_reads(address: str) -> int:
    """Return how many reads all clients complete at `address` in TURN_SECONDS."""
    put = etcd3.etcdrpc.PutRequest(key=b"key", value=bytes(256)).SerializeToString()
    get = etcd3.etcdrpc.RangeRequest(key=b"key").SerializeToString()
    options = [("grpc.use_local_subchannel_pool", 1), ("grpc.enable_http_proxy", 0)]

    async def read(channel: grpc.aio.Channel, until: float) -> int:
        call = channel.unary_unary("/etcdserverpb.KV/Range")
        count = 0
        while time.monotonic() < until:
            await call(get)
            count += 1
        return count

    async with AsyncExitStack() as stack:
        channels = [grpc.aio.insecure_channel(address, options) for _ in range(CLIENTS)]
        for channel in channels:
            await stack.enter_async_context(channel)
            await channel.unary_unary("/etcdserverpb.KV/Put")(put, timeout=stand.TIMEOUT_SECONDS)
        until = time.monotonic() + TURN_SECONDS
        return sum(await asyncio.gather(*(read(channel, until) for channel in channels)))
