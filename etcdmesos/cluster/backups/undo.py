"""Recognizes a restore that repeats an earlier one.

The undo backup of a repeated restore holds the data that was already restored.  The original data
is only in the undo backup of the first restore, so the operator must be told its name.
"""

from collections.abc import Sequence

from etcdmesos.backups.manifest import Manifest
from etcdmesos.backups.source import Source
from etcdmesos.cluster.state.restore import CompletedRestore
from etcdmesos.units import iso


def earlier_restore(
    restores: Sequence[CompletedRestore], name: str, revision: int
) -> CompletedRestore | None:
    """Return the earlier restore of the backup `name` at `revision`, or None.

    If that data was restored several times in a row, return the first restore of the latest such
    series.  Only restores over a running cluster count.  An empty `name` matches any backup.  A
    `revision` of 0 means the snapshot without its change log.
    """

    def restored_same_data(restore: CompletedRestore) -> bool:
        same_backup = not name or name == restore.source
        same_moment = (
            restore.revision == revision if revision else not restore.details.point_in_time
        )
        return bool(restore.undo_backup) and same_backup and same_moment

    first_of_series = None
    for restore in reversed(restores):
        if restored_same_data(restore):
            first_of_series = restore
        elif first_of_series is not None:
            break  # this restore came before the latest series
    return first_of_series


def repeat_warning(
    restores: Sequence[CompletedRestore], source: Source, backup: Manifest | None
) -> str:
    """Return a warning if restoring `source` is known to repeat an earlier restore, or else ""."""
    if source.at is not None and not source.at.revision:
        return ""  # only the target knows the revision at that time
    name = backup.name if backup else source.name or source.path
    revision = source.at.revision if source.at else 0  # 0 means the snapshot without its log
    first = earlier_restore(restores, name, revision)
    return f"warning: {_describe_repeat(first)}" if first else ""


def repeat_note(restores: Sequence[CompletedRestore], restore: CompletedRestore) -> str:
    """Return a note to append to the description of `restore` if it was a repeat, or else ""."""
    first = earlier_restore(restores[: restores.index(restore)], restore.source, restore.revision)
    return f"  Note: {_describe_repeat(first)}." if first else ""


def _describe_repeat(first: CompletedRestore) -> str:
    """Say that a restore repeats `first`, and name the backup that undoes it."""
    return (
        f"this backup was already restored at {iso(first.at)}; the data from before that restore "
        f"is in undo backup {first.undo_backup}"
    )
