"""Measures what clients see during operations and failures, with plain etcd and with etcd-mesos.

    python bench/disruption.py [-only EVENT]... [-timeout SECONDS] [-repeat N] ETCD
    python bench/disruption.py -production [-tenth] [-only EVENT]... [-repeat N] [-logs DIR] ETCD

Both clusters have three members, with each member in its own network namespace.  The same clients
use all endpoints of plain etcd, and the tcp front of etcd-mesos.  The output is a Markdown table.
bench/README.md describes the workloads, the events and the columns.
"""

import argparse
import signal
import subprocess
import sys
import tempfile
from functools import partial
from pathlib import Path

from attrs import evolve

sys.path.insert(0, str(Path(__file__).resolve().parent.parent))  # for the tests' hosts and faults

import disruption_light
import disruption_production
import stand
from disruption_events import EVENTS, PRODUCTION_EVENTS, Failure, Operation

from tests.chaos import apart
from tests.support.gray_failures import slow_disk_blocker

KEYS = 3_000_000


def main() -> None:
    """Print the table.  The exit status is 1 if an event could not be measured."""
    options = _parse_arguments()
    if options.inside:
        # This is the child process that `_run_in_namespaces` has started.
        # `apart.run` exits instead of returning.
        apart.run(partial(_measure, options))
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # stop the clusters, too
    if blocker := apart.namespaces_blocker() or slow_disk_blocker():
        sys.exit(f"bench: {blocker}; run `make disruption` as root")
    version = stand.etcd_version(options.etcd)
    print(f"{version}, requests time out after {options.timeout:g} s\n", flush=True)
    if options.production:
        sys.exit(not _run_in_namespaces(",".join(options.only or PRODUCTION_EVENTS)))
    stand.print_header(
        *(disruption_light.REPEAT_COLUMNS if options.repeat else disruption_light.COLUMNS)
    )
    if failed := [name for name in options.only or EVENTS if not _run_in_namespaces(name)]:
        sys.exit(f"bench: could not measure {', '.join(failed)}")


def _parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description="what clients see, beside plain etcd")
    add = parser.add_argument
    add("-only", choices=EVENTS | PRODUCTION_EVENTS, action="append", help="an event; repeatable")
    add("-timeout", type=float, default=10.0, help="of a request, in seconds")
    add("-seconds", type=float, help="the length of each fault, instead of its own")
    add("-repeat", type=int, help="repeat each event so often, and print totals and medians")
    add("-production", action="store_true", help="use large and busy clusters")
    add("-inside", nargs=2, help=argparse.SUPPRESS)
    add("etcd", type=lambda text: Path(text).absolute())
    add = parser.add_argument_group("with -production").add_argument
    add("-keys", type=int, default=KEYS, help="in the database (default: %(default)s)")
    add("-tenth", dest="keys", action="store_const", const=KEYS // 10, help="a tenth of the keys")
    add("-quiet-seconds", type=float, help="the length of the event quiet (default: 900)")
    add("-logs", type=Path, help="a folder for all logs, and for each failure that a client saw")
    options = parser.parse_args()
    if not options.production and (others := set(options.only or ()) - EVENTS.keys()):
        parser.error(f"-only={min(others)} requires -production")
    return options


def _run_in_namespaces(names: str) -> bool:
    """Measure events on new clusters in a child process, and return whether that succeeded."""
    with tempfile.TemporaryDirectory(prefix="etcd-mesos-bench-") as folder:
        command = [*apart.unshare(), sys.executable, *sys.argv, "-inside", names, folder]
        return subprocess.run(command, check=False).returncode == 0


def _measure(options: argparse.Namespace) -> None:
    names, folder = options.inside
    events = {name: _event(name, options) for name in names.split(",")}
    common = options.etcd, Path(folder), options.timeout
    if options.production:
        times = options.repeat or 1
        disruption_production.measure(events, *common, options.keys, times, options.logs)
    elif options.repeat:
        disruption_light.repeat(events[names], *common, options.repeat)
    else:
        disruption_light.measure(events[names], *common)


def _event(name: str, options: argparse.Namespace) -> Operation | Failure:
    """Return the event of this name, with the length that the options give it."""
    event = (EVENTS | PRODUCTION_EVENTS if options.production else EVENTS)[name]
    seconds = options.quiet_seconds if name == "quiet" else options.seconds
    return evolve(event, seconds=seconds) if seconds and isinstance(event, Failure) else event


if __name__ == "__main__":
    try:
        main()
    except KeyboardInterrupt:
        sys.exit("bench: interrupted")
