"""This planner keeps restores from using the change log that was read from a corrupt member.

A corrupt member may apply a transaction differently, so a watch on it reports a wrong history.
That part of the log is called suspect, and is taken out of use in this order:

- The suspect range is saved in the record.  From then on, the scheduler's restores and reseeds skip
  it.
- The follower, which reads and stores the change log, drops what it has in memory and stores
  nothing.
- The segments are marked at the backup target, where every reader sees the mark.
- Only then is the range removed from the record.
"""

from attrs import evolve

from etcdmesos.backups.manifest import Manifest
from etcdmesos.backups.suspect import SuspectLog
from etcdmesos.cluster.queries.copies import backup_index, current_backups
from etcdmesos.cluster.state.commands import Command, MarkSuspectLog
from etcdmesos.cluster.state.events import CommandDone
from etcdmesos.cluster.state.model import Context, Model


def distrust_log_read_from(context: Context, member: str) -> Context:
    """Save which part of the change log may be wrong, because `member` may be corrupt.

    Nothing is saved if that whole part was read from other members.
    """
    suspect = _log_since_last_agreement(context.model, member)
    if context.model.follower.may_have_read(member, suspect.after):
        return _save_suspect_log(context, evolve(suspect, member=member))
    return context


def _log_since_last_agreement(model: Model, member: str) -> SuspectLog:
    """Return the part of the change log since `member` last had the majority's hash.

    If that is unknown, start at the newest backup with an agreed hash, or else at the oldest one.
    """
    cluster_id = model.record.cluster_id
    if model.comparison.cluster_id == cluster_id and member in model.comparison.last_agreed:
        revision, agreed_at = model.comparison.last_agreed[member]
        return SuspectLog(cluster_id=cluster_id, after=revision, since=model.unix_time(agreed_at))
    backups = current_backups(model)
    if not backups:
        return SuspectLog(cluster_id=cluster_id, after=0, since=0.0)  # the whole log
    oldest = backups[-1]
    return _suspect_log_after(next((backup for backup in backups if backup.data_hash), oldest))


def distrust_log_after(context: Context, backup: str) -> Context:
    """Save that the whole change log after `backup` may be wrong, so that restores skip it."""
    manifest = backup_index(context.model).by_name.get(backup)
    return context if manifest is None else _save_suspect_log(context, _suspect_log_after(manifest))


def _suspect_log_after(backup: Manifest) -> SuspectLog:
    """Return the range of the change log to distrust if anything after `backup` may be corrupt.

    If a majority agreed on a hash just before the backup, the range starts at that hash's revision,
    because that is the last one known to be correct.
    """
    revision = backup.data_hash.revision if backup.data_hash else backup.revision
    return SuspectLog(cluster_id=backup.cluster_id, after=revision, since=backup.taken_at)


def _save_suspect_log(context: Context, suspect: SuspectLog) -> Context:
    """Add a range of the change log that may be wrong to the record, if the change log is on."""
    saved = context.model.record.suspect_logs
    if not context.model.settings.change_log_interval or suspect in saved:
        return context
    return context.update_record(suspect_logs=(*saved, suspect))


def plan_marking_suspect_log(context: Context) -> Context:
    """Mark the log segments that may come from a corrupt member as suspect at the backup target.

    This waits until the change log's writer (`follower`) has dropped such revisions from memory.
    Otherwise it could store another wrong segment after the others have been marked.
    """
    model = context.model
    follower = model.follower
    if not model.record.suspect_logs or not model.may_change_record:
        return context
    if model.backups.catalogue is None:
        return context
    suspect = model.record.suspect_logs[0]
    follows_that_cluster = follower.cluster_id == suspect.cluster_id and follower.phase != "waiting"
    may_store_more = follows_that_cluster and suspect not in follower.discarded
    if may_store_more or model.under_way(MarkSuspectLog):
        return context
    return context.ask(MarkSuspectLog(suspect=suspect, backups=_affected_backups(model, suspect)))


def _affected_backups(model: Model, suspect: SuspectLog) -> tuple[str, ...]:
    """Return the names of the backups whose log folders may have suspect segments, oldest first.

    They include the last two backups from before the suspect range, because segments go to the
    previous backup's folder until a new backup is complete.
    """
    newest_first = backup_index(model).backups_of_cluster(suspect.cluster_id)
    # A backup that was taken without quorum has no log folder.
    with_logs = [backup for backup in newest_first if not backup.survivor]
    before_range = [
        backup.name
        for backup in with_logs
        if backup.revision <= suspect.after and backup.taken_at <= suspect.since
    ]
    unaffected = set(before_range[2:])
    return tuple(backup.name for backup in reversed(with_logs) if backup.name not in unaffected)


def handle_mark_suspect_log_outcome(context: Context, command: Command) -> Context:
    """Remove a suspect range from the record once its segments are marked at the target."""
    assert isinstance(command, MarkSuspectLog)
    if not (isinstance(context.event, CommandDone) and context.model.may_change_record):
        return context
    model, saved = context.model, context.model.record.suspect_logs
    # The marks have changed these backups' log folders, so earlier listings are out of date.
    context = context.update(
        follower=model.follower.without_older_logs(set(command.backups)),
        checks=evolve(model.checks, outdated=True),
    )
    return context.update_record(suspect_logs=tuple(s for s in saved if s != command.suspect))
