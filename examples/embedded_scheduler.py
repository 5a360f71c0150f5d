"""Runs an etcd cluster on Mesos from a Python program, with its record in SQLite.

A second instance with the same folder is a standby, and takes over when the first one exits.
"""

import argparse
import logging
import signal
import sys
from pathlib import Path

from lock_election import LockElection
from sqlite_store import SqliteStore

from etcdmesos import BadUsage, EtcdMesosError, Scheduler, SchedulerConfig


def run(arguments: argparse.Namespace) -> None:
    config = SchedulerConfig(
        master=arguments.master,
        cluster_name="embedded",
        etcd_bin=arguments.etcd_bin,
        executor_bin=arguments.executor_bin,
        admin_port=0,
        artifact_port=0,
    )
    arguments.folder.mkdir(mode=0o700, parents=True, exist_ok=True)
    scheduler = Scheduler(
        config,
        store=SqliteStore(arguments.folder / "record.db"),
        election=LockElection(arguments.folder / "election.lock"),
    )
    for number in (signal.SIGINT, signal.SIGTERM):
        signal.signal(number, lambda *_: scheduler.stop())
    with scheduler:
        print(f"dashboard: {scheduler.admin_url}", flush=True)
        scheduler.wait()  # or do the rest of your program's work here


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("master", help="host:port of the Mesos master")
    parser.add_argument("folder", type=Path, help="where to keep the database")
    parser.add_argument("--etcd-bin", default="", help="default: on PATH")
    parser.add_argument("--executor-bin", default="", help="default: as installed by pip")
    logging.basicConfig(level=logging.INFO)
    try:
        run(parser.parse_args())
    except (EtcdMesosError, OSError) as error:
        print(f"{parser.prog}: {error}", file=sys.stderr)
        sys.exit(2 if isinstance(error, BadUsage) else 1)


if __name__ == "__main__":
    main()
