"""One cluster's backups at a target: listed by their manifests, read back before they count.

`rehearse` tries one out: restored into a folder of its own, started there, and asked what it holds.
Nothing of the cluster is touched; that etcd listens on loopback ports that nobody is told.
"""

from __future__ import annotations

import calendar
import contextlib
import hashlib
import logging
import os
import threading
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from urllib.parse import unquote

from attrs import frozen

from etcdmesos.adapters.backups import age
from etcdmesos.adapters.backups.target import SHORT, NotThere, Target, TargetFailed, Withheld
from etcdmesos.adapters.etcd.gateway import Gateway, GatewayError
from etcdmesos.adapters.etcd.snapshot import SnapshotHash
from etcdmesos.adapters.processes.child_process import CannotStart
from etcdmesos.adapters.processes.reseed_programs import Programs, Running
from etcdmesos.backups import manifest as names
from etcdmesos.backups.manifest import (
    MANIFEST,
    SNAPSHOT,
    BadManifest,
    Catalogue,
    Manifest,
    decode,
    encode,
    newest_first,
)
from etcdmesos.cluster.state.commands import (
    AbandonBackup,
    DeleteBackup,
    PrepareUpload,
    ReadCatalogue,
    VerifyBackup,
)
from etcdmesos.cluster.state.events import BackupVerified, CatalogueRead, UploadPrepared
from etcdmesos.protocol.orders import COPIED
from etcdmesos.statemachine.ports import Post
from etcdmesos.statemachine.step import Command, CommandDone, Event
from etcdmesos.statemachine.threads import OrderedWorker, Port

log = logging.getLogger(__name__)


_STAMP = "%Y%m%dT%H%M%SZ"
_MANIFEST_BYTES = 64 * 1024


@frozen(kw_only=True)
class Content:
    """What was read back of a snapshot."""

    size: int
    sha256: str
    """Of all of it, in hex."""


class Damaged(TargetFailed):
    """What lies there is not what was put there; another time it will be no better."""


class Library:
    """May be used from one thread at a time."""

    def __init__(
        self,
        target: Target,
        cluster: str,
        wall_clock: Callable[[], float],
        keys: age.PrivateKeys = age.NO_KEYS,
    ) -> None:
        """`target` is the folder of that cluster; `wall_clock` gives Unix time.  Only `check` and
        `fetch` need `keys`, for encrypted backups."""
        self._keys = keys
        self._target = target
        self._cluster = cluster
        self._wall_clock = wall_clock
        self._manifests: dict[str, Manifest] = {}
        self._names: frozenset[str] = frozenset()
        """Those that were there when it was last looked."""

    def new_name(self, origin: str, generation: int, epoch: int) -> str:
        """A name for a backup begun now; none that is there already, also when the clock was put
        back."""
        seconds = self._wall_clock()
        while True:
            stamp = time.strftime(_STAMP, time.gmtime(seconds))
            name = names.name_of(stamp, origin, generation, epoch)
            if name not in self._names:
                return name
            seconds += 1.0

    def catalogue(self) -> Catalogue:
        """What lies there.  Raises TargetFailed; a single manifest that is unreadable is logged,
        and its backup is neither listed nor called unfinished.  Where none can be read, it is not
        the manifests that are wrong."""
        files = set(self._target.files())
        manifests = {n for f in files if (n := names.stem(f, names.MANIFEST))}
        snapshots = {n for f in files if (n := names.stem(f, names.SNAPSHOT))}
        self._names = frozenset(manifests | snapshots)
        self._manifests = {n: m for n, m in self._manifests.items() if n in manifests}
        ignored: list[BadManifest | Withheld] = []
        for name in sorted(manifests - self._manifests.keys()):
            try:
                self._manifests[name] = self._manifest(name)
            except NotThere:  # somebody was interrupted between the file and the index
                manifests.discard(name)
            except (BadManifest, Withheld) as error:
                ignored.append(error)
        withheld = [one for one in ignored if isinstance(one, Withheld)]
        if withheld and not self._manifests:
            raise withheld[-1]
        if ignored:  # in one line, as a store may have archived all that are older than a month
            log.warning(
                "backups are ignored", extra={"count": len(ignored), "reason": str(ignored[-1])}
            )
        counted = [m for name, m in self._manifests.items() if name in snapshots]
        return Catalogue(
            backups=newest_first(counted),
            unfinished=tuple((n, taken_at(n)) for n in sorted(snapshots - manifests)),
            broken=tuple(sorted(manifests - {m.name for m in counted})),
            read_at=self._wall_clock(),
        )

    def _manifest(self, name: str) -> Manifest:
        """Raises BadManifest and TargetFailed."""
        content = b""
        with self._target.read(name + names.MANIFEST, seconds=SHORT.total) as blocks:
            for block in blocks:
                content += block
                if len(content) > _MANIFEST_BYTES:
                    raise BadManifest(f"the manifest of {name} is too long")
        return decode(content, self._cluster, name)

    @contextlib.contextmanager
    def _snapshot(
        self, name: str, encryption: names.Encryption | None, seconds: float
    ) -> Iterator[Iterator[bytes]]:
        """The snapshot's blocks, in plaintext.  Raises TargetFailed and NoKey."""
        with self._target.read(name + names.SNAPSHOT, seconds=seconds) as blocks:
            if encryption is None:
                yield blocks
                return
            try:
                yield age.decrypt(blocks, self._keys, name, encryption.recipients)
            except age.NotDecrypted as error:
                raise Damaged(f"{name} {error}") from None

    def read_back(
        self, name: str, *, seconds: float, encryption: names.Encryption | None = None
    ) -> Content:
        """Read the snapshot to its end.  Raises TargetFailed; Damaged when it does not end in the
        hash of what precedes it, as etcd's snapshots do."""
        found = SnapshotHash()
        with self._snapshot(name, encryption, seconds) as blocks:
            for block in blocks:
                found.take(block)
        if not found.sound:
            raise Damaged(f"{name} is damaged: it does not end in its own hash")
        return Content(size=found.size, sha256=found.sha256)

    def count(self, manifest: Manifest, *, seconds: float) -> None:
        """Read the snapshot back and, if it is what `manifest` says, let it count from now on.

        Needs no private key.  Raises TargetFailed.
        """
        if manifest.encryption is None:
            self.check(manifest, seconds=seconds)
        else:
            _compare(manifest.name, self._stored(manifest.name, seconds), manifest.encryption)
        self._target.write(manifest.name + names.MANIFEST, encode(manifest))
        self._manifests[manifest.name] = manifest

    def check(self, manifest: Manifest, *, seconds: float) -> None:
        """Raises Damaged unless the snapshot is what `manifest` says; TargetFailed and NoKey."""
        found = self.read_back(manifest.name, seconds=seconds, encryption=manifest.encryption)
        _compare(manifest.name, found, manifest)

    def _stored(self, name: str, seconds: float) -> Content:
        """The file as it is at the target."""
        size, whole = 0, hashlib.sha256()
        with self._target.read(name + names.SNAPSHOT, seconds=seconds) as blocks:
            for block in blocks:
                size += len(block)
                whole.update(block)
        return Content(size=size, sha256=whole.hexdigest())

    def fetch(self, manifest: Manifest, path: Path, *, seconds: float) -> None:
        """Write the snapshot to `path`, which has its name only once it is what `manifest` says.
        It is for its user alone: all that is in etcd is in it.

        It is written in plaintext.  Raises TargetFailed, NoKey, and OSError when it cannot be
        written.
        """
        whole = hashlib.sha256()
        partial = path.with_name(f".{path.name}.partial")
        partial.unlink(missing_ok=True)  # of one that was killed
        try:
            with self._snapshot(manifest.name, manifest.encryption, seconds) as blocks:
                with open(partial, "xb", opener=_private) as stream:
                    for block in blocks:
                        whole.update(block)
                        stream.write(block)
            if whole.hexdigest() != manifest.sha256:
                raise Damaged(f"{manifest.name} is damaged: its SHA-256 is wrong")
            partial.replace(path)
        finally:
            partial.unlink(missing_ok=True)

    def delete(self, name: str) -> None:
        """Remove a backup; it stops counting first.  Raises TargetFailed."""
        for suffix in (names.MANIFEST, names.SNAPSHOT):
            self._target.delete(name + suffix)
        self._manifests.pop(name, None)


def _compare(name: str, found: Content, expected: Manifest | names.Encryption) -> None:
    """Raises Damaged unless size and hash are as expected."""
    if (found.size, found.sha256) != (expected.size, expected.sha256):
        raise Damaged(
            f"{name} is damaged: {found.size} bytes of SHA-256 {found.sha256[:12]}… "
            f"came back instead of {expected.size} of {expected.sha256[:12]}…"
        )


def _private(path: str, flags: int) -> int:
    return os.open(path, flags, mode=0o600)


def named(path: str) -> Path:
    """What the path of a `file://` address names on this host: as it stands or, if that is not
    there, as addresses are written, with %20 for a space."""
    plain, read = Path(path), Path(unquote(path))
    return read if not plain.exists() and read.parent.exists() else plain


def taken_at(name: str) -> float:
    """Unix time that a backup's name says; 0 when it says none."""
    with contextlib.suppress(ValueError):
        return float(calendar.timegm(time.strptime(name.partition("-")[0], _STAMP)))
    return 0.0


# Carries out what the core asks of the target: looks, ways in, counting, deleting.
#
# One thing after the other, on a thread of its own; each ends within a limit.  The target is
# opened when it is first needed, and again after a failure to open it.


CLOSE_SECONDS = 2.0


class BackupPort(Port):
    """A CommandPort for everything that is asked of the target."""

    carries_out = (ReadCatalogue, PrepareUpload, VerifyBackup, AbandonBackup, DeleteBackup)
    harmless = (ReadCatalogue,)
    expected = (TargetFailed,)
    knows_secrets = True
    close_seconds = CLOSE_SECONDS

    def __init__(
        self,
        post: Post[Event],
        opener: Callable[[], Target],
        cluster: str,
        wall_clock: Callable[[], float] = time.time,  # noqa: TID251
    ) -> None:
        """`opener` opens the folder of that cluster, and may raise TargetFailed."""
        super().__init__(post, OrderedWorker("backups"))
        self._opener = opener
        self._cluster = cluster
        self._wall_clock = wall_clock
        self._opened: tuple[Target, Library] | None = None

    def _carry_out(self, command: Command) -> Event:
        return carry_out(command, *self._target())

    def _target(self) -> tuple[Target, Library]:
        if self._opened is None:
            target = self._opener()
            self._opened = target, Library(target, self._cluster, self._wall_clock)
        return self._opened


def carry_out(command: Command, target: Target, library: Library) -> Event:
    """Do what `command` asks of the target, and say what came of it.  Raises TargetFailed."""
    match command:
        case ReadCatalogue():
            return CatalogueRead(catalogue=library.catalogue())
        case PrepareUpload():
            name = library.new_name(command.origin, command.generation, command.epoch)
            way = target.way_in(name + SNAPSHOT, size=command.size, seconds=command.seconds)
            return UploadPrepared(name=name, taken_at=taken_at(name), way=way)
        case VerifyBackup(manifest=manifest):
            target.finish(manifest.name + SNAPSHOT, command.way, command.tags)
            library.count(manifest, seconds=command.seconds)
            return BackupVerified(manifest=manifest)
        case AbandonBackup(name=name):
            # Its being counted may have been given up by then, and done all the same.
            if name + MANIFEST not in target.files():
                target.abandon(name + SNAPSHOT, command.way)
            return CommandDone(command=command)
        case _:
            assert isinstance(command, DeleteBackup)
            library.delete(command.name)
            return CommandDone(command=command)


NAME = "rehearsal"
RESTORE_SECONDS = 600.0
START_SECONDS = 60.0
"""Both plus the time for its size."""
ASK_SECONDS = 10.0
_LOOK_EVERY = 0.1


@frozen(kw_only=True)
class Rehearsal:
    """What a restored backup holds, and how long it took until it served."""

    keys: int
    revision: int
    fetch_seconds: float
    restore_seconds: float
    start_seconds: float


def rehearse(
    library: Library, manifest: Manifest, *, etcd: Path, tool: Path, folder: Path, seconds: float
) -> Rehearsal:
    """Try `manifest` out in `folder`, which must be empty; `tool` is etcdutl, before 3.5 etcdctl.

    `seconds` is how long fetching may take.  Raises TargetFailed, CannotStart, GatewayError and
    OSError.
    """
    began = time.monotonic()
    snapshot = folder / "snapshot.db"
    library.fetch(manifest, snapshot, seconds=seconds)
    fetched = time.monotonic()
    programs, longer = Programs(folder, threading.Event()), manifest.size / COPIED
    try:
        data = folder / "data"
        restore = ("snapshot", "restore", str(snapshot), f"--data-dir={data}", f"--name={NAME}")
        peer = "http://127.0.0.1:1"
        programs.run(
            tool,
            (*restore, f"--initial-cluster={NAME}={peer}", f"--initial-advertise-peer-urls={peer}"),
            RESTORE_SECONDS + longer,
        )
        restored = time.monotonic()
        with programs.copy_of(str(etcd), str(data), NAME) as running:
            gateway = Gateway(running.client_url, ASK_SECONDS)
            keys, revision = _answers(running, lambda: _asked(gateway), START_SECONDS + longer)
            served = time.monotonic()
    finally:
        programs.close()
    if revision < manifest.revision:
        raise TargetFailed(
            f"{manifest.name} was restored at revision {revision} of {manifest.revision}"
        )
    return Rehearsal(
        keys=keys,
        revision=revision,
        fetch_seconds=fetched - began,
        restore_seconds=restored - fetched,
        start_seconds=served - restored,
    )


def _asked(gateway: Gateway) -> tuple[int, int]:
    return gateway.count_keys(), gateway.status().revision


def _answers(
    running: Running, ask: Callable[[], tuple[int, int]], within: float
) -> tuple[int, int]:
    """What it answers, once it does.  Raises CannotStart, and GatewayError when it never does."""
    deadline = time.monotonic() + within
    while True:
        try:
            return ask()
        except GatewayError:
            if time.monotonic() > deadline:
                raise
        if said := running.ended(_LOOK_EVERY):
            raise CannotStart(f"etcd on the restored data: {said}")
