"""How long clients cannot write after the machines of two of three members are switched off.

    python bench/outage.py [-only defaults|short-timeout|declare-dead] [-runs 1] [-ping 15] ETCD

The agents of the leader and of one follower are killed with all their processes, so Mesos never
reports the tasks as dead.  -ping is the master's --agent_ping_timeout in seconds, with the default
of Mesos.  A client tries to write to the survivor until a write is acknowledged.  The cases:

    defaults        the scheduler's default settings
    short-timeout   -reseed-timeout=30s
    declare-dead    default settings, and `etcd-mesos-ctl declare-dead` as soon as it is accepted
"""

from __future__ import annotations

import argparse
import http.client
import json
import tempfile
import time
from contextlib import closing
from functools import partial
from pathlib import Path

import stand

CASES = {"defaults": (), "short-timeout": ("-reseed-timeout=30s",), "declare-dead": ()}
SIZE, AGENTS = 3, 5
LIMIT = 600.0


def main() -> None:
    """Print one line for each run of each case."""
    parser = argparse.ArgumentParser(description=(__doc__ or "").partition("\n")[0])
    parser.add_argument("-only", choices=CASES, action="append")
    parser.add_argument("-runs", type=int, default=1)
    parser.add_argument("-ping", type=float, default=15.0)
    parser.add_argument("etcd", type=Path)
    options = parser.parse_args()
    print(f"two of three machines switched off, {stand.version(options.etcd)}")
    for case in (options.only or [*CASES]) * options.runs:
        with tempfile.TemporaryDirectory() as folder, stand.block_of_ports() as block:
            _measure(case, options.ping, options.etcd.resolve(), Path(folder), block)


def _measure(case: str, ping: float, etcd: Path, folder: Path, block: int) -> None:
    flags = stand.token_flag(folder), *CASES[case]
    with (
        stand.mesos(folder, AGENTS, block, ping_timeout=ping) as mesos,
        stand.scheduler(mesos, etcd, SIZE, folder, block, *flags) as admin,
    ):
        survivor, *lost = sorted(stand.healthy_members(admin), key=lambda member: member["leader"])
        writable = partial(stand.accepts_write, survivor["host"], survivor["clientPort"])
        stand.until(writable, "the first write")
        for member in lost:
            _switch_off(mesos.control, member["host"])
        start, note = time.monotonic(), ""
        if case == "declare-dead":
            names = [member["name"] for member in lost]
            declare = partial(stand.ctl, admin, folder, "declare-dead", *names)
            stand.until(lambda: declare().returncode == 0, "declare-dead", 1.0, LIMIT)
            note = f"; the command was accepted after {time.monotonic() - start:.1f} s"
        stand.until(writable, "the new cluster", 0.1, LIMIT)
        print(f"{case}: no writes for {time.monotonic() - start:.1f} s{note}", flush=True)


def _switch_off(control: str, host: str) -> None:
    address = control.removeprefix("http://")
    with closing(http.client.HTTPConnection(address, timeout=stand.LIMIT)) as connection:
        connection.request("POST", "/control/agent/gone", json.dumps({"agent": host}))
        if connection.getresponse().status != 200:
            raise SystemExit(f"bench: cannot switch off {host}")


if __name__ == "__main__":
    main()
