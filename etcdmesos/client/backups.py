"""Lists backups, and verifies them on this machine."""

import threading
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from typing import Any

from attrs import asdict, frozen

from etcdmesos.adapters.backups.drill import Tools, TrialResult, trial_restore, try_snapshot
from etcdmesos.adapters.backups.rebuild import Rebuilt
from etcdmesos.adapters.processes import programs
from etcdmesos.backups.drill import Drill, NotRestorable, drill_json
from etcdmesos.backups.manifest import Manifest
from etcdmesos.backups.plan import Request, latest_origin
from etcdmesos.backups.purpose import purpose_json
from etcdmesos.backups.repository import RepositoryView
from etcdmesos.backups.source import NoSuchBackup
from etcdmesos.client.connection import Connection
from etcdmesos.client.errors import NoBackup
from etcdmesos.client.location import NO_TARGET, RepositoryConfig
from etcdmesos.client.log_tail import change_log_status
from etcdmesos.client.repository import Selection, backup_errors, open_repository, scratch_file
from etcdmesos.client.status import Document
from etcdmesos.errors import BadUsage
from etcdmesos.units import duration, iso
lazy from etcdmesos.cluster.queries.saved_settings import settings_in
lazy from etcdmesos.cluster.state.cluster_config import ClusterConfig

OVERDUE_INTERVALS = 2
"""A backup is overdue at this multiple of -backup-interval.  The next one takes time to upload."""


@backup_errors()
def list_backups(connection: Connection, config: RepositoryConfig) -> Document:
    """Return the body of /v1/backups, with the restorable windows.

    With a `backup_url`, the list comes from the target, and no scheduler is needed.
    """
    return _list_at_target(config) if config.backup_url else _list_of_scheduler(connection)


def _list_of_scheduler(connection: Connection) -> dict[str, Any]:
    """Ask the scheduler for its backups and restorable periods (`windows`).  Raises NoBackup."""
    listing: dict[str, Any] = connection.get("backups")
    if listing["target"] is None:
        raise NoBackup(NO_TARGET)
    if listing["trouble"]:
        if not listing["backups"]:
            raise NoBackup(listing["trouble"])
        connection.reporter.warning(listing["trouble"])
    status = connection.get("status")
    if not listing["backups"] and status["backups"]["count"] is None:
        raise NoBackup(
            f"the scheduler has not read {listing['target']} yet: try again, or set -backup-url"
        )
    log = change_log_status(status)
    return {**listing, "windows": log["windows"] if log else []}


def _list_at_target(config: RepositoryConfig) -> dict[str, Any]:
    """List the backups directly at the target, in the format of the scheduler's response."""
    repository, url = open_repository(config), config.backup_url
    catalogue = repository.catalogue()
    if not (catalogue.backups or catalogue.unfinished or catalogue.broken):
        raise NoBackup(
            f"found no backups of cluster {config.cluster_name} at {url}: use the "
            "scheduler's -backup-url and -cluster-name"
        )
    backups = [
        _backup_json(backup, catalogue.drills.get(backup.name)) for backup in catalogue.backups
    ]
    view, origin = RepositoryView(catalogue, repository.log), ""
    timelines = {timeline: timeline.to_json(view.windows(timeline)) for timeline in view.timelines}
    # `windows` has the restorable periods for `latest`, and is empty if that is ambiguous.
    with suppress(NoSuchBackup):
        origin = latest_origin(view, Request(owner=config.framework_name))
    latest_timelines = reversed(view.timelines_of(origin))
    return {
        "target": url,
        "trouble": "",
        "backups": backups,
        "timelines": list(timelines.values()),
        "windows": [
            window for timeline in latest_timelines for window in timelines[timeline]["windows"]
        ],
    }


def _backup_json(manifest: Manifest, drill: Drill | None) -> dict[str, Any]:
    """Return one backup's entry in the list, with the result of its trial restore (`drill`)."""
    keys = {"recipients": list(manifest.encryption.recipients)} if manifest.encryption else {}
    return {
        **asdict(manifest),
        **purpose_json(manifest),
        "taken_at": iso(manifest.taken_at),
        "drill": drill_json(drill),
        **keys,
    }


# Verification.  Each function raises NoBackup if the backup is unusable.


@frozen(kw_only=True)
class EtcdPrograms:
    """The programs for a test restore.  By default, they are next to etcd or on PATH."""

    etcd_bin: str = ""
    etcdctl_bin: str = ""
    etcdutl_bin: str = ""


@backup_errors()
def verify_snapshot(selection: Selection) -> tuple[float, Drill | None]:
    """Check the snapshot's hash.  Return the seconds taken, and its last trial restore's result."""
    folder, manifest = selection.folder, selection.plan.base
    drill = folder.view.catalogue.drills.get(manifest.name)
    if drill is not None and not drill.passed:
        raise NoBackup(f"{manifest.name} {drill.result}")
    selection.plan.log.require_folder_of(manifest)
    began = time.monotonic()
    folder.repository.check(manifest, seconds=selection.seconds)
    return round(time.monotonic() - began, 1), drill


@backup_errors()
def verify_restore(selection: Selection, etcd: EtcdPrograms) -> TrialResult:
    """Restore the snapshot, start etcd on it, and compare its hash."""
    repository, manifest = selection.folder.repository, selection.plan.base
    selection.plan.log.require_folder_of(manifest)
    with _restore_tools(selection, etcd) as tools:
        result = trial_restore(repository, manifest, tools, threading.Event(), selection.seconds)
    if result.log_matches is False:  # None means that the change log was not compared
        raise NoBackup(f"{manifest.name} restores, but {result.log_failure}: take a new backup")
    return result


@backup_errors()
def verify_log(selection: Selection) -> int | None:
    """Check the backup's change log by reading it.  Return its last new revision, or None."""
    manifest, log = selection.plan.base, selection.plan.log
    # `log` keeps its listing, so segments that were stored since then do not seem to be missing.
    segments = log.list_by_revision(manifest.revision).segments
    last = max((extent.last for extent, folder in segments if folder == manifest.name), default=0)
    for _ in log.revisions(manifest.revision, last):
        pass
    return last if last > manifest.revision else None


@backup_errors()
def describe_overdue(selection: Selection, now: float) -> str:
    """Say why the selected backup is too old to be the newest, or return "".

    The interval is the one that the backup has stored, so this needs no scheduler.
    """
    backup, log = selection.plan.base, selection.plan.log
    saved = settings_in(backup, ClusterConfig()) if backup.settings else None
    age = now - backup.taken_at
    if saved is None or age <= OVERDUE_INTERVALS * saved.config.backup_interval:
        return ""
    if log.is_closed_at(log.end().revision):
        return ""  # a closed cluster has no new writes, and takes no backups
    return (
        f"the newest backup is {duration(age)} old, but one is due every "
        f"{duration(saved.config.backup_interval)}: see etcd-mesos-ctl status"
    )


@backup_errors()
def verify_moment(selection: Selection, etcd: EtcdPrograms | None) -> Rebuilt:
    """Rebuild the snapshot of the selected moment.  With `etcd`, also start etcd on it."""
    with ExitStack() as cleanup, scratch_file(selection.config, cleanup) as path:
        snapshot = selection.write(path)
        if etcd is not None:
            log = selection.folder.repository.log
            # The trial compares the restored data with a hash that was stored with the change log.
            agreed_hash = log.newest_hash(selection.plan.base.name, snapshot.revision)
            with _restore_tools(selection, etcd) as tools, path.open("rb") as content:
                try_snapshot(content, snapshot.size, tools, threading.Event(), agreed_hash)
    return snapshot


@contextmanager
def _restore_tools(selection: Selection, paths: EtcdPrograms) -> Iterator[Tools]:
    """Yield the tools for a test restore, and add the backup's name to its failure."""
    etcd = programs.find_binary("etcd-bin", paths.etcd_bin, "etcd", Path())
    version = programs.etcd_version(etcd)
    tool = programs.find_restore_tool(
        etcd, version, etcdutl_bin=paths.etcdutl_bin, etcdctl_bin=paths.etcdctl_bin
    )
    if tool is None:
        raise BadUsage("cannot find etcdutl (etcdctl before 3.5) next to etcd or on PATH")
    folder = Path(selection.config.work_dir) if selection.config.work_dir else None
    try:
        yield Tools(etcd=etcd, restorer=tool, version=version, folder=folder)
    except NotRestorable as error:
        raise NoBackup(f"{selection.plan.base.name} {error}") from None
