"""The scheduler's part in `restore -prefix`: a backup before the first write, and the history.

The command itself needs only etcd.  So if the scheduler cannot be asked for either, it prints a
warning and continues.  It stops if a backup was requested and did not succeed.
"""

from __future__ import annotations

import time
from typing import Any, Self

from etcdmesos.backups.keys import Kind, Progress, Wanted, shown
from etcdmesos.backups.source import LATEST
from etcdmesos.cli.logs import complain
from etcdmesos.errors import BadUsage

from .client import LEADER, AdminClient, NoAnswer, Refused
from .keys import NotPutBack
from .operations import CutShort, Status, accepts, backed_up
from .output import Output, Values
from .target import LOOK_AGAIN, NO_TARGET

STARTS_WITHIN = 120.0
"""Seconds to wait for a backup to start.  The scheduler limits the time of one in progress."""
ATTEMPTS = 3
"""A backup may be too old, if it was already in progress or its member was behind."""


class KeyRestore:
    """One run of the command.  As a context, it reports a failure after `begin` to the history."""

    def __init__(
        self, client: AdminClient, values: Values, output: Output, wanted: Wanted, revision: int
    ) -> None:
        """`revision` is that of the snapshot that the keys come from."""
        self._client = client
        self._output = output
        self._without_backup = values["without_backup"]
        self._silent = values["dry_run"]
        self._begun = False
        self._exact = wanted.exact
        self._told = {
            "prefix": shown(wanted.prefix),
            "source": values["source"] or LATEST,
            "revision": revision,
            "delete_newer": values["delete_newer"],
        }
        self.backup: str | None = None
        """The name of the backup that was taken first."""

    def __enter__(self) -> Self:
        return self

    def __exit__(self, _kind: object, error: BaseException | None, _traceback: object) -> None:
        if error is not None and self._begun:
            self._report(result=f"failed: {str(error) or 'interrupted'}")

    def begin(self, revision: int) -> None:
        """Return when the cluster is backed up at `revision` or later, or no backup can be
        requested.  Raises NotPutBack."""
        try:
            self._back_up(revision)
        except (CutShort, NoAnswer, Refused) as error:
            raise NotPutBack(
                f"no key was changed: {error}; to restore without a backup, add -without-backup"
            ) from None

    def finish(self, outcome: Progress) -> None:
        """Add the result to the history."""
        deleted = outcome.done[Kind.NEW]
        self._report(result=f"{outcome.done.total() - deleted} keys put back, {deleted} deleted")

    def _back_up(self, revision: int) -> None:
        if self._without_backup:
            self._report(without_backup=True)
            return
        status = self._client.get("status")
        if blocker := _blocker(status):
            complain(f"warning: no backup is taken first: {blocker}")
            self._report(without_backup=True)
            return
        for _ in range(ATTEMPTS):
            if not self._report(lacking="no backup is taken first, and no event is recorded"):
                return
            self._output.note("taking a backup before any key is changed")
            status = self._await_backup(status)
            newest = status["backups"]["newest"]
            if newest["revision"] >= revision:
                self.backup = newest["name"]
                self._output.note(f"backup {self.backup} has the keys from before this restore")
                return
        raise CutShort(f"the backup lacks revision {revision}")

    def _await_backup(self, before: Status) -> Status:
        """The status once the next backup is complete.  Raises CutShort, NoAnswer and Refused."""
        outcome, deadline = backed_up(before), time.monotonic() + STARTS_WITHIN
        while True:
            status: Status = self._client.get("status")
            if status["role"] != LEADER:
                raise CutShort("no scheduler is active")
            if outcome(status) is not None:
                return status
            if status["backups"]["under_way"] is not None:
                deadline = time.monotonic() + STARTS_WITHIN
            elif time.monotonic() > deadline:
                why = status["backups"]["failure"] or status["why"]
                raise CutShort(f"no backup started within {STARTS_WITHIN:g} s: {why}")
            time.sleep(LOOK_AGAIN)

    def _report(self, lacking: str = "no event is recorded", **more: Any) -> bool:
        """Whether the scheduler accepted the request.  If not, warns of what is `lacking`, once."""
        if self._silent:
            return False
        try:
            # An older scheduler would reject the field, and take no backup.
            if self._exact and accepts(self._client, "restore-keys", "exact"):
                more["exact"] = True
            self._client.ask_for("restore-keys", {**self._told, **more})
        except (BadUsage, NoAnswer, Refused) as error:
            complain(f"warning: {lacking}: {error}")
            self._silent = True
            return False
        self._begun = True
        return True


def _blocker(status: Status) -> str:
    """Why this cluster cannot be backed up at all; "" if it can."""
    if not status.get("backups"):
        return NO_TARGET
    external = (status.get("outside") or {"members": ()})["members"]
    if all(member["name"] in external for member in status["members"]):
        return "external members cannot be backed up"
    return ""
