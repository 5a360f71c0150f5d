"""Reads the puts and deletes of a period from the change log at the backup target."""

from collections.abc import Iterator, Sequence

from attrs import frozen

from etcdmesos.adapters.etcd_files.database import decode_entry
from etcdmesos.backups.browsing import (
    Excerpt,
    Gap,
    LogStart,
    Period,
    excerpts_for_period,
    read_excerpt,
)
from etcdmesos.backups.changes import Revision
from etcdmesos.backups.keys import Entry
from etcdmesos.backups.log import Log
from etcdmesos.backups.manifest import origin_in
from etcdmesos.backups.moment import END, Moment
from etcdmesos.backups.plan import latest_origin
from etcdmesos.client.connection import Connection
from etcdmesos.client.errors import NoBackup
from etcdmesos.client.location import Location, RepositoryConfig
from etcdmesos.client.reporter import Reporter
from etcdmesos.client.repository import open_folder


@frozen
class Change:
    """One put or deletion."""

    revision: Revision
    deleted: bool
    entry: Entry
    excerpt: Excerpt


@frozen
class History:
    """The change log of a period.  Each reseed or restore begins a new excerpt."""

    period: Period
    excerpts: Sequence[Excerpt]

    def changes(self, prefix: bytes) -> Iterator[Change | Gap | LogStart]:
        """Yield the changes to keys with `prefix`, and the log's gaps and starts, oldest first."""
        for excerpt in self.excerpts:
            for item in read_excerpt(excerpt, self.period, is_oldest=excerpt is self.excerpts[0]):
                if isinstance(item, Revision):
                    yield from _changes_with_prefix(item, prefix, excerpt)
                else:
                    yield item

    def restore_point_before(self, change: Change) -> tuple[str, int]:
        """Return the backup and the revision that restore the state just before `change`.

        The backup's name is "" if the revision alone is unambiguous: only one cluster had it, and
        that cluster belongs to the newest framework ID.
        """
        revision, backup_name = change.revision.number - 1, change.excerpt.log.backups[0].name
        # A reseed or restore may reuse revision numbers, so several clusters can have this one.
        clusters_with_revision = sum(
            excerpt.start.revision <= revision <= excerpt.end.revision for excerpt in self.excerpts
        )
        of_newest_framework = origin_in(backup_name) == origin_in(
            self.excerpts[-1].log.backups[0].name
        )
        is_unambiguous = clusters_with_revision == 1 and of_newest_framework
        return ("" if is_unambiguous else backup_name), revision


def open_history(connection: Connection, config: RepositoryConfig, period: Period) -> History:
    """Find the change log of `period`.  Raises EtcdMesosError."""
    ends_in_future = period.until is None or period.until.time > connection.now()
    folder = open_folder(connection, Location(config), END if ends_in_future else period.until)
    origin = latest_origin(folder.view, folder.request)
    excerpts = excerpts_for_period(folder.view, origin, period)
    if not excerpts:
        raise NoBackup("these backups have no change log: it needs a -change-log-interval above 0")
    logs = [folder.view.log(timeline) for timeline in folder.view.lineage(origin)]
    for bound in (period.since, period.until):
        if bound and bound.revision:
            _check_revision(bound, logs, connection.reporter)
    if period.since and period.since.time > connection.now():
        connection.reporter.warning(
            f"warning: {period.since} is in the future: check the time zone"
        )
    return History(period, excerpts)


def _changes_with_prefix(revision: Revision, prefix: bytes, excerpt: Excerpt) -> Iterator[Change]:
    """Yield the changes to keys with `prefix` in one `revision` of the log's `excerpt`."""
    for deleted, stored in revision.changes:
        if prefix not in stored:  # searching the bytes is much faster than decoding them
            continue
        entry = decode_entry(stored)
        if entry.key.startswith(prefix):
            yield Change(revision, deleted, entry, excerpt)


def _check_revision(bound: Moment, logs: Sequence[Log], reporter: Reporter) -> None:
    """Raise NoBackup if `bound`, one end of the requested period, is beyond the change log.

    The next revision is allowed, for polling.  Warn if a Unix time seems to be given as a revision.
    """
    revision_ranges = [
        (min(backup.revision for backup in log.backups), log.end().revision)
        for log in logs
        if log.backups
    ]
    log_end, hint = max(last for _, last in revision_ranges), bound.unix_time_hint
    if bound.revision > log_end + 1:
        hint = hint or "; for a time, write 10m, 2026-12-24 or @UNIXTIME"
        raise NoBackup(f"{bound} is beyond the change log, which ends at revision {log_end}{hint}")
    # Each restore raises the revision by a billion, so a Unix time may also be below the end.
    if hint and not any(first <= bound.revision <= last + 1 for first, last in revision_ranges):
        reporter.warning(f"warning: the change log does not contain {bound}{hint}")
