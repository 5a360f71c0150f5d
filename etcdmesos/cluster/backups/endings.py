"""Finds the timelines of this framework name that never ended, and marks those that an operator
ends.  `safety/origin.py` decides what they mean for a new cluster.
"""

from __future__ import annotations

from typing import Any

from attrs import evolve

from etcdmesos.backups.manifest import origin_in, origin_of
from etcdmesos.backups.timelines import never_ended
from etcdmesos.cluster.backups.schedule import plan_look
from etcdmesos.cluster.queries.new_cluster import awaits
from etcdmesos.cluster.safety.origin import (
    awaits_flag,
    is_abandoned,
    unended_backups,
    wait_for_target,
)
from etcdmesos.cluster.state import events as e
from etcdmesos.cluster.state.commands import Command, MarkUninstalled
from etcdmesos.cluster.state.model import Context
from etcdmesos.cluster.state.record import Origin
from etcdmesos.statemachine.context import event_of

RETRY, REFRESH = 10.0, 60.0
"""Seconds between two readings of the target before a bootstrap: until one succeeds, and later."""
MARK_TIMEOUT = 15.0
"""Seconds for which the end of a cluster waits for the target."""


def note_timelines(context: Context) -> Context:
    """Note which timelines in the list of backups never ended."""
    catalogue = event_of(context, e.CatalogueRead).catalogue
    unended = never_ended(catalogue, context.model.settings.framework_name)
    return _update(context, unended=tuple(timeline.backups[0] for timeline in unended))


def note_endings(context: Context) -> Context:
    """Note which frameworks were uninstalled or forgotten before this record."""
    return _update(context, noted=event_of(context, e.EndingsRead).origins)


def take_mark_outcome(context: Context, command: Command) -> Context:
    """Note that a marker is stored.  After a failure, the plans ask again."""
    assert isinstance(command, MarkUninstalled)
    if not isinstance(context.event, e.CommandDone):
        return context
    context = context.update(backups=evolve(context.model.backups, look_at=context.now))
    return _update(context, marked=context.model.endings.marked | {command.origin})


def look_for_timelines(context: Context) -> Context:
    """Read the backup target before a new cluster is bootstrapped, restored or adopted."""
    model, now, view = context.model, context.now, context.model.backups
    if model.settings.backups is None or not (
        awaits(model.record, Origin.EMPTY) or awaits_flag(model)
    ):
        return context
    if model.endings.looking_since is None:
        context = _update(context, looking_since=now)
    look_at = min(view.look_at, now + (RETRY if view.catalogue is None else REFRESH))
    context = plan_look(context.update(backups=evolve(view, look_at=look_at)))
    wait = wait_for_target(context.model, now)
    return context if wait is None or wait.until is None else context.wake_by(wait.until)


def plan_endings(context: Context) -> Context:
    """Save which timelines block a bootstrap, and mark those that the operator has given up."""
    model = context.model
    if (blocking := unended_backups(model)) != model.record.unended_backups:
        context = context.update_record(unended_backups=blocking)
    for backup in model.endings.unended:
        origin = origin_in(backup.name)
        if is_abandoned(model, backup.name) and origin != origin_of(model.record.framework_id):
            context = _mark(context, origin)
    return context


def end_own_timeline(context: Context) -> tuple[Context, bool]:
    """Mark this framework as uninstalled.  Also returns whether to wait for the result."""
    model = context.model
    if model.settings.backups is None or not model.record.framework_id:
        return context, False
    until = model.endings.mark_by or context.now + MARK_TIMEOUT
    context = _mark(_update(context, mark_by=until), origin_of(model.record.framework_id))
    if context.model.under_way(MarkUninstalled) and context.now < until:
        return context.wake_by(until), True
    return context, False


def _mark(context: Context, origin: str) -> Context:
    marked = origin in context.model.endings.marked
    return context if marked else context.ask(MarkUninstalled(origin=origin))


def _update(context: Context, **changes: Any) -> Context:
    return context.update(endings=evolve(context.model.endings, **changes))
