"""etcd-mesos-ctl close and reopen.  Both wait until the scheduler is done."""

import shlex

from attrs import asdict

from etcdmesos.client.admin import Client

from .confirmation import confirm, must_confirm
from .operations import show_dry_run, show_operation
from .output import Line, Output, Values


def close(client: Client, values: Values, output: Output) -> None:
    """Make the cluster read-only for a move, and wait until all its writes are backed up."""
    if values["dry_run"]:
        show_dry_run(client.dry_run.close_cluster(), output)
        return
    operation = client.close_cluster(retry_for=values["retry_for"])
    output.name_cluster()
    output.note(operation.message)
    text = operation.wait()
    handover = operation.handover()
    lines = [Line(text)]
    if flags := shlex.join(handover.restore_flags):
        lines.append(Line(f"start the scheduler at the other site with {flags}"))
    output.show_result({"text": text, **asdict(handover)}, lines)


def reopen(client: Client, values: Values, output: Output) -> None:
    """Make a cluster writable again after `close` has made it read-only, and wait for that.

    This removes the "closed" mark, which tells a restore that the change log has every write.  With
    -force, writes resume even if the mark cannot be removed.
    """
    if values["dry_run"]:
        show_dry_run(client.dry_run.reopen_cluster(force=values["force"]), output)
        return
    if values["force"] and must_confirm(values):
        client.connection.require_token()
        confirm(
            client,
            "If the closed mark stays, a later restore can lose new writes without a warning.",
        )
    operation = client.reopen_cluster(force=values["force"], retry_for=values["retry_for"])
    show_operation(operation, output, wait=True)
