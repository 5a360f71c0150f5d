"""The requests that etcd-mesos-ctl sends to a scheduler, and their progress with -wait."""

from collections.abc import Callable

from etcdmesos import flags as f
from etcdmesos.cli.logs import print_line, print_stderr
from etcdmesos.client.admin import Client
from etcdmesos.client.dry_runs import DryRun
from etcdmesos.client.errors import Refused
from etcdmesos.client.operation import Operation
from etcdmesos.client.status import HEALTHY, Document
from etcdmesos.errors import BadUsage

from .confirmation import confirm, must_confirm
from .output import Line, Output, Values, age, multiline_command

ROLLOUT_ACTIONS = ("start", "status", "pause", "resume", "stop", "undo")


def show_operation(operation: Operation, output: Output, *, wait: bool = False) -> None:
    """Print the scheduler's response, and with `wait`, the progress and the result."""
    output.name_cluster()
    text = operation.message
    if wait and operation.pending:
        output.note(text)
        text = operation.wait()
    output.show_result({"text": text}, [Line(text)])


def show_dry_run(dry_run: DryRun, output: Output) -> None:
    output.show_result(dry_run.document, map(Line, dry_run.lines))


def should_proceed(
    client: Client, values: Values, output: Output, dry_run: Callable[[], DryRun], loss: str
) -> bool:
    """Handle -dry-run and the confirmation, and return whether to request the operation.

    `loss` tells the operator what would be lost.  Raises Cancelled and Refused.
    """
    if values["dry_run"]:
        show_dry_run(dry_run(), output)
        return False
    if must_confirm(values):
        client.connection.require_token()
        preview = dry_run()
        if preview.refused:
            raise Refused(preview.refused)
        confirm(client, loss, preview.lines)
    return True


def uninstall(client: Client, values: Values, output: Output) -> None:
    """Remove the named cluster, or show what that would do."""
    name = values["name"]
    backup = _describe_newest_backup(client.get("status"))
    loss = f"This removes the cluster, and its members' data is lost; {backup}."
    options = {"without_backup": values["without_backup"]}
    if should_proceed(
        client, values, output, lambda: client.dry_run.uninstall(name, **options), loss
    ):
        show_operation(client.uninstall(name, **options), output, wait=values["wait"])


def rebuild(client: Client, values: Values, output: Output) -> None:
    """Rebuild the record, or show which data that would use."""
    options = {"force": values["force"], "without": values["without"]}
    effect = "This replaces the record."
    if should_proceed(client, values, output, lambda: client.dry_run.rebuild(**options), effect):
        show_operation(client.rebuild(**options), output, wait=values["wait"])


def _describe_newest_backup(status: Document) -> str:
    name = status["cluster_name"]
    newest = (status["backups"] or {}).get("newest")
    if newest is None:
        return f"the scheduler knows of no backup of cluster {name}"
    return f"the backups of cluster {name} are kept; the newest is {age(newest['taken_at'])} old"


def forget(client: Client, values: Values, output: Output) -> None:
    """Archive the record of the named cluster, whose framework Mesos has removed."""
    if must_confirm(values):
        client.connection.require_token()
        loss = (
            f"This abandons cluster {values['name']} and its data.  The next scheduler bootstraps "
            "a new cluster.  To keep the data, run etcd-mesos-ctl rebuild instead."
        )
        confirm(client, loss, [_describe_newest_backup(client.get("status"))])
    show_operation(client.forget(values["name"]), output)


def reseed(client: Client, values: Values, output: Output) -> None:
    """Start a new cluster from a surviving member's data, or show what that would do."""
    loss = "Writes that the new cluster cannot recover are lost, even if they were acknowledged."
    if should_proceed(
        client, values, output, lambda: client.dry_run.reseed(values["member"]), loss
    ):
        show_operation(client.reseed(values["member"]), output, wait=values["wait"])


def declare_dead(client: Client, values: Values, output: Output) -> None:
    """Declare members dead, or show what that would do."""
    loss = f"Writes that exist only on {', '.join(values['name'])} can be lost."
    if should_proceed(
        client, values, output, lambda: client.dry_run.declare_dead(*values["name"]), loss
    ):
        show_operation(client.declare_dead(*values["name"]), output)


def release(client: Client, values: Values, output: Output) -> None:
    """Delete the data of former members, or show what that would do."""
    loss = f"This permanently deletes the data of {', '.join(values['name'])}."
    if should_proceed(
        client, values, output, lambda: client.dry_run.release(*values["name"]), loss
    ):
        show_operation(client.release(*values["name"]), output)


def pause(client: Client, values: Values, output: Output) -> None:
    """Stop the scheduler from changing the cluster, until the pause ends."""
    operation = client.pause(values["for"], reason=values["reason"])
    show_operation(operation, output, wait=values["wait"])


def acknowledge(client: Client, values: Values, output: Output) -> None:
    """Clear a finding (a problem that the status reports) that the operator has accepted."""
    show_operation(client.acknowledge(values["finding"]), output)


def resume(client: Client, _values: Values, output: Output) -> None:
    """Let a paused scheduler change the cluster again."""
    show_operation(client.resume(), output)


def replace(client: Client, values: Values, output: Output) -> None:
    """Replace a member by a new one."""
    show_operation(client.replace(values["name"], undo=values["undo"]), output, wait=values["wait"])


def restart(client: Client, values: Values, output: Output) -> None:
    """Restart a member with its data."""
    show_operation(client.restart(values["name"]), output, wait=values["wait"])


def rollout(client: Client, values: Values, output: Output) -> None:
    """Control a rollout, or show which members differ from the settings."""
    action = values["action"]
    if action not in ROLLOUT_ACTIONS:
        raise BadUsage(f"rollout {action}: must be one of {', '.join(ROLLOUT_ACTIONS)}")
    if action == "status":
        show_dry_run(client.dry_run.rollout(), output)
        return
    operation = client.rollout(action, without_backup=values["without_backup"])
    show_operation(operation, output, wait=values["wait"])


def resize(client: Client, values: Values, output: Output) -> None:
    """Add or remove members."""
    try:
        size = f.whole_number(values["size"])
    except ValueError as error:
        raise BadUsage(f"resize: {error}") from None
    show_operation(client.resize(size), output, wait=values["wait"])


def move_in(client: Client, values: Values, output: Output) -> None:
    """Replace the members that run outside Mesos with members on Mesos."""
    show_operation(client.move_in(), output, wait=values["wait"])


def move_out(client: Client, values: Values, output: Output) -> None:
    """Take the next step in moving the cluster off Mesos, to members that the operator starts.

    Stdout has only the command that starts the next of those members.
    """
    if values["dry_run"]:
        show_dry_run(client.dry_run.move_out(values["member"]), output)
        return
    operation = client.move_out(values["member"])
    if not operation.pending:
        show_operation(operation, output)
        return
    print_stderr(f"cluster {output.cluster_name}: {operation.message}")
    command = operation.wait()
    migration = client.get("status")["outside"]
    if migration and (cert_command := migration["certificate"]):
        print_stderr(
            f"copy ca.crt to that machine, with the files that this command creates: {cert_command}"
        )
    if output.form != "table":
        output.show_result({"command": command}, [])
        return
    for line in multiline_command(command):
        print_line(line)


def move_leader(client: Client, values: Values, output: Output) -> None:
    """Make another member the leader of etcd."""
    show_operation(client.move_leader(values["name"]), output, wait=values["wait"])


def defrag(client: Client, values: Values, output: Output) -> None:
    """Free space in etcd and show the result, or show what that would do."""
    # If a defragmentation is in progress, this command only waits for it, so it need not ask.
    skip_prompt = must_confirm(values) and (client.get("status")["defrag"] or {}).get("under_way")
    loss = "This deletes all earlier revisions of every key."
    if skip_prompt or should_proceed(client, values, output, client.dry_run.defrag, loss):
        show_operation(client.defrag(), output, wait=True)


def wait(client: Client, values: Values, output: Output) -> None:
    """Return when the cluster is healthy.  Raises WaitTimeout."""
    if values["state"] != HEALTHY:
        raise BadUsage(f"wait {values['state']}: must be {HEALTHY}")
    status = client.wait_until_healthy(values["timeout"] or None)
    output.show(status.document, [Line(status.why)])
