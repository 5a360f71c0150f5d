"""Measures what many proxies cost the scheduler, the members, the Mesos master and ZooKeeper.

    python bench/fleet.py [-only PART]... [-proxies 10,30,100] [-clients 2000] [-tree PATH] ETCD

The cluster has the configuration that `etcd-mesos-ctl init` writes, and three members.  The output
is a Markdown table for each part.  bench/README.md describes the columns.
"""

import argparse
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable
from functools import partial
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parent.parent))  # for the tests' hosts and faults

import fleet_clients
import stand
from disruption_events import EVENTS
from disruption_light import REPEAT_COLUMNS, repeated_cells
from fleet_cluster import Fleet, running_fleet
from fleet_meter import Usage

from etcdmesos.cli.daemon import raise_open_file_limit
from tests.chaos import apart

SETTLE_SECONDS = 5.0
AWAY_SECONDS = 35.0
POLLERS = 600
MAX_BUSY_PROXIES = 30
"""More would fill two cores by themselves, and starve the members."""


def measure_proxies(fleet: Fleet, options: argparse.Namespace) -> None:
    """Print what each real proxy costs: idle, with clients, and while something changes."""
    _print_usage_header()
    without = fleet.usage(options.seconds)
    with fleet.without_scheduler():
        members_alone = fleet.usage(SETTLE_SECONDS)
    for count in options.proxies:
        fleet.start_proxies(count)
        time.sleep(SETTLE_SECONDS)
        idle = fleet.usage(options.seconds) - without
        _print_usage(f"{count} idle proxies", idle, count)
        if count <= MAX_BUSY_PROXIES:
            busy = idle + _added_by_clients(fleet, options)
            _print_usage(f"{count} with busy clients", busy, count)
    usage = fleet.usage(10.0, during=fleet.cluster.move_leader) - without
    _print_usage(f"{count} idle, a leader transfer", usage, count)
    with fleet.without_scheduler():
        usage = fleet.usage(AWAY_SECONDS) - members_alone
    _print_usage(f"{count} idle, no scheduler", usage.without("scheduler"), count)


def _added_by_clients(fleet: Fleet, options: argparse.Namespace) -> Usage:
    """The same clients first share one proxy, so that their own requests can be subtracted."""
    usages = []
    for ports in ([fleet.proxy_ports[0]] * len(fleet.proxy_ports), fleet.proxy_ports):
        with fleet_clients.busy_clients(ports):
            time.sleep(SETTLE_SECONDS)
            usages.append(fleet.usage(options.seconds))
    return usages[1] - usages[0]


def measure_clients(fleet: Fleet, options: argparse.Namespace) -> None:
    """Print what light clients cost, and what writers behind a real proxy see beside them."""
    _print_usage_header()
    without, memory = fleet.usage(options.seconds), fleet.scheduler_mebibytes()
    # On a small machine, the clients and the members leave the scheduler too little of the cores.
    with fleet_clients.light_proxies(fleet.cluster, options.clients, with_checks=False):
        time.sleep(SETTLE_SECONDS)
        usage = fleet.usage(options.seconds) - without
        _print_usage(f"{options.clients:,} that only poll", usage, options.clients)
    with fleet_clients.light_proxies(fleet.cluster, options.clients, with_checks=True) as failures:
        time.sleep(SETTLE_SECONDS)
        failures.value = 0
        usage = fleet.usage(options.seconds)
        _print_usage(f"{options.clients:,} light clients", usage - without, options.clients)
        print(
            f"\nIn all: the scheduler uses {usage.cpu('scheduler'):.2f} cores and "
            f"{fleet.scheduler_mebibytes() - memory:.0f} MiB more, and the busiest member "
            f"{usage.busiest_member_cpu:.2f} cores.  {failures.value} requests failed.\n"
        )
        stand.print_header(REPEAT_COLUMNS[0], *REPEAT_COLUMNS[2:])
        for event in (EVENTS["move-leader"], EVENTS["leader-killed"]):
            cells = repeated_cells(event, 10.0, options.repeat, fleet.cluster)
            stand.print_row(f"{event.title}, {options.repeat} times", *cells)


def measure_overload(fleet: Fleet, options: argparse.Namespace) -> None:
    """Print who gets an answer while the admin port has more requests than it can serve."""
    stand.print_header("request", "answered", "refused", "failed", "median time")
    with fleet_clients.flood(POLLERS) as outcomes:
        time.sleep(options.seconds / 2)
        probes = {"/livez": fleet.request_livez, "`status`": fleet.cluster.show_status}
        for name, probe in probes.items():
            times = [_time(probe) for _ in range(options.repeat)]
            answered = [seconds for seconds in times if seconds is not None]
            median = f"{statistics.median(answered):.2f} s" if answered else ""
            failed = len(times) - len(answered)
            stand.print_row(name, str(len(answered)), "", str(failed), median)
    stand.print_row(f"{POLLERS} pollers", *(f"{count:,}" for count in outcomes), "")


def _time(request: Callable[[], bool]) -> float | None:
    start = time.monotonic()
    return time.monotonic() - start if request() else None


def _print_usage_header() -> None:
    costs = "CPU, ms/s", "connections/min", "messages/min", "kB/min"
    stand.print_header("for each of", "server", *costs)


def _print_usage(title: str, usage: Usage, count: int) -> None:
    for server, cost in usage.scaled(1 / count).costs.items():
        per_minute = (60 * cost.connections, 60 * cost.messages, 0.06 * cost.bytes)
        stand.print_row(title, server, f"{1000 * cost.cpu:.2f}", *(f"{n:.1f}" for n in per_minute))
        title = ""


PARTS = {"proxies": measure_proxies, "clients": measure_clients, "overload": measure_overload}


def main() -> None:
    """Measure each part on a new cluster, in a child process with its own namespaces."""
    options = _parse_arguments()
    if options.inside:
        apart.run(partial(_measure, options))  # this exits instead of returning
    if blocker := apart.namespaces_blocker():
        sys.exit(f"bench: {blocker}; run `make fleet` as root")
    raise_open_file_limit()
    print(stand.etcd_version(options.etcd), flush=True)
    for part in options.only or PARTS:
        print(flush=True)
        with tempfile.TemporaryDirectory(prefix="etcd-mesos-bench-") as folder:
            command = [*apart.unshare(), sys.executable, *sys.argv, "-inside", part, folder]
            if subprocess.run(command, check=False).returncode:
                sys.exit(f"bench: could not measure {part}")


def _measure(options: argparse.Namespace) -> None:
    part, folder = options.inside
    with running_fleet(options.etcd, Path(folder), options.tree / "bin") as fleet:
        PARTS[part](fleet, options)


def _parse_arguments() -> argparse.Namespace:
    def absolute(text: str) -> Path:
        return Path(text).absolute()

    def numbers(text: str) -> list[int]:
        return sorted(map(int, text.split(",")))

    parser = argparse.ArgumentParser(description="what many proxies cost")
    add = parser.add_argument
    add("-only", choices=PARTS, action="append", help="a part; repeatable")
    add("-proxies", type=numbers, default=[10, 30, 100], help="the numbers of real proxies")
    add("-clients", type=int, default=2000, help="the number of light clients")
    add("-seconds", type=float, default=30.0, help="the length of each measurement")
    add("-repeat", type=int, default=9, help="how often each event or request is repeated")
    add("-tree", type=absolute, default=stand.PROJECT, help="a built checkout to measure")
    add("-inside", nargs=2, help=argparse.SUPPRESS)
    add("etcd", type=absolute)
    return parser.parse_args()


if __name__ == "__main__":
    main()
