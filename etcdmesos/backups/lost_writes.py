"""Which writes does a former member have that the cluster lacks?

Both had the same keys at the revision `base`, from which the new cluster started.  What
either has written since has a higher revision.  Only the present keys are compared, so it does not
matter whether one of them has compacted its history.  Pure.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from attrs import frozen

from etcdmesos.backups.keys import Difference, Entry, differences


@frozen(kw_only=True)
class LostWrite:
    """The last put or deletion of one key."""

    difference: Difference
    changed: bool
    """The cluster has written or deleted the key, too."""


def lost_writes(
    former: Iterable[Entry], cluster: Iterable[Entry], base: int
) -> Iterator[LostWrite]:
    """The keys that `former` has changed after `base`, and that `cluster` does not have like that.
    Both come in the order of their keys."""
    for one in filter(None, differences(former, cluster)):
        wanted, present = one.wanted, one.present
        if wanted is None:
            if present is not None and present.created <= base:
                yield LostWrite(difference=one, changed=present.revision > base)
        elif wanted.revision > base:
            changed = wanted.created <= base if present is None else present.revision > base
            yield LostWrite(difference=one, changed=changed)
