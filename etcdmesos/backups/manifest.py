"""A cluster's backups: their names and manifests, which is the newest, and which may be deleted.

A backup is a snapshot and a manifest beside it, in a folder that is called like the cluster.  Its
name says when it was taken, of which framework, generation and scheduler; a file with any other
name is never listed, read or deleted.
"""

from __future__ import annotations

import hashlib
import json
import math
import re
from collections.abc import Iterable
from functools import partial

import cattrs
from attrs import field, frozen, validators

from etcdmesos import units
from etcdmesos.errors import EtcdMesosError

SNAPSHOT = ".db"
MANIFEST = ".json"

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


YEAR_10000 = 253402300800.0
"""Unix time.  No date can be shown from here on."""


class BadManifest(EtcdMesosError):
    """What lies there is no manifest that this version understands."""


@frozen(kw_only=True)
class Manifest:
    """One verified backup."""

    format: int = field(default=FORMAT, validator=validators.in_((FORMAT,)))
    name: str
    cluster: str
    """The cluster's name."""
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
    tool: str
    """What took it, and its version."""
    survivor: bool = False
    """Of a member without quorum, before a reseed: acknowledged writes may be missing, and others
    be in it that never were."""
    leftover: bool = False
    """Of a former member that returned after a reseed or restore.  It has writes that the cluster
    lacks, and lacks all newer ones, so it is only used when it is named."""
    restored_from: str = ""
    """The backup of another framework that the cluster was once made from; "" for none."""
    unchanged_from: int = 0
    """If nothing was written since a reseed: the former cluster's revision that this has.  Else
    0."""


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
    if (manifest.cluster, manifest.name) != (cluster, name):
        raise BadManifest(f"the manifest of {name} says it is {manifest.cluster}/{manifest.name}")
    return manifest


# Which backups may be deleted.  Whatever is in doubt stays.

GENERATIONS_KEPT = 11
"""The present one, and those before the last ten reseeds and restores."""
LEFTOVERS_KEPT = 86400.0
"""Seconds."""
YOUNG = 3600.0
"""Seconds.  Nothing younger is ever deleted (kops: cleanup.go)."""


@frozen(kw_only=True)
class Keep:
    """How many of the newest are kept, and how long; a backup stays as long as either wants it.

    None: this one wants none.  Not both are None.
    """

    count: int | None = None
    seconds: float | None = None

    @classmethod
    def parse(cls, text: str) -> Keep:
        """What `48`, `7d` or `48,7d` say.  Raises ValueError."""
        count, seconds = None, None
        try:
            for part in map(str.strip, text.split(",")):
                if part.isdecimal() and count is None:
                    count = int(part)
                elif part[-1:].isalpha() and seconds is None:
                    seconds = units.seconds(part)
                else:
                    raise ValueError
        except ValueError:
            raise ValueError(
                f"'{text}' is neither a number of backups (48) nor an age (90m, 12h, 7d, 4w) nor "
                "both (48,7d)"
            ) from None
        if count == 0 or seconds == 0.0:
            raise ValueError(f"'{text}': the newest backup is always kept, so 1 is the least")
        return cls(count=count, seconds=seconds)


@frozen(kw_only=True)
class Catalogue:
    """What lies at the target, of one cluster."""

    backups: tuple[Manifest, ...] = ()
    """Those that count, newest first."""
    unfinished: tuple[tuple[str, float], ...] = ()
    """Names of snapshots without a manifest, and when they were begun (Unix time)."""
    broken: tuple[str, ...] = ()
    """Names of manifests that cannot be understood, or that have no snapshot."""
    read_at: float
    """Unix time, by the clock that stamped the names."""

    @property
    def newest(self) -> Manifest | None:
        return next((one for one in self.backups if not one.leftover), None)


def expired(
    catalogue: Catalogue, keep: Keep, origin: str, apart: float = math.inf
) -> tuple[str, ...]:
    """The names that may be deleted, of this framework's only, oldest first.

    `apart` is how many seconds there may be between two backups: what is more was a clock that
    jumped, or nobody took any, and makes none of them older.

    Never the newest one that counts, nor the newest one that is not a survivor's, of the last
    generations.  Nothing younger than an hour, and what was left unfinished only while there is a
    newer one that counts.
    """
    every = newest_first(m for m in catalogue.backups if origin_in(m.name) == origin)
    ours = tuple(manifest for manifest in every if not manifest.leftover)
    if not ours:
        return ()
    kept = _last_of_generations(ours)
    ages = _ages(ours, catalogue.read_at, apart)
    gone = [
        (manifest.taken_at, manifest.name)
        for number, manifest in enumerate(ours)
        if manifest.name not in kept and _unwanted(number, ages[manifest.name], keep)
    ]
    gone += [
        (begun_at, name)
        for name, begun_at in catalogue.unfinished
        if origin_in(name) == origin
        and catalogue.read_at - begun_at > YOUNG
        and begun_at < ours[0].taken_at
    ]
    gone += [(one.taken_at, one.name) for one in _old_leftovers(every, catalogue.read_at)]
    return tuple(name for _, name in sorted(gone))


def _old_leftovers(every: tuple[Manifest, ...], read_at: float) -> Iterable[Manifest]:
    """Each stays for a day.  The one with the most writes stays with its generation."""
    latest = sorted({one.generation for one in every})[-GENERATIONS_KEPT:]
    leftovers = [one for one in every if one.leftover]
    best = {one.generation: one for one in reversed(leftovers) if one.generation in latest}
    old = (one for one in leftovers if read_at - one.taken_at > LEFTOVERS_KEPT)
    return (one for one in old if one not in best.values())


def _last_of_generations(ours: tuple[Manifest, ...]) -> set[str]:
    """The newest backups of the present cluster, and those from before each reseed and restore."""
    latest = sorted({manifest.generation for manifest in ours})[-GENERATIONS_KEPT:]
    last: dict[tuple[int, bool], str] = {}
    for manifest in ours:
        outdone = manifest.survivor and (manifest.generation, False) in last
        if manifest.generation in latest and not outdone:
            last.setdefault((manifest.generation, manifest.survivor), manifest.name)
    return set(last.values())


def _ages(ours: tuple[Manifest, ...], read_at: float, apart: float) -> dict[str, float]:
    """By name, how many seconds old each is at most: no older than any that it is newer than,
    whatever the clock said when it was taken.  Less than 0 while its date is still to come."""
    taken, since = {}, -math.inf
    for manifest in reversed(ours):
        if manifest.taken_at <= read_at:
            since = max(since, manifest.taken_at)
        taken[manifest.name] = max(since, manifest.taken_at)
    ages, age, later = {}, 0.0, read_at
    for manifest in ours:
        at = taken[manifest.name]
        if at <= read_at:
            age, later = age + min(later - at, apart), at
        ages[manifest.name] = age if at <= read_at else read_at - at
    return ages


def _unwanted(number: int, age: float, keep: Keep) -> bool:
    """Whether nobody wants the backup of that age (seconds) that `number` newer ones precede."""
    by_count = keep.count is not None and number < keep.count
    by_age = keep.seconds is not None and age <= keep.seconds
    return age > YOUNG and not by_count and not by_age


# Which of several backups is the newest: the one that has most.  Dates are those of the hosts'
# clocks, and a clock may jump.  Of one framework's backups a later generation is newer, and within
# a generation a higher revision.  Between frameworks those have nothing to do with each other: who
# was made from the other's newest backup has more, and otherwise the dates decide.  A cluster that
# no client wrote to has nothing new: an empty one comes last, and a reseeded one ranks as its seed.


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
    ancestors = {m.restored_from for ours in by_framework.values() for m in ours}

    def rank(ours: list[Manifest]) -> tuple[bool, bool, float, str]:
        newest = ours[0].name
        theirs = [one for one in ancestors if origin_in(one) == origin_in(newest)]
        went_on = not any(one == newest or is_newer(one, newest) for one in theirs)
        return (_written(ours[0]), went_on, *_date(ours[0]))

    in_order = sorted(by_framework.values(), key=rank, reverse=True)
    return tuple(manifest for ours in (*in_order, leftovers) for manifest in ours)


def _written(manifest: Manifest) -> bool:
    """An etcd that was never written to is at revision 1."""
    return (manifest.unchanged_from or manifest.revision) > 1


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
    return _age(one) > _age(other)


def _age(parts: NameParts) -> tuple[int, int, str]:
    return parts.generation, parts.epoch, parts.stamp
