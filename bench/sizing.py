"""Measures a scheduler's memory and scratch space for the change log, a drill and a restore.

    python bench/sizing.py [-keys 100000] [-value-bytes 8000] ETCD

The figures are peaks, sampled every 50 ms, of the scheduler with its child processes (etcdutl and
the scratch etcd).  "anonymous" is RssAnon.  "mapped" is RssFile, which the kernel can reclaim.
"scratch" is the disk space in -scratch-dir, including deleted files that are still open.
"""

import argparse
import os
import re
import tempfile
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor, wait
from contextlib import suppress
from functools import partial
from pathlib import Path

import stand

from etcdmesos.adapters.etcd.client import cluster_client

BATCH_KEYS = 100
SAMPLE_SECONDS = 0.05
TIMEOUT_SECONDS = 600.0


def main() -> None:
    """Print one line for each step."""
    parser = argparse.ArgumentParser(description=(__doc__ or "").partition("\n")[0])
    parser.add_argument("-keys", type=int, default=100_000)
    parser.add_argument("-value-bytes", type=int, default=8000)
    parser.add_argument("etcd", type=Path)
    options = parser.parse_args()
    print(f"{options.keys} keys of {options.value_bytes} bytes, {stand.etcd_version(options.etcd)}")
    with tempfile.TemporaryDirectory() as name, stand.block_of_ports() as first_port:
        folder = Path(name).resolve()
        (folder / "scratch").mkdir()
        flags = (
            stand.token_flag(folder),
            f"-backup-url=file://{folder}/backups",
            f"-scratch-dir={folder}/scratch",
            "-backup-drill-interval=1s",
            "-sandbox-disk-limit=8000",
        )
        with (
            stand.mesos(folder, 1, first_port) as mesos,
            stand.scheduler(
                mesos, options.etcd.resolve(), 1, folder, first_port, *flags
            ) as admin_port,
        ):
            _measure(admin_port, folder, options.keys, options.value_bytes)


def _measure(admin_port: int, folder: Path, keys: int, value_bytes: int) -> None:
    """Print the scheduler's peak usage: idle, and during writes, a test restore and a restore."""

    def ctl(*arguments: str) -> None:
        if (result := stand.ctl(admin_port, folder, *arguments)).returncode:
            raise SystemExit(f"bench: {result.stderr.strip()}")

    def drill() -> None:
        """Take a backup, and wait until the scheduler has tested it by restoring it."""
        ctl("backup", "now", "-wait")
        newest = max(folder.glob("backups/bench/*.db"))
        stand.wait_until(newest.with_suffix(".drill").exists, "the drill", 0.2, TIMEOUT_SECONDS)

    (member,) = stand.healthy_members(admin_port)
    report = partial(_report, stand.scheduler_pid(admin_port), folder / "scratch")
    drill()
    report("idle", partial(ctl, "status"))
    with cluster_client(
        [f"http://{member['host']}:{member['clientPort']}"], TIMEOUT_SECONDS
    ) as client:

        def write(count: int) -> None:
            for first in range(0, count, BATCH_KEYS):
                names = (
                    f"/registry/objects/default/{n:014}" for n in range(first, first + BATCH_KEYS)
                )
                puts = [client.transactions.put(name, os.urandom(value_bytes)) for name in names]
                client.transaction([], puts, [])

        report("writes", partial(write, keys))
        print(f"database: {client.status().db_size >> 20} MiB")
        report("backup and drill", drill)
        # Choose a revision after the backup, so that the restore must replay the change log.
        write(2 * BATCH_KEYS)
        revision = client.get_response("any").header.revision - 1
    restore = ("restore", f"-at={revision}", "-over-living", "-without-leased=false", "-wait")
    report("restore -at", partial(ctl, *restore))


def _report(pid: int, scratch: Path, name: str, step: Callable[[], None]) -> None:
    """Run `step`, and print the peak memory and scratch space of the process `pid` during it."""
    samples = [sample(pid, scratch)]
    with ThreadPoolExecutor(1) as pool:
        running = pool.submit(step)
        while wait([running], SAMPLE_SECONDS).not_done:
            samples.append(sample(pid, scratch))
        running.result()
    anonymous, mapped, disk = (max(column) >> 20 for column in zip(*samples, strict=True))
    print(f"{name}: {anonymous} MiB anonymous, {mapped} MiB mapped, {disk} MiB scratch", flush=True)


def sample(pid: int, scratch: Path) -> tuple[int, int, int]:
    """Return the bytes of anonymous memory, of mapped files, and of scratch space."""
    statuses = "".join(_statuses(pid))
    anonymous, mapped = (
        1024 * sum(map(int, re.findall(rf"{field}:\s+(\d+)", statuses)))
        for field in ("RssAnon", "RssFile")
    )
    files = [Path(parent, name) for parent, _, names in os.walk(scratch) for name in names]
    bytes_by_inode = {}
    # The open descriptors add files that are deleted but still use space.
    for path in (*files, *Path(f"/proc/{pid}/fd").iterdir()):
        with suppress(OSError):
            if path.resolve().is_relative_to(scratch):
                stat = path.stat()
                bytes_by_inode[stat.st_ino] = 512 * stat.st_blocks
    return anonymous, mapped, sum(bytes_by_inode.values())


def _statuses(pid: int) -> Iterator[str]:
    """Yield /proc/PID/status of a process and of its descendants."""
    with suppress(OSError):
        yield Path(f"/proc/{pid}/status").read_text()
        command = Path(f"/proc/{pid}/cmdline").read_bytes()
        for children in Path(f"/proc/{pid}/task").glob("*/children"):
            for child in children.read_text().split():
                # Until a child has called exec, it shares its parent's memory.
                if Path(f"/proc/{child}/cmdline").read_bytes() != command:
                    yield from _statuses(int(child))


if __name__ == "__main__":
    main()
