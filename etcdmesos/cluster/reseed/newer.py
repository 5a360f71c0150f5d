"""Looks in the change log and the backups for a copy that is newer than every survivor.

This module starts the searches and handles their results.  `safety/seed_choice.py` decides which
copy is used.
"""

from attrs import evolve

from etcdmesos.backups.changes import SEGMENT_SUFFIX
from etcdmesos.backups.manifest import Manifest
from etcdmesos.backups.moment import END
from etcdmesos.backups.source import Source
from etcdmesos.cluster.queries.known_backups import describe_read_failure
from etcdmesos.cluster.queries.recovery_attempt import members_not_stopped
from etcdmesos.cluster.queries.seed_candidates import Candidate, ranked_candidates
from etcdmesos.cluster.reseed.decisions import (
    RESEED,
    BackupDropped,
    BackupPreferred,
    CandidateFailed,
)
from etcdmesos.cluster.reseed.timeouts import copy_timeout
from etcdmesos.cluster.safety import change_log
from etcdmesos.cluster.safety.seed_choice import backup_revision_if_newer, newer_backup
from etcdmesos.cluster.state import commands as c
from etcdmesos.cluster.state import events as e
from etcdmesos.cluster.state.model import Context, Model
from etcdmesos.cluster.state.reseed import LogSearch, ReseedStage, UnreadBackup
from etcdmesos.cluster.steps.decisions import decide
from etcdmesos.cluster.steps.snapshot_download import backup_command_in_progress, max_snapshot_bytes
from etcdmesos.statemachine.context import event_of


def _in_stage(model: Model, stage: ReseedStage) -> bool:
    """Return whether this scheduler is in charge, and a reseed is in `stage`."""
    reseed = model.record.reseed
    return model.may_change_record and reseed is not None and reseed.stage is stage


def _best_candidate(model: Model) -> Candidate | None:
    """Return the best surviving member to reseed from.

    Return None until etcd is stopped on all reachable members, or if that member has no snapshot.
    """
    if not _in_stage(model, ReseedStage.HOLDING) or members_not_stopped(model):
        return None
    best = next(iter(ranked_candidates(model)), None)
    return best if best is not None and best.snapshot is not None else None


def is_reading_newer_copy(model: Model) -> bool:
    """Return whether a reseed is reading a backup or change log that is newer than the members.

    A repeated read after a failure does not count.
    """
    search = change_log.last_search(model)
    if model.under_way(c.FindStoredChanges) and search is not None and not search.failure:
        # True if the log is known to go beyond the revisions that were found so far.
        return change_log.last_revision(model) > search.continuation.last
    return bool(model.under_way(c.CheckBackup)) and model.unread_backup is None


def retry_failed_reads(context: Context) -> Context:
    """Between reseed attempts, try again to read a backup or change log that was unreadable."""
    model = context.model
    failed_log_read = change_log.failed_search(context.model)
    if model.unread_backup is not None:
        context = _request_backup_check(context, model.unread_backup.source)
    if failed_log_read is None:
        return context
    # `continuation.after` is the revision after which the failed read began.
    return _search_backup_target(context, failed_log_read.continuation.after)


# The change log


def search_change_log(context: Context) -> Context:
    """Search the change log for revisions that the best surviving member lacks, for a reseed.

    The scheduler's memory is searched first, and the backup target only if it may have more.
    """
    model = context.model
    best = _best_candidate(model)
    if best is None or not change_log.may_extend_snapshot(model, best.member):
        return context
    search = change_log.search_result_for(model, best.member)
    cluster_id = model.record.cluster_id
    if search is None:
        return context.ask(c.FindChanges(cluster_id=cluster_id, after=best.own_revision))
    if change_log.is_complete(model, search):
        return context
    return _search_backup_target(context, best.own_revision)


def _search_backup_target(context: Context, after: int) -> Context:
    """Search the stored change log for revisions above `after`, which a reseed could recover."""
    cluster_id = context.model.record.cluster_id
    suspect_logs = context.model.record.suspect_logs
    # The search fails if the target lacks this backup, which is known to exist.
    newest_backup = context.model.record.newest_backup
    return context.ask(
        c.FindStoredChanges(
            cluster_id=cluster_id, after=after, suspect_logs=suspect_logs, expected=newest_backup
        )
    )


def handle_changes_found(context: Context) -> Context:
    """Remember which revisions the change log can add to the best surviving member's snapshot.

    There is a best member only while the reseed is comparing the stopped members.  A result that
    arrives at another stage is dropped, and the log is searched again when it is needed.
    """
    event = event_of(context, e.ChangesFound)
    model = context.model
    read_from_backup_target = event.found.stored
    if read_from_backup_target and change_log.failed_search(model) is not None:
        # No reseed is running.  This read only tested whether the log, which the last reseed could
        # not read, is readable again.  It is, so forget that failure.
        return context.update(log_search=None)
    best = _best_candidate(model)
    record = model.record
    # Ignore an outdated result, which is for another cluster or starting revision.
    if best is None or (event.cluster_id, event.after) != (record.cluster_id, best.own_revision):
        return context
    assert record.reseed is not None
    attempt = record.epoch, record.reseed.generation  # ties the result to this leader and reseed
    search = LogSearch(attempt=attempt, member=best.member.name, continuation=event.found)
    return context.update(log_search=search)


def handle_log_search_failure(context: Context, command: c.Command) -> Context:
    """Remember why the change log at the backup target could not be read."""
    search = change_log.last_search(context.model) or change_log.failed_search(context.model)
    if search is None:
        return context
    assert isinstance(command, c.FindStoredChanges)
    failure = describe_read_failure(context.model, context.event, command.expected)
    return context.update(log_search=evolve(search, failure=failure))


def publish_changes(context: Context) -> Context:
    """Request a URL from which the reseed's chosen member downloads the revisions that it lacks."""
    model = context.model
    search = change_log.last_search(context.model)
    if search is None or model.restore_view.url or model.under_way(c.PublishChanges):
        return context
    # `search.continuation` is the range of those revisions that was found in the change log.
    command = c.PublishChanges(
        cluster_id=model.record.cluster_id,
        after=search.continuation.after,
        last=search.continuation.last,
        suspect_logs=model.record.suspect_logs,
        seconds=copy_timeout(model),
    )
    return context.ask(command)


def handle_changes_published(context: Context) -> Context:
    """Remember the URL of the change log revisions for a reseed, or revoke it if not needed now."""
    event = event_of(context, e.ChangesPublished)
    model = context.model
    # EXTENDING is the stage in which a member adds the range `continuation` to its snapshot.
    search = change_log.last_search(model) if _in_stage(model, ReseedStage.EXTENDING) else None
    published_range = (event.after, event.last)
    if search is None or (search.continuation.after, search.continuation.last) != published_range:
        return context.emit(c.UnpublishSnapshot())
    return context.update(restore_view=evolve(model.restore_view, url=event.url))


# Backups


def _backup_newer_than_survivors(model: Model) -> Manifest | None:
    """Return a backup that is newer than the best surviving member's snapshot, or None.

    The result is also None until the change log in memory has been searched.  That log may have the
    same revisions, and make the backup unnecessary.
    """
    best = _best_candidate(model)
    if best is None or best.snapshot is None:
        return None
    if change_log.may_extend_snapshot(model, best.member) and not change_log.search_result_for(
        model, best.member
    ):
        return None
    return newer_backup(model, best.member, best.snapshot)


def _source_for(model: Model, backup: Manifest) -> Source:
    """Return what the reseed restores: `backup`, plus its whole change log if that is usable."""
    assert model.record.reseed is not None
    log_enabled = model.settings.change_log_interval
    log_usable = change_log.BACKUP_REPLAY_FAILED not in model.record.reseed.failures
    return Source(name=backup.name, at=END if log_enabled and log_usable else None)


def check_newer_backup(context: Context) -> Context:
    """If a backup is newer than every surviving member's data, have it read and verified."""
    backup = _backup_newer_than_survivors(context.model)
    if backup is None:
        return context
    return _request_backup_check(context, _source_for(context.model, backup))


def _request_backup_check(context: Context, source: Source) -> Context:
    """Ask the adapter to read and verify `source`, unless it is already busy with a backup."""
    model = context.model
    settings = context.model.settings.restore
    if backup_command_in_progress(model):
        return context
    check = c.CheckBackup(
        source=source,
        origin="",  # accept a backup of any framework ID
        expected=source.name,
        suspect_logs=model.record.suspect_logs,
        refused=change_log.damaged_segments(model),
        seconds=settings.check_limit,
        room=max_snapshot_bytes(model),
    )
    return context.ask(check, every=settings.again_first)


def awaits_check_of(model: Model, source: Source) -> bool:
    """Return whether the reseed in progress is waiting for the backup `source` to be verified."""
    backup = _backup_newer_than_survivors(model)
    return backup is not None and source == _source_for(model, backup)


def handle_newer_backup_unreadable(context: Context, source: Source, reason: str) -> Context:
    """Remember why a backup could not be read, if it is newer than the surviving members' data."""
    model = context.model
    best = _best_candidate(model)
    backup = _backup_newer_than_survivors(model)
    unread = model.unread_backup
    if unread is not None and unread.source == source:
        return context.update(unread_backup=evolve(unread, failure=reason))
    if best is None or best.snapshot is None or backup is None:
        return context
    if source != _source_for(model, backup):
        return context  # the reseed no longer waits for this backup
    revision = backup_revision_if_newer(model, backup, best.snapshot)
    if not revision:
        return context  # the backup has no revision that the member's snapshot lacks
    unread = UnreadBackup(
        source=source,
        revision=revision,
        survivor=best.member.name,
        survivor_revision=best.snapshot.committed_revision,
        failure=reason,
    )
    return context.update(unread_backup=unread)


def handle_newer_backup_checked(context: Context, event: e.BackupChecked) -> Context:
    """Tell the reseed's state machine to use the verified backup instead of a member's data.

    A backup plus its change log is rejected if together they end at too old a revision.
    """
    best = _best_candidate(context.model)
    point = event.point
    assert best is not None
    assert best.snapshot is not None
    # Say the best member's data ends at revision 100, and the change log has brought its snapshot
    # to 120.  Then the backup must reach 120.  If the log added nothing, it must reach 101.
    min_useful_revision = max(best.snapshot.committed_revision, best.own_revision + 1)
    uses_change_log = event.source.at is not None
    if uses_change_log and point.revision < min_useful_revision:
        why = f"reaches only revision {point.revision}"
        # Despite its name, `member` may be any source of data that the reseed must not use.
        return decide(
            RESEED, context, CandidateFailed(member=change_log.BACKUP_REPLAY_FAILED, why=why)
        )
    return decide(RESEED, context, BackupPreferred(point=point))


def handle_newer_backup_damaged(context: Context, event: e.BackupDamaged) -> Context:
    """Rule out the damaged backup, or only the damaged segment of its change log.

    In the second case, the change log is still used up to that segment.
    """
    known_damaged = change_log.damaged_segments(context.model)
    damaged_file, backup_name = event.name, event.source.name
    # Ruling out the same segment again would change nothing, and the check would repeat forever.
    is_new_segment = damaged_file.endswith(SEGMENT_SUFFIX) and damaged_file not in known_damaged
    name = damaged_file if is_new_segment else backup_name
    # Despite its name, `member` may be any source of data that the reseed must not use.
    return decide(RESEED, context, CandidateFailed(member=name, why=event.reason))


def drop_unpublishable_backup(context: Context) -> Context:
    """Make the reseed choose its data again, because its snapshot cannot be offered for download.

    This applies only to a snapshot built from a backup plus the change log.  The log's last
    revisions may have been only in the previous scheduler's memory, so a failover can make it
    impossible to build that snapshot again.
    """
    reseed = context.model.record.reseed
    # `survivor_revision` is set only if the change log was applied.
    if reseed is None or not reseed.survivor_revision:
        return context
    return decide(RESEED, context, BackupDropped())
