"""These actions apply the election's events, which say whether this scheduler is the active one."""

from attrs import evolve

from etcdmesos.cluster.state import commands as c
from etcdmesos.cluster.state import events as e
from etcdmesos.cluster.state.model import Context, StoreLink
from etcdmesos.statemachine.context import event_of


def handle_leadership_gained(context: Context) -> Context:
    """Become the active scheduler, and read the record again before acting.

    A read that is in progress is marked stale: the previous scheduler may have saved since it
    began.
    """
    event_of(context, e.LeadershipGained)  # only checks the event's type
    leadership = context.model.leadership
    store = context.model.store
    if leadership.held:
        return context
    return context.update(
        leadership=evolve(leadership, held=True, holder="", reason=""),
        # The time as a standby does not belong to this scheduler's recovery.
        phase_since=context.model.phase_since if leadership.epoch else context.now,
        store=StoreLink(
            read_is_stale=context.model.under_way(c.LoadRecord) is not None,
            epoch_claim_failed=store.epoch_claim_failed,
        ),
    )


def handle_leadership_suspended(context: Context) -> Context:
    """Stop making changes until leadership is confirmed, but stay subscribed to Mesos."""
    reason = event_of(context, e.LeadershipSuspended).reason
    leadership = context.model.leadership
    store = context.model.store
    return context.update(
        leadership=evolve(leadership, held=False, reason=reason),
        store=evolve(store, loaded=False),
    )


def handle_leadership_lost(context: Context) -> Context:
    """Exit if this scheduler was ever active.  A standby only keeps the reason for its status.

    Another scheduler may be active by now.  When this one is restarted, it becomes a standby.
    """
    reason = event_of(context, e.LeadershipLost).reason
    leadership = context.model.leadership
    has_claimed_record = leadership.epoch != 0
    if has_claimed_record or leadership.held:
        return context.emit(
            c.Exit(status=1, reason=f"this scheduler is no longer active: {reason}")
        )
    return context.update(leadership=evolve(leadership, reason=reason))


def handle_schedulers_seen(context: Context) -> Context:
    """Store the list of running schedulers, active and standby, for the `status` command."""
    return context.update(schedulers=event_of(context, e.SchedulersSeen).schedulers)


def handle_leader_seen(context: Context) -> Context:
    """Keep the name of the active scheduler for this standby's status."""
    holder = event_of(context, e.LeaderSeen).holder
    leadership = context.model.leadership
    if leadership.held:
        return context  # The event is older than this scheduler's own leadership.
    return context.update(leadership=evolve(leadership, holder=holder, reason=""))
