"""This planner lists the change log folders of older backups, newest first.

The lists are needed only to work out the windows of time that can be restored.
"""

from collections.abc import Mapping

from attrs import evolve

from etcdmesos.backups.installation import Installation
from etcdmesos.cluster.queries.copies import backup_index
from etcdmesos.cluster.queries.health import assess
from etcdmesos.cluster.queries.memo import memoised
from etcdmesos.cluster.state.commands import CheckRestorable, Command, ListLogs
from etcdmesos.cluster.state.events import LogsListed
from etcdmesos.cluster.state.model import Context, Model
from etcdmesos.statemachine.context import event_of

FOLDERS_PER_BATCH = 16
BATCH_PAUSE_SECONDS = 0.2
RETRY_SECONDS = 30.0


def unlisted_logs(model: Model) -> tuple[str, ...]:
    """Return the backups whose change log folders have yet to be listed, newest first."""
    change_log = model.follower
    open_backup = change_log.base  # its folder receives new segments, so those are known
    listed_folders = change_log.older
    own_backups = backup_index(model)
    return _backups_with_unlisted_logs(
        own_backups, listed_folders, open_backup.name if open_backup else ""
    )


@memoised
def _backups_with_unlisted_logs(
    own_backups: Installation, listed: Mapping[str, object], open_backup: str
) -> tuple[str, ...]:
    """Return the backups whose change log folder is neither in `listed` nor being written to."""
    return tuple(
        name for name in own_backups.names_with_logs if name not in listed and name != open_backup
    )


def plan_log_listing(context: Context) -> Context:
    """List the change log files of the next few backups, to learn which times can be restored.

    This waits until new segments go to the newest backup's folder, segments that may come from a
    corrupt member are marked as suspect, and the cluster serves.
    """
    model = context.model
    if not model.settings.change_log_interval:
        return context
    unlisted = unlisted_logs(model)
    if not unlisted:
        return context
    log_writer = model.follower  # it stores new segments in the folder of the backup `base`
    writes_to_newest_folder = log_writer.base == log_writer.cluster.newest_backup
    if not writes_to_newest_folder or model.record.suspect_logs:
        return context
    if model.under_way(ListLogs, CheckRestorable) or not assess(model, context.now).serving:
        return context
    if context.now < model.checks.list_at:
        return context.wake_by(model.checks.list_at)
    # Any change at the backup target sets `outdated`.  Clear it, to notice one during the listing.
    context = context.update(checks=evolve(model.checks, outdated=False))
    return context.ask(ListLogs(backups=unlisted[:FOLDERS_PER_BATCH]))


def handle_logs_listed(context: Context) -> Context:
    """Remember the listed change log files of older backups, and pause before listing more."""
    target_changed_during_listing = context.model.checks.outdated
    if not target_changed_during_listing:
        logs = event_of(context, LogsListed).logs
        # `follower` is the change log's writer.  It already knows the files of its current backup.
        context = context.update(follower=context.model.follower.with_older_logs(logs))
    return context.update(
        checks=evolve(context.model.checks, list_at=context.now + BATCH_PAUSE_SECONDS)
    )


def handle_log_listing_failure(context: Context, _command: Command) -> Context:
    """Schedule a retry after log folders could not be listed."""
    return context.update(checks=evolve(context.model.checks, list_at=context.now + RETRY_SECONDS))
