"""This planner tracks whether earlier clusters of this framework name have ended.

A timeline is the series of backups from one bootstrap, reseed or restore.  If one never ended, its
cluster may have been lost by accident, and `safety/origin.py` decides whether a new cluster may
start.  When the operator uninstalls or abandons a cluster, a marker at the backup target says so.
An origin identifies one framework ID in the names of backups.
"""

from typing import Any

from attrs import evolve

from etcdmesos.backups.manifest import origin_in, origin_of
from etcdmesos.backups.timelines import open_timelines
from etcdmesos.cluster.backups.schedule import plan_catalogue_read
from etcdmesos.cluster.queries.new_cluster import awaits_origin
from etcdmesos.cluster.safety.origin import (
    is_abandoned,
    origin_flag_pending,
    unended_backups,
    wait_for_backup_list,
)
from etcdmesos.cluster.state import events as e
from etcdmesos.cluster.state.commands import Command, MarkUninstalled
from etcdmesos.cluster.state.model import Context
from etcdmesos.cluster.state.record import Origin
from etcdmesos.statemachine.context import event_of

RETRY_SECONDS = 10.0
"""Before a bootstrap, the target is read this often until a read succeeds."""
REFRESH_SECONDS = 60.0
"""After a read has succeeded, the target is read this often until the bootstrap."""
MARK_TIMEOUT_SECONDS = 15.0
"""Uninstalling or forgetting a cluster waits at most this long for its marker to be stored."""


def find_unended_timelines(context: Context) -> Context:
    """Remember the newest backup of each cluster that was neither replaced nor uninstalled."""
    catalogue = event_of(context, e.CatalogueRead).catalogue
    unended = open_timelines(catalogue, context.model.settings.framework_name)
    return _update_endings(context, unended=tuple(timeline.backups[0] for timeline in unended))


def handle_endings_read(context: Context) -> Context:
    """Remember which earlier frameworks the record store notes as served or as uninstalled."""
    event = event_of(context, e.EndingsRead)
    return _update_endings(context, ended_origins=event.origins, served_origins=event.served)


def handle_mark_uninstalled_outcome(context: Context, command: Command) -> Context:
    """Remember that a framework is now marked as uninstalled at the backup target.

    A failure needs no handling, because the command is sent again.
    """
    assert isinstance(command, MarkUninstalled)
    if not isinstance(context.event, e.CommandDone):
        return context
    context = context.update(backups=evolve(context.model.backups, next_list_at=context.now))
    return _update_endings(
        context, marked_origins=context.model.endings.marked_origins | {command.origin}
    )


def look_for_timelines(context: Context) -> Context:
    """Read the catalogue (the list of backups) before a bootstrap, restore or adoption.

    It has one series of backups, a timeline, for each earlier cluster of this name.
    `model.endings` tracks which of those clusters were ended on purpose, and which may be lost.
    """
    model, now = context.model, context.now
    view = model.backups
    if model.settings.backups is None:
        return context
    awaits_bootstrap = awaits_origin(model.record, Origin.EMPTY)  # it will start without data
    awaits_restore_or_adoption = origin_flag_pending(model)
    if not (awaits_bootstrap or awaits_restore_or_adoption):
        return context
    if model.endings.reading_since is None:
        context = _update_endings(context, reading_since=now)
    read_interval = RETRY_SECONDS if view.catalogue is None else REFRESH_SECONDS
    next_list_at = min(view.next_list_at, now + read_interval)
    context = plan_catalogue_read(context.update(backups=evolve(view, next_list_at=next_list_at)))
    wait = wait_for_backup_list(context.model, now)
    return context if wait is None or wait.until is None else context.wake_by(wait.until)


def plan_endings(context: Context) -> Context:
    """Record which earlier clusters' backups forbid starting an empty cluster.

    A cluster ends when it is uninstalled or replaced.  An unended one may be lost and need a
    restore.  If the operator has abandoned it, mark it as uninstalled at the backup target.
    """
    model = context.model
    blocking_now = unended_backups(model)
    blocking_as_saved = model.record.unended_backups
    if blocking_now != blocking_as_saved:
        context = context.update_record(unended_backups=blocking_now)
    # This has the newest backup of every unended cluster, whether or not it blocks a new one.
    for backup in model.endings.unended:
        # An origin is the ID by which backups name their framework.
        origin = origin_in(backup.name)
        of_other_framework = origin != origin_of(model.record.installation_id)
        if is_abandoned(model, backup.name) and of_other_framework:
            context = _mark_uninstalled(context, origin)
    return context


def mark_backups_uninstalled(context: Context) -> tuple[Context, bool]:
    """Mark this framework as uninstalled at the backup target; return whether to wait for that.

    Without the marker, its series of backups (timeline) would block the next cluster of this name.
    """
    model = context.model
    if model.settings.backups is None or not model.record.installation_id:
        return context, False
    deadline = model.endings.marker_deadline or context.now + MARK_TIMEOUT_SECONDS
    context = _update_endings(context, marker_deadline=deadline)
    context = _mark_uninstalled(context, origin_of(model.record.installation_id))
    if context.model.under_way(MarkUninstalled) and context.now < deadline:
        return context.wake_by(deadline), True
    return context, False


def _mark_uninstalled(context: Context, origin: str) -> Context:
    """Mark a framework as uninstalled at the target, once.  `origin` is the hash of its ID."""
    marked = origin in context.model.endings.marked_origins
    return context if marked else context.ask(MarkUninstalled(origin=origin))


def _update_endings(context: Context, **changes: Any) -> Context:
    """Apply `changes` to what is known about which clusters of this name were uninstalled."""
    return context.update(endings=evolve(context.model.endings, **changes))
