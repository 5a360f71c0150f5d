"""Clusters that write one repository with the real adapters, and remember what they held."""

import hashlib
import math
from pathlib import Path

from attrs import Factory, define

from etcdmesos.adapters.backups import age
from etcdmesos.adapters.backups.change_log.following import ChangeRecorder
from etcdmesos.adapters.backups.change_log.log_clock import LogClock
from etcdmesos.adapters.backups.repository import BackupRepository
from etcdmesos.adapters.backups.targets.directory import DirectoryTarget
from etcdmesos.adapters.etcd_files.bbolt_writer import Writer
from etcdmesos.adapters.etcd_files.protobuf import encode_message
from etcdmesos.backups.changes import Change, Revision, Users
from etcdmesos.backups.manifest import Branch, Encryption, Manifest, stored_as
from etcdmesos.change_log.model import OpenLog, ReadChanges, StoreSegment
from etcdmesos.etcd import buckets
from tests.support.age_keys import Key

KEYS = (Key.new(), Key.new())


class BackupSite:
    """The backup target and the clock that all clusters share."""

    def __init__(self, work: Path) -> None:
        self.work, self.folder = work, work / "shop"
        self.folder.mkdir()
        self.target = DirectoryTarget(self.folder)
        self.now = 1_795_000_000.0

    def repository(self, keys: tuple[Key, ...] = KEYS) -> BackupRepository:
        private = age.PrivateKeys(read=lambda: [key.private for key in keys])
        return BackupRepository(self.target, "shop", lambda: self.now, private)

    def is_complete(self, backup: Manifest) -> bool:
        return all((self.folder / (backup.name + suffix)).exists() for suffix in (".db", ".json"))


@define(kw_only=True, eq=False, repr=False)
class FakeCluster:
    """A stand-in for etcd.  Restored data is compared with what it remembers."""

    owner: str
    origin: str
    generation: int = 1
    branch: Branch | None = None
    restored_from: str = ""
    since: float
    until: float = math.inf
    data_by_revision: dict[int, dict[bytes, bytes]]
    """The keys and values at each revision."""
    inherited: list[Revision] = Factory(list)
    writes: list[Revision] = Factory(list)
    backups: list[Manifest] = Factory(list)
    unwatched: list[tuple[float, float]] = Factory(list)
    """The periods for which a crash of the scheduler has lost the times of writes."""

    @property
    def id(self) -> str:
        return f"{self.origin}{self.generation:08}"

    @property
    def revision(self) -> int:
        return max(self.data_by_revision)

    def revision_at(self, at: float) -> int:
        return min(self.data_by_revision) + sum(write.at <= at for write in self.writes)

    def write(self, now: float) -> None:
        """Add a revision that puts a globally unique value, and sometimes deletes another key."""
        number, data = self.revision + 1, dict(self.data_by_revision[self.revision])
        key = b"key-%d" % (number % 5)
        data[key] = f"{self.id} at {number}".encode()
        changes = [
            Change(False, encode_message({1: key, 2: number, 3: number, 4: 1, 5: data[key]}))
        ]
        if number % 3 == 0 and (deleted := min(data)) != key:
            del data[deleted]
            changes.append(Change(True, encode_message({1: deleted})))
        self.data_by_revision[number] = data
        self.writes.append(Revision(number, now, tuple(changes)))

    def snapshot(self, scratch: Path, compacted: int) -> bytes:
        """Return an etcd snapshot of all writes, marked as compacted at revision `compacted`."""
        entries = (
            (buckets.NAME.pack(write.number, buckets.SEPARATOR, n) + buckets.DELETED * deleted, kv)
            for write in (*self.inherited, *self.writes)
            for n, (deleted, kv) in enumerate(write.changes)
        )
        compaction = buckets.FINISHED_COMPACTION, buckets.first_key_of_revision(compacted)
        with scratch.open("w+b") as file:
            writer = Writer(file, 4096)
            writer.add_entries(buckets.KEYS, entries)
            writer.add_entries(buckets.META, [compaction])
            writer.finish()
        database = scratch.read_bytes()
        return database + hashlib.sha256(database).digest()


class FakeWatch:
    def __init__(self, cluster: FakeCluster, deliver) -> None:
        self._cluster, self._deliver = cluster, deliver

    def poll(self) -> tuple[int, Users]:
        self._deliver(self._cluster.writes)
        return self._cluster.revision, Users(1, False)

    def close(self) -> None:
        """Do nothing, because there is no connection."""


class BackupWriter:
    """A scheduler process, which gives the adapters the commands that the controller would."""

    def __init__(
        self, site: BackupSite, cluster: FakeCluster, key: Key | None, epoch: int = 1
    ) -> None:
        self.site, self.cluster, self.epoch = site, cluster, epoch
        self.repository = site.repository(keys=())
        self.stored_revision, self.stored_at = 0, site.now
        self._recipients = (key.public,) if key else ()
        self._recorder = ChangeRecorder(
            lambda _command, _after, deliver, _ttls: FakeWatch(cluster, deliver),
            lambda: site.target,
            LogClock(lambda: site.now, lambda: site.now),
        )

    def write(self, count: int) -> None:
        for _ in range(count):
            self._watch()
            self.cluster.write(self.site.now)
            self._watch(seconds=0)

    def store(self) -> None:
        """Store the recent changes as a segment, if this process follows the cluster yet."""
        if self.stored_revision:
            self._watch()
            folder = self.cluster.backups[-1].name
            self._recorder.carry_out(StoreSegment(cluster_id=self.cluster.id, backup=folder))
            self.stored_revision, self.stored_at = self.cluster.revision, self.site.now

    def back_up(self, *, busy: bool = False) -> None:
        """Take a backup, and continue the change log in its folder.

        If `busy`, there are writes just before the snapshot and during its upload.  Earlier history
        is compacted, so that it cannot make up for the log.
        """
        site, cluster = self.site, self.cluster
        site.now += 1
        name = self.repository.new_name(cluster.origin, cluster.generation, self.epoch)
        taken_at, compacted = site.now, cluster.revision
        self.write(busy)
        content = cluster.snapshot(site.work / "snapshot.db", compacted)
        manifest = Manifest(
            name=name,
            cluster="shop",
            framework=cluster.owner,
            cluster_id=cluster.id,
            generation=cluster.generation,
            branch=cluster.branch,
            restored_from=cluster.restored_from,
            member="etcd-1",
            taken_at=taken_at,
            revision=cluster.revision,
            term=2,
            etcd_version="3.5.30",
            tool="test",
            **_size_and_hash(content),
        )
        if recipients := self._recipients:
            content = b"".join(age.encrypt([content], len(content), recipients)[1])
            manifest = stored_as(
                manifest, encryption=Encryption(recipients=recipients, **_size_and_hash(content))
            )
        (site.folder / f"{name}.db").write_bytes(content)
        if busy:
            self.write(1)
            self.store()
        self.repository.verify_and_commit(manifest, seconds=60)
        cluster.backups.append(manifest)
        self.follow(manifest.revision)

    def follow(self, after: int) -> None:
        """Open the last backup's folder.  A process that has no watch yet starts one at `after`."""
        *earlier, base = self.cluster.backups
        previous = next(filter(self.site.is_complete, reversed(earlier)), None)
        self._recorder.carry_out(
            OpenLog(
                cluster_id=self.cluster.id,
                base=base,
                previous=previous,
                public_keys=self._recipients,
            )
        )
        if not self.stored_revision:
            self.stored_revision = after
            self._watch(restart_at=after)
        self.store()

    def _watch(self, seconds: float = 1, restart_at: int = 0) -> None:
        """Advance the clock, and read new changes if this process follows the cluster yet."""
        self.site.now += seconds
        if self.stored_revision:
            member = {"cluster_id": self.cluster.id, "client_url": "member", "outside": False}
            self._recorder.carry_out(ReadChanges(**member, restart_at=restart_at))


def _size_and_hash(content: bytes) -> dict:
    return {"size": len(content), "sha256": hashlib.sha256(content).hexdigest()}
