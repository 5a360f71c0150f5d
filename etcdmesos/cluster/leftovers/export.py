"""Without a backup target, has a snapshot that lies on a volume copied into the sandbox.

The operator reads it through the agent, which shows no file outside the sandbox.  A volume is
outside, unless the agent uses the isolator `filesystem/linux`.
"""

from __future__ import annotations

from etcdmesos.cluster.leftovers.known import with_view
from etcdmesos.cluster.queries.leftovers import snapshot_of, view_of
from etcdmesos.cluster.state.model import Context, Model
from etcdmesos.cluster.state.record import Leftover
from etcdmesos.cluster.tasks.messages import message
from etcdmesos.protocol.orders import COPIED, BackupKept, Kept, Means, Sending, UploadTarget

FILE = "leftover.db"
"""The copy's name in the sandbox."""
SHARE = 0.5
"""How much of the sandbox's disk limit the copy may take; the rest is for programs and logs."""
SECONDS = 60.0
"""How long it may take, plus the time for its size."""


def ask_for_export(context: Context, leftover: Leftover) -> Context:
    """Repeat the order until the executor reports the result."""
    model, view = context.model, view_of(context.model, leftover)
    snapshot, settings = snapshot_of(model, leftover), model.settings
    if snapshot is None or not leftover.member.volume or settings.backups is not None:
        return context
    if view.export is not Sending.UNDER_WAY or snapshot.size > SHARE * settings.disk * 2**20:
        return context
    if context.now < view.upload_at:
        return context.wake_by(view.upload_at)
    order = BackupKept(
        task_id=leftover.task.id,
        epoch=model.record.epoch,
        name=FILE,
        way=UploadTarget(means=Means.FILE, parts=(FILE,), part_bytes=snapshot.size),
        seconds=SECONDS + snapshot.size / COPIED,
        idle_seconds=SECONDS,
        kept=Kept(path=snapshot.path, sha256=snapshot.sha256, revision=snapshot.revision, term=0),
    )
    again = context.now + settings.order_again
    context = with_view(context, leftover, upload_at=again).wake_by(again)
    return context.emit(message(leftover.member, order))


def readable_path(model: Model, leftover: Leftover) -> str:
    """Where its snapshot is, below its sandbox; "" if it has reported none."""
    snapshot = snapshot_of(model, leftover)
    if snapshot is None:
        return ""
    return FILE if view_of(model, leftover).export is Sending.SENT else snapshot.path
