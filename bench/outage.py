"""Measures how long writes fail, and members are missing, after machines are switched off.

    python bench/outage.py [-only CASE] [-runs 1] [-ping 15] ETCD

The agents of some of three members are killed with all their processes, so Mesos never reports
the tasks as dead.  -ping is the master's --agent_ping_timeout in seconds, with the default of
Mesos.  A client tries to write to a surviving follower until a write is acknowledged.  The cases:

    follower        a follower is lost, with the scheduler's default settings
    leader          the leader is lost
    timeout         both are lost, with -reseed-policy=timeout
    short-timeout   the same, with -reseed-timeout=30s
    declare-dead    both, and `etcd-mesos-ctl declare-dead` as soon as it is accepted
"""

import argparse
import http.client
import json
import tempfile
import time
from contextlib import closing
from functools import partial
from pathlib import Path

import stand

CASES = ("follower", "leader", "timeout", "short-timeout", "declare-dead")
SIZE = 3
AGENTS = 5
TIMEOUT_SECONDS = 600.0


def main() -> None:
    """Print one line for each run of each case."""
    parser = argparse.ArgumentParser(description=(__doc__ or "").partition("\n")[0])
    parser.add_argument("-only", choices=CASES, action="append")
    parser.add_argument("-runs", type=int, default=1)
    parser.add_argument("-ping", type=float, default=15.0)
    parser.add_argument("etcd", type=Path)
    options = parser.parse_args()
    print(f"machines of {SIZE} members switched off, {stand.etcd_version(options.etcd)}")
    for case in (options.only or [*CASES]) * options.runs:
        with tempfile.TemporaryDirectory() as folder, stand.block_of_ports() as first_port:
            _measure(case, options.ping, options.etcd.resolve(), Path(folder), first_port)


def _measure(case: str, ping: float, etcd: Path, folder: Path, first_port: int) -> None:
    """Switch off the machines of `case`, and print when writes resume and all members are back."""
    flags = [stand.token_flag(folder)]
    if case.endswith("timeout"):
        flags.append("-reseed-policy=timeout")
    if case == "short-timeout":
        flags.append("-reseed-timeout=30s")
    with (
        stand.mesos(folder, AGENTS, first_port, ping_timeout=ping) as mesos,
        stand.scheduler(mesos, etcd, SIZE, folder, first_port, *flags) as admin_port,
    ):
        members = stand.healthy_members(admin_port)
        survivor, follower, leader = sorted(members, key=lambda member: member["leader"])
        lost = {"follower": [follower], "leader": [leader]}.get(case, [follower, leader])
        writable = partial(stand.accepts_write, survivor["host"], survivor["clientPort"])
        stand.wait_until(writable, "the first write")
        for member in lost:
            _switch_off(mesos.control, member["host"])
        start = time.monotonic()
        note = ""
        if case == "declare-dead":
            names = [member["name"] for member in lost]
            declare = partial(stand.ctl, admin_port, folder, "declare-dead", *names)
            stand.wait_until(
                lambda: declare().returncode == 0, "declare-dead", 1.0, TIMEOUT_SECONDS
            )
            note = f"; the command was accepted after {time.monotonic() - start:.1f} s"
        stand.wait_until(writable, "the new cluster", 0.1, TIMEOUT_SECONDS)
        result = f"{case}: no writes for {time.monotonic() - start:.1f} s{note}"
        replaced = partial(_healthy_without, admin_port, {member["host"] for member in lost})
        stand.wait_until(replaced, "the new members", 0.2, TIMEOUT_SECONDS)
        print(f"{result}; all members are back after {time.monotonic() - start:.1f} s", flush=True)


def _healthy_without(admin_port: int, hosts: set[str]) -> bool:
    stats = stand.get_json(admin_port, "/stats")
    in_use = {member["host"] for member in stats.get("members", ())}
    return stats.get("phase") == "healthy" and not in_use & hosts


def _switch_off(control: str, host: str) -> None:
    """Kill the agent on `host` and its processes, through the local Mesos' `control` URL."""
    address = control.removeprefix("http://")
    with closing(http.client.HTTPConnection(address, timeout=stand.TIMEOUT_SECONDS)) as connection:
        connection.request("POST", "/control/agent/gone", json.dumps({"agent": host}))
        if connection.getresponse().status != 200:
            raise SystemExit(f"bench: cannot switch off {host}")


if __name__ == "__main__":
    main()
