"""Measures how long a member takes to restart with its data, compared with bare etcd.

    python bench/restart.py [-size 3] [-runs 5] ETCD [ETCD ...]

One executor is killed, and its member restarts with its data.  The column "killed" counts from the
kill, and the others from the start of the etcd process.  The baseline ("floor") is a bare etcd that
is killed and restarted with its data.  Both clusters have taken 64 writes of 1 MiB.
"""

import base64
import functools
import http.client
import json
import os
import signal
import tempfile
import time
from datetime import UTC, datetime
from pathlib import Path

import stand

VALUE = base64.b64encode(bytes(1 << 20)).decode()
WRITES = 64


def main() -> None:
    """Measure and print a table.  The exit status is 1 if a measurement does not finish."""
    stand.run_benchmark(
        description="time until a member serves again on its own data",
        title=lambda size: f"one of {size} members started again",
        # The scheduler's restart is timed from the kill ("killed") and from the start of the new
        # etcd ("ours").  The baseline ("floor") is a restart by hand.
        columns=("killed", "ours", "floor"),
        measure_row=_measure,
    )


def _measure(etcd: Path, size: int, first_port: int) -> tuple[float, ...]:
    """Time a member's restart by the scheduler and by hand.

    Return three durations in seconds: the scheduler's restart counted from the kill, the same
    counted from the start of the new etcd, and the restart by hand.
    """
    with tempfile.TemporaryDirectory(prefix="etcd-mesos-bench-") as name:
        folder = Path(name)
        baseline = _time_bare_restart(etcd, size, folder, first_port)
        with (
            stand.mesos(folder, size, first_port) as mesos,
            stand.scheduler(mesos, etcd, size, folder, first_port) as admin_port,
        ):
            return *_time_managed_restart(admin_port), baseline


def _time_bare_restart(etcd: Path, size: int, folder: Path, first_port: int) -> float:
    """Kill and restart a member without a scheduler, and return the seconds until it serves."""
    members = stand.start_bare_cluster(etcd, size, folder, first_port)
    _fill("127.0.0.1", members[0].client_port)
    victim = members.pop()
    victim.kill()
    ports = (victim.peer_port, victim.client_port)
    began = time.monotonic()
    # etcd ignores the initial cluster when it has data.
    members.append(
        stand.start_bare_etcd(etcd, folder, victim.name, ports, f"{victim.name}=http://x:1")
    )
    stand.wait_until(functools.partial(_serves, "127.0.0.1", victim.client_port), "bare etcd")
    elapsed = time.monotonic() - began
    for member in members:
        member.kill()
    return elapsed


def _time_managed_restart(admin_port: int) -> tuple[float, float]:
    """Kill a follower's executor, and wait until the member serves again.

    Return the seconds since the kill, and since the start of the new etcd process.
    """
    stand.wait_until(
        lambda: stand.get_json(admin_port, "/stats").get("phase") == "healthy", "the scheduler"
    )
    members = stand.get_json(admin_port, "/stats")["members"]
    _fill(members[0]["host"], members[0]["clientPort"])
    victim = next(member for member in members[1:] if not member["leader"])
    executor = stand.executor_pid(victim["sandbox"])
    killed_at = _now()
    os.kill(executor, signal.SIGKILL)
    serves = functools.partial(_serves, victim["host"], victim["clientPort"])
    stand.wait_until(lambda: not serves(), "the end of the member")
    stand.wait_until(serves, "the member")
    served_at = _now()
    return served_at - killed_at, served_at - _process_start_time(f"--name={victim['name']}")


def _now() -> float:
    return datetime.now(UTC).timestamp()


def _fill(host: str, port: int) -> None:
    """Give etcd data to load at a restart: WRITES values of 1 MiB, spread over 8 keys."""
    connection = http.client.HTTPConnection(host, port, timeout=stand.TIMEOUT_SECONDS)
    for number in range(WRITES):
        key = base64.b64encode(f"key{number % 8}".encode()).decode()
        connection.request("POST", "/v3/kv/put", json.dumps({"key": key, "value": VALUE}))
        response = connection.getresponse()
        if response.status != http.client.OK:
            raise SystemExit(f"bench: a write was refused: {response.read()!r}")
        response.read()
    connection.close()


def _serves(host: str, port: int) -> bool:
    connection = http.client.HTTPConnection(host, port, timeout=1)
    try:
        connection.request("GET", "/health")
        return json.loads(connection.getresponse().read()).get("health") == "true"
    except OSError, http.client.HTTPException, ValueError:
        return False
    finally:
        connection.close()


def _process_start_time(argument: str) -> float:
    """Return the Unix time at which the process with `argument` on its command line started."""
    booted = _now() - time.clock_gettime(time.CLOCK_BOOTTIME)
    for entry in Path("/proc").iterdir():
        try:
            if entry.name.isdigit() and argument in (entry / "cmdline").read_text().split("\0"):
                # After the command's name, index 19 is starttime, in clock ticks since boot.
                ticks = int((entry / "stat").read_text().rpartition(")")[2].split()[19])
                return booted + ticks / os.sysconf("SC_CLK_TCK")
        except OSError:
            continue
    raise SystemExit(f"bench: no process has {argument}")


if __name__ == "__main__":
    main()
