"""etcd-mesos-ctl changes: lists the puts and deletes in the change log, which it reads itself."""

import base64
import os
import shlex
from itertools import takewhile
from typing import Any

from etcdmesos import flags as f
from etcdmesos.adapters import moments
from etcdmesos.adapters.etcd_files.database import decode_entry
from etcdmesos.backups.browsing import Gap, LogStart, Period
from etcdmesos.backups.keys import common_prefix, key_text
from etcdmesos.cli.logs import BOLD, YELLOW
from etcdmesos.cli.settings import without_logins
from etcdmesos.client.admin import Client
from etcdmesos.client.changes import Change, History, open_history
from etcdmesos.client.clock import on_schedulers_clock
from etcdmesos.client.location import RepositoryConfig
from etcdmesos.client.repository import report_moment
from etcdmesos.errors import BadUsage
from etcdmesos.units import iso_ms

from . import PROGRAM, target
from .output import Line, Output, Values

FLAGS = (
    f.Flag("prefix", f.text, "", "only changes to keys with this prefix"),
    f.Flag("key", f.text, None, "only changes to this key", once=True, takes="KEY"),
    f.Flag("since", moments.parse_range_bound, None,
           f"start of the period: 1h, a date, {moments.FORMS}", takes="MOMENT"),
    f.Flag("until", moments.parse_range_bound, None, "end of the period, written like -since",
           takes="MOMENT"),
    f.Flag("values", f.boolean, False, "also print the values, which may contain secrets"),
    f.Flag("limit", f.whole_number, 0, "stop after this many changes; 0 means no limit"),
    *target.LOCATION_FLAGS,
)  # fmt: skip

_ROW_FORMAT = "{:<26}{:<12}{:<8}{}"


def changes(client: Client, values: Values, output: Output) -> None:
    """Print the changes in the chosen period, oldest first.  Raises EtcdMesosError."""
    if values["limit"] < 0:
        raise BadUsage("-limit must not be negative")
    key = values["key"]
    if key is not None and (values["prefix"] or not key):
        raise BadUsage("-key must name a key, and cannot be used with -prefix")
    config = target.repository_config(RepositoryConfig, client, values)
    history = open_history(client.connection, config, _period(client, values, config))
    count = 0
    last_change = None
    for item in history.changes(os.fsencode(key or values["prefix"])):
        if not isinstance(item, Change):
            body, text = _describe_gap(item) if isinstance(item, Gap) else _describe_log_start(item)
            output.show_stream_item(body, [Line(text, YELLOW)])
        elif key and item.entry.key != os.fsencode(key):
            continue
        elif 0 < values["limit"] <= count:
            output.note(f"stopped at -limit={values['limit']}: there are more changes")
            break
        else:
            _print_change(item, output, with_value=values["values"], first=not count)
            count += 1
            last_change = item
    else:
        # -limit did not cut the list short, so say where the log ends.
        end = history.excerpts[-1].end
        output.note(
            f"changes: {count}; the change log ends at revision {end.revision}, as of "
            f"{iso_ms(end.at)}"
        )
    if last_change is not None:
        output.note(_restore_hint(history, last_change, values), no_wrap=True)


def _period(client: Client, values: Values, config: RepositoryConfig) -> Period:
    """Return the period between -since and -until.  Raises BadUsage if they are reversed."""
    connection, bounds = client.connection, [values["since"], values["until"]]
    if not config.backup_url:  # otherwise no scheduler is needed
        bounds = [on_schedulers_clock(connection, bound) for bound in bounds]
    since, until = (report_moment(connection.reporter, bound) for bound in bounds)
    # Each bound is either a time or a revision, and its other field is 0.
    if since and until and (0 < until.time < since.time or 0 < until.revision < since.revision):
        raise BadUsage(f"-until ({until}) is before -since ({since})")
    return Period(since=since, until=until)


def _print_change(change: Change, output: Output, *, with_value: bool, first: bool) -> None:
    """Print one put or delete, preceded by the table's header if it is the `first`."""
    revision, entry = change.revision, change.entry
    kind = "delete" if change.deleted else "put"
    timestamp = iso_ms(revision.at)
    text = key_text(entry.key)
    body = {
        "type": kind,
        "time": timestamp,
        "revision": revision.number,
        **_bytes_fields("key", entry.key),
    }
    if entry.lease:
        # Show the lease ID as an unsigned 64-bit number.
        body["lease"] = f"{entry.lease % 2**64:016x}"
    if with_value and kind == "put":
        body |= _bytes_fields("value", entry.value)
        text += f" = {body['value']}"
    header = [Line(_ROW_FORMAT.format("TIME", "REVISION", "TYPE", "KEY"), BOLD)] if first else []
    row = Line(_ROW_FORMAT.format(timestamp, f"{revision.number} ", kind, text), no_wrap=True)
    output.show_stream_item(body, [*header, row])


def _bytes_fields(name: str, content: bytes) -> dict[str, str]:
    """Return the JSON fields for `content`: its text, and also base64 if it is not UTF-8."""
    text = key_text(content)
    if text.encode() == content:
        return {name: text}
    return {name: text, f"{name}_base64": base64.b64encode(content).decode()}


def _describe_gap(gap: Gap) -> tuple[dict[str, Any], str]:
    """Return the JSON document and the message for revisions that the change log lacks."""
    body = {
        "type": "gap",
        "first_revision": gap.after.revision + 1,
        "last_revision": gap.last.revision,
        "since": iso_ms(gap.after.at),
        "until": iso_ms(gap.last.at),
        "damage": gap.damage,
    }
    text = "gap: the change log lacks revisions {first_revision} to {last_revision}, between "
    text += "{since} and {until}" + (": {damage}" if gap.damage else "")
    return body, text.format_map(body)


def _describe_log_start(start: LogStart) -> tuple[dict[str, Any], str]:
    """Return the JSON document and the message for the start of a cluster's change log."""
    at, revision = iso_ms(start.mark.at), start.mark.revision
    body = {"type": "start" if start.is_oldest else "new_cluster", "time": at, "revision": revision}
    if start.is_oldest:
        return body, f"the change log begins at {at}, after revision {revision}"
    return body, (
        f"a reseed or restore: the new cluster's log begins at {at}, after revision {revision}; "
        "that cluster may lack earlier changes"
    )


def _restore_hint(history: History, change: Change, values: Values) -> str:
    """Return a hint with the command that previews a restore to just before `change`."""
    backup_name, before = history.restore_point_before(change)
    source = [backup_name] if backup_name else []
    flags = [f"-at={before}", _smallest_scope(change, values), "-dry-run"]
    for name in ("config", "admin", "cluster-name", "framework-name"):
        if values.on_command_line(name):  # without it, the command could restore another cluster
            flags.append(f"-{name}={without_logins(values.settings[name].text)}")
    command = shlex.join([PROGRAM, "restore", *source, *flags])
    return (
        "to restore to just before a change, use its revision minus 1; for the last change listed: "
        + command
    )


def _smallest_scope(change: Change, values: Values) -> str:
    """Return the flag that restores the chosen keys, or else those of the revision of `change`."""
    if values["key"] or values["prefix"]:
        return f"-key={values['key']}" if values["key"] else f"-prefix={values['prefix']}"
    keys = [os.fsdecode(decode_entry(stored).key) for _, stored in change.revision.changes]
    shared = "".join(takewhile(str.isprintable, common_prefix(keys)))
    if keys == [shared]:
        return f"-key={shared}"
    return f"-prefix={shared}" if shared else "-over-living"
