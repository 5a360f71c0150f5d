"""etcd-mesos-ctl restore: asks the scheduler to, or puts some keys back while the cluster serves.

For some keys it reads the backup and writes to the members itself, as etcdctl would.
"""

from __future__ import annotations

import os
from collections.abc import Iterator, Mapping
from typing import Any

from attrs import evolve

from etcdmesos.adapters import moments
from etcdmesos.adapters.etcd.database import Database, NotReadable
from etcdmesos.adapters.etcd.http import GatewayError
from etcdmesos.adapters.etcd.keys import Keys, put_back
from etcdmesos.backups.keys import Kind, Progress, Wanted, names_of, shown
from etcdmesos.backups.manifest import MANIFEST, SNAPSHOT, is_name
from etcdmesos.backups.source import LATEST
from etcdmesos.cli import backup_flags
from etcdmesos.cli import flags as f
from etcdmesos.cli.logs import complain
from etcdmesos.errors import BadUsage

from . import operations
from .client import AdminClient, Refused
from .confirmation import confirm, must_confirm
from .key_restore import KeyRestore
from .keys import ACCESS_FLAGS, NotPutBack, Teller, gateways, named_keys, snapshot_file
from .output import Line, Output
from .restore_at import restore_at

Values = Mapping[str, Any]

SOURCES = (LATEST,)
"""What the shell offers as the first word."""
FLAGS = (
    f.Flag("at", moments.moment, None, f"the moment to restore: {moments.FORMS}",
           unset="the snapshot, or the end of the change log for latest in a lost cluster",
           takes="MOMENT"),
    f.Flag("over-living", f.boolean, False, "restore over a running cluster, after taking an undo "
           "backup; the cluster is unavailable for several seconds"),
    f.Flag("without-leased", f.boolean, False, "restore the whole cluster without leases and "
           "their keys, so that applications elect again"),
    f.Flag("key", f.text, None, "restore exactly one key; otherwise the same as -prefix",
           once=True, takes="KEY"),
    f.Flag("prefix", f.text, "", "restore only the keys with this prefix, without an outage; "
           "the flags below apply to this mode"),
    f.Flag("delete-newer", f.boolean, False, "delete keys that the backup does not have"),
    f.Flag("overwrite-leased", f.boolean, False, "also change or delete keys that have a lease "
           "now; this can take a lock from its holder"),
    f.Flag("skip-leased", f.boolean, False, "also skip keys that had a lease in the backup, which "
           "would otherwise never expire"),
    f.Flag("without-backup", f.boolean, False, "do not take a backup before keys are changed"),
    *ACCESS_FLAGS,
)  # fmt: skip


def restore(client: AdminClient, values: Values, output: Output) -> None:
    """Restore the cluster, or the keys of -prefix or -key.  Raises EtcdMesosError."""
    if values["prefix"] or values["key"] is not None:
        _put_back(client, values, output)
        return
    for name in ("delete_newer", "overwrite_leased", "skip_leased", "without_backup"):
        if values[name]:
            raise BadUsage(f"-{name.replace('_', '-')} requires -prefix or -key")
    for flag in backup_flags.SOURCE_FLAGS:
        if values[flag.name.replace("-", "_")] and not (values["at"] and values["dry_run"]):
            complain(f"-{flag.name} has no effect without -prefix: set it on the scheduler")
    if values["backup_private_key_file"] and not (values["at"] and values["dry_run"]):
        complain(
            "-backup-private-key-file has no effect without -prefix: the scheduler restores a "
            "whole cluster with its own keys"
        )
    if values["wait"] and not values["dry_run"]:
        status = client.get("status")
        if operations.restore_in_progress(status):
            _follow(client, values, output, status)
            return
    told = {"source": values["source"] or LATEST, "older": values["older"]}
    if values["over_living"]:
        told["over_living"] = True  # schedulers of earlier versions do not know the field
    if values["without_leased"]:
        if not operations.accepts(client, "restore", "without_leased"):
            raise Refused("this scheduler is too old for -without-leased: upgrade it")
        told["without_leased"] = True
    (restore_at if values["at"] else operations.restore)(client, values, output, told)


def _follow(client: AdminClient, values: Values, output: Output, status: operations.Status) -> None:
    """Wait for the restore in progress.  Raises Refused if the command names a different one."""
    running = status["restore"]
    if not _matches(values, running):
        raise Refused(
            f"a restore from {running['source']} is already in progress: to follow it, run "
            "etcd-mesos-ctl restore -wait"
        )
    output.note(f"following the restore from {running['source']}, which is already in progress")
    said = operations.await_outcome(client, output, operations.restored(status), operations.doing)
    output.show({"text": said}, [Line(said)])


def _matches(values: Values, running: Mapping[str, Any]) -> bool:
    """Whether the restore in progress does everything that the command specifies."""
    if values["without_leased"] and not running.get("without_leased"):
        return False
    source = running["source"]
    if values["at"]:
        at = values["at"].moment
        chosen = (f"revision {running.get('revision')}", running.get("as_of"))
        if not source.endswith(f" at {at}") and str(at) not in chosen:
            return False
        source = source.removesuffix(f" at {at}")
    names = ("", LATEST, source, running.get("backup", ""))
    return _short(values["source"]) in map(_short, names)


def _short(source: str) -> str:
    """The same text for the different ways to name one backup or file."""
    name = source.removesuffix(MANIFEST).removesuffix(SNAPSHOT).rpartition("/")[2]
    return name if is_name(name) else source.removeprefix("file://")


def _wanted(values: Values) -> Wanted:
    """The keys that the flags choose.  Raises BadUsage."""
    key = values["key"]
    if key and values["prefix"]:
        raise BadUsage("set only one of -key and -prefix")
    if key == "":
        raise BadUsage("-key is empty: name the key to restore")
    flag = "-key" if key else "-prefix"
    if values["over_living"] or values["older"]:
        raise BadUsage(f"{flag} cannot be used with -over-living or -older")
    if values["without_leased"]:
        raise BadUsage(f"-without-leased is for a whole cluster: with {flag}, use -skip-leased")
    if values["skip_leased"] and values["overwrite_leased"]:
        raise BadUsage("set only one of -skip-leased and -overwrite-leased")
    return Wanted(
        prefix=os.fsencode(key or values["prefix"]),
        exact=bool(key),
        delete_newer=values["delete_newer"],
        overwrite_leased=values["overwrite_leased"],
        skip_leased=values["skip_leased"],
        dry_run=values["dry_run"],
    )


def _put_back(client: AdminClient, values: Values, output: Output) -> None:
    asked = _wanted(values)
    keys = Keys(gateways(client, values))
    with snapshot_file(client, values, output) as path:
        try:
            with (
                Database(path) as database,
                KeyRestore(client, values, output, asked, database.facts.revision) as restoring,
            ):
                if must_confirm(values):
                    _confirm_keys(database, keys, evolve(asked, dry_run=True))
                backup = database.newest(asked.prefix)
                outcome = put_back(backup, keys, asked, Teller(output), restoring.begin)
                if asked.exact and not outcome.seen:
                    raise NotPutBack(
                        f"{shown(asked.prefix)} is in neither the backup nor the cluster: check "
                        "the key, or choose another moment with -at"
                    )
                restoring.finish(outcome)
        except NotReadable as error:
            raise NotPutBack(f"{path}: {error}") from None
        except GatewayError as error:
            raise NotPutBack(f"etcd: {error}; repeat the command for the remaining keys") from None
    output.show({**_told(outcome), "backup_before": restoring.backup}, _lines(outcome, asked))


def _confirm_keys(database: Database, keys: Keys, dry_run: Wanted) -> None:
    counted = put_back(database.newest(dry_run.prefix), keys, dry_run, lambda _: None)
    loss = "Keys that are overwritten or deleted lose their current values."
    confirm(loss, (line.text for line in _lines(counted, dry_run)))


# The result

_VERBS = {Kind.DELETED: "create", Kind.CHANGED: "overwrite", Kind.NEW: "delete"}


def _told(outcome: Progress) -> dict[str, Any]:
    return {
        "same": outcome.same,
        **{kind.value: outcome.done[kind] for kind in Kind},
        "keys": {kind.value: names_of(names) for kind, names in outcome.written.items()},
        "newer": outcome.newer,
        "without_lease": names_of(outcome.unleased),
        "skipped": names_of(outcome.skipped),
        "changed_meanwhile": names_of(outcome.left),
        "too_large": names_of(outcome.too_large),
    }


def _lines(outcome: Progress, asked: Wanted) -> Iterator[Line]:
    deleted, changed, new = (outcome.done[k] for k in (Kind.DELETED, Kind.CHANGED, Kind.NEW))
    put = "would be put back" if asked.dry_run else "put back"
    yield Line(f"{put}: {deleted} keys that were deleted, {changed} that were changed")
    if new:
        yield Line(f"{'would be deleted' if asked.dry_run else 'deleted'}: {new} newer keys")
    if outcome.newer:
        yield Line(f"newer keys that stay: {outcome.newer} (-delete-newer deletes them)")
    yield Line(f"unchanged: {outcome.same}")
    if asked.dry_run:
        for kind, verb in _VERBS.items():
            yield from named_keys(outcome.written[kind], f"keys to {verb}", colour="")
    yield from named_keys(outcome.unleased, f"{put} without the lease that they had")
    if outcome.unleased.count:
        remedy = "use -skip-leased" if asked.dry_run else "delete them"
        yield Line(f"these keys never expire: if they are locks, {remedy}")
    yield from named_keys(outcome.skipped, "skipped because they had or have a lease")
    if outcome.skipped.count and not asked.skip_leased:
        yield Line("they may be locks; to restore them anyway, use -overwrite-leased")
    yield from named_keys(outcome.left, "skipped because a client changed them during the restore")
    yield from named_keys(
        outcome.too_large, "skipped because they exceed etcd's request size limit"
    )
