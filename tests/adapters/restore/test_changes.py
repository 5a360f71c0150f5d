"""The change log on its way from memory or the target, through the relay, into a snapshot."""

from __future__ import annotations

import hashlib
import queue
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import pytest
from attrs import evolve, frozen

from etcdmesos.adapters.backups.target import Target, TargetFailed
from etcdmesos.adapters.backups.targets.directory import DirectoryTarget
from etcdmesos.adapters.etcd_files.database import Database
from etcdmesos.adapters.etcd_files.rewrite import read_snapshot_facts, rewrite
from etcdmesos.adapters.http.artifacts import Relay
from etcdmesos.adapters.restore.changes import ChangesPort
from etcdmesos.adapters.sandbox.extension import write_extended
from etcdmesos.adapters.sandbox.files import SandboxError
from etcdmesos.backups.change_stream import decode_stream, encode_stream
from etcdmesos.backups.changes import BadSegment, Extent, Segment
from etcdmesos.cluster.state.commands import FindChanges, FindStoredChanges, PublishChanges
from etcdmesos.executor.commands import WriteExtended
from etcdmesos.protocol.orders import SavedSnapshot
from etcdmesos.statemachine.step import Command, Event
from tests.adapters.backups.places import CLUSTER
from tests.adapters.etcd_files.test_rewrite import LAST, put
from tests.adapters.etcd_files.test_rewrite import snapshot as snapshot
from tests.adapters.restore.restore_harness import Backups, served
from tests.executor.reseeds import extend
from tests.support.power_cut import durable_writes
from tests.support.waiting import LIMIT

pytestmark = pytest.mark.real
ID = ""
"""The cluster ID in the manifests of `Backups`."""


def segment(after: int, last: int, size: int = 1) -> Segment:
    """Return a segment that puts the key log/N at each revision N after `after`, up to `last`."""
    revisions = tuple(put(n, b"log/%d" % n, size) for n in range(after + 1, last + 1))
    extent = Extent(after=after, last=last, since=float(after), until=float(last))
    return Segment(cluster_id=ID, extent=extent, revisions=revisions)


@frozen
class Scheduler:
    port: ChangesPort
    said: queue.SimpleQueue[Event]

    def asks(self, command: Command) -> Any:
        self.port.submit(command)
        return self.said.get(timeout=LIMIT)

    def extends(
        self, source: Path, last: int, sandbox: Path, ends: int = 0, **changes: Any
    ) -> Path:
        """Extend the snapshot `source` as an executor does, and return the new file."""
        url = self.asks(PublishChanges(cluster_id=ID, after=LAST, last=last, seconds=LIMIT)).url
        own = SavedSnapshot(sha256="", size=1, revision=LAST, applied_index=7, path=str(source))
        order = evolve(extend(revision=last, url=url), **{"cluster_id": ID, **changes})
        command = WriteExtended(order=order, snapshot=own, path="reseed/2/extended.db")
        sandbox.mkdir(exist_ok=True)
        with durable_writes(sandbox):
            made = write_extended(command, sandbox, lambda: None)
        assert (made.revision, made.applied_index) == (ends or last, 7)
        assert made.sha256 == hashlib.sha256((sandbox / made.path).read_bytes()).hexdigest()
        return sandbox / made.path


@contextmanager
def scheduler(opener: Callable[[], Target], recent: Segment | None) -> Iterator[Scheduler]:
    relay, said = Relay(), queue.SimpleQueue[Event]()
    with served(relay) as address:
        port = ChangesPort(
            said.put,
            relay=relay,
            address=address,
            opener=opener,
            cluster=CLUSTER,
            recent=lambda: recent,
        )
        try:
            yield Scheduler(port, said)
        finally:
            port.close()


def logged_keys(path: Path) -> set[int]:
    with Database(path) as database:
        return {int(one.key.removeprefix(b"log/")) for one in database.newest(b"log/")}


def stored(folder: Path, *segments: Segment) -> Callable[[], Target]:
    """Store a backup at revision 30 with `segments` in `folder`, and return the target's opener."""
    folder.mkdir()
    backups = Backups(DirectoryTarget(folder))
    backup = backups.add(b"unused" + hashlib.sha256(b"unused").digest(), revision=30)
    for one in segments:
        backups.repository.log.write(backup.name, one)
    return lambda: DirectoryTarget(folder)


def test_changes_buffered_in_memory_can_be_replayed_while_the_backup_target_hangs(
    snapshot, tmp_path
) -> None:
    released, before = threading.Event(), snapshot.read_bytes()

    def hanging() -> Target:
        released.wait(LIMIT)
        raise TargetFailed("timed out")

    with scheduler(hanging, segment(20, 90, size=100_000)) as here:
        here.port.submit(FindStoredChanges(cluster_id=ID, after=LAST))
        found = here.asks(FindChanges(cluster_id=ID, after=LAST)).found
        assert (found.last, found.end, found.stored) == (90, 90, False)
        whole = here.extends(snapshot, 90, tmp_path / "whole")
        small = here.extends(snapshot, 90, tmp_path / "small", largest=1)
        released.set()
        assert here.said.get(timeout=LIMIT).reason == "timed out"
    assert logged_keys(whole) == logged_keys(small) == set(range(LAST + 1, 91))
    assert (read_snapshot_facts(whole).compacted, read_snapshot_facts(small).compacted) == (20, 90)
    assert snapshot.read_bytes() == before


@pytest.mark.parametrize(
    ("agrees_until", "log_ends", "ends"), [(70, 60, 70), (70, 80, 80), (55, 60, 60), (LAST, 80, 80)]
)
def test_a_snapshots_newest_writes_are_kept_unless_the_change_log_contradicts_them(
    snapshot, tmp_path, agrees_until, log_ends, ends
) -> None:
    replaced = (put(n, b"log/%d" % (1000 + n), 1) for n in range(agrees_until + 1, 71))
    rewrite(snapshot, tmp_path / "tail", [*segment(LAST, agrees_until).revisions, *replaced])
    with scheduler(stored(tmp_path / "target"), segment(20, log_ends)) as here:
        made = here.extends(tmp_path / "tail", log_ends, tmp_path, ends)
    assert logged_keys(made) == set(range(LAST + 1, ends + 1))


def test_change_log_entries_that_are_not_in_memory_are_read_from_the_backup_storage(
    snapshot, tmp_path
) -> None:
    opener = stored(tmp_path / "target", segment(30, 50), segment(50, 70))
    with scheduler(opener, segment(65, 90)) as here:
        found = here.asks(FindChanges(cluster_id=ID, after=LAST)).found
        assert (found.last, found.end) == (LAST, 90)
        found = here.asks(FindStoredChanges(cluster_id=ID, after=LAST)).found
        assert (found.last, found.end, found.damage) == (90, 90, "")
        assert logged_keys(here.extends(snapshot, 90, tmp_path)) == set(range(LAST + 1, 91))
        assert here.asks(FindChanges(cluster_id="other", after=70)).found.end == 70
        assert here.asks(FindStoredChanges(cluster_id="other", after=LAST)).found.end == LAST


def test_the_change_log_can_be_replayed_only_up_to_its_first_damaged_file(
    snapshot, tmp_path
) -> None:
    opener = stored(tmp_path / "target", segment(30, 50), segment(50, 70), segment(70, 80))
    [file] = (tmp_path / "target").rglob("50-70-*")
    file.write_bytes(file.read_bytes()[:-1])
    with scheduler(opener, None) as here:
        found = here.asks(FindStoredChanges(cluster_id=ID, after=LAST)).found
        assert (found.last, found.end) == (50, 80)
        assert f"{file.name} is damaged" in found.damage
        with pytest.raises(SandboxError, match=file.name):
            here.extends(snapshot, 80, tmp_path)
        assert list((tmp_path / "reseed/2").iterdir()) == []
        assert logged_keys(here.extends(snapshot, 50, tmp_path)) == set(range(LAST + 1, 51))


def test_a_change_log_stream_is_rejected_if_truncated_corrupt_or_from_another_cluster() -> None:
    revisions = segment(1, 30, size=100_000).revisions
    sent = b"".join(encode_stream("c1", revisions))
    blocks = (sent[at : at + 7001] for at in range(0, len(sent), 7001))
    assert tuple(decode_stream("c1", blocks)) == revisions
    changed = [sent[:at] + b"\xff" + sent[at + 1 :] for at in (0, 15, 16, 23, 5000)]
    for cluster_id, data in [("c2", sent), ("c1", sent[:-1]), *(("c1", one) for one in changed)]:
        with pytest.raises(BadSegment):
            list(decode_stream(cluster_id, [data]))
