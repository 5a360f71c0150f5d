"""Reads the backup target from this machine, and rebuilds the snapshot of a moment."""

import tempfile
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from datetime import datetime
from pathlib import Path

from attrs import evolve, frozen

from etcdmesos.adapters import moments
from etcdmesos.adapters.backups.rebuild import Rebuilt, rebuild
from etcdmesos.adapters.backups.repository import BackupRepository
from etcdmesos.adapters.backups.targets.target_url import opener
from etcdmesos.backups.log import LogBroken
from etcdmesos.backups.manifest import is_backup_name
from etcdmesos.backups.moment import Moment
from etcdmesos.backups.plan import Plan, Request, plan_restore
from etcdmesos.backups.repository import RepositoryView
from etcdmesos.backups.source import LATEST, DamagedBackup, NoSuchBackup, Source
from etcdmesos.client.clock import moment_to_restore
from etcdmesos.client.connection import Connection
from etcdmesos.client.errors import NoBackup
from etcdmesos.client.location import Location, RepositoryConfig, own_backups_request, with_target
from etcdmesos.client.log_tail import await_log, change_log_status, log_reaches, window_end
from etcdmesos.client.reporter import Reporter
from etcdmesos.client.status import Document
from etcdmesos.cluster.state.settings import MIN_TRANSFER_BYTES_PER_SECOND
from etcdmesos.config.target import private_keys, target_access
from etcdmesos.errors import BadUsage
from etcdmesos.units import iso_ms

At = int | datetime | str | moments.ParsedMoment
"""A moment: a revision, a time, or any text that the flag -at accepts."""


def parse_moment(at: At | None) -> moments.ParsedMoment | None:
    """Parse a revision or a time, which is local if it has no zone.  Raises BadUsage."""
    if at is None or isinstance(at, moments.ParsedMoment):
        return at
    try:
        return moments.parse_moment(str(at))
    except ValueError as error:
        raise BadUsage(f"-at: {error}") from None


def report_moment(reporter: Reporter, at: moments.ParsedMoment | None) -> Moment | None:
    """Return the moment, and report how a time was interpreted."""
    if at is not None and at.meaning:
        reporter.info(at.meaning)
    return None if at is None else at.moment


@contextmanager
def backup_errors() -> Iterator[None]:
    """Turn errors about missing or damaged backups and segments into NoBackup."""
    try:
        yield
    except LogBroken as error:
        raise NoBackup(str(error), error.last_good_revision) from None
    except DamagedBackup as error:
        raise NoBackup(f"{error}: name the backup that you want") from None
    except NoSuchBackup as error:
        raise NoBackup(str(error)) from None


@frozen(kw_only=True)
class Folder:
    """One cluster's backups and change log."""

    repository: BackupRepository
    view: RepositoryView
    request: Request
    """Selects the owner of the backups."""
    has_unstored_writes: bool = False
    """Whether the scheduler has writes up to the wanted moment that it could not store yet."""

    def plan(
        self, source: Source, *, snapshot_alone: bool = False, into_running: bool = False
    ) -> Plan:
        """Plan the restore of `source`.  Raises NoSuchBackup and DamagedBackup.

        Without a moment or `snapshot_alone`, the whole change log is replayed onto the newest
        backup.  `into_running` means that the restore goes into a running cluster.
        """
        request = evolve(
            self.request,
            source=source,
            with_log=not snapshot_alone,
            into_running_cluster=into_running,
        )
        return plan_restore(self.view, request)


def open_repository(config: RepositoryConfig) -> BackupRepository:
    """Open the backups at the config's `backup_target` or `backup_url`.  Raises BadUsage."""
    keys = private_keys(config)
    target = config.backup_target
    if target is None:
        access = target_access(config)
        assert access is not None
        target = opener(access, config.cluster_name)()
    return BackupRepository(target, config.cluster_name, time.time, keys)  # noqa: TID251


def open_folder(connection: Connection, location: Location, at: Moment | None) -> Folder:
    """List the backups at `location`, and warn if writes up to `at` are not stored yet.

    Without a backup URL, ask the scheduler, and wait for its change log to reach `at`.  Only the
    scheduler knows whether anything was written since the last stored segment.
    """
    config = location.config
    status: Document = {}
    # Several frameworks can share a folder, so select whose backups to use.
    owner_filter = location.request or Request(owner=config.framework_name)
    if not config.backup_url:
        config, status = with_target(connection, config)
        status = status if at is None else await_log(connection, at)
        owner_filter = own_backups_request(status)
    repository = open_repository(config)
    view = RepositoryView(repository.catalogue(), repository.log)
    if not (view.catalogue.backups or view.catalogue.broken):
        raise NoBackup(f"there is no backup of {config.cluster_name} at {config.backup_url}")
    behind = False
    if at is not None and (log := change_log_status(status)) is not None:
        # Update `view` in place with the idle time since the last stored segment.
        _extend_to_scheduler_log_end(view, log)
        now = connection.now()
        behind = log["unstored_seconds"] > 0 and at.time <= now and not log_reaches(log, at, now)
        if behind:
            connection.reporter.caveat(_unstored_writes_warning(log))
    return Folder(
        repository=repository, view=view, request=owner_filter, has_unstored_writes=behind
    )


def _extend_to_scheduler_log_end(view: RepositoryView, log_status: Document) -> None:
    """Take the change log's end from the scheduler, as an idle cluster rarely stores a segment."""
    if log_status["windows"]:
        last_window = log_status["windows"][-1]
        stored = view.log_of_cluster(last_window["cluster_id"])
        stored.extend_idle_period(last_window["last_revision"], window_end(last_window))


def _unstored_writes_warning(log_status: Document) -> str:
    """Say how far the stored change log is behind the cluster, and why if that is known."""
    why = f": {log_status['failure']}" if log_status["failure"] else ""
    return f"the last {log_status['unstored_seconds']:.0f} s of writes are not stored yet{why}"


def source_named(name: str, at: Moment | None) -> Source:
    """Return the source for the backup `name`, by default the newest.  Raises BadUsage."""
    if name not in ("", LATEST) and not is_backup_name(name):
        raise BadUsage(f"{name}: is not the name of a backup; `backup list` shows them")
    return Source(name="" if name == LATEST else name, at=at)


def describe_plan(plan: Plan, at: Moment | None) -> str:
    """Say which revision and backup the restore `plan` uses for the requested moment `at`."""
    base = plan.base
    if not plan.revision:
        # The snapshot is used as it is, without the change log.
        return f"{base.name}: revision {base.revision}, {base.size} bytes"
    when = f" as of {iso_ms(plan.at)}" if plan.at else ""
    if not plan.exact:
        when += ", the end of the change log"
    elif at is not None and plan.at < at.time:
        when += " (the change log has no times between then and that moment)"
    return f"revision {plan.revision}{when}, from backup {base.name}"


@frozen
class Selection:
    """A backup in a folder, and the revision to bring it to."""

    folder: Folder
    plan: Plan
    config: RepositoryConfig
    reporter: Reporter

    @property
    def seconds(self) -> float:
        """Return the timeout for reading the snapshot, which grows with its size."""
        return self.config.seconds + self.plan.base.size / MIN_TRANSFER_BYTES_PER_SECOND

    @backup_errors()
    def write(self, path: Path) -> Rebuilt:
        """Write the snapshot, which appears at `path` only once it is complete.

        Raises EtcdMesosError and OSError.
        """
        snapshot = rebuild(self.folder.repository, self.plan, path, seconds=self.seconds)
        if snapshot.caveat:
            self.reporter.caveat(snapshot.caveat)
        return snapshot


@backup_errors()
def select(
    connection: Connection,
    location: Location,
    name: str,
    at: moments.ParsedMoment | None,
    *,
    snapshot_alone: bool = False,
    into_running: bool = False,
) -> Selection:
    """Find the backup `name` at the moment `at`, and report the choice.  Raises EtcdMesosError.

    `snapshot_alone` skips the change log unless `at` is set.  `into_running` means that the
    restore goes into a running cluster.
    """
    if not location.config.backup_url:  # otherwise no scheduler is needed
        at = moment_to_restore(connection, at)
    source = source_named(name, report_moment(connection.reporter, at))
    folder = open_folder(connection, location, source.at)
    plan = folder.plan(source, snapshot_alone=snapshot_alone, into_running=into_running)
    connection.reporter.info(describe_plan(plan, source.at))
    return Selection(folder, plan, location.config, connection.reporter)


@contextmanager
def scratch_file(config: RepositoryConfig, cleanup: ExitStack) -> Iterator[Path]:
    """Yield a path for a snapshot, which `cleanup` deletes.  An OSError becomes NoBackup."""
    try:
        folder = tempfile.TemporaryDirectory(
            prefix="etcd-mesos-restore-", dir=config.work_dir or None
        )
        yield Path(cleanup.enter_context(folder)) / "snapshot.db"
    except OSError as error:
        where, why = config.work_dir or tempfile.gettempdir(), error.strerror or error
        raise NoBackup(f"fetching the backup into {where}: {why}: set another -work-dir") from None
