"""etcd-mesos-ctl lost-writes: lists what a former member has that the cluster lacks, and puts the
chosen keys back."""

from collections.abc import Iterator, Mapping, Sequence
from functools import partial
from typing import Any

from etcdmesos import flags as f
from etcdmesos.backups.keys import key_text
from etcdmesos.cli.logs import BOLD, YELLOW
from etcdmesos.client.admin import Client
from etcdmesos.client.errors import NoLostWrites
from etcdmesos.client.keys import KeyChanges, KeysConfig
from etcdmesos.client.lost_writes import LostWrite, LostWritesPlan, plan_lost_writes
from etcdmesos.errors import BadUsage
from etcdmesos.untrusted_text import printable

from .confirmation import confirm
from .keys import ACCESS_FLAGS, SKIPPED_LEASED, ProgressPrinter, key_list_lines, keys_json
from .output import Line, Output, Values
from .target import repository_config

FLAGS = (
    f.Flag("key", f.text, (), "only this key", repeatable=True),
    f.Flag("prefix", f.text, "", "only keys with this prefix", once=True),
    f.Flag("put-back", f.boolean, False, "write the chosen keys to the cluster; requires -key, "
           "-prefix or -all"),
    f.Flag("all", f.boolean, False, "choose all keys"),
    f.Flag("overwrite", f.boolean, False, "also put back keys that the cluster has changed since"),
    f.Flag("skip-leased", f.boolean, None, "skip keys that had or have a lease, such as locks",
           unset="true, except with -key"),
    f.Flag("snapshot", f.text, "", "a copy of the member's snapshot on this machine, if its agent "
           "does not send it"),
    *ACCESS_FLAGS,
)  # fmt: skip


def lost_writes(client: Client, values: Values, output: Output) -> None:
    """List the writes that a former member has and the cluster lacks.  Raises EtcdMesosError.

    With -put-back, write them to the cluster instead.
    """
    _check_flags(values)
    try:
        with plan_lost_writes(
            client,
            values["name"],
            prefix=values["prefix"],
            keys=values["key"] or None,
            overwrite=values["overwrite"],
            skip_leased=values["skip_leased"],
            snapshot=values["snapshot"],
            config=repository_config(KeysConfig, client, values),
            timeout=values["timeout"] or None,
        ) as plan:
            if values["put_back"]:
                _put_back(client, plan, values, output)
            else:
                _print_lost_writes(plan, output)
    except NoLostWrites as error:
        if values["put_back"]:
            raise
        output.show({"member": None, "writes": []}, map(Line, error.lines))


def _check_flags(values: Values) -> None:
    choices = sum(bool(values[name]) for name in ("key", "prefix", "all"))
    if choices > 1:
        raise BadUsage("set only one of -key, -prefix and -all")
    if values["put_back"] and not choices:
        raise BadUsage("-put-back requires -key, -prefix or -all")
    for name in ("overwrite", "skip_leased"):
        if values[name] and not values["put_back"]:
            raise BadUsage(f"-{name.replace('_', '-')} requires -put-back")


# Listing


def _write_document(write: LostWrite) -> dict[str, Any]:
    """Return the JSON object that describes one lost write."""
    return {
        "key": key_text(write.key),
        "write": "delete" if write.deleted else "put",
        "revision": write.revision,
        "lease": write.leased,
        "changed_since": write.changed_since,
    }


def _print_lost_writes(plan: LostWritesPlan, output: Output) -> None:
    writes = list(map(_write_document, plan.writes()))
    document = {"member": plan.member, "base_revision": plan.base_revision, "writes": writes}
    output.show(document, _table_lines(writes, plan.member))


def _table_lines(writes: Sequence[Mapping[str, Any]], member: str) -> Iterator[Line]:
    if not writes:
        yield Line(f"this cluster already has all selected writes of {member}")
        return
    yield Line(f"{'WRITE':<12}{'REVISION':<12}{'IN THIS CLUSTER':<17}KEY", BOLD)
    for row in writes:
        kind = row["write"] + (" (lease)" if row["lease"] else "")
        state = "unchanged"
        if row["changed_since"]:
            state = "changed since"
        text = f"{kind:<12}{row['revision'] or '-':<12}{state:<17}{printable(row['key'])}"
        yield Line(text, YELLOW if row["changed_since"] else "", no_wrap=True)
    yield Line(
        f"keys that differ from {member}: {len(writes)}; put them back with etcd-mesos-ctl "
        f"lost-writes {member} -put-back and -key, -prefix or -all"
    )


# Putting back


def _confirm(client: Client, changes: KeyChanges) -> None:
    counts = (
        f"keys to create: {changes.created.count}, to overwrite: {changes.overwritten.count}, "
        f"to delete: {changes.deleted.count}"
    )
    confirm(
        client, "The current values of these keys are lost.  No backup is taken first.", [counts]
    )


def _put_back(client: Client, plan: LostWritesPlan, values: Values, output: Output) -> None:
    """Write the lost writes to the cluster, unless -dry-run is set, and print the result."""
    printer = ProgressPrinter(output)
    if values["dry_run"]:
        result = plan.dry_run(on_progress=printer)
    else:
        confirm_changes = partial(_confirm, client) if values["confirm"] else None
        result = plan.apply(before_writing=confirm_changes, on_progress=printer)
    deleted = result.deleted.count
    changed = result.changed_since
    document = {
        "changed": result.changed,
        "member": plan.member,
        "put": result.created.count + result.overwritten.count,
        "deleted": deleted,
        "changed_since": keys_json(changed),
        "changed_meanwhile": keys_json(result.changed_meanwhile),
        "without_lease": keys_json(result.without_lease),
        "skipped": keys_json(result.skipped_leased),
        "too_large": keys_json(result.too_large),
    }
    would = "would be " if values["dry_run"] else ""
    subject = "keys that would be" if would else "keys"
    lines = [
        Line(f"{subject} put back: {document['put']}; {subject} deleted: {deleted}"),
        *key_list_lines(result.without_lease, f"{would}put back without the lease that they had"),
        *key_list_lines(result.skipped_leased, SKIPPED_LEASED),
        *key_list_lines(changed, "skipped because the cluster has newer changes (see -overwrite)"),
        *key_list_lines(result.changed_meanwhile, "skipped because a client changed them just now"),
        *key_list_lines(result.too_large, "skipped because they exceed etcd's request size limit"),
    ]
    output.show_result(document, lines)
