"""Runs the scheduler's port for the change log, and extends snapshots as an executor does."""

import hashlib
import queue
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from attrs import evolve, frozen

from etcdmesos.adapters.backups.target import Target
from etcdmesos.adapters.backups.targets.directory import DirectoryTarget
from etcdmesos.adapters.http.artifacts import Relay
from etcdmesos.adapters.restore.changes import ChangesPort
from etcdmesos.adapters.sandbox.extension import write_extended
from etcdmesos.backups.changes import Extent, Segment
from etcdmesos.cluster.state.commands import PublishChanges
from etcdmesos.executor.commands import WriteExtended
from etcdmesos.protocol.orders import SavedSnapshot
from etcdmesos.statemachine.step import Command, Event
from tests.adapters.backups.places import CLUSTER
from tests.adapters.etcd_files.snapshots import SNAPSHOT_REVISION, put_revision
from tests.adapters.restore.restore_harness import BackupCreator, serve_relay
from tests.executor.reseeds import extend
from tests.support.power_cut import durable_writes
from tests.support.waiting import LIMIT

CLUSTER_ID = ""
"""The cluster ID in the manifests of `BackupCreator`."""


def log_segment(after: int, last: int, size: int = 1) -> Segment:
    """Return a segment that puts the key log/N at each revision N after `after`, up to `last`."""
    revisions = tuple(put_revision(n, b"log/%d" % n, size) for n in range(after + 1, last + 1))
    extent = Extent(after=after, last=last, since=float(after), until=float(last))
    return Segment(cluster_id=CLUSTER_ID, extent=extent, revisions=revisions)


@frozen
class ChangesPortDriver:
    """A scheduler's port for the change log, and the queue of its events."""

    port: ChangesPort
    events: queue.SimpleQueue[Event]

    def execute(self, command: Command) -> Any:
        self.port.submit(command)
        return self.events.get(timeout=LIMIT)

    def extend_snapshot(
        self, source: Path, last: int, sandbox: Path, expected_revision: int = 0, **changes: Any
    ) -> Path:
        """Extend the snapshot `source` as an executor does, and return the new file."""
        url = self.execute(
            PublishChanges(cluster_id=CLUSTER_ID, after=SNAPSHOT_REVISION, last=last, seconds=LIMIT)
        ).url
        original = SavedSnapshot(
            sha256="", size=1, revision=SNAPSHOT_REVISION, applied_index=7, path=str(source)
        )
        order = evolve(extend(revision=last, url=url), **{"cluster_id": CLUSTER_ID, **changes})
        command = WriteExtended(order=order, snapshot=original, path="reseed/2/extended.db")
        sandbox.mkdir(exist_ok=True)
        with durable_writes(sandbox):
            extended = write_extended(command, sandbox, lambda: None)
        assert (extended.revision, extended.applied_index) == (expected_revision or last, 7)
        assert extended.sha256 == hashlib.sha256((sandbox / extended.path).read_bytes()).hexdigest()
        return sandbox / extended.path


@contextmanager
def run_changes_port(
    opener: Callable[[], Target], recent: Segment | None
) -> Iterator[ChangesPortDriver]:
    """Run the port.  `opener` opens the backup target, and `recent` is the log in memory."""
    relay, events = Relay(), queue.SimpleQueue[Event]()
    with serve_relay(relay) as address:
        port = ChangesPort(
            events.put,
            relay=relay,
            address=address,
            opener=opener,
            cluster=CLUSTER,
            recent=lambda: recent,
        )
        try:
            yield ChangesPortDriver(port, events)
        finally:
            port.close()


def store_backup_with_log(folder: Path, *segments: Segment) -> Callable[[], Target]:
    """Store a backup at revision 30 with `segments` in `folder`, and return the target's opener."""
    folder.mkdir()
    backups = BackupCreator(DirectoryTarget(folder))
    backup = backups.add(b"unused" + hashlib.sha256(b"unused").digest(), revision=30)
    for segment in segments:
        backups.repository.log.write(backup.name, segment)
    return lambda: DirectoryTarget(folder)
