"""The names and manifests of a cluster's backups, and their order from newest to oldest.

A backup is a snapshot and a manifest, in a folder that is named after the cluster.  The backup's
name gives its time, framework, generation and scheduler epoch.  A file with any other name is never
listed, read or deleted.
"""

import hashlib
import json
import re
from collections.abc import Iterable, Mapping
from functools import lru_cache, partial
from typing import Any

import cattrs
from attrs import evolve, field, frozen, validators

from etcdmesos.backups.drill import Drill
from etcdmesos.errors import EtcdMesosError
from etcdmesos.etcd.hashes import DataHash
from etcdmesos.etcd.users import Users
from etcdmesos.units import YEAR_10000

SNAPSHOT_SUFFIX = ".db"
MANIFEST_SUFFIX = ".json"
LOG_SUFFIX = ".log"
"""The suffix of the folder with the segments of the change log that follow a backup."""

_NAME = re.compile(
    r"(?P<stamp>\d{8}T\d{6}Z)-(?P<origin>[0-9a-f]{8})-g(?P<generation>\d+)-e(?P<epoch>\d+)"
)


@frozen(kw_only=True)
class NameParts:
    """The parts of a backup's name."""

    stamp: str
    """When the backup began, in UTC, by the clock of the scheduler's host."""
    origin: str
    """The hash of the framework ID; see `origin_of`."""
    generation: int
    """The cluster's generation, which each reseed and restore increases."""
    epoch: int
    """Each active scheduler has a higher epoch than the one before."""


def origin_of(framework_id: str) -> str:
    """Return the framework's origin: 8 hex digits that identify it in the names of its backups.

    They keep apart the backups of two frameworks that use the same cluster name.
    """
    return hashlib.sha256(framework_id.encode()).hexdigest()[:8]


def is_origin(text: str) -> bool:
    """Return whether `text` has the form of a framework's origin."""
    return re.fullmatch("[0-9a-f]{8}", text) is not None


def make_backup_name(stamp: str, origin: str, generation: int, epoch: int) -> str:
    """Build a backup's name from a UTC time (20261122T204500Z) and the framework ID's hash."""
    name = f"{stamp}-{origin}-g{generation}-e{epoch}"
    if not is_backup_name(name):
        raise ValueError(f"not the name of a backup: {name!r}")
    return name


def is_backup_name(text: str) -> bool:
    """Return whether `text` is a valid name for a backup."""
    return _NAME.fullmatch(text) is not None


@lru_cache(maxsize=4096)
def parse_backup_name(name: str) -> NameParts:
    """Split a backup's name into its parts.  All parts are empty or 0 if the name is invalid."""
    match = _NAME.fullmatch(name)
    if match is None:
        return NameParts(stamp="", origin="", generation=0, epoch=0)
    return NameParts(
        stamp=match["stamp"],
        origin=match["origin"],
        generation=int(match["generation"]),
        epoch=int(match["epoch"]),
    )


def origin_in(name: str) -> str:
    """Return the origin (the framework's hash) in a backup's name, or "" if the name is invalid."""
    return parse_backup_name(name).origin


def generation_in(name: str) -> int:
    """Return the generation in a backup's name, or 0.  Each reseed or restore increases it."""
    return parse_backup_name(name).generation


def backup_name_of_file(file: str, suffix: str) -> str:
    """Return NAME if `file` is a valid backup NAME followed by `suffix`, or else ""."""
    name = file.removesuffix(suffix)
    return name if file.endswith(suffix) and is_backup_name(name) else ""


FORMAT, ENCRYPTED_FORMAT, COMPRESSED_FORMAT = FORMATS = 1, 2, 3
"""Earlier versions cannot read a later format, so they neither restore nor delete its backup."""
MISSING_AT_TARGET = "is missing at the backup target, which may not be mounted"
"""Every error about a missing backup that is known to exist contains this text."""


class NoKey(EtcdMesosError):
    """The private key is missing or wrong.  This says nothing about the state of the data."""


class MissingBackup(EtcdMesosError):
    """The target does not list a backup that is known to exist."""


class BadManifest(EtcdMesosError):
    """A file is not a manifest that this version can read."""


@frozen(kw_only=True)
class Encryption:
    """How an encrypted snapshot is stored: as one file in the age format."""

    recipients: tuple[str, ...]
    """The public keys that it was encrypted for."""
    size: int
    """The size of the encrypted file, in bytes."""
    sha256: str
    """The hash of the encrypted file, in hex."""


@frozen(kw_only=True)
class Branch:
    """The reseed or restore that a timeline began with."""

    backup: str = ""
    """The name of the backup that was restored; "" for a member's data or another file."""
    revision: int = 0
    """The last revision that the new cluster inherited; 0 if that is not known."""
    first_revision: int = 0
    """The new cluster's revision before its first write; 0 if that is not known."""
    at: float
    """The Unix time of the reseed or restore."""


@frozen(kw_only=True)
class Manifest:
    """The description of one backup, stored in a small file next to its snapshot.

    A manifest exists only if the snapshot is complete and has been read back.
    """

    format: int = field(default=FORMAT, validator=validators.in_(FORMATS))
    name: str
    cluster: str
    """The cluster's name."""
    framework: str = ""
    """The name of the framework that owns it; "" in manifests of earlier versions."""
    cluster_id: str
    generation: int
    member: str
    """The member whose data is in the snapshot."""
    taken_at: float = field(validator=[validators.ge(0.0), validators.lt(YEAR_10000)])
    """The Unix time at which the backup began."""
    revision: int
    """The newest revision that the snapshot certainly has.  It may have newer ones."""
    term: int
    """The raft term at that time."""
    etcd_version: str
    size: int
    """The size of the snapshot, in bytes."""
    sha256: str
    """The hash of the whole snapshot, in hex."""
    encryption: Encryption | None = None
    """None if the snapshot is not encrypted.  `size` and `sha256` always describe the plaintext."""
    compressed_size: int = 0
    """The size after zstd and before the encryption; 0 if the snapshot is not compressed."""
    has_log: bool = False
    """Whether the folder of its change log was created before this manifest was written."""
    tool: str
    """The name and version of the program that took the backup."""
    survivor: bool = False
    """Whether it was taken from a member without quorum, before a reseed.  It may then lack
    acknowledged writes, and have writes that were never acknowledged."""
    leftover: bool = False
    """Whether it was taken from a former member that returned after a reseed or restore, or that a
    rollback stopped.  It then has writes that the cluster lacks, and lacks all newer ones, so it is
    restored only by name."""
    before_restore: bool = False
    """Whether it was taken before a restore of some keys, so that it has the mistake which that
    restore repaired."""
    reason: str = ""
    """Why it was taken, as in `purpose.py`; "" in manifests of earlier versions, and where one of
    the three fields above gives the reason."""
    restored_from: str = ""
    """The backup of another framework that the cluster was once restored from; "" if none."""
    branch: Branch | None = None
    """How the timeline began; None after a bootstrap, and in manifests of earlier versions."""
    unchanged_from: int = 0
    """The former cluster's revision that this backup has, if nothing was written since a reseed.
    Otherwise 0."""
    data_hash: DataHash | None = None
    """The hash that a majority of the members reported just before; None if not compared."""
    users: Users | None = None
    """The state of etcd's users just before, as the change log's follower saw it, or None."""
    protections: Mapping[str, Any] = field(default={}, hash=False)
    """What earlier versions stored in place of `settings`."""
    settings: Mapping[str, Any] = field(default={}, hash=False)
    """The cluster's settings as JSON, which outlast a loss of the record here."""
    origin_flags: tuple[str, ...] = ()
    """Each -restore-from or -adopt that this cluster, or one that it continues, was run with."""

    @property
    def is_followed(self) -> bool:
        """Return whether the change log was running when the backup began."""
        return self.users is not None  # only the log's follower reads them

    @property
    def public_keys(self) -> tuple[str, ...]:
        """Return the keys that the snapshot is encrypted for; () if it is not encrypted."""
        return self.encryption.recipients if self.encryption else ()


def stored_as(
    manifest: Manifest, *, compressed_size: int = 0, encryption: Encryption | None = None
) -> Manifest:
    """Return a copy of `manifest` for a snapshot that is stored compressed, encrypted or both."""
    version = COMPRESSED_FORMAT if compressed_size else ENCRYPTED_FORMAT if encryption else FORMAT
    return evolve(manifest, format=version, compressed_size=compressed_size, encryption=encryption)


_converter = cattrs.Converter()


def encode(manifest: Manifest) -> bytes:
    """Return the content of the manifest's file, which is JSON that people can read too."""
    return json.dumps(_converter.unstructure(manifest), sort_keys=True, indent=2).encode() + b"\n"


def decode(data: bytes, cluster: str, name: str) -> Manifest:
    """Parse the manifest of the backup `name` of `cluster`.

    Raises BadManifest if `data` is unreadable, is inconsistent, or describes another backup.
    """
    try:
        manifest = _converter.structure(json.loads(data), Manifest)
    except Exception as error:
        # cattrs can raise an ExceptionGroup of any errors.  All make the manifest unusable.
        raise BadManifest(f"the manifest of {name} cannot be read") from error
    stored = stored_as(
        manifest, compressed_size=manifest.compressed_size, encryption=manifest.encryption
    )
    if manifest.format != stored.format:
        raise BadManifest(f"the manifest of {name} has a format that does not match its content")
    if (manifest.cluster, manifest.name) != (cluster, name):
        raise BadManifest(f"the manifest of {name} says it is {manifest.cluster}/{manifest.name}")
    return manifest


@frozen(kw_only=True)
class Catalogue:
    """A listing of one cluster's backups at the backup target."""

    backups: tuple[Manifest, ...] = ()
    """The complete backups, newest first."""
    unfinished: tuple[tuple[str, float], ...] = ()
    """The name and Unix start time of each snapshot that has no manifest."""
    broken: tuple[str, ...] = ()
    """The names of manifests that cannot be read, or that have no snapshot."""
    drills: Mapping[str, Drill] = {}
    """The results of restore drills, by backup name."""
    uninstalled: frozenset[str] = frozenset()
    """The origins of the frameworks that an operator has removed or given up."""
    read_at: float
    """The Unix time of the listing, by the same clock as the times in the backups' names."""

    def is_missing(self, name: str) -> bool:
        """Return whether the backup `name` has left no file, and no later backup replaces it.

        An unmounted volume, a wrong bucket and an outdated replica can all be listed without an
        error.  They are noticed only because a backup that is known to exist is absent.
        """
        if not name or name in self.broken or name in dict(self.unfinished):
            return False
        of_same_framework = (
            backup for backup in self.backups if origin_in(backup.name) == origin_in(name)
        )
        for backup in of_same_framework:
            taken_with_quorum = not backup.survivor
            if backup.name == name or (taken_with_quorum and is_newer(backup.name, name)):
                return False
        return True


def newest_first(backups: Iterable[Manifest]) -> tuple[Manifest, ...]:
    """Sort `backups` newest first, grouped by framework, with former members' backups last.

    The newest backup is the one with the most data, because dates come from clocks that may jump.
    Within a framework, a later generation is newer, and within a generation, a higher revision.
    The frameworks are ordered by date, but only `latest.py` chooses between them.
    """
    by_framework: dict[str, list[Manifest]] = {}
    of_former_members: list[Manifest] = []
    for manifest in backups:
        if manifest.leftover:
            of_former_members.append(manifest)
        else:
            by_framework.setdefault(origin_in(manifest.name), []).append(manifest)
    # A backup without writes since a reseed sorts with the preceding generation in the given set,
    # whose data it has.  The empty set turns that off for former members.
    no_generations: set[int] = set()
    of_former_members.sort(key=partial(_data_order, no_generations), reverse=True)
    for group in by_framework.values():
        generations = {manifest.generation for manifest in group}
        group.sort(key=partial(_data_order, generations), reverse=True)
    groups = sorted(by_framework.values(), key=lambda group: _date_order(group[0]), reverse=True)
    return tuple(manifest for group in (*groups, of_former_members) for manifest in group)


def precedes_first_write(manifest: Manifest) -> bool:
    """Return whether the backup was taken before any write since the bootstrap or reseed."""
    unchanged_since_reseed = bool(manifest.unchanged_from)
    return unchanged_since_reseed or manifest.revision <= 1  # an empty etcd is at revision 1


def _data_order(generations: set[int], manifest: Manifest) -> tuple[int, int, bool, float, str]:
    """Return the key that sorts one framework's backups by their data, oldest first.

    Each reseed or restore begins a generation, and `generations` are those with backups.  If no
    client has written since a reseed, the cluster has only the data that it was reseeded from.  Its
    backup then sorts as that data would: in the previous generation, at the old revision.
    """
    generation = manifest.generation
    revision = manifest.revision
    seed_revision = manifest.unchanged_from  # 0 unless nothing was written since a reseed
    if seed_revision:
        earlier_generations = [other for other in generations if other < manifest.generation]
        if earlier_generations:
            generation = max(earlier_generations)
            revision = seed_revision
    taken_with_quorum = not manifest.survivor  # at the same revision, such a backup ranks higher
    return (generation, revision, taken_with_quorum, *_date_order(manifest))


def _date_order(manifest: Manifest) -> tuple[float, str]:
    return manifest.taken_at, manifest.name


def is_newer(name: str, than: str) -> bool:
    """Return whether the backup `name` is newer than the backup `than`, judging by names alone.

    A name has no revision, so the backups of one framework are compared by generation, then by the
    scheduler's epoch, and then by date.  Backups of different frameworks are compared by date only.
    """
    parts = parse_backup_name(name)
    other_parts = parse_backup_name(than)
    if parts.origin != other_parts.origin:
        return parts.stamp > other_parts.stamp
    return backup_name_order(name) > backup_name_order(than)


def backup_name_order(name: str) -> tuple[int, int, str]:
    """Return the key that sorts the names of one framework's backups, oldest first."""
    parts = parse_backup_name(name)
    return parts.generation, parts.epoch, parts.stamp
