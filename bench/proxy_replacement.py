"""How long clients of the proxy wait while all members are replaced, beside clients that know them.

Two clients put a value every 20 ms by etcdctl, each request with time-outs of 1 s and again until
it is done: one at the proxy's address, one at the members' own, of which it is told after every
change (the floor).  Meanwhile the executors of all first members are killed, one after the other,
each once the cluster is whole again.  The columns are the medians and the longest of the requests.
"""

from __future__ import annotations

import os
import statistics
import subprocess
import tempfile
import threading
import time
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path

import stand

BETWEEN = 0.02


def report(front: str, arguments: Sequence[str]) -> None:
    """Measure and print a table."""
    stand.measure(
        "how long clients of the proxy wait",
        lambda size: f"{front}, {size} members replaced",
        ("via median", "direct", "via longest", "direct"),
        lambda etcd, size, block: _measure(etcd, size, block, front),
        arguments,
    )


def _measure(etcd: Path, size: int, block: int, front: str) -> tuple[float, ...]:
    """Seconds of each column."""
    with tempfile.TemporaryDirectory(prefix="etcd-mesos-bench-") as name:
        folder = Path(name)
        with (
            stand.mesos(folder, size + 1, block) as mesos,
            stand.scheduler(mesos, etcd, size, folder, block) as admin,
            stand.proxy(mesos.master, etcd, folder, block + stand.PROXY, front) as address,
        ):
            _until_whole(admin, set(), size)
            at = [address]
            direct = _endpoints(admin)
            with _client(etcd, at) as via, _client(etcd, direct) as floor:
                time.sleep(2.0)
                gone = set[str]()
                for member in stand.get(admin, "/stats")["members"]:
                    gone.add(member["name"])
                    stand.lose([member])
                    _until_whole(admin, gone, size)
                    direct[:] = _endpoints(admin)
                time.sleep(2.0)
            medians = statistics.median(via), statistics.median(floor)
            return (*medians, max(via), max(floor))


def _endpoints(admin: int) -> list[str]:
    return [m["clientURL"] for m in stand.get(admin, "/stats")["members"]]


def _until_whole(admin: int, gone: set[str], size: int) -> None:
    def whole() -> bool:
        stats = stand.get(admin, "/stats")
        names = {member["name"] for member in stats.get("members", [])}
        return stats.get("phase") == "healthy" and not names & gone and len(names) == size

    stand.until(whole, "the cluster")


@contextmanager
def _client(etcd: Path, endpoints: list[str]) -> Iterator[list[float]]:
    """One that puts until the end of the block, at whatever `endpoints` hold; how long each
    took."""
    taken: list[float] = []
    stopped = threading.Event()

    def put() -> None:
        while not stopped.wait(BETWEEN):
            began = time.monotonic()
            stand.until(lambda: _put(etcd, endpoints), "a request")
            taken.append(time.monotonic() - began)

    stand.until(lambda: _put(etcd, endpoints), "the first request")
    thread = threading.Thread(target=put)
    thread.start()
    try:
        yield taken
    finally:
        stopped.set()
        thread.join()


def _put(etcd: Path, endpoints: list[str]) -> bool:
    done = subprocess.run(
        [
            *(str(etcd.with_name("etcdctl")), f"--endpoints={','.join(endpoints)}"),
            *("--dial-timeout=1s", "--command-timeout=1s", "put", "key", "value"),
        ],
        env={**os.environ, "ETCDCTL_API": "3"},
        capture_output=True,
        check=False,
    )
    return done.returncode == 0
