"""Measures the cost of a hash comparison and a restore drill, and their effect on clients.

    python bench/corruption.py -mebibytes 1024 -seconds 240 ETCD …

Three bare members hold that much data, in values of 8 KiB.  A client of each member writes 30 times
a second; latency counts from the moment at which a write was due.  The clients write for half of
-seconds, then for -seconds with one comparison and one drill, then for another half.  The two
halves are the baseline.  The drill runs on the same machine and disk as the members.
"""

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

from stand import BareMember, block_of_ports, etcd_version, start_bare_cluster

from etcdmesos.adapters.backups.drill import Tools, trial_restore
from etcdmesos.adapters.backups.repository import BackupRepository
from etcdmesos.adapters.backups.targets.directory import DirectoryTarget
from etcdmesos.adapters.etcd.client import cluster_client
from etcdmesos.adapters.etcd.hashing import Hasher, hash_members
from etcdmesos.backups.manifest import Manifest
from etcdmesos.cluster.state.commands import HashMembers
from etcdmesos.etcd.hashes import DataHash, compare

BACKUP_NAME = "20261122T204500Z-0a0b0c0d-g1-e1"
VALUE_BYTES = 8000
VALUES_PER_MEBIBYTE = 128
WRITES_PER_SECOND = 30.0
TIMEOUT_SECONDS = 600.0
Span = tuple[float, float]
Write = tuple[float, float]
"""The time at which a write was due, and the seconds from then until its response."""


def client_url(member: BareMember) -> str:
    return f"http://127.0.0.1:{member.client_port}"


def fill(member: BareMember, mebibytes: int) -> None:
    """Write until the database has reached `mebibytes`."""
    with cluster_client([client_url(member)], TIMEOUT_SECONDS) as client:
        put = client.transactions.put
        number = 0
        while client.status().db_size < mebibytes * 2**20:
            keys = range(number, number + VALUES_PER_MEBIBYTE)
            number += VALUES_PER_MEBIBYTE
            client.transaction([], [put(f"key-{n}", os.urandom(VALUE_BYTES)) for n in keys], [])


def write(port: int, pipe: Connection) -> None:
    """Write at a fixed rate until a message arrives on `pipe`, then send back the timings."""
    connection = http.client.HTTPConnection("127.0.0.1", port)
    writes = []
    due = time.monotonic()
    while not pipe.poll(max(0.0, due - time.monotonic())):
        connection.request("POST", "/v3/kv/put", '{"key": "aw==", "value": "dg=="}')
        connection.getresponse().read()  # a write that times out counts too
        writes.append((due, time.monotonic() - due))
        due += 1 / WRITES_PER_SECOND
    pipe.send(writes)


@contextlib.contextmanager
def clients(members: Sequence[BareMember]) -> Iterator[list[Write]]:
    """Run a writer for each member.  The yielded list gets their timings when the block ends."""
    spawn = multiprocessing.get_context("spawn")
    writes = list[Write]()
    pipes = [spawn.Pipe() for _ in members]
    for member, (_, child_end) in zip(members, pipes, strict=True):
        spawn.Process(target=write, args=(member.client_port, child_end), daemon=True).start()
    yield writes
    for parent_end, child_end in pipes:
        child_end.close()
        parent_end.send(None)
        writes += parent_end.recv()


def compare_hashes(members: Sequence[BareMember]) -> DataHash:
    """Compare the members' data as the scheduler does, and return the hash that they agree on."""
    hashers = {
        member.name: Hasher(client_url(member), TIMEOUT_SECONDS, lambda call: call(""))
        for member in members
    }
    command = HashMembers(cluster_id="", members=(), seconds=TIMEOUT_SECONDS)
    comparison = compare(hash_members(hashers, command).hashes, len(members))
    assert comparison.majority_hash is not None, comparison
    return comparison.majority_hash


def take_backup(etcd: Path, members: Sequence[BareMember], folder: Path) -> Manifest:
    """Save a snapshot in `folder` with etcdctl, and return a manifest for it."""
    agreed = compare_hashes(members)
    file = folder / f"{BACKUP_NAME}.db"
    save = (
        etcd.parent / "etcdctl",
        f"--endpoints={client_url(members[0])}",
        "snapshot",
        "save",
        file,
    )
    subprocess.run(save, check=True, capture_output=True, env={"ETCDCTL_API": "3"})
    with file.open("rb") as content:
        sha256 = hashlib.file_digest(content, "sha256").hexdigest()
    return Manifest(
        name=BACKUP_NAME,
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


def members_cpu(members: Sequence[BareMember]) -> float:
    """Return the CPU seconds (utime plus stime) that the members have used."""
    stats = (Path(f"/proc/{member.process.pid}/stat").read_text().split() for member in members)
    return sum(int(stat[13]) + int(stat[14]) for stat in stats) / os.sysconf("SC_CLK_TCK")


def own_cpu() -> float:
    """Return the CPU seconds of this process and of its children that have exited."""
    usages = map(resource.getrusage, (resource.RUSAGE_SELF, resource.RUSAGE_CHILDREN))
    return sum(usage.ru_utime + usage.ru_stime for usage in usages)


def latencies(writes: Sequence[Write], *spans: Span) -> list[float]:
    """Return the sorted latencies, in milliseconds, of the writes that were due in `spans`."""
    return sorted(1000 * took for due, took in writes if any(a <= due < b for a, b in spans))


def p99(sorted_latencies: Sequence[float]) -> float:
    """Return the 99th percentile, or 0 if there are no latencies."""
    return sorted_latencies[len(sorted_latencies) * 99 // 100] if sorted_latencies else 0.0


def run(etcd: Path, members: Sequence[BareMember], folder: Path, seconds: float) -> None:
    """Measure what two checks for corruption cost while clients write, and print the results.

    The checks are a comparison of the members' hashes, and a drill (a trial restore of a backup).
    Both run in one period of `seconds`.  Half a period before and after it gives the baseline.
    """
    manifest = take_backup(etcd, members, folder)
    repository = BackupRepository(DirectoryTarget(folder), "bench", time.time)  # noqa: TID251
    repository.verify_and_commit(manifest, seconds=TIMEOUT_SECONDS)
    tool = next(path for name in ("etcdutl", "etcdctl") if (path := etcd.parent / name).exists())
    os.sync()
    with clients(members) as writes:
        time.sleep(seconds / 10)  # the clients start
        began = time.monotonic()
        time.sleep(seconds / 2)
        compared_at = time.monotonic()
        cpu = members_cpu(members)
        compare_hashes(members)
        comparison = (compared_at, time.monotonic())
        hash_cpu = members_cpu(members) - cpu
        time.sleep(seconds / 4)
        drilled_at = time.monotonic()
        cpu = own_cpu()
        tools = Tools(etcd=etcd, restorer=tool, folder=folder)
        drill_result = trial_restore(
            repository, manifest, tools, threading.Event(), TIMEOUT_SECONDS
        )
        drill = (drilled_at, time.monotonic())
        drill_cpu = own_cpu() - cpu
        assert drill_result.hash_compared
        time.sleep(max(0.0, compared_at + seconds - time.monotonic()))
        quiet_at = time.monotonic()
        time.sleep(seconds / 2)
        quiet = ((began, compared_at), (quiet_at, time.monotonic()))
    print(f"{manifest.size >> 20} MiB, {etcd_version(etcd)}")
    for name, span, used in (("comparison", comparison, hash_cpu), ("drill", drill, drill_cpu)):
        slowest = max(latencies(writes, span), default=0.0)
        print(
            f"{name}: {span[1] - span[0]:.1f} s, {used:.1f} CPU-s, slowest write {slowest:.0f} ms"
        )
    print(f"the drill until etcd served: {drill_result.seconds:.1f} s")
    busy_p99 = p99(latencies(writes, (compared_at, quiet_at)))
    quiet_p99 = p99(latencies(writes, *quiet))
    print(
        f"p99 with both: {busy_p99:.1f} ms, without: {quiet_p99:.1f} ms, "
        f"ratio {busy_p99 / quiet_p99:.2f}"
    )


def main() -> None:
    """Print the measurements for each etcd on the command line."""
    parser = argparse.ArgumentParser(description=(__doc__ or "").partition("\n")[0])
    parser.add_argument("-mebibytes", type=int, default=1024)
    parser.add_argument("-seconds", type=float, default=240.0)
    parser.add_argument("etcd", nargs="+", type=Path)
    options = parser.parse_args()
    for etcd in options.etcd:
        with tempfile.TemporaryDirectory() as name, block_of_ports() as first_port:
            members = start_bare_cluster(etcd.resolve(), 3, Path(name), first_port)
            try:
                fill(members[0], options.mebibytes)
                run(etcd.resolve(), members, Path(name), options.seconds)
            finally:
                for member in members:
                    member.kill()


if __name__ == "__main__":
    main()
