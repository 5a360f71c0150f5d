"""What the change log costs clients, and how long a restore with it takes.

    python bench/change_log.py [-only writes|restore] [-runs 3] ETCD …

Writes: 16 clients put values of 256 bytes into three members as fast as they can, for -seconds.
Each run uses a new cluster with the change log, and one with `-change-log-interval=0` as the floor.
Both have a backup in a folder.  A run counts only if its last write reaches the log.

Restore: a folder holds etcd's snapshot of -mebibytes, in values of 1 KiB, and a log of -revisions.
Each revision changes one key: 8 of 10 put 256 bytes, one does so with a lease, and one deletes.
Ours finds the end of the log, fetches snapshot and segments, writes the new snapshot, and runs
`etcdutl snapshot restore` on it.  The floor is that last step alone.  Memory is the peak RSS of the
process that does the other steps.  Then all of this is repeated at ten times the size.
"""

from __future__ import annotations

import argparse
import hashlib
import itertools
import multiprocessing
import os
import statistics
import subprocess
import tempfile
import time
from collections.abc import Iterator, Sequence
from concurrent.futures import ProcessPoolExecutor, ThreadPoolExecutor
from pathlib import Path

import stand

from etcdmesos.adapters.backups.rebuild import rebuild
from etcdmesos.adapters.backups.repository import BackupRepository
from etcdmesos.adapters.backups.targets.directory import DirectoryTarget
from etcdmesos.adapters.etcd.gateway import Gateway
from etcdmesos.adapters.etcd.snapshot import LiveSnapshot
from etcdmesos.adapters.etcd_files.protobuf import Message, encoded
from etcdmesos.adapters.etcd_files.rewrite import facts_of
from etcdmesos.backups.changes import SEGMENT_SUFFIX, Change, Extent, Revision, Segment
from etcdmesos.backups.manifest import MANIFEST_SUFFIX, SNAPSHOT_SUFFIX, Manifest
from etcdmesos.backups.plan import Request, plan_restore
from etcdmesos.backups.repository import RepositoryView
from etcdmesos.change_log.model import SEGMENT_BYTES

NAME, CLUSTER_ID, TAKEN_AT = "20261122T204500Z-0a0b0c0d-g1-e1", "00000000000000c1", 1795380300.0
CLIENTS, MEMBERS = 16, 3
PUT_BYTES, SNAPSHOT_VALUE_BYTES = 256, 1024
PER_TRANSACTION = 128
LIMIT = 600.0


def channel_to(address: str):
    """A gRPC channel.  The process whose memory is measured does not import grpc."""
    import grpc

    return grpc.insecure_channel(address, (("grpc.enable_http_proxy", 0),))


# Writes


def write_until(address: str, client: int, end: float) -> tuple[int, int]:
    """How many puts were acknowledged, and the revision of the last one."""
    with channel_to(address) as channel:
        put, value = channel.unary_unary("/etcdserverpb.KV/Put"), os.urandom(PUT_BYTES)
        requests = [encoded({1: b"/%d/%d" % (client, n), 2: value}) for n in range(100)]
        for count, request in enumerate(itertools.cycle(requests), 1):
            answer = put(request, LIMIT)
            if time.monotonic() > end:
                return count, Message(answer).parts(1)[0].number(3)
    raise AssertionError


def write(addresses: Sequence[str], seconds: float) -> tuple[int, int]:
    """The same for all clients together."""
    end = time.monotonic() + seconds
    with ThreadPoolExecutor(CLIENTS) as pool:
        started = [
            pool.submit(write_until, addresses[n % len(addresses)], n, end) for n in range(CLIENTS)
        ]
    counts, revisions = zip(*(one.result() for one in started), strict=True)
    return sum(counts), max(revisions)


def logged(target: Path) -> int:
    """The last revision in any segment."""
    extents = (Extent.from_file_name(path.name) for path in target.rglob(f"*{SEGMENT_SUFFIX}"))
    return max((extent.last for extent in extents if extent), default=0)


def throughput(etcd: Path, seconds: float, *, with_log: bool) -> tuple[float, float]:
    """Writes per second, and the share of a core that the scheduler used."""
    with tempfile.TemporaryDirectory() as name, stand.block_of_ports() as block:
        folder, target = Path(name), Path(name) / "backups"
        target.mkdir()
        flags = [f"-backup-url=file://{target}", "-backup-drill-interval=0"]
        flags += [] if with_log else ["-change-log-interval=0"]
        with (
            stand.mesos(folder, MEMBERS, block) as mesos,
            stand.scheduler(mesos, etcd, MEMBERS, folder, block, *flags) as admin,
        ):
            stand.until(lambda: stand.get(admin, "/stats").get("phase") == "healthy", "the cluster")
            members = stand.get(admin, "/stats")["members"]
            addresses = [f"{one['host']}:{one['clientPort']}" for one in members]
            _, warm = write(addresses, seconds / 20)
            stand.until(lambda: any(target.rglob(f"*{MANIFEST_SUFFIX}")), "the first backup", 0.1)
            stand.until(lambda: not with_log or logged(target) >= warm, "the change log", 0.1)
            cpu = stand.cpu_of_scheduler(admin)
            count, last = write(addresses, seconds)
            cpu = stand.cpu_of_scheduler(admin) - cpu
            stand.until(lambda: not with_log or logged(target) >= last, "the log's end", 0.1)
            if len(list(target.rglob(f"*{MANIFEST_SUFFIX}"))) > 1:
                print("the scheduler took another backup during this run")
            return count / seconds, cpu / seconds


def measure_writes(etcd: Path, seconds: float, runs: int) -> None:
    """Print the table.  The order within a run alternates, as machines drift."""
    rows = []
    for run in range(runs):
        order = (True, False) if run % 2 else (False, True)
        found = {with_log: throughput(etcd, seconds, with_log=with_log) for with_log in order}
        rows.append((found[True][1], found[False][1], found[True][0], found[False][0]))
    title = f"Cores that the scheduler used, and writes per second, {stand.version(etcd)}"
    stand.print_table(title, ("cores, log", "cores, none", "with log", "without"), rows, "")


# Restore


def repository_in(folder: Path) -> BackupRepository:
    """The backups in that folder."""
    return BackupRepository(DirectoryTarget(folder), "bench", time.time)  # noqa: TID251


def save_snapshot(etcd: Path, path: Path, mebibytes: int) -> None:
    """Fill a bare member to that size, and save its snapshot."""
    with tempfile.TemporaryDirectory() as name, stand.block_of_ports() as block:
        [member] = stand.start_bare_cluster(etcd, 1, Path(name), block)
        address, numbers = f"127.0.0.1:{member.client}", itertools.count()
        try:
            with channel_to(address) as channel:
                transaction = channel.unary_unary("/etcdserverpb.KV/Txn")
                while Gateway(f"http://{address}", LIMIT).status().db_size < mebibytes * 2**20:
                    puts = (
                        encoded({1: b"/keys/%09d" % n, 2: os.urandom(SNAPSHOT_VALUE_BYTES)})
                        for n in itertools.islice(numbers, PER_TRANSACTION)
                    )
                    transaction(b"".join(encoded({2: encoded({2: put})}) for put in puts), LIMIT)
            with LiveSnapshot(f"http://{address}", idle_seconds=LIMIT, seconds=LIMIT) as snapshot:
                with path.open("wb") as file:
                    file.writelines(snapshot)
        finally:
            member.kill()


def revisions_after(revision: int, count: int) -> Iterator[Revision]:
    """What a watch would send.  A delete removes the key that the revision before it has put."""
    for n in range(1, count + 1):
        number, lease = revision + n, 1 + n // 1000 if n % 10 == 5 else 0
        if n % 10:
            put = {1: b"/log/%09d" % n, 2: number, 3: number, 4: 1, 5: os.urandom(PUT_BYTES)}
            change = Change(False, encoded(put | ({6: lease} if lease else {})))
        else:
            change = Change(True, encoded({1: b"/log/%09d" % (n - 1)}))
        yield Revision(number, TAKEN_AT + n / 1000, (change,), ((lease, 600),) if lease else ())


def back_up(etcd: Path, folder: Path, mebibytes: int, count: int) -> int:
    """Store a backup and its log, in segments of the largest size.  Returns the last revision."""
    path, repository = folder / f"{NAME}{SNAPSHOT_SUFFIX}", repository_in(folder)
    save_snapshot(etcd, path, mebibytes)
    facts = facts_of(path)
    with path.open("rb") as file:
        sha256 = hashlib.file_digest(file, "sha256").hexdigest()
    manifest = Manifest(
        name=NAME,
        cluster="bench",
        cluster_id=CLUSTER_ID,
        generation=1,
        member="m0",
        taken_at=TAKEN_AT,
        revision=facts.revision,
        term=0,
        etcd_version="",
        size=path.stat().st_size,
        sha256=sha256,
        tool="bench",
    )
    repository.verify_and_commit(manifest, seconds=LIMIT)
    revisions, after, since = revisions_after(facts.revision, count), facts.revision, TAKEN_AT
    per_segment = SEGMENT_BYTES // next(revisions_after(facts.revision, 1)).size
    while some := tuple(itertools.islice(revisions, per_segment)):
        extent = Extent(after=after, last=some[-1].number, since=since, until=round(some[-1].at, 3))
        users = ((TAKEN_AT, facts.users),)
        segment = Segment(cluster_id=CLUSTER_ID, extent=extent, revisions=some, users=users)
        repository.log.write(NAME, segment)
        after, since = extent.last, extent.until
    return after


def fetch_only(folder: Path, path: Path) -> float:
    """The seconds for fetching the snapshot."""
    repository, began = repository_in(folder), time.monotonic()
    repository.fetch(repository.catalogue().backups[0], path, seconds=LIMIT)
    return time.monotonic() - began


def rebuild_latest(folder: Path, path: Path, last: int) -> tuple[float, float, float]:
    """As the scheduler does it.  Returns seconds, CPU seconds, and the peak memory in MiB."""
    repository, began, cpu = repository_in(folder), time.monotonic(), time.process_time()
    plan = plan_restore(RepositoryView(repository.catalogue(), repository.log), Request())
    made = rebuild(repository, plan, path, seconds=LIMIT)
    took, cpu = time.monotonic() - began, time.process_time() - cpu
    assert made.revision == last, made
    peak = Path("/proc/self/status").read_text().partition("VmHWM:")[2].split()[0]
    return took, cpu, int(peak) / 1024


def restore_once(etcd: Path, folder: Path, last: int) -> tuple[float, ...]:
    """One row.  Each step begins with nothing left to write to disk."""
    tool = next(path for name in ("etcdutl", "etcdctl") if (path := etcd.parent / name).exists())
    with tempfile.TemporaryDirectory() as name:
        path = Path(name) / "restored.db"
        os.sync()
        fetch = fetch_only(folder, path)
        path.unlink()
        os.sync()
        with ProcessPoolExecutor(1, multiprocessing.get_context("spawn")) as process:
            took, cpu, memory = process.submit(rebuild_latest, folder, path, last).result()
        os.sync()
        command, began = (tool, "snapshot", "restore", path, "--data-dir=data"), time.monotonic()
        subprocess.run(command, check=True, capture_output=True, cwd=name, env={"ETCDCTL_API": "3"})
        floor = time.monotonic() - began
    return memory, cpu, fetch, took - fetch, took + floor, floor


def measure_restores(etcd: Path, mebibytes: int, revisions: int, runs: int) -> None:
    """Print a table for each size, and how time and memory grow."""
    medians = []
    for size, count in ((mebibytes, revisions), (10 * mebibytes, 10 * revisions)):
        with tempfile.TemporaryDirectory() as name:
            last = back_up(etcd, Path(name), size, count)
            rows = [restore_once(etcd, Path(name), last) for _ in range(runs)]
        title = f"A restore of {size} MiB and {count} revisions, {stand.version(etcd)}"
        columns = ("MiB", "our CPU s", "fetch s", "rebuild s", "ours s", "etcdutl s")
        stand.print_table(title, columns, rows, "")
        medians.append([statistics.median(column) for column in zip(*rows, strict=True)])
    memory, *_, ours, floor = (large / small for small, large in zip(*medians, strict=True))
    print(f"At ten times the size: time {ours:.2f}, memory {memory:.2f}; the floor {floor:.2f}")


def main() -> None:
    """The tables for each etcd named."""
    parser = argparse.ArgumentParser(description=(__doc__ or "").partition("\n")[0])
    parser.add_argument("-only", choices=("writes", "restore"))
    parser.add_argument("-seconds", type=float, default=20.0)
    parser.add_argument("-mebibytes", type=int, default=100)
    parser.add_argument("-revisions", type=int, default=100_000)
    parser.add_argument("-runs", type=int, default=3)
    parser.add_argument("etcd", nargs="+", type=Path)
    options = parser.parse_args()
    for etcd in map(Path.resolve, options.etcd):
        if options.only != "restore":
            measure_writes(etcd, options.seconds, options.runs)
        if options.only != "writes":
            measure_restores(etcd, options.mebibytes, options.revisions, options.runs)


if __name__ == "__main__":
    main()
