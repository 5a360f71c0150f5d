"""How etcd-mesos-ctl reads the backup target itself: where it is, and the snapshot of a moment.

The scheduler says where the target is; with -backup-url no scheduler is needed.
"""

from __future__ import annotations

import shlex
import tempfile
import time
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from datetime import datetime
from pathlib import Path
from typing import Any
from urllib.parse import unquote

from attrs import evolve, frozen

from etcdmesos.adapters import moments
from etcdmesos.adapters.backups.rebuild import Rebuilt, rebuild
from etcdmesos.adapters.backups.repository import BackupRepository
from etcdmesos.adapters.backups.target_url import opener
from etcdmesos.backups.log import LogBroken
from etcdmesos.backups.manifest import MANIFEST, SNAPSHOT, is_name, origin_of
from etcdmesos.backups.moment import Moment
from etcdmesos.backups.plan import Plan, Request, plan_restore
from etcdmesos.backups.repository import RepositoryView
from etcdmesos.backups.source import LATEST, NoSuchBackup, Source, Unsound
from etcdmesos.cli import backup_flags, encryption_flags
from etcdmesos.cli import flags as f
from etcdmesos.config.target import TargetConfig, private_keys, target_access
from etcdmesos.errors import BadUsage, EtcdMesosError
from etcdmesos.units import iso_ms

from . import PROGRAM
from .client import AdminClient, NoAnswer
from .output import Output, Values

Status = Mapping[str, Any]

PLACE_FLAGS = (
    *backup_flags.TARGET_FLAGS,
    encryption_flags.PRIVATE,
    f.Flag("cluster-name", f.text, "default", "the cluster's name, with -backup-url"),
    f.Flag("framework-name", f.text, "", "whose backups to use, with -backup-url",
           unset="the only framework that has backups there"),
)  # fmt: skip
READING_FLAGS = (
    *PLACE_FLAGS,
    f.Flag("seconds", f.duration, 3600.0, "timeout for reading a backup"),
    f.Flag("work-dir", f.text, "", "directory to restore in", unset="a temporary directory"),
)  # fmt: skip
"""For commands that read a backup on this machine."""

S3_SETTINGS = ("s3_endpoint", "s3_region", "s3_addressing")
NO_TARGET = "this scheduler takes no backups: start it with -backup-url"
LOG_WAIT = 20.0
"""Seconds to wait for the newest writes to be stored: twice the default -change-log-interval."""
LOOK_AGAIN = 0.25
QUIET_WAIT = 3.0
"""Seconds after which the user is told about the wait."""


class NoBackup(EtcdMesosError):
    """The backup or moment that is meant cannot be used."""


# Where the target is


def located(client: AdminClient, values: Values) -> Values:
    """`values` with the place of the backups, by the scheduler unless it is given."""
    if values["backup_url"]:
        return values
    try:
        status = client.get("status")
        told = status["backups"] or {"target": None}
        if status["backups"] and "s3_endpoint" not in told:  # an earlier scheduler
            told = client.get("backups")
    except NoAnswer as error:
        instead = "without a scheduler, set -backup-url and -cluster-name"
        raise NoAnswer(f"{error}; {instead}") from None
    if told["target"] is None:
        raise NoBackup(NO_TARGET)
    place = {"backup_url": told["target"], "cluster_name": status["cluster_name"]}
    return {**_as_the_scheduler(told, values), **place}


def elsewhere(client: AdminClient, values: Values, folder: str) -> Values:
    """`values` with the place of the backups in `folder`, the address of any cluster's.  S3 is
    where the scheduler would look for that address, unless flags say otherwise."""
    target, _, cluster = folder.rpartition("/")
    if target.startswith("s3://"):
        values = _as_the_scheduler(client.get("backups"), values, "restore_")
    for name in (*S3_SETTINGS, "credentials_file"):
        if given := values.get(f"restore_{name}"):
            values = {**values, f"backup_{name}": given}
    return {**values, "backup_url": target, "cluster_name": unquote(cluster)}


def of_source(client: AdminClient, values: Values, text: str) -> tuple[Values, str]:
    """`values` with the place of the backup that `text` names for the scheduler's cluster, and its
    name there.  For `latest`, `values["request"]` says whose backups are meant."""
    folder, name = "", text
    if "://" in text:
        folder, _, name = text.removesuffix(MANIFEST).removesuffix(SNAPSHOT).rpartition("/")
        values = elsewhere(client, values, folder)
    if name == LATEST and values["backup_url"] and not values["framework_name"]:
        status = client.get("status")
        request, own = _of_the_scheduler(status), (status["backups"] or {}).get("target")
        place = values["backup_url"].rstrip("/"), values["cluster_name"]
        if folder or place != (own, status["cluster_name"]):
            request = Request(owner=request.owner, any_owner=True)
        values = {**values, "request": request}
    return values, name


def _of_the_scheduler(status: Status) -> Request:
    origin = origin_of(status["framework_id"]) if status["cluster_id"] else ""
    return Request(origin=origin, owner=status.get("framework_name", ""))


def _as_the_scheduler(answer: Mapping[str, Any], values: Values, prefix: str = "") -> Values:
    """`values` with the scheduler's S3 settings as defaults.  Older ones know no `prefix`."""
    defaults = {
        f"backup_{name}": answer.get(prefix + name) or answer.get(name, "") for name in S3_SETTINGS
    }
    return {**values, **{name: values.get(name) or value for name, value in defaults.items()}}


def opened(values: Values) -> BackupRepository:
    """The backups at the place that `values` name.  Raises BadUsage."""
    config = f.to_config(TargetConfig, values)
    access = target_access(config)
    assert access is not None
    cluster, keys = values["cluster_name"], private_keys(config)
    return BackupRepository(opener(access, cluster)(), cluster, time.time, keys)  # noqa: TID251


# The last seconds of the change log


def log_of(status: Status) -> Mapping[str, Any] | None:
    """What the scheduler says about its change log; None if it has none."""
    log: Mapping[str, Any] | None = (status.get("backups") or {}).get("change_log")
    return log


def _until(window: Mapping[str, Any]) -> float:
    return datetime.fromisoformat(window["until"]).timestamp()


def await_log(client: AdminClient, at: Moment, output: Output) -> Status:
    """The scheduler's status, once the stored change log reaches `at` or is not about to."""
    began, noted = time.monotonic(), False
    now = time.time()  # noqa: TID251
    while _on_its_way(status := client.get("status"), at, now):
        waited = time.monotonic() - began
        if waited > LOG_WAIT:
            break
        if waited > QUIET_WAIT and not noted:
            output.note("waiting for the newest writes to be stored in the change log")
            noted = True
        time.sleep(LOOK_AGAIN)
    return dict(status)


def _on_its_way(status: Status, at: Moment, now: float) -> bool:
    log = log_of(status)
    if log is None or log["failure"] or not log["windows"] or at.time > now:
        return False
    return bool(status["serving"] or log["unstored_seconds"]) and not _reaches(log, at, now)


def _reaches(log: Mapping[str, Any], at: Moment, now: float) -> bool:
    """Whether the stored log has all that was written by `at`, or else by `now`."""
    return any(
        0 < at.revision <= newest["last_revision"] or _until(newest) >= min(at.time or now, now)
        for newest in log["windows"][-1:]
    )


# What is at the target


@frozen(kw_only=True)
class Folder:
    """One cluster's backups and change log."""

    repository: BackupRepository
    view: RepositoryView
    request: Request
    """Says whose backups are meant."""
    behind: bool = False
    """Whether the scheduler has writes up to the wanted moment that it could not store yet."""

    def plan(self, source: Source, *, snapshot_alone: bool = False, living: bool = False) -> Plan:
        """Without a moment, the newest backup is extended to the end of the change log, unless the
        `snapshot_alone` is wanted.  Raises as `plan_restore` does."""
        request = evolve(self.request, source=source, with_log=not snapshot_alone, living=living)
        return plan_restore(self.view, request)


def open_folder(client: AdminClient, values: Values, output: Output, at: Moment | None) -> Folder:
    """The folder that `values` or the scheduler name, with the change log up to `at` if it can be.

    Only the scheduler knows that nothing was written since the last segment.
    """
    place, now = located(client, values), time.time()  # noqa: TID251
    status: Status = {}
    request = values.get("request") or Request(owner=values["framework_name"])
    if not values["backup_url"]:
        status = client.get("status") if at is None else await_log(client, at, output)
        request = _of_the_scheduler(status)
    repository = opened(place)
    view = RepositoryView(repository.catalogue(), repository.log)
    if not (view.catalogue.backups or view.catalogue.broken):
        raise NoBackup(f"there is no backup of {place['cluster_name']} at {place['backup_url']}")
    behind = False
    if at is not None and (log := log_of(status)) is not None:
        for window in log["windows"][-1:]:
            stored = view.log_of_cluster(window["cluster_id"])
            stored.note_idle(window["last_revision"], _until(window))
        if behind := log["unstored_seconds"] > 0 and at.time <= now and not _reaches(log, at, now):
            why = f": {log['failure']}" if log["failure"] else ""
            seconds = log["unstored_seconds"]
            output.note(f"warning: the last {seconds:.0f} s of writes are not stored yet{why}")
    return Folder(repository=repository, view=view, request=request, behind=behind)


def at_of(values: Values, output: Output, flag: str = "at") -> Moment | None:
    """The moment of that flag.  Prints how a time was understood."""
    typed: moments.Typed | None = values.get(flag)
    if typed is not None and typed.meaning:
        output.note(typed.meaning)
    return None if typed is None else typed.moment


def source_named(name: str, at: Moment | None) -> Source:
    """The backup of that name in a folder, or the newest.  Raises BadUsage."""
    if name not in ("", LATEST) and not is_name(name):
        raise BadUsage(f"{name}: is not the name of a backup; `backup list` shows them")
    return Source(name="" if name == LATEST else name, at=at)


@contextmanager
def with_advice(values: Values) -> Iterator[None]:
    """Adds to errors about backups and segments what the user can do instead."""
    try:
        yield
    except LogBroken as error:
        command = repeated(values, error.last)
        raise NoBackup(f"{error}; to use that moment, run: {command}") from None
    except Unsound as error:
        raise NoBackup(f"{error}: name the backup that you want") from None
    except NoSuchBackup as error:
        raise NoBackup(str(error)) from None


def repeated(values: Values, revision: int) -> str:
    """The command that is running, with -at=`revision`."""
    words: list[str] = []
    arguments = iter(values["arguments"])
    for word in arguments:
        if word in ("-at", "--at"):
            next(arguments, None)
        elif not word.startswith(("-at=", "--at=")):
            words.append(word)
    return shlex.join([PROGRAM, *words, f"-at={revision}"])


def chosen(plan: Plan, at: Moment | None) -> str:
    """Which revision and backup `plan` leads to."""
    base = plan.base
    if not plan.revision:
        return f"{base.name}: revision {base.revision}, {base.size} bytes"
    when = f" as of {iso_ms(plan.at)}" if plan.at else ""
    if not plan.exact:
        when += ", the end of the change log"
    elif at is not None and plan.at < at.time:
        when += " (the change log has no times between then and that moment)"
    return f"revision {plan.revision}{when}, from backup {base.name}"


def find(
    client: AdminClient,
    values: Values,
    output: Output,
    name: str,
    *,
    snapshot_alone: bool = False,
    living: bool = False,
) -> tuple[Folder, Plan]:
    """The way to the backup `name` at the moment of -at, which is printed."""
    source = source_named(name, at_of(values, output))
    folder = open_folder(client, values, output, source.at)
    plan = folder.plan(source, snapshot_alone=snapshot_alone, living=living)
    output.note(chosen(plan, source.at))
    return folder, plan


@contextmanager
def scratch_file(values: Values) -> Iterator[Path]:
    """Where a snapshot may be written; it is deleted afterwards."""
    try:
        with tempfile.TemporaryDirectory(
            prefix="etcd-mesos-restore-", dir=values["work_dir"] or None
        ) as folder:
            yield Path(folder) / "snapshot.db"
    except OSError as error:
        raise NoBackup(f"fetching the backup: {error.strerror or error}") from None


def write(folder: Folder, plan: Plan, path: Path, values: Values, output: Output) -> Rebuilt:
    """Write the snapshot that `plan` leads to.  Raises as `rebuild` does."""
    made = rebuild(folder.repository, plan, path, seconds=values["seconds"])
    if made.caveat:
        output.note(f"warning: {made.caveat}")
    return made
