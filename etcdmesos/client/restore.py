"""Restores a whole cluster.  The scheduler does the work, and this module follows it."""

import math
from contextlib import suppress
from typing import Any

from attrs import evolve, field, frozen

from etcdmesos.adapters.moments import ParsedMoment
from etcdmesos.backups.manifest import is_backup_name
from etcdmesos.backups.moment import Moment
from etcdmesos.backups.source import LATEST, DamagedBackup, NoSuchBackup
from etcdmesos.client import outcomes, repository
from etcdmesos.client.clock import moment_to_restore
from etcdmesos.client.connection import Accepted, Connection, query_string
from etcdmesos.client.errors import NoAnswer, OperationFailed, Refused
from etcdmesos.client.location import RepositoryConfig, locate_source, split_url
from etcdmesos.client.log_tail import await_log
from etcdmesos.client.operation import Operation, await_outcome
from etcdmesos.client.repository import parse_moment
from etcdmesos.client.snapshots import local_path
from etcdmesos.client.status import Document
from etcdmesos.errors import BadUsage, EtcdMesosError

RECENT_SECONDS = 5.0
"""The scheduler may not have read the cluster since a moment that is this recent."""
COMPARISON_SECONDS = 86400.0
"""To compare leased keys, the scheduler reads the backup and the whole cluster.  It limits that
itself, and keepalives show if it is gone."""


@frozen
class RestoreRequest:
    """The arguments of a restore."""

    source: str
    at: ParsedMoment | None = field(converter=parse_moment)
    older: bool
    over_living: bool
    without_leased: bool | None

    def resolved(self, connection: Connection) -> RestoreRequest:
        """Return a copy whose time is on the scheduler's clock.  Raises Refused."""
        return evolve(self, at=moment_to_restore(connection, self.at, self.source))

    def fields(self) -> dict[str, Any]:
        """Return the request's body.  Optional fields are sent only if they are set."""
        optional = {
            "over_living": self.over_living or None,
            "without_leased": self.without_leased,
            "at": self.at and self.at.exact,
        }
        used = {name: value for name, value in optional.items() if value is not None}
        return {"source": self.source, "older": self.older, **used}


# Starting and following a restore


@frozen
class ChosenRevision:
    """The revision and the backup that the scheduler has chosen for a moment."""

    revision: int
    backup: str
    as_of: str
    caveat: str

    def __str__(self) -> str:
        return f"revision {self.revision} as of {self.as_of}, from backup {self.backup}"


class Restore(Operation):
    """The restore that is in progress in the status `before`, or that starts after it."""

    def __init__(
        self, connection: Connection, accepted: Accepted, before: Document, at: Moment | None = None
    ) -> None:
        """`before` is the status before the request, and `at` the moment to restore, if any."""
        super().__init__(accepted, self._await_end)
        self._request_id = accepted.request_id
        self._connection, self._before, self._at = connection, before, at
        self._restore_outcome = outcomes.restore_outcome(before)
        self._choice: ChosenRevision | None = None

    def await_chosen_revision(self, deadline: float = math.inf) -> ChosenRevision:
        """Wait until the scheduler has chosen the revision for the requested moment."""
        if self._choice is None:
            await_outcome(
                self._connection, self._read_chosen_revision, outcomes.failed_attempts, deadline
            )
        assert self._choice is not None
        return self._choice

    def _await_end(self, deadline: float) -> str:
        """Wait for the scheduler to choose a revision, if needed, and to finish the restore."""
        if self._at is not None:
            self.await_chosen_revision(deadline)
        return await_outcome(
            self._connection,
            self._restore_outcome,
            outcomes.current_step,
            deadline,
            self._request_id,
        )

    def _read_chosen_revision(self, status: Document) -> str | None:
        """Save and describe the revision that the scheduler chose.  Return None until it has."""
        restore = status["restore"] or {}
        if restore.get("stage") == "failed" and restore["source"].endswith(f" at {self._at}"):
            raise OperationFailed(restore["failure"])
        if self._restore_outcome(status) is not None:
            # The restore has finished already, so take the choice from the list of past ones.
            last = status["restores"][-1]
            restore = {**last, "backup": last["source"], "as_of": last["taken_at"]}
        elif not restore.get("revision") or restore == self._before["restore"]:
            return None  # no choice yet, or the status still shows an earlier restore
        texts = (restore.get(name, "") for name in ("backup", "as_of", "caveat"))
        self._choice = ChosenRevision(restore["revision"], *texts)
        return str(self._choice)


def start(connection: Connection, request: RestoreRequest) -> Restore:
    """Request the restore.  For a recent moment, first wait until the change log has it."""
    connection.require_token()
    at = request.at.moment if request.at else None
    # A URL may name another cluster's backups, whose log this scheduler does not write.
    if at and at.time > connection.now() - RECENT_SECONDS and "://" not in request.source:
        await_log(connection, at)
    before = connection.get("status")
    seconds = COMPARISON_SECONDS if request.over_living and request.without_leased is None else 0.0
    return Restore(connection, connection.submit("restore", request.fields(), seconds), before, at)


def find_running_restore(connection: Connection, request: RestoreRequest) -> Restore | None:
    """Return the restore in progress, if any.  Raises Refused if it differs from `request`."""
    status = connection.get("status")
    if (running := outcomes.restore_in_progress(status)) is None:
        return None
    if not _matches(request, running):
        raise Refused(
            f"a restore from {running['source']} is already in progress: to follow it, run "
            "etcd-mesos-ctl restore -wait"
        )
    message = f"following the restore from {running['source']}, which is already in progress"
    return Restore(connection, Accepted(message, document={"changed": False}), status)


def _matches(request: RestoreRequest, running: Document) -> bool:
    """Return whether the restore in progress does everything that `request` specifies."""
    if request.without_leased not in (None, running.get("without_leased", False)):
        return False
    source = running["source"]
    if request.at:
        at = request.at.moment
        chosen = (f"revision {running.get('revision')}", running.get("as_of"))
        # The moment may be the one that was requested, or the revision or time chosen for it.
        if not source.endswith(f" at {at}") and str(at) not in chosen:
            return False
        source = source.removesuffix(f" at {at}")
    # A request that names no source, or `latest`, matches a restore from any source.
    names = ("", LATEST, source, running.get("backup", ""))
    return _canonical_source(request.source) in map(_canonical_source, names)


def _canonical_source(source: str) -> str:
    """Return the same text for the different ways to name one backup or file."""
    _, name = split_url(source)
    return name if is_backup_name(name) else source.removeprefix("file://")


# Dry runs


def dry_run(connection: Connection, request: RestoreRequest) -> Document:
    """Return the scheduler's dry run, with the leased keys if the cluster is running."""
    result = connection.dry_run("restore", request.fields())
    # `over_living` means that the restore replaces a running cluster.
    if result["refused"] or not result["over_living"]:
        return result
    # A failure is only a warning here, because the restore itself compares the keys again.
    try:
        connection.require_token()
        connection.reporter.busy("comparing the leased keys of the backup and the cluster")
        path = f"operations/restore/leased-keys?{query_string(request.fields())}"
        leased = connection.get(path, with_token=True, seconds=COMPARISON_SECONDS)
        lines, result = leased.pop("lines"), {**result, "refused": leased.pop("refused")}
    except (BadUsage, NoAnswer, Refused) as error:
        leased, lines = None, [f"warning: the leased keys could not be compared: {error}"]
    return {**result, "leased_keys": leased, "lines": [*result["lines"], *lines]}


def repeat_warning(connection: Connection, request: RestoreRequest) -> str:
    """Return the scheduler's warning if `request` repeats an earlier restore, or else ""."""
    with suppress(NoAnswer, Refused):  # the request itself reports these
        return connection.dry_run("restore", request.fields()).get("already_restored") or ""
    return ""


@repository.backup_errors()
def with_revision(
    connection: Connection, config: RepositoryConfig, result: Document, source: str, at: Moment
) -> Document:
    """Read the backup target, and add the revision that the scheduler would choose to the dry run
    `result`.  Raises NoBackup if the scheduler would find none."""
    result = {**result, "revision": None}
    if result["refused"] or local_path(source, at_moment=True) is not None:
        return result
    folder = None
    try:
        location, name = locate_source(connection, config, source)
        folder = repository.open_folder(connection, location, at)
        plan = folder.plan(repository.source_named(name, at))
    except EtcdMesosError as error:
        # The scheduler has its own credentials and keys, and the newest writes in its memory.
        # So it may succeed, unless the folder was readable, is up to date, and has no good backup.
        if (
            isinstance(error, NoSuchBackup | DamagedBackup)
            and folder
            and not folder.has_unstored_writes
        ):
            raise
        line = f"the scheduler will choose the revision; this machine cannot: {error}"
        return {**result, "lines": [line, *result["lines"]]}
    choice = {"backup": plan.base.name, "revision": plan.revision or plan.base.revision}
    return {**result, **choice, "lines": [repository.describe_plan(plan, at), *result["lines"]]}
