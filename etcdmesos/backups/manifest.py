"""A cluster's backups: their names and manifests, and which is the newest.

A backup is a snapshot and a manifest beside it, in a folder that is called like the cluster.  Its
name says when it was taken, of which framework, generation and scheduler; a file with any other
name is never listed, read or deleted.
"""

from __future__ import annotations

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

SNAPSHOT = ".db"
MANIFEST = ".json"
LOG = ".log"
"""The suffix of the folder with the segments of the change log that follow a backup."""

_NAME = re.compile(
    r"(?P<stamp>\d{8}T\d{6}Z)-(?P<origin>[0-9a-f]{8})-g(?P<generation>\d+)-e(?P<epoch>\d+)"
)


@frozen(kw_only=True)
class NameParts:
    """What a backup's name says."""

    stamp: str
    """When it was begun, in UTC, by the clock of the scheduler's host."""
    origin: str
    generation: int
    epoch: int


def origin_of(framework_id: str) -> str:
    """8 hex digits that tell one framework's backups from another's of the same cluster name."""
    return hashlib.sha256(framework_id.encode()).hexdigest()[:8]


def name_of(stamp: str, origin: str, generation: int, epoch: int) -> str:
    """A backup's name; `stamp` is the time in UTC as 20261122T204500Z.  Names sort by time."""
    name = f"{stamp}-{origin}-g{generation}-e{epoch}"
    if not is_name(name):
        raise ValueError(f"not the name of a backup: {name!r}")
    return name


def is_name(text: str) -> bool:
    """Whether `text` is what a backup may be called."""
    return _NAME.fullmatch(text) is not None


@lru_cache(maxsize=4096)
def parts_of(name: str) -> NameParts:
    """What the name says; of another text that it is of nobody, and of no time."""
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
    """Whose backup the name says it is; "" when it is no name."""
    return parts_of(name).origin


def generation_in(name: str) -> int:
    """Of which generation of its cluster the backup says it is; 0 when it is no name."""
    return parts_of(name).generation


def stem(file: str, suffix: str) -> str:
    """The backup that a file of this suffix belongs to; "" when it is no file of ours."""
    name = file.removesuffix(suffix)
    return name if file.endswith(suffix) and is_name(name) else ""


# What is known of one backup: the small object beside the snapshot, whose presence says that the
# snapshot is whole and was read back.


FORMAT = 1
ENCRYPTED_FORMAT = 2
"""Versions without encryption cannot read such a manifest, so they neither restore nor delete its
backup."""
NEEDS_KEY = "is encrypted and needs a private key"
"""In every error about a missing or wrong key."""
MISSING = "is missing at the backup target, which may not be mounted"
"""In every error about a backup that is known to exist."""


class NoKey(EtcdMesosError):
    """The private key is missing or wrong.  This says nothing about the state of the data."""


class BadManifest(EtcdMesosError):
    """What lies there is no manifest that this version understands."""


@frozen(kw_only=True)
class Encryption:
    """How an encrypted snapshot is stored: as one file in the age format."""

    recipients: tuple[str, ...]
    """The public keys that it was encrypted for."""
    size: int
    """Of the stored file, in bytes."""
    sha256: str
    """Of the stored file, in hex."""


@frozen(kw_only=True)
class Branch:
    """The reseed or restore that a timeline began with."""

    backup: str = ""
    """The name of the backup that was restored; "" for a member's data or another file."""
    revision: int = 0
    """The last revision that was taken over; 0 if that is not known."""
    first_revision: int = 0
    """The new cluster's revision before its first write; 0 if that is not known."""
    at: float
    """Unix time."""


@frozen(kw_only=True)
class Manifest:
    """One verified backup."""

    format: int = field(default=FORMAT, validator=validators.in_((FORMAT, ENCRYPTED_FORMAT)))
    name: str
    cluster: str
    """The cluster's name."""
    framework: str = ""
    """The name of the framework that owns it; "" in manifests of earlier versions."""
    cluster_id: str
    generation: int
    member: str
    """Of whose etcd it is a snapshot."""
    taken_at: float = field(validator=[validators.ge(0.0), validators.lt(YEAR_10000)])
    """When it was begun, in seconds of Unix time."""
    revision: int
    """The newest that is certainly in it; there may be newer ones."""
    term: int
    """raft's, then."""
    etcd_version: str
    size: int
    """Of the snapshot, in bytes."""
    sha256: str
    """Of the whole snapshot, in hex."""
    encryption: Encryption | None = None
    """None if the snapshot is stored as it is.  `size` and `sha256` describe the plaintext."""
    tool: str
    """What took it, and its version."""
    survivor: bool = False
    """Of a member without quorum, before a reseed: acknowledged writes may be missing, and others
    be in it that never were."""
    leftover: bool = False
    """Of a former member that returned after a reseed or restore, or that a rollback stopped.  It
    has writes that the cluster lacks, and lacks all newer ones, so it is used only by name."""
    before_restore: bool = False
    """Taken before a restore of some keys, so it has the mistake that was being repaired."""
    reason: str = ""
    """Why it was taken, as in `purpose.py`; "" in manifests of earlier versions, and where one of
    the three fields above gives the reason."""
    restored_from: str = ""
    """The backup of another framework that the cluster was once made from; "" for none."""
    branch: Branch | None = None
    """None after a bootstrap, and in manifests of earlier versions."""
    unchanged_from: int = 0
    """If nothing was written since a reseed: the former cluster's revision that this has.  Else
    0."""
    data_hash: DataHash | None = None
    """What a majority of the members reported just before; None if they were not compared."""
    users: Users | None = None
    """The users just before, as the follower of the change log saw them; None if it did not."""
    protections: Mapping[str, Any] = field(default={}, hash=False)
    """The cluster's protections as JSON; empty in manifests of earlier versions."""
    origin_flags: tuple[str, ...] = ()
    """Each -restore-from or -adopt that this cluster, or one that it continues, was run with."""

    @property
    def public_keys(self) -> tuple[str, ...]:
        """The keys that the snapshot is encrypted for."""
        return self.encryption.recipients if self.encryption else ()


def encrypted(manifest: Manifest, encryption: Encryption) -> Manifest:
    """`manifest` for a snapshot that is stored encrypted."""
    return evolve(manifest, format=ENCRYPTED_FORMAT, encryption=encryption)


_converter = cattrs.Converter()


def encode(manifest: Manifest) -> bytes:
    """`manifest` as it is stored; people may read it, too."""
    return json.dumps(_converter.unstructure(manifest), sort_keys=True, indent=2).encode() + b"\n"


def decode(data: bytes, cluster: str, name: str) -> Manifest:
    """The manifest in `data` of that cluster's backup `name`.  Raises BadManifest."""
    try:
        manifest = _converter.structure(json.loads(data), Manifest)
    except Exception as error:
        # cattrs raises an ExceptionGroup of anything; whatever it is, nobody can go by it.
        raise BadManifest(f"the manifest of {name} cannot be read") from error
    if (manifest.format == ENCRYPTED_FORMAT) != (manifest.encryption is not None):
        raise BadManifest(f"the manifest of {name} has a format that does not match its encryption")
    if (manifest.cluster, manifest.name) != (cluster, name):
        raise BadManifest(f"the manifest of {name} says it is {manifest.cluster}/{manifest.name}")
    return manifest


@frozen(kw_only=True)
class Catalogue:
    """What lies at the target, of one cluster."""

    backups: tuple[Manifest, ...] = ()
    """Those that count, newest first."""
    unfinished: tuple[tuple[str, float], ...] = ()
    """Names of snapshots without a manifest, and when they were begun (Unix time)."""
    broken: tuple[str, ...] = ()
    """Names of manifests that cannot be understood, or that have no snapshot."""
    drills: Mapping[str, Drill] = {}
    """By backup: the result of its restore drill, if it has had one."""
    uninstalled: frozenset[str] = frozenset()
    """The origins of the frameworks that an operator has removed or given up."""
    read_at: float
    """Unix time, by the clock that stamped the names."""

    def lacks(self, name: str) -> bool:
        """Return whether the backup `name` has left no file, and no later backup replaces it.

        A bare mount point, a wrong bucket and an outdated replica all list without an error.
        """
        if not name or name in self.broken or name in dict(self.unfinished):
            return False
        return not any(
            backup.name == name or (not backup.survivor and is_newer(backup.name, name))
            for backup in self.backups
            if origin_in(backup.name) == origin_in(name)
        )


# Which of several backups is the newest: the one that has most.  Dates are those of the hosts'
# clocks, and a clock may jump.  Of one framework's backups a later generation is newer, and within
# a generation a higher revision.  A reseeded cluster that no client wrote to ranks as its seed.
# Frameworks are listed by date, but only `latest.py` chooses between them.


def newest_first(backups: Iterable[Manifest]) -> tuple[Manifest, ...]:
    """`backups` in order; those of one framework stand together, and leftovers come last."""
    by_framework: dict[str, list[Manifest]] = {}
    leftovers: list[Manifest] = []
    for manifest in backups:
        if manifest.leftover:
            leftovers.append(manifest)
        else:
            by_framework.setdefault(origin_in(manifest.name), []).append(manifest)
    leftovers.sort(key=partial(_content, set()), reverse=True)
    for ours in by_framework.values():
        generations = {manifest.generation for manifest in ours}
        ours.sort(key=partial(_content, generations), reverse=True)
    in_order = sorted(by_framework.values(), key=lambda ours: _date(ours[0]), reverse=True)
    return tuple(manifest for ours in (*in_order, leftovers) for manifest in ours)


def is_blank(manifest: Manifest) -> bool:
    """Whether no client had written to its cluster since that was started or reseeded."""
    return bool(manifest.unchanged_from) or manifest.revision <= 1


def _content(generations: set[int], manifest: Manifest) -> tuple[int, int, bool, float, str]:
    generation, revision = manifest.generation, manifest.revision
    if manifest.unchanged_from:
        earlier = (one for one in generations if one < manifest.generation)
        generation, revision = max(earlier, default=generation), manifest.unchanged_from
        if generation == manifest.generation:
            revision = manifest.revision
    # Of two with the same revision, the one that a quorum vouched for.
    return (generation, revision, not manifest.survivor, *_date(manifest))


def _date(manifest: Manifest) -> tuple[float, str]:
    return manifest.taken_at, manifest.name


def is_newer(name: str, than: str) -> bool:
    """The same of two backups of which only the names are known.  They do not say the revision, but
    every scheduler has a higher epoch than the one before."""
    one, other = parts_of(name), parts_of(than)
    if one.origin != other.origin:
        return one.stamp > other.stamp
    return sequence_of(name) > sequence_of(than)


def sequence_of(name: str) -> tuple[int, int, str]:
    """Sorts the names of one framework's backups, oldest first."""
    parts = parts_of(name)
    return parts.generation, parts.epoch, parts.stamp
