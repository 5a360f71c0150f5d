"""Find the writes that a former member has and the cluster lacks.

Both had the same keys at the revision `base`, from which the new cluster started.  Whatever either
has written since has a higher revision.  Only the current keys are compared, so it does not matter
whether either has compacted its history.
"""

from collections.abc import Iterable, Iterator

from attrs import frozen

from etcdmesos.backups.keys import Difference, Entry, differences


@frozen(kw_only=True)
class LostWrite:
    """The former member's last put or deletion of one key."""

    difference: Difference
    changed: bool
    """Whether the cluster has also written or deleted the key since `base`."""


def lost_writes(
    former: Iterable[Entry], cluster: Iterable[Entry], base: int
) -> Iterator[LostWrite]:
    """Yield the keys that the former member changed after `base`, and that differ in the cluster.

    `base` is the last revision that both had in common, before a reseed or restore.  `former` and
    `cluster` must both be sorted by key.
    """
    for difference in filter(None, differences(former, cluster)):
        in_former = difference.in_backup  # the former member's data takes the place of a backup
        in_cluster = difference.in_cluster
        if _changed_since(base, in_former, other=in_cluster):
            cluster_changed = _changed_since(base, in_cluster, other=in_former)
            yield LostWrite(difference=difference, changed=cluster_changed)


def _changed_since(base: int, entry: Entry | None, *, other: Entry | None) -> bool:
    """Return whether a copy of the data has written or deleted a key since the revision `base`.

    `entry` is the key in that copy, and `other` in a second copy that was identical at `base`.
    """
    if entry is not None:
        return entry.revision > base
    # The key is missing.  If it existed at `base`, it has been deleted.
    return other is not None and other.created <= base
