"""etcd-mesos-ctl backup: lists, takes, verifies and fetches backups.

`verify` and `fetch` read the target directly.  The scheduler says where it is; with -backup-url no
scheduler is needed.
"""

from collections.abc import Callable, Mapping
from datetime import datetime
from pathlib import Path
from typing import Any

from attrs import asdict

from etcdmesos import flags as f
from etcdmesos.adapters import moments
from etcdmesos.adapters.backups.drill import TrialResult
from etcdmesos.adapters.backups.rebuild import Rebuilt
from etcdmesos.adapters.os_errors import require_writable
from etcdmesos.backups.plan import Plan
from etcdmesos.backups.restored import format_lease_id
from etcdmesos.backups.source import LATEST
from etcdmesos.cli.logs import BOLD, RED, print_stderr
from etcdmesos.cli.table import table
from etcdmesos.client import backups
from etcdmesos.client.admin import Client
from etcdmesos.client.errors import BackupOverdue, NoBackup
from etcdmesos.client.location import Location, RepositoryConfig
from etcdmesos.client.repository import Selection, select
from etcdmesos.errors import BadUsage
from etcdmesos.statemachine.file_sync import replacing, sync_if_possible
from etcdmesos.units import counted, iso, iso_ms

from . import target
from .output import Line, Output, Values, age, now_of
from .running import Run

FLAGS = (
    f.Flag("at", moments.parse_moment, None, f"the moment to fetch or verify: {moments.FORMS}",
           takes="MOMENT"),
    *target.READING_FLAGS,
    f.Flag("backup", f.text, "", "the same as NAME", once=True),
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
_BACKUP_FIELDS = ("name", "taken_at", "revision", "size")
_WINDOW = "restorable: {since} to {until} (revisions {first_revision} to {last_revision})"


def backup(client: Client, values: Values, output: Output) -> None:
    """Run the subcommand of `backup`, such as list, verify or fetch.  Raises EtcdMesosError."""
    action = ACTIONS.get(values["action"])
    if action is None:
        raise BadUsage(f"backup {values['action']}: must be one of {', '.join(ACTIONS)}")
    if values["name"]:
        if action not in (_verify, _fetch):
            raise BadUsage(f"backup {values['action']} {values['name']:.80}: takes no name")
        if values.on_command_line("backup") and values["backup"] != values["name"]:
            raise BadUsage("NAME and -backup name different backups: set only one")
        values["backup"] = values["name"]
    if values["at"] and action not in (_verify, _fetch):
        raise BadUsage(f"backup {values['action']} takes no -at")
    with target.suggest_last_good_revision(values):
        action(client, values, output)


def _now(client: Client, values: Values, output: Output) -> None:
    """Take a backup now."""
    target.require_scheduler_target(client, values, "for a copy elsewhere, use backup fetch")
    run = Run(client, values, output)
    if run.may_proceed(client.dry_run.backup):
        operation = client.backup()
        text = run.finish(operation)
        newest = client.get("status")["backups"]["newest"] if run.waits else None
        run.show(operation, text, **{key: (newest or {}).get(key) for key in _BACKUP_FIELDS})


def _repository_config(client: Client, values: Values, output: Output) -> RepositoryConfig:
    """Return where to read backups, and tell `output` whose they are if no scheduler will."""
    config = target.repository_config(RepositoryConfig, client, values)
    if config.backup_url:
        output.cluster_name = config.cluster_name
    return config


def _list(client: Client, values: Values, output: Output) -> None:
    """Print the backups, newest first, and the periods that can be restored."""
    body = backups.list_backups(client.connection, _repository_config(client, values, output))
    output.show(body, _backup_table_lines(body, output.width, now_of(client)))
    # On stderr, as scripts and shell completion read every line of the table as a backup.
    if output.form != "table":
        return
    print_stderr(f"these are the backups of cluster {output.cluster_name}")
    # A timeline is one cluster's history, and a window is a period of it that can be restored.
    for timeline in reversed(body["timelines"]):
        print_stderr(timeline["text"])
        for window in timeline["windows"]:
            print_stderr(_WINDOW.format_map(window) + (", closed" if window["closed"] else ""))


def _backup_table_lines(body: Mapping[str, Any], width: int | None, now: datetime) -> list[Line]:
    """Return the table of backups, followed by a line for each failed drill (test restore)."""
    if not body["backups"]:
        return [Line(f"no backups at {body['target']} yet")]
    rows = [_row(entry, now) for entry in body["backups"]]
    columns = COLUMNS
    if any(row.get("recipients") for row in rows):
        rows = [{**row, "encrypted": "yes" if row.get("recipients") else "no"} for row in rows]
        columns = {**COLUMNS, "ENCRYPTED": "encrypted"}
    frameworks = {row["framework"] for row in rows if row.get("framework")}
    if len(frameworks) > 1:
        columns = {**columns, "FRAMEWORK": "framework"}
    head, *others = table(rows, columns, width).split("\n")
    lines = [Line(head, BOLD), *map(Line, others)]
    for entry in body["backups"]:
        drill = entry["drill"]
        if drill and not drill["passed"]:
            lines.append(Line(f"{drill['backup']} {drill['failure']}", RED))
    return lines


def _row(backup: Mapping[str, Any], now: datetime) -> dict[str, Any]:
    """Return a backup's table row."""
    return {
        **backup,
        "whose": _member_cell(backup),
        "age": age(backup["taken_at"], now),
        "why": ("UNDO: " if backup["undo"] else "") + backup["reason"],
        "drilled": _drill_cell(backup["drill"]),
    }


def _drill_cell(drill: Mapping[str, Any] | None) -> str:
    """Format the result of a backup's drill (test restore), or return "" if it had none."""
    if drill is None:
        return ""
    return f"restored in {drill['seconds']:.1f} s" if drill["passed"] else "FAILED"


def _member_cell(backup: Mapping[str, Any]) -> str:
    """Name the member that the backup came from, and say if it had left or had no quorum."""
    if backup.get("leftover"):
        return f"{backup['member']} (former member)"
    return f"{backup['member']} (no quorum)" if backup["survivor"] else str(backup["member"])


def _select_backup(
    client: Client, values: Values, output: Output, *, snapshot_alone: bool
) -> Selection:
    """Find the backup, or the point in time, that -backup and -at select."""
    output.name_cluster()
    location = Location(_repository_config(client, values, output))
    name = values["backup"]
    return select(client.connection, location, name, values["at"], snapshot_alone=snapshot_alone)


def _verify(client: Client, values: Values, output: Output) -> None:
    """Read a backup and its change log, and with -restore, restore it on this machine."""
    selection = _select_backup(client, values, output, snapshot_alone=True)
    etcd = f.to_config(backups.EtcdPrograms, values) if values["restore"] else None
    if values["at"]:
        rebuilt = backups.verify_moment(selection, etcd)
        how = "etcd serves it" if etcd else "its snapshot and change log are undamaged"
        text = f"revision {rebuilt.revision} can be restored: {how}"
        output.show_result(_rebuilt_json(selection.plan, rebuilt), [Line(text)])
        return
    if etcd:
        result = backups.verify_restore(selection, etcd)
        body, text = asdict(result), _describe_drill(result)
    else:
        seconds, drill = backups.verify_snapshot(selection)
        drill_text = drill.result if drill else "was never restored: test it with verify -restore"
        body = {"read_seconds": seconds}
        text = f"is complete and undamaged: read back in {seconds} s; it {drill_text}"
    if output.form == "table":
        output.note(text)
    last_revision = backups.verify_log(selection)
    lines = (
        [Line(f"its change log is undamaged up to revision {last_revision}")]
        if last_revision
        else []
    )
    base = selection.plan.base
    is_newest = values["backup"] in ("", LATEST)
    overdue = backups.describe_overdue(selection, client.connection.now()) if is_newest else ""
    body |= {"taken_at": iso(base.taken_at), "overdue": bool(overdue)}
    lines.append(Line(f"it was taken at {body['taken_at']}"))
    output.show_result({"name": base.name, **body, "log_checked_until": last_revision}, lines)
    if overdue:
        raise BackupOverdue(overdue)


def _rebuilt_json(plan: Plan, rebuilt: Rebuilt) -> dict[str, Any]:
    """Return the JSON output for a snapshot that was rebuilt from a backup and its change log."""
    return {
        "name": plan.base.name,
        "taken_at": iso(plan.base.taken_at),
        "revision": rebuilt.revision,
        "as_of": iso_ms(plan.at) if plan.at else None,
        "caveat": rebuilt.caveat,
        "guessed_ttls": {
            format_lease_id(lease): ttl for lease, ttl in rebuilt.caveats.guessed_ttls.items()
        },
    }


def _fetch(client: Client, values: Values, output: Output) -> None:
    """Write a snapshot to a file, which appears under its name only once it is complete."""
    path = Path(values["to"])
    if not values["to"] or path.exists():
        raise BadUsage("-to=FILE is required, and must name a file that does not exist yet")
    selection = _select_backup(client, values, output, snapshot_alone=False)
    plan = selection.plan
    result = {"changed": True, "name": plan.base.name, "file": str(path)}
    try:
        if values["dry_run"]:
            require_writable(path.parent)
            output.show_result(result, [Line(f"{plan.base.name} would be written to {path}")])
            return
        with replacing(path, suffix=".partial") as temporary:
            rebuilt = selection.write(temporary)
        sync_if_possible(path.parent)
    except OSError as error:
        raise NoBackup(f"-to={path}: {error.strerror or error}") from None
    text = f"{plan.base.name}: {rebuilt.size} bytes at revision {rebuilt.revision} in {path}"
    output.show_result(result | _rebuilt_json(plan, rebuilt), [Line(text)])


def _describe_drill(drill: TrialResult) -> str:
    """Describe a successful test restore.  The text follows a line that names the backup."""
    compared = drill.hash_compared or drill.log_matches
    hashed = "matches the members' hash" if compared else "was not compared"
    return (
        f"is good: {counted(drill.keys, 'key')} at revision {drill.revision}; fetched in "
        f"{drill.fetch_seconds:.1f} s, restored in {drill.restore_seconds:.1f} s, served after "
        f"another {drill.start_seconds:.1f} s; its hash {hashed}"
    )


ACTIONS: Mapping[str, Callable[[Client, Values, Output], None]] = {
    "list": _list,
    "now": _now,
    "verify": _verify,
    "fetch": _fetch,
}
