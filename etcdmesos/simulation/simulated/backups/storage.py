"""The simulated backup target: a file server that faults can make misbehave.

A backup is committed once its manifest is written.  A `StorageWatcher` is notified of every
manifest that is written and every backup that is removed.
"""

import contextlib
import hashlib
import time
from collections.abc import Callable, Iterable, Iterator
from functools import lru_cache
from random import Random
from typing import Protocol

from attrs import define, field, frozen

from etcdmesos.adapters.backups.catalogue import taken_at
from etcdmesos.adapters.backups.target import NotThere, TargetFailed
from etcdmesos.backups.changes import Revision
from etcdmesos.backups.manifest import (
    MANIFEST_SUFFIX,
    SNAPSHOT_SUFFIX,
    Manifest,
    backup_name_of_file,
    decode,
    encode,
    make_backup_name,
    origin_in,
)
from etcdmesos.protocol.orders import Means, UploadTarget
from etcdmesos.simulation.engine.clock import Clock, ProcessClock
from etcdmesos.simulation.engine.network import Network
from etcdmesos.simulation.facts import BackupRemoved
from etcdmesos.simulation.simulated.backups.segments import Segments, StoredSegment
from etcdmesos.simulation.simulated.etcd.data_directory import Snapshot
from etcdmesos.simulation.simulated.etcd.state import State

BACKUP_ENDPOINT = "backups"
CLUSTER = "simulated"
UNIX_START = 1_795_000_000.0
"""The Unix time at which a simulation starts.  All wall clocks are accurate."""
HOUR = 3600.0
FOREIGN_ORIGIN = "0f0e0d0c"
"""The origin of another framework's backups, of the same cluster name."""
EARLIER_ORIGIN = "1f1e1d1c"
"""The origin of an earlier cluster, from whose backups the new one is restored."""


@frozen(kw_only=True)
class UploadedSnapshot:
    """The facts about an uploaded snapshot, against which oracles check its manifest."""

    snapshot: Snapshot
    learner: bool
    """Whether the snapshot was taken from a learner."""
    taken_at: float = 0.0


@frozen(kw_only=True, eq=False)
class PublishedDownload:
    """A snapshot or a part of the change log that a scheduler serves at a temporary URL."""

    name: str
    scheduler_host: str
    expires_at: float
    clock: ProcessClock
    """The clock of the scheduler's process."""
    rebuilt_snapshot: Snapshot | None = None
    """The snapshot built from the backup and the change log, if that is served instead."""
    revisions: Callable[[], Iterable[Revision]] | None = None
    """A function that reads change log revisions, if those are served instead."""


@lru_cache(maxsize=1024)
def _decode_manifest(content: bytes, name: str) -> Manifest:
    return decode(content, CLUSTER, name)


class StorageWatcher(Protocol):
    """An observer of the changes at the backup target."""

    def on_backup_completed(self, manifest: Manifest, upload: UploadedSnapshot | None) -> None:
        """Record a new manifest.  `upload` is None if the stored snapshot does not match it."""
        ...

    def on_backup_found(self, manifest: Manifest) -> None:
        """Record an intact backup that existed before the simulation started."""
        ...

    def on_backup_removed(self, removed: BackupRemoved) -> None:
        """Record the removal of a committed backup, or of a snapshot without a manifest."""
        ...

    def on_segment_stored(self, segment: StoredSegment) -> None:
        """Record that a complete segment was stored."""
        ...

    def before_folder_removed(self, folder: str) -> None:
        """Record that a folder of segments is about to be deleted."""
        ...


@define(eq=False)
class Storage:
    """One cluster's folder at the backup target, and the faults that are active there."""

    clock: Clock = field(repr=False)
    network: Network = field(repr=False)
    random: Random = field(repr=False)
    """A separate generator, so that backups do not shift other random draws."""
    watcher: StorageWatcher = field(repr=False)
    from_earlier_cluster: bool = False
    """Whether the initial backups belong to an earlier cluster instead of this one."""
    keeps_partial: bool = False
    """Whether an interrupted upload leaves a partial file under the final name."""
    refusing: bool = False
    stalled: bool = False
    """Whether the server accepts connections but never responds."""
    bare: bool = False
    """Whether the file system is unmounted, which leaves an empty, unwritable mount point."""
    full: bool = False
    cutting: bool = False
    """Whether connections break while they transfer a snapshot."""
    truncating: bool = False
    """Whether the server confirms an upload but stores only half of it."""
    mute: bool = False
    """Whether half of the responses to successful writes and deletes are lost."""
    downloads: dict[str, PublishedDownload] = field(factory=dict)
    """The downloads that schedulers have published for executors, by URL."""
    rebuilt_hashes: set[str] = field(factory=set)
    """The SHA-256 of each snapshot that was built from a backup and the change log."""
    segments: Segments = field(factory=Segments)
    _files: dict[str, bytes] = field(factory=dict)
    _uploads: dict[str, UploadedSnapshot] = field(factory=dict)
    _removed: set[str] = field(factory=set)
    """The names of the committed backups whose removal has been reported."""
    _damaged: set[str] = field(factory=set)
    """The names of the backups that a fault damaged after they were committed."""
    _has_initial_files: bool = False

    @property
    def unix_time(self) -> float:
        return UNIX_START + self.clock.now

    def heal(self) -> None:
        """End all faults of the server."""
        self.refusing = self.stalled = self.full = self.bare = False
        self.cutting = self.truncating = self.mute = False

    def register_upload(self, upload: UploadedSnapshot) -> None:
        """Remember a snapshot that is being uploaded, by its SHA-256."""
        self._uploads[upload.snapshot.sha256] = upload

    def add_initial_files(self, origin: str) -> None:
        """Create, once, the files that predate the simulation.

        These are an operator's file, another framework's backup, and at random a partial upload and
        some old backups.  `origin` is the part of their names that identifies the framework.
        """
        if self._has_initial_files:
            return
        self._has_initial_files = True
        origin = EARLIER_ORIGIN if self.from_earlier_cluster else origin
        self._files["read-me.txt"] = b"the operator's"
        self._add_old_backup(FOREIGN_ORIGIN, 30 * HOUR)
        # A cluster that is restored from an earlier one needs at least one.
        for number in range(max(self.random.choice((0, 0, 2, 5)), self.from_earlier_cluster)):
            self._add_old_backup(origin, (6 * number + 1.5) * HOUR)
        if self.random.random() < 0.5:
            self._files[f"{self._old_backup_name(origin, 3 * HOUR)}{SNAPSHOT_SUFFIX}"] = b"half"

    def _old_backup_name(self, origin: str, age: float) -> str:
        """Return the name of a backup that the framework `origin` took `age` seconds ago."""
        stamp = time.strftime("%Y%m%dT%H%M%SZ", time.gmtime(self.unix_time - age))
        return make_backup_name(stamp, origin, 0, 1)

    def _add_old_backup(self, origin: str, age: float) -> None:
        """Store an intact backup that the framework `origin` took `age` seconds ago."""
        name = self._old_backup_name(origin, age)
        state = State()
        state.put_ahead(1, f"before-{origin}-{age:g}", 1)
        snapshot = Snapshot(state, member_id=1, cluster_id=1)
        manifest = Manifest(
            name=name,
            cluster=CLUSTER,
            framework="another" if origin == FOREIGN_ORIGIN else "",
            cluster_id="before",
            generation=0,
            member="etcd-1",
            taken_at=float(int(self.unix_time - age)),
            revision=snapshot.revision,
            term=1,
            etcd_version="3.5.30",
            size=len(snapshot.content),
            sha256=snapshot.sha256,
            tool="before",
        )
        self.register_upload(UploadedSnapshot(snapshot=snapshot, learner=False))
        self._files |= {
            name + SNAPSHOT_SUFFIX: snapshot.content,
            name + MANIFEST_SUFFIX: encode(manifest),
        }
        self.watcher.on_backup_found(manifest)

    # Access for operators, oracles and faults

    def intact_backups(self, origin: str = "") -> tuple[Manifest, ...]:
        """Return the intact backups of the framework `origin` ("" for all), oldest first."""
        matching = [m for m in self.manifests() if origin in ("", origin_in(m.name))]
        return tuple(manifest for manifest in matching if self._intact_upload(manifest))

    def snapshots(self) -> dict[str, Snapshot]:
        """Return the snapshots of the intact committed backups, by backup name."""
        uploads = ((manifest.name, self._intact_upload(manifest)) for manifest in self.manifests())
        return {name: upload.snapshot for name, upload in uploads if upload is not None}

    def is_from_backup(self, snapshot: Snapshot) -> bool:
        """Return whether `snapshot` was uploaded, or built from a backup and the change log."""
        return snapshot.sha256 in self._uploads or snapshot.sha256 in self.rebuilt_hashes

    def committed_backups(self) -> list[tuple[Manifest, Snapshot]]:
        """Return each committed backup with its original snapshot, even if it is damaged now."""
        known = (manifest for manifest in self.manifests() if manifest.sha256 in self._uploads)
        return [(manifest, self._uploads[manifest.sha256].snapshot) for manifest in known]

    def manifests(self) -> list[Manifest]:
        """Return the manifests of all committed backups, oldest first."""
        names = sorted(
            name for file in self._files if (name := backup_name_of_file(file, MANIFEST_SUFFIX))
        )
        return [_decode_manifest(self._files[name + MANIFEST_SUFFIX], name) for name in names]

    def damage_snapshot(self, name: str, *, gone: bool) -> None:
        """Corrupt the snapshot of a committed backup, or delete it if `gone`."""
        self._damaged.add(name)
        if gone:
            del self._files[name + SNAPSHOT_SUFFIX]
        else:
            self._files[name + SNAPSHOT_SUFFIX] = b"rubbish" + self._files[name + SNAPSHOT_SUFFIX]

    def snapshot(self, content: bytes) -> Snapshot:
        """Return the uploaded snapshot whose file has this content."""
        return self._uploads[hashlib.sha256(content).hexdigest()].snapshot

    # File operations.  They may raise TargetFailed even after they have taken effect.

    def check_access(self, endpoint: str) -> None:
        """Raise TargetFailed unless `endpoint` can access the files now."""
        if not self.is_visible_to(endpoint):
            raise NotThere("no such file or directory")

    def is_visible_to(self, endpoint: str) -> bool:
        """Return whether a listing shows the files, which an unmounted (`bare`) target does not.

        Raises TargetFailed if the request fails.
        """
        if not self.network.connected(endpoint, BACKUP_ENDPOINT):
            raise TargetFailed("no connection")
        if self.refusing:
            raise TargetFailed("refused with 503")
        return not self.bare

    def maybe_lose_response(self) -> None:
        """Raise TargetFailed for half of the responses while the `mute` fault is active."""
        if self.mute and self.random.random() < 0.5:
            raise TargetFailed("the connection was cut before the answer was complete")

    def file_names(self) -> tuple[str, ...]:
        """Return the names of all files, sorted."""
        return tuple(sorted(self._files))

    def content(self, file: str) -> bytes:
        """Return the content of `file`.  Raises TargetFailed if it does not exist."""
        if file not in self._files:
            raise TargetFailed(f"reading {file}: refused with 404")
        return self._files[file]

    def put_snapshot(self, file: str, content: bytes) -> None:
        """Store an uploaded snapshot, or only half of it under the `truncating` fault."""
        if self.full:
            raise TargetFailed("refused with 507")
        self._files[file] = content[: len(content) // 2] if self.truncating else content
        self.maybe_lose_response()

    def abort_upload(self, file: str, content: bytes) -> None:
        """Handle an interrupted upload, which leaves half of the file if `keeps_partial`."""
        if self.keeps_partial and file not in self._files:
            self._files[file] = content[: len(content) // 2]

    def put(self, file: str, content: bytes) -> None:
        """Write a small file.  If it is a manifest, tell the watcher that a backup is complete."""
        if self.full:
            raise TargetFailed("refused with 507")
        self._files[file] = content
        if name := backup_name_of_file(file, MANIFEST_SUFFIX):
            manifest = decode(content, CLUSTER, name)
            self.watcher.on_backup_completed(manifest, self._intact_upload(manifest))
        self.maybe_lose_response()

    def remove(self, file: str, *, abandoned: bool = False) -> None:
        """Delete `file` if it exists, and report its backup's removal to the watcher.

        `abandoned` means that an upload was aborted.  Otherwise retention deletes the backup.
        """
        name = backup_name_of_file(file, MANIFEST_SUFFIX) or backup_name_of_file(
            file, SNAPSHOT_SUFFIX
        )
        committed = name + MANIFEST_SUFFIX in self._files
        existed = self._files.pop(file, None) is not None
        # Report a backup only once, although both its manifest and its snapshot are deleted.
        if existed and name and name not in self._removed:
            if committed:
                self._removed.add(name)
            self.watcher.on_backup_removed(
                BackupRemoved(
                    name=name,
                    age=self.unix_time - taken_at(name),
                    was_verified=committed,
                    abandoned=abandoned,
                    remaining_backups=self._remaining_backups(),
                )
            )
        self.maybe_lose_response()

    def _remaining_backups(self) -> tuple[Manifest, ...]:
        """Return the intact backups, and those that a fault has damaged."""
        return tuple(
            manifest
            for manifest in self.manifests()
            if manifest.name in self._damaged or self._intact_upload(manifest)
        )

    def _intact_upload(self, manifest: Manifest) -> UploadedSnapshot | None:
        """Return the upload that `manifest` describes, or None if the stored snapshot differs."""
        content = self._files.get(manifest.name + SNAPSHOT_SUFFIX, b"")
        sha256 = hashlib.sha256(content).hexdigest()
        if (len(content), sha256) != (manifest.size, manifest.sha256):
            return None
        return self._uploads.get(sha256)


@frozen
class SimulatedTarget:
    """A Target that accesses the storage from one network endpoint."""

    storage: Storage
    endpoint: str

    def prepare_upload(self, file: str, *, size: int, seconds: float) -> UploadTarget:
        """Return the URL to which an executor PUTs `file`, in a single part."""
        self.storage.check_access(self.endpoint)
        return UploadTarget(
            means=Means.PUT, parts=(f"http://{BACKUP_ENDPOINT}/{file}",), part_bytes=1 << 40
        )

    def finish(self, file: str, upload: UploadTarget, etags: tuple[str, ...]) -> None:
        """Only check access: a single-part upload needs no completion step."""
        self.storage.check_access(self.endpoint)

    def abandon(self, file: str, upload: UploadTarget) -> None:
        """Delete whatever an aborted upload has left of `file`."""
        self.storage.check_access(self.endpoint)
        self.storage.remove(file, abandoned=True)

    def files(self) -> tuple[str, ...]:
        listed = self.storage.file_names()
        return listed if self.storage.is_visible_to(self.endpoint) else ()

    def folders(self) -> tuple[str, ...]:
        listed = tuple(self.storage.segments.files)
        return listed if self.storage.is_visible_to(self.endpoint) else ()

    @contextlib.contextmanager
    def read(self, file: str, *, seconds: float) -> Iterator[Iterator[bytes]]:
        self.storage.check_access(self.endpoint)
        yield iter((self.storage.content(file),))

    def write(self, file: str, content: bytes) -> None:
        self.storage.check_access(self.endpoint)
        self.storage.put(file, content)

    def delete(self, file: str) -> None:
        self.storage.check_access(self.endpoint)
        self.storage.remove(file)

    def below(self, folder: str) -> SimulatedSubfolder:
        """Return a Target for the subfolder `folder`."""
        return SimulatedSubfolder(self.storage, self.endpoint, folder)

    def delete_folder(self, folder: str) -> None:
        self.storage.check_access(self.endpoint)
        self.storage.watcher.before_folder_removed(folder)
        if folder in self.storage.segments.files:
            self.storage.segments.remove_folder(folder)
            self.storage.maybe_lose_response()


@frozen
class SimulatedSubfolder(SimulatedTarget):
    """A Target for a change log subfolder, to which only schedulers write."""

    folder: str

    def files(self) -> tuple[str, ...]:
        listed = tuple(self.storage.segments.files.get(self.folder, ()))
        return listed if self.storage.is_visible_to(self.endpoint) else ()

    @contextlib.contextmanager
    def read(self, file: str, *, seconds: float) -> Iterator[Iterator[bytes]]:
        self.storage.check_access(self.endpoint)
        content = self.storage.segments.files.get(self.folder, {}).get(file)
        if content is None:
            raise NotThere(f"reading {file}: refused with 404")
        yield iter((content,))

    def write(self, file: str, content: bytes) -> None:
        """Store a change log file, subject to the active faults, and notify the watcher."""
        storage = self.storage
        storage.check_access(self.endpoint)
        if storage.full:
            raise TargetFailed("refused with 507")
        stored_content = content[: len(content) // 2] if storage.truncating else content
        if (segment := storage.segments.put(self.folder, file, stored_content)) is not None:
            storage.watcher.on_segment_stored(segment)
        storage.maybe_lose_response()

    def delete(self, file: str) -> None:
        self.storage.check_access(self.endpoint)
        self.storage.segments.remove(self.folder, file)
        self.storage.maybe_lose_response()
