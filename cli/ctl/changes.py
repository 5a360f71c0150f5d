"""etcd-mesos-ctl changes: lists the puts and deletes in the change log, which it reads itself."""

from __future__ import annotations

import base64
import os
import shlex
import time
from collections.abc import Sequence
from typing import Any

from etcdmesos.adapters import moments
from etcdmesos.adapters.etcd.database import entry_in
from etcdmesos.backups.browsing import Excerpt, Gap, Period, Start, browse, excerpts
from etcdmesos.backups.changes import Revision
from etcdmesos.backups.keys import Entry, shown
from etcdmesos.backups.manifest import origin_in
from etcdmesos.backups.moment import END
from etcdmesos.backups.plan import latest_origin
from etcdmesos.cli import flags as f
from etcdmesos.cli.logs import BOLD, YELLOW
from etcdmesos.errors import BadUsage
from etcdmesos.units import iso_ms

from . import PROGRAM, target
from .client import AdminClient
from .output import Line, Output, Values

FLAGS = (
    f.Flag("prefix", f.text, "", "only keys with this prefix"),
    f.Flag("since", moments.bound, None, f"start of the period: 1h, a date, {moments.FORMS}",
           takes="MOMENT"),
    f.Flag("until", moments.bound, None, "end of the period, written like -since", takes="MOMENT"),
    f.Flag("values", f.boolean, False, "also print the values, which may contain secrets"),
    f.Flag("limit", f.whole_number, 0, "stop after this many changes; 0 means no limit"),
    *target.PLACE_FLAGS,
)  # fmt: skip

_ROW = "{:<26}{:<12}{:<8}{}"


def changes(client: AdminClient, values: Values, output: Output) -> None:
    """List them, oldest first.  Raises EtcdMesosError."""
    if values["limit"] < 0:
        raise BadUsage("-limit must not be negative")
    period = _period(values, output)
    future = period.until is None or period.until.time > time.time()  # noqa: TID251
    folder = target.open_folder(client, values, output, END if future else period.until)
    found = excerpts(folder.view, latest_origin(folder.view, folder.request), period)
    if not found:
        raise target.NoBackup(
            "these backups have no change log: it needs a scheduler of this version, with a "
            "-change-log-interval above 0"
        )
    listing = _Listing(values, output)
    for excerpt in found:
        for item in browse(excerpt, period, first=excerpt is found[0]):
            if not listing.add(item, excerpt):
                output.note(f"stopped at -limit={values['limit']}: there are more changes")
                output.note(_how_to_restore(listing, found, values), whole=True)
                return
    end = found[-1].end
    output.note(
        f"changes: {listing.count}; the change log ends at revision {end.revision}, as of "
        f"{iso_ms(end.at)}"
    )
    if listing.count:
        output.note(_how_to_restore(listing, found, values), whole=True)


def _period(values: Values, output: Output) -> Period:
    since, until = (target.at_of(values, output, flag) for flag in ("since", "until"))
    if since and until and (0 < until.time < since.time or 0 < until.revision < since.revision):
        raise BadUsage(f"-until ({until}) is before -since ({since})")
    return Period(since=since, until=until)


class _Listing:
    """Prints the changes that the flags choose."""

    def __init__(self, values: Values, output: Output) -> None:
        self._output = output
        self._prefix = os.fsencode(values["prefix"])
        self._with_values, self._limit = values["values"], values["limit"]
        self.count = 0
        self.last: tuple[int, Excerpt] | None = None
        """The revision of the last change that was printed."""

    def add(self, item: Revision | Gap | Start, excerpt: Excerpt) -> bool:
        """False if a change was left out because of the limit."""
        if not isinstance(item, Revision):
            told, text = _of_a_gap(item) if isinstance(item, Gap) else _of_a_start(item)
            self._output.follow(told, [Line(text, YELLOW)])
            return True
        for deleted, stored in item.changes:
            # Searching the bytes is much faster than decoding them.
            if self._prefix in stored and (entry := entry_in(stored)).key.startswith(self._prefix):
                if 0 < self._limit <= self.count:
                    return False
                self._print(item, "delete" if deleted else "put", entry)
                self.count, self.last = self.count + 1, (item.number, excerpt)
        return True

    def _print(self, revision: Revision, kind: str, entry: Entry) -> None:
        at, text = iso_ms(revision.at), shown(entry.key)
        told = {"type": kind, "time": at, "revision": revision.number, **_bytes("key", entry.key)}
        if entry.lease:
            told["lease"] = f"{entry.lease % 2**64:016x}"
        if self._with_values and kind == "put":
            told |= _bytes("value", entry.value)
            text += f" = {told['value']}"
        head = [] if self.count else [Line(_ROW.format("TIME", "REVISION", "TYPE", "KEY"), BOLD)]
        row = Line(_ROW.format(at, f"{revision.number} ", kind, text), whole=True)
        self._output.follow(told, [*head, row])


def _bytes(name: str, content: bytes) -> dict[str, str]:
    """`content` as text, and also in base64 if it is not UTF-8."""
    text = shown(content)
    if text.encode() == content:
        return {name: text}
    return {name: text, f"{name}_base64": base64.b64encode(content).decode()}


def _of_a_gap(gap: Gap) -> tuple[dict[str, Any], str]:
    told = {
        "type": "gap",
        "first_revision": gap.after.revision + 1,
        "last_revision": gap.last.revision,
        "since": iso_ms(gap.after.at),
        "until": iso_ms(gap.last.at),
        "damage": gap.damage,
    }
    text = "gap: the change log lacks revisions {first_revision} to {last_revision}, between "
    text += "{since} and {until}" + (": {damage}" if gap.damage else "")
    return told, text.format_map(told)


def _of_a_start(start: Start) -> tuple[dict[str, Any], str]:
    at, revision = iso_ms(start.mark.at), start.mark.revision
    told = {"type": "start" if start.first else "new_cluster", "time": at, "revision": revision}
    if start.first:
        return told, f"the change log begins at {at}, after revision {revision}"
    return told, (
        f"a reseed or restore: the new cluster's log begins at {at}, after revision {revision}; "
        "that cluster may lack earlier changes"
    )


def _how_to_restore(listing: _Listing, found: Sequence[Excerpt], values: Values) -> str:
    assert listing.last is not None
    number, excerpt = listing.last
    before = number - 1
    # Without raised revisions, a number may occur in several clusters.
    having = sum(one.start.revision <= before <= one.end.revision for one in found)
    name = excerpt.log.backups[0].name
    ours = origin_in(name) == origin_in(found[-1].log.backups[0].name)
    source = [] if having == 1 and ours else [name]
    what = f"-prefix={values['prefix']}" if values["prefix"] else "-over-living"
    command = shlex.join([PROGRAM, "restore", *source, f"-at={before}", what, "-dry-run"])
    return (
        "to restore to just before a change, use its revision minus 1; for the last change listed: "
        + command
    )
