"""Compare the keys of a running cluster with a backup, and choose the keys to restore.

Both sides are streams that are sorted by key.  They are never held in memory, because there may be
millions of keys.
"""

import enum
from collections import Counter
from collections.abc import Collection, Iterable, Iterator
from typing import Any

from attrs import Factory, define, field, frozen


@frozen(kw_only=True)
class Entry:
    """A key with its value."""

    key: bytes
    value: bytes = field(repr=False)
    lease: int = 0
    """The ID of the key's lease; 0 if it has none."""
    revision: int = 0
    """The revision at which the key was last written."""
    created: int = field(default=0, eq=False)
    """The revision at which the key was created."""


class Kind(enum.Enum):
    """What has happened to a key since the backup."""

    DELETED = "deleted"
    CHANGED = "changed"
    NEW = "new"
    """The backup does not have it."""


@frozen(kw_only=True)
class Difference:
    """One key's entry in the backup, and its entry in the cluster."""

    in_backup: Entry | None
    """The entry in the backup; None if the backup lacks the key."""
    in_cluster: Entry | None
    """The entry in the cluster; None if the cluster lacks the key."""

    @property
    def key(self) -> bytes:
        entry = self.in_backup or self.in_cluster
        assert entry is not None
        return entry.key

    @property
    def kind(self) -> Kind:
        """Return what has happened to the key since the backup."""
        if self.in_backup is None:
            return Kind.NEW
        return Kind.DELETED if self.in_cluster is None else Kind.CHANGED

    @property
    def revision(self) -> int:
        """Return the revision at which the cluster last wrote the key; 0 if it lacks the key."""
        return self.in_cluster.revision if self.in_cluster is not None else 0

    @property
    def lease(self) -> int:
        """Return the lease to restore the key with, or 0 for none.

        The key keeps its current lease if it also had a lease in the backup.  The backup's own
        lease is never used: it may have expired, and no client would keep it alive.
        """
        had_lease = self.in_backup is not None and self.in_backup.lease
        return self.in_cluster.lease if had_lease and self.in_cluster is not None else 0

    @property
    def involves_lease(self) -> bool:
        """Return whether the key had a lease in the backup, or has one now."""
        return any(entry is not None and entry.lease for entry in (self.in_backup, self.in_cluster))

    @property
    def loses_lease(self) -> bool:
        """Return whether the key had a lease in the backup, and is restored without one."""
        return self.in_backup is not None and self.in_backup.lease != 0 and not self.lease


def matches_backup(in_backup: Entry | None, in_cluster: Entry | None) -> bool:
    """Return whether the cluster's entry needs no restore to match the backup's entry.

    The values must be equal, and the key must not have gained a lease.  Other differences in the
    lease are ignored, because the backup's lease cannot be restored.
    """
    if in_backup is None or in_cluster is None:
        return in_backup is None and in_cluster is None
    gained_lease = in_backup.lease == 0 and in_cluster.lease != 0
    return in_backup.value == in_cluster.value and not gained_lease


def differences(backup: Iterable[Entry], cluster: Iterable[Entry]) -> Iterator[Difference | None]:
    """Yield a Difference for each key that differs from the backup, and None for each other key."""
    for pair in pair_by_key(backup, cluster):
        yield None if matches_backup(pair.in_backup, pair.in_cluster) else pair


def pair_by_key(backup: Iterable[Entry], cluster: Iterable[Entry]) -> Iterator[Difference]:
    """Merge two sorted streams, and yield both entries of every key, even if they are equal.

    `cluster` is read no further than the next pair requires.
    """
    backup_entries = iter(backup)
    cluster_entries = iter(cluster)
    backup_entry = next(backup_entries, None)
    live_entry = next(cluster_entries, None)
    while backup_entry is not None or live_entry is not None:
        if live_entry is None or (backup_entry is not None and backup_entry.key < live_entry.key):
            yield Difference(in_backup=backup_entry, in_cluster=None)
            backup_entry = next(backup_entries, None)
        elif backup_entry is None or live_entry.key < backup_entry.key:
            yield Difference(in_backup=None, in_cluster=live_entry)
            live_entry = next(cluster_entries, None)
        else:
            yield Difference(in_backup=backup_entry, in_cluster=live_entry)
            backup_entry = next(backup_entries, None)
            live_entry = next(cluster_entries, None)


BATCH_KEYS = 100
"""The most keys in one transaction.  etcd accepts 128 by default."""
BATCH_BYTES = 512 * 1024
"""The most bytes of values in one transaction, unless a single value is larger.  etcd accepts 1.5
MiB by default."""
MAX_KEYS_REMEMBERED = 1000
"""The most keys of each kind that a result remembers."""
MAX_KEYS_PRINTED = 20
"""The most keys of each kind that are printed as text.  JSON and YAML have more."""


@frozen(kw_only=True)
class KeyRestoreOptions:
    """The operator's options for a restore of some keys."""

    prefix: bytes
    exact: bool = False
    """Whether `prefix` is the only key."""
    delete_newer: bool = False
    """Whether keys that the backup does not have are deleted."""
    overwrite_leased: bool = False
    """Whether keys that have a lease now may be changed or deleted."""
    skip_leased: bool = True
    """Whether keys that had a lease, and have none now, are skipped.  They would never expire."""
    dry_run: bool = False

    def skips_for_lease(self, difference: Difference) -> bool:
        """Return whether the key must be skipped, because its lease suggests that it is a lock."""
        if difference.in_cluster is not None and difference.in_cluster.lease:
            return not self.overwrite_leased
        return difference.loses_lease and self.skip_leased


@define
class KeySample:
    """A set of keys to report to the operator: their number, and the first few of them."""

    count: int = 0
    first: list[bytes] = Factory(list)

    def add(self, key: bytes) -> None:
        """Count `key`, and remember it unless the list is full."""
        self.count += 1
        if len(self.first) < MAX_KEYS_REMEMBERED:
            self.first.append(key)


def key_names_json(names: KeySample) -> dict[str, Any]:
    """Return the count and the first keys in a form for JSON."""
    return {"count": names.count, "first": [key_text(key) for key in names.first]}


def key_text(key: bytes) -> str:
    """Return `key` as text, with escapes for bytes that are not UTF-8."""
    return key.decode(errors="backslashreplace")


@define
class Progress:
    """What a restore of some keys has done so far, or would do in a dry run."""

    same: int = 0
    """The number of keys that already match the backup."""
    written: dict[Kind, KeySample] = Factory(lambda: {kind: KeySample() for kind in Kind})
    """The keys that were restored or deleted, by what had happened to them since the backup."""
    newer: int = 0
    """The number of keys that the backup does not have, and that are kept."""
    unleased: KeySample = Factory(KeySample)
    """Keys that were restored without the lease that they had."""
    skipped: KeySample = Factory(KeySample)
    """Keys that were skipped because they had or have a lease."""
    changed_meanwhile: KeySample = Factory(KeySample)
    """Keys that were skipped because a client changed them during the restore."""
    too_large: KeySample = Factory(KeySample)
    """Keys that were skipped because etcd rejects a value of their size."""

    @property
    def written_counts(self) -> Counter[Kind]:
        """Return how many keys of each kind were written."""
        return Counter({kind: names.count for kind, names in self.written.items() if names.count})

    @property
    def handled_count(self) -> int:
        """Return how many keys have been handled so far."""
        not_written = self.skipped.count + self.changed_meanwhile.count + self.too_large.count
        return self.same + self.written_counts.total() + self.newer + not_written


def keys_to_write(
    backup: Iterable[Entry],
    cluster: Iterable[Entry],
    options: KeyRestoreOptions,
    progress: Progress,
    start_revision: int,
) -> Iterator[Difference]:
    """Yield the keys to restore or delete, and count all other keys in `progress`.

    A key that was written after `start_revision`, at which the restore began, is left alone.
    """
    for difference in differences(backup, cluster):
        if difference is None:
            progress.same += 1
        elif difference.kind is Kind.NEW and not options.delete_newer:
            progress.newer += 1
        elif options.skips_for_lease(difference):
            progress.skipped.add(difference.key)
        elif difference.revision > start_revision:
            progress.changed_meanwhile.add(difference.key)
        else:
            yield difference


def batches(
    keys: Iterable[Difference], max_keys: int = BATCH_KEYS, max_bytes: int = BATCH_BYTES
) -> Iterator[list[Difference]]:
    """Group `keys` into batches, which by default each fit into one etcd transaction."""
    batch: list[Difference] = []
    batch_bytes = 0
    for difference in keys:
        # The larger value counts: etcd writes the backup's value, but also loads the present one
        # to compare its revision.
        value_bytes = max(
            len(entry.value)
            for entry in (difference.in_backup, difference.in_cluster)
            if entry is not None
        )
        batch_is_full = len(batch) == max_keys or batch_bytes + value_bytes > max_bytes
        if batch and batch_is_full:
            yield batch
            batch = []
            batch_bytes = 0
        batch.append(difference)
        batch_bytes += value_bytes
    if batch:
        yield batch


def common_prefix[S: (str, bytes)](keys: Collection[S]) -> S:
    """Return the longest prefix of all `keys`, which must not be empty."""
    first, last = min(keys), max(keys)
    length = next((i for i in range(len(first)) if first[i] != last[i]), len(first))
    return first[:length]
