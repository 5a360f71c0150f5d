"""Recognizes a restore that repeats an earlier one.

The undo backup of a repeated restore holds the data that was already restored.  The original data
is only in the undo backup of the first restore, so the operator must be told its name.
"""

from __future__ import annotations

from collections.abc import Sequence
from itertools import groupby

from etcdmesos.backups.manifest import Manifest
from etcdmesos.backups.source import Source
from etcdmesos.cluster.state.restore import Restored
from etcdmesos.units import iso


def earlier_restore(restores: Sequence[Restored], name: str, revision: int) -> Restored | None:
    """The first in the latest series of restores of this data over a running cluster.

    An empty `name` matches any backup.  A `revision` of 0 means the snapshot without its log.
    """

    def same(one: Restored) -> bool:
        same_moment = one.revision == revision if revision else not one.details.point_in_time
        return bool(one.before) and name in ("", one.source) and same_moment

    firsts = [next(series) for matches, series in groupby(restores, same) if matches]
    return firsts[-1] if firsts else None


def repeat_warning(restores: Sequence[Restored], source: Source, backup: Manifest | None) -> str:
    """The warning before `source` is restored again; "" if it is not known to be a repeat."""
    if source.at is not None and not source.at.revision:
        return ""  # only the target knows the revision at that time
    name = backup.name if backup else source.name or source.path
    first = earlier_restore(restores, name, source.at.revision if source.at else 0)
    return f"warning: {_described(first)}" if first else ""


def repeat_note(restores: Sequence[Restored], one: Restored) -> str:
    """What to append to the description of `one`; "" unless it repeated an earlier restore."""
    first = earlier_restore(restores[: restores.index(one)], one.source, one.revision)
    return f"  Note: {_described(first)}." if first else ""


def _described(first: Restored) -> str:
    return (
        f"this backup was already restored at {iso(first.at)}; the data from before that restore "
        f"is in undo backup {first.before}"
    )
