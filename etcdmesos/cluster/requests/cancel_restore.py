"""The command `cancel-restore`, which cancels the restore of a lost cluster."""

from etcdmesos.cluster.observe.store import begin_rebuild
from etcdmesos.cluster.queries.recovery_attempt import active_restore
from etcdmesos.cluster.reason import Reason, refusal
from etcdmesos.cluster.replies import (
    reply_accepted,
    reply_refused,
    request_blocker,
)
from etcdmesos.cluster.restore.decisions import RESTORE, Cancelled
from etcdmesos.cluster.restore.starting import drop_pending_restore
from etcdmesos.cluster.state.model import Context, Model
from etcdmesos.cluster.steps.decisions import decide


def cancel_restore_blocker(model: Model) -> Reason | None:
    """Return why no restore can be cancelled, or None."""
    record = model.record
    if record.uninstalling:
        return refusal("the cluster is being uninstalled")
    if record.deferred_restore or model.restore_view.pending:
        return None  # a restore that has not begun can always be cancelled
    if active_restore(model) is None:
        return refusal("no restore of a lost cluster is in progress")
    if not (record.lost_members or model.restore_view.earlier_members):
        return refusal("this restore creates a new cluster, so there are no members to go back to")
    if record.members:
        return refusal(
            f"{record.members[0].name} is already restoring the backup: when it has finished, run "
            "etcd-mesos-ctl lost-writes to recover newer writes"
        )
    return None


def handle_cancel_restore(context: Context) -> Context:
    """Cancel the restore, so that the old members restart with any data left on their agents."""
    if blocker := request_blocker(context.model) or cancel_restore_blocker(context.model):
        return reply_refused(context, blocker)
    if active_restore(context.model) is not None:
        context = decide(RESTORE, context, Cancelled())
    if not context.model.record.served:
        # Old members exist, or the request would have been refused.  They never served under this
        # record, so theirs was lost.
        answer = "cancelled the restore: rebuilding the record from the members' data"
        return reply_accepted(begin_rebuild(context), answer)
    answer = "cancelled the restore: the members restart as soon as their agents offer their data"
    if context.model.restore_view.pending is not None:
        context = drop_pending_restore(context)
        answer = "cancelled the restore: it has stopped no member"
    if context.model.settings.restore.automatic:
        answer += "; if the cluster stays lost, -restore-policy=auto starts another restore"
    # Also drop a restore that has not begun, because it awaits a last search for the data.
    return reply_accepted(context.update_record(deferred_restore=None), answer)
