"""These actions track how long quorum has been lost."""

from attrs import evolve

from etcdmesos.cluster.queries.health import writes_stopped_at
from etcdmesos.cluster.queries.leftovers import former_survivors
from etcdmesos.cluster.queries.members import reachable_members
from etcdmesos.cluster.queries.quorum_loss import is_quorum_lost, majority_reachable
from etcdmesos.cluster.state.model import Context, Model, QuorumWatch


def track_quorum_loss(context: Context) -> Context:
    """Measure how long quorum has been lost without interruption.

    The measurement starts again after a gap in observation, for example if this process was
    suspended.
    """
    model = context.model
    now = context.now
    if not is_quorum_lost(model, now):
        return clear_quorum_loss(reset_quorum_loss_timer(context))
    watch = model.quorum_watch
    if watch is None or now - watch.seen_at > model.settings.watch_gap:
        watch = QuorumWatch(since=now, seen_at=now)
    record = model.record
    if not record.quorum_lost_at:
        lost_at = model.unix_time(writes_stopped_at(model, now)) or 1.0  # 0 would mean not lost
        context = context.update_record(
            quorum_lost_at=lost_at, quorum_losses=record.quorum_losses + 1
        )
    context = context.update(quorum_watch=_updated_watch(model, watch, now))
    # Check again soon enough that the interval does not count as a gap in observation.
    return context.wake_by(now + min(model.settings.probe_interval, model.settings.watch_gap / 2))


def _updated_watch(model: Model, watch: QuorumWatch, now: float) -> QuorumWatch:
    """Return `watch` as of `now`, noting when any member, and a majority, became reachable."""
    reachable_since = None
    if reachable_members(model) or former_survivors(model):
        reachable_since = now if watch.reachable_since is None else watch.reachable_since
    majority_since = None
    if majority_reachable(model):
        previous = watch.majority_reachable_since
        majority_since = now if previous is None else previous
    return evolve(
        watch, seen_at=now, reachable_since=reachable_since, majority_reachable_since=majority_since
    )


def clear_quorum_loss(context: Context) -> Context:
    """Forget the loss of quorum, and the failed attempts to recover from it."""
    record = context.model.record
    if not record.quorum_lost_at and not record.reseed_failures:
        return context
    context = context.update(unread_backup=None).update_member_views(intact_restart_seconds=None)
    return context.update_record(quorum_lost_at=0.0, reseed_failures=0, last_reseed_failure="")


def reset_quorum_loss_timer(context: Context) -> Context:
    """Discard the measurement of how long quorum has been lost."""
    return context if context.model.quorum_watch is None else context.update(quorum_watch=None)
