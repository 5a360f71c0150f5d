"""The scheduler's part in a key restore: a backup before the first write, and the event history.

No key is changed without that backup, unless the caller has given it up.  The history is optional.
"""

import time
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any, Self

from etcdmesos.backups.keys import KeyRestoreOptions, key_text
from etcdmesos.client.connection import Connection
from etcdmesos.client.errors import KeyRestoreFailed, NoAnswer, OperationFailed, Refused
from etcdmesos.client.keys import KeyChanges
from etcdmesos.client.location import NO_TARGET
from etcdmesos.client.operation import poll_request
from etcdmesos.client.outcomes import backup_outcome
from etcdmesos.client.status import LEADER, Document
from etcdmesos.errors import BadUsage
from etcdmesos.units import counted

BACKUP_START_SECONDS = 120.0
"""Seconds to wait for a backup to start.  The scheduler limits the time of one in progress."""
POLL_SECONDS = 0.25
ATTEMPTS = 3
"""A backup may be too old, if its member was behind."""


class Journal:
    """Announces one key restore to the scheduler.

    As a context manager, it adds a failure after `begin` to the history.
    """

    def __init__(
        self,
        connection: Connection,
        options: KeyRestoreOptions,
        source: str,
        revision: int,
        *,
        without_backup: bool,
    ) -> None:
        """The keys come from the backup `source`, whose snapshot is at `revision`."""
        self._connection = connection
        self._reporter = connection.reporter
        self._without_backup = without_backup
        # `_report_failed` is set once a report to the scheduler fails, and `_announced` once one
        # succeeds.  `_request_id` identifies the last accepted report.
        self._report_failed = False
        self._announced = False
        self._request_id = ""
        self._fields = {
            "prefix": key_text(options.prefix),
            "source": source,
            "revision": revision,
            "delete_newer": options.delete_newer,
            **({"exact": True} if options.exact else {}),
        }
        self.backup: str | None = None
        """The name of the backup that was taken first."""

    def __enter__(self) -> Self:
        return self

    def __exit__(self, _kind: object, error: BaseException | None, _traceback: object) -> None:
        if error is not None and self._announced:
            self._report(result=f"failed: {str(error) or 'interrupted'}")

    def begin(self, revision: int) -> None:
        """Have the cluster backed up at `revision` or later, before any key is overwritten.

        Raises KeyRestoreFailed if that is not possible.
        """
        if self._without_backup:
            self._report(without_backup=True)
            return
        with _no_key_changed():
            self._back_up(revision)

    def finish(self, changes: KeyChanges) -> None:
        """Add the result of the key restore to the scheduler's event history."""
        put = changes.created.count + changes.overwritten.count
        self._report(result=f"{counted(put, 'key')} put back, {changes.deleted.count} deleted")

    def _back_up(self, revision: int) -> None:
        """Announce the key restore, and wait for a backup with `revision`."""
        status = _status_with_backups(self._connection)
        # Unless told otherwise, the scheduler takes a backup after each announcement.  Retry if
        # that lacks `revision`, as on a lagging member.
        for _ in range(ATTEMPTS):
            self._announce()
            self._reporter.info("taking a backup before any key is changed")
            status = self._await_backup(status)
            newest = status["backups"]["newest"]
            if newest["revision"] >= revision:
                self.backup = newest["name"]
                self._reporter.info(f"backup {self.backup} has the keys from before this restore")
                return
        raise OperationFailed(f"the backup lacks revision {revision}")

    def _await_backup(self, before: Document) -> Document:
        """Return the status once the backup for the last request is complete.

        `before` is the scheduler's status from before that request.
        """
        # This function finds the result if the scheduler does not know the request's ID.
        compare_status = backup_outcome(before)
        deadline = time.monotonic() + BACKUP_START_SECONDS
        while True:
            status, get_result = poll_request(self._connection, self._request_id, compare_status)
            if status["role"] != LEADER:
                raise OperationFailed("no scheduler is active")
            if get_result(status) is not None:
                return status
            if status["backups"]["under_way"] is not None:
                deadline = time.monotonic() + BACKUP_START_SECONDS
            elif time.monotonic() > deadline:
                why = status["backups"]["failure"] or status["why"]
                raise OperationFailed(f"no backup started within {BACKUP_START_SECONDS:g} s: {why}")
            time.sleep(POLL_SECONDS)

    def _announce(self, **extra_fields: Any) -> None:
        """Send the key restore's details to the scheduler."""
        accepted = self._connection.submit("restore-keys", {**self._fields, **extra_fields})
        self._request_id, self._announced = accepted.request_id, True

    def _report(self, **extra_fields: Any) -> None:
        """Add an entry to the history.  The first failure is a warning, and ends the reports."""
        try:
            if not self._report_failed:
                self._announce(**extra_fields)
        except (BadUsage, NoAnswer, Refused) as error:
            self._reporter.warning(f"warning: no event is recorded: {error}")
            self._report_failed = True


def check_undo_backup(connection: Connection) -> None:
    """Raise KeyRestoreFailed if the backup before a key restore would be refused."""
    with _no_key_changed():
        _status_with_backups(connection)
        if refused := connection.dry_run("backup", {})["refused"]:
            raise Refused(refused)


def _status_with_backups(connection: Connection) -> Document:
    """Return the status.  Raises Refused if this cluster cannot be backed up at all."""
    status: Document = connection.get("status")
    if not status.get("backups"):
        raise Refused(NO_TARGET)
    external = (status.get("outside") or {"members": ()})["members"]
    if all(member["name"] in external for member in status["members"]):
        raise Refused("external members cannot be backed up")
    return status


@contextmanager
def _no_key_changed() -> Iterator[None]:
    """Turn a failure of the undo backup into KeyRestoreFailed."""
    try:
        yield
    except (BadUsage, OperationFailed, NoAnswer, Refused) as error:
        raise KeyRestoreFailed(
            f"no key was changed: {error}; to restore without a backup, add -without-backup"
        ) from None
