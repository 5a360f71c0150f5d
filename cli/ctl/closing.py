"""etcd-mesos-ctl close and reopen.  Both wait until the scheduler is done."""

import shlex
from functools import partial

from attrs import asdict

from etcdmesos.client.admin import Client

from .output import Output, Values
from .running import Run


def close(client: Client, values: Values, output: Output) -> None:
    """Make the cluster read-only for a move, and wait until all its writes are backed up."""
    run = Run(client, values, output)
    if not run.may_proceed(client.dry_run.close_cluster):
        return
    operation = client.close_cluster(retry_for=values["retry_for"])
    text = run.finish(operation)
    handover, lines = operation.handover(), [text]
    if flags := shlex.join(handover.restore_flags):
        lines.append(f"start the scheduler at the other site with {flags}")
    run.show(operation, text, lines, **asdict(handover))


def reopen(client: Client, values: Values, output: Output) -> None:
    """Make a cluster writable again after `close` has made it read-only, and wait for that.

    This removes the "closed" mark, which tells a restore that the change log has every write.  With
    -force, writes resume even if the mark cannot be removed.
    """
    loss = "If the closed mark stays, a later restore can lose new writes without a warning."
    send = partial(client.reopen_cluster, retry_for=values["retry_for"])
    run = Run(client, values, output, loss)
    run.request(client.dry_run.reopen_cluster, send, force=values["force"])
