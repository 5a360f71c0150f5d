"""TODO."""

from __future__ import annotations

from attrs import evolve

from etcdmesos.cluster.state import commands as c
from etcdmesos.cluster.state import events as e
from etcdmesos.cluster.state.model import Context, StoreLink
from etcdmesos.statemachine.context import event_of


def take_leadership(context: Context) -> Context:
    """We may act once the record was read anew; an answer under way was asked for before that."""
    event_of(context, e.LeadershipGained)
    leadership, store = context.model.leadership, context.model.store
    if leadership.held:
        return context
    return context.update(
        leadership=evolve(leadership, held=True, holder="", reason=""),
        store=StoreLink(
            stale=context.model.under_way(c.LoadRecord) is not None, doubtful=store.doubtful
        ),
    )


def suspend_leadership(context: Context) -> Context:
    """Nothing is changed while nobody can tell whether we still lead; the subscription stays."""
    reason = event_of(context, e.LeadershipSuspended).reason
    leadership, store = context.model.leadership, context.model.store
    return context.update(
        leadership=evolve(leadership, held=False, reason=reason),
        store=evolve(store, loaded=False),
    )


def lose_leadership(context: Context) -> Context:
    """End, if we ever acted: another one may act by now, and the next process is its standby."""
    reason = event_of(context, e.LeadershipLost).reason
    leadership = context.model.leadership
    if leadership.epoch or leadership.held:
        return context.emit(
            c.Exit(status=1, reason=f"this scheduler is no longer active: {reason}")
        )
    return context.update(leadership=evolve(leadership, reason=reason))


def note_schedulers(context: Context) -> Context:
    """Keep the list of schedulers for the status."""
    return context.update(schedulers=event_of(context, e.SchedulersSeen).schedulers)


def note_holder(context: Context) -> Context:
    """Who may act instead of us; for people."""
    holder = event_of(context, e.LeaderSeen).holder
    leadership = context.model.leadership
    if leadership.held:
        return context  # old news
    return context.update(leadership=evolve(leadership, holder=holder, reason=""))
