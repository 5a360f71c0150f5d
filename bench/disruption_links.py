"""Delays or throttles the link of a host of tests/chaos/network.py, in both directions."""

import fcntl
import os
import select
import struct
import threading
import time
from collections import deque
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager

from tests.chaos import network

_TUNSETIFF = 0x400454CA
_TAP_WITHOUT_HEADER = 0x1002


@contextmanager
def throttled(host: str, rate: str) -> Iterator[None]:
    """Limit the link to `rate`, such as 10mbit."""
    ends = ("tc", network.link_of(host)), (f"tc -n {host}", "eth0")
    for tc, device in ends:
        network.run(f"{tc} qdisc add dev {device} root tbf rate {rate} burst 32kb latency 50ms")
    try:
        yield
    finally:
        for tc, device in ends:
            network.run(f"{tc} qdisc delete dev {device} root")


@contextmanager
def delayed(host: str, round_trip: float) -> Iterator[None]:
    """Delay every packet by half of `round_trip` seconds.

    Some kernels lack netem, so the host moves to its own bridge, and a thread carries the packets
    between the two bridges.
    """
    link, near, far, bridge = network.link_of(host), f"n-{host}", f"f-{host}", f"b-{host}"
    stopped = threading.Event()
    with _tap(near) as near_tap, _tap(far) as far_tap, ThreadPoolExecutor() as pool:
        network.run(
            "ip -batch -",
            f"link add {bridge} up type bridge",
            f"link set {near} master hosts up",
            f"link set {far} master {bridge} up",
            f"link set {link} master {bridge}",
        )
        routes = {near_tap: far_tap, far_tap: near_tap}
        carrier = pool.submit(_carry, routes, round_trip / 2, stopped)
        try:
            yield
        finally:
            stopped.set()
            network.run("ip -batch -", f"link set {link} master hosts", f"link delete {bridge}")
        carrier.result()


@contextmanager
def _tap(name: str) -> Iterator[int]:
    """Create a tap device, and yield its file descriptor."""
    with open("/dev/net/tun", "r+b", buffering=0) as device:
        fcntl.ioctl(device, _TUNSETIFF, struct.pack("16sH22x", name.encode(), _TAP_WITHOUT_HEADER))
        yield device.fileno()


def _carry(routes: dict[int, int], delay: float, stopped: threading.Event) -> None:
    queue: deque[tuple[float, int, bytes]] = deque()
    while not stopped.is_set():
        timeout = max(0.0, queue[0][0] - time.monotonic()) if queue else delay
        for tap in select.select(list(routes), [], [], timeout)[0]:
            queue.append((time.monotonic() + delay, routes[tap], os.read(tap, 2048)))
        while queue and queue[0][0] <= time.monotonic():
            _, tap, packet = queue.popleft()
            os.write(tap, packet)
