"""Measures servers from outside, for fleet.py: CPU from /proc, and traffic with nftables."""

import json
import subprocess
import time
from collections.abc import Callable, Mapping, Sequence
from typing import Any

import stand
from attrs import astuple, evolve, frozen

from tests.chaos import network


@frozen
class Server:
    """A process, and the port whose traffic is counted."""

    pid: int
    host: str
    port: int


@frozen
class Cost:
    """Amounts per second."""

    cpu: float
    connections: float
    messages: float
    """The TCP segments with data that the server has received."""
    bytes: float
    """In both directions, with the headers of IP and TCP."""


@frozen
class Usage:
    """The cost at each kind of server.  The members are added up."""

    costs: Mapping[str, Cost]
    busiest_member_cpu: float

    def cpu(self, server: str) -> float:
        return self.costs[server].cpu

    def scaled(self, factor: float) -> Usage:
        costs = {name: [factor * n for n in astuple(cost)] for name, cost in self.costs.items()}
        return evolve(self, costs={name: Cost(*numbers) for name, numbers in costs.items()})

    def without(self, server: str) -> Usage:
        return evolve(self, costs={key: self.costs[key] for key in self.costs if key != server})

    def __add__(self, other: Usage) -> Usage:
        def total(name: str) -> Cost:
            pairs = zip(astuple(self.costs[name]), astuple(other.costs[name]), strict=True)
            return Cost(*map(sum, pairs))

        return evolve(self, costs={name: total(name) for name in self.costs})

    def __sub__(self, other: Usage) -> Usage:
        return self + other.scaled(-1)


def measure(
    servers: Mapping[str, Sequence[Server]], seconds: float, during: Callable[[], None]
) -> Usage:
    """Call `during`, and measure from then until at least `seconds` have passed."""
    _reset_counters(servers)
    pids = [server.pid for group in servers.values() for server in group]
    start, before = time.monotonic(), {pid: stand.cpu_seconds(pid) for pid in pids}
    during()
    time.sleep(max(0.0, start + seconds - time.monotonic()))
    elapsed, counters = time.monotonic() - start, _read_counters()
    cpu = {pid: (stand.cpu_seconds(pid) - before[pid]) / elapsed for pid in pids}
    costs = {
        name: Cost(
            cpu=sum(cpu[server.pid] for server in group),
            connections=counters[f"{name}_connections"]["packets"] / elapsed,
            messages=counters[f"{name}_messages"]["packets"] / elapsed,
            bytes=counters[f"{name}_bytes"]["bytes"] / elapsed,
        )
        for name, group in servers.items()
    }
    return Usage(costs, max(cpu[member.pid] for member in servers["members"]))


def _reset_counters(servers: Mapping[str, Sequence[Server]]) -> None:
    """Count what this network namespace, which has all proxies, exchanges with the servers."""
    lines = ["add table ip fleet", "delete table ip fleet", "add table ip fleet"]
    for hook in ("input", "output"):
        lines.append(f"add chain ip fleet {hook} {{ type filter hook {hook} priority 0; }}")
    for name, group in servers.items():
        kinds = {"connections": "tcp flags syn", "messages": "tcp flags psh", "bytes": ""}
        lines += [f"add counter ip fleet {name}_{kind}" for kind in kinds]
        for server in group:
            sent = f"add rule ip fleet output ip daddr {server.host} tcp dport {server.port}"
            received = f"add rule ip fleet input ip saddr {server.host} tcp sport {server.port}"
            lines += [f"{sent} {flags} counter name {name}_{kind}" for kind, flags in kinds.items()]
            lines.append(f"{received} counter name {name}_bytes")
    network.run("nft -f -", *lines)


def _read_counters() -> dict[str, Any]:
    command = ["nft", "--json", "list", "counters"]
    items = json.loads(subprocess.run(command, capture_output=True, check=True).stdout)["nftables"]
    return {item["counter"]["name"]: item["counter"] for item in items if "counter" in item}
