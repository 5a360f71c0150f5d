"""Deletes the copy of the database that a failed defragmentation leaves behind.

etcd deletes it only at its next start.  If the copy has filled the disk, it stays full until then.
"""

import threading
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

from etcdmesos.adapters.background import run_in_thread
from etcdmesos.adapters.sandbox.lock import is_locked
from etcdmesos.loggers import get_logger

log = get_logger(__name__)

_POLL_SECONDS = 1.0


@contextmanager
def deleting_failed_copies(data_directory: Path) -> Iterator[None]:
    """Delete failed copies during the block, which runs etcd, and once more after etcd's exit."""
    exited = threading.Event()

    def watch() -> None:
        while not exited.wait(_POLL_SECONDS):
            delete_failed_copies(data_directory, etcd_runs=True)

    with suppress(RuntimeError):  # etcd must start even if there is no thread to spare
        run_in_thread(watch, "defrag-copies")
    try:
        yield
    finally:
        exited.set()
    delete_failed_copies(data_directory, etcd_runs=False)


def delete_failed_copies(data_directory: Path, *, etcd_runs: bool) -> None:
    """Delete each copy that can no longer become the database."""
    database = data_directory / "member/snap/db"
    with suppress(OSError):
        for copy in database.parent.glob("db.tmp.*"):
            # The order of the tests matters.  etcd locks the copy before it writes to it.
            if not copy.stat().st_size or is_locked(copy):
                continue
            # After a success, etcd unlocks the database, then unlocks and renames the copy, and
            # then locks the database again.  So a locked database proves that no rename is pending.
            if is_locked(database) or not etcd_runs:
                copy.unlink()
                log.warning(
                    "deleted the copy of a failed defragmentation", extra={"file": copy.name}
                )
