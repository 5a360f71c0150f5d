"""The record keeps these facts in order to judge what the backup target lists.

They are stored in `extensions`.  An outdated note does no harm.
"""

from typing import Any

from attrs import asdict, evolve, fields_dict, frozen

from etcdmesos.cluster.state.record import Record


@frozen(kw_only=True)
class TargetNotes:
    """Each field is stored in `Record.extensions` under its name, unless it has its default."""

    newest_backup: str = ""
    """The target is known to have this backup, which was taken with a quorum."""
    backups_unknown: bool = False
    """The record was rebuilt, and the target has not yet shown a backup of this cluster."""
    protections_acknowledged_at: float = 0.0
    """An operator last accepted weaker protections at this Unix time."""
    origin_flag: str = ""
    """The cluster begins, or began, with this -restore-from or -adopt."""


_NAMES = frozenset(fields_dict(TargetNotes))


def backup_notes_of(record: Record) -> TargetNotes:
    """Return the notes about the backup target that are stored in `record.extensions`."""
    stored = {name: value for name, value in record.extensions.items() if name in _NAMES}
    return TargetNotes(**stored)


def with_backup_notes(record: Record, **changes: Any) -> Record:
    """Return `record` with these fields of its notes about the backup target changed."""
    # Every default is empty or zero, and notes that have their default are not stored.
    notes = asdict(evolve(backup_notes_of(record), **changes), filter=lambda _, value: bool(value))
    extensions = {**without_backup_notes(record).extensions, **notes}
    return record if extensions == record.extensions else evolve(record, extensions=extensions)


def without_backup_notes(record: Record) -> Record:
    """Return `record` without the notes about the backup target in its `extensions`."""
    others = {name: value for name, value in record.extensions.items() if name not in _NAMES}
    return evolve(record, extensions=others)
