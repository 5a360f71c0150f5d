"""What a long history of backups costs, compared with 48 backups.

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

from __future__ import annotations

import argparse
import base64
import functools
import os
import statistics
import subprocess
import tempfile
import time
from collections import defaultdict
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any

import memory_s3
import stand
from attrs import define, evolve, field

from etcdmesos.adapters.etcd.gateway import Gateway, GatewayError
from etcdmesos.adapters.etcd.snapshot import LiveSnapshot
from etcdmesos.adapters.etcd_files.protobuf import encoded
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
from etcdmesos.backups.retention import Keep, expired
from etcdmesos.units import iso_ms

HISTORIES = {
    "48": (48, "48"),
    "1440": (1440, "30d"),
    "year": (365 * 48, "48,hourly=72,daily=30,weekly=52"),
}
"""How many backups were taken, and -backup-keep."""
FOLDER = "etcd/bench"
DELAY, INTERVAL, SEGMENTS, MEMBERS, POLL = 0.03, 1800, 300, 3, 0.2
KEY = "written-by-the-benchmark"

Cost = tuple[float, ...]
"""Requests, CPU seconds, and seconds."""


# The history


def save_snapshot(etcd: Path, path: Path, block: int) -> None:
    """A cluster restored from it starts at a high revision, which leaves room for a past."""
    [member] = stand.start_bare_cluster(etcd, 1, path.parent, block)
    try:
        url = f"http://127.0.0.1:{member.client}"
        with LiveSnapshot(url, idle_seconds=stand.LIMIT, seconds=stand.LIMIT) as blocks:
            path.write_bytes(b"".join(blocks))
    finally:
        member.kill()


def add_history(bucket: memory_s3.Bucket, taken: int, keep: str) -> int:
    """Put older backups before the real one, and remove the index.  Returns how many there are."""
    files = bucket.folders[FOLDER]
    name = min(
        filter(None, (manifest.backup_name_of_file(file, MANIFEST_SUFFIX) for file in files))
    )
    first = manifest.decode(files[name + MANIFEST_SUFFIX], "bench", name)
    files.pop(INDEX, None)
    past = [earlier(first, age) for age in range(1, taken)]
    catalogue = Catalogue(backups=(first, *past), read_at=time.time())  # noqa: TID251
    gone = set(expired(catalogue, Keep.parse(keep), manifest.origin_in(name)))
    content = functools.partial(segment, first.cluster_id)
    for backup in past:
        if backup.name not in gone:
            files[backup.name + MANIFEST_SUFFIX] = manifest.encode(backup)
            files[backup.name + SNAPSHOT_SUFFIX] = files[name + SNAPSHOT_SUFFIX]
            bucket.folders[f"{FOLDER}.logs/{backup.name}{LOG_SUFFIX}"] = dict.fromkeys(
                log(backup), content
            )
    return taken - len(gone)


def earlier(first: Manifest, age: int) -> Manifest:
    """The backup that was taken `age` intervals before `first`."""
    at = first.taken_at - age * INTERVAL
    name = time.strftime("%Y%m%dT%H%M%SZ-", time.gmtime(at)) + first.name.partition("-")[2]
    return evolve(first, name=name, taken_at=at, revision=first.revision - age * SEGMENTS)


def log(backup: Manifest) -> Iterator[str]:
    """The names of its segments."""
    step = INTERVAL / SEGMENTS
    for n in range(SEGMENTS):
        after, since = backup.revision + n, backup.taken_at + n * step
        yield Extent(after=after, last=after + 1, since=since, until=since + step).file


def segment(cluster_id: str, file: str) -> bytes:
    """The content of a generated segment: one put."""
    extent = Extent.from_file_name(file)
    put = Change(False, encoded({1: b"old", 2: extent.last, 3: extent.last, 4: 1}))
    revisions = [Revision(extent.last, extent.until, (put,))]
    return changes.encode(Segment(cluster_id=cluster_id, extent=extent, revisions=revisions))


# The measurements


def put(member: Any) -> int:
    """The revision of a new write; 0 if the member does not accept it."""
    gateway = Gateway(f"http://{member['host']}:{member['clientPort']}", 1.0)
    with suppress(GatewayError):
        answer = gateway.call("/v3/kv/put", {"key": base64.b64encode(KEY.encode()).decode()})
        return int(answer["header"]["revision"])
    return 0


@define
class Run:
    """One cluster, and what each step has cost."""

    bucket: memory_s3.Bucket
    admin: int
    credentials: str
    """The flag."""
    show_requests: bool
    costs: dict[str, list[Cost]] = field(factory=lambda: defaultdict(list))

    @contextmanager
    def measuring(self, step: str, *, from_start: bool = False) -> Iterator[None]:
        self.bucket.requests.clear()
        began = time.monotonic()
        before = self.cpu(with_scheduler=not from_start)
        yield
        requests = tuple(self.bucket.requests)
        self.costs[step].append((len(requests), self.cpu() - before, time.monotonic() - began))
        if self.show_requests:
            print(step, *requests, sep="\n    ", flush=True)

    def cpu(self, *, with_scheduler: bool = True) -> float:
        """Of the scheduler, and of the commands that have exited."""
        times = os.times()
        scheduler = stand.cpu_of_scheduler(self.admin) if with_scheduler else 0.0
        return scheduler + times.children_user + times.children_system

    def healthy(self) -> Any:
        """The members, followers first, once the cluster is healthy."""
        stats = functools.partial(stand.get, self.admin, "/stats")
        stand.until(lambda: stats().get("phase") == "healthy", "the cluster", POLL)
        return sorted(stats()["members"], key=lambda member: member["leader"])

    def await_pause(self) -> None:
        """Wait for two seconds without a request."""
        for _ in range(150):
            before = len(self.bucket.requests)
            time.sleep(2.0)
            if len(self.bucket.requests) == before:
                return
        raise SystemExit("bench: the scheduler does not stop sending requests")

    def await_segment(self, revision: int) -> None:
        def stored() -> bool:
            extents = filter(None, map(Extent.from_file_name, self.bucket.written))
            return any(extent.after < revision <= extent.last for extent in extents)

        stand.until(stored, "the change log")

    def command(self, step: str, expected: str, *words: str) -> None:
        ctl = [stand.PROJECT / "bin" / "etcd-mesos-ctl", f"-admin=127.0.0.1:{self.admin}"]
        for _ in range(3):
            with self.measuring(step):
                done = subprocess.run([*ctl, *words], capture_output=True, text=True, check=False)
            if done.returncode or expected not in done.stdout:
                raise SystemExit(f"bench: {step}: {done.stdout}{done.stderr}")

    def commands(self, member: Any) -> None:
        revision = put(member)
        time.sleep(1.0)
        at = f"-at={iso_ms(time.time())}"  # noqa: TID251
        self.await_segment(put(member))
        self.command("status", "healthy", "status")
        dry_run = "restore", at, "-over-living", "-dry-run", self.credentials
        self.command("-at", f"revision {revision} as of", *dry_run)
        self.command("changes", KEY, "changes", "-since=1m", self.credentials)

    def reseed(self) -> None:
        survivor, *others = self.healthy()
        old = put(survivor)
        self.await_segment(old)
        with self.measuring("reseed"):
            stand.lose(others)
            # A reseed raises the revision by far more than that.
            stand.until(lambda: put(survivor) > old + 1000, "the new cluster", POLL)


def measure(history: str, options: argparse.Namespace) -> tuple[int, dict[str, Cost]]:
    """The number of backups, and the cost of each step."""
    (taken, keep), etcd = HISTORIES[history], options.etcd.resolve()
    with (
        tempfile.TemporaryDirectory(prefix="etcd-mesos-bench-") as name,
        stand.block_of_ports() as block,
        memory_s3.running(DELAY) as bucket,
        stand.mesos(folder := Path(name), MEMBERS, block) as mesos,
    ):
        (folder / "key").touch(0o600)
        (folder / "key").write_text("key:secret")
        save_snapshot(etcd, folder / "first.db", block)
        credentials = f"-backup-credentials-file={folder}/key"
        flags = [credentials, "-backup-url=s3://bucket/etcd", "-backup-s3-region=us-east-1"]
        flags += [f"-backup-s3-endpoint=http://127.0.0.1:{bucket.server_port}"]
        flags += [f"-backup-keep={keep}", "-backup-drill-interval=0"]
        scheduler = functools.partial(stand.scheduler, mesos, etcd, MEMBERS, folder, block, *flags)
        with scheduler(f"-restore-from=file://{folder}/first.db") as admin:
            run = Run(bucket, admin, credentials, options.requests)
            member = run.healthy()[0]
            stand.until(lambda: stand.get(admin, "/v1/backups").get("backups"), "a backup", POLL)
            run.await_segment(put(member))
        count = add_history(bucket, taken, keep)

        @contextmanager
        def restarted(step: str) -> Iterator[None]:
            put(member)
            bucket.written.clear()
            with scheduler():
                with run.measuring(step, from_start=True):
                    stand.until(
                        lambda: any(map(Extent.from_file_name, bucket.written)), "a segment"
                    )
                yield

        with restarted("first start"):
            stand.until(lambda: INDEX in bucket.folders[FOLDER], "the index")
        with restarted("start"):
            with run.measuring("afterwards"):
                run.await_segment(put(member))
                run.await_pause()
            with run.measuring("idling"):
                time.sleep(options.idle)
            run.commands(member)
            run.reseed()
    return count, {
        step: tuple(map(statistics.median, zip(*costs, strict=True)))
        for step, costs in run.costs.items()
    }


def main(arguments: Sequence[str] | None = None) -> None:
    """Print a table for each history, with ratios to the first."""
    parser = argparse.ArgumentParser(description=__doc__.partition("\n")[0])
    parser.add_argument("-only", choices=HISTORIES, action="append")
    parser.add_argument("-idle", type=float, default=60.0, help="seconds")
    parser.add_argument("-requests", action="store_true", help="print the requests of each step")
    parser.add_argument("etcd", type=Path)
    options, floor = parser.parse_args(arguments), dict[str, Cost]()
    for history in options.only or HISTORIES:
        count, costs = measure(history, options)
        floor = floor or costs
        print(
            f"{count} backups, -backup-keep={HISTORIES[history][1]}, {stand.version(options.etcd)}"
        )
        print(" " * 12 + "".join(f"{name:>12}   ratio" for name in ("requests", "CPU", "seconds")))
        for step, cost in costs.items():
            cells = (
                f"{round(ours, 2):12g}" + (f"{ours / base:8.1f}" if base else f"{'-':>8}")
                for ours, base in zip(cost, floor[step], strict=True)
            )
            print(f"{step:12}{''.join(cells)}", flush=True)


if __name__ == "__main__":
    main()
