"""Compares the last revisions of a snapshot with the same revisions in the change log.

The change log has only committed writes.  A snapshot may end in writes that a later leader has
replaced (`etcd/raft_log.py`).
"""

from collections.abc import Iterator
from itertools import chain, groupby
from pathlib import Path

from etcdmesos.adapters.etcd_files.bbolt_reader import Reader
from etcdmesos.adapters.etcd_files.database import Database
from etcdmesos.adapters.etcd_files.rewrite import MissingRevision
from etcdmesos.backups.changes import Change, Revision
from etcdmesos.etcd import bbolt, buckets


def find_common_revision(
    snapshot: Path, revisions: Iterator[Revision], last: int
) -> tuple[int, Iterator[Revision]]:
    """Find the revision up to which `snapshot` agrees with the change log (the backed-up writes).

    Returns that revision, and the rest of `revisions`.  Those come from the change log, are
    consecutive, and end with `last`.  Raises MissingRevision, NotReadable and OSError.
    """
    with Database(snapshot) as database:
        facts = database.facts
        snapshot_changes = None
        number = 0
        for revision in revisions:
            number = revision.number
            if number > facts.revision:
                return facts.revision, chain([revision], revisions)
            if number > facts.compacted:  # compacted revisions cannot be compared
                snapshot_changes = snapshot_changes or _changes_from(database.reader, number)
                if next(snapshot_changes, None) != revision.changes:
                    return number - 1, chain([revision], revisions)
    if number < last <= facts.revision:
        raise MissingRevision(last)  # `revisions` ended early, so the comparison is incomplete
    return facts.revision, revisions


def _changes_from(reader: Reader, first: int) -> Iterator[tuple[Change, ...]]:
    """Yield the changes of each revision, beginning with `first`."""
    # A bbolt entry is (name, value, offset), and its name encodes the revision.
    start = buckets.first_key_of_revision(first)
    leaves = (
        leaf
        for _, leaf in reader.leaves(buckets.KEYS)
        if bbolt.first_and_last_name(leaf)[1] >= start
    )
    entries = (entry for leaf in leaves for entry in bbolt.elements(leaf) if entry[0] >= start)
    for _, group in groupby(entries, lambda entry: buckets.revision_in(entry[0])):
        yield tuple(Change(buckets.is_delete(name), value) for name, value, _ in group)
