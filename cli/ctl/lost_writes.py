"""etcd-mesos-ctl lost-writes: lists what a former member has that the cluster lacks, and puts the
chosen keys back.

It reads that member's snapshot, and reads and writes the cluster itself, as etcdctl would.
"""

from __future__ import annotations

import os
import tempfile
from collections import Counter
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Any
from urllib.parse import urlencode

from etcdmesos.adapters.etcd.database import Database, NotReadable
from etcdmesos.adapters.etcd.http import GatewayError
from etcdmesos.adapters.etcd.keys import Keys, write
from etcdmesos.backups import lost_writes as comparison
from etcdmesos.backups.keys import Difference, Kind, Names, Progress, names_of, shown
from etcdmesos.backups.lost_writes import LostWrite
from etcdmesos.cli import flags as f
from etcdmesos.cli.logs import BOLD, YELLOW, complain
from etcdmesos.errors import BadUsage, EtcdMesosError
from etcdmesos.untrusted_text import printable

from .client import AdminClient
from .confirmation import confirm, must_confirm
from .keys import (
    ACCESS_FLAGS,
    NotPutBack,
    Teller,
    check_snapshot,
    gateways,
    local_snapshot,
    named_keys,
    snapshot_file,
)
from .output import Line, Output

Values = Mapping[str, Any]
Leftover = Mapping[str, Any]
"""One of the `leftovers` of /v1/status."""

FLAGS = (
    f.Flag("key", f.text, (), "only this key", repeatable=True),
    f.Flag("prefix", f.text, "", "only keys with this prefix"),
    f.Flag("put-back", f.boolean, False, "write the chosen keys to the cluster; requires -key, "
           "-prefix or -all"),
    f.Flag("all", f.boolean, False, "choose all keys"),
    f.Flag("overwrite", f.boolean, False, "also put back keys that the cluster has changed since"),
    f.Flag("skip-leased", f.boolean, False, "skip keys that had or have a lease, such as locks"),
    f.Flag("dry-run", f.boolean, False, "only print what -put-back would do"),
    f.Flag("snapshot", f.text, "", "a copy of the member's snapshot on this machine, if its agent "
           "does not send it"),
    *ACCESS_FLAGS,
)  # fmt: skip


def lost_writes(client: AdminClient, values: Values, output: Output) -> None:
    """List them or, with -put-back, put them back.  Raises EtcdMesosError."""
    _check_flags(values)
    leftovers = client.get("status").get("leftovers", [])
    leftover = _chosen(leftovers, values["name"])
    if leftover is None:
        nothing = "no former member is known to have writes that this cluster lacks"
        lines = [nothing, *(one["text"] for one in leftovers)]
        if values["put_back"]:
            raise NotPutBack("; ".join(lines))
        output.show({"member": None, "writes": []}, map(Line, lines))
        return
    keys = Keys(gateways(client, values))
    with _snapshot(client, leftover, values, output) as path:
        try:
            with Database(path) as database:
                found = _found(database, keys, leftover, values)
                if values["put_back"]:
                    _put_back(found, keys, values, output)
                else:
                    _list(list(map(_described, found)), leftover, output)
        except NotReadable as error:
            raise NotPutBack(f"the snapshot of {leftover['member']}: {error}") from None
        except GatewayError as error:
            again = "; repeat the command for the remaining keys" if values["put_back"] else ""
            raise NotPutBack(f"etcd: {error}{again}") from None


def _check_flags(values: Values) -> None:
    choices = sum(bool(values[name]) for name in ("key", "prefix", "all"))
    if choices > 1:
        raise BadUsage("set only one of -key, -prefix and -all")
    if values["put_back"] and not choices:
        raise BadUsage("-put-back requires -key, -prefix or -all")
    if values["snapshot"] and not values["name"]:
        raise BadUsage("-snapshot requires the name of the member that it came from")
    for name in ("overwrite", "skip_leased", "dry_run"):
        if values[name] and not values["put_back"]:
            raise BadUsage(f"-{name.replace('_', '-')} requires -put-back")


def _chosen(leftovers: Sequence[Leftover], name: str) -> Leftover | None:
    """The one of that name, or else the one with the newest data."""
    if not name:
        measured = (one for one in leftovers if one["revision"])
        return max(measured, key=lambda one: int(one["revision"]), default=None)
    named = next((one for one in leftovers if one["member"] == name), None)
    if named is None:
        known = ", ".join(one["member"] for one in leftovers) or "none"
        raise NotPutBack(f"no data is kept for {name:.80}; former members with data: {known}")
    if not named["revision"]:
        raise NotPutBack(named["text"])
    return named


@contextmanager
def _snapshot(
    client: AdminClient, leftover: Leftover, values: Values, output: Output
) -> Iterator[Path]:
    """Its snapshot as a file: from the backup target, or else from its sandbox."""
    with ExitStack() as stack:
        path = None
        if values["snapshot"]:
            path = stack.enter_context(local_snapshot(Path(values["snapshot"]), values))
        elif leftover["backup"]:
            try:
                source = {**values, "source": leftover["backup"]}
                path = stack.enter_context(snapshot_file(client, source, output))
            except EtcdMesosError as error:
                complain(f"{error}: reading the sandbox of {leftover['member']} instead")
        yield path or _download(client, leftover["member"], values, stack)


def _download(client: AdminClient, member: str, values: Values, stack: ExitStack) -> Path:
    query = urlencode({"member": member})
    try:
        folder = tempfile.TemporaryDirectory(prefix="etcd-mesos-", dir=values["work_dir"] or None)
        path = Path(stack.enter_context(folder)) / "snapshot.db"
        with path.open("wb") as file:
            file.writelines(client.download(f"leftovers/snapshot?{query}", values["seconds"]))
    except OSError as error:
        raise NotPutBack(f"fetching the snapshot of {member}: {error.strerror or error}") from None
    check_snapshot(path)
    return path


def _found(
    database: Database, keys: Keys, leftover: Leftover, values: Values
) -> Iterator[LostWrite]:
    """The lost writes that the flags choose."""

    def below(prefix: bytes) -> Iterator[LostWrite]:
        base = leftover["base_revision"]
        if database.facts.revision <= base:
            return iter(())  # keys that it lacks came from the change log, and were not deleted
        return comparison.lost_writes(database.newest(prefix), keys.below(prefix), base)

    if not values["key"]:
        yield from below(os.fsencode(values["prefix"]))
    for key in sorted(set(map(os.fsencode, values["key"]))):
        first = next(below(key), None)  # a key comes before all that begin with it
        if first is not None and first.difference.key == key:
            yield first
        else:
            complain(f"{leftover['member']} has no write to {shown(key)} that this cluster lacks")


# Listing


def _described(write: LostWrite) -> dict[str, Any]:
    wanted = write.difference.wanted
    return {
        "key": shown(write.difference.key),
        "write": "delete" if wanted is None else "put",
        "revision": None if wanted is None else wanted.revision,
        "lease": wanted is not None and wanted.lease != 0,
        "changed_since": write.changed,
    }


def _list(writes: list[dict[str, Any]], leftover: Leftover, output: Output) -> None:
    told = {"member": leftover["member"], "base_revision": leftover["base_revision"]}
    output.show({**told, "writes": writes}, _lines(writes, leftover["member"]))


def _lines(writes: Sequence[Mapping[str, Any]], member: str) -> Iterator[Line]:
    if not writes:
        yield Line(f"this cluster already has all selected writes of {member}")
        return
    yield Line(f"{'WRITE':<12}{'REVISION':<12}{'IN THIS CLUSTER':<17}KEY", BOLD)
    for one in writes:
        what, state = one["write"] + " (lease)" * one["lease"], "unchanged"
        if one["changed_since"]:
            state = "changed since"
        text = f"{what:<12}{one['revision'] or '-':<12}{state:<17}{printable(one['key'])}"
        yield Line(text, YELLOW if one["changed_since"] else "", whole=True)
    yield Line(
        f"keys that differ from {member}: {len(writes)}; put them back with etcd-mesos-ctl "
        f"lost-writes {member} -put-back and -key, -prefix or -all"
    )


# Putting back


def _confirmed(differences: Sequence[Difference]) -> Sequence[Difference]:
    """`differences`, once the operator has agreed to them.  Raises Cancelled."""
    count = Counter(one.kind for one in differences)
    if differences:
        counts = (
            f"keys to create: {count[Kind.DELETED]}, to overwrite: {count[Kind.CHANGED]}, "
            f"to delete: {count[Kind.NEW]}"
        )
        confirm("The current values of these keys are lost.  No backup is taken first.", [counts])
    return differences


def _put_back(found: Iterable[LostWrite], keys: Keys, values: Values, output: Output) -> None:
    progress, changed = Progress(), Names()

    def due() -> Iterator[Difference]:
        for one in found:
            difference = one.difference
            if one.changed and not values["overwrite"]:
                changed.add(difference.key)
            elif values["skip_leased"] and difference.leased:
                progress.skipped.add(difference.key)
            else:
                yield difference

    differences = _confirmed(list(due())) if must_confirm(values) else due()
    write(differences, keys, progress, Teller(output), dry_run=values["dry_run"])
    deleted = progress.done[Kind.NEW]
    told = {
        "put": progress.done.total() - deleted,
        "deleted": deleted,
        "changed_since": names_of(changed),
        "changed_meanwhile": names_of(progress.left),
        "without_lease": names_of(progress.unleased),
        "skipped": names_of(progress.skipped),
        "too_large": names_of(progress.too_large),
    }
    would = "would be " if values["dry_run"] else ""
    counted = "keys that would be" if would else "keys"
    lines = [
        Line(f"{counted} put back: {told['put']}; {counted} deleted: {deleted}"),
        *named_keys(progress.unleased, f"{would}put back without the lease that they had"),
        *named_keys(progress.skipped, "skipped because they had or have a lease"),
        *named_keys(changed, "skipped because the cluster has newer changes (see -overwrite)"),
        *named_keys(progress.left, "skipped because a client changed them just now"),
        *named_keys(progress.too_large, "skipped because they exceed etcd's request size limit"),
    ]
    output.show(told, lines)
