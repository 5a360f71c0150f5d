"""What a comparison of the members' data and a restore drill cost, and what clients notice.

    python bench/corruption.py -mebibytes 1024 -seconds 240 ETCD …

Three bare members hold that much data, in values of 8 KiB.  A client of each member writes 30 times
a second; latency counts from the moment at which a write was due.  The clients write for half of
-seconds, then for -seconds with one comparison and one drill, then for another half.  The floor is
the two halves.  The drill runs on the same machine and disk as the members.
"""

from __future__ import annotations

import argparse
import contextlib
import hashlib
import http.client
import multiprocessing
import os
import resource
import subprocess
import tempfile
import threading
import time
from collections.abc import Iterator, Sequence
from multiprocessing.connection import Connection
from pathlib import Path

from stand import BareMember, block_of_ports, start_bare_cluster, version

from etcdmesos.adapters.backups.drill import Tools, rehearse
from etcdmesos.adapters.backups.repository import BackupRepository
from etcdmesos.adapters.backups.targets.directory import DirectoryTarget
from etcdmesos.adapters.etcd.client import cluster_client
from etcdmesos.adapters.etcd.hashing import Hasher, hash_members
from etcdmesos.backups.manifest import Manifest
from etcdmesos.etcd.hashes import DataHash, compare

NAME = "20261122T204500Z-0a0b0c0d-g1-e1"
VALUE_BYTES, PER_MEBIBYTE = 8000, 128
RATE = 30.0
LIMIT = 600.0
Span = tuple[float, float]
Write = tuple[float, float]
"""When it was due, and how many seconds later it was acknowledged."""


def url_of(member: BareMember) -> str:
    """Where it serves clients."""
    return f"http://127.0.0.1:{member.client}"


def fill(member: BareMember, mebibytes: int) -> None:
    """Write until the database has that size."""
    with cluster_client([url_of(member)], LIMIT) as client:
        put, number = client.transactions.put, 0
        while client.status().db_size < mebibytes * 2**20:
            keys = range(number, number := number + PER_MEBIBYTE)
            client.transaction([], [put(f"key-{n}", os.urandom(VALUE_BYTES)) for n in keys], [])


def write(port: int, pipe: Connection) -> None:
    """Write steadily until `pipe` says stop; then send all writes."""
    connection, writes = http.client.HTTPConnection("127.0.0.1", port), []
    due = time.monotonic()
    while not pipe.poll(max(0.0, due - time.monotonic())):
        connection.request("POST", "/v3/kv/put", '{"key": "aw==", "value": "dg=="}')
        connection.getresponse().read()  # one that times out counts with its time
        writes.append((due, time.monotonic() - due))
        due += 1 / RATE
    pipe.send(writes)


@contextlib.contextmanager
def clients(members: Sequence[BareMember]) -> Iterator[list[Write]]:
    """A list that has all their writes afterwards."""
    spawn, writes = multiprocessing.get_context("spawn"), list[Write]()
    pipes = [spawn.Pipe() for _ in members]
    for member, (_, theirs) in zip(members, pipes, strict=True):
        spawn.Process(target=write, args=(member.client, theirs), daemon=True).start()
    yield writes
    for ours, theirs in pipes:
        theirs.close()
        ours.send(None)
        writes += ours.recv()


def compared(members: Sequence[BareMember]) -> DataHash:
    """As the scheduler does it."""
    hashers = {one.name: Hasher(url_of(one), LIMIT, lambda call: call("")) for one in members}
    found = compare(hash_members(hashers, LIMIT)[0], len(members))
    assert found.agreed is not None, found
    return found.agreed


def backed_up(etcd: Path, members: Sequence[BareMember], folder: Path) -> Manifest:
    """A backup in `folder`."""
    agreed, file = compared(members), folder / f"{NAME}.db"
    save = (etcd.parent / "etcdctl", f"--endpoints={url_of(members[0])}", "snapshot", "save", file)
    subprocess.run(save, check=True, capture_output=True, env={"ETCDCTL_API": "3"})
    with file.open("rb") as content:
        sha256 = hashlib.file_digest(content, "sha256").hexdigest()
    return Manifest(
        name=NAME,
        cluster="bench",
        cluster_id="",
        generation=1,
        member=members[0].name,
        taken_at=0.0,
        revision=agreed.revision,
        term=0,
        etcd_version="",
        size=file.stat().st_size,
        sha256=sha256,
        tool="bench",
        data_hash=agreed,
    )


def cpu_of(members: Sequence[BareMember]) -> float:
    """The CPU seconds that the members have used."""
    stats = (Path(f"/proc/{one.process.pid}/stat").read_text().split() for one in members)
    return sum(int(one[13]) + int(one[14]) for one in stats) / os.sysconf("SC_CLK_TCK")


def own_cpu() -> float:
    """The CPU seconds of this process and of its children that have ended."""
    used = map(resource.getrusage, (resource.RUSAGE_SELF, resource.RUSAGE_CHILDREN))
    return sum(one.ru_utime + one.ru_stime for one in used)


def latencies(writes: Sequence[Write], *spans: Span) -> list[float]:
    """In milliseconds and sorted, of the writes that were due in `spans`."""
    return sorted(1000 * took for due, took in writes if any(a <= due < b for a, b in spans))


def p99(sorted_latencies: Sequence[float]) -> float:
    """0 if there are none."""
    return sorted_latencies[len(sorted_latencies) * 99 // 100] if sorted_latencies else 0.0


def run(etcd: Path, members: Sequence[BareMember], folder: Path, seconds: float) -> None:
    """Measure, and print the figures."""
    manifest = backed_up(etcd, members, folder)
    repository = BackupRepository(DirectoryTarget(folder), "bench", time.time)  # noqa: TID251
    tool = next(path for name in ("etcdutl", "etcdctl") if (path := etcd.parent / name).exists())
    os.sync()
    with clients(members) as writes:
        time.sleep(seconds / 10)  # the clients start
        began = time.monotonic()
        time.sleep(seconds / 2)
        compared_at, cpu = time.monotonic(), cpu_of(members)
        compared(members)
        comparison, hash_cpu = (compared_at, time.monotonic()), cpu_of(members) - cpu
        time.sleep(seconds / 4)
        drilled_at, cpu = time.monotonic(), own_cpu()
        tools = Tools(etcd=etcd, restorer=tool, folder=folder)
        found = rehearse(repository, manifest, tools, threading.Event(), LIMIT)
        drill, drill_cpu = (drilled_at, time.monotonic()), own_cpu() - cpu
        assert found.hash_compared
        time.sleep(max(0.0, compared_at + seconds - time.monotonic()))
        quiet_at = time.monotonic()
        time.sleep(seconds / 2)
        quiet = ((began, compared_at), (quiet_at, time.monotonic()))
    print(f"{manifest.size >> 20} MiB, {version(etcd)}")
    for name, span, used in (("comparison", comparison, hash_cpu), ("drill", drill, drill_cpu)):
        slowest = max(latencies(writes, span), default=0.0)
        print(
            f"{name}: {span[1] - span[0]:.1f} s, {used:.1f} CPU-s, slowest write {slowest:.0f} ms"
        )
    print(f"the drill until etcd served: {found.seconds:.1f} s")
    ours, floor = p99(latencies(writes, (compared_at, quiet_at))), p99(latencies(writes, *quiet))
    print(f"p99 with both: {ours:.1f} ms, without: {floor:.1f} ms, ratio {ours / floor:.2f}")


def main() -> None:
    """The figures for each etcd named."""
    parser = argparse.ArgumentParser(description=(__doc__ or "").partition("\n")[0])
    parser.add_argument("-mebibytes", type=int, default=1024)
    parser.add_argument("-seconds", type=float, default=240.0)
    parser.add_argument("etcd", nargs="+", type=Path)
    options = parser.parse_args()
    for etcd in options.etcd:
        with tempfile.TemporaryDirectory() as name, block_of_ports() as block:
            members = start_bare_cluster(etcd.resolve(), 3, Path(name), block)
            try:
                fill(members[0], options.mebibytes)
                run(etcd.resolve(), members, Path(name), options.seconds)
            finally:
                for member in members:
                    member.kill()


if __name__ == "__main__":
    main()
