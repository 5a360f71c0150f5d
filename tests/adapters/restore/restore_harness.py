"""Runs the scheduler's restore port with a real HTTP relay, and downloads as an executor does."""

import hashlib
import queue
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from attrs import evolve, frozen
from starlette.applications import Starlette

from etcdmesos.adapters.backups.repository import BackupRepository
from etcdmesos.adapters.backups.target import Target
from etcdmesos.adapters.http.artifacts import Relay
from etcdmesos.adapters.http.server import HttpServer
from etcdmesos.adapters.restore.port import RestorePort, Tools
from etcdmesos.adapters.restore.snapshots import Snapshots
from etcdmesos.adapters.sandbox.downloads import download_snapshot
from etcdmesos.backups.manifest import Manifest, origin_of
from etcdmesos.backups.source import Source
from etcdmesos.cluster.state.commands import CheckBackup, PublishSnapshot
from etcdmesos.cluster.state.events import BackupChecked, SnapshotPublished
from etcdmesos.cluster.state.restore import RestorePoint
from etcdmesos.executor.commands import FetchSnapshot
from etcdmesos.protocol.orders import SavedSnapshot
from etcdmesos.statemachine.step import Command, Event
from tests.adapters.backups.places import CLUSTER, send
from tests.support.real_etcd import binary

ORIGIN = origin_of("framework")
TIMEOUT_SECONDS = 60.0


@contextmanager
def serve_relay(relay: Relay) -> Iterator[str]:
    """Serve `relay` over HTTP, and yield its base URL."""
    server = HttpServer(Starlette(routes=[relay.route]), "127.0.0.1", 0)
    server.start()
    try:
        yield f"http://127.0.0.1:{server.port}"
    finally:
        server.close()


@frozen
class PortDriver:
    """One of a scheduler's ports, usually the restore port, and the queue of its events."""

    port: RestorePort
    events: queue.SimpleQueue[Event]

    def execute(self, command: Command) -> Event:
        """Submit `command`, and return the next event."""
        self.port.submit(command)
        return self.events.get(timeout=60.0)

    def check_backup(self, source: Source | None = None, *refused: str, origin: str = "") -> Event:
        """Check `source` (by default the latest backup), skipping `refused`.  Return the event."""
        chosen = source or Source()
        return self.execute(
            CheckBackup(source=chosen, origin=origin, refused=refused, seconds=TIMEOUT_SECONDS)
        )

    def assert_restorable(self, source: Source | None = None, *refused: str) -> RestorePoint:
        """Assert that `source` passes its check, and return its restore point."""
        event = self.check_backup(source, *refused)
        assert isinstance(event, BackupChecked), event
        return event.point

    def publish(self, point: RestorePoint, seconds: float = TIMEOUT_SECONDS) -> SnapshotPublished:
        """Publish the snapshot of `point` at a temporary URL."""
        event = self.execute(PublishSnapshot(point=point, seconds=seconds))
        assert isinstance(event, SnapshotPublished), event
        return event


@contextmanager
def scheduler(
    opener: Callable[[], Target] | None,
    tools: Tools | None = None,
    open_url: Callable[[str], Target] | None = None,
) -> Iterator[PortDriver]:
    """Run a restore port.  `opener` opens its own target, and `open_url` a target by URL."""
    relay, events = Relay(), queue.SimpleQueue[Event]()
    missing_tools = Tools(etcd=Path("/nonexistent"), restorer=None)
    with serve_relay(relay) as address:
        port = RestorePort(
            events.put,
            relay=relay,
            address=address,
            snapshots=Snapshots(
                tools=tools or missing_tools, opener=opener, cluster=CLUSTER, open_url=open_url
            ),
        )
        try:
            yield PortDriver(port, events)
        finally:
            port.close()


def fetch_command(published: SnapshotPublished, **changes: Any) -> FetchSnapshot:
    """Return the executor's command to fetch a published snapshot, with `changes` applied."""
    fetch = FetchSnapshot(
        generation=2,
        url=published.url,
        size=published.point.size,
        sha256=published.point.sha256,
        revision=published.point.revision,
        path="reseed/2/backup.db",
        seconds=TIMEOUT_SECONDS,
        idle_seconds=2.0,
    )
    return evolve(fetch, **changes)


def download(fetch: FetchSnapshot, sandbox: Path) -> SavedSnapshot:
    """Download a snapshot into `sandbox`, as an executor does."""
    return download_snapshot(fetch, sandbox, lambda: None)


class BackupCreator:
    """Creates committed backups at a target, one second apart."""

    def __init__(self, target: Target) -> None:
        self.target = target
        self._now = 1_795_000_000.0
        self.repository = BackupRepository(target, CLUSTER, lambda: self._now)

    def add(self, content: bytes, origin: str = ORIGIN, revision: int = 7) -> Manifest:
        self._now += 1.0
        name = self.repository.new_name(origin, 1, 1)
        upload_target = self.target.prepare_upload(name + ".db", size=len(content), seconds=60.0)
        self.target.finish(name + ".db", upload_target, send(upload_target, content))
        manifest = Manifest(
            name=name,
            cluster=CLUSTER,
            cluster_id="",
            generation=1,
            member="etcd-1",
            taken_at=self._now,
            revision=revision,
            term=2,
            etcd_version="3.5.30",
            size=len(content),
            sha256=hashlib.sha256(content).hexdigest(),
            tool="test",
        )
        self.repository.verify_and_commit(manifest, seconds=10.0)
        return manifest


def restore_tools(version: str) -> Tools:
    tool = "etcdctl" if version.startswith("3.4") else "etcdutl"
    return Tools(etcd=binary(version), restorer=binary(version, tool))
