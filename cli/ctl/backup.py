"""etcd-mesos-ctl backup: lists, takes, verifies and fetches backups.

`verify` and `fetch` read the target directly.  The scheduler says where it is; with -backup-url no
scheduler is needed.
"""

from __future__ import annotations

import threading
import time
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any

from attrs import asdict

from etcdmesos.adapters import moments
from etcdmesos.adapters.backups.drill import Rehearsal, Tools, rehearse, try_snapshot
from etcdmesos.adapters.backups.rebuild import Rebuilt
from etcdmesos.adapters.processes import programs
from etcdmesos.backups.drill import Drill, NotRestorable, described
from etcdmesos.backups.manifest import Manifest
from etcdmesos.backups.plan import Plan, Request, latest_origin
from etcdmesos.backups.purpose import purpose
from etcdmesos.backups.repository import RepositoryView
from etcdmesos.backups.restored import lease_id
from etcdmesos.backups.source import NoSuchBackup
from etcdmesos.cli import flags as f
from etcdmesos.cli.logs import BOLD, RED, complain
from etcdmesos.errors import BadUsage
from etcdmesos.units import iso, iso_ms

from . import target
from .client import AdminClient
from .operations import backup_now
from .output import Line, Output, age, table
from .target import NO_TARGET, Folder, NoBackup, opened

Values = Mapping[str, Any]

FLAGS = (
    f.Flag("at", moments.moment, None, f"the moment to fetch or verify: {moments.FORMS}",
           takes="MOMENT"),
    *target.READING_FLAGS,
    f.Flag("backup", f.text, "", "the same as NAME"),
    f.Flag("wait", f.boolean, False, "with now, show progress and wait until the backup finishes"),
    f.Flag("to", f.text, "", "the file to write; required for fetch"),
    f.Flag("restore", f.boolean, False, "with verify, also restore the backup in a separate "
           "directory, start etcd on it, count the keys and compare their hash"),
    f.Flag("etcd-bin", f.text, "", "path to etcd", unset="found on PATH"),
    f.Flag("etcdctl-bin", f.text, "", "path to etcdctl", unset="next to etcd, or on PATH"),
    f.Flag("etcdutl-bin", f.text, "", "path to etcdutl", unset="next to etcd, or on PATH"),
)  # fmt: skip

COLUMNS = {
    "NAME": "name",
    "REVISION": "revision",
    "BYTES": "size",
    "MEMBER": "whose",
    "ETCD": "etcd_version",
    "AGE": "age",
    "REASON": "why",
    "DRILL": "drilled",
}
"""A backup's name contains its time and generation."""
_WINDOW = "restorable: {since} to {until} (revisions {first_revision} to {last_revision})"


def backup(client: AdminClient, values: Values, output: Output) -> None:
    """Run `values["action"]`.  Raises EtcdMesosError."""
    action = ACTIONS.get(values["action"])
    if action is None:
        raise BadUsage(f"backup {values['action']}: must be one of {', '.join(ACTIONS)}")
    if values["name"]:
        if action not in (_verify, _fetch):
            raise BadUsage(f"backup {values['action']} {values['name']:.80}: takes no name")
        values = {**values, "backup": values["name"]}
    if values["at"] and action not in (_verify, _fetch):
        raise BadUsage(f"backup {values['action']} takes no -at")
    with target.with_advice(values):
        action(client, values, output)


def _list(client: AdminClient, values: Values, output: Output) -> None:
    """The backups, newest first."""
    told = _read(values) if values["backup_url"] else _asked(client)
    output.show(told, _lines(told, output.width))
    # On stderr, as scripts and shell completion read every line of the table as a backup.
    if output.form != "table":
        return
    for timeline in reversed(told.get("timelines", [told])):  # earlier schedulers send none
        if "text" in timeline:
            complain(timeline["text"])
        for window in timeline["windows"]:
            complain(_WINDOW.format_map(window) + ", closed" * window["closed"])


def _asked(client: AdminClient) -> dict[str, Any]:
    """The list as the scheduler has read it."""
    told: dict[str, Any] = client.get("backups")
    if told["target"] is None:
        raise NoBackup(NO_TARGET)
    if told["trouble"]:
        if not told["backups"]:
            raise NoBackup(told["trouble"])
        complain(told["trouble"])
    status = client.get("status")
    if not told["backups"] and status["backups"]["count"] is None:
        raise NoBackup(
            f"the scheduler has not read {told['target']} yet: try again, or set -backup-url"
        )
    log = target.log_of(status)
    return {**told, "windows": log["windows"] if log else []}


def _read(values: Values) -> dict[str, Any]:
    """The list as it is at the target, in the form of `_asked`."""
    repository, url = opened(values), values["backup_url"]
    catalogue = repository.catalogue()
    if not (catalogue.backups or catalogue.unfinished or catalogue.broken):
        raise NoBackup(
            f"found no backups of cluster {values['cluster_name']} at {url}: use the "
            "scheduler's -backup-url and -cluster-name"
        )
    backups = [_listed(one, catalogue.drills.get(one.name)) for one in catalogue.backups]
    view, origin = RepositoryView(catalogue, repository.log), ""
    timelines = {line: line.described(view.windows(line)) for line in view.timelines}
    with suppress(NoSuchBackup):
        origin = latest_origin(view, Request(owner=values["framework_name"]))
    latest = reversed(view.of_origin(origin))
    return {
        "target": url,
        "trouble": "",
        "backups": backups,
        "timelines": list(timelines.values()),
        "windows": [window for line in latest for window in timelines[line]["windows"]],
    }


def _listed(manifest: Manifest, drill: Drill | None) -> dict[str, Any]:
    keys = {"recipients": list(manifest.encryption.recipients)} if manifest.encryption else {}
    return {
        **asdict(manifest),
        **purpose(manifest),
        "taken_at": iso(manifest.taken_at),
        "drill": described(drill),
        **keys,
    }


def _lines(told: Mapping[str, Any], width: int | None) -> list[Line]:
    if not told["backups"]:
        return [Line(f"no backups at {told['target']} yet")]
    rows = [_row(one) for one in told["backups"]]
    columns = COLUMNS
    if any(one.get("recipients") for one in rows):
        rows = [{**one, "encrypted": "yes" if one.get("recipients") else "no"} for one in rows]
        columns = {**COLUMNS, "ENCRYPTED": "encrypted"}
    if len({row.get("framework") or "" for row in rows} - {""}) > 1:
        columns = {**columns, "FRAMEWORK": "framework"}
    head, *others = table(rows, columns, width).split("\n")
    drills = (one["drill"] for one in told["backups"] if one.get("drill"))
    failed = (f"{one['backup']} {one['failure']}" for one in drills if not one["passed"])
    return [Line(head, BOLD), *map(Line, others), *(Line(text, RED) for text in failed)]


def _row(backup: Mapping[str, Any]) -> dict[str, Any]:
    """Schedulers of earlier versions send no `reason`, `undo` or `drill`."""
    return {
        **backup,
        "whose": _whose(backup),
        "age": age(backup["taken_at"]),
        "why": ("UNDO: " if backup.get("undo") else "") + backup.get("reason", ""),
        "drilled": _drilled(backup.get("drill")),
    }


def _drilled(drill: Mapping[str, Any] | None) -> str:
    if drill is None:
        return ""
    return f"restored in {drill['seconds']:.1f} s" if drill["passed"] else "FAILED"


def _whose(backup: Mapping[str, Any]) -> str:
    if backup.get("leftover"):
        return f"{backup['member']} (former member)"
    return f"{backup['member']} (no quorum)" if backup["survivor"] else str(backup["member"])


def _verify(client: AdminClient, values: Values, output: Output) -> None:
    """Read it back with its change log, and with -restore, restore it on this machine."""
    folder, plan = target.find(client, values, output, values["backup"], snapshot_alone=True)
    if values["at"]:
        _verify_moment(folder, plan, values, output)
        return
    repository, manifest = folder.repository, plan.base
    if values["restore"]:
        with _tools(manifest, values) as tools:
            found = rehearse(repository, manifest, tools, threading.Event(), values["seconds"])
        if found.log_matches is False:
            raise NoBackup(f"{manifest.name} restores, but {found.log_failure}: take a new backup")
        told, said = asdict(found), _good(found)
    else:
        told, said = _read_back(folder, manifest, values)
    if output.form == "table":
        output.note(said)
    last = _read_log(folder, plan)
    lines = [Line(f"its change log is undamaged up to revision {last}")] if last else []
    output.show({"name": manifest.name, **told, "log_checked_until": last or None}, lines)


def _read_back(folder: Folder, manifest: Manifest, values: Values) -> tuple[dict[str, Any], str]:
    drill = folder.view.catalogue.drills.get(manifest.name)
    if drill is not None and not drill.passed:
        raise NoBackup(f"{manifest.name} {drill.result}")
    began = time.monotonic()
    folder.repository.check(manifest, seconds=values["seconds"])
    seconds = round(time.monotonic() - began, 1)
    tried = drill.result if drill else "was never restored: test it with verify -restore"
    said = f"is complete and undamaged: read back in {seconds} s; it {tried}"
    return {"read_seconds": seconds}, said


def _read_log(folder: Folder, plan: Plan) -> int:
    """Read the segments in the backup's folder.  Returns their last revision, or 0 if they add
    none.  Raises LogBroken."""
    manifest = plan.base
    last = max((one.last for one in folder.repository.log.extents(manifest.name)), default=0)
    for _ in plan.log.revisions(manifest.revision, last):
        pass
    return last if last > manifest.revision else 0


def _verify_moment(folder: Folder, plan: Plan, values: Values, output: Output) -> None:
    """Write the snapshot of that moment, and with -restore, start etcd on it."""
    with target.scratch_file(values) as path:
        made = target.write(folder, plan, path, values, output)
        if values["restore"]:
            agreed = folder.repository.log.newest_hash(plan.base.name, made.revision)
            with _tools(plan.base, values) as tools, path.open("rb") as content:
                try_snapshot(content, made.size, tools, threading.Event(), agreed)
    how = "etcd serves it" if values["restore"] else "its snapshot and change log are undamaged"
    output.show(_told(plan, made), [Line(f"revision {made.revision} can be restored: {how}")])


def _told(plan: Plan, made: Rebuilt) -> dict[str, Any]:
    return {
        "name": plan.base.name,
        "revision": made.revision,
        "as_of": iso_ms(plan.at) if plan.at else None,
        "caveat": made.caveat,
        "guessed_ttls": {lease_id(lease): ttl for lease, ttl in made.doubts.guessed_ttls.items()},
    }


def _fetch(client: AdminClient, values: Values, output: Output) -> None:
    """Write one to a file, which appears under its name only once it is complete."""
    path = Path(values["to"])
    if not values["to"] or path.exists():
        raise BadUsage("-to=FILE is required, and must name a file that does not exist yet")
    folder, plan = target.find(client, values, output, values["backup"])
    try:
        made = target.write(folder, plan, path, values, output)
    except OSError as error:
        raise NoBackup(f"-to={path}: {error.strerror or error}") from None
    said = f"{plan.base.name}: {made.size} bytes at revision {made.revision} in {path}"
    output.show({**_told(plan, made), "file": str(path)}, [Line(said)])


@contextmanager
def _tools(manifest: Manifest, values: Values) -> Iterator[Tools]:
    """For restoring that backup on this machine; names it if it cannot be restored."""
    etcd = programs.binary("etcd-bin", values["etcd_bin"], "etcd", Path())
    version = programs.etcd_version(etcd)
    tool = programs.restorer(
        etcd, version, etcdutl_bin=values["etcdutl_bin"], etcdctl_bin=values["etcdctl_bin"]
    )
    if tool is None:
        raise BadUsage("cannot find etcdutl (etcdctl before 3.5) next to etcd or on PATH")
    folder = Path(values["work_dir"]) if values["work_dir"] else None
    try:
        yield Tools(etcd=etcd, restorer=tool, version=version, folder=folder)
    except NotRestorable as error:
        raise NoBackup(f"{manifest.name} {error}") from None


def _good(found: Rehearsal) -> str:
    compared = found.hash_compared or found.log_matches
    hashed = "matches the members' hash" if compared else "was not compared"
    return (
        f"is good: {found.keys} keys at revision {found.revision}; fetched in "
        f"{found.fetch_seconds:.1f} s, restored in {found.restore_seconds:.1f} s, served after "
        f"another {found.start_seconds:.1f} s; its hash {hashed}"
    )


ACTIONS: Mapping[str, Callable[[AdminClient, Values, Output], None]] = {
    "list": _list,
    "now": backup_now,
    "verify": _verify,
    "fetch": _fetch,
}
