"""etcd-mesos-ctl changes: lists the puts and deletes in the change log, which it reads itself."""

from __future__ import annotations

import base64
import os
import shlex
from typing import Any

from etcdmesos.adapters import moments
from etcdmesos.backups.browsing import Gap, Period, Start
from etcdmesos.backups.keys import key_text
from etcdmesos.cli import flags as f
from etcdmesos.cli.logs import BOLD, YELLOW
from etcdmesos.client.admin import Client
from etcdmesos.client.changes import Change, History, open_history
from etcdmesos.client.location import RepositoryConfig
from etcdmesos.client.repository import report_moment
from etcdmesos.errors import BadUsage
from etcdmesos.units import iso_ms

from . import PROGRAM, target
from .output import Line, Output, Values

FLAGS = (
    f.Flag("prefix", f.text, "", "only changes to keys with this prefix"),
    f.Flag("since", moments.bound, None, f"start of the period: 1h, a date, {moments.FORMS}",
           takes="MOMENT"),
    f.Flag("until", moments.bound, None, "end of the period, written like -since", takes="MOMENT"),
    f.Flag("values", f.boolean, False, "also print the values, which may contain secrets"),
    f.Flag("limit", f.whole_number, 0, "stop after this many changes; 0 means no limit"),
    *target.PLACE_FLAGS,
)  # fmt: skip

_ROW = "{:<26}{:<12}{:<8}{}"


def changes(client: Client, values: Values, output: Output) -> None:
    """List them, oldest first.  Raises EtcdMesosError."""
    if values["limit"] < 0:
        raise BadUsage("-limit must not be negative")
    period = _period(client, values)
    history = open_history(
        client.connection, target.repository_config(RepositoryConfig, client, values), period
    )
    count, last = 0, None
    for item in history.changes(os.fsencode(values["prefix"])):
        if not isinstance(item, Change):
            body, text = _of_a_gap(item) if isinstance(item, Gap) else _of_a_start(item)
            output.follow(body, [Line(text, YELLOW)])
        elif 0 < values["limit"] <= count:
            output.note(f"stopped at -limit={values['limit']}: there are more changes")
            break
        else:
            _print(item, output, with_value=values["values"], first=not count)
            count, last = count + 1, item
    else:
        end = history.excerpts[-1].end
        output.note(
            f"changes: {count}; the change log ends at revision {end.revision}, as of "
            f"{iso_ms(end.at)}"
        )
    if last is not None:
        output.note(_how_to_restore(history, last, values), whole=True)


def _period(client: Client, values: Values) -> Period:
    reporter = client.connection.reporter
    since, until = (report_moment(reporter, values[flag]) for flag in ("since", "until"))
    if since and until and (0 < until.time < since.time or 0 < until.revision < since.revision):
        raise BadUsage(f"-until ({until}) is before -since ({since})")
    return Period(since=since, until=until)


def _print(change: Change, output: Output, *, with_value: bool, first: bool) -> None:
    revision, entry, kind = change.revision, change.entry, "delete" if change.deleted else "put"
    at, text = iso_ms(revision.at), key_text(entry.key)
    body = {"type": kind, "time": at, "revision": revision.number, **_bytes("key", entry.key)}
    if entry.lease:
        body["lease"] = f"{entry.lease % 2**64:016x}"
    if with_value and kind == "put":
        body |= _bytes("value", entry.value)
        text += f" = {body['value']}"
    head = [Line(_ROW.format("TIME", "REVISION", "TYPE", "KEY"), BOLD)] if first else []
    row = Line(_ROW.format(at, f"{revision.number} ", kind, text), whole=True)
    output.follow(body, [*head, row])


def _bytes(name: str, content: bytes) -> dict[str, str]:
    """`content` as text, and also in base64 if it is not UTF-8."""
    text = key_text(content)
    if text.encode() == content:
        return {name: text}
    return {name: text, f"{name}_base64": base64.b64encode(content).decode()}


def _of_a_gap(gap: Gap) -> tuple[dict[str, Any], str]:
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


def _of_a_start(start: Start) -> tuple[dict[str, Any], str]:
    at, revision = iso_ms(start.mark.at), start.mark.revision
    body = {"type": "start" if start.first else "new_cluster", "time": at, "revision": revision}
    if start.first:
        return body, f"the change log begins at {at}, after revision {revision}"
    return body, (
        f"a reseed or restore: the new cluster's log begins at {at}, after revision {revision}; "
        "that cluster may lack earlier changes"
    )


def _how_to_restore(history: History, change: Change, values: Values) -> str:
    name, before = history.before(change)
    source = [name] if name else []
    what = f"-prefix={values['prefix']}" if values["prefix"] else "-over-living"
    command = shlex.join([PROGRAM, "restore", *source, f"-at={before}", what, "-dry-run"])
    return (
        "to restore to just before a change, use its revision minus 1; for the last change listed: "
        + command
    )
