"""Which keys of a living cluster are not as a backup has them, and which of them are put back.

Pure.  Keys come in their order, from both sides, and none is kept: there may be millions.
"""

from __future__ import annotations

import enum
from collections import Counter
from collections.abc import Iterable, Iterator
from typing import Any

from attrs import Factory, define, field, frozen


@frozen(kw_only=True)
class Entry:
    """A key with its value."""

    key: bytes
    value: bytes = field(repr=False)
    lease: int = 0
    """The lease that it ends with; 0 for none."""
    revision: int = 0
    """When it was last written."""
    created: int = field(default=0, eq=False)
    """The revision at which it was created."""


class Kind(enum.Enum):
    """What has happened to a key since the backup."""

    DELETED = "deleted"
    CHANGED = "changed"
    NEW = "new"
    """The backup does not have it."""


@frozen(kw_only=True)
class Difference:
    """One key, in the backup and in the cluster."""

    wanted: Entry | None
    """As the backup has it; None if it does not."""
    present: Entry | None
    """As the cluster has it; None if it does not."""

    @property
    def key(self) -> bytes:
        entry = self.wanted or self.present
        assert entry is not None
        return entry.key

    @property
    def kind(self) -> Kind:
        if self.wanted is None:
            return Kind.NEW
        return Kind.DELETED if self.present is None else Kind.CHANGED

    @property
    def revision(self) -> int:
        """When the key was last written; 0 if there is none."""
        return self.present.revision if self.present is not None else 0

    @property
    def lease(self) -> int:
        """The lease to put the key back with: the one that it has, if it had one then, too.

        A lease of the backup's may have ended, and nobody would keep it alive.
        """
        had = self.wanted is not None and self.wanted.lease
        return self.present.lease if had and self.present is not None else 0

    @property
    def leased(self) -> bool:
        """Whether the key had a lease in the backup, or has one now."""
        return any(entry is not None and entry.lease for entry in (self.wanted, self.present))

    @property
    def loses_lease(self) -> bool:
        """Whether it had a lease, and is put back without one."""
        return self.wanted is not None and self.wanted.lease != 0 and not self.lease


def as_wanted(wanted: Entry | None, present: Entry | None) -> bool:
    """Whether the cluster has the key as the backup does, as far as that can be."""
    if wanted is None or present is None:
        return wanted is present
    return wanted.value == present.value and (wanted.lease != 0 or present.lease == 0)


def differences(backup: Iterable[Entry], cluster: Iterable[Entry]) -> Iterator[Difference | None]:
    """The keys that are not as they were; None for each that is."""
    for pair in pairs(backup, cluster):
        yield None if as_wanted(pair.wanted, pair.present) else pair


def pairs(backup: Iterable[Entry], cluster: Iterable[Entry]) -> Iterator[Difference]:
    """Every key of either side, even if it is unchanged.

    Of `cluster` no more is taken than is needed for the next one.
    """
    ours, theirs = iter(backup), iter(cluster)
    wanted, present = next(ours, None), next(theirs, None)
    while wanted is not None or present is not None:
        if present is None or (wanted is not None and wanted.key < present.key):
            yield Difference(wanted=wanted, present=None)
            wanted = next(ours, None)
        elif wanted is None or present.key < wanted.key:
            yield Difference(wanted=None, present=present)
            present = next(theirs, None)
        else:
            yield Difference(wanted=wanted, present=present)
            wanted, present = next(ours, None), next(theirs, None)


BATCH_KEYS = 100
"""In one transaction; etcd takes 128 by default."""
BATCH_BYTES = 512 * 1024
"""Of values in one transaction, unless a single one is larger; etcd takes 1.5 MiB by default."""
MOST_NAMES = 1000
MOST_NAMED = 20
"""Keys that are printed of each kind; JSON and YAML have more."""


@frozen(kw_only=True)
class Wanted:
    """What is to be done."""

    prefix: bytes
    exact: bool = False
    """Whether `prefix` is the only key."""
    delete_newer: bool = False
    """Whether keys that the backup does not have are deleted."""
    overwrite_leased: bool = False
    """Whether keys that have a lease now may be changed or deleted."""
    skip_leased: bool = False
    """Whether keys that had a lease, and have none now, are skipped too."""
    dry_run: bool = False

    def protects(self, difference: Difference) -> bool:
        """Whether the key is skipped because it may be a lock."""
        if difference.present is not None and difference.present.lease:
            return not self.overwrite_leased
        return difference.loses_lease and self.skip_leased


@define
class Names:
    """Keys that people have to know of: how many there are, and the first of them."""

    count: int = 0
    first: list[bytes] = Factory(list)

    def add(self, key: bytes) -> None:
        self.count += 1
        if len(self.first) < MOST_NAMES:
            self.first.append(key)


def names_of(names: Names) -> dict[str, Any]:
    return {"count": names.count, "first": [shown(key) for key in names.first]}


def shown(key: bytes) -> str:
    return key.decode(errors="backslashreplace")


@define
class Progress:
    """What was done; in a dry run, what would be."""

    same: int = 0
    """Keys that are as they were."""
    written: dict[Kind, Names] = Factory(lambda: {kind: Names() for kind in Kind})
    """Keys put back, and newer ones deleted, by what had happened to them since the backup."""
    newer: int = 0
    """Keys that the backup does not have, and that stay."""
    unleased: Names = Factory(Names)
    """Keys put back without the lease that they had."""
    skipped: Names = Factory(Names)
    """Keys that had or have a lease, and are left as they are."""
    left: Names = Factory(Names)
    """Keys that somebody changed while this was done, and that are left as they are."""
    too_large: Names = Factory(Names)
    """Keys that are left as they are, as etcd takes no value so large."""

    @property
    def done(self) -> Counter[Kind]:
        """How many keys of each kind were written."""
        return Counter({kind: names.count for kind, names in self.written.items() if names.count})

    @property
    def seen(self) -> int:
        """How many keys were looked at."""
        left = self.skipped.count + self.left.count + self.too_large.count
        return self.same + self.done.total() + self.newer + left


def due(
    backup: Iterable[Entry],
    cluster: Iterable[Entry],
    wanted: Wanted,
    progress: Progress,
    since: int,
) -> Iterator[Difference]:
    """The keys to be put back or deleted; all others are noted in `progress`.

    `since` is the revision at which this began: what was written later is left alone.
    """
    for one in differences(backup, cluster):
        if one is None:
            progress.same += 1
        elif one.kind is Kind.NEW and not wanted.delete_newer:
            progress.newer += 1
        elif wanted.protects(one):
            progress.skipped.add(one.key)
        elif one.revision > since:
            progress.left.add(one.key)
        else:
            yield one


def batches(keys: Iterable[Difference]) -> Iterator[list[Difference]]:
    """As many at once as etcd takes in one transaction."""
    batch: list[Difference] = []
    size = 0
    for one in keys:
        # etcd also loads the present value, to compare its revision.
        more = max(len(entry.value) for entry in (one.wanted, one.present) if entry is not None)
        if batch and (len(batch) == BATCH_KEYS or size + more > BATCH_BYTES):
            yield batch
            batch, size = [], 0
        batch.append(one)
        size += more
    if batch:
        yield batch
