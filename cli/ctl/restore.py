"""etcd-mesos-ctl restore: restores the whole cluster, or some keys while the cluster serves."""

import time
from collections.abc import Iterator
from typing import Any

from attrs import asdict

from etcdmesos import flags as f
from etcdmesos.adapters import moments
from etcdmesos.backups.source import LATEST
from etcdmesos.cli.logs import print_stderr
from etcdmesos.cli.settings import Setting
from etcdmesos.client import restore as cluster_restore
from etcdmesos.client.admin import Client
from etcdmesos.client.dry_runs import DryRun
from etcdmesos.client.errors import Refused
from etcdmesos.client.key_restore import RestoredKeys, plan_key_restore
from etcdmesos.client.key_restore_journal import check_undo_backup
from etcdmesos.client.keys import KeysConfig
from etcdmesos.client.operation import deadline_after
from etcdmesos.client.repository import report_moment
from etcdmesos.client.restore import Restore, RestoreRequest
from etcdmesos.config.target import target_url
from etcdmesos.errors import BadUsage
from etcdmesos.units import counted

from .confirmation import confirm
from .keys import ACCESS_FLAGS, SKIPPED_LEASED, ProgressPrinter, key_list_lines, keys_json
from .output import Line, Output, Values
from .running import Run
from .target import (
    SOURCE_FLAGS,
    repository_config,
    require_scheduler_target,
    suggest_last_good_revision,
)

SOURCES = (LATEST,)
"""The values that shell completion offers for SOURCE."""
FLAGS = (
    f.Flag("at", moments.parse_moment, None, f"the moment to restore: {moments.FORMS}",
           unset="the snapshot, or the end of the change log for latest in a lost cluster",
           takes="MOMENT"),
    f.Flag("over-living", f.boolean, False, "restore over a running cluster, after taking an undo "
           "backup; -dry-run estimates the outage"),
    f.Flag("without-leased", f.boolean, None, "restore the whole cluster without leases and their "
           "keys, so that applications elect again, or with them (false)",
           unset="with them, but -over-living refuses if leased keys would change"),
    f.Flag("key", f.text, None, "restore exactly one key; otherwise the same as -prefix",
           once=True, takes="KEY"),
    f.Flag("cancel", f.boolean, False, "cancel the restore of a lost cluster, so that members "
           "whose data is back can restart"),
    f.Flag("prefix", f.text, "", "restore only the keys with this prefix, without an outage; "
           "-delete-newer, -overwrite-leased, -skip-leased, -without-backup and the flags for "
           "access to backups and etcd apply to this mode", once=True),
    f.Flag("delete-newer", f.boolean, False, "delete keys that the backup does not have"),
    f.Flag("overwrite-leased", f.boolean, False, "also change or delete keys that have a lease "
           "now; this can take a lock from its holder"),
    f.Flag("skip-leased", f.boolean, None, "skip keys that had a lease in the backup, which would "
           "never expire", unset="true, except with -key"),
    f.Flag("without-backup", f.boolean, False, "do not take a backup before keys are changed"),
    *ACCESS_FLAGS,
)  # fmt: skip


def restore(client: Client, values: Values, output: Output) -> None:
    """Restore the cluster, or the keys of -prefix or -key.  Raises EtcdMesosError."""
    output.name_cluster()
    if values["cancel"]:
        _cancel(client, values, output)
        return
    values["source"] = values["source"] or LATEST
    some_keys = values["prefix"] or values["key"] is not None
    with suggest_last_good_revision(values):
        if some_keys:
            _restore_keys(client, values, output)
        else:
            _restore_cluster(client, values, output)


# The whole cluster


def _cancel(client: Client, values: Values, output: Output) -> None:
    if values["source"]:
        raise BadUsage("-cancel takes no SOURCE: it cancels the restore in progress")
    conflicts = ("at", "key", "older", "over_living", "prefix", "wait", "without_leased")
    for name in conflicts:
        if values[name]:
            raise BadUsage(f"-cancel cannot be used with -{name.replace('_', '-')}")
    Run(client, values, output).request(client.dry_run.cancel_restore, client.cancel_restore)


def _restore_cluster(client: Client, values: Values, output: Output) -> None:
    """Ask the scheduler to restore the whole cluster, or with -dry-run show what it would do."""
    _check_cluster_flags(client, values)
    connection, request = client.connection, f.to_config(RestoreRequest, values)
    request, run = request.resolved(connection), Run(client, values, output)
    if run.waits and (running := cluster_restore.find_running_restore(connection, request)):
        # The restore is already running, so only wait for it.
        run.show(running, running.message if values["dry_run"] else run.finish(running))
        return
    report_moment(connection.reporter, request.at)
    if values["dry_run"]:
        run.show_dry_run(_dry_run(client, request, values))
        return
    _confirm(client, request, values)
    operation = client.restore(**asdict(request, recurse=False))
    if request.at:
        _show_chosen_revision(run, operation)
    else:
        run.show(operation, run.finish(operation))


def _check_cluster_flags(client: Client, values: Values) -> None:
    """Reject or warn of flags that do not apply to a restore of the whole cluster."""
    for name in ("delete_newer", "overwrite_leased", "skip_leased", "without_backup"):
        if values[name]:
            raise BadUsage(f"-{name.replace('_', '-')} requires -prefix or -key")
    if values["at"] and values["dry_run"]:
        # This dry run reads the backups itself, so the flags below do have an effect.
        return
    require_scheduler_target(client, values, "to restore from there, give a backup's URL as SOURCE")
    for name in (*(flag.name for flag in SOURCE_FLAGS), "backup-private-key-file"):
        if values[name.replace("-", "_")] and name not in values.from_file:
            print_stderr(f"-{name} has no effect without -prefix: set it on the scheduler")


def _dry_run(client: Client, request: RestoreRequest, values: Values) -> DryRun:
    """Return what a restore would do.  With -at, read the backups to find its revision."""
    preview = client.dry_run.restore(**asdict(request, recurse=False))
    if request.at is None:
        return preview
    config, at = repository_config(KeysConfig, client, values), request.at.moment
    return DryRun(
        cluster_restore.with_revision(
            client.connection, config, preview.document, request.source, at
        )
    )


def _confirm(client: Client, request: RestoreRequest, values: Values) -> None:
    """Ask the operator to confirm a restore of the whole cluster.

    If there is no prompt, as with -yes, only warn when the same restore is repeated over a running
    cluster (`over_living`), which would lose the writes made since the first time.
    """
    client.connection.require_token()
    if not values["confirm"]:
        if request.over_living:
            warning = cluster_restore.repeat_warning(client.connection, request)
            if warning:
                print_stderr(warning)
        return
    preview = client.dry_run.restore(**asdict(request, recurse=False))
    # If the dry run found no backup, only warn.  The real restore lists the backups again.
    if preview.refused and (preview.document["backup"] or preview.document.get("leased_keys")):
        raise Refused(preview.refused)
    loss = "This replaces all data: the cluster loses every write after the restored revision."
    confirm(client, loss, [f"warning: {preview.refused}"] if preview.refused else preview.lines)


def _show_chosen_revision(run: Run, operation: Restore) -> None:
    """Wait until the scheduler has chosen the revision for -at, and print that revision.

    With -wait, also wait until the restore has finished.
    """
    text, deadline = operation.message, deadline_after(run.timeout)
    run.output.note(text)
    choice = operation.await_chosen_revision(deadline)
    lines = [str(choice), *([f"warning: {choice.caveat}"] if choice.caveat else [])]
    if run.waits:
        for line in lines:
            run.output.note(line)
        text = operation.wait(deadline - time.monotonic())
        lines = [text]
    run.show(operation, text, lines, **asdict(choice))


# Some keys


def _restore_keys(client: Client, values: Values, output: Output) -> None:
    """Copy the keys of -prefix or -key from a backup into the running cluster."""
    flag = "-prefix" if values["key"] is None else "-key"
    if values["over_living"] or values["older"]:
        raise BadUsage(f"{flag} cannot be used with -over-living or -older")
    if values["without_leased"] is not None:
        raise BadUsage(f"-without-leased is for a whole cluster: with {flag}, use -skip-leased")
    config = repository_config(KeysConfig, client, values)
    if "://" in values["source"]:
        # SOURCE and the -restore-* flags replace the -backup-* flags, whose names errors have.
        used = {n.replace("restore-", "backup-"): s for n, s in sorted(values.settings.items())}
        values.settings = used | {"backup-url": Setting("SOURCE", ())}
    with plan_key_restore(
        client,
        values["source"],
        prefix=values["prefix"],
        key=values["key"],
        at=values["at"],
        delete_newer=values["delete_newer"],
        overwrite_leased=values["overwrite_leased"],
        skip_leased=values["skip_leased"],
        config=config,
    ) as plan:
        if config.backup_url and "://" not in values["source"]:
            output.note(f"the backup is of cluster {config.cluster_name}, at {target_url(config)}")
        if values["confirm"]:
            loss = "Keys that are overwritten or deleted lose their current values."
            preview = plan.dry_run()
            _check_undo_backup(client, preview, values)
            confirm(client, loss, (line.text for line in _summary_lines(preview, dry_run=True)))
        printer = ProgressPrinter(output)
        if values["dry_run"]:
            result = plan.dry_run(on_progress=printer)
        else:
            result = plan.apply(without_backup=values["without_backup"], on_progress=printer)
    output.show_result(_key_restore_json(result), _summary_lines(result, dry_run=values["dry_run"]))
    if values["dry_run"]:
        _check_undo_backup(client, result, values)


def _check_undo_backup(client: Client, preview: RestoredKeys, values: Values) -> None:
    """Raise KeyRestoreFailed if the restore would fail for lack of its undo backup."""
    if preview.changed and not values["without_backup"]:
        check_undo_backup(client.connection)


def _key_restore_json(result: RestoredKeys) -> dict[str, Any]:
    """Return the JSON output of a key restore."""
    # The JSON names say what had happened since the backup: a key that the restore created had been
    # "deleted", and one that it deleted was "new".
    written = {"deleted": result.created, "changed": result.overwritten, "new": result.deleted}
    return {
        "changed": result.changed,
        "same": result.unchanged,
        "deleted": result.created.count,
        "overwritten": result.overwritten.count,
        "new": result.deleted.count,
        "keys": {kind: keys_json(names) for kind, names in written.items()},
        "newer": result.newer,
        "without_lease": keys_json(result.without_lease),
        "skipped": keys_json(result.skipped_leased),
        "changed_meanwhile": keys_json(result.changed_meanwhile),
        "too_large": keys_json(result.too_large),
        "backup_before": result.backup_before,
    }


def _summary_lines(result: RestoredKeys, *, dry_run: bool) -> Iterator[Line]:
    """Yield the summary of a key restore, or of its dry run."""
    # The texts say what had happened to a key since the backup: the restore creates a "deleted
    # key", and may delete a "newer key".
    recreated = counted(result.created.count, "deleted key")
    overwritten = counted(result.overwritten.count, "changed key")
    put_back = "would be put back" if dry_run else "put back"
    yield Line(f"{put_back}: {recreated}, {overwritten}")
    if result.deleted.count:
        newer = counted(result.deleted.count, "newer key")
        yield Line(f"{'would be deleted' if dry_run else 'deleted'}: {newer}")
    if result.newer:
        yield Line(f"newer keys that stay: {result.newer} (-delete-newer deletes them)")
    yield Line(f"unchanged: {result.unchanged}")
    if dry_run:
        yield from key_list_lines(result.created, "keys to create", colour="")
        yield from key_list_lines(result.overwritten, "keys to overwrite", colour="")
        yield from key_list_lines(result.deleted, "keys to delete", colour="")
    yield from key_list_lines(result.without_lease, f"{put_back} without the lease that they had")
    yield from key_list_lines(result.skipped_leased, SKIPPED_LEASED)
    if result.skipped_leased.count:
        yield Line("a key that has a lease now also needs -overwrite-leased")
    yield from key_list_lines(
        result.changed_meanwhile, "skipped because a client changed them during the restore"
    )
    yield from key_list_lines(
        result.too_large, "skipped because they exceed etcd's request size limit"
    )
