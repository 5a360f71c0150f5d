"""The requests that etcd-mesos-ctl sends to a scheduler, and their progress with -wait."""

from etcdmesos import flags as f
from etcdmesos.cli.logs import print_line, print_stderr
from etcdmesos.client.admin import Client
from etcdmesos.client.status import HEALTHY
from etcdmesos.errors import BadUsage

from .output import Line, Output, Values, age, multiline_command, now_of
from .running import Run

ROLLOUT_ACTIONS = ("start", "status", "pause", "resume", "stop", "undo")


def uninstall(client: Client, values: Values, output: Output) -> None:
    """Remove the named cluster."""
    backup = _describe_newest_backup(client)
    loss = f"This removes the cluster, and its members' data is lost; {backup}."
    name, without_backup = values["name"], values["without_backup"]
    Run(client, values, output, loss).request(
        client.dry_run.uninstall, client.uninstall, name, without_backup=without_backup
    )


def rebuild(client: Client, values: Values, output: Output) -> None:
    """Rebuild the record."""
    Run(client, values, output, "This replaces the record.").request(
        client.dry_run.rebuild, client.rebuild, force=values["force"], without=values["without"]
    )


def _describe_newest_backup(client: Client) -> str:
    status = client.get("status")
    name = status["cluster_name"]
    newest = (status["backups"] or {}).get("newest")
    if newest is None:
        return f"the scheduler knows of no backup of cluster {name}"
    its_age = age(newest["taken_at"], now_of(client))
    return f"the backups of cluster {name} are kept; the newest is {its_age} old"


def forget(client: Client, values: Values, output: Output) -> None:
    """Archive the record of the named cluster, whose framework Mesos has removed."""
    backup = _describe_newest_backup(client)
    loss = f"This abandons the data, which etcd-mesos-ctl rebuild would keep; {backup}."
    Run(client, values, output, loss).request(client.dry_run.forget, client.forget, values["name"])


def reseed(client: Client, values: Values, output: Output) -> None:
    """Start a new cluster from a surviving member's data."""
    loss = "Writes that the new cluster cannot recover are lost, even if they were acknowledged."
    run = Run(client, values, output, loss)
    run.request(client.dry_run.reseed, client.reseed, values["member"])


def declare_dead(client: Client, values: Values, output: Output) -> None:
    """Declare members dead."""
    loss = f"Writes that exist only on {', '.join(values['name'])} can be lost."
    run = Run(client, values, output, loss)
    run.request(client.dry_run.declare_dead, client.declare_dead, *values["name"])


def release(client: Client, values: Values, output: Output) -> None:
    """Delete the data of former members."""
    loss = f"This permanently deletes the data of {', '.join(values['name'])}."
    run = Run(client, values, output, loss)
    run.request(client.dry_run.release, client.release, *values["name"])


def pause(client: Client, values: Values, output: Output) -> None:
    """Stop the scheduler from changing the cluster, until the pause ends."""
    run = Run(client, values, output)
    run.request(client.dry_run.pause, client.pause, values["for"], reason=values["reason"])


def acknowledge(client: Client, values: Values, output: Output) -> None:
    """Clear a finding (a problem that the status reports) that the operator has accepted."""
    run = Run(client, values, output)
    run.request(client.dry_run.acknowledge, client.acknowledge, values["finding"])


def resume(client: Client, values: Values, output: Output) -> None:
    """Let a paused scheduler change the cluster again."""
    Run(client, values, output).request(client.dry_run.resume, client.resume)


def replace(client: Client, values: Values, output: Output) -> None:
    """Replace a member by a new one."""
    run = Run(client, values, output)
    run.request(client.dry_run.replace, client.replace, values["name"], undo=values["undo"])


def restart(client: Client, values: Values, output: Output) -> None:
    """Restart a member with its data."""
    Run(client, values, output).request(client.dry_run.restart, client.restart, values["name"])


def rollout(client: Client, values: Values, output: Output) -> None:
    """Control a rollout, or show which members differ from the settings."""
    action = values["action"]
    if action not in ROLLOUT_ACTIONS:
        raise BadUsage(f"rollout {action}: must be one of {', '.join(ROLLOUT_ACTIONS)}")
    if action == "status":
        document = client.get("operations/rollout/dry-run?action=start")
        document.pop("changed", None)
        output.show_result(document, map(Line, document["lines"]))
        return
    Run(client, values, output).request(
        client.dry_run.rollout, client.rollout, action, without_backup=values["without_backup"]
    )


def resize(client: Client, values: Values, output: Output) -> None:
    """Add or remove members."""
    try:
        size = f.whole_number(values["size"])
    except ValueError as error:
        raise BadUsage(f"resize: {error}") from None
    Run(client, values, output).request(client.dry_run.resize, client.resize, size)


def move_in(client: Client, values: Values, output: Output) -> None:
    """Replace the members that run outside Mesos with members on Mesos."""
    Run(client, values, output).request(client.dry_run.move_in, client.move_in)


def move_out(client: Client, values: Values, output: Output) -> None:
    """Take the next step in moving the cluster off Mesos, to members that the operator starts.

    Stdout has only the command that starts the next of those members.
    """
    run = Run(client, values, output)
    if not run.may_proceed(lambda: client.dry_run.move_out(values["member"])):
        return
    operation = client.move_out(values["member"])
    if not operation.pending:
        run.show(operation, operation.message)
        return
    print_stderr(f"cluster {output.cluster_name}: {operation.message}")
    command = operation.wait(run.timeout)
    migration = client.get("status")["outside"]
    if migration and (cert_command := migration["certificate"]):
        print_stderr(
            f"copy ca.crt to that machine, with the files that this command creates: {cert_command}"
        )
    if output.form != "table":
        run.show(operation, operation.message, command=command)
        return
    for line in multiline_command(command):
        print_line(line)


def move_leader(client: Client, values: Values, output: Output) -> None:
    """Make another member the leader of etcd."""
    run = Run(client, values, output)
    run.request(client.dry_run.move_leader, client.move_leader, values["name"])


def defrag(client: Client, values: Values, output: Output) -> None:
    """Free space in etcd."""
    loss = "This deletes all earlier revisions of every key."
    Run(client, values, output, loss).request(client.dry_run.defrag, client.defrag)


def wait(client: Client, values: Values, output: Output) -> None:
    """Return when the cluster is healthy.  Raises WaitTimeout."""
    if values["state"] != HEALTHY:
        raise BadUsage(f"wait {values['state']}: must be {HEALTHY}")
    status = client.wait_until_healthy(values["timeout"] or None)
    output.show(status.document, [Line(status.why)])
