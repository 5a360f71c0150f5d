"""Measures the cost of a long history of backups, compared with 48 backups.

    python bench/repository.py [-only 48|1440|year] [-idle 60] [-requests] ETCD

A real cluster of three members backs up to an S3 server in memory that answers after 30 ms.  The
history before its first backup is generated: a backup every half hour, each with 300 segments,
thinned out by -backup-keep.  Requests are all that reach the server.  CPU is that of the scheduler
plus that of etcd-mesos-ctl.  Commands are run three times, and the median counts.

first start  as `start`, but the target has no index yet, as after an upgrade
start        from the scheduler's start until it stores its first segment
afterwards   from then until the requests pause: work that the start left to the background
idling       -idle seconds without clients
status       etcd-mesos-ctl status
-at          etcd-mesos-ctl restore -at=(some seconds ago) -over-living -dry-run
changes      etcd-mesos-ctl changes -since=1m
reseed       from the loss of two members and their data until the next write
"""

import argparse
import base64
import functools
import os
import statistics
import subprocess
import tempfile
import time
from collections import defaultdict
from collections.abc import Callable, Iterator, Sequence
from contextlib import AbstractContextManager, contextmanager, suppress
from pathlib import Path
from typing import Any

import memory_s3
import stand
from attrs import define, evolve, field

from etcdmesos.adapters.etcd.gateway import Gateway, GatewayError
from etcdmesos.adapters.etcd.snapshot import LiveSnapshot
from etcdmesos.adapters.etcd_files.protobuf import encode_message
from etcdmesos.backups import changes, manifest
from etcdmesos.backups.changes import Change, Extent, Revision, Segment
from etcdmesos.backups.index import INDEX
from etcdmesos.backups.manifest import (
    LOG_SUFFIX,
    MANIFEST_SUFFIX,
    SNAPSHOT_SUFFIX,
    Catalogue,
    Manifest,
)
from etcdmesos.backups.retention import Keep, expired_backup_names
from etcdmesos.units import iso_ms

HISTORIES = {
    "48": (48, "48"),
    "1440": (1440, "30d"),
    "year": (365 * 48, "48,hourly=72,daily=30,weekly=52"),
}
"""The number of backups taken, and the value of -backup-keep, for each history."""
FOLDER = "etcd/bench"
S3_DELAY_SECONDS = 0.03
BACKUP_INTERVAL_SECONDS = 1800
SEGMENTS_PER_BACKUP = 300
MEMBERS = 3
POLL_SECONDS = 0.2
KEY = "written-by-the-benchmark"

Cost = tuple[float, ...]
"""Requests, CPU seconds, and seconds."""


# The history


def save_snapshot(etcd: Path, path: Path, first_port: int) -> None:
    """Save a snapshot of an empty etcd at `path`."""
    [member] = stand.start_bare_cluster(etcd, 1, path.parent, first_port)
    try:
        url = f"http://127.0.0.1:{member.client_port}"
        with LiveSnapshot(
            url, idle_seconds=stand.TIMEOUT_SECONDS, seconds=stand.TIMEOUT_SECONDS
        ) as blocks:
            path.write_bytes(b"".join(blocks))
    finally:
        member.kill()


def add_history(bucket: memory_s3.Bucket, taken: int, keep: str) -> int:
    """Fake a history of `taken` backups, by adding older copies of the bucket's real backup.

    Each copy gets a change log, and the index of backups is removed.  Return how many backups
    remain under the retention rule `keep`.
    """
    files = bucket.folders[FOLDER]
    name = min(
        filter(None, (manifest.backup_name_of_file(file, MANIFEST_SUFFIX) for file in files))
    )
    first = manifest.decode(files[name + MANIFEST_SUFFIX], "bench", name)
    files.pop(INDEX, None)
    older = [earlier_manifest(first, age) for age in range(1, taken)]
    catalogue = Catalogue(backups=(first, *older), read_at=time.time())  # noqa: TID251
    expired_names = set(expired_backup_names(catalogue, Keep.parse(keep), manifest.origin_in(name)))
    # The fake bucket accepts a function as a file's content, and calls it with the file's name.
    make_segment = functools.partial(segment_content, first.cluster_id)
    for backup in older:
        if backup.name not in expired_names:
            files[backup.name + MANIFEST_SUFFIX] = manifest.encode(backup)
            files[backup.name + SNAPSHOT_SUFFIX] = files[name + SNAPSHOT_SUFFIX]
            log_folder = f"{FOLDER}/{backup.name}{LOG_SUFFIX}"
            bucket.folders[log_folder] = dict.fromkeys(segment_names(backup), make_segment)
    return taken - len(expired_names)


def earlier_manifest(first: Manifest, age: int) -> Manifest:
    """Return the manifest of a backup taken `age` intervals before `first`."""
    at = first.taken_at - age * BACKUP_INTERVAL_SECONDS
    name = time.strftime("%Y%m%dT%H%M%SZ-", time.gmtime(at)) + first.name.partition("-")[2]
    return evolve(
        first, name=name, taken_at=at, revision=first.revision - age * SEGMENTS_PER_BACKUP
    )


def segment_names(backup: Manifest) -> Iterator[str]:
    """Yield the file names of a generated backup's change log."""
    step = BACKUP_INTERVAL_SECONDS / SEGMENTS_PER_BACKUP
    for n in range(SEGMENTS_PER_BACKUP):
        after, since = backup.revision + n, backup.taken_at + n * step
        yield Extent(after=after, last=after + 1, since=since, until=since + step).file_name


def segment_content(cluster_id: str, file: str) -> bytes:
    """Return a change log file with one put, at the revision in its file name."""
    extent = Extent.from_file_name(file)
    # The fields of KeyValue: key, create_revision, mod_revision, version.
    put = Change(False, encode_message({1: b"old", 2: extent.last, 3: extent.last, 4: 1}))
    revisions = [Revision(extent.last, extent.until, (put,))]
    return changes.encode(Segment(cluster_id=cluster_id, extent=extent, revisions=revisions))


# The measurements


def put(member: Any) -> int:
    """Write a key, and return its revision, or 0 if the member does not accept the write."""
    gateway = Gateway(f"http://{member['host']}:{member['clientPort']}", 1.0)
    with suppress(GatewayError):
        response = gateway.call("/v3/kv/put", {"key": base64.b64encode(KEY.encode()).decode()})
        return int(response["header"]["revision"])
    return 0


@define
class Run:
    """A running cluster, and the measured costs of each step."""

    bucket: memory_s3.Bucket
    admin_port: int
    credentials_flag: str
    """The -backup-credentials-file flag, with its value."""
    show_requests: bool
    costs: dict[str, list[Cost]] = field(factory=lambda: defaultdict(list))

    @contextmanager
    def measuring(self, step: str, *, from_start: bool = False) -> Iterator[None]:
        """Record the block's cost under `step`.

        With `from_start`, count all CPU time since the scheduler started.
        """
        self.bucket.requests.clear()
        began = time.monotonic()
        before = self.cpu_seconds(with_scheduler=not from_start)
        yield
        requests = tuple(self.bucket.requests)
        self.costs[step].append(
            (len(requests), self.cpu_seconds() - before, time.monotonic() - began)
        )
        if self.show_requests:
            print(step, *requests, sep="\n    ", flush=True)

    def cpu_seconds(self, *, with_scheduler: bool = True) -> float:
        """Return the CPU seconds of the exited child processes, and by default the scheduler's."""
        times = os.times()
        scheduler = stand.scheduler_cpu_seconds(self.admin_port) if with_scheduler else 0.0
        return scheduler + times.children_user + times.children_system

    def healthy_members(self) -> Any:
        """Wait until the cluster is healthy, and return its members, followers first."""
        stats = functools.partial(stand.get_json, self.admin_port, "/stats")
        stand.wait_until(lambda: stats().get("phase") == "healthy", "the cluster", POLL_SECONDS)
        return sorted(stats()["members"], key=lambda member: member["leader"])

    def await_s3_idle(self) -> None:
        """Wait until the S3 server has received no request for two seconds."""
        for _ in range(150):
            before = len(self.bucket.requests)
            time.sleep(2.0)
            if len(self.bucket.requests) == before:
                return
        raise SystemExit("bench: the scheduler does not stop sending requests")

    def await_segment(self, revision: int) -> None:
        """Wait until the change log file (segment) with `revision` has been uploaded."""

        def stored() -> bool:
            extents = filter(None, map(Extent.from_file_name, self.bucket.written))
            return any(extent.after < revision <= extent.last for extent in extents)

        stand.wait_until(stored, "the change log")

    def measure_command(self, step: str, expected: str, *arguments: str) -> None:
        """Measure three runs of etcd-mesos-ctl, each of which must print `expected`."""
        ctl = [stand.PROJECT / "bin" / "etcd-mesos-ctl", f"-admin=127.0.0.1:{self.admin_port}"]
        for _ in range(3):
            with self.measuring(step):
                result = subprocess.run(
                    [*ctl, *arguments], capture_output=True, text=True, check=False
                )
            if result.returncode or expected not in result.stdout:
                raise SystemExit(f"bench: {step}: {result.stdout}{result.stderr}")

    def measure_commands(self, member: Any) -> None:
        """Measure the commands `status`, `restore -at -dry-run` and `changes` of etcd-mesos-ctl."""
        # Choose a time between two writes.  A restore to it must end at the first one.
        revision = put(member)
        time.sleep(1.0)
        at = f"-at={iso_ms(time.time())}"  # noqa: TID251
        self.await_segment(put(member))
        self.measure_command("status", "healthy", "status")
        dry_run = "restore", at, "-over-living", "-dry-run", self.credentials_flag
        self.measure_command("-at", f"revision {revision} as of", *dry_run)
        self.measure_command("changes", KEY, "changes", "-since=1m", self.credentials_flag)

    def measure_reseed(self) -> None:
        """Destroy all members but one, and measure until the rebuilt cluster accepts a write."""
        survivor, *others = self.healthy_members()
        old_revision = put(survivor)
        self.await_segment(old_revision)
        with self.measuring("reseed"):
            stand.kill_and_remove_data(others)
            # A reseed raises the revision by far more than 1000.
            stand.wait_until(
                lambda: put(survivor) > old_revision + 1000, "the new cluster", POLL_SECONDS
            )


def measure(history: str, options: argparse.Namespace) -> tuple[int, dict[str, Cost]]:
    """Measure a scheduler's start, idling, commands and reseed, with a generated backup history.

    `history` is a key of HISTORIES.  Return its number of backups, and each step's median costs.
    """
    taken, keep = HISTORIES[history]
    etcd = options.etcd.resolve()
    with (
        tempfile.TemporaryDirectory(prefix="etcd-mesos-bench-") as name,
        stand.block_of_ports() as first_port,
        memory_s3.running(S3_DELAY_SECONDS) as bucket,
        stand.mesos(folder := Path(name), MEMBERS, first_port) as mesos,
    ):
        (folder / "key").touch(0o600)
        (folder / "key").write_text("key:secret")
        save_snapshot(etcd, folder / "first.db", first_port)
        credentials = f"-backup-credentials-file={folder}/key"
        flags = [credentials, "-backup-url=s3://bucket/etcd", "-backup-s3-region=us-east-1"]
        flags += [f"-backup-s3-endpoint=http://127.0.0.1:{bucket.server_port}"]
        flags += [f"-backup-keep={keep}", "-backup-drill-interval=0"]
        scheduler = functools.partial(
            stand.scheduler, mesos, etcd, MEMBERS, folder, first_port, *flags
        )
        # Get one real backup with a change log.  Start with a restore, because that raises the
        # revision by a lot, and the generated older backups need lower revisions.
        with scheduler(f"-restore-from=file://{folder}/first.db") as admin:
            run = Run(bucket, admin, credentials, options.requests)
            member = run.healthy_members()[0]
            stand.wait_until(
                lambda: stand.get_json(admin, "/v1/backups").get("backups"),
                "a backup",
                POLL_SECONDS,
            )
            written_revision = put(member)
            run.await_segment(written_revision)
        count = add_history(bucket, taken, keep)
        measure_steps(run, scheduler, member, options.idle)
    return count, {
        step: tuple(map(statistics.median, zip(*costs, strict=True)))
        for step, costs in run.costs.items()
    }


def measure_steps(
    run: Run, scheduler: Callable[[], AbstractContextManager[int]], member: Any, idle_seconds: float
) -> None:
    """Start `scheduler` twice, and record the cost of each step in `run`."""

    @contextmanager
    def restarted(step: str) -> Iterator[None]:
        """Run a new scheduler, and measure its start until it uploads a segment."""
        put(member)  # write a key, so that there is a change to upload
        run.bucket.written.clear()
        with scheduler():
            with run.measuring(step, from_start=True):
                stand.wait_until(
                    lambda: any(map(Extent.from_file_name, run.bucket.written)), "a segment"
                )
            yield

    # The first start finds no index of backups, and writes the one that the second start uses.
    with restarted("first start"):
        stand.wait_until(lambda: INDEX in run.bucket.folders[FOLDER], "the index")
    with restarted("start"):
        with run.measuring("afterwards"):  # the work that the start left to the background
            run.await_segment(put(member))
            run.await_s3_idle()
        with run.measuring("idling"):
            time.sleep(idle_seconds)
        run.measure_commands(member)
        run.measure_reseed()


def main(arguments: Sequence[str] | None = None) -> None:
    """Print a table for each history, with ratios to the first."""
    parser = argparse.ArgumentParser(description=__doc__.partition("\n")[0])
    parser.add_argument("-only", choices=HISTORIES, action="append")
    parser.add_argument("-idle", type=float, default=60.0, help="seconds")
    parser.add_argument("-requests", action="store_true", help="print the requests of each step")
    parser.add_argument("etcd", type=Path)
    options = parser.parse_args(arguments)
    baseline = dict[str, Cost]()
    for history in options.only or HISTORIES:
        count, costs = measure(history, options)
        baseline = baseline or costs
        print(
            f"{count} backups, -backup-keep={HISTORIES[history][1]}, "
            f"{stand.etcd_version(options.etcd)}"
        )
        print(" " * 12 + "".join(f"{name:>12}   ratio" for name in ("requests", "CPU", "seconds")))
        for step, cost in costs.items():
            cells = (
                f"{round(value, 2):12g}" + (f"{value / base:8.1f}" if base else f"{'-':>8}")
                for value, base in zip(cost, baseline[step], strict=True)
            )
            print(f"{step:12}{''.join(cells)}", flush=True)


if __name__ == "__main__":
    main()
