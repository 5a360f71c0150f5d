"""Builds a backup folder with snapshots and a change log of real etcds, at predictable times.

Revision N of the first cluster arrived at `unix_time_of(N)`.  The second cluster repeats revision
numbers, as if restored by a tool that cannot raise them.  Its revision N arrived at
`unix_time_of(100 + N)`.
"""

import base64
import hashlib
from collections.abc import Iterator, Sequence
from contextlib import closing, contextmanager
from pathlib import Path

from attrs import define, field

from etcdmesos.adapters.backups import age
from etcdmesos.adapters.backups.repository import BackupRepository
from etcdmesos.adapters.backups.targets.directory import DirectoryTarget
from etcdmesos.adapters.etcd.gateway import Gateway
from etcdmesos.adapters.etcd.watch import Watch
from etcdmesos.adapters.etcd_files.database import Database
from etcdmesos.backups.changes import Extent, Revision, Segment
from etcdmesos.backups.manifest import (
    Encryption,
    Manifest,
    make_backup_name,
    origin_of,
    stored_as,
)
from etcdmesos.units import iso, iso_ms
from tests.adapters.backups.places import CLUSTER
from tests.end_to_end.json_api import call
from tests.support.real_etcd import REQUEST_TIMEOUT, etcd_cluster, etcdctl
from tests.support.waiting import until

VERSION = "3.5.30"
BINARY_KEY, BINARY_VALUE = b"/orders/\xff\x1b[2J", b"\x00\xfe\n"
Keys = dict[bytes, bytes]


def unix_time_of(revision: float) -> float:
    """Return the Unix time at which the first cluster's `revision` arrived."""
    return 1_700_000_000.0 + 10 * revision


def iso_time_of(revision: float) -> str:
    """Return `unix_time_of(revision)` in ISO format."""
    return iso_ms(unix_time_of(revision))


@define
class History:
    """The keys at each revision of one etcd, with its watch events and snapshots."""

    url: str
    generation: int
    cluster_id: str
    framework: str = "production"
    states: dict[int, Keys] = field(factory=lambda: {1: {}})
    revisions: list[Revision] = field(factory=list)
    snapshots: dict[int, bytes] = field(factory=dict)

    def put(self, key: bytes, value: bytes) -> None:
        self._write("put", {"key": key, "value": value}, {**self._current_keys, key: value})

    def delete(self, prefix: bytes) -> None:
        remaining = {
            key: value for key, value in self._current_keys.items() if not key.startswith(prefix)
        }
        end = prefix[:-1] + bytes([prefix[-1] + 1])
        self._write("deleterange", {"key": prefix, "range_end": end}, remaining)

    def snapshot(self, path: Path) -> None:
        etcdctl(VERSION, self.url, "snapshot", "save", str(path))
        self.snapshots[max(self.states)] = path.read_bytes()

    @property
    def _current_keys(self) -> Keys:
        return self.states[max(self.states)]

    def _write(self, method: str, body: dict[str, bytes], state: Keys) -> None:
        """Call a KV method, and save `state` as the keys expected at the new revision."""
        encoded = {name: base64.b64encode(value).decode() for name, value in body.items()}
        self.states[int(call(self.url, f"/v3/kv/{method}", encoded)["header"]["revision"])] = state

    def time_of(self, revision: float) -> float:
        return unix_time_of(revision + 100 * (self.generation - 1))

    def backup_name(self, revision: int) -> str:
        """Return the name of the backup at `revision`."""
        stamp = iso(self.time_of(revision)).replace("-", "").replace(":", "")
        return make_backup_name(stamp, origin_of(self.framework), self.generation, 1)


@contextmanager
def _recording(folder: Path, generation: int) -> Iterator[History]:
    """Yield the History of a new etcd.  On exit, fill its revisions from a watch."""
    with etcd_cluster(VERSION, 1, folder / f"etcd-{generation}") as cluster:
        url = cluster.members[0].client_url
        history = History(url, generation, Gateway(url, REQUEST_TIMEOUT).status().cluster_id)
        yield history
        with closing(Watch(url, history.cluster_id, 1, history.revisions.extend)):
            until(
                lambda: len(history.revisions) == len(history.states) - 1, "every revision arrived"
            )


def record_histories(folder: Path) -> tuple[History, History]:
    """Write to two real etcds, and return their histories.

    The first has revisions 2 to 12, of which 11 deletes /orders/, and snapshots at 2 and 9.  The
    second has revisions 2 to 4, and a snapshot at 2.
    """
    with _recording(folder, 1) as first:
        first.put(b"/config", b"a")
        first.snapshot(folder / "snapshot")
        for number in range(3, 9):
            first.put(b"/orders/%d" % (number % 4), b"secret-%d" % number)
        first.put(b"/config", b"/orders/ is in this value")
        first.snapshot(folder / "snapshot")
        first.put(BINARY_KEY, BINARY_VALUE)
        first.delete(b"/orders/")
        first.put(b"/config", b"b")
    with _recording(folder, 2) as second:
        second.put(b"/config", b"c")
        second.snapshot(folder / "snapshot")
        second.put(b"/orders/new", b"3")
        second.put(b"/orders/new", b"4")
    return first, second


class BackupFolder:
    """A cluster's folder at a target."""

    def __init__(self, target: Path, recipients: Sequence[str] = ()) -> None:
        self.folder = target / CLUSTER
        self.folder.mkdir(parents=True)
        self.flags = (f"-backup-url=file://{target}", f"-cluster-name={CLUSTER}")
        self._recipients = tuple(recipients)
        self._repository = BackupRepository(
            DirectoryTarget(self.folder), CLUSTER, lambda: unix_time_of(0)
        )

    def add_first_cluster(self, history: History) -> None:
        """Add the first cluster.  Its log ends at revision 12, and is idle until
        `unix_time_of(20)`."""
        self.add_backup(history, 2, (2, 5), (5, 8), (8, 10))
        self.add_backup(history, 9, (8, 10), (10, 12))
        self.add_segment(
            history, 9, Extent(after=12, last=12, since=unix_time_of(12.5), until=unix_time_of(20))
        )

    def add_backup(
        self, history: History, revision: int, *segments: tuple[int, int], **fields
    ) -> None:
        """Add the backup at `revision`.  Each segment ends 5 s after its last revision."""
        content, name = history.snapshots[revision], history.backup_name(revision)
        manifest = Manifest(
            name=name,
            cluster=CLUSTER,
            framework=history.framework,
            cluster_id=history.cluster_id,
            generation=history.generation,
            member="etcd-1",
            taken_at=history.time_of(revision),
            revision=revision,
            term=2,
            etcd_version=VERSION,
            size=len(content),
            sha256=hashlib.sha256(content).hexdigest(),
            tool="test",
            **fields,
        )
        if self._recipients:
            content = b"".join(age.encrypt([content], len(content), self._recipients)[1])
            sha256 = hashlib.sha256(content).hexdigest()
            encryption = Encryption(recipients=self._recipients, size=len(content), sha256=sha256)
            manifest = stored_as(manifest, encryption=encryption)
        (self.folder / f"{name}.db").write_bytes(content)
        self._repository.verify_and_commit(manifest, seconds=REQUEST_TIMEOUT)
        for after, last in segments:
            since, end = history.time_of(after + 0.5), history.time_of(last + 0.5)
            self.add_segment(
                history, revision, Extent(after=after, last=last, since=since, until=end)
            )

    def add_segment(self, history: History, backup: int, extent: Extent) -> None:
        in_extent = (
            revision
            for revision in history.revisions
            if extent.after < revision.number <= extent.last
        )
        revisions = tuple(
            revision._replace(at=history.time_of(revision.number)) for revision in in_extent
        )
        segment = Segment(cluster_id=history.cluster_id, extent=extent, revisions=revisions)
        self._repository.log.write(history.backup_name(backup), segment, self._recipients)

    def segments(self, after: int, last: int) -> list[Path]:
        """Return the path of each copy of a segment, oldest backup first."""
        return sorted(self.folder.glob(f"*.log/{after}-{last}-*"))


def damage(file: Path) -> None:
    """Flip one bit in the middle of `file`."""
    content = bytearray(file.read_bytes())
    content[len(content) // 2] ^= 1
    file.write_bytes(content)


def revision_and_keys(snapshot: Path) -> tuple[int, Keys]:
    """Return the snapshot's revision and keys."""
    with Database(snapshot) as database:
        return database.facts.revision, {entry.key: entry.value for entry in database.newest(b"")}
