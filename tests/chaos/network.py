"""Hosts as network namespaces on one bridge.  Use this only inside the namespaces of apart.py.

A host's namespace is named after its address.
"""

import ctypes
import subprocess
from collections.abc import Iterable, Iterator
from contextlib import contextmanager

_SUBNET = "10.99.0"
OWN_ADDRESS = f"{_SUBNET}.1"
"""The address of the bridge, which the master, the schedulers and the clients use."""
_CLONE_NEWNET = 0x40000000


def create_bridge() -> None:
    # `ip` keeps the names of namespaces in /run, which must not be the machine's own.
    run("mount -t tmpfs run /run")
    run(
        "ip -batch -",
        "link set lo up",
        # Without a MAC address of its own, the bridge would change it when its ports change.
        "link add hosts address 02:00:00:00:00:01 type bridge",
        "link set hosts up",
        f"address add {OWN_ADDRESS}/24 dev hosts",
    )


def add_host(number: int) -> str:
    """Connect a new host to the bridge, and return its address."""
    host = f"{_SUBNET}.{11 + number}"
    run(f"ip netns add {host}")
    run(
        "ip -batch -",
        f"link add {link_of(host)} type veth peer name eth0 netns {host}",
        f"link set {link_of(host)} master hosts up",
    )
    run(
        f"ip -n {host} -batch -",
        f"address add {host}/24 dev eth0",
        "link set eth0 up",
        "link set lo up",
    )
    return host


def link_of(host: str) -> str:
    """Return the name of the bridge's port to `host`."""
    return f"to-{host}"


def cut(host: str, others: Iterable[str], *, hears: bool = False, speaks: bool = False) -> None:
    """Drop the packets between `host` and `others`.

    `hears` spares the host's incoming packets, and `speaks` its outgoing ones.
    """
    addresses = ", ".join(others)
    rules = [] if hears else [f"add rule inet cut input ip saddr {{ {addresses} }} drop"]
    rules += [] if speaks else [f"add rule inet cut output ip daddr {{ {addresses} }} drop"]
    chains = [
        f"add chain inet cut {name} {{ type filter hook {name} priority 0; }}"
        for name in ("input", "output")
    ]
    _nft(host, "add table inet cut", *chains, *rules)


def mend(host: str) -> None:
    """Undo `cut`."""
    _nft(host, "delete table inet cut")


@contextmanager
def cut_off(host: str, others: Iterable[str]) -> Iterator[None]:
    """Drop the packets between `host` and `others` during the block."""
    cut(host, others)
    try:
        yield
    finally:
        mend(host)


@contextmanager
def resetting(host: str, port: int) -> Iterator[None]:
    """Answer the packets for this port of `host` with a reset during the block, like a firewall."""
    _nft(
        host,
        "add table inet cut",
        "add chain inet cut input { type filter hook input priority 0; }",
        f"add rule inet cut input tcp dport {port} reject with tcp reset",
    )
    try:
        yield
    finally:
        mend(host)


def _nft(host: str, *commands: str) -> None:
    run(f"nsenter --net=/run/netns/{host} nft -f -", *commands)


@contextmanager
def inside(host: str) -> Iterator[None]:
    """Run the processes that this thread starts during the block on `host`."""
    libc = ctypes.CDLL(None, use_errno=True)

    def enter(path: str) -> None:
        with open(path) as namespace:
            if libc.setns(namespace.fileno(), _CLONE_NEWNET):
                raise OSError(ctypes.get_errno(), f"can't enter the network {path}")

    with open("/proc/thread-self/ns/net") as original:
        enter(f"/run/netns/{host}")
        try:
            yield
        finally:
            enter(f"/proc/self/fd/{original.fileno()}")


def run(command: str, *input_lines: str) -> None:
    subprocess.run(command.split(), input="\n".join(input_lines), text=True, check=True)
