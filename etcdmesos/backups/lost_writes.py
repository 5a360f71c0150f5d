"""Find the writes that a former member has and the cluster lacks.

Both had the same keys at the revision `base`, from which the new cluster started.  Whatever either
has written since has a higher revision.  Only the current keys are compared, so it does not matter
whether either has compacted its history.
"""

from __future__ import annotations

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
        if in_former is None:
            # If the key existed at `base`, the former member has deleted it.
            if in_cluster is not None and in_cluster.created <= base:
                yield LostWrite(difference=difference, changed=in_cluster.revision > base)
        elif in_former.revision > base:
            if in_cluster is None:
                cluster_changed = in_former.created <= base  # it had the key, and has deleted it
            else:
                cluster_changed = in_cluster.revision > base
            yield LostWrite(difference=difference, changed=cluster_changed)
