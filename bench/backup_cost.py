"""Counts the S3 requests that backups cause in a month, with the default settings.

    python bench/backup_cost.py [-minutes 10] [-requests] ETCD

A real cluster of three members backs up to an S3 server in memory, while a client writes five times
a second.  This counts the requests of one backup, and those of some minutes between two backups.
A month has 1,440 backups and 43,200 minutes.  Deletions and the daily drill are not counted.
"""

import argparse
import tempfile
import time
from collections import Counter
from collections.abc import Sequence
from pathlib import Path

import memory_s3
import stand
from repository import MEMBERS, POLL_SECONDS, Run, put

BACKUPS_PER_MONTH = 30 * 48
MINUTES_PER_MONTH = 30 * 24 * 60


def measure(etcd: Path, minutes: float) -> tuple[list[str], list[str]]:
    """Return the S3 requests of one backup, and those of `minutes` of writes after it."""
    with (
        tempfile.TemporaryDirectory(prefix="etcd-mesos-bench-") as name,
        stand.block_of_ports() as first_port,
        memory_s3.running(delay=0.0) as bucket,
        stand.mesos(folder := Path(name), MEMBERS, first_port) as mesos,
    ):
        (folder / "key").touch(0o600)
        (folder / "key").write_text("key:secret")
        credentials = f"-backup-credentials-file={folder}/key"
        flags = [credentials, "-backup-url=s3://bucket/etcd", "-backup-drill-interval=0"]
        flags += [f"-backup-s3-endpoint=http://127.0.0.1:{bucket.server_port}"]
        flags += [stand.token_flag(folder)]
        with stand.scheduler(mesos, etcd, MEMBERS, folder, first_port, *flags) as admin_port:
            run = Run(bucket, admin_port, credentials, show_requests=False)
            member = run.healthy_members()[0]
            stand.wait_until(
                lambda: stand.get_json(admin_port, "/v1/backups").get("backups"),
                "a backup",
                POLL_SECONDS,
            )
            run.await_segment(put(member))
            run.await_s3_idle()

            bucket.requests.clear()
            stand.ctl(admin_port, folder, "backup", "now", "-wait").check_returncode()
            run.await_s3_idle()
            backup_requests = list(bucket.requests)

            bucket.requests.clear()
            end = time.monotonic() + 60 * minutes
            while time.monotonic() < end:
                put(member)
                time.sleep(0.2)
            return backup_requests, list(bucket.requests)


def count_by_kind(requests: Sequence[str]) -> Counter[str]:
    """Count "METHOD path" lines by method.  A listing is a GET, but counts as LIST."""
    return Counter("LIST" if "list-type=" in line else line.split()[0] for line in requests)


def main() -> None:
    """Print a row for each kind of request."""
    parser = argparse.ArgumentParser(description=__doc__.partition("\n")[0])
    parser.add_argument("-minutes", type=float, default=10.0, help="less than 30")
    parser.add_argument("-requests", action="store_true", help="print every request")
    parser.add_argument("etcd", type=Path)
    options = parser.parse_args()
    backup_requests, between_backups = measure(options.etcd.resolve(), options.minutes)
    if options.requests:
        print("backup", *backup_requests, sep="\n    ")
        print("between backups", *between_backups, sep="\n    ")
    per_backup = count_by_kind(backup_requests)
    between = count_by_kind(between_backups)
    print(f"{'':8}{'per backup':>12}{'per minute':>12}{'per month':>12}")
    for kind in sorted(per_backup | between):
        per_minute = between[kind] / options.minutes
        per_month = per_backup[kind] * BACKUPS_PER_MONTH + per_minute * MINUTES_PER_MONTH
        print(f"{kind:8}{per_backup[kind]:12}{per_minute:12.1f}{per_month:12,.0f}")


if __name__ == "__main__":
    main()
