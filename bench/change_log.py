"""Measures how much the change log slows clients down, and how long a restore with it takes.

    python bench/change_log.py [-only writes|restore] [-runs 3] ETCD …

Writes: 16 clients put values of 256 bytes into three members as fast as they can, for -seconds.
Each run uses a new cluster with the change log, and a baseline with `-change-log-interval=0`.
Both have a backup in a folder.  A run counts only if its last write reaches the log.

Restore: a folder holds etcd's snapshot of -mebibytes, in values of 1 KiB, and a log of -revisions.
Each revision changes one key: 8 of 10 put 256 bytes, one does so with a lease, and one deletes.
"ours" finds the end of the log, fetches snapshot and segments, writes the new snapshot, and runs
`etcdutl snapshot restore` on it.  The baseline ("floor") is that last step alone.  Memory is the
peak RSS of the process that does the other steps.  All of this is repeated at ten times the size.
"""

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
from etcdmesos.adapters.etcd_files.protobuf import Message, encode_message
from etcdmesos.adapters.etcd_files.rewrite import read_snapshot_facts
from etcdmesos.backups.changes import SEGMENT_SUFFIX, Change, Extent, Revision, Segment
from etcdmesos.backups.manifest import MANIFEST_SUFFIX, SNAPSHOT_SUFFIX, Manifest
from etcdmesos.backups.plan import Request, plan_restore
from etcdmesos.backups.repository import RepositoryView
from etcdmesos.change_log.model import SEGMENT_BYTES

BACKUP_NAME = "20261122T204500Z-0a0b0c0d-g1-e1"
CLUSTER_ID = "00000000000000c1"
TAKEN_AT = 1795380300.0
CLIENTS = 16
MEMBERS = 3
PUT_BYTES = 256
SNAPSHOT_VALUE_BYTES = 1024
PUTS_PER_TRANSACTION = 128
TIMEOUT_SECONDS = 600.0


def channel_to(address: str):
    """Open a gRPC channel."""
    # Imported here, so that the process whose memory is measured does not load grpc.
    import grpc

    return grpc.insecure_channel(address, (("grpc.enable_http_proxy", 0),))


# Writes


def write_until(address: str, client: int, end: float) -> tuple[int, int]:
    """Write until the time `end`, and return the number of puts and the last revision."""
    with channel_to(address) as channel:
        put = channel.unary_unary("/etcdserverpb.KV/Put")
        value = os.urandom(PUT_BYTES)
        requests = [encode_message({1: b"/%d/%d" % (client, n), 2: value}) for n in range(100)]
        for count, request in enumerate(itertools.cycle(requests), 1):
            response = put(request, TIMEOUT_SECONDS)
            if time.monotonic() > end:
                # The field numbers select header.revision of the PutResponse.
                return count, Message(response).get_messages(1)[0].get_int(3)
    raise AssertionError


def write_concurrently(addresses: Sequence[str], seconds: float) -> tuple[int, int]:
    """Run all clients for `seconds`, and return the number of puts and the highest revision."""
    end = time.monotonic() + seconds
    with ThreadPoolExecutor(CLIENTS) as pool:
        futures = [
            pool.submit(write_until, addresses[n % len(addresses)], n, end) for n in range(CLIENTS)
        ]
    counts, revisions = zip(*(future.result() for future in futures), strict=True)
    return sum(counts), max(revisions)


def last_logged_revision(target: Path) -> int:
    """Return the highest revision in the change log files below `target`, or 0."""
    extents = (Extent.from_file_name(path.name) for path in target.rglob(f"*{SEGMENT_SUFFIX}"))
    return max((extent.last for extent in extents if extent), default=0)


def throughput(etcd: Path, seconds: float, *, with_log: bool) -> tuple[float, float]:
    """Measure a new cluster's writes per second, and the share of a core that its scheduler
    uses."""
    with tempfile.TemporaryDirectory() as name, stand.block_of_ports() as first_port:
        folder, target = Path(name), Path(name) / "backups"
        target.mkdir()
        flags = [f"-backup-url=file://{target}", "-backup-drill-interval=0"]
        flags += [] if with_log else ["-change-log-interval=0"]
        with (
            stand.mesos(folder, MEMBERS, first_port) as mesos,
            stand.scheduler(mesos, etcd, MEMBERS, folder, first_port, *flags) as admin_port,
        ):
            stand.wait_until(
                lambda: stand.get_json(admin_port, "/stats").get("phase") == "healthy",
                "the cluster",
            )
            members = stand.get_json(admin_port, "/stats")["members"]
            addresses = [f"{member['host']}:{member['clientPort']}" for member in members]
            _, warm_up_revision = write_concurrently(addresses, seconds / 20)
            stand.wait_until(
                lambda: any(target.rglob(f"*{MANIFEST_SUFFIX}")), "the first backup", 0.1
            )
            stand.wait_until(
                lambda: not with_log or last_logged_revision(target) >= warm_up_revision,
                "the change log",
                0.1,
            )
            cpu = stand.scheduler_cpu_seconds(admin_port)
            count, last = write_concurrently(addresses, seconds)
            cpu = stand.scheduler_cpu_seconds(admin_port) - cpu
            stand.wait_until(
                lambda: not with_log or last_logged_revision(target) >= last, "the log's end", 0.1
            )
            if len(list(target.rglob(f"*{MANIFEST_SUFFIX}"))) > 1:
                print("the scheduler took another backup during this run")
            return count / seconds, cpu / seconds


def measure_writes(etcd: Path, seconds: float, runs: int) -> None:
    """Print the write throughput with and without the change log."""
    rows = []
    for run in range(runs):
        # Alternate the order, because a machine's speed drifts.
        order = (True, False) if run % 2 else (False, True)
        results = {with_log: throughput(etcd, seconds, with_log=with_log) for with_log in order}
        rate_with_log, cores_with_log = results[True]
        rate_without, cores_without = results[False]
        rows.append((cores_with_log, cores_without, rate_with_log, rate_without))
    title = f"Cores that the scheduler used, and writes per second, {stand.etcd_version(etcd)}"
    stand.print_table(title, ("cores, log", "cores, none", "with log", "without"), rows, "")


# Restore


def repository_in(folder: Path) -> BackupRepository:
    return BackupRepository(DirectoryTarget(folder), "bench", time.time)  # noqa: TID251


def save_snapshot(etcd: Path, path: Path, mebibytes: int) -> None:
    """Start a standalone etcd, fill it to `mebibytes`, and save its snapshot to `path`."""
    with tempfile.TemporaryDirectory() as name, stand.block_of_ports() as first_port:
        [member] = stand.start_bare_cluster(etcd, 1, Path(name), first_port)
        address = f"127.0.0.1:{member.client_port}"
        numbers = itertools.count()
        try:
            with channel_to(address) as channel:
                transaction = channel.unary_unary("/etcdserverpb.KV/Txn")
                while (
                    Gateway(f"http://{address}", TIMEOUT_SECONDS).status().db_size
                    < mebibytes * 2**20
                ):
                    # Protobuf fields: a put has key (1) and value (2).  It is the request_put (2)
                    # of an operation in the transaction's success list (2).
                    puts = (
                        encode_message({1: b"/keys/%09d" % n, 2: os.urandom(SNAPSHOT_VALUE_BYTES)})
                        for n in itertools.islice(numbers, PUTS_PER_TRANSACTION)
                    )
                    transaction(
                        b"".join(encode_message({2: encode_message({2: put})}) for put in puts),
                        TIMEOUT_SECONDS,
                    )
            with LiveSnapshot(
                f"http://{address}", idle_seconds=TIMEOUT_SECONDS, seconds=TIMEOUT_SECONDS
            ) as snapshot:
                with path.open("wb") as file:
                    file.writelines(snapshot)
        finally:
            member.kill()


def revisions_after(revision: int, count: int) -> Iterator[Revision]:
    """Generate `count` revisions as a watch would send them.

    One in ten deletes the key that the previous revision has put, and one in ten has a lease.
    """
    for n in range(1, count + 1):
        number = revision + n
        lease = 1 + n // 1000 if n % 10 == 5 else 0
        if n % 10:
            # The fields of KeyValue: key, create_revision, mod_revision, version, value, lease.
            put = {1: b"/log/%09d" % n, 2: number, 3: number, 4: 1, 5: os.urandom(PUT_BYTES)}
            change = Change(False, encode_message(put | ({6: lease} if lease else {})))
        else:
            change = Change(True, encode_message({1: b"/log/%09d" % (n - 1)}))
        yield Revision(number, TAKEN_AT + n / 1000, (change,), ((lease, 600),) if lease else ())


def back_up(etcd: Path, folder: Path, mebibytes: int, count: int) -> int:
    """Store a backup and a change log of `count` revisions, and return the last revision.

    The log's files (segments) have the largest allowed size.
    """
    path = folder / f"{BACKUP_NAME}{SNAPSHOT_SUFFIX}"
    repository = repository_in(folder)
    save_snapshot(etcd, path, mebibytes)
    snapshot_info = read_snapshot_facts(path)
    with path.open("rb") as file:
        sha256 = hashlib.file_digest(file, "sha256").hexdigest()
    manifest = Manifest(
        name=BACKUP_NAME,
        cluster="bench",
        cluster_id=CLUSTER_ID,
        generation=1,
        member="m0",
        taken_at=TAKEN_AT,
        revision=snapshot_info.revision,
        term=0,
        etcd_version="",
        size=path.stat().st_size,
        sha256=sha256,
        tool="bench",
    )
    repository.verify_and_commit(manifest, seconds=TIMEOUT_SECONDS)
    revisions = revisions_after(snapshot_info.revision, count)
    last_revision, last_time = snapshot_info.revision, TAKEN_AT
    per_segment = SEGMENT_BYTES // next(revisions_after(snapshot_info.revision, 1)).size
    while batch := tuple(itertools.islice(revisions, per_segment)):
        # A segment's file name has its times only to the millisecond.
        extent = Extent(
            after=last_revision,
            last=batch[-1].number,
            since=last_time,
            until=round(batch[-1].at, 3),
        )
        users_history = ((TAKEN_AT, snapshot_info.users),)  # etcd's users never change
        segment = Segment(
            cluster_id=CLUSTER_ID, extent=extent, revisions=batch, users=users_history
        )
        repository.log.write(BACKUP_NAME, segment)
        last_revision, last_time = extent.last, extent.until
    return last_revision


def time_fetch(folder: Path, path: Path) -> float:
    """Fetch the snapshot to `path`, and return how many seconds that took."""
    repository = repository_in(folder)
    began = time.monotonic()
    repository.fetch(repository.catalogue().backups[0], path, seconds=TIMEOUT_SECONDS)
    return time.monotonic() - began


def rebuild_latest(folder: Path, path: Path, last: int) -> tuple[float, float, float]:
    """Rebuild the snapshot of the latest revision, as the scheduler does.

    Return the seconds, the CPU seconds, and the peak memory in MiB.
    """
    repository = repository_in(folder)
    began, cpu = time.monotonic(), time.process_time()
    plan = plan_restore(RepositoryView(repository.catalogue(), repository.log), Request())
    rebuilt = rebuild(repository, plan, path, seconds=TIMEOUT_SECONDS)
    elapsed, cpu = time.monotonic() - began, time.process_time() - cpu
    assert rebuilt.revision == last, rebuilt
    peak = Path("/proc/self/status").read_text().partition("VmHWM:")[2].split()[0]
    return elapsed, cpu, int(peak) / 1024


def restore_once(etcd: Path, folder: Path, last: int) -> tuple[float, ...]:
    """Measure one restore up to the log's `last` revision, and return a row of the table.

    The fetch is first timed alone, because `rebuild_latest` includes one.  Dirty pages are flushed
    before each step.
    """
    tool = next(path for name in ("etcdutl", "etcdctl") if (path := etcd.parent / name).exists())
    with tempfile.TemporaryDirectory() as name:
        path = Path(name) / "restored.db"
        os.sync()
        fetch_seconds = time_fetch(folder, path)
        path.unlink()
        os.sync()
        with ProcessPoolExecutor(1, multiprocessing.get_context("spawn")) as process:
            elapsed, cpu_seconds, peak_mib = process.submit(
                rebuild_latest, folder, path, last
            ).result()
        os.sync()
        command = (tool, "snapshot", "restore", path, "--data-dir=data")
        began = time.monotonic()
        subprocess.run(command, check=True, capture_output=True, cwd=name, env={"ETCDCTL_API": "3"})
        etcdutl_seconds = time.monotonic() - began
    rebuild_seconds = elapsed - fetch_seconds
    total_seconds = elapsed + etcdutl_seconds
    return peak_mib, cpu_seconds, fetch_seconds, rebuild_seconds, total_seconds, etcdutl_seconds


def measure_restores(etcd: Path, mebibytes: int, revisions: int, runs: int) -> None:
    """Print a table of restores at this size and at ten times that, then the growth factors.

    The column "ours s" is the duration of the whole restore.  Its last step, "etcdutl s", is the
    baseline ("floor").  "MiB" and "our CPU s" are the peak memory and CPU time of the other steps.
    """
    medians = []
    for size, count in ((mebibytes, revisions), (10 * mebibytes, 10 * revisions)):
        with tempfile.TemporaryDirectory() as name:
            last = back_up(etcd, Path(name), size, count)
            rows = [restore_once(etcd, Path(name), last) for _ in range(runs)]
        title = f"A restore of {size} MiB and {count} revisions, {stand.etcd_version(etcd)}"
        columns = ("MiB", "our CPU s", "fetch s", "rebuild s", "ours s", "etcdutl s")
        stand.print_table(title, columns, rows, "")
        medians.append([statistics.median(column) for column in zip(*rows, strict=True)])
    factors = (large / small for small, large in zip(*medians, strict=True))
    growth = dict(zip(columns, factors, strict=True))
    memory, seconds, baseline = growth["MiB"], growth["ours s"], growth["etcdutl s"]
    print(
        f"At ten times the size: time {seconds:.2f}, memory {memory:.2f}; the floor {baseline:.2f}"
    )


def main() -> None:
    """Print the tables for each etcd on the command line."""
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
